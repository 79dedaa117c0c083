//! The HTML report of a series. It shows the evidence for each finding, the coverage and a list of runs.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf, absolute};

use history::text::count;
use itertools::Itertools as _;
use maud::{Html, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::finding::{GroupedFinding, file_of, runs_of};
use super::run_list::{self, ListedRun, Status};
use super::summary::Summary;
use crate::page::{coverage_card, frame, plain_line, request_table};
use crate::render::abridged;
use crate::words::quote;
use crate::{RunDirectory, RunVerdict, Synopsis};

/// The files of a finding's example run that the report links to, besides its HTML report and bug report.
const OTHER_FILES: [&str; 7] = [
    "small-trace.txt",
    "replay.json",
    "case.json",
    "schedule.toml",
    "script.txt",
    "history.jsonl",
    "nodes.log",
];

/// Renders the report. Its links are relative to `path`, where it is saved.
pub(super) fn page(summary: &Summary, path: &Path) -> String {
    let headline = abridged(&summary.headline()).into_owned();
    let coverage = &summary.totals().coverage;
    let content = html! {
        p.sentence { (plain_line(&summary.counts())) "." }
        @for finding in summary.findings() {
            (card(finding.verdict, &finding.synopsis(), &headline, &describe(summary, &finding, path)))
        }
        @if let Some(doubts) = summary.synopsis_of_doubts() {
            (card(RunVerdict::Unknown, &doubts, &headline, &Html::default()))
        }
        @for (directory, known) in summary.seen_known_findings() {
            @let seen = format!("{} ({directory}), seen in {}.", known.name, runs_of(&known.seeds));
            p { b { "Known:" } " " (text(&seen)) }
        }
        @for line in coverage.setbacks.lines() { p { "Note: " (text(&line)) } }
        @for note in summary.notes() { p { "Note: " (text(&note)) } }

        (coverage_card(coverage))
        @if let Some(repeat) = &summary.repeat {
            (command("To repeat all runs", repeat))
        } @else {
            (command("The flags of all runs, without paths", &summary.title()))
        }
        (all_runs(summary, path))
        (request_table(&coverage.requests().cells()))
        (tallies(summary))
        p.foot { (plain_line(&summary.facts())) }
    };
    let title = format!("harness {}", summary.subcommand());
    frame(&abridged(&title), Some(summary.verdict()), &headline, include_str!("page.css"), &content)
}

fn text(text: &str) -> String {
    plain_line(&abridged(text))
}

fn command(label: &str, command: &str) -> Html {
    html! { dl.commands { dt { (label) } dd { code { (plain_line(command)) } } } }
}

/// Renders a card with a synopsis and further `details`. Its heading is omitted if it would repeat the
/// report's `headline`.
fn card(verdict: RunVerdict, synopsis: &Synopsis, headline: &str, details: &Html) -> Html {
    html! {
        section.card.group {
            @if abridged(&synopsis.headline) != headline {
                header {
                    span.badge.(verdict.word()) { (verdict.word()) }
                    h2 { (text(&synopsis.headline)) }
                }
            }
            @for sentence in &synopsis.sentences { p { (text(sentence)) } }
            @if !synopsis.figure.is_empty() { pre { (synopsis.figure.lines().map(text).join("\n")) } }
            @if let Some(hint) = &synopsis.hint { p { b { "Hint:" } " " (text(hint)) } }
            (details)
        }
    }
}

/// Renders a finding's reduced case, links to its files, and the command that repeats it.
fn describe(summary: &Summary, finding: &GroupedFinding<'_>, page: &Path) -> Html {
    let example = finding.example();
    let run = if example.is_reduced { "Report of the reduced run" } else { "Report of the run" };
    let reports = [(run, finding.run_report()), ("Bug report", finding.bug_report())];
    let files = OTHER_FILES.map(|name| (name, file_of(example, name)));
    let links = reports.into_iter().chain(files).filter_map(|(label, file)| link(label, &file?, page));

    let mut seen = format!("Seen in {}.", runs_of(&finding.group.seeds));
    if summary.subcommand() == "search" && finding.verdict == RunVerdict::Invalid {
        let _ = write!(seen, " To skip this finding: --ignore {}", quote(finding.signature));
    }
    html! {
        @if !example.steps.is_empty() {
            h3 { "Steps of the reduced case" }
            ol { @for step in &example.steps { li { (text(step)) } } }
        }
        @if let Some(reduction) = finding.reduction() { p { (text(&reduction)) } }
        p.links { @for link in links { (link) " " } }
        (command("To repeat it", &example.repeat))
        p.facts { (text(&seen)) }
    }
}

fn all_runs(summary: &Summary, page: &Path) -> Html {
    // Also look for reports in the findings' examples, because a simulated run only gets a directory later,
    // when it is reduced.
    let of_examples: BTreeMap<u64, PathBuf> = summary
        .findings()
        .filter_map(|finding| Some((finding.example().seed, file_of(finding.example(), RunDirectory::PAGE)?)))
        .collect();
    let link_of = |run: &ListedRun| {
        let own = run
            .directory
            .as_ref()
            .and_then(|directory| link("report", &directory.join(RunDirectory::PAGE), page));
        own.or_else(|| link("report", of_examples.get(&run.seed)?, page))
    };
    let runs = run_list::select(&summary.listed_runs, |run| link_of(run).is_some());
    if runs.is_empty() {
        return Html::default();
    }

    let omitted = summary.totals().runs.saturating_sub(runs.len() as u64);
    let has_workloads = runs.iter().any(|run| run.workload.is_some());
    html! {
        h2 { "Runs" }
        @if omitted > 0 { p.facts { "This list omits " (count(omitted, "run")) " without a report." } }
        div.card.runs {
            table {
                tr {
                    th { "Seed" }
                    th { "Verdict" }
                    th { "Finding" }
                    @if has_workloads { th.workload { "Workload" } }
                    th { "Faults that took effect" }
                    th {}
                }
                @for run in runs { (run_row(run, has_workloads, &link_of(run).unwrap_or_default())) }
            }
        }
    }
}

fn run_row(run: &ListedRun, has_workloads: bool, link: &Html) -> Html {
    let class = match run.status {
        Status::Invalid | Status::Valid => run.status.word(),
        Status::Unknown | Status::Known | Status::Inconclusive | Status::Passed => "unknown",
    };
    let faults = run.faults.iter().flatten().map(|(kind, times)| format!("{times} × {kind}")).join(", ");
    html! {
        tr {
            td { (run.seed) }
            td class=(class) { (run.status.word()) }
            td { (text(&run.findings)) }
            @if has_workloads { td.workload { (text(run.workload.as_deref().unwrap_or_default())) } }
            td { (text(&faults)) }
            td { (link) }
        }
    }
}

/// The tables that say in how many runs each fault and situation occurred.
fn tallies(summary: &Summary) -> Html {
    html! {
        div.coverage {
            @for table in summary.tables() {
                section.card {
                    table {
                        @for (number, cells) in table.iter().enumerate() {
                            tr {
                                @for cell in cells {
                                    @let cell = plain_line(cell);
                                    @if number == 0 { th { (cell) } } @else { td { (cell) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a link from the report at `page` to `file`, or returns `None` if the file doesn't exist.
fn link(label: &str, file: &Path, page: &Path) -> Option<Html> {
    let address = address(file, page)?;
    Some(html! { a href=(address) { (label) } })
}

/// Returns the URL of `file` relative to the report at `page`, so that both can be moved together.
fn address(file: &Path, page: &Path) -> Option<String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');
    let file = file.canonicalize().ok()?;
    let directory = absolute(page).ok()?.parent()?.canonicalize().ok()?;
    let common = file.iter().zip(&directory).take_while(|(one, other)| one == other).count();
    let way: PathBuf =
        directory.iter().skip(common).map(|_| "..".as_ref()).chain(file.iter().skip(common)).collect();
    Some(percent_encode(way.as_os_str().as_encoded_bytes(), RESERVED).to_string())
}
