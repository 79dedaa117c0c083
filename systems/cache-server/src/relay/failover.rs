//! Closes client connections in an unsharded cluster when the primary, or the node that relays them to it, is
//! gone.
//!
//! A blocked or subscribed client sends nothing, so only a disconnect can tell it about a failover. Links
//! need no heartbeats for this, because the replication streams between the same nodes already have them.
//!
//! Silence alone is no reason to close a connection. The primary may be running a slow script that it will
//! still commit, and a disconnected client would send that script again. So a client waits until the map
//! names another primary, its link breaks, or the silence has lasted for [`cache::policy::REPLY_TIMEOUT`].

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cache::map::Incarnation;
use node::Generation;
use raft::Index;

use super::Route;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::server::Server;

/// The interval between checks of all connections while the cluster's [`View`] is unchanged.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a connection that has sent its last response waits for the client to close it.
const LINGER: Duration = Duration::from_secs(5);

/// One node's view of an unsharded cluster.
#[derive(PartialEq, Eq, Debug, Default)]
pub(crate) struct View {
    /// This node's term, if it is the primary and isn't cut off from its replicas.
    pub(super) term: Option<Index>,
    /// The primary, if it is another process and is responsive.
    pub(super) primary: Option<Incarnation>,
    /// The other processes whose acknowledgments arrive in time.
    pub(super) responsive: BTreeSet<Incarnation>,
    /// The other processes in the map, except those that have been silent for too long to wait for.
    present: BTreeSet<Incarnation>,
    /// The processes that may still send responses over a link: the primary, even if it is silent, and any
    /// process that isn't stalled. A deposed primary closes its links itself, after its last response.
    may_respond: BTreeSet<Incarnation>,
}

impl View {
    fn from_cluster(cluster: &Cluster) -> View {
        let mut view = View::default();
        if !cluster.node.is_registered() {
            return view;
        }
        if cluster.unserved() == 0 {
            view.term = cluster.node.term(0);
        }
        let map = cluster.node.map();
        let stalled = cluster.stalled();
        for (id, node) in &map.nodes {
            if *id == cluster.node.id() || cluster.has_lost(*id) {
                continue;
            }
            view.present.insert(node.incarnation);
            let is_primary = map.shards[0].primary == Some(*id);
            if is_primary || !stalled.contains(id) {
                view.may_respond.insert(node.incarnation);
            }
            if cluster.hears(*id) {
                view.responsive.insert(node.incarnation);
                if is_primary {
                    view.primary = Some(node.incarnation);
                }
            }
        }
        view
    }

    /// True if nobody is left to read the connection's responses.
    fn is_abandoned(&self, connection: &Connection) -> bool {
        match (&connection.route, &connection.origin) {
            (Route::Drained(since), _) => since.elapsed() > LINGER,
            (_, Some(origin)) => !self.present.contains(&origin.relay),
            (_, None) => false,
        }
    }

    fn has_lost_primary(&self, connection: &Connection) -> bool {
        match &connection.route {
            Route::Direct(term) => !connection.is_sentinel && (term.is_none() || *term != self.term),
            Route::Relayed(link) => !self.may_respond.contains(&link.primary),
            _ => false,
        }
    }

    /// True if the client is blocked in a command such as `BLPOP`, and its relay is unresponsive. An element
    /// that is popped for a dead relay would be lost.
    fn could_lose_element(&self, connection: &Connection) -> bool {
        connection.ticket().is_some()
            && connection.origin.as_ref().is_some_and(|origin| !self.responsive.contains(&origin.relay))
    }
}

impl Server {
    /// Updates the view of an unsharded cluster, and ends the connections whose primary or relay is gone.
    /// Connections that must still send their remaining responses are added to `turns`.
    pub(crate) fn check_routes(&mut self, turns: &mut Vec<usize>) {
        let (view, has_transition) = match &self.engine {
            Engine::Cluster(cluster) if cluster.requires_unsharded || cluster.node.map().is_unsharded() => {
                (View::from_cluster(cluster), cluster.security.check_generation(Generation::Previous).is_ok())
            }
            _ => return,
        };
        if self.view.as_ref() == Some(&view) && self.routes_checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        for place in 0..self.connections.len() {
            let Some(connection) = &mut self.connections[place] else { continue };
            let has_previous_credentials =
                connection.origin.as_ref().is_some_and(|origin| origin.generation == Generation::Previous);
            if view.is_abandoned(connection) || (has_previous_credentials && !has_transition) {
                self.close(place);
            } else if view.has_lost_primary(connection) || view.could_lose_element(connection) {
                if let Some(ticket) = connection.ticket() {
                    self.waiters.remove(ticket);
                }
                self.subscriptions.remove_client(connection.number);
                self.tracking.remove(connection.number);
                connection.drain();
                turns.push(place);
            } else if connection.unsent() == 0
                && let Route::Relayed(link) = &connection.route
                && !view.responsive.contains(&link.primary)
                && let Some(invalidation) = link.invalidation()
            {
                // A silent primary sends no invalidations, so the client's cached values may become stale.
                connection.replies.extend_from_slice(invalidation);
                turns.push(place);
            }
        }
        self.view = Some(view);
        self.routes_checked = Instant::now();
    }
}
