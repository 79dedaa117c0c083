//! Decides whether the bug behind a saved finding has been fixed. All engines share this code.
//!
//! One passing replay doesn't prove a fix, because any change to the system changes the run, and the new run
//! may just miss the bug. Instead, the engine supplies [`Variations`] of the failing case, and the decision
//! is statistical:
//!
//! 1. When a finding is saved, [`SavedFinding::measure`] records how often its variations fail.
//! 2. Later, [`SavedFinding::recheck`] runs the same variations on the changed system. It stops when one
//!    fails, or when so many have passed that the bug would almost certainly have shown up if it were still
//!    there.
//!
//! Without the first step, no number of passing runs is enough, and the result is unknown.
//!
//! Both steps only count a passing run if it could have exposed the bug. The run must have reached a verdict,
//! and the faults and the failover that the bug needs must have happened.
//!
//! Raising a timeout hides a bug from a short fault without fixing it. A fix must therefore also pass one run
//! with [much longer faults](Variations::with_long_faults). Moving the data out of the reach of disk faults
//! isn't a fix either, so a [`Control`] run that loses all data must still fail. Nor is moving the bug to
//! another request, so no [gap](Variations::gaps) may be left.
//!
//! Like any statistical test, a recheck can be wrong. A change that only makes the bug much rarer may be
//! reported as a fix.

mod control;
mod gaps;
mod measure;
mod rate;
mod report;
mod saved;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use engine::run_seeds;

pub use self::control::{Control, ControlResult};
pub use self::gaps::GapRun;
pub use self::rate::FailureRate;
pub use self::report::Recheck;
use self::report::{Ending, SkippedLongRun};
pub use self::saved::{SavedCommand, SavedFinding};
use crate::exit::CliError;
use crate::signals::is_interrupted;
use crate::{Board, RunOutcome, RunVerdict, Severity};

/// A recheck gives up if this many consecutive runs could not have exposed the bug.
const MAX_UNCOUNTED_STREAK: u64 = 15;
/// A recheck gives up after this many runs that could neither confirm nor rule out a violation. After the
/// first such run, the bug can no longer be reported as fixed, but the recheck continues because a later run
/// may still reproduce the bug.
const MAX_SUSPICIOUS_RUNS: u64 = 3;
/// The number of the first variation that may use lengthened faults. Normal runs go first, because they
/// usually expose an unfixed bug sooner.
pub const FIRST_LONG_RUN: u64 = 2;
/// A recheck gives up after this many runs with long faults that could not have exposed the bug.
const MAX_UNCOUNTED_LONG_RUNS: u64 = 5;

/// Runs a saved failing case, or any number of variations of that case.
pub trait Variations: Sync {
    /// Runs the variation with this `number`, where 0 is the saved case itself. The run writes its files to
    /// the directory `out`. Returns `None` if the run was stopped.
    fn run(
        &self,
        number: u64,
        out: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError>;

    /// Writes the files of a failed run to `out`, unless [`Variations::run`] already did, and updates the
    /// outcome.
    fn save(&self, _number: u64, _out: &Path, _outcome: &mut RunOutcome) -> Result<(), CliError> {
        Ok(())
    }

    /// Returns these variations with much longer faults, and the length of the longest fault. Each variation
    /// number is run with either normal or long faults, never both.
    fn with_long_faults(&self) -> Option<(&dyn Variations, Duration)> {
        None
    }

    /// True if the faults hit an external cluster, where only the user may decide to lengthen them.
    fn is_external(&self) -> bool {
        false
    }

    /// Describes the requests that the finding's faults must still hit before the bug counts as fixed.
    /// Returns `None` if there are none.
    fn gaps(&self) -> Option<String> {
        None
    }

    /// Makes one run that is aimed at the [gaps](Variations::gaps), unless it is unnecessary or futile.
    fn close_gaps(&self, _out: &Path, _must_stop: &(dyn Fn() -> bool + Sync)) -> Result<GapRun, CliError> {
        Ok(GapRun::Unnecessary)
    }

    /// Returns the controls that must fail before the bug counts as fixed.
    fn controls(&self) -> Vec<Box<dyn Control + '_>> {
        Vec::new()
    }

    /// Finds the [`SavedFinding::data_roles`] of the unfixed system. The runs write their files under
    /// `scratch`.
    fn data_roles(&self, _scratch: &Path) -> Result<BTreeSet<String>, CliError> {
        Ok(BTreeSet::new())
    }

    /// Returns notes on what the runs so far have tested. They are shown if the bug turns out to be fixed.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// The number of variations that may run concurrently.
    fn threads(&self) -> usize;
}

/// The evidence that one run gives for or against a fix.
#[derive(Clone, Debug)]
enum Evidence {
    /// The run reproduced the saved finding.
    SameBug,
    /// The run found a different violation.
    OtherBug,
    /// The run could have exposed the bug, but it passed.
    Passed,
    /// The run could not have exposed the bug. The string explains why.
    Uncounted(String),
    /// The run could neither confirm nor rule out a violation, for example because it timed out. The string
    /// explains why.
    Suspicious(String),
}

/// One run of a recheck.
#[derive(Clone, Debug)]
struct FinishedRun {
    number: u64,
    /// True if the run used [`Variations::with_long_faults`].
    is_long: bool,
    evidence: Evidence,
    outcome: RunOutcome,
}

impl FinishedRun {
    fn why_uncounted(&self) -> Option<&str> {
        match &self.evidence {
            Evidence::Uncounted(why) | Evidence::Suspicious(why) => Some(why),
            _ => None,
        }
    }
}

impl SavedFinding {
    /// Runs the case and its variations until the result is clear or `budget` runs out. At most one run is
    /// kept in `directory` as evidence, for example the run that failed.
    ///
    /// `long_faults` is the user's choice of whether to lengthen the faults in one run.
    pub fn recheck(
        &self,
        variations: &dyn Variations,
        directory: &Path,
        budget: Duration,
        long_faults: Option<bool>,
    ) -> Result<Recheck, CliError> {
        let started = Instant::now();
        let is_over = AtomicBool::new(false);
        let first_failure = OnceLock::new();
        let must_stop = || is_over.load(Ordering::Relaxed) || is_interrupted() || started.elapsed() >= budget;
        let mut long = variations.with_long_faults();
        let mut recheck = Recheck::new(self);
        if !long_faults.unwrap_or(!variations.is_external()) && long.take().is_some() {
            let why = if long_faults.is_some() { SkippedLongRun::Waived } else { SkippedLongRun::NotAllowed };
            recheck.skipped_long_run = Some(why);
        }
        let (long, long_fault) = long.unzip();
        recheck.long_fault = long_fault;
        recheck.awaits_long_run = long.is_some();
        let needs_long_run = AtomicBool::new(long.is_some());
        let long_runs = AtomicU64::new(1);
        let choose = |is_long| if is_long { long.unwrap_or(variations) } else { variations };
        let run = |number| -> Result<Option<FinishedRun>, CliError> {
            if must_stop() {
                return Ok(None);
            }
            let is_long = number >= FIRST_LONG_RUN && needs_long_run.swap(false, Ordering::Relaxed);
            let outcome = choose(is_long).run(number, &directory_of(directory, number), &must_stop)?;
            let Some(outcome) = outcome else { return Ok(None) };
            let run = FinishedRun { number, is_long, evidence: self.weigh(&outcome), outcome };
            match run.evidence {
                // Only the first failure is needed, so ignore the error if one is already stored.
                Evidence::SameBug | Evidence::OtherBug => drop(first_failure.set(run.clone())),
                Evidence::Uncounted(_) if is_long => {
                    let may_retry = long_runs.fetch_add(1, Ordering::Relaxed) < MAX_UNCOUNTED_LONG_RUNS;
                    needs_long_run.store(may_retry, Ordering::Relaxed);
                }
                _ => {}
            }
            Ok(Some(run))
        };

        // Count results in variation order, not as they finish. If fast runs were counted first, their passes
        // could end the recheck while a slow run was about to fail.
        let board = Board::new();
        let mut printed_reasons = BTreeSet::new();
        let flow = run_seeds(0..u64::MAX, variations.threads(), &run, &mut |number, result| {
            let ending = match result {
                Ok(Some(run)) => {
                    if let Some(why) = run.why_uncounted()
                        && printed_reasons.insert(why.to_owned())
                    {
                        board.line(&format!("run {} didn't count: {why}", number + 1));
                    }
                    let ending = recheck.count(run);
                    if recheck.kept.as_ref().is_none_or(|kept| kept.number != number) {
                        remove(&directory_of(directory, number));
                    }
                    ending.map(Ok)
                }
                Ok(None) if is_interrupted() => Some(Ok(Ending::Interrupted)),
                Ok(None) => Some(Ok(Ending::OutOfTime)),
                Err(error) => Some(Err(error)),
            };
            board.state(|| recheck.progress());
            is_over.store(ending.is_some(), Ordering::Relaxed);
            ending.map_or(ControlFlow::Continue(()), ControlFlow::Break)
        });
        board.end();
        // After an error, return without deleting the run directories, because `harness heal` may need their
        // files.
        recheck.ending = flow.break_value().expect("the numbers never run out")?;
        // Runs execute in parallel, so a run with a higher number may have failed before the loop above
        // stopped. The loop never saw that failure, so count it now.
        if recheck.verdict() != RunVerdict::Invalid
            && let Some(run) = first_failure.into_inner()
        {
            recheck.ending = recheck.count(run).expect("a failure ends a recheck");
        }

        let must_stop = || is_interrupted() || started.elapsed() >= budget;
        if recheck.verdict() == RunVerdict::Valid {
            recheck.close_gaps(variations, directory, &must_stop)?;
        }
        if matches!(recheck.ending, Ending::GapsRemain | Ending::OutOfTime) {
            recheck.notes.extend(variations.gaps());
        }
        if recheck.verdict() == RunVerdict::Valid {
            recheck.run_controls(variations, directory, &must_stop)?;
        }

        // Delete all run directories except the one that is kept as evidence. If the bug is fixed, no run is
        // kept.
        if recheck.verdict() == RunVerdict::Valid {
            recheck.kept = None;
            recheck.notes = variations.notes();
        }
        remove_all_but(directory, recheck.kept.as_ref());
        if recheck.verdict() == RunVerdict::Invalid
            && let Some(FinishedRun { number, is_long, outcome, .. }) = &mut recheck.kept
        {
            choose(*is_long).save(*number, &directory_of(directory, *number), outcome)?;
        }
        recheck.took = started.elapsed();
        Ok(recheck)
    }

    /// Classifies a run as evidence for or against a fix.
    fn weigh(&self, outcome: &RunOutcome) -> Evidence {
        let Some(first) = &outcome.finding else {
            return self.unmet_condition(outcome).map_or(Evidence::Passed, Evidence::Uncounted);
        };
        if self.recurrence_in(outcome).is_some() {
            Evidence::SameBug
        } else if first.verdict() == RunVerdict::Invalid {
            Evidence::OtherBug
        } else if outcome
            .findings()
            .all(|doubt| doubt.severity() == Severity::Inconclusive && !doubt.is_timeout)
        {
            // The run tested nothing, so it is not evidence for or against a fix. A run that timed out is
            // classified as `Suspicious` instead, because the bug itself may have caused the timeout.
            Evidence::Uncounted(first.sentence.clone())
        } else {
            Evidence::Suspicious(first.sentence.clone())
        }
    }
}

impl Recheck {
    /// Adds a run's result, and returns the reason to stop if there is one.
    fn count(&mut self, run: FinishedRun) -> Option<Ending> {
        self.runs += 1;
        match run.evidence {
            Evidence::SameBug => {
                self.kept = Some(run);
                return Some(Ending::SameBug);
            }
            Evidence::OtherBug => {
                self.kept = Some(run);
                return Some(Ending::OtherBug);
            }
            // The failure rate was measured without long faults and without variation 0, the saved case
            // itself. So neither counts toward the required passes.
            Evidence::Passed if run.is_long => self.awaits_long_run = false,
            Evidence::Passed => {
                self.uncounted_streak = 0;
                self.passed += u64::from(run.number > 0);
            }
            Evidence::Uncounted(_) => {
                self.uncounted += 1;
                self.uncounted_streak += u64::from(!run.is_long);
                self.uncounted_long_runs += u64::from(run.is_long);
                self.kept.get_or_insert(run);
            }
            Evidence::Suspicious(_) => {
                self.awaits_long_run &= !run.is_long;
                if self.suspicious == 0 {
                    self.kept = Some(run);
                }
                self.suspicious += 1;
            }
        }

        // Give up if the runs with long faults repeatedly can't expose the bug.
        if self.uncounted_long_runs >= MAX_UNCOUNTED_LONG_RUNS && self.awaits_long_run {
            return Some(Ending::LongFaultsUntested);
        }

        // Stop when enough runs have passed, or when more runs are unlikely to give a clear result.
        if self.passed >= self.planned_passes() && !self.awaits_long_run {
            return Some(Ending::Completed);
        }
        let is_hopeless =
            self.uncounted_streak >= MAX_UNCOUNTED_STREAK || self.suspicious >= MAX_SUSPICIOUS_RUNS;
        is_hopeless.then_some(Ending::NothingTested)
    }
}

fn directory_of(parent: &Path, number: u64) -> PathBuf {
    parent.join(format!("try-{number}"))
}

/// Removes the run directories in `parent`, except the `kept` run's directory.
fn remove_all_but(parent: &Path, kept: Option<&FinishedRun>) {
    let kept = kept.map(|kept| directory_of(parent, kept.number));
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if Some(entry.path()) != kept {
            remove(&entry.path());
        }
    }
}

/// Removes a directory. Errors are ignored, because a leftover directory only wastes space.
fn remove(directory: &Path) {
    drop(fs::remove_dir_all(directory));
}
