//! Decides when a node that is shutting down may exit (rule A7 in `policy`).
//!
//! A node hands over its shards before it exits. The handover has no timeout, because its duration depends on
//! the amount of data. But a node must not wait for a handover that can never finish. It exits in these
//! cases:
//!
//! * The node holds no shards. It exits immediately, and no data is lost.
//! * No other node can take its copies, but each of its shards has a member that keeps running. The node
//!   exits after `GIVE_UP_TIMEOUT`, and the data survives with fewer copies.
//! * All running nodes are shutting down. The node exits within `RESTART_GRACE`, and the data is lost. A
//!   crashed peer counts as running until it has been silent for `GIVE_UP_TIMEOUT`.
//! * No peer responds. The node exits after `GIVE_UP_TIMEOUT`, and the data is lost unless an unreachable
//!   member survives.
//!
//! A node with the last copy of a shard therefore keeps running as long as it can reach a peer that isn't
//! shutting down.
//!
//! Nodes announce a shutdown on their replication streams instead of through Raft, because a cluster that is
//! being stopped loses its quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::NodeId;

use super::Policy;
use crate::map::{Incarnation, Shard};
use crate::replication::Node;

/// How long a stopping node waits when it can't hand over its shards, before it exits anyway. The wait gives
/// a restarting peer time to return.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to delay the exit when all running nodes are shutting down, but some peer stopped earlier. That
/// peer may be restarting, and could then take the data.
const RESTART_GRACE: Duration = Duration::from_secs(3);
/// A peer that has acknowledged nothing for this long doesn't count as running.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum time that one tick adds to a shutdown timer. The cap keeps a pause of this process from
/// counting as silence of its peers (rule A4 in `policy`).
const MAX_STEP: Duration = Duration::from_millis(500);

/// The state of a node's shutdown: whether the handover of its shards is in progress, done or blocked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShutdownPhase {
    /// The node's shards are being copied and handed over.
    HandingOver,
    /// The node holds no shards.
    Done,
    /// Too few nodes keep running to replace this node's copies.
    NoSpareNode,
    /// The cluster map can't change, because Raft has no leader.
    NoLeader,
    /// No peer responds.
    Isolated,
    /// Every peer that responds is shutting down too.
    ClusterStopping,
}

/// The progress of a shutdown.
#[derive(Clone, Debug)]
pub struct ShutdownStatus {
    /// Whether the handover of the node's shards is in progress, done or blocked.
    pub phase: ShutdownPhase,
    /// The number of shards that the node still holds.
    pub shards: usize,
    /// The shards whose other members are all unreachable or shutting down.
    pub last_copies: Vec<usize>,
    /// The number of keys in the shards listed in `last_copies`.
    pub last_keys: usize,
    /// The bytes that the node has sent for the copies that are in progress.
    pub copied_bytes: usize,
    /// The peers that aren't known to be shutting down together with this node.
    pub others: Vec<OtherNode>,
}

/// A peer that may outlive a node's shutdown.
#[derive(Clone, Debug)]
pub struct OtherNode {
    /// The peer's ID.
    pub id: NodeId,
    /// The address that the peer announces to clients.
    pub client_address: String,
    /// True if the peer's last known process has announced its own shutdown. It may have restarted since.
    pub has_announced_stop: bool,
}

/// The timers of a shutdown.
#[derive(Clone, Debug)]
pub(super) struct Shutdown {
    ticked: Duration,
    contacts: BTreeMap<NodeId, Contact>,
    /// How long the handover has been blocked by the lack of a spare node or a Raft leader. The timer is
    /// reset whenever this node holds the last copy of a shard.
    blocked_for: Duration,
    /// How long the whole cluster has been stopping, or `None` if it isn't.
    all_stopping_for: Option<Duration>,
}

/// A peer's last observed progress (its incarnation and acknowledged batch), and the time since that progress
/// changed. Unlike the failure detector's timers, `silence` isn't reset when this process stalls, so a
/// shutdown times out even on a busy machine.
#[derive(Clone, Debug)]
struct Contact {
    progress: (Option<Incarnation>, u64),
    silence: Duration,
}

impl Policy {
    /// Starts a graceful shutdown (rule A7 in `policy`).
    pub fn leave(&mut self, now: Duration) {
        self.shutdown.get_or_insert(Shutdown {
            ticked: now,
            contacts: BTreeMap::new(),
            blocked_for: Duration::ZERO,
            all_stopping_for: None,
        });
    }

    /// Sets whether Raft currently has a leader. The default is true.
    pub fn set_has_leader(&mut self, has_leader: bool) {
        self.has_leader = has_leader;
    }

    /// True if a node that is shutting down can exit now. A node with the last copy of a shard can exit only
    /// if all running nodes are shutting down, or if no peer has responded for 10 seconds.
    pub(crate) fn may_end(&self, node: &Node, _now: Duration) -> bool {
        let Some(shutdown) = &self.shutdown else { return false };
        if held_shards(node).next().is_none() {
            return true;
        }
        let is_isolated = peers(node).all(|peer| self.silence(peer) >= GIVE_UP_TIMEOUT);
        let has_cluster_stopped = shutdown.all_stopping_for.is_some_and(|time| {
            time >= RESTART_GRACE || peers(node).all(|peer| node.stops_together_with(peer))
        });
        is_isolated || has_cluster_stopped || shutdown.blocked_for >= GIVE_UP_TIMEOUT
    }

    /// Returns the progress of the shutdown, or `None` if the node isn't shutting down.
    pub fn shutdown_status(&self, node: &Node, now: Duration) -> Option<ShutdownStatus> {
        self.shutdown.as_ref()?;
        let map = node.map();
        let is_running = |peer: &NodeId| {
            self.silence(*peer) < CONTACT_TIMEOUT && !self.is_silent(*peer, CONTACT_TIMEOUT, now)
        };
        let running: Vec<NodeId> = peers(node).filter(is_running).collect();
        let keepers: BTreeSet<NodeId> =
            running.iter().copied().filter(|peer| !node.is_stopping(*peer)).collect();
        let shards = held_shards(node).count();
        let last_copies: Vec<usize> =
            held_shards(node).filter(|shard| map.shards[*shard].members.is_disjoint(&keepers)).collect();

        let phase = if shards == 0 {
            ShutdownPhase::Done
        } else if running.is_empty() && !self.is_cluster_stopping(node, now) {
            ShutdownPhase::Isolated
        } else if keepers.is_empty() {
            ShutdownPhase::ClusterStopping
        } else if !self.has_leader {
            ShutdownPhase::NoLeader
        } else if last_copies.is_empty() && keepers.difference(&map.leaving).count() < map.min_in_sync {
            ShutdownPhase::NoSpareNode
        } else {
            ShutdownPhase::HandingOver
        };
        let last_keys = last_copies.iter().map(|shard| node.keys_in(*shard)).sum();
        let others = peers(node).filter(|peer| !node.stops_together_with(*peer));
        let others = others
            .map(|id| OtherNode {
                id,
                client_address: map.nodes.get(&id).map_or_default(|known| known.address.clone()),
                has_announced_stop: node.is_stopping(id),
            })
            .collect();
        Some(ShutdownStatus {
            phase,
            shards,
            last_copies,
            last_keys,
            copied_bytes: node.copied_bytes(),
            others,
        })
    }

    /// Announces the shutdown, if there is one, and advances its timers.
    pub(super) fn tick_shutdown(&mut self, node: &mut Node, now: Duration) {
        let Some(status) = self.shutdown_status(node, now) else { return };
        let is_cluster_stopping = self.is_cluster_stopping(node, now);
        let Some(shutdown) = &mut self.shutdown else { return };
        node.announce_stop();
        let step = now.saturating_sub(shutdown.ticked).min(MAX_STEP);
        shutdown.ticked = now;

        for (peer, _, acked) in node.peers() {
            let progress = (node.map().incarnation(peer), acked);
            match shutdown.contacts.get_mut(&peer) {
                Some(contact) if contact.progress == progress => contact.silence += step,
                _ => _ = shutdown.contacts.insert(peer, Contact { progress, silence: Duration::ZERO }),
            }
        }

        let is_blocked = matches!(status.phase, ShutdownPhase::NoSpareNode | ShutdownPhase::NoLeader);
        if is_blocked && status.last_copies.is_empty() {
            shutdown.blocked_for += step;
        } else {
            shutdown.blocked_for = Duration::ZERO;
        }
        let stopping_for = shutdown.all_stopping_for.unwrap_or_default() + step;
        shutdown.all_stopping_for = is_cluster_stopping.then_some(stopping_for);
    }

    /// True if this node is shutting down, and the shard has enough copies without it.
    pub(super) fn may_drop_copy(&self, node: &Node, shard: &Shard, now: Duration) -> bool {
        // Count only the members that have acknowledged this node's shutdown notice. A member that crashed
        // just before the shutdown began would still look responsive.
        let confirmed = shard.members.iter().filter(|member| node.knows_of_stop(**member));
        self.shutdown.is_some()
            && confirmed.count() >= node.map().min_in_sync
            && !self.is_cluster_stopping(node, now)
    }

    /// True if this node can't get its copies replaced, and will soon exit anyway. It should hand over
    /// leadership first, because a sole surviving replica would need a slow forced takeover to become the
    /// primary (rule A8 in `policy`).
    pub(super) fn is_giving_up(&self) -> bool {
        self.has_leader
            && self.shutdown.as_ref().is_some_and(|shutdown| shutdown.blocked_for >= GIVE_UP_TIMEOUT / 2)
    }

    /// True if the whole cluster is being stopped. Every peer must have announced a shutdown or have been
    /// down for a long time.
    fn is_cluster_stopping(&self, node: &Node, now: Duration) -> bool {
        let is_gone =
            |peer| self.silence(peer) >= GIVE_UP_TIMEOUT || self.is_silent(peer, GIVE_UP_TIMEOUT, now);
        // Require that some peer's shutdown overlaps with ours, to rule out a rolling restart. In a rolling
        // restart, every peer may also have announced a shutdown, but the nodes stop one at a time and are
        // about to return.
        let is_concurrent =
            peers(node).next().is_none() || peers(node).any(|peer| node.stops_together_with(peer));
        is_concurrent && peers(node).all(|peer| node.is_stopping(peer) || is_gone(peer))
    }

    /// Returns how long a peer has acknowledged nothing during this shutdown.
    fn silence(&self, peer: NodeId) -> Duration {
        let contact = self.shutdown.as_ref().and_then(|shutdown| shutdown.contacts.get(&peer));
        contact.map_or(Duration::ZERO, |contact| contact.silence)
    }
}

fn peers(node: &Node) -> impl Iterator<Item = NodeId> {
    node.peers().map(|(peer, ..)| peer)
}

/// Returns the shards of which this process is a member. An unregistered process has none, because the map's
/// entries still refer to the node's previous process.
fn held_shards(node: &Node) -> impl Iterator<Item = usize> {
    let shards = &node.map().shards;
    let is_registered = node.is_registered();
    (0..shards.len()).filter(move |shard| is_registered && shards[*shard].members.contains(&node.id()))
}
