//! The output of `harness check`: text and JSON.

use std::collections::BTreeMap;
use std::path::PathBuf;

use checker::{By, Synopsis, Verdict, Why, Witness};
use history::text::count;
use history::{Format, Reading};
use report::TerminalSummary;
use report::render::Lines;
use serde_json::{Value, json};
use transactions::Level;

use super::found::Findings;
use crate::run_summary::explain_problems;
use crate::source::OriginalRun;

/// The internal name of the general search engine, which is used when no faster algorithm applies. The text
/// output describes it instead of printing this name.
const SEARCH: &str = "frontier";

/// The result for one file.
pub(super) struct Checked {
    pub(super) found: Findings,
    pub(super) format: Format,
    pub(super) format_name: String,
    pub(super) reading: Reading,
    pub(super) model: &'static str,
    /// The isolation level that was checked, if the history has transactions.
    pub(super) level: Option<Level>,
    /// The HTML report, if one was written.
    pub(super) page: Option<PathBuf>,
    /// The run that recorded the history, if there is one.
    pub(super) run: Option<OriginalRun>,
}

impl Checked {
    /// Returns the verdict. For a run directory, the run's own findings count too.
    pub(super) fn verdict(&self) -> report::RunVerdict {
        summary(&self.found, self.run.as_ref()).0
    }

    /// Returns the reason why the verdict is not valid.
    pub(super) fn reason(&self) -> Option<String> {
        let said = summary(&self.found, self.run.as_ref()).1;
        match (said, &self.found.verdict) {
            (Some(said), _) => Some(said.to_owned()),
            (None, Verdict::Invalid { witness }) => Some(witness.sentence.clone()),
            (None, Verdict::Unknown { .. }) => Some("the checker ran out of time or memory".to_owned()),
            (None, Verdict::Valid { .. }) => None,
        }
    }

    /// Returns the notes for the JSON output, including why the verdict is inconclusive or differs from the
    /// run's.
    fn notes(&self) -> Vec<String> {
        let run = self.run.as_ref().and_then(|run| run_note(run, self.found.effective_verdict()));
        self.found.notes.iter().chain(&self.found.unproven).cloned().chain(run).collect()
    }
}

/// Returns the overall verdict and its reason. The reason is `None` if the checker's result already explains
/// the verdict.
///
/// For a run directory, a failure outside the history, such as diverged replicas, determines the verdict
/// unless the history itself is invalid.
pub(super) fn summary<'a>(
    found: &'a Findings,
    run: Option<&'a OriginalRun>,
) -> (report::RunVerdict, Option<&'a str>) {
    let history = found.effective_verdict();
    match run {
        Some(run)
            if run.names_directory && run.has_own_verdict() && history != report::RunVerdict::Invalid =>
        {
            (run.record.verdict, run.record.reason.as_deref())
        }
        _ => (history, found.unproven.as_deref()),
    }
}

/// Returns a note if the run failed for a reason outside its history, or if its verdict differs from the
/// history's.
fn run_note(run: &OriginalRun, history: report::RunVerdict) -> Option<String> {
    let verdict = run.record.verdict;
    if !run.has_own_verdict() && verdict == history {
        return None;
    }
    let why = run.record.reason.as_ref().map_or_else(String::new, |reason| format!(": {reason}"));
    Some(format!("the run itself was {verdict}{why}; its history alone is {history}"))
}

/// The summary for one history.
pub(super) fn terminal_summary(name: &str, checked: &Checked) -> TerminalSummary {
    let verdict = checked.verdict();
    let Findings { diagnosis, unproven, notes, ops, .. } = &checked.found;
    let mut summary = TerminalSummary::new(verdict);
    let history = checked.found.effective_verdict();
    match (&checked.found.verdict, unproven) {
        _ if history != report::RunVerdict::Invalid && has_own_verdict(checked) => {
            explain_run(&mut summary, checked);
        }
        (_, Some(why)) => {
            let mut synopsis = Synopsis::new("the history proves too little");
            synopsis.add_sentence(why);
            summary.finding(verdict, &synopsis);
        }
        (Verdict::Invalid { witness }, None) => match diagnosis {
            Some(diagnosis) => {
                summary.finding(verdict, &diagnosis.synopsis());
                diagnosis.synopses().skip(1).for_each(|other| summary.also(other));
            }
            None => summary.finding(verdict, &Synopsis::from_witness(witness)),
        },
        (Verdict::Unknown { why }, None) => {
            let (limit, flag) =
                if *why == Why::OutOfTime { ("time", "--time-limit") } else { ("memory", "--max-memory") };
            summary.section(verdict, format_args!("the checker ran out of {limit}"));
            summary.field(
                "hint",
                format_args!("raise {flag}, or record a history with fewer concurrent operations"),
            );
        }
        (Verdict::Valid { .. }, None) => {
            summary.section(verdict, format_args!("no violation in {}", count(ops, "operation")));
        }
    }
    summary.field("history", source(name, checked));
    let of_run = checked.run.as_ref().and_then(|run| run_note(run, history));
    for note in notes.iter().chain(of_run.iter().filter(|_| !has_own_verdict(checked))) {
        summary.field("note", note);
    }
    if let Some(page) = &checked.page {
        summary.path("report", page);
    }
    summary
}

/// True if the user named a run directory, and that run failed for a reason outside its history.
fn has_own_verdict(checked: &Checked) -> bool {
    checked.run.as_ref().is_some_and(|run| run.names_directory && run.has_own_verdict())
}

fn explain_run(summary: &mut TerminalSummary, checked: &Checked) {
    let verdict = checked.verdict();
    // Explain the run's problems in detail only if its record has a directory. Interrupted runs and reduced
    // simulations have none, and get a one-line reason.
    if let Some(record) =
        checked.run.as_ref().map(|run| &run.record).filter(|record| record.directory.is_some())
    {
        explain_problems(record, summary);
    } else {
        let mut synopsis = Synopsis::new(format!("the run itself was {verdict}"));
        synopsis.add_sentence(&checked.reason().unwrap_or_default());
        summary.finding(verdict, &synopsis);
    }
    summary.sentence(format_args!("The history alone is {}.", checked.found.effective_verdict()));
}

/// Returns a line with the history's name, length and format, and the model that it was checked against.
fn source(name: &str, checked: &Checked) -> String {
    let torn = if checked.found.torn { ", the last one incomplete" } else { "" };
    // Mention `--semantics` if it differs from the format's default, because it changes what the verdict
    // means.
    let reading = if checked.reading == checked.format.reading() {
        String::new()
    } else {
        format!(" read as {}", checked.reading.name())
    };
    let level = checked.level.map_or_else(String::new, |level| format!(" ({level})"));
    let lines = count(checked.found.lines, "line");
    format!("{name}, {lines} of {}{reading}{torn}, checked as {}{level}", checked.format_name, checked.model)
}

/// The details that `--verbose` prints before the summary.
pub(super) fn details(checked: &Checked) -> String {
    let Findings { verdict, ops, took, lag, .. } = &checked.found;
    let mut out = Lines::default();
    out.add(format_args!("checked {} in {:.1} ms", count(ops, "operation"), took.as_secs_f64() * 1e3));
    if let Some(lag) = lag {
        out.add(format_args!(
            "checked line by line; a line waited {:.1?} for its verdict (p99), {:.1?} at most",
            lag.p99(),
            lag.longest()
        ));
    }
    for (By { engine, since }, keys) in engines(verdict) {
        let keys = if keys > 1 { format!(" ({keys} keys)") } else { String::new() };
        if engine == SEARCH {
            out.add(format_args!("checked by a search of all possible orders{keys}"));
        } else {
            out.add(format_args!("checked by {engine}{keys}, since {since}"));
        }
    }
    if let Verdict::Invalid { witness } = verdict {
        if is_drawn_later(&checked.found, witness) {
            out.add_evidence_without_diagram("first contradiction: ", witness);
        } else {
            out.add_evidence("first contradiction: ", verdict);
        }
    }
    // Print the remaining anomalies in full, because the summary gives each only one line.
    for other in checked.found.diagnosis.iter().flat_map(|diagnosis| diagnosis.synopses().skip(1)) {
        out.add(format_args!("{}: {}", other.headline, other.sentences.join(" ")));
        other.figure.lines().for_each(|line| out.add(format_args!("  {line}")));
    }
    out.to_string()
}

/// True if the diagram of an anomaly already shows the ops of the first contradiction. It may show other ops
/// instead, such as a lost write that came after a stale read, or have too few rows for all of them.
fn is_drawn_later(found: &Findings, witness: &Witness) -> bool {
    // The summary has no diagram if the history proves too little.
    if found.unproven.is_some() {
        return false;
    }
    let is_reduced = witness.ops.iter().any(|op| op.needed);
    let ops: Vec<u64> =
        witness.ops.iter().filter(|op| op.needed || !is_reduced).map(|op| op.invoked).collect();
    let has_enough_rows = |synopsis: &Synopsis| synopsis.figure.lines().count() >= ops.len();
    let Some(diagnosis) = &found.diagnosis else { return has_enough_rows(&Synopsis::from_witness(witness)) };
    let mut anomalies = diagnosis.synopses().zip(diagnosis.op_indexes());
    anomalies.any(|(synopsis, drawn)| has_enough_rows(synopsis) && ops.iter().all(|op| drawn.contains(op)))
}

/// Returns the checker algorithms that produced the verdict, each with the number of keys that it checked.
fn engines(verdict: &Verdict) -> BTreeMap<By, usize> {
    let mut engines = BTreeMap::new();
    match verdict {
        Verdict::Valid { linearization: Some(orders) } => {
            orders.keys.iter().for_each(|order| *engines.entry(order.by.clone()).or_default() += 1);
        }
        Verdict::Invalid { witness } => {
            engines.insert(witness.by.clone(), 1);
        }
        Verdict::Valid { linearization: None } | Verdict::Unknown { .. } => {}
    }
    engines
}

/// Returns the `--json` object for one checked history.
pub(super) fn object(name: &str, checked: &Checked) -> Value {
    let engines = engines(&checked.found.verdict).into_iter();
    let engines: Vec<Value> = engines
        .map(|(By { engine, since }, keys)| json!({ "engine": engine, "reason": since, "keys": keys }))
        .collect();
    let Findings { verdict, ops, lines, torn, took, lag, .. } = &checked.found;
    let mut object = json!({
        "file": name,
        "format": checked.format_name,
        "semantics": checked.reading.name(),
        "model": checked.model,
        "checked_by": engines,
        "ops": ops,
        "lines": lines,
        "torn": torn,
        "notes": checked.notes(),
        "seconds": took.as_secs_f64(),
    });
    if let Some(diagnosis) = &checked.found.diagnosis {
        object["diagnosis"] = json!(diagnosis);
        object["synopsis"] = json!(diagnosis.synopsis());
        object["findings"] = json!(diagnosis.reports());
    }
    if let Verdict::Unknown { .. } = verdict {
        object["verified"] = json!(checked.found.verified);
    }
    if let Some(level) = checked.level {
        object["isolation"] = json!(level.to_string());
    }
    if let Some(lag) = lag {
        object["lag_p99_ms"] = json!(lag.p99().as_secs_f64() * 1e3);
        object["lag_max_ms"] = json!(lag.longest().as_secs_f64() * 1e3);
    }
    if let (Some(object), Ok(Value::Object(verdict))) =
        (object.as_object_mut(), serde_json::to_value(verdict))
    {
        object.extend(verdict);
        if let Some(reason) = &checked.found.unproven {
            object.insert("verdict".to_owned(), checked.found.effective_verdict().word().into());
            object.insert("reason".to_owned(), reason.as_str().into());
        }
        if let Some(run) = &checked.run {
            object.insert("verdict".to_owned(), checked.verdict().word().into());
            object.insert("history".to_owned(), checked.found.effective_verdict().word().into());
            object.insert(
                "run".to_owned(),
                json!({ "verdict": run.record.verdict, "reason": run.record.reason }),
            );
        }
    }
    object
}
