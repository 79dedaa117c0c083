//! Shows a history as a page for a browser: what was lost, the faults, and which ops contradict each other.
//!
//! The page is one file with its style, scripts and data, and loads nothing else. Its size is bounded, however
//! long the history is. The text is written here; the figures are drawn by scripts, from data in JSON.
//!
//! All text from a history or a log is escaped. In the data it is JSON without `<`, and the scripts only ever set
//! text. So keys and values cannot inject markup.

use std::borrow::Cow;

use history::{History, Operation, printable_lines};
use serde_json::{Value, json};

use crate::assessment::{Assessment, Fates};
use crate::evidence::diagnosis::Diagnosis;
use crate::evidence::draw::answers::Answers;
use crate::evidence::draw::charts::{charts, start};
use crate::evidence::draw::text::abridged;
use crate::evidence::draw::words::{capitalized, details, escaped, facts, footer, sentence};
use crate::evidence::draw::{cycle, locks, timeline};
use crate::released;
use crate::verdict::Verdict;

pub use crate::evidence::draw::details::{LogKind, LogLine, RunDetails};
pub use crate::evidence::draw::run::{Commands, Leader, Program, RunFault, RunSummary, Sent, Untested};
pub use crate::evidence::draw::totals::Totals;

const BEGINNING: &str = include_str!("assets/beginning.html");
const TEMPLATE: &str = include_str!("assets/page.html");
const STYLE: &str = include_str!("assets/page.css");

/// The script that all figures use, and then one for each figure.
const SCRIPTS: [&str; 7] = [
    include_str!("assets/common.js"),
    include_str!("assets/cycle.js"),
    include_str!("assets/locks.js"),
    include_str!("assets/charts.js"),
    include_str!("assets/logs.js"),
    include_str!("assets/overview.js"),
    include_str!("assets/timeline.js"),
];

/// Makes the page of a history and its verdict.
pub fn page<O: Operation>(title: &str, history: &History<O, O::Ret>, verdict: &Verdict) -> String {
    run_page(title, history, verdict, &RunSummary::default())
}

/// Makes the page of a run. Its verdict may be stricter than that on its history.
pub fn run_page<O: Operation>(
    title: &str,
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    run: &RunSummary,
) -> String {
    run_page_with_fates(title, history, verdict, run, None)
}

/// The same, with what the checker has found out about the writes.
pub fn run_page_with_fates<O: Operation>(
    title: &str,
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    run: &RunSummary,
    fates: Option<&Fates>,
) -> String {
    run_page_with_details(title, history, verdict, run, fates, None)
}

/// The same, with the coverage, the leaders and the logs of a real run.
pub fn run_page_with_details<O: Operation>(
    title: &str,
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    run: &RunSummary,
    fates: Option<&Fates>,
    more: Option<&RunDetails>,
) -> String {
    let mut assessment = Assessment::new(verdict.clone(), Vec::new());
    assessment.fates = fates.cloned();
    assessment.isolation_anomaly = assessment.witness().and_then(released::isolation_anomaly);
    report(title, history, &assessment, run, more)
}

/// Renders the HTML report of a history from everything that its checker has found. Only this function can draw a cycle
/// of transactions. The remarks come from `run`, not from the assessment.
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
    let start = answers.start.unwrap_or_else(|| start(history));
    let cycle = cycle::Figure::of(assessment);
    let drawn = timeline::choose(history, witness);

    let mut scene = json!({
        "start": start,
        "faults": answers.faults,
        "leaders": answers.leaders,
        "cycle": cycle,
        "locks": locks::figure(&answers.holds, witness),
        "charts": charts(history, &answers),
        "timeline": timeline::figure(history, verdict, witness, &drawn, &answers, start),
        "logs": logs(more, &answers.diagnosis),
    });
    make_printable(&mut scene);
    // Without `<`, the data cannot begin any markup.
    let scene = scene.to_string().replace('<', r"\u003c");

    // A graph says it better than the sentence, which then becomes its caption.
    let reason = escaped(&abridged(&reason(verdict, run)));
    let reason = if cycle.is_some() {
        format!("<figure id=\"cycle\" class=\"card\"><figcaption>{reason}</figcaption></figure>")
    } else {
        format!("<p class=\"sentence\">{reason}</p>")
    };
    let has_transactions = history.attempts.first().is_some_and(|op| op.op.ask().f == "txn");
    let has_lost_commits = has_transactions && answers.loss.lost > 0;
    let parts = [
        ("{{reason}}", reason),
        ("{{answers}}", answers.html()),
        ("{{explanation}}", answers.explanation()),
        ("{{remarks}}", remarks(verdict, run, more, has_lost_commits)),
        ("{{facts}}", escaped(&abridged(&facts(history, verdict, answers.totals)))),
        ("{{below}}", witness.map_or_else(String::new, details)),
        ("{{faults}}", run.sent() + &run.described_faults()),
        ("{{commands}}", run.commands()),
        ("{{foot}}", escaped(&footer(history, witness, &drawn.ops, answers.totals))),
        ("{{scene}}", scene),
        ("{{scripts}}", SCRIPTS.join("\n")),
    ];
    beginning(title, word, &answers.headline(cycle.as_ref()), "") + &filled(TEMPLATE, &parts)
}

/// How every page of the harness begins: its style, the verdict, and the headline inside an open `<main>`.
#[doc(hidden)]
pub fn beginning(title: &str, verdict: &str, headline: &str, more_style: &str) -> String {
    let parts = [
        ("{{title}}", escaped(title)),
        ("{{style}}", format!("{STYLE}{more_style}")),
        ("{{word}}", escaped(verdict)),
        ("{{headline}}", escaped(headline)),
    ];
    filled(BEGINNING, &parts)
}

/// The reason of the run's verdict; without one, that of the verdict on the history.
fn reason(verdict: &Verdict, run: &RunSummary) -> String {
    match &run.reason {
        Some(reason) if !matches!(verdict, Verdict::Invalid { .. }) => capitalized(reason),
        _ => sentence(verdict),
    }
}

/// The lines of the logs, and the times of the contradiction among them.
fn logs(more: Option<&RunDetails>, diagnosis: &Diagnosis) -> Value {
    let text = format!(
        "the contradiction{}",
        diagnosis.anomaly().map_or_else(String::new, |name| format!(": {name}"))
    );
    let period = diagnosis
        .period()
        .map(|(from, to)| json!({ "from_s": from.as_secs_f64(), "to_s": to.as_secs_f64(), "text": text }));
    json!({ "lines": more.map_or(&[][..], |more| &more.logs), "period": period })
}

/// The coverage, what the logs and the checkers remark, the verdict on the history if it differs, faults without effect,
/// and the program.
fn remarks(verdict: &Verdict, run: &RunSummary, more: Option<&RunDetails>, has_lost_commits: bool) -> String {
    let of_run = more.into_iter().flat_map(|more| more.coverage.iter().chain(&more.notes));
    let mut lines: Vec<String> = of_run.map(|line| capitalized(line)).collect();
    lines.extend(run.remarks.iter().map(|remark| capitalized(remark)));
    if has_lost_commits {
        let caveat =
            "No isolation level promises that commits survive, so a level that is not refuted is not a pass.";
        lines.push(caveat.to_owned());
    }
    if !run.verdict.is_empty() && run.verdict != verdict.word() {
        lines.push(format!("The verdict on the history alone is {}.", verdict.word()));
    }
    lines.extend(run.untested.iter().map(|Untested { fault, why }| format!("Not tested: {fault} {why}.")));
    let program = run.program.described();
    if !program.is_empty() {
        lines.push(format!("Tested: {program}"));
    }
    lines.iter().fold(String::new(), |out, line| out + "<p>" + &escaped(&abridged(line)) + "</p>\n")
}

/// Escapes characters that are invisible or change the direction of text, in all texts of the data.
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

/// Replaces each placeholder by its text. Texts that are filled in are not searched for placeholders.
fn filled(template: &str, parts: &[(&str, String)]) -> String {
    let mut out =
        String::with_capacity(template.len() + parts.iter().map(|(_, text)| text.len()).sum::<usize>());
    let mut rest = template;
    while let Some(start) = rest.find("{{") {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let part = parts.iter().find(|(name, _)| rest.starts_with(name));
        let (name, text) = part.expect("every part of the template has a name");
        out.push_str(text);
        rest = &rest[name.len()..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests;
