//! Reduces a failed run to the ops and faults that the failure needs.
//!
//! A typical run has a thousand ops and a dozen faults, but only a handful matter. The reducer removes
//! something, runs the rest, and keeps the smaller case if it fails for the same [reason](Reason): the same
//! violated property, assertion or liveness condition.
//!
//! Removing anything changes all later random choices, such as delays and elections. Ops therefore come from
//! a [recording](crate::shrink::recorded_ops), faults are replayed as they were injected, and each candidate
//! runs with several seeds. The smaller case keeps the seed that failed.
//!
//! The reducer first trims both ends of the run. Most failures only need the last moments before them, but a
//! rare race takes many attempts to reproduce. It therefore tries the last quarter of a second with many
//! seeds, which is cheap, then the last half second, and so on.
//!
//! The remaining steps go from coarse to fine. They simplify the settings, remove faults, keys, ops and
//! nodes, weaken and shorten faults, and remove idle time. The steps repeat until nothing changes or the
//! budget is spent. The budget counts simulated events instead of seconds, so the result is the same on any
//! machine.

pub(crate) mod recorded_ops;
pub(crate) mod replay_file;
pub(crate) mod script;

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use engine::{Reducer, Reducible};
use nemesis::{AppliedFault, Schedule, Step, Time, cluster};
use workload::registry::Entry;

use crate::checks::outcome::{Reason, SimOutcome};
use crate::run::options::RunOptions;
use crate::run::plan::Plan;
use crate::run::settings::SimSettings;
use crate::run::variant::Variant;
use crate::run::{ObservedRun, RunConfig, RunResult, nanoseconds};
use crate::shrink::recorded_ops::ReplayOp;
use crate::workloads::{OpSource, simulate};

/// The budget for reducing one failure, in simulated events across all runs.
const BUDGET: u64 = 100_000_000;
/// Starting and checking a run costs about as much as this many events.
const RUN_COST: u64 = 2_000;
/// The maximum number of passes over all reduction steps.
const ROUNDS: usize = 8;
/// The minimum number of seeds to try per candidate.
const SEEDS: u64 = 4;
/// The maximum number of seeds to try per candidate. Short runs are cheap, so they get more seeds.
const MAX_SEEDS: u64 = 40;
/// The number of simulated events to spend on each candidate case, which determines how many seeds to try.
/// The minimum is [`SEEDS`] seeds.
const CANDIDATE_BUDGET: u64 = 200_000;
/// The maximum number of seeds to try for the unreduced case.
const FIRST_SEEDS: u64 = 40;
/// `cut_head` tries to reproduce the failure with ever longer suffixes of the run. Each suffix may use
/// `1 / SHARE` of the remaining budget.
const SHARE: u64 = 20;

/// A test case to reduce: a run's configuration with its recorded faults and ops.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) variant: Variant,
    pub(crate) workload: &'static Entry,
    /// The run's configuration. Its schedule is ignored in favor of `faults`.
    config: RunConfig,
    pub(crate) faults: Vec<AppliedFault>,
    pub(crate) ops: Vec<ReplayOp>,
}

impl Case {
    /// Builds the case that replays the ops and faults of an observed run.
    pub(crate) fn from_run(plan: &Plan, config: &RunConfig, observed: &ObservedRun) -> Case {
        Case {
            variant: plan.variant(),
            workload: plan.workload,
            config: config.clone(),
            faults: observed.result.faults.clone(),
            ops: observed.history.ops(config.concurrency),
        }
    }

    /// Returns the run configuration, with a schedule built from `self.faults`.
    pub(crate) fn config(&self) -> RunConfig {
        let steps = self.faults.iter().cloned().map(Step::from).collect();
        RunConfig { schedule: Schedule { steps, ..Schedule::default() }, ..self.config.clone() }
    }

    /// Returns the case from `start` onward, shifted to time 0. Faults that are active at `start` begin at 0.
    fn from(&self, start: u64) -> Case {
        let mut left = self.clone();
        left.ops.retain(|op| op.is_final_read || op.time >= start);
        left.ops.iter_mut().for_each(|op| op.time = op.time.saturating_sub(start));
        left.faults.retain(|applied| applied.until.0 > start + 1);
        for AppliedFault { at, until, .. } in &mut left.faults {
            (*at, *until) = (Time(at.0.saturating_sub(start)), Time(until.0 - start));
        }
        left.config.time_limit = left.config.time_limit.saturating_sub(Duration::from_nanos(start));
        left
    }

    /// Runs the case.
    pub(crate) fn run(&self, options: RunOptions<'_>) -> ObservedRun {
        simulate(self.variant, self.workload, &self.config(), OpSource::Recorded(&self.ops), options)
    }
}

/// The reason that a failure couldn't be reduced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotShrunk {
    /// Replaying the recorded ops doesn't reproduce the failure, for example because it needs a generator
    /// that reacts to responses.
    #[error("the failure does not occur when the same ops are repeated from a list")]
    NotReproducible,
    /// The reduction was stopped before it had reproduced the failure.
    #[error("stopped before a smaller case was found")]
    Stopped,
}

/// Reduces a failed run, ending early if `stop` is set. Also returns whether the budget ran out.
pub(crate) fn shrink(
    failed: &Case,
    reason: &Reason,
    is_first: bool,
    progress: &mut dyn FnMut(usize, usize, u64),
    stop: &AtomicBool,
) -> Result<(Case, bool), NotShrunk> {
    let goal = Goal { reason, is_first, stop };
    let mut progress = |case: &Case, spent| progress(case.ops.len(), case.faults.len(), spent);
    let Ok(started) = Reducer::start(&goal, failed.clone(), FIRST_SEEDS, BUDGET, &mut progress);
    let Some(reducer) = started else {
        return Err(if goal.is_stopped() { NotShrunk::Stopped } else { NotShrunk::NotReproducible });
    };
    let mut shrinker = Shrinker { reducer };
    shrinker.run();
    Ok((shrinker.case(), shrinker.reducer.spent() > BUDGET))
}

/// The failure that each smaller case must have.
struct Goal<'a> {
    reason: &'a Reason,
    /// True if `reason` was the original run's first failure. It must then be first in each smaller case too,
    /// or a replay would report a different outcome.
    is_first: bool,
    stop: &'a AtomicBool,
}

impl Reducible for Goal<'_> {
    type Case = Case;
    type Run = RunResult;
    type Error = Infallible;

    /// Runs a case, and ignores all of its failures except the one to preserve.
    fn run(&self, case: &Case) -> Result<RunResult, Infallible> {
        let mut observed = case.run(RunOptions::none().until(self.stop));
        let has_failure =
            observed.select(self.reason).is_some_and(|position| position == 0 || !self.is_first);
        if !has_failure {
            observed.result.outcome = SimOutcome::Passed;
        }
        Ok(observed.result)
    }

    fn fails_alike(&self, result: &RunResult) -> bool {
        result.outcome.is_failure()
    }

    fn cost(&self, result: &RunResult) -> u64 {
        cost(result)
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn vary(&self, case: &mut Case, try_number: u64) {
        case.config.seed = case.config.seed.wrapping_add(try_number);
    }

    fn threads(&self) -> usize {
        rayon::current_num_threads()
    }
}

/// Generates smaller candidate cases for the reducer.
struct Shrinker<'a> {
    reducer: Reducer<'a, Goal<'a>>,
}

impl Shrinker<'_> {
    fn case(&self) -> Case {
        self.reducer.case().clone()
    }

    fn attempt_with(&mut self, change: impl FnOnce(&mut Case)) -> bool {
        self.reducer.attempt(seeds_after(self.reducer.run()), change)
    }

    fn run(&mut self) {
        for _ in 0..ROUNDS {
            let before = self.size();
            self.cut_tail();
            self.cut_head();
            self.simplify_settings();
            self.cut_tail();
            self.drop_faults();
            self.drop_keys();
            self.drop_ops();
            self.drop_nodes();
            self.weaken();
            self.snapshot_sooner();
            self.compress_time();
            self.close_gaps();
            if self.size() == before || self.reducer.is_done() {
                return;
            }
        }
    }

    fn size(&self) -> (usize, usize, u16, Duration) {
        let case = self.reducer.case();
        let config = &case.config;
        (case.ops.len(), case.faults.len(), config.nodes, config.time_limit)
    }

    /// Tries to remove the ops and faults after the failure, and then the final reads.
    fn cut_tail(&mut self) {
        let result = self.reducer.run();
        let failed = match &result.outcome {
            SimOutcome::Broken(_) | SimOutcome::Panicked(_) => result.lasted.saturating_sub(result.began),
            _ => {
                let case = self.case();
                let asked = case.ops.iter().filter(|op| !op.is_final_read).map(|op| op.time).max();
                let healed = case.faults.iter().map(|applied| applied.until.0).max();
                asked.max(healed).unwrap_or_default() + 1_000_000_000
            }
        };
        let limit = Duration::from_nanos(failed + 1_000_000);
        if limit < self.case().config.time_limit {
            self.attempt_with(|case| {
                case.config.time_limit = limit;
                case.ops.retain(|op| op.is_final_read || op.time <= failed);
                case.faults.retain(|applied| applied.at.0 <= failed);
            });
        }
        self.attempt_with(|case| case.ops.retain(|op| !op.is_final_read));
    }

    /// Tries to keep only the end of the run: the last 250 ms, then the last 500 ms, and so on.
    fn cut_head(&mut self) {
        let case = self.case();
        let end = nanoseconds(case.config.time_limit);
        let moments = std::iter::successors(Some(250_000_000), |moments: &u64| moments.checked_mul(2));
        for moments in moments.take_while(|moments| *moments < end) {
            let enough = self.reducer.spent() + BUDGET.saturating_sub(self.reducer.spent()) / SHARE;
            let mut last = case.from(end - moments);
            while self.reducer.spent() < enough && !self.reducer.is_done() {
                if self.reducer.attempt(SEEDS, |case| case.clone_from(&last)) {
                    return;
                }
                last.config.seed = last.config.seed.wrapping_add(SEEDS);
            }
        }
    }

    fn drop_faults(&mut self) {
        let faults = self.case().faults;
        self.reducer.drop_items(&faults, seeds_after, |case, faults| case.faults = faults.to_vec());
    }

    fn drop_keys(&mut self) {
        let mut keys: Vec<_> = self.case().ops.iter().map(|op| op.key.clone()).collect();
        keys.sort();
        keys.dedup();
        self.reducer
            .drop_items(&keys, seeds_after, |case, keys| case.ops.retain(|op| keys.contains(&op.key)));
    }

    fn drop_ops(&mut self) {
        let ops = self.case().ops;
        self.reducer.drop_items(&ops, seeds_after, |case, ops| case.ops = ops.to_vec());
    }

    /// Tries to reduce the cluster to three nodes or, failing that, to four.
    fn drop_nodes(&mut self) {
        for nodes in [3, 4] {
            let case = self.case();
            if nodes < case.config.nodes {
                let left = cluster(nodes);
                let fewer = |case: &mut Case| {
                    case.config.nodes = nodes;
                    case.faults.retain(|applied| applied.fault.nodes().is_subset(&left));
                };
                if self.attempt_with(fewer) {
                    return;
                }
            }
        }
    }

    /// Makes faults weaker and shorter.
    fn weaken(&mut self) {
        for place in 0..self.case().faults.len() {
            let mut again = true;
            while again {
                let AppliedFault { at, until, fault } = self.case().faults[place].clone();
                let half = Time(at.0 + (until.0 - at.0) / 2);
                let shorter = (half.0 > at.0 + 1_000_000).then(|| AppliedFault {
                    at,
                    until: half,
                    fault: fault.clone(),
                });
                let weaker = fault.weaker().into_iter().map(|fault| AppliedFault { at, until, fault });
                again = weaker
                    .chain(shorter)
                    .any(|applied| self.attempt_with(|case| case.faults[place] = applied));
            }
        }
    }

    /// Repeatedly halves the snapshot interval, so that a failure that needs a snapshot takes fewer ops.
    fn snapshot_sooner(&mut self) {
        let sooner = |case: &mut Case| {
            if let Some((after, kept, max, _)) = &mut case.config.settings.snapshots {
                *after = (*after / 2).max(1);
                *kept /= 2;
                *max = (*max / 2).max(1);
            }
        };
        let entries = |case: &Case| case.config.settings.snapshots.map_or(0, |(after, ..)| after);
        while entries(&self.case()) > 1 && self.attempt_with(sooner) {}
    }

    /// Repeatedly halves all timestamps while the failure still occurs.
    fn compress_time(&mut self) {
        while self.attempt_with(|case| {
            case.ops.iter_mut().for_each(|op| op.time /= 2);
            for applied in &mut case.faults {
                (applied.at, applied.until) =
                    (Time(applied.at.0 / 2), Time((applied.until.0 / 2).max(applied.at.0 / 2 + 1)));
            }
            case.config.time_limit /= 2;
        }) && self.case().config.time_limit > Duration::from_millis(50)
        {}
    }

    /// Tries to shorten each idle gap between consecutive ops and faults by 99%, or failing that by half.
    fn close_gaps(&mut self) {
        let mut after = 0;
        loop {
            let case = self.case();
            let asked = case.ops.iter().filter(|op| !op.is_final_read).map(|op| op.time);
            let broken = case.faults.iter().flat_map(|applied| [applied.at.0, applied.until.0]);
            let Some(next) = asked.chain(broken).filter(|time| *time > after).min() else { return };
            let gap = next - after;
            let earlier = |by: u64| {
                move |case: &mut Case| {
                    let shift = |time: &mut u64| *time -= if *time >= next { by } else { 0 };
                    case.ops.iter_mut().for_each(|op| shift(&mut op.time));
                    case.faults.iter_mut().for_each(|applied| {
                        shift(&mut applied.at.0);
                        shift(&mut applied.until.0);
                    });
                    // Saturate, because a fault may end after the time limit, so the gap can be longer than
                    // the limit.
                    let limit = &mut case.config.time_limit;
                    *limit = limit.saturating_sub(Duration::from_nanos(by));
                }
            };
            let cut = [gap - gap / 100, gap / 2].into_iter().filter(|by| *by > 1_000_000);
            let cut = cut.into_iter().find(|by| self.attempt_with(earlier(*by)));
            after = next - cut.unwrap_or_default();
        }
    }

    /// Tries to reset the settings to plain values, first all together and then one by one.
    fn simplify_settings(&mut self) {
        let plain = SimSettings::plain();
        let simpler: [fn(&mut SimSettings, &SimSettings); 18] = [
            |settings, plain| settings.clone_from(plain),
            |settings, plain| {
                let SimSettings { snapshots, lease, operator_interval, operator_requests, .. } = *settings;
                *settings =
                    SimSettings { snapshots, lease, operator_interval, operator_requests, ..plain.clone() };
            },
            |settings, plain| settings.link_delay = plain.link_delay,
            |settings, _| settings.link_delay.ordered = true,
            |settings, plain| (settings.sync, settings.turn) = (plain.sync, plain.turn),
            |settings, plain| (settings.append, settings.window) = (plain.append, plain.window),
            |settings, plain| settings.client_nodes = plain.client_nodes,
            |settings, plain| settings.power_cut_again = plain.power_cut_again,
            |settings, plain| {
                (settings.segment_size, settings.zeros_ahead) = (plain.segment_size, plain.zeros_ahead);
            },
            |settings, plain| settings.call_timeout = plain.call_timeout,
            |settings, plain| settings.uneven = plain.uneven,
            |settings, plain| settings.stalls = plain.stalls,
            |settings, plain| settings.sessions = plain.sessions,
            |settings, plain| settings.snapshots = plain.snapshots,
            |settings, plain| settings.lease = plain.lease,
            |settings, plain| settings.limits = plain.limits,
            |settings, plain| settings.power_cut_within = plain.power_cut_within,
            |settings, plain| {
                (settings.operator_interval, settings.operator_requests) =
                    (plain.operator_interval, plain.operator_requests);
            },
        ];
        for simplify in simpler {
            let mut case = self.case();
            simplify(&mut case.config.settings, &plain);
            if case.config.settings != self.case().config.settings {
                let seeds = if case.config.settings == plain { FIRST_SEEDS } else { SEEDS };
                self.reducer.attempt(seeds, |smallest| *smallest = case);
            }
        }
    }
}

fn cost(result: &RunResult) -> u64 {
    RUN_COST + result.coverage.events
}

/// Returns the number of seeds per candidate, based on the cost of the smallest failing run so far.
fn seeds_after(result: &RunResult) -> u64 {
    (CANDIDATE_BUDGET / cost(result)).clamp(SEEDS, MAX_SEEDS)
}
