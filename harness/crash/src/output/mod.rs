//! Builds a run's report, which `--json` prints, and writes the run directory.

mod conclusions;
mod failure;
mod fix;
mod page;
mod summary;
mod trace;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use history::text::count;
use report::exit::CliError;
use report::render::without_controls;
use report::{Kind, RunDirectory, RunOutcome, RunRecord, RunVerdict, SavedEngine, Synopsis};
use serde::Serialize;

use self::conclusions::{Conclusion, Note, conclude, coverage, notes};
use self::failure::{FailureReport, MissingSync};
use self::fix::Fix;
use self::trace::Row;
use crate::args::CrashSettings;
use crate::blindness::Blindness;
use crate::check::Checker;
use crate::commands::cannot;
use crate::explore::{Example, Explored};
use crate::fixes::{CombinedSyncs, SuggestedFix};
use crate::record::Recorded;
use crate::states::CrashPointCounts;
use crate::variations::SIGNATURE;
use crate::work::Work;

/// The results of running the user's check on a recording's crash states.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) explored: Explored,
    /// One finding per kind of failure, for at most `MAX_KINDS` kinds.
    pub(crate) kinds: Vec<Finding>,
    pub(crate) combined: Option<CombinedSyncs>,
    /// The damage that the check fails to detect. Only set if it passed all states.
    pub(crate) blindness: Option<Blindness>,
    /// How much the program wrote and acknowledged. `recheck` requires a fixed program to do comparable work.
    pub(crate) work: Option<Work>,
    /// The reason why this passing run doesn't show a fix, such as writing far less than the failed run.
    pub(crate) shortfall: Option<String>,
}

/// A group of crash states that fail the check in the same way, with an example and a suggested fix.
pub(crate) struct Finding {
    pub(crate) example: Example,
    /// The number of states that fail in the same way.
    pub(crate) states: usize,
    /// True if the check failed again when it was repeated alone. False if it passed, or was killed or
    /// skipped.
    pub(crate) is_certain: bool,
    pub(crate) fix: SuggestedFix,
}

/// The results of a run: the common [`RunRecord`], and the details specific to `harness crash`.
#[derive(Serialize)]
pub(crate) struct Report {
    #[serde(skip)]
    pub(crate) record: RunRecord,
    program: String,
    crash_model: &'static str,
    sector: u64,
    ops: usize,
    syncs: usize,
    states: States,
    crash_points: CrashPointCounts,
    /// The number of check runs, including those that reduce failures and verify syncs.
    checks: usize,
    failures: Vec<FailureReport>,
    /// The syncs to add for all failures together.
    missing_syncs: Vec<MissingSync>,
    pub(crate) notes: Vec<Note>,
    #[serde(skip)]
    directory: PathBuf,
    #[serde(skip)]
    synopsis: Synopsis,
    #[serde(skip)]
    fix: Option<Fix>,
    #[serde(skip)]
    pub(crate) work: Option<Work>,
    #[serde(skip)]
    shortfall: Option<String>,
    /// The program's first ops, which the HTML report shows if there is no failure.
    #[serde(skip)]
    trace: Vec<Row>,
}

#[derive(Serialize)]
struct States {
    checked: usize,
    failed: usize,
    /// Whether every possible state was checked.
    complete: bool,
    /// Whether the recording has more states than were checked.
    #[serde(skip)]
    is_sample: bool,
}

impl Report {
    pub(crate) fn new(
        settings: &CrashSettings,
        recorded: &Recorded,
        findings: &Findings,
        checker: &Checker<'_>,
        directory: &Path,
    ) -> Report {
        let states = States::new(recorded, &findings.explored);
        let failures = failure::describe_all(&findings.kinds, settings, recorded, directory);
        let Conclusion { verdict, reason, synopsis } =
            conclude(recorded, findings, &failures, &states, checker);
        let syncs = findings.combined.iter().flat_map(|combined| &combined.syncs);
        let steps = &recorded.recording.steps;

        let mut record = RunRecord::new(SavedEngine::Crash, settings.seed, verdict);
        let problem = match verdict {
            RunVerdict::Invalid => Some((Kind::Invariant, SIGNATURE)),
            // Report unconfirmed failures as undecided, because a check that hangs or is flaky may hide a
            // real bug.
            RunVerdict::Unknown if states.failed > 0 => Some((Kind::Undecided, "the check did not decide")),
            RunVerdict::Unknown => Some((Kind::Inconclusive, "the run proves too little")),
            RunVerdict::Valid => None,
        };
        if let Some((kind, signature)) = problem {
            let mut finding = report::Finding::new(kind, signature, reason.as_deref().unwrap_or_default());
            finding.synopsis = Some(synopsis.clone());
            record.add_finding(finding);
        }
        record.reason = reason;
        // Serialization fails for a path that isn't UTF-8. The case is then null, and `recheck` falls back to
        // the saved command.
        record.case = serde_json::to_value(settings.saved_case()).unwrap_or_default();
        record.coverage = coverage(settings, &findings.explored);
        record.directory = Some(directory.to_owned());
        record.commands.repeat = settings.repeat();
        Report {
            record,
            program: settings.program_line(),
            crash_model: settings.rules.names.name(),
            sector: settings.rules.sector.bytes(),
            ops: steps.len(),
            syncs: steps.iter().filter(|step| step.op.is_sync()).count(),
            states,
            crash_points: findings.explored.moments,
            checks: checker.runs(),
            failures,
            missing_syncs: syncs.map(MissingSync::new).collect(),
            notes: notes(recorded, findings, checker),
            directory: directory.to_owned(),
            synopsis,
            fix: findings.combined.as_ref().map(Fix::new),
            work: findings.work.clone(),
            shortfall: findings.shortfall.clone(),
            trace: trace::of_program(recorded, page::MAX_FULL_ROWS),
        }
    }

    /// Converts the report to the [`RunOutcome`] that `harness recheck` evaluates.
    pub(crate) fn outcome(&self) -> RunOutcome {
        let shortfall = self.shortfall.as_ref().map(|why| report::Finding::new(Kind::Inconclusive, "", why));
        let finding = self.record.problems().next().cloned().or(shortfall);
        let mut outcome = RunOutcome::default();
        outcome.set_findings(finding);
        outcome.repeat.clone_from(&self.record.commands.repeat);
        outcome.directory = Some(self.directory.clone());
        outcome
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the record with this engine's details, as it is saved and printed.
    pub(crate) fn full_record(&self) -> RunRecord<&Report> {
        self.record.clone().with_details(self)
    }

    /// Writes the run directory. For each failure, this includes the crash state's files as they were before
    /// the check ran.
    pub(crate) fn save(
        &self,
        directory: &RunDirectory,
        recorded: &Recorded,
        findings: &Findings,
    ) -> Result<(), CliError> {
        for (failure, Finding { example, .. }) in self.failures.iter().zip(&findings.kinds) {
            let save = || {
                fs::create_dir(&failure.directory)?;
                example.outcome.image.save(&failure.directory.join("data"))?;
                fs::write(failure.directory.join("output"), &recorded.output[..example.point.printed])
            };
            save().map_err(cannot("save the files of a failure"))?;
        }

        let mut ops = String::new();
        for (number, step) in (1_usize..).zip(&recorded.recording.steps) {
            let _ = writeln!(ops, "{number} {}", without_controls(&step.line()).replace('\n', r"\n"));
        }
        let page = self.page();
        let files = [
            ("ops.txt", ops.as_bytes()),
            ("stdout", &recorded.output),
            ("stderr", recorded.errors.as_bytes()),
            (RunDirectory::PAGE, page.as_bytes()),
        ];
        for (name, content) in files {
            directory.write(name, content)?;
        }
        Ok(self.full_record().save(directory)?)
    }

    /// Returns the failures without their duplicates, the confirmed ones first.
    fn distinct_failures(&self) -> Vec<&FailureReport> {
        let mut distinct: Vec<&FailureReport> =
            self.failures.iter().filter(|one| one.same_as.is_none()).collect();
        distinct.sort_by_key(|failure| !failure.certain);
        distinct
    }

    fn duplicates_of(&self, failure: &FailureReport) -> impl Iterator<Item = &FailureReport> {
        let original = Some(failure.number);
        self.failures.iter().filter(move |other| other.same_as == original)
    }
}

impl States {
    fn new(recorded: &Recorded, explored: &Explored) -> States {
        let recording = &recorded.recording;
        let is_fully_recorded = recording.uncertain_ops() == 0 && recording.mapped_files.is_empty();
        States {
            checked: explored.checked,
            failed: explored.failed,
            complete: explored.is_complete && is_fully_recorded,
            is_sample: !explored.is_complete,
        }
    }

    /// Describes which states were checked, as in `all 12 states` or `a sample of 12 states`.
    fn describe(&self) -> String {
        let states = count(self.checked, "state");
        match (self.complete, self.checked) {
            (_, 0) => "no states".to_owned(),
            (true, 1) => "the only state".to_owned(),
            (true, _) => format!("all {states}"),
            (false, _) if self.is_sample => format!("a sample of {states}"),
            (false, _) => states,
        }
    }
}
