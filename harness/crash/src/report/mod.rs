//! The verdict and its evidence, as `--json` prints them, and the folder of the run.

mod page;
mod text;
mod trace;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use engine::{Coverage, Fact, Folder, Verdict};
use faulty_disk::model::{NameModel, Sector};
use frontend::exit::Refusal;
use frontend::flags::quote;
use frontend::render::without_controls;
use serde::Serialize;

pub(crate) use self::text::announcement;
use self::trace::Row;
use crate::args::{DATA, OUTPUT, Settings};
use crate::check::Checker;
use crate::commands::cannot;
use crate::explore::{Example, Explored};
use crate::record::Recorded;
use crate::remedy::{AddedSync, Remedy};

/// What the checks have found.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) explored: Explored,
    /// The first kinds of failure.
    pub(crate) kinds: Vec<Finding>,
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
    /// How often the check ran, including the runs that shrink failures and verify syncs.
    checks: usize,
    failures: Vec<Failure>,
    notes: Vec<String>,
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
                complete: is_complete && recorded.recording.uncertain_ops() == 0,
            },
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
            let _ = writeln!(ops, "{number} {}", without_controls(&step.description).replace('\n', r"\n"));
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
            (false, _) => format!("a sample of {states}"),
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

    /// What the check says, or else how it ended.
    fn summary(&self) -> String {
        if self.message.is_empty() {
            format!("the check printed nothing ({})", self.ending)
        } else {
            format!("{} ({})", self.message, self.ending)
        }
    }
}

/// A failure is a violation whatever else went wrong. Without one, all doubts count.
fn verdict(recorded: &Recorded, findings: &Findings, checker: &Checker<'_>) -> (Verdict, Option<String>) {
    let explored = &findings.explored;
    if let Some(finding) = findings.kinds.iter().find(|finding| finding.is_certain) {
        let complaint = &finding.example.complaint;
        let said =
            if complaint.message.is_empty() { &complaint.ending.to_string() } else { &complaint.message };
        let states = count(explored.checked, "state");
        let for_example = if explored.groups.len() > 1 { ", for example" } else { "" };
        return (
            Verdict::Invalid,
            Some(format!("the check fails in {} of {states}{for_example}: {said}", explored.failed)),
        );
    }

    let doubt = if let Some(flaw) = &recorded.flaw {
        flaw.clone()
    } else if checker.is_interrupted() {
        "interrupted".to_owned()
    } else if let Some(Finding { example, .. }) = findings.kinds.first() {
        if example.complaint.is_undecided {
            format!("the check gave no answer ({}); see --check-timeout", example.complaint.ending)
        } else {
            "the check failed, but passed when it was repeated on the same state; if checks share a port or a \
             file, use --threads 1"
                .to_owned()
        }
    } else if let Some(cut) = &recorded.cut {
        format!("the program did not finish ({cut})")
    } else if !recorded.has_states() {
        format!("the program changed nothing in {DATA}; pass that folder among its arguments")
    } else {
        return (Verdict::Valid, None);
    };
    (Verdict::Unknown, Some(doubt))
}

/// What was checked, and what the flags have left out.
fn coverage(settings: &Settings, explored: &Explored) -> Coverage {
    let mut coverage = Coverage::default();
    if explored.checked == 0 {
        return coverage;
    }
    coverage.add(Fact::CRASH_POINT, explored.moments as u64);
    coverage.add(Fact::CRASH_STATE, explored.checked as u64);
    coverage.add(Fact::STATE_WITH_LOSS, explored.lossy as u64);

    if !explored.is_complete && explored.checked == explored.selected {
        coverage.leave_out("states outside of the sample (--max-states)");
    }
    if settings.rules.names == NameModel::Journal {
        coverage.leave_out("names that survive out of order (--crash-model posix)");
    }
    if settings.rules.sector == Sector::Page {
        coverage.leave_out("torn pages (--sector 512)");
    }
    coverage
}

/// What else the verdict does not cover.
fn notes(recorded: &Recorded, findings: &Findings, checker: &Checker<'_>) -> Vec<String> {
    let explored = &findings.explored;
    let mut notes = Vec::new();
    if !recorded.has_states() {
        return notes;
    }
    if explored.groups.len() > findings.kinds.len() {
        let more = count(explored.groups.len() - findings.kinds.len(), "more kind");
        notes.push(format!("not shown: {more} of failure"));
    }
    if explored.checked < explored.selected {
        let why = if checker.is_interrupted() { "the interrupt" } else { "several checks without an answer" };
        notes.push(format!(
            "not tested: {}, after {why}",
            count(explored.selected - explored.checked, "state")
        ));
    }
    if let Some(cut) = &recorded.cut {
        let ops = recorded.recording.steps.len();
        notes.push(format!("not tested: what the program does after op {ops} ({cut})"));
    }
    if recorded.was_outlived {
        notes.push(
            "not tested: what the program's other processes do after it has exited; they were killed then"
                .to_owned(),
        );
    }
    let recording = &recorded.recording;
    if recording.uncertain_ops() > 0 {
        notes.push(format!(
            "not tested: power failures before op {}, since a signal interrupted a call of `sync` or `syncfs`",
            recording.uncertain_ops()
        ));
    }
    let is_silent_until_end = recording.steps.last().is_some_and(|last| last.printed == 0);
    if !checker.reads_output() {
        notes.push(format!(
            "not tested: whether acknowledged writes survive, since the check has no {OUTPUT}"
        ));
    } else if recorded.output.is_empty() {
        notes.push(
            "not tested: whether acknowledged writes survive, since the program printed nothing".to_owned(),
        );
    } else if is_silent_until_end && recorded.output.trim_ascii().contains(&b'\n') {
        notes.push(
            "not tested: whether writes are acknowledged too early, since all output came after the last op; flush each line".to_owned(),
        );
    }
    notes
}

fn describe_remedy(remedy: &Remedy) -> Option<String> {
    let describe_sync = |sync: &AddedSync| {
        let similar = match sync.similar {
            0 => String::new(),
            similar => format!(" and {}", count(similar, "similar op")),
        };
        format!("{} after op {}{similar}", sync.description, sync.after + 1)
    };
    match remedy {
        Remedy::Syncs { syncs, is_complete, leaves_failures } => {
            let syncs: Vec<String> = syncs.iter().map(describe_sync).collect();
            let states = if *is_complete { "all states" } else { "a sample of states" };
            let rest = if *leaves_failures { "; another failure remains" } else { "" };
            Some(format!("{} (prevents this failure in {states}{rest})", syncs.join(", and ")))
        }
        Remedy::NothingLost => {
            Some("no sync helps, since a kill at this moment leaves the same files; make the change atomic".to_owned())
        }
        Remedy::NotFound => Some(
            "no added sync prevented it; recovery must detect incomplete writes, or the change must be atomic"
                .to_owned(),
        ),
        Remedy::NotSearched => None,
    }
}

fn count(number: usize, what: &str) -> String {
    frontend::flags::count(number as u64, what)
}
