//! Describes each kind of check failure for the reports, with an example crash state and an explanation of
//! what it lost.

use std::path::{Path, PathBuf};

use history::text::count;
use report::words::quote;
use serde::{Serialize, Serializer};

use super::Finding;
use super::fix::describe_fix;
use super::trace::{self, Trace};
use crate::args::{CrashSettings, DATA, OUTPUT};
use crate::explore::Example;
use crate::fixes::AddedSync;
use crate::record::Recorded;
use crate::recording::position;
use crate::steps::{Action, Step};

#[derive(Serialize)]
pub(super) struct FailureReport {
    /// The most informative line of the check's output.
    pub(super) message: String,
    pub(super) check_output: String,
    pub(super) ending: String,
    pub(super) certain: bool,
    pub(super) states: usize,
    /// The power fails after the op with this number.
    after_op: usize,
    lost_ops: Vec<u64>,
    /// Descriptions of the lost directory changes and byte ranges.
    pub(super) lost: Vec<String>,
    /// The syncs that prevent this failure. Empty if none were found.
    missing_syncs: Vec<MissingSync>,
    #[serde(rename = "remedy")]
    fix: Option<String>,
    /// The number of an earlier failure with the same cause. Only the check's message differs.
    pub(super) same_as: Option<usize>,
    #[serde(rename = "folder", serialize_with = "lossy_path")]
    pub(super) directory: PathBuf,
    pub(super) check_again: String,
    /// The failure's 1-based number, as in its directory name `failure-1`.
    #[serde(skip)]
    pub(super) number: usize,
    /// The check's message and exit status, such as `the file is damaged (exit 1)`.
    #[serde(skip)]
    pub(super) title: String,
    #[serde(skip)]
    pub(super) explanation: String,
    #[serde(skip)]
    pub(super) trace: Trace,
}

/// Serializes a path lossily, so that a non-UTF-8 path doesn't prevent a run from saving its results.
fn lossy_path<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&path.to_string_lossy())
}

#[derive(Serialize, PartialEq, Eq)]
pub(super) struct MissingSync {
    sync: String,
    after_op: usize,
}

impl MissingSync {
    pub(super) fn new(sync: &AddedSync) -> MissingSync {
        MissingSync { sync: sync.description.clone(), after_op: sync.after + 1 }
    }
}

/// Builds a `FailureReport` for each finding. Sets `same_as` if an earlier failure has the same cause.
pub(super) fn describe_all(
    findings: &[Finding],
    settings: &CrashSettings,
    recorded: &Recorded,
    run_directory: &Path,
) -> Vec<FailureReport> {
    let mut failures: Vec<FailureReport> = Vec::new();
    for (number, finding) in (1..).zip(findings) {
        let mut failure = FailureReport::new(number, finding, settings, recorded, run_directory);
        let original = failures.iter().find(|earlier| earlier.has_same_cause(&failure));
        failure.same_as = original.map(|original| original.number);
        failures.push(failure);
    }
    failures
}

impl FailureReport {
    fn new(
        number: usize,
        finding: &Finding,
        settings: &CrashSettings,
        recorded: &Recorded,
        run_directory: &Path,
    ) -> FailureReport {
        let Example { point, outcome, check_failure, .. } = &finding.example;
        let directory = run_directory.join(format!("failure-{number}"));
        let [data, output] = ["data", "output"].map(|name| quote(&directory.join(name).to_string_lossy()));
        let lost_data = outcome.lost_data.iter().map(ToString::to_string);
        FailureReport {
            message: check_failure.message.clone(),
            check_output: check_failure.output.clone(),
            ending: check_failure.ending.to_string(),
            certain: finding.is_certain,
            states: finding.states,
            after_op: point.ops,
            lost_ops: outcome.lost_ops.iter().copied().collect(),
            lost: outcome.lost_names.iter().cloned().chain(lost_data).collect(),
            missing_syncs: finding.fix.syncs().iter().map(MissingSync::new).collect(),
            fix: describe_fix(&finding.fix),
            same_as: None,
            directory,
            check_again: settings.case.check.replace(DATA, &data).replace(OUTPUT, &output),
            number,
            title: check_failure.summary(),
            explanation: explain(&recorded.recording.steps, &finding.example),
            trace: Trace::new(recorded, &finding.example, finding.fix.syncs()),
        }
    }

    /// True if both failures lose the same ops at the same crash point, and need the same syncs. Their
    /// messages can still differ: a lost write may leave a file either empty or zero-filled.
    fn has_same_cause(&self, other: &FailureReport) -> bool {
        self.after_op == other.after_op
            && self.lost_ops == other.lost_ops
            && self.missing_syncs == other.missing_syncs
            && self.certain == other.certain
    }

    /// Returns advice for fixing this failure. Returns `None` if it has missing syncs, which the report lists
    /// separately.
    pub(super) fn advice(&self) -> Option<&str> {
        if self.missing_syncs.is_empty() { self.fix.as_deref() } else { None }
    }

    /// Describes the check's failure, as in `the check fails: the file is damaged`.
    pub(super) fn symptom(&self) -> String {
        if self.message.is_empty() {
            format!("the check fails ({})", self.ending)
        } else {
            format!("the check fails: {}", self.message)
        }
    }
}

/// Says when the power fails in this example, and what that does to the files.
fn explain(steps: &[Step], example: &Example) -> String {
    let Example { point, outcome, .. } = example;
    let when = match point.ops {
        0 => "If the power fails before op 1".to_owned(),
        ops => format!("If the power fails after op {ops}"),
    };

    if let Some(first) = outcome.lost_ops.first() {
        let step = &steps[position(*first)];
        let preposition = if step.action.is_write() { "to" } else { "of" };
        let operation = format!("the {} {preposition} {} (op {first})", step.action.noun(), step.path);
        return match outcome.lost_ops.len() - 1 {
            0 if outcome.torn_ops.contains(first) => format!("{when}, part of {operation} can be lost."),
            0 => format!("{when}, {operation} can be lost."),
            more => format!("{when}, {operation} and {} can be lost.", count(more, "later op")),
        };
    }

    // Nothing is lost, so the program stopped in the middle of a change.
    let next = steps.get(point.ops);
    let start = trace::start_of_change(steps, point.ops).map(|at| (at + 1, &steps[at]));
    match (start, next) {
        (Some((number, start)), Some(next))
            if next.action.is_write()
                && next.subject == start.subject
                && matches!(start.action, Action::Truncate | Action::Create) =>
        {
            let done = if start.action == Action::Truncate { "truncated" } else { "created" };
            format!("{when}, {} has been {done} (op {number}), but not completely written.", next.path)
        }
        (_, Some(next)) => {
            format!("{when}, nothing is lost, but op {} never happens: {}.", point.ops + 1, next.description)
        }
        (_, None) => format!("{when}, the check fails although nothing is lost."),
    }
}
