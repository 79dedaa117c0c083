//! Reruns the findings of a virtual-time search in real time, to show whether the tracer caused them.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use history::text::count;
use report::exit::CliError;
use report::signals::is_interrupted;
use report::{Board, Finding, Naming, RunOutcome, RunVerdict, Severity, Totals};
use serde::Serialize;

use super::process::{Ended, Launcher};
use crate::args::{KeepArg, RunFlags};
use crate::case::Case;
use crate::plan::Job;

const MAX_RUNS: u64 = 3;

/// The result of trying to reproduce a virtual-time finding in real time.
#[derive(Clone, Copy, Serialize)]
pub(super) struct Attempt {
    runs: u64,
    reproduced: bool,
}

/// The attempt for each finding, by its signature.
pub(super) type Attempts = BTreeMap<String, Attempt>;

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.reproduced {
            return f.write_str("also occurred in real time");
        }
        if self.runs == 0 {
            return f.write_str("could not be checked in real time, because no run reached a verdict");
        }
        write!(f, "did not occur in {} in real time; it may depend on exact timing", count(self.runs, "run"))
    }
}

/// Runs the smallest case of each finding in real time, up to `MAX_RUNS` times or until the finding occurs.
/// `original` is the user's case, which supplies the secret settings.
pub(super) fn try_findings(
    totals: &Totals,
    original: &Case,
    launcher: &Launcher,
) -> Result<Attempts, CliError> {
    let board = Board::new();
    let mut attempts = Attempts::new();
    // Take the secret settings from the command line, because saved cases omit them.
    let secrets = RunFlags { settings: original.unsaved_settings(), ..RunFlags::default() };
    for (signature, group) in &totals.failures {
        let Some(directory) = &group.smallest.directory else { continue };
        let mut case = Case::read(directory)?;
        if !case.flags().virtual_time {
            continue;
        }
        board.phase("trying in real time");
        case.apply(&secrets)?;

        let mut attempt = Attempt { runs: 0, reproduced: false };
        for _ in 0..MAX_RUNS {
            let scratch = tempfile::tempdir().map_err(CliError::internal)?;
            let Some(outcome) = run(&case, scratch.path(), launcher)? else { break };
            // A run without a verdict says nothing about the finding.
            if outcome.finding.as_ref().map(Finding::verdict) == Some(RunVerdict::Unknown) {
                continue;
            }
            attempt.runs += 1;
            attempt.reproduced = outcome.recurrence_of(signature, Naming::Current).is_some();
            if attempt.reproduced {
                break;
            }
        }
        attempts.insert(signature.clone(), attempt);
    }
    board.end();
    Ok(attempts)
}

fn run(case: &Case, out: &Path, launcher: &Launcher) -> Result<Option<Box<RunOutcome>>, CliError> {
    match launcher.run(Job::new(case.clone(), out.to_owned(), KeepArg::Never), &is_interrupted)? {
        Ended::Outcome(outcome) => Ok(Some(outcome)),
        _ => Ok(None),
    }
}

/// Returns the case to rerun in real time if its run in virtual time was undecided. The tracer may have
/// caused the failure, so it only counts if it also occurs without the tracer.
pub(super) fn case_for_rerun(case: &Case, ended: &Ended) -> Option<Case> {
    let Ended::Outcome(outcome) = ended else { return None };
    if !case.flags().virtual_time || outcome.finding.as_ref()?.severity() != Severity::Undecided {
        return None;
    }
    let mut case = case.clone();
    case.chosen.virtual_time = false;
    case.generated.virtual_time = false;
    Some(case)
}

/// True if a run has found a bug.
pub(super) fn has_bug(ended: &Ended) -> bool {
    let Ended::Outcome(outcome) = ended else { return false };
    outcome.finding.as_ref().map(Finding::verdict) == Some(RunVerdict::Invalid)
}
