//! The result of a recheck, as a summary, as JSON and as a test case.

use std::path::PathBuf;
use std::time::Duration;

use engine::{Finding, Folder, Synopsis, Verdict};
use serde_json::{Value, json};

use super::FinishedRun;
use super::rate::{ASSUMED_RATE, FailureRate, required_passes};
use super::saved::SavedFinding;
use crate::TerminalSummary;
use crate::flags::count;
use crate::formats::TestCase;

/// The result of rechecking one finding.
#[derive(Debug)]
pub struct Recheck {
    pub(super) saved: SavedFinding,
    /// The number of runs that must pass to confirm a fix. `None` if the measured failure rate is 0, so that
    /// no number is enough.
    required: Option<u64>,
    pub(super) ending: Ending,
    /// The number of finished runs.
    pub(super) runs: u64,
    /// The number of passing runs that count toward `required`.
    pub(super) passed: u64,
    pub(super) uncounted: u64,
    /// The number of runs since the last pass that could not have exposed the bug.
    pub(super) uncounted_streak: u64,
    pub(super) uncounted_long_runs: u64,
    /// The duration of the longest fault in the extra run with lengthened faults. `None` if no such run is
    /// required.
    pub(super) long_fault: Option<Duration>,
    /// True while the recheck still needs a result from a run with lengthened faults.
    pub(super) awaits_long_run: bool,
    pub(super) suspicious: u64,
    /// The run to keep as evidence: the failed run, or else the first undecided run, or else the first that
    /// could not have exposed the bug.
    pub(super) kept: Option<FinishedRun>,
    /// The engine's notes on what the runs tested. Only set if the bug is fixed.
    pub(super) notes: Vec<String>,
    pub(super) took: Duration,
}

/// The reason why a recheck made no more runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    SameBug,
    OtherBug,
    /// The planned number of variations has passed.
    Completed,
    NothingTested,
    OutOfTime,
    Interrupted,
}

impl Recheck {
    pub(super) fn new(saved: &SavedFinding, long_fault: Option<Duration>) -> Recheck {
        Recheck {
            saved: saved.clone(),
            required: required_passes(saved.rate.map_or(ASSUMED_RATE, FailureRate::lower_bound)),
            ending: Ending::Interrupted,
            runs: 0,
            passed: 0,
            uncounted: 0,
            uncounted_streak: 0,
            uncounted_long_runs: 0,
            long_fault,
            awaits_long_run: long_fault.is_some(),
            suspicious: 0,
            kept: None,
            notes: Vec::new(),
            took: Duration::ZERO,
        }
    }

    /// Returns the number of passing runs after which the recheck ends. If `required` is `None`, the number
    /// is derived from `ASSUMED_RATE`: those runs can't confirm a fix, but may still reproduce the bug.
    pub(super) fn planned_passes(&self) -> u64 {
        self.required.or(required_passes(ASSUMED_RATE)).expect("the assumed rate is positive")
    }

    pub(super) fn progress(&self) -> String {
        format!("{} of {} runs have passed", self.passed, self.planned_passes())
    }

    /// *Valid* if the finding is fixed, and *invalid* if any bug has appeared.
    pub(super) fn verdict(&self) -> Verdict {
        match self.ending {
            Ending::SameBug | Ending::OtherBug => Verdict::Invalid,
            Ending::Completed if self.required.is_some() && self.suspicious == 0 => Verdict::Valid,
            _ => Verdict::Unknown,
        }
    }

    fn status(&self) -> &'static str {
        match self.verdict() {
            Verdict::Valid => "fixed",
            Verdict::Invalid if self.ending == Ending::SameBug => "still-fails",
            Verdict::Invalid => "other-bug",
            Verdict::Unknown => "unknown",
        }
    }

    /// Returns the failed run's finding, preferring one that matches the saved finding.
    fn finding(&self) -> Option<&Finding> {
        if self.verdict() != Verdict::Invalid {
            return None;
        }
        let outcome = &self.kept.as_ref()?.outcome;
        self.saved.recurrence_in(outcome).or(outcome.finding.as_ref())
    }

    /// Explains the result in a headline and a few sentences.
    fn synopsis(&self) -> Synopsis {
        if let Some(finding) = self.finding() {
            let mut synopsis = finding.synopsis();
            // A headline with a colon ends with an error message, so separate the run number with a comma.
            let comma = if synopsis.headline.contains(':') { "," } else { "" };
            synopsis.headline = format!("{}{comma} in run {}", synopsis.headline, self.runs);
            if self.ending == Ending::OtherBug {
                synopsis.add_sentence(&format!("The saved finding is a different one: {}", self.saved.name));
            } else if !self.saved.name.is_empty() && !self.saved.names(finding) {
                synopsis.add_sentence(&format!(
                    "This may be the same bug as the saved finding, `{}`.",
                    self.saved.name
                ));
            }
            if let (Some(FinishedRun { is_long: true, .. }), Some(length)) = (&self.kept, self.long_fault) {
                let seconds = length.as_secs_f64();
                synopsis.add_sentence(&format!("This run had a longer fault, which lasted {seconds:.1} s."));
            }
            return synopsis;
        }
        let mut synopsis =
            if self.verdict() == Verdict::Valid { self.explain_fix() } else { self.explain_doubt() };
        if self.saved.rate.is_none() {
            let percent = 100.0 * ASSUMED_RATE;
            synopsis.add_sentence(&format!(
                "This finding has no measured failure rate, so the recheck assumes that {percent}% of its runs fail."
            ));
        }
        synopsis
    }

    fn explain_fix(&self) -> Synopsis {
        let before = self.saved.rate.map(|rate| format!("; {} of {} failed before", rate.failed, rate.runs));
        let mut synopsis =
            Synopsis::new(format!("0 of {} failed{}", count(self.passed, "run"), before.unwrap_or_default()));
        synopsis.sentences.extend_from_slice(&self.notes);
        if let Some(length) = self.long_fault {
            let seconds = length.as_secs_f64();
            synopsis.add_sentence(&format!("A run with a fault that lasted {seconds:.1} s passed too."));
        } else if self.uncounted_long_runs > 0 {
            synopsis.add_sentence("No run with longer faults counted, so a raised timeout may hide the bug.");
        }
        if self.uncounted > 0 {
            let runs = count(self.uncounted, "other run");
            synopsis
                .add_sentence(&format!("{runs} didn't count, because they could not have shown the bug."));
        }
        synopsis
    }

    fn explain_doubt(&self) -> Synopsis {
        let passes =
            format!("{} of the required {} passed", self.passed, count(self.planned_passes(), "run"));
        let (headline, hint) = match self.ending {
            _ if self.suspicious > 0 => (
                format!("{} of {} may hide a bug", self.suspicious, count(self.runs, "run")),
                "read the report of this run, and check that the changed system still serves every operation",
            ),
            Ending::NothingTested => (
                "the runs could not have shown the bug".to_owned(),
                "if your change rules this situation out on purpose, test it with a new search",
            ),
            Ending::Interrupted => (format!("interrupted after {passes}"), "let the recheck finish"),
            _ if self.required.is_none() => (
                format!(
                    "0 of {} failed, but none of its variations failed before either",
                    count(self.passed, "run")
                ),
                "the failure needs exact timing; to test a fix, repeat the search that found it",
            ),
            _ => (format!("time ran out after {passes}"), "raise --for"),
        };
        let mut synopsis = Synopsis::new(headline);
        if let Some(run) = &self.kept
            && let Some(why) = run.why_uncounted()
        {
            let uncounted = self.uncounted + self.suspicious;
            synopsis.add_sentence(&format!("{uncounted} of {} didn't count.", count(self.runs, "run")));
            synopsis.add_sentence(&format!("Run {}: {why}", run.number + 1));
        }
        synopsis.hint = Some(hint.to_owned());
        synopsis
    }

    fn report(&self) -> Option<PathBuf> {
        let folder = self.kept.as_ref()?.outcome.folder.as_ref()?;
        Some(folder.join(Folder::PAGE)).filter(|report| report.is_file())
    }

    fn repeat(&self) -> Option<&str> {
        Some(self.kept.as_ref()?.outcome.repeat.as_str()).filter(|command| !command.is_empty())
    }

    /// Adds a section with the result to a summary. `prefix` starts its headline.
    pub fn add_to(&self, summary: &mut TerminalSummary, prefix: &str) {
        let mut synopsis = self.synopsis();
        synopsis.headline.insert_str(0, prefix);
        summary.finding(self.verdict(), &synopsis);
        summary.set_badge(&self.status().replace('-', " "));
        if let Some(report) = self.report() {
            summary.path("report", &report);
        }
        if let Some(repeat) = self.repeat() {
            summary.command("repeat", repeat);
        }
    }

    /// The result in one line.
    fn reason(&self) -> String {
        let Synopsis { headline, sentences, .. } = self.synopsis();
        format!("{headline}. {}", sentences.join(" ")).trim_end().to_owned()
    }

    /// Returns the result as JSON.
    pub fn object(&self) -> Value {
        let mut object = json!({
            "verdict": self.verdict(),
            "status": self.status(),
            "reason": self.reason(),
            "name": self.saved.name,
            "engine": self.saved.engine,
            "rate": self.saved.rate,
            "runs": self.runs,
            "passed_runs": self.passed,
            "required_runs": self.required,
            "uncounted_runs": self.uncounted + self.suspicious,
            "failure": self.finding().map(|found| json!({ "name": found.signature, "sentence": found.sentence })),
            "report": self.report().map(|report| report.to_string_lossy().into_owned()),
            "repeat": self.repeat(),
        });
        if let Some(length) = self.long_fault {
            object["long_fault_s"] = length.as_secs_f64().into();
        }
        object
    }

    /// Returns the result as a test case with this name.
    pub fn test_case(&self, name: &str) -> TestCase {
        let mut case = TestCase::new(name, self.verdict(), &self.reason());
        case.took = self.took;
        case.page = self.report();
        case
    }
}
