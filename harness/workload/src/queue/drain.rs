//! Decides when a queue is provably empty. The generator drains until then, and the checker needs this proof
//! to report a loss.
//!
//! A dequeue that timed out may have taken a message, which stays invisible until the broker redelivers it.
//! Every node that serves dequeues must therefore report "empty" for longer than the redelivery time. A
//! timeout on any node restarts that period for all nodes.
//!
//! A node whose latest dequeue didn't succeed, such as a read-only replica, is ignored. Its fast errors don't
//! count as timeouts, even if the history records them as `info`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use history::{NodeId, Outcome};

use super::op::{Op, Ret};

/// The latency in nanoseconds below which an error is not treated as a timeout.
pub(super) const MIN_TIMEOUT: u64 = 250_000_000;

/// Tracks the empty dequeues since a message was last enqueued, delivered or requeued.
#[derive(Debug, Default)]
pub(super) struct Drain {
    nodes: BTreeMap<Option<NodeId>, Node>,
}

#[derive(Debug, Default)]
struct Node {
    /// True if the node's latest dequeue succeeded.
    serves: bool,
    /// For the current streak of empty dequeues, the end time of the first and the start time of the last.
    empty: Option<(u64, u64)>,
}

impl Drain {
    /// Records an op that ran during `lasted`, in nanoseconds. Ops must be recorded in completion order.
    pub(super) fn observe(
        &mut self,
        node: Option<NodeId>,
        lasted: Range<u64>,
        op: &Op,
        outcome: &Outcome<Ret>,
    ) {
        let may_hold_messages = matches!(outcome, Outcome::Ok(Ret::Enqueued(_) | Ret::Delivered { .. }))
            || op.may_have_returned(outcome);
        let serves = self.nodes.get(&node).is_some_and(|node| node.serves);
        let is_rejection = !serves && lasted.end.saturating_sub(lasted.start) < MIN_TIMEOUT;
        if may_hold_messages || (op.may_have_taken(outcome) && !is_rejection) {
            self.nodes.values_mut().for_each(|node| node.empty = None);
        }
        if !matches!(op, Op::Dequeue(_)) {
            return;
        }
        let node = self.nodes.entry(node).or_default();
        node.serves = matches!(outcome, Outcome::Ok(_));
        if matches!(outcome, Outcome::Ok(Ret::Empty)) {
            let (_, last) = node.empty.get_or_insert((lasted.end, lasted.start));
            *last = lasted.start.max(*last);
        }
    }

    /// Returns how long all serving nodes have been empty, or `None` if no node serves dequeues.
    pub(super) fn empty_for(&self) -> Option<Duration> {
        let serving = self.nodes.values().filter(|node| node.serves);
        serving
            .map(|node| node.empty.map_or(0, |(first, last)| last.saturating_sub(first)))
            .min()
            .map(Duration::from_nanos)
    }
}
