//! Runs many seeds in parallel.
//!
//! Runs share no state, so the seeds are divided among threads. The result doesn't depend on the thread
//! count: a sweep reports the failure with the smallest seed, and only counts runs up to that seed.

use std::ops::{ControlFlow, Range};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use engine::run_seeds;

use crate::checks::coverage::CoverageTable;
use crate::checks::outcome::{OutcomeKind, SimOutcome};
use crate::clients::Counts;
use crate::run::RunResult;
use crate::run::plan::Plan;

/// The result of a sweep.
#[derive(Clone, Debug, Default)]
pub struct SweepResult {
    /// The combined coverage of all runs.
    pub table: CoverageTable,
    /// The number of ops with each outcome, across all runs.
    pub counts: Counts,
    /// The fewest ops of any run.
    pub fewest_ops: Option<u64>,
    /// The virtual time of all runs, in nanoseconds.
    pub lasted: u128,
    /// The smallest seed whose run failed, and that run. Larger seeds are not counted.
    pub failed: Option<(u64, RunResult)>,
    /// The first few distinct reasons for unknown verdicts.
    pub no_verdicts: Vec<NoVerdict>,
    /// The number of runs whose verdict is unknown.
    pub without_verdict: u64,
    /// The number of runs that tested enough to reveal a violation.
    pub conclusive: u64,
    /// If any run tested too little to reveal a violation, the explanation for the first such run.
    pub unproven: Option<String>,
    /// The digests of all runs, combined.
    pub digest: u64,
    /// Whether the sweep was stopped before its end.
    pub stopped: bool,
}

/// A group of runs whose verdict is unknown for the same reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NoVerdict {
    /// The reason, in words.
    pub why: String,
    /// The number of runs with this reason.
    pub runs: u64,
    /// The first few seeds of those runs.
    pub seeds: Vec<u64>,
}

/// The maximum number of reasons to keep, and of seeds per reason.
const MAX_LISTED: usize = 10;

/// Runs these seeds until the first failure. Calls `progress` after each run that doesn't fail. Setting
/// `stop` aborts the runs in progress.
pub fn sweep(
    plan: &Plan,
    seeds: Range<u64>,
    progress: &mut dyn FnMut(&SweepResult),
    stop: &AtomicBool,
) -> SweepResult {
    sweep_by(&|_| plan, seeds, &|_| false, progress, stop)
}

/// Like [`sweep`], but gets each seed's plan from `plan_of`, and ends early once `is_enough` returns true.
pub(crate) fn sweep_by<'a>(
    plan_of: &(dyn Fn(u64) -> &'a Plan + Sync),
    seeds: Range<u64>,
    is_enough: &dyn Fn(&SweepResult) -> bool,
    progress: &mut dyn FnMut(&SweepResult),
    stop: &AtomicBool,
) -> SweepResult {
    let mut swept = SweepResult::default();
    let run = |seed| plan_of(seed).run_until(seed, stop);
    let _ = run_seeds(seeds, rayon::current_num_threads(), &run, &mut |seed, result| {
        swept.add(seed, result)?;
        progress(&swept);
        if is_enough(&swept) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    swept
}

impl SweepResult {
    /// The virtual time of all runs.
    pub fn virtual_time(&self) -> Duration {
        Duration::from_nanos_u128(self.lasted)
    }

    /// Adds a run's result, which must be the next in seed order. Returns `Break` if the run failed or was
    /// stopped.
    pub fn add(&mut self, seed: u64, result: RunResult) -> ControlFlow<()> {
        if result.outcome == SimOutcome::Stopped {
            self.stopped = true;
            return ControlFlow::Break(());
        }
        self.table.add(&result.coverage);
        self.counts.ok += result.counts.ok;
        self.counts.fail += result.counts.fail;
        self.counts.info += result.counts.info;
        let ops = result.counts.all();
        self.fewest_ops = Some(self.fewest_ops.map_or(ops, |fewest_ops| fewest_ops.min(ops)));
        self.lasted += u128::from(result.lasted);
        match &result.unproven {
            None => self.conclusive += 1,
            Some(why) => _ = self.unproven.get_or_insert_with(|| why.clone()),
        }
        self.digest = (self.digest ^ result.digest).rotate_left(7).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        match &result.outcome {
            SimOutcome::Unknown(why) => {
                self.without_verdict += 1;
                self.add_no_verdict(seed, why);
            }
            outcome if outcome.kind() != OutcomeKind::Passed => self.failed = Some((seed, result)),
            _ => {}
        }
        if self.failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn add_no_verdict(&mut self, seed: u64, why: &str) {
        if let Some(entry) = self.no_verdicts.iter_mut().find(|entry| entry.why == why) {
            entry.runs += 1;
            if entry.seeds.len() < MAX_LISTED {
                entry.seeds.push(seed);
            }
        } else if self.no_verdicts.len() < MAX_LISTED {
            self.no_verdicts.push(NoVerdict { why: why.to_owned(), runs: 1, seeds: vec![seed] });
        }
    }
}
