//! Reduces a failed run to the ops and faults that the failure needs.
//!
//! The reducer removes some of the recorded ops and faults, runs the rest, and keeps the smaller case if it
//! fails in the same way. A removal changes later random choices, so each candidate is tried with several
//! seeds. The seed that fails is saved with the case.
//!
//! A run here costs a thousand times as much as a simulated run, so the steps that shorten runs come first.
//! The first step, truncation, needs only one seed: a truncated run is identical to the original up to the
//! cut.

use std::io;

use engine::{Reducer, Reducible};

use crate::driver::{DriverSettings, Finding, MILLISECOND, Observer as _, PlannedOp, Record, SECOND};
use crate::search::case::{Case, Run, Subject};

/// The budget for all runs of one reduction, in traced system calls. This is a few minutes on one core.
const BUDGET: u64 = 15_000_000;
/// The number of seeds to try per candidate case, in each round of reduction. Later rounds are skipped once
/// the case is small enough.
const SEEDS_BY_ROUND: [u64; 4] = [1, 2, 4, 8];
/// The number of seeds to try after removing the start of a run, which changes everything that follows.
const SEEDS_FOR_HEAD: u64 = 6;
/// The maximum distance between the seeds of a candidate's tries. It is prime, because the distance is
/// derived from times, which are often round numbers.
const MAX_SEED_STRIDE: u64 = 997;
/// The multiplier for the number of attempts in real time, where runs aren't deterministic.
const TRIES_IN_REAL_TIME: u64 = 3;
/// Violations of these liveness rules aren't reduced, because removing ops would violate them trivially.
const LIVENESS_RULES: [&str; 5] = ["no-success", "no-progress", "no-leader", "no-commit", "no-copy"];
/// Once a case has at most this many ops and faults in total, further rounds with more seeds aren't worth
/// their cost.
const SMALL_ENOUGH: usize = 8;
/// The precision of the bisection that finds the earliest time at which a failing run can be truncated.
const PRECISION: u64 = 100 * MILLISECOND;

/// The result of a reduction: the smallest failing case that was found.
pub(crate) struct Shrunk {
    /// The reduced case.
    pub(crate) case: Case,
    /// The failing run of the reduced case.
    pub(crate) run: Run,
    /// True if the reduction completed, rather than running out of budget or being interrupted.
    pub(crate) is_finished: bool,
}

/// Reduces an invalid run while preserving `finding`, and calls `progress` with each smaller case.
///
/// Returns `None` if there is nothing to remove, or if replaying the recorded ops doesn't reproduce the
/// failure. Also returns `None` if the failure is a lack of progress, which removing ops would cause
/// trivially.
pub(crate) fn shrink(
    subject: Subject<'_>,
    case: &Case,
    failed: &Run,
    finding: &Finding,
    progress: &mut dyn FnMut(&Case),
) -> io::Result<Option<Shrunk>> {
    let case = Case::replaying(&case.settings, &failed.record);
    if LIVENESS_RULES.contains(&finding.rule) || case.size() == 0 {
        return Ok(None);
    }

    let goal = Goal { subject, signature: finding.signature(), is_first: failed.finding() == Some(finding) };
    let mut progress = |case: &Case, _| progress(case);
    let tries = if subject.real_run.is_some() { TRIES_IN_REAL_TIME } else { 1 };
    let Some(reducer) = Reducer::start(&goal, case, tries, BUDGET, &mut progress)? else { return Ok(None) };
    let mut shrinker = Shrinker { reducer, seeds: 1, tries };
    shrinker.search();
    let is_finished = !shrinker.reducer.is_done();
    let (case, run) = shrinker.reducer.finish()?;
    Ok(Some(Shrunk { case, run, is_finished }))
}

impl Case {
    /// Returns the case that repeats the ops and faults of a run, including the ops after its time limit.
    pub(crate) fn replaying(settings: &DriverSettings, record: &Record) -> Case {
        let mut case = Case { settings: settings.clone(), script: record.script.clone() };
        for planned in &mut case.script.faults {
            planned.until = planned.until.min(settings.time_limit);
        }
        let last_op = case.ops().iter().map(|op| op.time).max().unwrap_or_default();
        case.settings.time_limit = settings.time_limit.max(last_op + 1);
        case
    }

    /// Returns the scripted ops, which exclude the final reads. Empty if the workload generates the ops
    /// during the run.
    pub(crate) fn ops(&self) -> &[PlannedOp] {
        self.script.ops.as_deref().unwrap_or_default()
    }

    fn ops_mut(&mut self) -> &mut Vec<PlannedOp> {
        self.script.ops.get_or_insert_default()
    }

    fn size(&self) -> usize {
        self.ops().len() + self.script.faults.len()
    }

    /// Truncates the case at this time.
    fn end_at(&mut self, end: u64) {
        self.settings.time_limit = end;
        self.ops_mut().retain(|op| op.time < end);
        self.script.faults.retain(|planned| planned.from < end);
        for planned in &mut self.script.faults {
            planned.until = planned.until.min(end);
        }
    }

    /// Removes the interval from `start` to `end`, including its ops and the faults that lie entirely within
    /// it.
    fn cut_out(&mut self, start: u64, end: u64) {
        let moved = |time: u64| if time >= end { time - (end - start) } else { time.min(start) };
        self.settings.time_limit = moved(self.settings.time_limit);
        self.ops_mut().retain(|op| !(start..end).contains(&op.time));
        for op in self.ops_mut() {
            op.time = moved(op.time);
        }
        for planned in &mut self.script.faults {
            planned.from = moved(planned.from);
            planned.until = moved(planned.until);
        }
        self.script.faults.retain(|planned| planned.from < planned.until);
    }

    /// Returns the sorted times of all ops, fault injections and heals, starting with 0.
    fn moments(&self) -> Vec<u64> {
        let faults = self.script.faults.iter().flat_map(|planned| [planned.from, planned.until]);
        let mut moments: Vec<u64> = self.ops().iter().map(|op| op.time).chain(faults).chain([0]).collect();
        moments.sort_unstable();
        moments
    }
}

/// The goal of a reduction: each smaller case must produce a finding with this `signature`.
struct Goal<'a> {
    subject: Subject<'a>,
    signature: String,
    /// True if the finding is the run's primary finding, which the verdict reports. It must stay primary in
    /// smaller cases, or replaying them would report a different violation.
    is_first: bool,
}

impl Reducible for Goal<'_> {
    type Case = Case;
    type Run = Run;
    type Error = io::Error;

    fn run(&self, case: &Case) -> io::Result<Run> {
        case.run(self.subject)
    }

    fn fails_alike(&self, run: &Run) -> bool {
        if self.is_first {
            return run.finding().is_some_and(|finding| finding.signature() == self.signature);
        }
        run.finding_named(&self.signature).is_some()
    }

    fn cost(&self, run: &Run) -> u64 {
        // Charge extra for a run with a stuck node, because the watchdog takes seconds to detect it.
        if run.was_stuck { BUDGET / 20 } else { run.cost }
    }

    fn is_stopped(&self) -> bool {
        self.subject.is_interrupted()
    }

    fn vary(&self, case: &mut Case, try_number: u64) {
        // Retry each candidate with different seeds. A seed that passes one candidate tends to pass similar
        // ones too, for example because it elects a leader that the faults miss.
        let stride = 1 + case.moments().into_iter().fold(0, u64::wrapping_add) % MAX_SEED_STRIDE;
        case.settings.seed = case.settings.seed.wrapping_add(try_number * stride);
    }

    fn threads(&self) -> usize {
        rayon::current_num_threads()
    }
}

/// Proposes smaller cases to the reducer.
struct Shrinker<'a> {
    reducer: Reducer<'a, Goal<'a>>,
    /// The number of seeds to try per candidate case in the current round.
    seeds: u64,
    /// The number of attempts allowed for reproducing a failure: one in virtual time, more in real time.
    tries: u64,
}

impl Shrinker<'_> {
    fn search(&mut self) {
        // An unfinished program often crashes in a timer, without any ops or faults, so try that first.
        if self.reducer.run().finding().is_some_and(|finding| finding.rule == "crash") {
            self.reducer.attempt(1, |case| {
                case.ops_mut().clear();
                case.script.faults.clear();
            });
        }
        for seeds in SEEDS_BY_ROUND {
            let size_before = self.reducer.case().size();
            self.seeds = seeds * self.tries;
            self.cut_tail();
            self.drop_faults();
            self.drop_keys();
            self.cut_head();
            self.cut_tail();
            self.drop_ops();
            self.close_gaps();
            if self.reducer.case().size() <= SMALL_ENOUGH
                && (seeds > 1 || self.reducer.case().size() == size_before)
            {
                break;
            }
        }
        self.cut_tail();
    }

    /// Bisects for the shortest time limit with which the run still fails.
    fn cut_tail(&mut self) {
        // After the first pass, the end is usually minimal already, so try a small cut before bisecting.
        let Some(earlier) = self.reducer.case().settings.time_limit.checked_sub(2 * PRECISION) else {
            return;
        };
        if !self.reducer.attempt(self.tries, |case| case.end_at(earlier.max(1))) {
            return;
        }
        self.reducer.bisect(self.reducer.case().settings.time_limit, 0, PRECISION, Case::end_at);
    }

    /// Tries to remove the early part of the run, keeping only the first second (node startup) and the last
    /// few seconds.
    fn cut_head(&mut self) {
        let end = self.reducer.case().settings.time_limit;
        let lengths = std::iter::successors(Some(SECOND), |length| length.checked_mul(2));
        for length in lengths.take_while(|length| 2 * length + SECOND < end) {
            if self.reducer.attempt(SEEDS_FOR_HEAD, |case| case.cut_out(SECOND, end - length)) {
                return;
            }
        }
    }

    fn drop_faults(&mut self) {
        let faults = self.reducer.case().script.faults.clone();
        self.reducer.drop_items(&faults, |_| self.seeds, |case, faults| case.script.faults = faults.to_vec());
    }

    fn drop_keys(&mut self) {
        let mut keys: Vec<_> = self.reducer.case().ops().iter().map(|op| op.key.clone()).collect();
        keys.sort();
        keys.dedup();
        if keys.len() > 1 {
            let keep = |case: &mut Case, keys: &[_]| case.ops_mut().retain(|op| keys.contains(&op.key));
            self.reducer.drop_items(&keys, |_| self.seeds, keep);
        }
    }

    fn drop_ops(&mut self) {
        let ops = self.reducer.case().ops().to_vec();
        self.reducer.drop_items(&ops, |_| self.seeds, |case, ops| case.script.ops = Some(ops.to_vec()));
    }

    /// Shortens the idle gaps between consecutive ops and fault events, starting with the last gap.
    fn close_gaps(&mut self) {
        for pair in self.reducer.case().moments().windows(2).rev() {
            let (start, end) = (pair[0], pair[1]);
            for kept in [PRECISION, SECOND].into_iter().filter(|kept| 2 * kept < end - start) {
                if self.reducer.attempt(self.seeds, |case| case.cut_out(start + kept, end)) {
                    break;
                }
            }
        }
    }
}
