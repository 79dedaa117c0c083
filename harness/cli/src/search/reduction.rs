//! The result of reducing a run, in words and as JSON.

use std::fmt;
use std::path::PathBuf;

use engine::{Example, Folder, Outcome};
use frontend::flags::{count, quote};
use frontend::render::Lines;
use frontend::signals::is_interrupted;
use serde_json::{Value, json};

use super::bug_report;
use super::recorded::RecordedRun;

const MAX_LISTED_OPS: usize = 20;
/// A run counts as shorter below this share of another's time, since two runs of one case differ a little.
const SHORTER: f64 = 0.9;

/// The result of reducing a run.
pub(super) struct Reduction {
    /// The folder with the report.
    pub(super) folder: PathBuf,
    /// How many of the final tries have failed, unless they were interrupted.
    pub(super) failures: Option<u64>,
    pub(super) tries: u64,
    pub(super) before: Size,
    /// None if the run did not fail again.
    pub(super) after: Option<(Size, Outcome)>,
    pub(super) steps: Vec<String>,
    /// The only ops of the reduced run, if it has a list of them.
    pub(super) ops: Option<Vec<String>>,
    pub(super) repeat: String,
    /// True if the time budget ended before all smaller cases were tried.
    pub(super) ran_out_of_time: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Size {
    faults: u64,
    seconds: f64,
}

/// Such as `4 ops, `. Empty if the workload draws the ops.
pub(super) fn count_of<Op>(ops: Option<&[Op]>) -> String {
    ops.map(|ops| format!("{}, ", count(ops.len() as u64, "op"))).unwrap_or_default()
}

impl Size {
    pub(super) fn from_run(run: &RecordedRun) -> Size {
        Size { faults: run.faults.len() as u64, seconds: run.figures.seconds }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {:.1} s", count(self.faults, "fault"), self.seconds)
    }
}

impl Reduction {
    /// Such as `reduced from 11 faults and 40.0 s to 1 fault and 6.0 s, which fails in 5 of 5 runs`.
    pub(super) fn summary(&self) -> String {
        let Some((after, _)) = &self.after else {
            return if is_interrupted() { "not reduced" } else { "not reduced, since it did not fail again" }
                .to_owned();
        };
        let after = Size { faults: self.steps.len() as u64, ..*after };
        let ops = count_of(self.ops.as_deref());
        let is_smaller = self.ops.is_some()
            || after.faults < self.before.faults
            || after.seconds < self.before.seconds * SHORTER;
        let result = if is_smaller {
            format!("reduced from {} to {ops}{after}", self.before)
        } else {
            format!("no smaller case found than {after}")
        };
        let end = if is_interrupted() {
            "; the reduction was interrupted"
        } else if self.ran_out_of_time {
            "; time ran out before all smaller cases were tried"
        } else {
            ""
        };
        format!("{result}, which fails in {}{end}", self.frequency())
    }

    pub(super) fn has_failed_again(&self) -> bool {
        self.after.is_some()
    }

    pub(super) fn frequency(&self) -> String {
        self.failures
            .map_or_else(|| "some runs".to_owned(), |failures| format!("{failures} of {} runs", self.tries))
    }

    /// The faults, and the ops if they are few.
    pub(super) fn all_steps(&self) -> Vec<String> {
        let ops = self.ops.iter().filter(|ops| ops.len() <= MAX_LISTED_OPS).flatten();
        self.steps.iter().chain(ops).cloned().collect()
    }

    /// Adds the steps, the report and the command.
    pub(super) fn add_lines(&self, out: &mut Lines) {
        for step in self.all_steps() {
            out.add(format_args!("  {step}"));
        }
        let (name, file) =
            if self.after.is_some() { ("report", bug_report::FILE) } else { ("page", Folder::PAGE) };
        out.add_whole(format_args!("  {name}: {}", quote(&self.folder.join(file).to_string_lossy())));
        out.add_whole(format_args!("  repeat: {}", self.repeat));
    }

    pub(super) fn object(&self) -> Value {
        let after = self.after.as_ref().map(|(size, _)| {
            let ops = self.ops.as_ref().map(Vec::len);
            json!({ "faults": self.steps.len(), "seconds": size.seconds, "ops": ops })
        });
        let report = self.folder.join(bug_report::FILE);
        json!({
            "before": { "faults": self.before.faults, "seconds": self.before.seconds },
            "after": after,
            "runs": self.tries,
            "failed_runs": self.failures,
            "report": self.has_failed_again().then(|| report.to_string_lossy()),
            "repeat": self.repeat,
            "ran_out_of_time": self.ran_out_of_time,
        })
    }

    /// Makes the reduced run the example of its finding. `folder` is how the series records the folder of the report.
    pub(super) fn update(&self, example: &mut Example, folder: PathBuf) {
        let Some((_, outcome)) = &self.after else { return };
        example.minimized = true;
        example.ops = outcome.ops;
        example.faults = self.steps.len() as u64;
        example.repeat.clone_from(&self.repeat);
        example.folder = Some(folder);
        if let Some(finding) = &outcome.finding {
            example.sentence.clone_from(&finding.sentence);
            example.evidence.clone_from(&finding.evidence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_smaller_case_is_called_reduced() {
        let summary = |faults, seconds, ran_out_of_time| {
            let reduction = Reduction {
                folder: PathBuf::new(),
                failures: Some(4),
                tries: 5,
                before: Size { faults: 2, seconds: 10.0 },
                after: Some((Size { faults, seconds }, Outcome::default())),
                steps: (0..faults).map(|_| "kill n1".to_owned()).collect(),
                ops: None,
                repeat: String::new(),
                ran_out_of_time,
            };
            reduction.summary()
        };
        assert_eq!(
            summary(2, 9.8, false),
            "no smaller case found than 2 faults and 9.8 s, which fails in 4 of 5 runs"
        );
        assert!(summary(1, 10.0, false).starts_with("reduced from 2 faults and 10.0 s to 1 fault"));
        assert!(summary(2, 5.0, false).starts_with("reduced"));
        assert!(summary(2, 9.8, true).ends_with("; time ran out before all smaller cases were tried"));
    }
}
