//! Measures how often the variations of a finding fail, before the bug is fixed.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use engine::run_seeds;

use super::rate::{FailureRate, MAX_RUNS};
use super::report::{Ending, Recheck};
use super::{Evidence, MAX_UNCOUNTED_STREAK, SavedFinding, Variations, directory_of, remove, remove_all_but};
use crate::RunOutcome;
use crate::exit::CliError;
use crate::signals::is_interrupted;

/// The minimum number of runs used to measure the failure rate.
const MIN_RUNS: u64 = 5;
/// A measurement continues until it has seen this many failures, unless it reaches its run limit or time
/// limit first.
const MIN_FAILURES: u64 = 3;

impl SavedFinding {
    /// Measures and stores the failure rate. The runs write their files under `scratch`.
    ///
    /// The first batch of runs always executes. No further batch starts once `max_runs` is reached or the
    /// time `budget` runs out. If the measurement is interrupted, no rate is stored.
    pub fn measure(
        &mut self,
        variations: &dyn Variations,
        scratch: &Path,
        max_runs: u64,
        budget: Duration,
    ) -> Result<(), CliError> {
        let started = Instant::now();
        let threads = variations.threads();
        let run = |number| variations.run(number, &directory_of(scratch, number), &is_interrupted);
        let mut outcomes = Vec::new();

        // Skip variation 0. The saved case was selected because it failed, so it would inflate the failure
        // rate.
        let mut batch = 1..1 + MIN_RUNS;
        let rate = loop {
            let flow = run_seeds(batch.clone(), threads, &run, &mut |number, result| {
                let outcome = match result {
                    Ok(Some(outcome)) => outcome,
                    stopped => return ControlFlow::Break(stopped.map(drop)),
                };
                // One failure without a failover proves that the bug doesn't need one, but only if it is
                // certainly the same bug.
                if self.recurrence_in(&outcome).is_some_and(|finding| self.names(finding)) {
                    self.needs_failover &= outcome.coverage.has_failover();
                }
                outcomes.push(outcome);
                remove(&directory_of(scratch, number));
                ControlFlow::Continue(())
            });
            if let ControlFlow::Break(stopped) = flow {
                return stopped;
            }

            // A rate that is based on only one or two failures is unreliable, so keep going while the limits
            // allow.
            let rate = self.failure_rate(&outcomes);
            let is_enough = rate.runs >= MIN_RUNS && rate.failed >= MIN_FAILURES;
            let tests_nothing = rate.runs == 0 && batch.end > MAX_UNCOUNTED_STREAK;
            if is_enough || tests_nothing || batch.end > max_runs || started.elapsed() >= budget {
                break rate;
            }
            batch = batch.end..batch.end + threads as u64;
        };
        if rate.failed > 0 {
            self.data_roles = variations.data_roles(scratch)?;
        }
        self.rate = Some(rate);
        Ok(())
    }

    /// Measures the failure rate for `harness recheck --measure`. [`Recheck::measured`] returns the finding
    /// to save.
    pub fn remeasure(
        &self,
        variations: &dyn Variations,
        scratch: &Path,
        budget: Duration,
    ) -> Result<Recheck, CliError> {
        let started = Instant::now();
        let mut saved = self.clone();
        // Record whether the finding is reduced, which could no longer be told once it has a rate.
        saved.reduced = Some(self.is_reduced());
        saved.rate = None;
        // Leave room for the last batch, which may exceed the limit.
        saved.measure(variations, scratch, MAX_RUNS / 2, budget)?;
        remove_all_but(scratch, None);

        let mut recheck = Recheck::new(&saved);
        recheck.ending = Ending::Measured;
        recheck.runs = saved.rate.map_or(0, |rate| rate.runs);
        recheck.took = started.elapsed();
        Ok(recheck)
    }

    fn failure_rate(&self, outcomes: &[RunOutcome]) -> FailureRate {
        let mut rate = FailureRate::default();
        for outcome in outcomes {
            match self.weigh(outcome) {
                Evidence::SameBug => rate.add_run(true),
                Evidence::OtherBug | Evidence::Passed => rate.add_run(false),
                Evidence::Uncounted(_) | Evidence::Suspicious(_) => {}
            }
        }
        rate
    }
}
