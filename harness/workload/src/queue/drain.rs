//! Whether a queue is proven to be empty. The generator drains until it is, and the checker calls nothing lost before.
//!
//! A dequeue that timed out may have taken a message, which is then invisible until the broker delivers it again. So each
//! node that serves dequeues must answer "empty" for longer than that takes. A timeout at any node is not "empty": the
//! time begins anew for all. A node whose last dequeue was not answered, such as a replica, does not count.
//! Its quick errors are not timeouts, even if a recorder calls their outcome unknown.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use history::{NodeId, Outcome};

use super::op::{Op, Ret};

/// An error within so many nanoseconds is no timeout.
const QUICK: u64 = 250_000_000;

/// The empty answers since the last message was enqueued, delivered or given back.
#[derive(Debug, Default)]
pub(super) struct Drain {
    nodes: BTreeMap<Option<NodeId>, Node>,
}

#[derive(Debug, Default)]
struct Node {
    /// Whether its last dequeue was answered.
    serves: bool,
    /// When the first of its empty dequeues in a row ended, and when the last one began.
    empty: Option<(u64, u64)>,
}

impl Drain {
    /// Takes an op that has lasted for these nanoseconds. Ops come in the order in which they ended.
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
        let is_refusal = !serves && lasted.end.saturating_sub(lasted.start) < QUICK;
        if may_hold_messages || (op.may_have_taken(outcome) && !is_refusal) {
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

    /// For how long every node that serves has been empty; none if no node serves.
    pub(super) fn empty_for(&self) -> Option<Duration> {
        let serving = self.nodes.values().filter(|node| node.serves);
        serving
            .map(|node| node.empty.map_or(0, |(first, last)| last.saturating_sub(first)))
            .min()
            .map(Duration::from_nanos)
    }
}
