//! The result of a recheck, as a summary, as JSON and as a test case.

use std::path::PathBuf;
use std::time::Duration;

use history::text::count;
use serde_json::{Value, json};

use super::FinishedRun;
use super::rate::required_passes;
use super::saved::SavedFinding;
use crate::formats::TestCase;
use crate::{Finding, RunDirectory, RunVerdict, Synopsis, TerminalSummary};

/// The number of runs to make if the failure rate is unknown or 0. They can't confirm a fix, but may still
/// reproduce the bug.
const RUNS_WITHOUT_RATE: u64 = 50;

/// The result of rechecking one finding.
#[derive(Debug)]
pub struct Recheck {
    pub(super) saved: SavedFinding,
    /// The number of runs that must pass to confirm a fix. `None` if the failure rate is unknown or 0, so
    /// that no number is enough.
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
    pub(super) skipped_long_run: Option<SkippedLongRun>,
    pub(super) suspicious: u64,
    /// The run to keep as evidence: the failed run, or else the first undecided run, or else the first that
    /// could not have exposed the bug.
    pub(super) kept: Option<FinishedRun>,
    /// The engine's notes on what the runs tested if the bug is fixed, or else on what they left out.
    pub(super) notes: Vec<String>,
    pub(super) took: Duration,
}

/// The reason why a recheck made no more runs.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Ending {
    SameBug,
    OtherBug,
    /// The planned number of variations has passed.
    Completed,
    NothingTested,
    /// No run with lengthened faults could have exposed the bug.
    LongFaultsUntested,
    /// The variations passed, but the finding's faults couldn't hit some important requests.
    GapsRemain,
    OutOfTime,
    Interrupted,
    /// The variations passed, but so did each attempt of a control in which `victims` lost their data.
    ControlPassed {
        attempts: u64,
        victims: String,
    },
    /// The recheck only measured the failure rate.
    Measured,
}

/// The reason why a recheck has no run with lengthened faults, although the case has faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SkippedLongRun {
    /// The user accepts a fix without that run.
    Waived,
    /// The cluster is external, and the user has not decided.
    NotAllowed,
}

impl Recheck {
    pub(super) fn new(saved: &SavedFinding) -> Recheck {
        Recheck {
            saved: saved.clone(),
            required: saved.rate.and_then(|rate| required_passes(rate.lower_bound())),
            ending: Ending::Interrupted,
            runs: 0,
            passed: 0,
            uncounted: 0,
            uncounted_streak: 0,
            uncounted_long_runs: 0,
            long_fault: None,
            awaits_long_run: false,
            skipped_long_run: None,
            suspicious: 0,
            kept: None,
            notes: Vec::new(),
            took: Duration::ZERO,
        }
    }

    /// Returns the number of passing runs after which the recheck ends.
    pub(super) fn planned_passes(&self) -> u64 {
        self.required.unwrap_or(RUNS_WITHOUT_RATE)
    }

    /// Returns the finding with its new failure rate, if that was measured and the bug appeared.
    pub fn measured(&self) -> Option<&SavedFinding> {
        (self.ending == Ending::Measured && self.required.is_some()).then_some(&self.saved)
    }

    pub(super) fn progress(&self) -> String {
        format!("{} of {} runs have passed", self.passed, self.planned_passes())
    }

    /// *Valid* if the finding is fixed, and *invalid* if any bug has appeared.
    pub(super) fn verdict(&self) -> RunVerdict {
        let has_doubt = self.required.is_none()
            || self.suspicious > 0
            || self.skipped_long_run == Some(SkippedLongRun::NotAllowed);
        match self.ending {
            Ending::SameBug | Ending::OtherBug => RunVerdict::Invalid,
            Ending::Measured if self.measured().is_some() => RunVerdict::Invalid,
            Ending::Completed if !has_doubt => RunVerdict::Valid,
            _ => RunVerdict::Unknown,
        }
    }

    fn status(&self) -> &'static str {
        match self.verdict() {
            RunVerdict::Valid => "fixed",
            RunVerdict::Invalid if self.ending == Ending::OtherBug => "other-bug",
            RunVerdict::Invalid => "still-fails",
            RunVerdict::Unknown => "unknown",
        }
    }

    /// Returns the failed run's finding, preferring one that matches the saved finding.
    fn finding(&self) -> Option<&Finding> {
        if self.verdict() != RunVerdict::Invalid {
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
        match &self.ending {
            Ending::Measured => self.explain_measurement(),
            Ending::ControlPassed { attempts, victims } => self.explain_control(*attempts, victims),
            _ if self.verdict() == RunVerdict::Valid => self.explain_fix(),
            _ => self.explain_doubt(),
        }
    }

    fn explain_measurement(&self) -> Synopsis {
        if let (Some(rate), Some(required)) = (self.saved.rate, self.required) {
            let mut synopsis = Synopsis::new(format!("the bug appeared in {rate}"));
            let runs = count(required, "run");
            synopsis.add_sentence(&format!("This rate is now saved, and a fix has to pass {runs}."));
            return synopsis;
        }
        let (why, hint) = match self.saved.rate {
            None => ("it was interrupted".to_owned(), "let the measurement finish"),
            Some(rate) if rate.runs == 0 => (
                "the runs could not have shown the bug".to_owned(),
                "recheck the finding without --measure to see why",
            ),
            Some(rate) => (
                format!("the bug appeared in {rate}"),
                "measure the system without your fix, or raise --for if the bug is rare",
            ),
        };
        let mut synopsis = Synopsis::new(format!("no failure rate was saved, because {why}"));
        synopsis.hint = Some(hint.to_owned());
        synopsis
    }

    fn explain_control(&self, attempts: u64, victims: &str) -> Synopsis {
        let mut synopsis = Synopsis::new("the test doesn't fail even if the data in {data} is lost");
        synopsis.add_sentence(&format!(
            "{} passed, but no loss was detected in {} in which {victims} lost every write to {{data}}.",
            count(self.passed, "run"),
            count(attempts, "control run")
        ));
        synopsis.hint = Some(
            "keep the data in {data}, because disk faults can't reach other files; if it is there, add an \
             invariant that detects its loss"
                .to_owned(),
        );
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
        } else if self.skipped_long_run.is_some() {
            synopsis.add_sentence("Longer faults were not tested, because of --long-faults no.");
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
        let no_failure = format!("0 of {} failed", count(self.passed, "run"));
        let (headline, hint) = match self.ending {
            _ if self.suspicious > 0 => (
                format!("{} of {} may hide a bug", self.suspicious, count(self.runs, "run")),
                "read the report of this run, and check that the changed system still serves every operation",
            ),
            Ending::NothingTested => (
                "the runs could not have shown the bug".to_owned(),
                "if your change rules this situation out on purpose, test it with a new search",
            ),
            Ending::LongFaultsUntested => (
                "the runs with longer faults could not have shown the bug".to_owned(),
                "if your change doesn't raise a timeout, skip these runs with `--long-faults no`",
            ),
            Ending::GapsRemain => (
                format!("{no_failure}, but the bug may have moved to an untested request"),
                "make the system send these requests more often, for example with shorter timers",
            ),
            Ending::Interrupted => (format!("interrupted after {passes}"), "let the recheck finish"),
            _ if self.saved.rate.is_none() => (
                format!("{no_failure}, but it is not known how often they failed before"),
                "run this command with --measure on the system without your fix, and then recheck the fix",
            ),
            _ if self.required.is_none() => (
                format!("{no_failure}, but none of its variations failed before either"),
                "run this command with --measure on the system without your fix; if the bug doesn't appear, \
                 it needs exact timing, so test the fix with a new search",
            ),
            Ending::Completed => (
                format!("{no_failure}, but a raised timeout would pass them too"),
                "longer faults tell a fix from a raised timeout, but this is an external cluster; pass \
                 `--long-faults yes` for faults of a minute or more, or `--long-faults no` to do without",
            ),
            _ => (format!("time ran out after {passes}"), "raise --for"),
        };
        let mut synopsis = Synopsis::new(headline);
        self.notes.iter().for_each(|note| synopsis.add_sentence(note));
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
        let directory = self.kept.as_ref()?.outcome.directory.as_ref()?;
        Some(directory.join(RunDirectory::PAGE)).filter(|report| report.is_file())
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
