//! Manages a node's *links*, its outgoing connections to peers, and tracks the peers' addresses.
//!
//! Links track the membership. There is a link to every member of either the latest membership in the log or
//! the applied membership, because a new member must hear from the leader before the change that adds it can
//! commit. Addresses are part of the membership. Until a new node's log contains them, the node uses its
//! configured addresses and the addresses that peers send when they connect.
//!
//! A link to a former member stays open for some seconds after the last message, because that node must still
//! learn of its removal. It is opened again when there is something to send.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prost::Message;
use raft::{Envelope, Membership, NodeId};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::Uri;
use wire::peer::About;

use super::link::{Introduction, Link, LinkState, keep};
use crate::cluster_id::Claims;
use crate::config::{Config, Retry};
use crate::security::{Generation, PeerCredentials, Security};
use crate::start::Tasks;
use crate::tls::Route;

/// How long a link to a node that is not a member is kept without messages.
const LINGER: Duration = Duration::from_secs(5);
/// The maximum number of nodes whose announced addresses are remembered.
const ANNOUNCED: usize = 256;
/// The maximum number of peer URLs per member.
pub(crate) const URLS: usize = 8;
/// The maximum length of a peer URL, in bytes.
pub(crate) const URL: usize = 256;

/// A node's outgoing connections, one per peer.
pub(crate) struct Links {
    introduction: Introduction,
    detours: BTreeMap<String, Uri>,
    retry: Retry,
    tasks: Tasks,
    /// Set once a peer says that this node was removed.
    removed: CancellationToken,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    open: BTreeMap<NodeId, Open>,
    members: BTreeSet<NodeId>,
    /// Each peer's URLs from the membership in the Raft log. They take precedence over `announced`.
    written: BTreeMap<NodeId, Vec<String>>,
    /// Addresses from this node's configuration, or announced by the peers themselves.
    announced: BTreeMap<NodeId, Vec<String>>,
    /// The credentials with which each peer last connected to this node.
    presented: BTreeMap<NodeId, Generation>,
}

struct Open {
    link: Arc<Link>,
    urls: Vec<String>,
    /// Closes the link when this entry is dropped.
    _close: DropGuard,
}

impl Inner {
    fn urls(&self, node: NodeId) -> Option<&Vec<String>> {
        self.written.get(&node).or_else(|| self.announced.get(&node))
    }
}

impl Links {
    pub(crate) fn new(config: &Config, security: &Security, tasks: Tasks) -> Links {
        let announced = config.peers.iter().map(|(node, url)| (*node, vec![url.clone()])).collect();
        let inner = Inner { announced, ..Inner::default() };
        Links {
            introduction: Introduction::new(config, security),
            detours: config.detours.clone(),
            retry: config.retry,
            tasks,
            removed: CancellationToken::new(),
            inner: Mutex::new(inner),
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cluster ID claims of this node and its peers.
    pub(crate) fn claims(&self) -> &Claims {
        &self.introduction.claims
    }

    pub(crate) fn security(&self) -> &Security {
        &self.introduction.security
    }

    /// Whether the links have TLS.
    pub(crate) fn have_tls(&self) -> bool {
        self.security().peers.is_some()
    }

    /// Waits until a peer says that this node was removed.
    pub(crate) async fn removed(&self) {
        self.removed.cancelled().await;
    }

    /// Queues a Raft message on the link to its recipient, and opens the link if necessary. Never blocks.
    pub(crate) fn send(self: &Arc<Links>, envelope: &Envelope) {
        let mut inner = self.inner();
        if let Some(open) = inner.open.get(&envelope.to) {
            return open.link.send(envelope);
        }
        // The recipient is not in this node's membership: it was removed, or was only just added. Open a
        // temporary link.
        if let Some(link) = self.open(&mut inner, envelope.to) {
            link.send(envelope);
            self.close_later(envelope.to);
        } else {
            tracing::debug!(%envelope, "message dropped: the address of its recipient is unknown");
        }
    }

    /// Records the credentials and addresses with which a peer connected. The addresses are used only if the
    /// log has none for that peer.
    pub(crate) fn introduce(&self, peer: NodeId, generation: Generation, peer_urls: &[String]) {
        let mut inner = self.inner();
        inner.presented.insert(peer, generation);
        let room = inner.announced.contains_key(&peer) || inner.announced.len() < ANNOUNCED;
        let short = peer_urls.len() <= URLS && peer_urls.iter().all(|url| url.len() <= URL);
        if room && short && !peer_urls.is_empty() {
            inner.announced.insert(peer, peer_urls.to_vec());
        }
    }

    /// Opens and closes links to match the latest and the applied membership.
    pub(crate) fn follow(self: &Arc<Links>, latest: &Membership, executed: &Membership) {
        let mut inner = self.inner();
        let own = self.introduction.from;
        let mut members: BTreeSet<NodeId> = latest.nodes().into_iter().chain(executed.nodes()).collect();
        if members.is_empty() {
            // The membership is not known yet, so connect to the configured peers. They will tell this node
            // if it has been removed in the meantime.
            members.extend(inner.announced.keys());
        }
        members.remove(&own);
        // Record each member's URLs. Process `latest` last, so that its URLs override those in the applied
        // membership.
        for (node, context) in executed.contexts().iter().chain(latest.contexts()) {
            let urls = About::decode(&context[..]).map_or_default(|about| about.peer_urls);
            if !urls.is_empty() {
                inner.written.insert(*node, urls);
            }
        }
        let left: Vec<NodeId> = inner.members.difference(&members).copied().collect();
        inner.members = members;
        for node in left {
            self.close_later(node);
        }
        for node in inner.members.clone() {
            let moved = inner.open.get(&node).is_none_or(|open| inner.urls(node) != Some(&open.urls));
            if moved && self.open(&mut inner, node).is_none() {
                tracing::warn!(from = %own, peer = %node, "the address of this member is unknown");
            }
        }
    }

    /// Opens a link to `peer`, replacing any existing link. Returns `None` if no valid address is known.
    fn open(self: &Arc<Links>, inner: &mut Inner, peer: NodeId) -> Option<Arc<Link>> {
        let urls = inner.urls(peer)?.clone();
        let routes: Vec<Route> = urls.iter().filter_map(|url| Route::to(url, &self.detours)).collect();
        if routes.is_empty() {
            return None;
        }
        let link = Arc::new(Link::new(self.introduction.clone(), peer, routes));
        let close = CancellationToken::new();
        let keeping = keep(Arc::clone(&link), self.retry, self.removed.clone());
        let closed = close.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = keeping => {}
                () = closed.cancelled() => {}
            }
        });
        inner.open.insert(peer, Open { link: Arc::clone(&link), urls, _close: close.drop_guard() });
        Some(link)
    }

    /// Closes the link to a node once it is unused for a while, unless the node is a member again.
    fn close_later(self: &Arc<Links>, node: NodeId) {
        let links = Arc::downgrade(self);
        self.tasks.spawn(async move {
            let mut sent = 0;
            loop {
                tokio::time::sleep(LINGER).await;
                let Some(links) = links.upgrade() else { return };
                let mut inner = links.inner();
                let now = inner.open.get(&node).map(|open| open.link.sent());
                match now {
                    None => return,
                    Some(_) if inner.members.contains(&node) => return,
                    Some(now) if now == sent => {
                        inner.open.remove(&node);
                        return;
                    }
                    Some(now) => sent = now,
                }
            }
        });
    }

    /// Returns the members whose links are currently up.
    pub(crate) fn reachable(&self) -> BTreeSet<NodeId> {
        let inner = self.inner();
        let up = inner.open.iter().filter(|(node, open)| inner.members.contains(node) && open.link.is_up());
        up.map(|(node, _)| *node).collect()
    }

    /// Returns the state of the link to each other member.
    pub(crate) fn member_states(&self) -> Vec<(NodeId, LinkState)> {
        let inner = self.inner();
        let state = |node| inner.open.get(node).map_or(LinkState::Down, |open| open.link.state().clone());
        inner.members.iter().map(|node| (*node, state(node))).collect()
    }

    /// Returns the credentials that `peer` has accepted on its link, or this node's own while the link is
    /// down.
    pub(crate) fn credentials_for(&self, peer: NodeId) -> PeerCredentials {
        self.to(peer).and_then(|link| link.credentials()).unwrap_or_else(|| self.security().current())
    }

    /// True if the links to and from `peer` both use this node's current credentials.
    pub(crate) fn has_current_credentials(&self, peer: NodeId) -> bool {
        let outgoing = self.to(peer).and_then(|link| link.credentials()).map(|accepted| accepted.generation);
        let incoming = self.inner().presented.get(&peer).copied();
        [outgoing, incoming] == [Some(Generation::Current); 2]
    }

    /// The link to a peer, if one is open.
    pub(crate) fn to(&self, peer: NodeId) -> Option<Arc<Link>> {
        self.inner().open.get(&peer).map(|open| Arc::clone(&open.link))
    }

    /// All open links.
    pub(crate) fn all(&self) -> Vec<(NodeId, Arc<Link>)> {
        self.inner().open.iter().map(|(node, open)| (*node, Arc::clone(&open.link))).collect()
    }
}
