//! The HTML report of a series. It shows the evidence for each finding, the coverage and a list of runs.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf, absolute};

use checker::draw::html::request_table;
use history::text::count;
use itertools::Itertools as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::finding::{GroupedFinding, file_of, runs_of};
use super::run_list::{self, ListedRun, Status};
use super::summary::Summary;
use crate::page::{coverage_card, escape, frame};
use crate::render::abridged;
use crate::words::quote;
use crate::{Folder, Synopsis, Verdict};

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
    let mut body = format!("<p class=\"sentence\">{}.</p>\n", escape(&summary.counts()));
    for finding in summary.findings() {
        let synopsis = finding.synopsis();
        let content = render_synopsis(&synopsis) + &describe(summary, &finding, path);
        body += &card(finding.verdict, &synopsis, &headline, &content);
    }
    if let Some(doubts) = summary.synopsis_of_doubts() {
        body += &card(Verdict::Unknown, &doubts, &headline, &render_synopsis(&doubts));
    }
    for (directory, known) in summary.seen_known_findings() {
        let seen = format!("{} ({directory}), seen in {}.", known.name, runs_of(&known.seeds));
        let _ = writeln!(body, "<p><b>Known:</b> {}</p>", text(&seen));
    }
    for note in summary.notes() {
        let _ = writeln!(body, "<p>Note: {}</p>", text(&note));
    }

    body += &coverage_card(&summary.totals().coverage);
    body += &match &summary.repeat {
        Some(repeat) => command("To repeat all runs", repeat),
        None => command("The flags of all runs, without paths", &summary.title()),
    };
    body += &all_runs(summary, path);
    body += &request_table(&summary.totals().coverage.requests().cells());
    body += &tallies(summary);
    let _ = writeln!(body, "<p class=\"foot\">{}</p>", escape(&summary.facts()));
    let title = format!("harness {}", summary.subcommand());
    frame(&abridged(&title), summary.verdict(), &headline, include_str!("page.css"), &body)
}

fn text(text: &str) -> String {
    escape(&abridged(text))
}

fn command(label: &str, command: &str) -> String {
    format!("<dl class=\"commands\"><dt>{label}</dt><dd><code>{}</code></dd></dl>\n", escape(command))
}

/// Renders a card. Its heading is omitted if it would repeat the report's `headline`.
fn card(verdict: Verdict, synopsis: &Synopsis, headline: &str, content: &str) -> String {
    let header = if abridged(&synopsis.headline) == headline {
        String::new()
    } else {
        format!(
            "<header><span class=\"badge {verdict}\">{verdict}</span><h2>{}</h2></header>\n",
            text(&synopsis.headline)
        )
    };
    format!("<section class=\"card group\">{header}{content}</section>\n")
}

fn render_synopsis(synopsis: &Synopsis) -> String {
    let mut out = String::new();
    for sentence in &synopsis.sentences {
        let _ = writeln!(out, "<p>{}</p>", text(sentence));
    }
    if !synopsis.figure.is_empty() {
        let _ = writeln!(out, "<pre>{}</pre>", synopsis.figure.lines().map(text).join("\n"));
    }
    if let Some(hint) = &synopsis.hint {
        let _ = writeln!(out, "<p><b>Hint:</b> {}</p>", text(hint));
    }
    out
}

/// Renders a finding's reduced case, links to its files, and the command that repeats it.
fn describe(summary: &Summary, finding: &GroupedFinding<'_>, page: &Path) -> String {
    let example = finding.example();
    let mut out = String::new();
    if !example.steps.is_empty() {
        let steps = example.steps.iter().map(|step| text(step)).join("<li>");
        let _ = writeln!(out, "<h3>Steps of the reduced case</h3>\n<ol><li>{steps}</ol>");
    }
    if let Some(reduction) = finding.reduction() {
        let _ = writeln!(out, "<p>{}</p>", text(&reduction));
    }

    let run = if example.minimized { "Report of the reduced run" } else { "Report of the run" };
    let reports = [(run, finding.run_report()), ("Bug report", finding.bug_report())];
    let files = OTHER_FILES.map(|name| (name, file_of(example, name)));
    let links = reports.into_iter().chain(files).filter_map(|(label, file)| link(label, &file?, page));
    let _ = writeln!(out, "<p class=\"links\">{}</p>", links.format(" "));
    out += &command("To repeat it", &example.repeat);

    let mut seen = format!("Seen in {}.", runs_of(&finding.group.seeds));
    if summary.subcommand() == "search" && finding.verdict == Verdict::Invalid {
        let _ = write!(seen, " To skip this finding: --ignore {}", quote(finding.signature));
    }
    let _ = writeln!(out, "<p class=\"facts\">{}</p>", text(&seen));
    out
}

fn all_runs(summary: &Summary, page: &Path) -> String {
    // Also look for reports in the findings' examples, because a simulated run only gets a directory later,
    // when it is reduced.
    let of_examples: BTreeMap<u64, PathBuf> = summary
        .findings()
        .filter_map(|finding| Some((finding.example().seed, file_of(finding.example(), Folder::PAGE)?)))
        .collect();
    let link_of = |run: &ListedRun| {
        let own = run.folder.as_ref().and_then(|folder| link("report", &folder.join(Folder::PAGE), page));
        own.or_else(|| link("report", of_examples.get(&run.seed)?, page))
    };
    let runs = run_list::select(&summary.listed_runs, |run| link_of(run).is_some());
    if runs.is_empty() {
        return String::new();
    }

    let mut out = "<h2>Runs</h2>\n".to_owned();
    let omitted = summary.totals().runs.saturating_sub(runs.len() as u64);
    if omitted > 0 {
        let omitted = count(omitted, "run");
        let _ = writeln!(out, "<p class=\"facts\">This list omits {omitted} without a report.</p>");
    }
    let has_workloads = runs.iter().any(|run| run.workload.is_some());
    let workload_cell = |tag: &str, name: &str| {
        if has_workloads { format!("<{tag} class=\"workload\">{}", text(name)) } else { String::new() }
    };
    let _ = writeln!(
        out,
        "<div class=\"card runs\"><table>\n<tr><th>Seed<th>Verdict<th>Finding{}<th>Faults that took effect<th>",
        workload_cell("th", "Workload")
    );
    for run in runs {
        let class = match run.status {
            Status::Invalid | Status::Valid => run.status.word(),
            Status::Unknown | Status::Known | Status::Inconclusive | Status::Passed => "unknown",
        };
        let faults = run.faults.iter().flatten().map(|(kind, times)| format!("{times} × {kind}")).join(", ");
        let _ = writeln!(
            out,
            "<tr><td>{}<td class=\"{class}\">{}<td>{}{}<td>{}<td>{}",
            run.seed,
            run.status.word(),
            text(&run.findings),
            workload_cell("td", run.workload.as_deref().unwrap_or_default()),
            text(&faults),
            link_of(run).unwrap_or_default()
        );
    }
    out + "</table></div>\n"
}

/// The tables that say in how many runs each fault and situation occurred.
fn tallies(summary: &Summary) -> String {
    let mut out = "<div class=\"coverage\">\n".to_owned();
    for table in summary.tables() {
        out.push_str("<section class=\"card\"><table>\n");
        for (number, cells) in table.iter().enumerate() {
            let cell = if number == 0 { "<th>" } else { "<td>" };
            let _ = writeln!(out, "<tr>{cell}{}", cells.iter().map(|text| escape(text)).join(cell));
        }
        out.push_str("</table></section>\n");
    }
    out + "</div>\n"
}

/// Renders a link from the report at `page` to `file`, or returns `None` if the file doesn't exist. `label`
/// is not escaped.
fn link(label: &str, file: &Path, page: &Path) -> Option<String> {
    Some(format!("<a href=\"{}\">{label}</a>", address(file, page)?))
}

/// Returns the URL of `file` relative to the report at `page`, so that both can be moved together.
fn address(file: &Path, page: &Path) -> Option<String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');
    let file = file.canonicalize().ok()?;
    let folder = absolute(page).ok()?.parent()?.canonicalize().ok()?;
    let common = file.iter().zip(&folder).take_while(|(one, other)| one == other).count();
    let way: PathBuf =
        folder.iter().skip(common).map(|_| "..".as_ref()).chain(file.iter().skip(common)).collect();
    Some(percent_encode(way.as_os_str().as_encoded_bytes(), RESERVED).to_string())
}
