//! Renders the HTML report of a run from its history and its record.
//!
//! `harness run` and `harness check RUN --html` both use this module and the same record, so their reports
//! agree.

use std::path::Path;
use std::time::Duration;

use checker::draw::html::Totals;
use checker::{Assessment, Diagnosis};
use history::{History, Pairing, Plain, Untyped};
use itertools::Itertools as _;
use maud::{Html, html};
use report::page::{LogLine, RunPage, log_section, request_table};
use report::{Coverage, Kind, RunRecord, RunVerdict, SavedEngine, Source};
use workload::application::Ruling;

use super::{Observed, Program, RealRun, Sent, Untested};
use crate::cluster::plan::Plan;
use crate::directory::{RealRunDirectory, RunSetup};
use crate::error::Error;
use crate::logs::{self, Focus};

/// A history, and the results of checking it.
#[derive(Clone, Copy)]
pub struct CheckedHistory<'a> {
    /// The operations and faults.
    pub history: &'a History<Untyped<'a>, ()>,
    /// Statistics for the whole history, if `history` has only some of its keys.
    pub totals: Option<&'a Totals>,
    /// The result of the checker.
    pub assessment: &'a Assessment,
    /// The anomalies, if the history is invalid.
    pub diagnosis: Option<&'a Diagnosis>,
    /// The checkers' observations besides the verdict.
    pub remarks: &'a [String],
}

/// Renders the report of the run in `directory`, after its history was checked again. `verdict` and `reason`
/// are the results of that check, and replace those of the `record`.
///
/// The report has the title `fallback_title` unless the directory has the results of a real run.
pub fn html_of_stored_run(
    mut record: RealRun,
    directory: &Path,
    fallback_title: &str,
    checked: CheckedHistory<'_>,
    verdict: RunVerdict,
    reason: Option<&str>,
) -> String {
    drop_outdated_findings(&mut record, verdict, checked.assessment);
    record.verdict = verdict;
    record.reason = reason.map(str::to_owned);
    if let Some(title) = stored_title(&record) {
        return render(&record, &title, directory, checked);
    }

    // The run was simulated or interrupted. Its findings may describe another history, such as the one
    // before a reduction, so show only the new results.
    record.findings.clear();
    record.doubts.clear();
    let observed = &record.details;
    let page = page(&record, checked.history, checked.assessment, checked.totals);
    let coverage = coverage_lines(observed, record.coverage.lines());
    let excerpt = logs::excerpt(directory, checked.diagnosis.and_then(Focus::of_contradiction), &[]);
    let notes = [&observed.logs.lines(), checked.remarks].concat();
    let content = html! {
        (page.opening(&coverage))
        (log_section(&excerpt, &checked.assessment.names))
        (page.operations())
        (sent_requests(&observed.sent))
        (page.closing(&coverage, &notes))
    };
    page.render(fallback_title, &content, &Html::default())
}

/// Returns the title of a stored run, or `None` unless it is a real run that has finished.
fn stored_title(record: &RealRun) -> Option<String> {
    let setup = RunSetup::read(record.directory.as_ref()?).ok()?;
    Some(title(&record.details.program, &setup.workload?, &setup.nemesis?, setup.seed?))
}

/// Writes the report of a run that has just ended, if the disk has room for it.
pub(super) fn write(
    record: &RealRun,
    history: &History<Untyped<'_>, ()>,
    assessment: &Assessment,
    totals: Option<&Totals>,
    plan: &Plan,
    directory: &RealRunDirectory,
) {
    let observed = &record.details;
    let title = title_of(&observed.program, plan);
    let diagnosis = observed.full_diagnosis.as_ref();
    let remarks = observed.checks.iter().flat_map(|check| &check.remarks).cloned().collect_vec();
    let checked = CheckedHistory { history, totals, assessment, diagnosis, remarks: &remarks };
    let html = render(record, &title, directory.path(), checked);
    directory.write_optional(report::RunDirectory::PAGE, html.as_bytes());
}

/// Writes a report if this error is a crash during the first startup. Such a run has no history.
pub(crate) fn write_for_startup_crash(error: &Error, plan: &Plan) -> Result<(), Error> {
    let Some((finding, directory)) = error.finding(&plan.layout).zip(error.run_directory()) else {
        return Ok(());
    };
    let program = Program { system: plan.system.spec().name.clone(), ..Program::default() };
    let title = title_of(&program, plan);
    let record = RunRecord::new(SavedEngine::Run, plan.seed, finding.verdict());
    let mut record = record.with_details(Observed { program, ..Observed::default() });
    record.add_finding(finding);

    let history = Pairing::<Plain, _>::default().finish();
    let assessment = Assessment::new(checker::Verdict::Valid { linearization: None }, Vec::new());
    let coverage = coverage_lines(&record.details, Vec::new());
    let page = page(&record, &history.untyped(), &assessment, None);
    let html = page.render_plain(&title, &coverage, &[], &Html::default());
    RealRunDirectory::open(directory)?.write_optional(report::RunDirectory::PAGE, html.as_bytes());
    Ok(())
}

fn title_of(program: &Program, plan: &Plan) -> String {
    title(program, plan.workload.name(), &plan.faults.to_string(), plan.seed)
}

fn title(Program { system, path, .. }: &Program, workload: &str, faults: &str, seed: u64) -> String {
    // Add the system file's name to the title. A system without a `name` key is named after its directory,
    // which may contain several system files.
    let file = path.as_deref().filter(|path| path.extension() == Some("toml".as_ref()));
    let file = file.and_then(Path::file_name).filter(|name| *name != "system.toml");
    let file = file.map_or_default(|name| format!(" ({})", name.display()));
    format!("{system}{file}, {workload}, faults: {faults}, seed {seed}")
}

/// Drops the stored findings that a recheck of the history didn't confirm, for example because it used a
/// different isolation level.
fn drop_outdated_findings(record: &mut RealRun, verdict: RunVerdict, assessment: &Assessment) {
    if verdict != record.verdict {
        record.findings.clear();
        record.doubts.clear();
    }
    let stored = record.details.witness().map(|witness| &witness.sentence);
    if matches!(&assessment.verdict, checker::Verdict::Invalid { witness } if Some(&witness.sentence) != stored)
    {
        record.findings.retain(|finding| finding.kind != Kind::History);
    }
    // Drop history findings without a synopsis, which earlier releases wrote. The report then uses the new
    // diagnosis, which explains the violation better.
    record.findings.retain(|finding| finding.synopsis.is_some() || finding.kind != Kind::History);
}

/// Renders the report of a real run.
fn render(record: &RealRun, title: &str, directory: &Path, checked: CheckedHistory<'_>) -> String {
    let CheckedHistory { history, totals, assessment, diagnosis, remarks } = checked;
    let observed = &record.details;
    let page = page(record, history, assessment, totals);
    let coverage = coverage_lines(observed, counts_of_coverage(&record.coverage));
    let content = html! {
        (page.opening(&coverage))
        (log_section(&log_excerpt(record, directory, diagnosis), &assessment.names))
        (page.operations())
        (request_table(&observed.requests.cells()))
        (sent_requests(&observed.sent))
        (page.closing(&coverage, &notes(record, remarks)))
    };
    page.render(title, &content, &Html::default())
}

fn page<'a>(
    record: &'a RealRun,
    history: &History<Untyped<'_>, ()>,
    assessment: &'a Assessment,
    totals: Option<&Totals>,
) -> RunPage<'a, Observed> {
    let Observed { leadership, leaders, .. } = &record.details;
    let leaders = leaders.iter().map(|change| (Duration::from_nanos(change.at.0), change.leader.to_string()));
    RunPage::new(record, history, assessment, Some(leadership), &leaders.collect_vec(), totals)
}

/// Reads the log lines around the main finding.
fn log_excerpt(record: &RealRun, directory: &Path, diagnosis: Option<&Diagnosis>) -> Vec<LogLine> {
    let main = record.problems().next();
    let focus = match main {
        Some(main) if main.source != Source::Checker || diagnosis.is_none() => {
            main.at_millis.map(Duration::from_millis).map(Focus::at)
        }
        _ => diagnosis.and_then(Focus::of_contradiction),
    };
    let story = main.and_then(|main| main.story.as_ref());
    let events = story.map_or(&[][..], |story| &story.events);
    logs::excerpt(directory, focus, events)
}

/// Renders the requests that clients sent for the ops that contradict each other.
fn sent_requests(sent: &[Sent]) -> Html {
    html! {
        @if !sent.is_empty() { h2 { "Requests of these operations" } }
        @for entry in sent { h3 { (entry.op) } pre { (entry.requests.join("\n")) } }
    }
}

fn notes(record: &RealRun, remarks: &[String]) -> Vec<String> {
    // Rechecking a history repeats some of the run's notes as remarks. Drop these remarks, so that the notes
    // keep their original order.
    let observed = &record.details;
    let remarks = remarks.iter().filter(|remark| !observed.notes.contains(remark));
    let notes = remarks.chain(&observed.notes).cloned().chain(observed.logs.lines());
    notes.unique().filter(|note| !repeats_finding(record, note)).collect()
}

fn repeats_finding(record: &RealRun, note: &str) -> bool {
    let violated = record.details.invariants.iter().filter(|invariant| invariant.verdict == Ruling::Invalid);
    let mut reasons = violated.map(|invariant| &invariant.reason);
    record.problems().any(|finding| finding.sentence == note)
        || reasons.any(|reason| !record.findings.is_empty() && note.ends_with(reason))
}

/// Returns the sentences that say what was and wasn't tested: the program, `counts`, and the faults that had
/// no effect.
fn coverage_lines(observed: &Observed, counts: Vec<String>) -> Vec<String> {
    let Program { system, version, path } = &observed.program;
    let version = version.as_ref().map_or_default(|version| format!(" {version}"));
    let path = path.as_ref().map_or_default(|path| format!(" ({})", path.display()));
    let program = format!("{system}{version}{path}");

    let mut lines = Vec::new();
    if !program.is_empty() {
        lines.push(format!("system under test: {program}"));
    }
    lines.extend(counts);
    for Untested { fault, why, .. } in &observed.untested {
        lines.push(format!("requested but not tested: {fault} {why}"));
    }
    lines
}

/// Returns the lines that count faults and situations. Unlike the terminal summary, they list every kind of
/// fault.
fn counts_of_coverage(coverage: &Coverage) -> Vec<String> {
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
    lines.map(|(label, list)| format!("{label}: {list}")).chain(coverage.setbacks.lines()).collect()
}
