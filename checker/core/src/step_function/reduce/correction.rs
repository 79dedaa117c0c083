//! Finds what the culprit (the operation with the impossible result) should have returned, and why.
//!
//! We replay a legal order up to the culprit, and keep the last few operations that changed the model's
//! state. The user also needs the state before those operations, but states needn't implement `Debug`. We
//! therefore describe that state by a few operations that produce an equal state. For example, thousands of
//! pushes and pops may leave the same queue as `Push(7)` alone.

use std::collections::BTreeMap;

use crate::engine::meter::Meter;
use crate::engine::numbering::StateId;
use crate::evidence::certificate::small;
use crate::step_function::problem::{Call, Class, Expect, Partition, StateTable, replay};

/// The maximum number of operations in `Correction::changes` and in `Correction::summary`.
const MAX_LISTED: usize = 6;
/// How many of the latest omitted state changes `summarize` may choose from. The counts are tried in order
/// until one yields a summary.
const CANDIDATE_COUNTS: [usize; 4] = [4, 12, 24, 64];
/// The number of distinct model states at which `summarize` gives up.
const MAX_STATES: usize = 4096;

/// The result that the blamed operation should have returned, and the operations that lead to that result.
/// Operations are identified by the index of their invocation.
pub struct Correction {
    /// The `Debug` string of the correct result.
    pub result: String,
    /// The last operations that changed the state before the culprit, in the order of their effects.
    pub changes: Vec<u64>,
    /// The number of state changes before `changes`.
    pub omitted: usize,
    /// Operations that produce the same state as the omitted changes, if we found a short list.
    pub summary: Option<Vec<u64>>,
}

/// Derives the result of the call at position `culprit` in a legal order. Returns `None` if the budget ran
/// out.
pub(super) fn derive(
    partition: &dyn Partition,
    calls: &[Call],
    order: &[Class],
    culprit: usize,
    meter: &Meter,
) -> Option<Correction> {
    // Append a second copy of each operation that accepts any result. `summarize` uses the copies, because it
    // skips operations, which can change the results of the rest.
    let mut classes = order.to_vec();
    classes.extend(order.iter().map(|&class| Class { expect: Expect::AnyResult, ..class }));
    let mut table = partition.begin(&classes, meter).ok()?;
    let states = replay(&mut *table, order.len()).ok()?;

    let last = order.iter().position(|class| class.position == culprit).expect("the culprit has a deadline");
    let result = table.result(states[last], culprit, states[last + 1])?;
    let changes: Vec<usize> = (0..last).filter(|&step| states[step] != states[step + 1]).collect();
    let (omitted, listed) = changes.split_at(changes.len().saturating_sub(MAX_LISTED));

    // Look for a few omitted changes that produce the same state as all of them. Try the latest changes
    // first, because they usually determine the state.
    let target = omitted.last().map_or(0, |step| states[step + 1]);
    let summary = CANDIDATE_COUNTS.into_iter().find_map(|count| {
        let candidates = &omitted[omitted.len().saturating_sub(count)..];
        summarize(&mut *table, candidates, order.len(), target, meter)
    });

    let invocations =
        |steps: &[usize]| steps.iter().map(|&step| calls[order[step].position].invoked).collect();
    Some(Correction {
        result,
        changes: invocations(listed),
        omitted: omitted.len(),
        summary: summary.as_deref().map(invocations),
    })
}

/// Looks for a short subsequence of `steps` that leads from the initial state to `target`.
fn summarize(
    table: &mut dyn StateTable,
    steps: &[usize],
    class_offset: usize,
    target: StateId,
    meter: &Meter,
) -> Option<Vec<usize>> {
    let mut paths = BTreeMap::from([(0, Vec::new())]);
    for &step in steps {
        if paths.len() > MAX_STATES || meter.left().is_zero() {
            break;
        }
        for (state, mut path) in paths.clone().into_iter().filter(|(_, path)| path.len() < MAX_LISTED) {
            path.push(step);
            for next in table.after(state, small(class_offset + step)).ok()? {
                if paths.get(&next).is_none_or(|known| path.len() <= known.len()) {
                    paths.insert(next, path.clone());
                }
            }
        }
    }
    paths.remove(&target)
}
