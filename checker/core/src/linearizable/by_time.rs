//! A search for histories that were merged from the files of several clients.
//!
//! In such a history, an op precedes another if it ended at an earlier timestamp, or if the same client ran
//! it first. The other engines can't use this order, because no sequence of lines expresses it. Suppose that
//! two clients each run two ops within one millisecond. However we arrange their lines, one client's first op
//! ends before the other client's second op begins.
//!
//! This is a plain depth-first search that skips configurations it has already visited. Each client has at
//! most one op that can take effect next, so the search stays narrow even if hundreds of ops share a
//! timestamp.

use history::Process;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::engine::meter::{Meter, Reserved, STRIDE, Stop};
use crate::interface::{Model, NextStates};
use crate::span::Span;
use crate::verdict::{By, Verdict, Why, Witness};

/// The number of ops that a witness shows.
const SHOWN_OPS: usize = 12;

/// Checks the ops of one key, which must be in the order of their invocations.
pub(super) fn check<M: Model>(
    model: &M,
    initial: M::State,
    mut spans: Vec<Span<'_, M::Op>>,
    meter: &Meter,
) -> Verdict {
    spans.retain(|span| !(span.is_open() && model.only_looks(&span.attempt.op, None)));
    let order = Order::new(spans.iter().map(|span| Timing {
        process: span.attempt.process,
        began: span.attempt.invoked.time,
        ended: span.when().to.map_or(NEVER, |end| end.time),
    }));
    match search(model, initial, &spans, &order, meter) {
        Ok(None) => Verdict::Valid { linearization: None },
        Ok(Some(stuck_at)) => Verdict::Invalid { witness: Box::new(witness::<M>(&spans, &order, stuck_at)) },
        Err(Stop::Budget(why)) => Verdict::Unknown { why },
        Err(Stop::Cancelled) => Verdict::Unknown { why: Why::OutOfTime },
    }
}

/// Searches for a linearization, and returns `None` if there is one. Otherwise, returns the timestamp of the
/// first response that no order can explain.
fn search<M: Model>(
    model: &M,
    initial: M::State,
    spans: &[Span<'_, M::Op>],
    order: &Order,
    meter: &Meter,
) -> Result<Option<u64>, Stop> {
    let mut memory = Reserved::none(meter);
    let mut visited = FxHashSet::default();
    let mut stack = vec![(order.start(), initial)];
    let mut stuck_at = 0;
    let mut steps = 0_u64;
    while let Some((position, state)) = stack.pop() {
        if steps.is_multiple_of(STRIDE.into()) {
            meter.check(0)?;
        }
        steps += 1;
        let deadline = order.deadline(&position);
        if deadline == NEVER {
            return Ok(None);
        }
        stuck_at = stuck_at.max(deadline);

        // The op that ended first goes on top of the stack, because it most likely took effect first.
        let mut successors = Vec::new();
        for &op in position.ready.iter().rev() {
            let span = &spans[op];
            let mut states = NextStates::default();
            model.step(&state, &span.attempt.op, span.ret(), span.when(), &mut states);
            // If a read matches the current state, apply it now and try no alternatives. It doesn't change
            // the state, so applying it early never rules out a linearization.
            let is_forced = !states.is_empty() && model.only_looks(&span.attempt.op, span.ret());
            if is_forced {
                successors.clear();
            }
            successors.extend(states.0.into_iter().map(|state| (order.after(&position, op), state)));
            if is_forced {
                break;
            }
        }
        for successor in successors {
            let (position, state) = &successor;
            let bytes = size_of_val(&successor) + size_of_val(&position.ready[..]) + model.heap(state);
            if visited.insert(successor.clone()) {
                // Charge three times the size: once for the copy on the stack, and twice for the copy in
                // `visited`, whose table may be half empty.
                memory.charge(3 * bytes)?;
                stack.push(successor);
            }
        }
    }
    Ok(Some(stuck_at))
}

/// Builds a witness from the last ops that ended by the timestamp `stuck_at`. The search doesn't determine
/// which of these ops contradict each other.
fn witness<M: Model>(spans: &[Span<'_, M::Op>], order: &Order, stuck_at: u64) -> Witness {
    let ended = spans.iter().zip(&order.ops).filter(|(_, timing)| timing.ended <= stuck_at);
    let mut ops: Vec<_> = ended.map(|(span, _)| span.attempt).collect();
    ops.sort_by_key(|op| op.completed);
    let others = ops.len().saturating_sub(SHOWN_OPS);
    let by = By {
        engine: "a search that follows each client's order".into(),
        since: "ops of several clients have equal timestamps".into(),
    };
    let mut witness = Witness::of_rule(by, String::new(), &ops[others..]);
    witness.sentence = format!(
        "no order explains the responses up to index {} and keeps each client's own ops in sequence",
        witness.prefix_ends
    );
    witness.minimal = false;
    witness.others = others;
    for op in &mut witness.ops {
        op.needed = false;
        op.named = false;
    }
    witness
}

/// The completion timestamp of an op whose outcome is unknown.
const NEVER: u64 = u64::MAX;

/// The client and the timestamps of an op.
struct Timing {
    process: Process,
    began: u64,
    ended: u64,
}

/// The partial order of the ops. It refers to each op by its position in `ops`.
struct Order {
    ops: Vec<Timing>,
    /// The next op of the same client, for each op.
    next: Vec<Option<usize>>,
}

/// A set of ops that have taken effect, represented by the ops that can follow.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Position {
    /// The ops that can take effect next, sorted by completion time.
    ready: Vec<usize>,
    /// The number of ops that began no later than the [deadline](Order::deadline).
    begun: usize,
}

impl Order {
    fn new(ops: impl Iterator<Item = Timing>) -> Order {
        let ops: Vec<Timing> = ops.collect();
        let mut next = vec![None; ops.len()];
        let mut latest = FxHashMap::default();
        for (op, timing) in ops.iter().enumerate() {
            if let Some(previous) = latest.insert(timing.process, op) {
                next[previous] = Some(op);
            }
        }
        Order { ops, next }
    }

    fn start(&self) -> Position {
        self.with_begun_ops(Position { ready: Vec::new(), begun: 0 })
    }

    /// Returns the earliest completion time among the ops that haven't taken effect. No op that was invoked
    /// after this time can take effect next.
    fn deadline(&self, position: &Position) -> u64 {
        position.ready.iter().map(|&op| self.ops[op].ended).min().unwrap_or(NEVER)
    }

    /// Returns the position after this op has taken effect.
    fn after(&self, position: &Position, op: usize) -> Position {
        let mut position = position.clone();
        position.ready.retain(|&other| other != op);
        position.ready.extend(self.next[op].filter(|&next| next < position.begun));
        self.with_begun_ops(position)
    }

    /// Adds to `position.ready` the ops that were invoked by the [deadline](Order::deadline), except ops that
    /// must wait for an earlier op of the same client.
    fn with_begun_ops(&self, mut position: Position) -> Position {
        while let Some(timing) = self.ops.get(position.begun)
            && timing.began <= self.deadline(&position)
        {
            if position.ready.iter().all(|&op| self.ops[op].process != timing.process) {
                position.ready.push(position.begun);
            }
            position.begun += 1;
        }
        position.ready.sort_unstable_by_key(|&op| (self.ops[op].ended, op));
        position
    }
}
