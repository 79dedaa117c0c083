//! The failure detector, which tracks how long each peer takes to acknowledge replication batches.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::NodeId;

use super::Policy;
use crate::map::Incarnation;
use crate::replication::Node;

/// A peer is silent once it has left a batch unacknowledged for longer than this (rule A1 in `policy`).
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a primary waits for an acknowledgment before it suspects that it is cut off and about to be
/// replaced. This is shorter than `SILENCE_TIMEOUT`, so that the node can warn clients about stale cached
/// values before a failover happens.
const SUSPICION_TIMEOUT: Duration = Duration::from_millis(300);
/// A safety margin that helps a node tell a peer's failure from a failure of its own network connection (rule
/// A3 in `policy`).
///
/// If this node stops receiving messages, all of its peers seem to stop responding at about the same time.
/// They time out one by one, though, so at first only one peer appears to have failed. Before this node
/// proposes to remove that peer, it therefore checks that it can still hear the other members. They must have
/// acknowledged a batch that was sent at least this long after the silent peer stopped responding.
const SILENCE_MARGIN: Duration = Duration::from_millis(200);
/// How long a peer can leave a batch unacknowledged before new commands that depend on the peer are rejected.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest normal gap between ticks. A longer gap means that the node's own event loop has stalled (rule
/// A4 in `policy`).
const MAX_TICK_GAP: Duration = Duration::from_millis(100);
/// The minimum and maximum delay before a peer is added back to a shard after being removed for silence (rule
/// A5 in `policy`).
const REJOIN_BACKOFF: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
/// A peer's rejoin backoff returns to the minimum once the peer has stayed healthy for this long.
const BACKOFF_RESET: Duration = Duration::from_mins(1);

/// The failure detector's state for one peer.
#[derive(Clone, Debug)]
pub(super) struct PeerHealth {
    incarnation: Incarnation,
    /// A batch that the peer hasn't acknowledged yet, and the time at which this node started to wait for it.
    waiting: Option<(u64, Duration)>,
    /// The number of the last batch that had been sent to the peer at the previous tick.
    sent: u64,
    /// The approximate time at which this node sent the newest batch that the peer has acknowledged.
    answered: Duration,
    /// The end of the peer's rejoin backoff. No shard is copied to the peer before this time (rule A5 in
    /// `policy`).
    pub(super) returns: Duration,
    /// The backoff that applies the next time the peer is removed from a shard.
    penalty: Duration,
}

impl PeerHealth {
    /// Starts a backoff period in which no shard is copied to this peer. The period is longer if the peer has
    /// failed recently (rule A5 in `policy`).
    pub(super) fn start_backoff(&mut self, now: Duration) {
        let is_trusted = now.saturating_sub(self.returns) > BACKOFF_RESET;
        let wait = if is_trusted { REJOIN_BACKOFF[0] } else { self.penalty };
        self.returns = now + wait;
        self.penalty = (wait * 2).min(REJOIN_BACKOFF[1]);
    }
}

impl Policy {
    /// Updates the failure detector (rules A1, A4 in `policy`) and the backoff of peers that were removed
    /// from a shard (A5).
    pub(super) fn update_peers(&mut self, node: &Node, now: Duration) {
        let last = self.last.replace(now).unwrap_or(now);
        // Restart the silence timers after this node's own event loop stalls, because the peers didn't cause
        // the delay (rule A4 in `policy`).
        if now.saturating_sub(last) > MAX_TICK_GAP {
            for health in self.peers.values_mut() {
                health.waiting = health.waiting.map(|(batch, _)| (batch, now));
            }
            // Extend the handover timers by the length of the stall. If every stall reset them, a busy
            // machine would never hand shards back.
            for (_, since) in self.handovers.values_mut() {
                *since += now.saturating_sub(last);
            }
        }
        // Track one unacknowledged batch per peer. The age of that batch decides whether the peer is silent
        // (rule A1 in `policy`).
        for (peer, sent, acked) in node.peers() {
            let Some(incarnation) = node.map().incarnation(peer) else { continue };
            let new = PeerHealth {
                incarnation,
                waiting: None,
                sent,
                answered: Duration::ZERO,
                returns: now,
                penalty: REJOIN_BACKOFF[0],
            };
            let health = self.peers.entry(peer).or_insert_with(|| new.clone());
            // Reset the failure detector's state if the peer has restarted.
            if health.incarnation != incarnation {
                *health = new;
            }
            if let Some((_, since)) = health.waiting.filter(|(batch, _)| acked >= *batch) {
                health.waiting = None;
                health.answered = since;
            }
            if acked > health.sent {
                // The acknowledged batch was sent after the previous tick, so use that tick as its send time.
                health.answered = last;
            }
            if health.waiting.is_none() && acked < sent {
                health.waiting = Some((sent, now));
            }
            health.sent = sent;
        }
        self.peers.retain(|peer, _| node.map().nodes.contains_key(peer));
        // Delay new copies to a peer that was removed from a shard while its process kept running. Such a
        // peer may be flaky, so it shouldn't be added straight back (rule A5 in `policy`).
        for (shard, known) in node.map().shards.iter().enumerate() {
            let (epoch, members) = self.members.entry(shard).or_default();
            if *epoch == known.epoch {
                continue;
            }
            // Only delay the shard's home nodes, which are the nodes that the placement assigns to it. The
            // removal of any other node doesn't suggest a failure, because a rebalance removes those nodes
            // even when they are healthy.
            let homes: BTreeSet<NodeId> = node.map().homes(shard).collect();
            for left in members.difference(&known.members).filter(|left| homes.contains(left)) {
                if let Some(health) = self.peers.get_mut(left)
                    && health.returns <= now
                    && node.map().nodes.get(left).is_some_and(|registered| registered.since <= *epoch)
                {
                    health.start_backoff(now);
                }
            }
            *epoch = known.epoch;
            members.clone_from(&known.members);
        }
    }

    /// True if the failure detector tracks the peer, and hasn't been waiting longer than `SILENCE_TIMEOUT`
    /// for its acknowledgment (rule A1 in `policy`).
    pub fn hears(&self, peer: NodeId, now: Duration) -> bool {
        let health = self.peers.get(&peer);
        health.is_some_and(|health| {
            health.waiting.is_none_or(|(_, since)| now.saturating_sub(since) <= SILENCE_TIMEOUT)
        })
    }

    /// True if at least one peer is responsive (rule A1 in `policy`).
    pub(crate) fn hears_any(&self, now: Duration) -> bool {
        self.peers.keys().any(|peer| self.hears(*peer, now))
    }

    pub(super) fn is_self_or_responsive(&self, node: &Node, peer: NodeId, now: Duration) -> bool {
        peer == node.id() || self.hears(peer, now)
    }

    /// Returns the nodes that can lead shards: this node and all responsive peers, unless they are shutting
    /// down.
    pub(super) fn available(&self, node: &Node, now: Duration) -> BTreeSet<NodeId> {
        let mut available: BTreeSet<NodeId> =
            self.peers.keys().copied().filter(|peer| self.is_available(node, *peer, now)).collect();
        if self.shutdown.is_none() {
            available.insert(node.id());
        }
        available
    }

    /// True if the peer is responsive and isn't shutting down.
    pub(super) fn is_available(&self, node: &Node, peer: NodeId, now: Duration) -> bool {
        self.hears(peer, now) && !node.is_stopping(peer)
    }

    pub(super) fn is_silent(&self, peer: NodeId, timeout: Duration, now: Duration) -> bool {
        let waiting = self.peers.get(&peer).and_then(|health| health.waiting);
        waiting.is_some_and(|(_, since)| now.saturating_sub(since) > timeout)
    }

    /// Returns the peers that have been silent for so long that commands which depend on them are rejected.
    pub fn stalled(&self, now: Duration) -> BTreeSet<NodeId> {
        self.silent_for(STALL_TIMEOUT, now).collect()
    }

    /// Returns the peers whose overdue acknowledgments are holding up replies to clients. These peers may be
    /// about to replace this node as primary, or may have done so already.
    pub(crate) fn doubts(&self, node: &Node, now: Duration) -> BTreeSet<NodeId> {
        self.silent_for(SUSPICION_TIMEOUT, now).filter(|peer| node.waits_for(*peer)).collect()
    }

    /// True if `peer` has acknowledged a batch that was sent at least `SILENCE_MARGIN` after every node in
    /// `silent` stopped responding (rule A3 in `policy`).
    pub(super) fn outlasts(&self, peer: NodeId, silent: &[NodeId]) -> bool {
        let answered = self.peers.get(&peer).map_or(Duration::ZERO, |health| health.answered);
        let stopped = silent.iter().filter_map(|peer| self.peers.get(peer)?.waiting);
        stopped.map(|(_, since)| since + SILENCE_MARGIN).all(|since| answered >= since)
    }

    fn silent_for(&self, time: Duration, now: Duration) -> impl Iterator<Item = NodeId> {
        let is_silent = move |health: &PeerHealth| {
            health.waiting.is_some_and(|(_, since)| now.saturating_sub(since) > time)
        };
        self.peers.iter().filter(move |(_, health)| is_silent(health)).map(|(peer, _)| *peer)
    }
}
