//! The HTML report of a history. It starts with the main finding and its evidence, and then shows the whole
//! run.
//!
//! The report is one file with its style, scripts and data, and loads nothing else. Its size is bounded,
//! however long the history is. The text is written here; the figures are drawn by scripts, from data in
//! JSON.
//!
//! All text from a history or a log is escaped. In the data it is JSON without `<`, and the scripts only ever
//! set text. So keys and values cannot inject markup.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use history::{History, Operation, printable_lines};
use serde_json::{Value, json};

use crate::assessment::Assessment;
use crate::evidence::draw::answers::Answers;
use crate::evidence::draw::charts::{charts, start};
use crate::evidence::draw::opening::{Opening, Outcome};
use crate::evidence::draw::text::abridged;
use crate::evidence::draw::words::{details, escaped, facts, footer, sentence};
use crate::evidence::draw::{contradiction, cycle, locks, timeline};
use crate::evidence::names::Names;
use crate::evidence::proof::INVARIANTS;

pub use crate::evidence::draw::details::{FindingKind, LogKind, LogLine, ReportedFinding, RunDetails};
pub use crate::evidence::draw::run::{Commands, Leader, Program, RunFault, RunSummary, Sent, Untested};
pub use crate::evidence::draw::totals::Totals;

const BEGINNING: &str = include_str!("assets/beginning.html");
const TEMPLATE: &str = include_str!("assets/page.html");
const STYLE: &str = include_str!("assets/page.css");
/// The maximum number of rows in the table of requests.
const MAX_REQUESTS: usize = 1_000;

/// The report's scripts: the shared helpers first, then one script per figure.
const SCRIPTS: [&str; 9] = [
    include_str!("assets/common.js"),
    include_str!("assets/contradiction.js"),
    include_str!("assets/context.js"),
    include_str!("assets/cycle.js"),
    include_str!("assets/locks.js"),
    include_str!("assets/charts.js"),
    include_str!("assets/logs.js"),
    include_str!("assets/overview.js"),
    include_str!("assets/timeline.js"),
];

/// Renders the HTML report of a history from its checker's assessment.
///
/// The verdict in `run` takes precedence over the assessment's, because a run can fail even if its history is
/// valid. The remarks also come from `run`.
pub fn report<O: Operation>(
    title: &str,
    history: &History<O, O::Ret>,
    assessment: &Assessment,
    run: &RunSummary,
    more: Option<&RunDetails>,
) -> String {
    let verdict = &assessment.verdict;
    let witness = assessment.witness();
    let word = if run.verdict.is_empty() { verdict.word() } else { &run.verdict };
    let answers = Answers::of(history, word, assessment, run, more.map(|more| &more.leadership));
    let ops = answers.totals.map_or(history.attempts.len(), |totals| totals.ops);
    let outcome = Outcome { verdict: word, reason: run.reason.as_deref(), ops };
    let findings = more.map_or(&[][..], |more| &more.findings);
    let opening = Opening::new(findings, &outcome, assessment, &answers.diagnosis);

    // Collect the data of the figures.
    let start = answers.start.unwrap_or_else(|| start(history));
    let cycle = cycle::Figure::of(assessment);
    let drawn = timeline::choose(history, witness, opening.time());
    let described = answers.diagnosis.reports().first().filter(|main| !main.witness().ops.is_empty());
    let (top_figure, lower_figures) = figures(&opening, &answers, described.is_some(), cycle.is_some());
    let mut scene = json!({
        "start": start,
        "finding": opening.mark(),
        "faults": answers.faults,
        "leaders": answers.leaders,
        "contradiction": described.map(|main| contradiction::figure(history, main, answers.names)),
        "cycle": cycle,
        "locks": locks::figure(&answers.holds, witness, answers.names),
        "charts": charts(history, &answers),
        "isApplication": history.nemesis.iter().any(|line| line.f == INVARIANTS),
        "timeline": timeline::figure(history, verdict, witness, &drawn, &answers),
        "logs": logs(more, answers.names),
    });
    make_printable(&mut scene);
    // Escape `<`, so that the embedded JSON can't close its `<script>` element or inject markup.
    let scene = scene.to_string().replace('<', r"\u003c");

    // If there is no violation, show the coverage at the top, because it tells how thorough the test was.
    let coverage = section("Coverage", &coverage(run, more));
    let has_violation = word == "invalid" || opening.time().is_some();
    let (top_coverage, lower_coverage) =
        if has_violation { (String::new(), coverage) } else { (coverage, String::new()) };

    let has_transactions = history.attempts.first().is_some_and(|op| op.op.ask().f == "txn");
    let has_lost_commits = has_transactions && answers.loss.lost > 0;
    let mut notes = notes(run, more, has_lost_commits);
    if ops > 0 && word != verdict.word() {
        notes.push(format!("the verdict on the history alone is {}", verdict.word()));
    }
    let parts = [
        ("{{sentences}}", opening.sentences()),
        ("{{top_figure}}", top_figure),
        ("{{link_to_others}}", opening.link_to_others()),
        ("{{other_findings}}", opening.other_findings()),
        ("{{top_coverage}}", top_coverage),
        ("{{answers}}", answers.html()),
        ("{{lower_figures}}", lower_figures),
        ("{{lower_coverage}}", lower_coverage),
        ("{{notes}}", section("Notes", &notes)),
        ("{{facts}}", escaped(&abridged(&facts(history, verdict, answers.totals)))),
        ("{{foot}}", escaped(&footer(history, &drawn, answers.totals))),
        ("{{witness}}", witness.map_or_else(String::new, |witness| details(witness, answers.names))),
        ("{{requests}}", more.map_or_else(String::new, |more| request_table(&more.requests))),
        ("{{faults}}", run.sent() + &run.described_faults()),
        ("{{commands}}", run.commands()),
        ("{{scene}}", scene),
        ("{{scripts}}", SCRIPTS.join("\n")),
    ];
    beginning(title, word, &opening.headline(), "") + &filled(TEMPLATE, &parts)
}

/// Returns the HTML of the figure that proves the main finding, and of the other figures. Scripts fill them
/// in.
fn figures(opening: &Opening, answers: &Answers<'_>, has_ops: bool, has_cycle: bool) -> (String, String) {
    let placeholder = |id: &str| format!("<figure id=\"{id}\" class=\"card\" hidden></figure>\n");
    // Put the cycle at the top only if the main anomaly has the checker's own witness. A missed write also
    // causes a cycle, but that cycle is only a symptom.
    let is_about_witness =
        answers.diagnosis.reports().first().is_none_or(|main| Some(main.witness()) == answers.witness);
    let top = if opening.main.kind != FindingKind::Contradiction || !has_ops {
        None
    } else if has_cycle && is_about_witness {
        Some("cycle")
    } else if answers.is_held_twice() {
        Some("locks")
    } else {
        Some("contradiction")
    };
    let lower = ["cycle", "locks"].into_iter().filter(|id| Some(*id) != top).map(placeholder).collect();
    match top {
        Some(id) => (format!("{}<noscript>{}</noscript>\n", placeholder(id), opening.text_figure()), lower),
        None => (opening.text_figure(), lower),
    }
}

/// Returns the beginning of every HTML report: the style, the verdict, and the headline inside an open
/// `<main>`.
pub fn beginning(title: &str, verdict: &str, headline: &str, more_style: &str) -> String {
    let parts = [
        ("{{title}}", escaped(title)),
        ("{{style}}", format!("{STYLE}{more_style}")),
        ("{{word}}", escaped(verdict)),
        ("{{headline}}", escaped(headline)),
    ];
    filled(BEGINNING, &parts)
}

/// Renders an HTML table with a row for each request that faults can target, showing how often each fault was
/// injected there. The first row of `cells` has the column headings. Returns an empty string if there are no
/// other rows.
pub fn request_table(cells: &[Vec<String>]) -> String {
    let Some((headings, rows)) = cells.split_first().filter(|(_, rows)| !rows.is_empty()) else {
        return String::new();
    };
    let joined =
        |row: &[String], tag: &str| row.iter().map(|cell| escaped(cell)).collect::<Vec<_>>().join(tag);
    let mut out =
        "<h2>Faults at requests</h2>\n<p class=\"facts\">The table shows how often each fault was injected. \
                   An empty cell means that the fault was not requested or not possible.</p>\n"
            .to_owned();
    let _ = writeln!(out, "<div class=\"card requests\"><table>\n<tr><th>{}", joined(headings, "<th>"));
    for row in rows.iter().take(MAX_REQUESTS) {
        let _ = writeln!(out, "<tr><td class=\"op\">{}", joined(row, "<td>"));
    }
    out.push_str("</table></div>\n");
    if rows.len() > MAX_REQUESTS {
        let _ = writeln!(
            out,
            "<p class=\"facts\">These are the first {MAX_REQUESTS} of {} requests.</p>",
            rows.len()
        );
    }
    out
}

/// Returns the lines of the logs, and the name of each node by its ID.
fn logs(more: Option<&RunDetails>, names: &Names) -> Value {
    let lines = more.map_or(&[][..], |more| &more.logs);
    let nodes = lines.iter().filter_map(|line| line.node.as_ref());
    let names: BTreeMap<_, _> = nodes.map(|node| (node, names.node(node))).collect();
    let shutdown = lines.iter().find(|line| line.node.is_none() && line.text == LogLine::SHUTDOWN);
    json!({ "lines": lines, "names": names, "shutdown": shutdown.map(|line| line.seconds) })
}

/// Returns the sentences that say what was and wasn't tested.
fn coverage(run: &RunSummary, more: Option<&RunDetails>) -> Vec<String> {
    let program = run.program.described();
    let program = (!program.is_empty()).then(|| format!("system under test: {program}"));
    let counts = more.into_iter().flat_map(|more| more.coverage.iter().cloned());
    let untested =
        run.untested.iter().map(|Untested { fault, why }| format!("requested but not tested: {fault} {why}"));
    program.into_iter().chain(counts).chain(untested).collect()
}

/// Returns the lines of the report's "Notes" section: notes about the nodes' logs, and the checkers' remarks.
fn notes(run: &RunSummary, more: Option<&RunDetails>, has_lost_commits: bool) -> Vec<String> {
    let mut notes = more.map_or_else(Vec::new, |more| more.notes.clone());
    notes.extend(run.remarks.iter().cloned());
    if has_lost_commits {
        let caveat =
            "isolation levels don't promise durability, so a level that is not refuted is not a pass";
        notes.push(caveat.to_owned());
    }
    notes
}

/// Returns a card with a paragraph for each line, or an empty string if there are no lines.
fn section(heading: &str, lines: &[String]) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let paragraphs = lines.iter().map(|line| format!("<p>{}</p>\n", escaped(&abridged(&sentence(line)))));
    format!(
        "<h2>{heading}</h2>\n<section class=\"card remarks\">\n{}</section>\n",
        paragraphs.collect::<Vec<_>>().concat()
    )
}

/// Escapes invisible and bidirectional control characters in all string values of `data`.
fn make_printable(data: &mut Value) {
    match data {
        Value::String(text) => {
            if let Cow::Owned(escaped) = printable_lines(text) {
                *text = escaped;
            }
        }
        Value::Array(all) => all.iter_mut().for_each(make_printable),
        Value::Object(fields) => fields.values_mut().for_each(make_printable),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Replaces each placeholder with its value. The inserted values are not scanned for placeholders.
fn filled(template: &str, parts: &[(&str, String)]) -> String {
    let mut out =
        String::with_capacity(template.len() + parts.iter().map(|(_, text)| text.len()).sum::<usize>());
    let mut rest = template;
    while let Some(start) = rest.find("{{") {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let part = parts.iter().find(|(name, _)| rest.starts_with(name));
        let (name, text) = part.expect("every placeholder in the template has a value");
        out.push_str(text);
        rest = &rest[name.len()..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests;
