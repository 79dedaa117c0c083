//! Decides when the last responsive member of a shard may take it over by force (rule A8 in `policy`).

use std::time::Duration;

use raft::{Index, NodeId};

use super::Policy;
use super::detector::SILENCE_TIMEOUT;
use crate::map::Shard;
use crate::replication::Node;

/// How long all other members must be silent before a node takes over a shard by force (rule A8 in `policy`).
pub(super) const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout to use instead of `TAKEOVER_TIMEOUT` if the silent members are leaving the cluster. It is
/// shorter, but still gives a slow member time to hand over its shards.
const LEAVING_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The extra time that silent members get to respond after Raft has resumed committing, before a forced
/// takeover (rule A8 in `policy`). See `Policy::may_force`.
const TAKEOVER_GRACE: Duration = Duration::from_secs(3);
/// How long a client waits for a reply that depends on a silent node.
///
/// Giving up doesn't cancel the command, and most clients would send it again. So this timeout outlasts a
/// forced takeover and an election. By then, a cluster that has a quorum has stopped depending on the node.
pub const REPLY_TIMEOUT: Duration =
    TAKEOVER_TIMEOUT.saturating_add(TAKEOVER_GRACE).saturating_add(Duration::from_secs(7));
/// How long an operator's takeover request stays in effect.
const TAKEOVER_REQUEST_TTL: Duration = Duration::from_secs(2);

impl Policy {
    /// Handles an operator's request to immediately take over the shards whose other members are silent (rule
    /// A8 in `policy`).
    pub fn take_over(&mut self, now: Duration) {
        self.takes_over = now + TAKEOVER_REQUEST_TTL;
    }

    /// True if a peer has been silent for so long that it is presumably down or cut off from the whole
    /// cluster.
    pub fn is_gone(&self, peer: NodeId, now: Duration) -> bool {
        self.is_silent(peer, LEAVING_TAKEOVER_TIMEOUT, now)
    }

    /// True if a peer has been silent for so long that clients should stop waiting for it.
    pub fn is_lost(&self, peer: NodeId, now: Duration) -> bool {
        self.is_silent(peer, REPLY_TIMEOUT, now)
    }

    /// True if this node is a member of the shard, and all other members have been silent long enough for a
    /// forced takeover (rule A8 in `policy`).
    pub(super) fn is_alone(&self, node: &Node, known: &Shard, now: Duration) -> bool {
        let is_silent = |peer: &NodeId| {
            let timeout = if now < self.takes_over {
                SILENCE_TIMEOUT
            } else if node.map().leaving.contains(peer) {
                LEAVING_TAKEOVER_TIMEOUT
            } else {
                TAKEOVER_TIMEOUT
            };
            *peer == node.id() || self.is_silent(*peer, timeout, now)
        };
        known.members.len() > 1 && known.members.contains(&node.id()) && known.members.iter().all(is_silent)
    }

    /// True if this node may now take over the shard by force.
    ///
    /// After a network outage, Raft may recover before replication between the members does. A takeover at
    /// that moment would remove healthy members. The node therefore waits for a new epoch, which shows that
    /// Raft is committing, and then gives the members `TAKEOVER_GRACE` to respond. An operator's request
    /// skips both waits.
    pub(super) fn may_force(&mut self, shard: usize, epoch: Index, now: Duration) -> bool {
        let (noticed, proved) = self.alone.entry(shard).or_insert((epoch, None));
        if *noticed != epoch {
            proved.get_or_insert(now);
        }
        now < self.takes_over || proved.is_some_and(|since| now.saturating_sub(since) > TAKEOVER_GRACE)
    }
}
