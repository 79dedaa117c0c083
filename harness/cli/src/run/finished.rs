//! The result of a run, or the reason why it could not be executed. Both are serializable, because the run
//! may have been in a child process.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::render::Lines;
use report::{Finding, RunDirectory, RunOutcome, RunVerdict};
use runner::results::VirtualTime;
use runner::{Error, Observed, Plan, RealRun};
use serde::{Deserialize, Serialize};

use super::{Executor, describe, series, trial};

/// The result of a run that reached a verdict.
#[derive(Serialize, Deserialize)]
pub(crate) struct Finished {
    pub(super) record: RealRun,
    /// The run's contribution to the totals of a series of seeds.
    pub(crate) outcome: RunOutcome,
    /// The details for `--verbose`.
    pub(super) text: String,
    /// True if the system passed `--check`. With that flag, `text` holds its report.
    pub(super) can_be_tested: bool,
    pub(super) took: Duration,
}

/// Why the harness could not execute a run.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunError {
    pub(crate) why: String,
    pub(crate) is_users: bool,
    /// True if the error came from the system under test, for example because it failed to start.
    pub(crate) is_of_system: bool,
    /// True if a node exited with an error at its first startup, as it does when it rejects a setting.
    pub(crate) is_rejected_setting: bool,
}

impl Finished {
    pub(super) fn from_record(executor: &Executor, plan: &Plan, record: RealRun) -> Finished {
        let (text, can_be_tested) = if executor.job.is_trial {
            let (text, exit) = trial::report(plan, &record);
            (text, exit == Exit::Valid)
        } else {
            (describe::details(&record), false)
        };
        let outcome = series::outcome(plan, &record);
        Finished { record, outcome, text, can_be_tested, took: Duration::ZERO }
    }

    /// Returns the result of a run that ended with this finding before there was a history to check.
    pub(super) fn without_history(executor: &Executor, plan: &Plan, finding: Finding) -> Finished {
        let case = executor.case_of(plan).with_absolute_paths();
        let mut record = Observed::default().into_record(&plan.layout, plan.seed, finding.verdict());
        record.reason = Some(finding.sentence.clone());
        record.case = case.to_json().parse().expect("a case is JSON");
        record.commands.repeat = case.run_command(&case.words());
        record.add_finding(finding);

        let outcome = runner::results::outcome(&record);
        let mut text = Lines::default();
        for finding in &record.findings {
            text.add(format_args!("finding: {}", finding.signature));
        }
        // With `--check`, add the conclusion here, because no summary is printed after this text.
        if executor.job.is_trial {
            text.add(format_args!("{}", trial::conclusion(plan, &record, false)));
        }
        Finished { record, outcome, text: text.to_string(), can_be_tested: false, took: Duration::ZERO }
    }

    /// Writes the record of a run [without a history](Finished::without_history) into its directory.
    pub(super) fn save_in(&mut self, directory: &Path) -> Result<(), RunError> {
        self.record.directory = Some(directory.to_owned());
        self.outcome.directory = Some(directory.to_owned());
        let written = RunDirectory::open(directory).and_then(|directory| self.record.save(&directory));
        written.map_err(|error| RunError::new(error, false))
    }

    pub(crate) fn verdict(&self) -> RunVerdict {
        self.record.verdict
    }

    pub(super) fn test_case(&self) -> TestCase {
        let mut case = TestCase::from_record(&self.record, self.took);
        if let Some(repetition) = self.record.details.virtual_time.as_ref().and_then(VirtualTime::repetition)
        {
            case.reason = format!("{}; {repetition}", case.reason);
        }
        case
    }

    /// Returns an error if the run could not remove all of its faults and resources. The caller must then
    /// start no further runs.
    pub(crate) fn check_cleanup(&self) -> Result<(), CliError> {
        self.record.details.left.as_ref().map_or(Ok(()), |left| Err(CliError::internal(left)))
    }
}

impl RunError {
    pub(crate) fn new(why: impl Display, is_users: bool) -> RunError {
        RunError { why: why.to_string(), is_users, is_of_system: false, is_rejected_setting: false }
    }

    pub(super) fn from_error(error: &Error) -> RunError {
        RunError {
            is_of_system: matches!(error, Error::UserSystem(_)),
            is_rejected_setting: error.is_rejected_setting(),
            ..RunError::new(error, error.is_users())
        }
    }

    pub(crate) fn to_cli_error(&self) -> CliError {
        if self.is_users { CliError::usage(&self.why) } else { CliError::internal(&self.why) }
    }
}
