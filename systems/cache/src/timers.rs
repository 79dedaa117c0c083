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
use crate::replication::{Frame, Node};
use crate::store::Millis;

/// The interval between calls to `Policy::tick`, which detects failures and decides on shard changes.
/// `QUICK_TICK` applies instead during a shard copy or a handover.
const TICK: Duration = Duration::from_millis(25);
/// The interval at which the policy runs during a shard copy or a handover.
const QUICK_TICK: Duration = Duration::from_millis(1);
/// The interval between heartbeats to idle peers.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
/// The gap between event loop passes above which this process counts as stalled. Another node may have taken
/// over during a stall, so clients' cached values may be stale. The failure detector wouldn't notice, because
/// it restarts its timers after a stall.
const STALL_THRESHOLD: Duration = Duration::from_millis(75);
/// How long a stopping process keeps responding to clients after it has handed over its shards. This gives
/// clients time to learn the new primaries before the process exits.
const DRAIN_TIME: Duration = Duration::from_millis(1200);
/// The shorter wait that replaces `DRAIN_TIME` if no peer is responsive.
const ISOLATED_DRAIN_TIME: Duration = Duration::from_millis(200);
/// The maximum number of expired keys that each tick removes from each shard. A server removes the rest with
/// [`Node::expire_backlog`], under a time budget.
const EXPIRATIONS_PER_TICK: usize = 20;

/// The timers of a process's event loop, for stall detection, policy ticks and heartbeats.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    began: Duration,
    /// The peers whose acknowledgments are overdue, each with the last batch that it acknowledged. These
    /// peers may be replacing this process as primary.
    overdue_peers: BTreeMap<NodeId, u64>,
    ticked: Duration,
    has_ticked: bool,
    last_heartbeat: Duration,
    /// During a shutdown, the time since which the policy has allowed this process to exit.
    free_since: Option<Duration>,
}

/// The output of an event loop pass.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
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
    /// Returns the time until the next policy tick, which is the longest that the event loop may sleep.
    pub fn rest(&self, node: &Node, now: Duration) -> Duration {
        (self.ticked + interval(node)).saturating_sub(now)
    }

    /// True if the policy has run since the previous call.
    pub fn has_ticked(&mut self) -> bool {
        mem::take(&mut self.has_ticked)
    }

    /// Begins an event loop pass. Returns true if clients must discard their cached values, because this
    /// process may have been replaced as primary. That is the case after a stall, when a peer's
    /// acknowledgment becomes overdue, and when an overdue acknowledgment arrives.
    pub fn begin_pass(&mut self, node: &mut Node, policy: &Policy, now: Duration) -> bool {
        let has_stalled = now.saturating_sub(mem::replace(&mut self.began, now)) > STALL_THRESHOLD;
        if has_stalled {
            node.distrust();
        }
        let overdue_peers =
            policy.doubts(node, now).into_iter().map(|peer| (peer, node.acked_by_peer(peer))).collect();
        let before = mem::replace(&mut self.overdue_peers, overdue_peers);
        let has_new_peer = self.overdue_peers.keys().any(|peer| !before.contains_key(peer));
        // Invalidate client caches again when an overdue acknowledgment arrives, because it releases read
        // replies that were held back. Those values may be stale, since the peer may have taken over after
        // sending the acknowledgment.
        let has_late_ack = before.iter().any(|(peer, acked)| node.acked_by_peer(*peer) > *acked);
        (has_stalled || has_new_peer || has_late_ack) && !node.has(Bug::IgnoreDoubt)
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
            self.ticked = now;
            self.has_ticked = true;
            node.expire(time, EXPIRATIONS_PER_TICK);
            node.evict(time);
            sent.proposals = policy.tick(node, now);
            let is_free = policy.may_end(node, now);
            self.free_since = if is_free { self.free_since.or(Some(now)) } else { None };
            let rest = if policy.hears_any(now) { DRAIN_TIME } else { ISOLATED_DRAIN_TIME };
            sent.may_end = self.free_since.is_some_and(|since| now.saturating_sub(since) >= rest);
        }
        sent.beats = now.saturating_sub(self.last_heartbeat) >= HEARTBEAT_INTERVAL;
        if sent.beats {
            self.last_heartbeat = now;
        }
        node.flush_frames(now, sent.beats, &mut sent.messages);
        sent
    }
}

fn interval(node: &Node) -> Duration {
    if node.is_changing() { QUICK_TICK } else { TICK }
}
