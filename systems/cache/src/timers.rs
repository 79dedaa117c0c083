//! Timers for the start and end of each event loop pass. They detect stalls, and schedule the policy, key
//! expiry and heartbeats.
//!
//! The server and the simulator share this code, so they have the same timing.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use raft::NodeId;

use crate::bug::Bug;
use crate::map::Proposal;
use crate::policy::Policy;
#[doc(hidden)]
pub use crate::released::Sent;
use crate::replication::{Frame, Node};
use crate::store::Millis;

/// The interval at which the policy runs, unless a copy or a handover is under way.
const TICK: Duration = Duration::from_millis(25);
/// The interval while a copy or a handover is under way.
const QUICK_TICK: Duration = Duration::from_millis(1);
/// The interval of heartbeats to peers to which nothing else is sent.
const BEAT: Duration = Duration::from_millis(50);
/// A longer gap between passes counts as a stall. Another node may have taken over meanwhile, so clients'
/// cached values may be stale. The policy can't detect this, because it resets its peer timers after a
/// slightly longer stall.
const STILL: Duration = Duration::from_millis(75);
/// How long a process keeps responding to clients after handing over all its shards. Clients still see it in
/// the node list for the first second, and then learn that it is gone.
const DRAIN_TIME: Duration = Duration::from_millis(1200);
/// The shorter drain period for a process that has no responsive peers.
const ALONE: Duration = Duration::from_millis(200);
/// The number of expired keys that each tick removes from each shard. A server removes the rest with
/// [`Node::expire_backlog`], under a time budget.
const EXPIRED: usize = 20;

/// When a process last began a pass, ran its policy, and sent heartbeats.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    began: Duration,
    /// The nodes that may have replaced this process, or may do it soon, and the last batch that each has
    /// acknowledged.
    doubtful: BTreeMap<NodeId, u64>,
    ticked: Duration,
    has_ticked: bool,
    beaten: Duration,
    /// The time since which this process has held nothing that its peers need.
    free_since: Option<Duration>,
}

/// The output of an event loop pass.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct PassOutput {
    /// The proposals to submit to Raft.
    pub proposals: Vec<Proposal>,
    /// The messages for other processes.
    pub messages: Vec<(NodeId, Frame)>,
    /// Whether heartbeats were due.
    pub beats: bool,
    /// Whether this process was asked to stop, and may exit now.
    pub may_end: bool,
}

impl Timers {
    /// How long the event loop may wait for events.
    pub fn rest(&self, node: &Node, now: Duration) -> Duration {
        (self.ticked + interval(node)).saturating_sub(now)
    }

    /// True if the policy has run since the previous call.
    pub fn has_ticked(&mut self) -> bool {
        mem::take(&mut self.has_ticked)
    }

    /// Begins a pass. Returns true if there is a new reason to doubt that this process still serves its
    /// shards, so that clients must discard the values that they have cached. That is the case if the process
    /// stood still, if a peer's acknowledgment has become overdue, or if an overdue acknowledgment has
    /// arrived.
    pub fn begin_pass(&mut self, node: &mut Node, policy: &Policy, now: Duration) -> bool {
        let stood_still = now.saturating_sub(mem::replace(&mut self.began, now)) > STILL;
        if stood_still {
            node.distrust();
        }
        let doubtful =
            policy.doubts(node, now).into_iter().map(|peer| (peer, node.acked_by_peer(peer))).collect();
        let before = mem::replace(&mut self.doubtful, doubtful);
        let has_new_peer = self.doubtful.keys().any(|peer| !before.contains_key(peer));
        // A late acknowledgment releases the replies to reads that were executed after the last doubt. The
        // peer may have replaced this process since it sent that acknowledgment, so those values can be
        // outdated too.
        let has_late_ack = before.iter().any(|(peer, acked)| node.acked_by_peer(*peer) > *acked);
        (stood_still || has_new_peer || has_late_ack) && !node.has(Bug::IgnoreDoubt)
    }

    /// Ends a pass. `now` is the time since the process started, and `time` is the wall-clock time.
    pub fn finish_pass(
        &mut self,
        node: &mut Node,
        policy: &mut Policy,
        now: Duration,
        time: Millis,
    ) -> PassOutput {
        let mut sent = PassOutput::default();
        if now.saturating_sub(self.ticked) >= interval(node) {
            (self.ticked, self.has_ticked) = (now, true);
            node.expire(time, EXPIRED);
            node.evict(time);
            sent.proposals = policy.tick(node, now);
            let is_free = policy.may_end(node, now);
            self.free_since = self.free_since.or(Some(now)).filter(|_| is_free);
            let rest = if policy.hears_any(now) { DRAIN_TIME } else { ALONE };
            sent.may_end = self.free_since.is_some_and(|since| now.saturating_sub(since) >= rest);
        }
        sent.beats = now.saturating_sub(self.beaten) >= BEAT;
        if sent.beats {
            self.beaten = now;
        }
        node.flush_frames(now, sent.beats, &mut sent.messages);
        sent
    }
}

fn interval(node: &Node) -> Duration {
    if node.is_changing() { QUICK_TICK } else { TICK }
}
