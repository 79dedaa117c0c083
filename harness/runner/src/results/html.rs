//! Renders the HTML report of a run from its history and its record.
//!
//! `harness run` and `harness check RUN --html` both use this module and the same record, so their reports
//! agree.

use std::path::Path;
use std::time::Duration;

use checker::draw::html::{self, FindingKind, Program, ReportedFinding, RunDetails, RunSummary};
use checker::{Assessment, Diagnosis, Verdict};
use history::{History, Pairing, Plain, Untyped};
use itertools::Itertools as _;
use report::{Coverage, Finding, Kind};
use workload::application::Ruling;

use super::{Observed, RealRun};
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::folder::{Folder, RunSetup};
use crate::logs::{self, Focus};

/// Renders the report of the run in this directory, after its history was checked again. `summary` has the
/// verdict and the remarks of that check.
///
/// Returns `None` unless the directory has the results of a real run.
pub fn html_of_stored_run(
    directory: &Path,
    history: &History<Untyped<'_>, ()>,
    assessment: &Assessment,
    diagnosis: Option<&Diagnosis>,
    summary: RunSummary,
) -> Option<String> {
    let setup = RunSetup::read(directory).ok()?;
    let mut record = Observed::read(directory).ok()?;
    drop_outdated_findings(&mut record, &summary.verdict, assessment);
    let title = title(&summary.program, &setup.workload?, &setup.nemesis?, setup.seed?);
    Some(render(&record, &title, directory, history, assessment, diagnosis, summary))
}

/// Returns the parts of a record that the checker's HTML report shows.
pub fn html_summary(record: &RealRun) -> RunSummary {
    let Observed { program, leaders, untested, checks, sent, .. } = record.details.clone();
    let leaders = leaders.into_iter().map(|change| html::Leader {
        seconds: Duration::from_nanos(change.at.0).as_secs_f64(),
        leader: change.leader.to_string(),
    });
    let untested = untested.into_iter().map(|kind| html::Untested { fault: kind.fault, why: kind.why });
    let path = program.path.map(|path| path.display().to_string());
    RunSummary {
        verdict: record.verdict.to_string(),
        reason: record.reason.clone(),
        program: Program { system: program.system, version: program.version, path },
        leaders: leaders.collect(),
        faults: record.faults.iter().map(|fault| html::RunFault { text: fault.text.clone() }).collect(),
        untested: untested.collect(),
        remarks: checks.into_iter().flat_map(|check| check.remarks).collect(),
        sent: sent.into_iter().map(|sent| html::Sent { op: sent.op, requests: sent.requests }).collect(),
        commands: record.commands.clone(),
    }
}

/// Writes the report of a run that has just ended, if the disk has room for it.
pub(super) fn write(
    record: &RealRun,
    history: &History<Untyped<'_>, ()>,
    assessment: &Assessment,
    plan: &Plan,
    folder: &Folder,
) {
    let summary = html_summary(record);
    let title = title_of(&summary.program, plan);
    let diagnosis = record.details.full_diagnosis.as_ref();
    let html = render(record, &title, folder.path(), history, assessment, diagnosis, summary);
    folder.write_optional(report::Folder::PAGE, html.as_bytes());
}

/// Writes a report if this error is a crash during the first startup. Such a run has no history.
pub(crate) fn write_for_startup_crash(error: &Error, plan: &Plan) -> Result<(), Error> {
    let Some((finding, directory)) = error.finding(&plan.layout).zip(error.run_folder()) else {
        return Ok(());
    };
    let program = Program { system: plan.system.spec().name.clone(), ..Program::default() };
    let summary = RunSummary { verdict: finding.verdict().to_string(), program, ..RunSummary::default() };
    let details = RunDetails::default()
        .with_findings(vec![ReportedFinding::new(FindingKind::Other, finding.synopsis())]);
    let history = Pairing::<Plain, _>::default().finish();
    let assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
    let html = html::report(
        &title_of(&summary.program, plan),
        &history.untyped(),
        &assessment,
        &summary,
        Some(&details),
    );
    Folder::open(directory)?.write_optional(report::Folder::PAGE, html.as_bytes());
    Ok(())
}

fn title_of(program: &Program, plan: &Plan) -> String {
    title(program, plan.workload.name(), &plan.faults.to_string(), plan.seed)
}

fn title(Program { system, path, .. }: &Program, workload: &str, faults: &str, seed: u64) -> String {
    // Add the system file's name to the title. A system without a `name` key is named after its directory,
    // which may contain several system files.
    let file = path.as_deref().map(Path::new).filter(|path| path.extension() == Some("toml".as_ref()));
    let file = file.and_then(Path::file_name).filter(|name| *name != "system.toml");
    let file = file.map_or_default(|name| format!(" ({})", name.display()));
    format!("{system}{file}, {workload}, faults: {faults}, seed {seed}")
}

/// Drops the stored findings that a recheck of the history didn't confirm, for example because it used a
/// different isolation level.
fn drop_outdated_findings(record: &mut RealRun, verdict: &str, assessment: &Assessment) {
    if verdict != record.verdict.word() {
        record.findings.clear();
        record.doubts.clear();
    }
    let stored = record.details.witness().map(|witness| &witness.sentence);
    if matches!(&assessment.verdict, Verdict::Invalid { witness } if Some(&witness.sentence) != stored) {
        record.findings.retain(|finding| finding.kind != Kind::History);
    }
    // Drop history findings without a synopsis, which earlier releases wrote. The report then uses the new
    // diagnosis, which explains the violation better.
    record.findings.retain(|finding| finding.synopsis.is_some() || finding.kind != Kind::History);
}

fn render(
    record: &RealRun,
    title: &str,
    directory: &Path,
    history: &History<Untyped<'_>, ()>,
    assessment: &Assessment,
    diagnosis: Option<&Diagnosis>,
    mut summary: RunSummary,
) -> String {
    let observed = &record.details;
    let findings = record.problems().map(|finding| reported(finding, diagnosis.is_some())).collect_vec();
    let focus = match findings.first() {
        Some(main) if main.kind != FindingKind::Contradiction => main.at.map(Focus::at),
        _ => diagnosis.and_then(Focus::of_contradiction),
    };

    // Rechecking a history repeats some of the run's notes as remarks. Drop these remarks, so that the notes
    // keep their original order.
    let remarks = summary.remarks.iter().filter(|remark| !observed.notes.contains(remark));
    let notes = remarks.chain(&observed.notes).cloned().chain(observed.logs.lines());
    summary.remarks = notes.unique().filter(|note| !repeats_finding(record, note)).collect();
    let story = record.problems().next().and_then(|main| main.story.as_ref());
    let events = story.map_or(&[][..], |story| &story.events);
    let details = RunDetails::new(coverage_lines(&record.coverage), observed.leadership.clone())
        .with_logs(logs::excerpt(directory, focus, events), Vec::new())
        .with_requests(observed.requests.cells())
        .with_findings(findings);
    html::report(title, history, assessment, &summary, Some(&details))
}

fn repeats_finding(record: &RealRun, note: &str) -> bool {
    let violated = record.details.invariants.iter().filter(|invariant| invariant.verdict == Ruling::Invalid);
    let mut reasons = violated.map(|invariant| &invariant.reason);
    record.problems().any(|finding| finding.sentence == note)
        || reasons.any(|reason| !record.findings.is_empty() && note.ends_with(reason))
}

fn reported(finding: &Finding, has_witness: bool) -> ReportedFinding {
    // Classify by signature instead of `finding.kind`, because an invalid response also has `Kind::History`
    // but has no witness to draw.
    let kind = match finding.signature.split_once(':') {
        Some(("history", _)) if has_witness => FindingKind::Contradiction,
        Some(("invariant", _)) => FindingKind::Invariant,
        _ => FindingKind::Other,
    };
    let mut reported = ReportedFinding::new(kind, finding.synopsis());
    reported.at = finding.at_millis.map(Duration::from_millis);
    reported.nodes.clone_from(&finding.nodes);
    reported.story.clone_from(&finding.story);
    reported
}

/// Returns the coverage lines for the HTML report. Unlike the terminal summary, they list every kind of
/// fault.
fn coverage_lines(coverage: &Coverage) -> Vec<String> {
    let (tested, untested): (Vec<_>, Vec<_>) = coverage.faults().partition(|(_, count)| *count > 0);
    let tested = tested.iter().map(|(kind, count)| format!("{count} × {kind}")).join(", ");
    let untested = untested.iter().map(|(kind, _)| kind).join(", ");
    let rest = coverage.without_fault_counts();
    let lines = [
        ("faults that took effect", tested),
        ("tested", rest.tried().unwrap_or_default()),
        ("fault types not tested", untested),
        ("not tested", rest.not_tried().unwrap_or_default()),
    ];
    let lines = lines.into_iter().filter(|(_, list)| !list.is_empty());
    lines.map(|(label, list)| format!("{label}: {list}")).collect()
}
