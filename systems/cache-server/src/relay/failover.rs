//! Closes client connections in an unsharded cluster when the primary, or the node that relays them to it, is
//! gone.
//!
//! A blocked or subscribed client sends nothing, so only a disconnect can tell it about a failover. Links
//! need no heartbeats for this, because the replication streams between the same nodes already have them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cache::map::Incarnation;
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
    /// The peers that are responsive, or have only recently stopped acknowledging messages.
    alive: BTreeSet<Incarnation>,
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
            if *id == cluster.node.id() || stalled.contains(id) {
                continue;
            }
            view.alive.insert(node.incarnation);
            if cluster.hears(*id) {
                view.responsive.insert(node.incarnation);
                if map.shards[0].primary == Some(*id) {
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
            // Close a blocked client as soon as its relay is unresponsive, because an element popped for a
            // dead relay would be lost.
            (_, Some(origin)) if connection.ticket().is_some() => !self.responsive.contains(&origin.relay),
            (_, Some(origin)) => !self.alive.contains(&origin.relay),
            (_, None) => false,
        }
    }

    fn has_lost_primary(&self, connection: &Connection) -> bool {
        match &connection.route {
            Route::Direct(term) => !connection.is_sentinel && (term.is_none() || *term != self.term),
            // Only act if the primary seems dead. A deposed primary that is alive closes the link itself,
            // after its last response.
            Route::Relayed(link) => !self.alive.contains(&link.primary),
            _ => false,
        }
    }
}

impl Server {
    /// Updates the view of an unsharded cluster, and ends the connections whose primary or relay is gone.
    /// Connections that must still send their remaining responses are added to `turns`.
    pub(crate) fn check_routes(&mut self, turns: &mut Vec<usize>) {
        let view = match &self.engine {
            Engine::Cluster(cluster) if cluster.requires_unsharded || cluster.node.map().is_unsharded() => {
                View::from_cluster(cluster)
            }
            _ => return,
        };
        if self.view.as_ref() == Some(&view) && self.routes_checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        for place in 0..self.connections.len() {
            let Some(connection) = &mut self.connections[place] else { continue };
            if view.is_abandoned(connection) {
                self.close(place);
            } else if view.has_lost_primary(connection) {
                if let Some(ticket) = connection.ticket() {
                    self.waiters.remove(ticket);
                }
                self.subscriptions.remove_client(connection.number);
                self.tracking.remove(connection.number);
                connection.drain();
                turns.push(place);
            }
        }
        self.view = Some(view);
        self.routes_checked = Instant::now();
    }
}
