//! The verdict and its evidence, as `--json` prints them, and the folder of the run.

mod conclusions;
mod page;
mod text;
mod trace;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use engine::{Coverage, Folder, Verdict};
use frontend::exit::Refusal;
use frontend::flags::quote;
use frontend::render::without_controls;
use serde::Serialize;

use self::conclusions::{coverage, describe_remedy, notes, verdict};
pub(crate) use self::text::announcement;
use self::trace::Row;
use crate::args::{DATA, OUTPUT, Settings};
use crate::check::Checker;
use crate::commands::cannot;
use crate::explore::{Example, Explored};
use crate::record::Recorded;
use crate::remedy::{AddedSync, Remedy};
use crate::states::Moments;

/// What the checks have found.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) explored: Explored,
    /// The first kinds of failure.
    pub(crate) kinds: Vec<Finding>,
    /// What the check does not notice, if it has passed all states.
    pub(crate) blindness: Option<Blindness>,
}

/// What a check accepts although it should not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Blindness {
    /// The loss of all writes, after all output.
    ToLosses,
    /// That, and files whose contents were overwritten.
    ToEverything,
}

/// One kind of failure.
pub(crate) struct Finding {
    pub(crate) example: Example,
    /// How many states fail alike.
    pub(crate) states: usize,
    /// False if the check gave no answer, or passed when it was repeated.
    pub(crate) is_certain: bool,
    pub(crate) remedy: Remedy,
}

#[derive(Serialize)]
pub(crate) struct Report {
    pub(crate) verdict: Verdict,
    pub(crate) reason: Option<String>,
    seed: u64,
    program: String,
    crash_model: &'static str,
    sector: u64,
    ops: usize,
    syncs: usize,
    states: States,
    crash_points: Moments,
    /// How often the check ran, including the runs that shrink failures and verify syncs.
    checks: usize,
    failures: Vec<Failure>,
    pub(crate) notes: Vec<String>,
    coverage: Coverage,
    folder: PathBuf,
    commands: Commands,
    /// The ops, for a page without a failure.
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

#[derive(Serialize)]
struct Commands {
    repeat: String,
}

#[derive(Serialize)]
struct Failure {
    /// The main line of the check's output, the end of that output, and how the check ended.
    message: String,
    check_output: String,
    ending: String,
    certain: bool,
    states: usize,
    /// The power fails after the op with this number.
    after_op: usize,
    lost_ops: Vec<u64>,
    /// The lost names and bytes, in words.
    lost: Vec<String>,
    /// The syncs that prevent it, and a sentence about them or about their absence.
    missing_syncs: Vec<MissingSync>,
    remedy: Option<String>,
    folder: PathBuf,
    check_again: String,
    #[serde(skip)]
    summary: String,
    #[serde(skip)]
    trace: Vec<Row>,
    #[serde(skip)]
    short_trace: Vec<Row>,
}

#[derive(Serialize)]
struct MissingSync {
    sync: String,
    after_op: usize,
}

impl Report {
    pub(crate) fn new(
        settings: &Settings,
        recorded: &Recorded,
        findings: &Findings,
        checker: &Checker<'_>,
        folder: &Path,
    ) -> Report {
        let (verdict, reason) = verdict(recorded, findings, checker);
        let steps = &recorded.recording.steps;
        let Explored { checked, failed, is_complete, .. } = findings.explored;
        let failure = |(number, finding)| {
            Failure::new(finding, settings, recorded, folder.join(format!("failure-{number}")))
        };
        Report {
            verdict,
            reason,
            seed: settings.seed,
            program: settings.program_line(),
            crash_model: settings.rules.names.name(),
            sector: settings.rules.sector.bytes(),
            ops: steps.len(),
            syncs: steps.iter().filter(|step| step.op.is_sync()).count(),
            states: States {
                checked,
                failed,
                complete: is_complete
                    && recorded.recording.uncertain_ops() == 0
                    && recorded.recording.mapped_files.is_empty(),
                is_sample: !is_complete,
            },
            crash_points: findings.explored.moments,
            checks: checker.runs(),
            failures: (1..).zip(&findings.kinds).map(failure).collect(),
            notes: notes(recorded, findings, checker),
            coverage: coverage(settings, &findings.explored),
            folder: folder.to_owned(),
            commands: Commands { repeat: settings.repeat.clone() },
            trace: trace::of_program(recorded, page::MAX_OPS),
        }
    }

    pub(crate) fn page_path(&self) -> PathBuf {
        self.folder.join(Folder::PAGE)
    }

    /// Writes the files of the run, and the state of each failure as it was before the check.
    pub(crate) fn save(
        &self,
        folder: &Folder,
        recorded: &Recorded,
        findings: &Findings,
    ) -> Result<(), Refusal> {
        for (failure, Finding { example, .. }) in self.failures.iter().zip(&findings.kinds) {
            let save = || {
                fs::create_dir(&failure.folder)?;
                example.outcome.image.save(&failure.folder.join("data"))?;
                fs::write(failure.folder.join("output"), &recorded.output[..example.moment.printed])
            };
            save().map_err(cannot("keep the state of a failure"))?;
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
            (Folder::PAGE, page.as_bytes()),
        ];
        for (name, content) in files {
            folder.write(name, content)?;
        }
        Ok(folder.write_json(Folder::RESULTS, self)?)
    }

    /// Such as `all 12 states`.
    fn checked_states(&self) -> String {
        let states = count(self.states.checked, "state");
        match (self.states.complete, self.states.checked) {
            (_, 0) => "no states".to_owned(),
            (true, 1) => "the only state".to_owned(),
            (true, _) => format!("all {states}"),
            (false, _) if self.states.is_sample => format!("a sample of {states}"),
            (false, _) => states,
        }
    }
}

impl Failure {
    fn new(finding: &Finding, settings: &Settings, recorded: &Recorded, folder: PathBuf) -> Failure {
        let Example { moment, outcome, complaint, .. } = &finding.example;
        let syncs = match &finding.remedy {
            Remedy::Syncs { syncs, .. } => syncs.as_slice(),
            _ => &[],
        };
        let missing =
            |sync: &AddedSync| MissingSync { sync: sync.description.clone(), after_op: sync.after + 1 };
        let lost_data = outcome.lost_data.iter().map(ToString::to_string);
        let [data, output] = ["data", "output"].map(|name| quote(&folder.join(name).to_string_lossy()));
        Failure {
            message: complaint.message.clone(),
            check_output: complaint.output.clone(),
            ending: complaint.ending.to_string(),
            summary: complaint.summary(),
            certain: finding.is_certain,
            states: finding.states,
            after_op: moment.ops,
            lost_ops: outcome.lost_ops.iter().copied().collect(),
            lost: outcome.lost_names.iter().cloned().chain(lost_data).collect(),
            missing_syncs: syncs.iter().map(missing).collect(),
            remedy: describe_remedy(&finding.remedy),
            folder,
            check_again: settings.check.replace(DATA, &data).replace(OUTPUT, &output),
            trace: trace::of_failure(recorded, &finding.example, syncs, page::MAX_OPS),
            short_trace: trace::of_failure(recorded, &finding.example, syncs, text::MAX_OPS),
        }
    }
}

fn count(number: usize, what: &str) -> String {
    frontend::flags::count(number as u64, what)
}
