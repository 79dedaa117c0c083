//! The runs at the end of a recheck that test what its variations have left out.
//!
//! A change may only have moved the bug from one request to the next. So before the bug counts as fixed, its
//! fault must have hit each important request of the sender. These runs differ from the variations whose
//! failure rate was measured, so they don't count toward the required passes.

use std::path::Path;

use super::report::{Ending, Recheck};
use super::{Evidence, FinishedRun, Variations, directory_of, remove};
use crate::RunOutcome;
use crate::exit::CliError;
use crate::signals::is_interrupted;

/// The result of [`Variations::close_gaps`].
#[derive(Debug)]
pub enum GapRun {
    /// No gap is left, so no run was made.
    Unnecessary,
    /// A run was made, and has this outcome.
    Finished(Box<RunOutcome>),
    /// The run was stopped early.
    Stopped,
    /// More runs are unlikely to close the gaps, so no run was made.
    Futile,
}

impl Recheck {
    /// Makes runs until no gap is left. Changes the result if one of them fails, or if a gap remains.
    pub(super) fn close_gaps(
        &mut self,
        variations: &dyn Variations,
        directory: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), CliError> {
        let number = self.runs;
        let out = directory_of(directory, number);
        self.ending = loop {
            let outcome = match variations.close_gaps(&out, must_stop)? {
                GapRun::Finished(outcome) => *outcome,
                GapRun::Unnecessary => return Ok(()),
                GapRun::Stopped if is_interrupted() => break Ending::Interrupted,
                GapRun::Stopped => break Ending::OutOfTime,
                GapRun::Futile => break Ending::GapsRemain,
            };
            let evidence = self.saved.weigh(&outcome);
            if matches!(evidence, Evidence::Passed | Evidence::Uncounted(_)) {
                remove(&out);
                continue;
            }
            let ending = self.count(FinishedRun { number, is_long: false, evidence, outcome });
            break ending.expect("enough variations have passed");
        };
        Ok(())
    }
}
