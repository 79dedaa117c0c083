//! The result of reducing a run, in words and as JSON.

use std::path::{Path, PathBuf};

use history::text::count;
use report::recheck::FailureRate;
use report::{Example, Finding, RunDirectory, RunOutcome, RunVerdict, TerminalSummary};
use runner::{Plan, RealRun};
use serde_json::{Value, json};

use super::bug_report;
use super::candidate::Candidate;
use crate::fault_sentences::and_list;

/// A reduced run counts as shorter only below this fraction of the original duration, because durations vary
/// slightly between runs.
const SHORTER: f64 = 0.9;

/// The result of reducing a run.
pub(super) struct Reduction {
    pub(super) before: Size,
    /// The case in the bug report. None if there is no report.
    pub(super) after: Option<Reduced>,
    pub(super) repeat: String,
    pub(super) ending: Ending,
    /// True if the reducer had the time to try removing each fault.
    pub(super) has_minimal_faults: bool,
}

/// The smallest case that still has the finding.
pub(super) struct Reduced {
    pub(super) size: Size,
    /// The outcome of one failed run of this case. That run's directory is not deleted.
    pub(super) outcome: RunOutcome,
    /// The directory of the bug report.
    pub(super) directory: PathBuf,
    /// The reproduction steps as sentences: the faults, and the operations if there are only a few.
    pub(super) steps: Vec<String>,
    /// How often the case fails with other seeds and timing. `None` if the measurement was interrupted.
    pub(super) rate: Option<FailureRate>,
}

/// The reason why the reduction stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Finished,
    OutOfTime,
    Interrupted,
    /// The original case didn't fail again.
    NotRepeated,
}

/// The size of a test case in each dimension that the reducer can shrink.
#[derive(Clone, Copy)]
pub(super) struct Size {
    faults: u64,
    seconds: f64,
    nodes: u64,
    clients: u64,
    /// The number of operations, if the case has a list of them.
    ops: Option<u64>,
    /// The number of settings that a search sampled, including link latency and the kind of disk.
    sampled_settings: u64,
}

impl Size {
    pub(super) fn new(candidate: &Candidate, plan: &Plan, run: &RealRun) -> Size {
        let sampled = &candidate.base.generated;
        let has_latency = sampled.link_delay.is_some_and(|delay| delay > 0);
        Size {
            faults: candidate.steps.len() as u64,
            seconds: run.details.figures.seconds,
            nodes: plan.node_count().into(),
            clients: plan.concurrency() as u64,
            ops: candidate.base.ops.as_ref().map(|ops| ops.len() as u64),
            sampled_settings: sampled.settings.len() as u64
                + u64::from(has_latency)
                + u64::from(sampled.disk.is_some()),
        }
    }

    /// Describes what became smaller, as in `Reduced from 3 nodes and 40.0 s to 1 node and 6.0 s`.
    fn compared_to(self, before: Size) -> String {
        let counts = [
            (before.faults, self.faults, "fault"),
            (before.nodes, self.nodes, "node"),
            (before.clients, self.clients, "client"),
            (before.sampled_settings, self.sampled_settings, "varied setting"),
        ];
        let mut from = Vec::new();
        let mut to = Vec::new();
        for (before, after, what) in counts.into_iter().filter(|(before, after, _)| after < before) {
            from.push(count(before, what));
            to.push(count(after, what));
        }
        if self.seconds < before.seconds * SHORTER {
            from.push(format!("{:.1} s", before.seconds));
            to.push(format!("{:.1} s", self.seconds));
        }
        if let Some(ops) = self.ops.filter(|ops| before.ops.is_none_or(|before| *ops < before)) {
            from.push(
                before.ops.map_or_else(|| "the whole workload".to_owned(), |ops| count(ops, "operation")),
            );
            to.push(count(ops, "operation"));
        }
        if from.is_empty() {
            return format!(
                "Found no smaller case than {} and {:.1} s",
                count(self.faults, "fault"),
                self.seconds
            );
        }
        format!("Reduced from {} to {}", and_list(from), and_list(to))
    }
}

impl Reduction {
    /// Says what was reduced, and how often the result fails.
    pub(super) fn sentence(&self) -> String {
        let Some(after) = &self.after else {
            return match self.ending {
                Ending::Interrupted => "Not reduced, because it was interrupted.".to_owned(),
                _ => "Not reduced, because this finding did not appear again.".to_owned(),
            };
        };
        let size = after.size.compared_to(self.before);
        let limit = match self.ending {
            Ending::NotRepeated => {
                return "Not reduced, because the reducer could not reproduce it. The bug report has the original run.".to_owned();
            }
            Ending::Finished => "",
            Ending::OutOfTime => " before time ran out",
            Ending::Interrupted => " before the interrupt",
        };
        match after.rate {
            Some(rate) if rate.failed > 0 => format!("{size}{limit}. It fails in {rate}."),
            Some(rate) => format!("{size}{limit}. With other seeds, it passed {}.", count(rate.runs, "run")),
            None => format!("{size}{limit}."),
        }
    }

    pub(super) fn has_failed_again(&self) -> bool {
        self.after.is_some() && self.ending != Ending::NotRepeated
    }

    /// The finding in the run of the reduced case.
    pub(super) fn finding(&self) -> Option<&Finding> {
        self.after.as_ref()?.outcome.finding.as_ref()
    }

    /// Returns the summary of `harness reduce`. `original` is the directory of the run that it was given.
    pub(super) fn summary(&self, original: &Path) -> TerminalSummary {
        let (Some(after), Some(finding)) = (&self.after, self.finding()) else {
            let mut summary = TerminalSummary::new(RunVerdict::Unknown);
            if self.ending == Ending::Interrupted {
                summary.section(RunVerdict::Unknown, "interrupted before the finding had appeared again");
            } else {
                summary.section(
                    RunVerdict::Unknown,
                    "the finding did not appear again, so the run can't be reduced",
                );
                summary.field(
                    "hint",
                    "the failure may depend on timing; try again, or reduce another run that has it",
                );
            }
            if original.join(RunDirectory::PAGE).is_file() {
                summary.file_of_run("report", original, RunDirectory::PAGE);
            }
            summary.command("repeat", &self.repeat);
            return summary;
        };
        let mut summary = TerminalSummary::new(RunVerdict::Invalid);
        summary.finding(RunVerdict::Invalid, &finding.synopsis());
        if !after.steps.is_empty() {
            summary.field("steps", after.steps.join(" "));
        }
        summary.sentence(self.sentence());
        // Print paths under the directory as the user gave it, which is much shorter if it uses the `latest`
        // symlink.
        let real_original = original.canonicalize().unwrap_or_default();
        let as_given = |path: &Path| original.join(path.strip_prefix(&real_original).unwrap_or(path));
        if let Some(report) = after.run_report() {
            summary.file_of_run("report", &as_given(report.parent().unwrap_or(&report)), RunDirectory::PAGE);
        }
        summary.path("bug report", &as_given(&after.directory).join(bug_report::FILE));
        summary.command("repeat", &self.repeat);
        summary
    }

    pub(super) fn object(&self) -> Value {
        let size = |Size { faults, seconds, nodes, clients, ops, .. }: Size| json!({ "faults": faults, "seconds": seconds, "nodes": nodes, "clients": clients, "ops": ops });
        let text = |path: PathBuf| path.to_string_lossy().into_owned();
        let after = self.after.as_ref();
        let reduced = if self.has_failed_again() { after } else { None };
        let rate = after.and_then(|after| after.rate);
        json!({
            "before": size(self.before),
            "after": reduced.map(|after| size(after.size)),
            "steps": after.map(|after| &after.steps),
            "runs": rate.map_or(0, |rate| rate.runs),
            "failed_runs": rate.map(|rate| rate.failed),
            "report": after.map(|after| text(after.directory.join(bug_report::FILE))),
            "run_report": after.and_then(Reduced::run_report).map(text),
            "repeat": self.repeat,
            "ran_out_of_time": self.ending == Ending::OutOfTime,
        })
    }

    /// Replaces the example run that a series shows for this finding with the reduced run. `recorded_path`
    /// converts a path to the form that the series stores.
    pub(super) fn update(&self, example: &mut Example, recorded_path: impl Fn(&Path) -> PathBuf) {
        example.reduction = Some(self.sentence());
        let (Some(after), Some(finding)) = (&self.after, self.finding()) else { return };
        example.directory = Some(recorded_path(&after.directory));
        example.reduced_run = after.outcome.directory.as_deref().map(recorded_path);
        example.is_reduced = self.has_failed_again();
        if example.is_reduced {
            example.ops = after.outcome.ops;
            example.faults = after.size.faults;
            example.steps.clone_from(&after.steps);
        }
        example.repeat.clone_from(&self.repeat);
        let has_lost_precondition = example.precondition != finding.precondition;
        example.precondition.clone_from(&finding.precondition);
        example.sentence.clone_from(&finding.sentence);
        example.evidence.clone_from(&finding.evidence);
        // If the bug turned out not to need its precondition (such as "after a flipped bit"), set the
        // synopsis explicitly. The default headline would still contain the precondition.
        example.synopsis =
            if has_lost_precondition { Some(finding.synopsis()) } else { finding.synopsis.clone() };
    }
}

impl Reduced {
    /// Returns the path of the reduced run's HTML report. There may be none if the cluster didn't start.
    fn run_report(&self) -> Option<PathBuf> {
        Some(self.outcome.directory.as_ref()?.join(RunDirectory::PAGE)).filter(|report| report.is_file())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_has_become_smaller_is_named() {
        let before = Size { faults: 2, seconds: 10.0, nodes: 3, clients: 6, ops: None, sampled_settings: 0 };
        for (after, expected) in [
            (Size { seconds: 9.8, ..before }, "Found no smaller case than 2 faults and 9.8 s"),
            (Size { nodes: 1, ..before }, "Reduced from 3 nodes to 1 node"),
            (
                Size { faults: 1, seconds: 5.0, ..before },
                "Reduced from 2 faults and 10.0 s to 1 fault and 5.0 s",
            ),
            (Size { ops: Some(4), ..before }, "Reduced from the whole workload to 4 operations"),
        ] {
            assert_eq!(after.compared_to(before), expected);
        }
    }
}
