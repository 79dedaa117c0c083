//! Control runs, which show that the passing runs of a recheck could have failed.
//!
//! A system that has moved its data off the faulty disk passes every run, even if it never syncs. So before
//! the bug counts as fixed, a run that loses everything on that disk must fail.

use std::path::Path;

use super::report::{Ending, Recheck};
use super::{Evidence, FinishedRun, Variations, directory_of};
use crate::exit::CliError;
use crate::signals::is_interrupted;
use crate::{Finding, RunOutcome, RunVerdict};

/// The minimum number of runs that a control gets to fail.
const MIN_ATTEMPTS: u64 = 3;

/// A version of the saved case that loses data, so that even a correct system fails it.
pub trait Control {
    /// Runs the control with the seed and timing of the variation with this `number`, which is at least 1.
    /// Returns `None` if the run was stopped.
    fn run(
        &self,
        number: u64,
        out: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError>;

    /// Names the nodes that lose their data, as in `all nodes`.
    fn victims(&self) -> String;

    /// True if this violation shows that the test notices the loss.
    fn is_expected(&self, finding: &Finding) -> bool;

    /// Runs the control up to `attempts` times, until it finds an expected violation.
    fn run_until_failure(
        &self,
        attempts: u64,
        out: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<ControlResult, CliError> {
        let mut result = ControlResult::Stopped;
        for number in 1..=attempts {
            let Some(outcome) = self.run(number, out, must_stop)? else { return Ok(ControlResult::Stopped) };
            if outcome
                .findings()
                .any(|finding| finding.verdict() == RunVerdict::Invalid && self.is_expected(finding))
            {
                return Ok(ControlResult::Failed);
            }
            result = ControlResult::NeverFailed(Box::new(outcome));
        }
        Ok(result)
    }
}

/// The result of the runs of a [`Control`].
#[derive(Debug)]
pub enum ControlResult {
    /// A run found an expected violation.
    Failed,
    /// No run found an expected violation. This is the outcome of the last run.
    NeverFailed(Box<RunOutcome>),
    /// The runs were stopped early.
    Stopped,
}

impl Recheck {
    /// Changes the ending unless each control fails.
    pub(super) fn run_controls(
        &mut self,
        variations: &dyn Variations,
        directory: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), CliError> {
        // Losing data may be as hard to detect as the bug, so a rarer bug gets more attempts.
        let attempts = (self.planned_passes() / 2).max(MIN_ATTEMPTS);
        let number = self.runs;
        for control in variations.controls() {
            match control.run_until_failure(attempts, &directory_of(directory, number), must_stop)? {
                ControlResult::Failed => continue,
                ControlResult::NeverFailed(outcome) => {
                    self.ending = Ending::ControlPassed { attempts, victims: control.victims() };
                    let evidence = Evidence::Passed;
                    self.kept = Some(FinishedRun { number, is_long: false, evidence, outcome: *outcome });
                }
                ControlResult::Stopped if is_interrupted() => self.ending = Ending::Interrupted,
                ControlResult::Stopped => self.ending = Ending::OutOfTime,
            }
            break;
        }
        Ok(())
    }
}
