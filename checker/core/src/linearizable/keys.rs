//! Checks all keys of a history, and combines their outcomes.
//!
//! The linear-time checks run on every key before any search starts. Otherwise one hard key could use up the
//! budget, and hide a simple contradiction in another key.
//!
//! Both phases run in parallel and start with the longest key, which dominates the total time. A key's
//! position in this order is its *turn*. One violation is enough for a verdict, so an invalid key cancels all
//! later turns. Earlier turns run to completion, so that the witness doesn't depend on thread timing, as long
//! as the budget lasts.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::key::KeyOutcome;
use crate::engine::meter::Meter;
use crate::interface::Budget;
use crate::verdict::{Linearization, Verdict};

/// The minimum number of ops for which keys are checked in parallel.
const MIN_OPS_FOR_THREADS: usize = 512;

/// One phase of checking a key: either the linear-time methods or the search. The arguments are the key's
/// index, its position in the schedule, and the budget meter.
pub(super) type Phase<'a> = &'a (dyn Fn(usize, usize, &Meter) -> KeyOutcome + Sync);

/// The result of checking all keys.
pub(super) struct Checked {
    pub(crate) verdict: Verdict,
    pub(crate) valid_keys: usize,
    /// True if every key that needed a search has passed the precheck.
    pub(crate) passed_precheck: bool,
}

/// Checks all keys, given how many ops each has.
pub(super) fn check_keys(
    lengths: &[usize],
    budget: &Budget,
    linear: Phase<'_>,
    search: Phase<'_>,
) -> Checked {
    let mut numbers: Vec<usize> = (0..lengths.len()).collect();
    numbers.sort_by_key(|&number| std::cmp::Reverse(lengths[number]));
    let schedule = Schedule { lengths, numbers, meter: Meter::new(budget), budget };
    let all: Vec<usize> = (0..lengths.len()).collect();
    let mut outcomes = schedule.run(&all, linear);

    let mut undecided = Vec::new();
    let mut all_passed = true;
    for (turn, outcome) in &outcomes {
        if let KeyOutcome::NeedsSearch { passed_precheck } = outcome {
            undecided.push(*turn);
            all_passed &= passed_precheck;
        }
    }
    if !outcomes.iter().any(|(_, outcome)| matches!(outcome, KeyOutcome::Invalid(_))) {
        outcomes.extend(schedule.run(&undecided, search));
    }
    let valid_keys = outcomes.iter().filter(|(_, outcome)| matches!(outcome, KeyOutcome::Valid(_))).count();
    Checked { verdict: combine(outcomes), valid_keys, passed_precheck: all_passed }
}

struct Schedule<'a> {
    lengths: &'a [usize],
    /// The indexes of the keys in the order of checking, longest key first. A position in this list is called
    /// a turn.
    numbers: Vec<usize>,
    meter: Meter,
    budget: &'a Budget,
}

impl Schedule<'_> {
    /// Runs `phase` for the keys at the positions `turns` of the schedule. Returns `(position, outcome)`
    /// pairs, sorted by position.
    fn run(&self, turns: &[usize], phase: Phase<'_>) -> Vec<(usize, KeyOutcome)> {
        let outcomes = Mutex::new(Vec::new());
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(&turn) = turns.get(next.fetch_add(1, Ordering::Relaxed))
                && !self.meter.is_cancelled(turn)
            {
                let outcome = phase(self.numbers[turn], turn, &self.meter);
                outcomes.lock().expect("no thread panics while it holds the lock").push((turn, outcome));
            }
        };
        // Stay on this thread if the history is small, because waking threads would cost more than the check.
        // Also stay if the caller is in the thread pool, whose other threads may be busy, or if a step limit
        // must give a reproducible verdict.
        let in_thread_pool = rayon::current_thread_index().is_some();
        let steps_are_limited = self.budget.steps < u64::MAX;
        let ops: usize = turns.iter().map(|&turn| self.lengths[self.numbers[turn]]).sum();
        let is_small = turns.len() == 1 || ops < MIN_OPS_FOR_THREADS;
        if is_small || in_thread_pool || steps_are_limited {
            work();
        } else {
            rayon::broadcast(|_| work());
        }
        let mut outcomes = outcomes.into_inner().expect("all threads are done");
        outcomes.sort_unstable_by_key(|&(turn, _)| turn);
        outcomes
    }
}

/// Returns the worst outcome as the verdict. Ties go to the first outcome.
fn combine(outcomes: Vec<(usize, KeyOutcome)>) -> Verdict {
    let mut orders = Vec::new();
    let mut unknown = None;
    for (_, outcome) in outcomes {
        match outcome {
            KeyOutcome::Invalid(witness) => return Verdict::Invalid { witness },
            KeyOutcome::Unknown(why) => unknown = unknown.or(Some(why)),
            KeyOutcome::Valid(order) => orders.push(order),
            // Skip these outcomes. Either the search phase added a second outcome for the key, or another key
            // is invalid and decides the verdict.
            KeyOutcome::NeedsSearch { .. } | KeyOutcome::Cancelled => {}
        }
    }
    if let Some(why) = unknown {
        return Verdict::Unknown { why };
    }
    orders.sort_unstable_by(|one, two| one.key.cmp(&two.key));
    Verdict::Valid { linearization: Some(Linearization { keys: orders }) }
}
