//! Finds a correct result for the culprit, and the operations that lead to it.
//!
//! We replay a legal order up to the culprit, and keep the last few operations that changed the model's
//! state. The reader also needs the state before those, but states needn't implement `Debug`. We therefore
//! describe it by a few operations that produce an equal state. For example, thousands of pushes and pops may
//! leave the same queue as `Push(7)` alone.

use std::collections::BTreeMap;

use crate::engine::meter::Meter;
use crate::engine::numbering::StateId;
use crate::evidence::certificate::small;
use crate::testkit::problem::{Call, Class, Expect, Partition, StateTable, replay};

/// The greatest length of each list of operations.
const MAX_LISTED: usize = 6;
/// The number of recent changes that each attempt at a summary chooses from.
const CANDIDATE_COUNTS: [usize; 4] = [4, 12, 24, 64];
/// The number of states at which an attempt gives up.
const MAX_STATES: usize = 4096;

/// A correct result and its derivation. Operations are identified by the index of their invocation.
pub(crate) struct Correction {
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
    // Each step has a second class for summaries, in which it may return a different result.
    let mut classes = order.to_vec();
    classes.extend(order.iter().map(|&class| Class { expect: Expect::AnyResult, ..class }));
    let mut table = partition.begin(&classes, meter).ok()?;
    let states = replay(&mut *table, order.len()).ok()?;

    let last = order.iter().position(|class| class.position == culprit).expect("the culprit has a deadline");
    let result = table.result(states[last], culprit, states[last + 1])?;
    let changes: Vec<usize> = (0..last).filter(|&step| states[step] != states[step + 1]).collect();
    let (omitted, listed) = changes.split_at(changes.len().saturating_sub(MAX_LISTED));

    // The latest changes usually determine the state, so try those first.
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
