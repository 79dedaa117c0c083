//! Renders the HTML report of a run from its history and its `results.json`.
//!
//! The run and `harness check RUN --html` both render it here, from the same stored results, so their reports agree.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use checker::draw::html::{self, FindingKind, Program, ReportedFinding, RunDetails, RunSummary};
use checker::{Assessment, Diagnosis, Leadership, Verdict};
use engine::{Coverage, Kind, Synopsis};
use history::{History, Pairing, Plain, Untyped};
use itertools::Itertools as _;
use serde::Deserialize;
use serde_json::Value;
use workload::application::{self, Ruling};

use crate::error::Error;
use crate::folder::Folder;
use crate::logs::{self, Focus, LogReport};
use crate::settings::Settings;

/// The keys of `results.json` that a [`RunSummary`] has no field for. Runs of earlier releases lack some.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredResults {
    verdict: String,
    checks: Vec<StoredCheck>,
    findings: Vec<StoredFinding>,
    doubts: Vec<StoredFinding>,
    invariants: Vec<application::Finding>,
    notes: Vec<String>,
    coverage: StoredCoverage,
    leadership: Leadership,
    logs: LogReport,
}

#[derive(Deserialize)]
struct StoredCheck {
    #[serde(default)]
    witness: Value,
}

#[derive(Deserialize)]
struct StoredFinding {
    name: String,
    kind: Kind,
    sentence: String,
    at_s: Option<f64>,
    #[serde(default)]
    nodes: Vec<String>,
    synopsis: Option<Synopsis>,
}

/// A summary shortens a long list of fault types, but the report has room for all.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredCoverage {
    faults: BTreeMap<String, u64>,
    #[serde(flatten)]
    without_faults: Coverage,
}

/// The keys of `run.json` that the title has.
#[derive(Deserialize)]
struct StoredSettings {
    workload: String,
    nemesis: String,
    seed: u64,
}

/// Renders the report of the run in this directory, after its history was checked again. `summary` has the verdict and
/// the remarks of that check.
///
/// Returns `None` unless the directory has the results of a real run.
pub fn html_of_stored_run(
    directory: &Path,
    history: &History<Untyped<'_>, ()>,
    assessment: &Assessment,
    diagnosis: Option<&Diagnosis>,
    summary: RunSummary,
) -> Option<String> {
    let read = |name| history::read_text(&directory.join(name)).ok();
    let StoredSettings { workload, nemesis, seed } = serde_json::from_str(&read("run.json")?).ok()?;
    let mut results: StoredResults = serde_json::from_str(&read(engine::Folder::RESULTS)?).ok()?;
    results.drop_outdated_findings(&summary.verdict, assessment);
    let title = title(&summary.program, &workload, &nemesis, seed);
    Some(results.render(&title, directory, history, assessment, diagnosis, summary))
}

/// Writes the report of a run that has just ended.
pub(super) fn write(
    results: &super::Results,
    history: &History<Untyped<'_>, ()>,
    assessment: &Assessment,
    settings: &Settings,
    folder: &Folder,
) -> Result<(), Error> {
    let json = serde_json::to_value(results).expect("results are JSON");
    let stored = StoredResults::deserialize(&json).expect("these keys have the same types as the results");
    let mut summary = RunSummary::deserialize(&json).expect("a summary consists of keys of the results");
    summary.remarks = results.report.checks.iter().flat_map(|check| check.remarks.clone()).collect();

    let title = title_of(&summary.program, settings);
    let html = stored.render(&title, folder.path(), history, assessment, results.diagnosis.as_ref(), summary);
    folder.write(engine::Folder::PAGE, html)
}

/// Writes a report if this error is a crash during the first startup. Such a run has no history.
pub(crate) fn write_for_startup_crash(error: &Error, system: &str, settings: &Settings) -> Result<(), Error> {
    let Some((finding, directory)) = error.finding(&settings.layout).zip(error.run_folder()) else {
        return Ok(());
    };
    let program = Program { system: system.to_owned(), ..Program::default() };
    let summary = RunSummary { verdict: finding.verdict().to_string(), program, ..RunSummary::default() };
    let details = RunDetails::default()
        .with_findings(vec![ReportedFinding::new(FindingKind::Other, finding.synopsis())]);
    let history = Pairing::<Plain, _>::default().finish();
    let assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
    let html = html::report(
        &title_of(&summary.program, settings),
        &history.untyped(),
        &assessment,
        &summary,
        Some(&details),
    );
    Folder::open(directory)?.write(engine::Folder::PAGE, html)
}

fn title_of(program: &Program, settings: &Settings) -> String {
    title(program, settings.workload.entry().name(), &settings.fault_names(), settings.plan.seed)
}

fn title(Program { system, path, .. }: &Program, workload: &str, faults: &str, seed: u64) -> String {
    // A file without the key `name` is named after its directory, which may have several system files.
    let file = path.as_deref().map(Path::new).filter(|path| path.extension() == Some("toml".as_ref()));
    let file = file.and_then(Path::file_name).filter(|name| *name != "system.toml");
    let file = file.map(|name| format!(" ({})", name.display())).unwrap_or_default();
    format!("{system}{file}, {workload}, faults: {faults}, seed {seed}")
}

impl StoredResults {
    /// Drops the findings that a new check doesn't support, for example because it used another isolation level.
    fn drop_outdated_findings(&mut self, verdict: &str, assessment: &Assessment) {
        if verdict != self.verdict {
            self.findings.clear();
            self.doubts.clear();
        }
        let stored = self.checks.iter().find_map(|check| check.witness["sentence"].as_str());
        if matches!(&assessment.verdict, Verdict::Invalid { witness } if Some(&*witness.sentence) != stored) {
            self.findings.retain(|finding| finding.kind != Kind::History);
        }
        // Earlier releases stored no synopsis. The new diagnosis explains their contradiction better.
        self.findings.retain(|finding| finding.synopsis.is_some() || finding.kind != Kind::History);
    }

    fn render(
        &self,
        title: &str,
        directory: &Path,
        history: &History<Untyped<'_>, ()>,
        assessment: &Assessment,
        diagnosis: Option<&Diagnosis>,
        mut summary: RunSummary,
    ) -> String {
        let findings =
            self.shown_findings().map(|finding| finding.reported(diagnosis.is_some())).collect_vec();
        let focus = match findings.first() {
            Some(main) if main.kind != FindingKind::Contradiction => main.at.map(Focus::at),
            _ => diagnosis.and_then(Focus::of_contradiction),
        };

        // A new check repeats some of the run's notes. They keep their place.
        let remarks = summary.remarks.iter().filter(|remark| !self.notes.contains(remark));
        let notes = remarks.chain(&self.notes).cloned().chain(self.logs.lines());
        summary.remarks = notes.unique().filter(|note| !self.repeats_finding(note)).collect();
        let details = RunDetails::new(self.coverage.lines(), self.leadership.clone())
            .with_logs(logs::excerpt(directory, focus), Vec::new())
            .with_findings(findings);
        html::report(title, history, assessment, &summary, Some(&details))
    }

    /// The doubts about an invalid run don't matter for its verdict, so they are only among the notes.
    fn shown_findings(&self) -> impl Iterator<Item = &StoredFinding> {
        let is_invalid = self.verdict == engine::Verdict::Invalid.word();
        let doubts = if is_invalid { &[][..] } else { &self.doubts };
        self.findings.iter().chain(doubts)
    }

    fn repeats_finding(&self, note: &str) -> bool {
        let violated = self.invariants.iter().filter(|invariant| invariant.verdict == Ruling::Invalid);
        let mut reasons = violated.map(|invariant| &invariant.reason);
        self.shown_findings().any(|finding| finding.sentence == note)
            || reasons.any(|reason| !self.findings.is_empty() && note.ends_with(reason))
    }
}

impl StoredFinding {
    fn reported(&self, has_witness: bool) -> ReportedFinding {
        // A response that no client can have written is a finding of the history too, but has no witness.
        let kind = match self.name.split_once(':') {
            Some(("history", _)) if has_witness => FindingKind::Contradiction,
            Some(("invariant", _)) => FindingKind::Invariant,
            _ => FindingKind::Other,
        };
        let synopsis = self.synopsis.clone();
        let synopsis = synopsis
            .unwrap_or_else(|| engine::Finding::new(self.kind, &self.name, &self.sentence).synopsis());
        let mut finding = ReportedFinding::new(kind, synopsis);
        finding.at = self.at_s.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        finding.nodes.clone_from(&self.nodes);
        finding
    }
}

impl StoredCoverage {
    fn lines(&self) -> Vec<String> {
        let (tested, untested): (Vec<_>, Vec<_>) = self.faults.iter().partition(|(_, count)| **count > 0);
        let tested = tested.iter().map(|(kind, count)| format!("{count} × {kind}")).join(", ");
        let untested = untested.iter().map(|(kind, _)| kind).join(", ");
        let lines = [
            ("faults that took effect", tested),
            ("tested", self.without_faults.tried().unwrap_or_default()),
            ("fault types not tested", untested),
            ("not tested", self.without_faults.not_tried().unwrap_or_default()),
        ];
        let lines = lines.into_iter().filter(|(_, list)| !list.is_empty());
        lines.map(|(label, list)| format!("{label}: {list}")).collect()
    }
}
