//! The HTML report of a run: the standard history report, plus a diagram of the messages around the
//! violation.

use std::collections::BTreeSet;

use checker::draw::html::json_script;
use checker::{Assessment, Witness};
use history::printable;
use maud::{Html, html};
use report::page::RunPage;
use serde_json::{Value, json};

use super::{Report, seconds};
use crate::driver::{Ending, Entry, PlainHistory, Record, Results};
use crate::test::Test;

/// The maximum number of journal entries (messages and log lines) in the diagram.
const MAX_DRAWN: usize = 2000;
/// The maximum number of a violation's ops on which to center the diagram.
const MAX_OPS: usize = 8;
/// The style and the script of the diagram.
const DIAGRAM: Html = Html::from_already_escaped_const(include_str!("messages.html"));

pub(super) fn page(
    test: &Test,
    record: &Record,
    history: &PlainHistory,
    results: &Results,
    report: &Report,
) -> String {
    let mut remarks: Vec<String> =
        report.figures().into_iter().map(|(name, text)| format!("{name}: {text}")).collect();
    remarks.extend(report.other_findings.iter().map(|other| format!("also invalid: {}", other.sentence)));
    remarks.extend(report.stricter.iter().map(|stricter| format!("with --strict: {}", stricter.sentence)));
    remarks.extend(report.remarks.iter().cloned());
    remarks.extend(report.record.coverage.lines());
    if let Some(first) = history.attempts.first() {
        remarks.push(format!(
            "times in this report count from the first operation; the progress lines and messages.jsonl count from the start \
             of the nodes, {:.3} s earlier",
            seconds(first.invoked.time)
        ));
    }
    let verdict = match report.witness.clone() {
        Some(witness) => checker::Verdict::Invalid { witness },
        None => checker::Verdict::Valid { linearization: None },
    };
    let title = format!("{}, seed {}", report.maelstrom_workload, report.record.seed);
    let mut assessment = Assessment::new(verdict, Vec::new());
    assessment.fates.clone_from(&results.fates);
    let shown =
        results.isolation_anomalies.iter().find(|(witness, _)| report.witness.as_deref() == Some(witness));
    assessment.isolation_anomaly = shown.map(|(_, anomaly)| anomaly.clone());

    // The remarks list the other findings, so the report opens with only the witness or the reason.
    let mut run = report.record.clone();
    run.findings.clear();
    run.doubts.clear();
    let page = RunPage::new(&run, &history.untyped(), &assessment, None, &[], None);
    let coverage = [format!("system under test: {}", test.program.path.display())];
    page.render_plain(&title, &coverage, &remarks, &diagram(test, record, results, report))
}

/// Renders the diagram of the messages around the violation.
fn diagram(test: &Test, record: &Record, results: &Results, report: &Report) -> Html {
    // If the verdict has no witness, highlight a violation of the `--strict` checks, which even a valid run
    // can have.
    let witness = report
        .witness
        .as_deref()
        .or_else(|| results.stricter.iter().find_map(|finding| finding.witness.as_deref()));
    let entries = &record.journal.entries;
    let drawn = choose(entries.len(), &centres(record, witness));
    let data = json!({
        "nodes": test.settings.nodes,
        "total": entries.len(),
        "marked": witness.map(|witness| witness.ops.iter().map(|op| op.invoked).collect::<Vec<_>>()),
        "isCutShort": record.ending != Ending::Complete,
        "entries": drawn.into_iter().map(|position| row(position, &entries[position])).collect::<Value>(),
    });
    let data = json_script("journal", data);
    html! { (data) (DIAGRAM) }
}

/// Returns the journal indexes on which to center the diagram: the last message of each op in the violation.
/// Without a violation, uses the start of the run, or its end if it ended early.
fn centres(record: &Record, witness: Option<&Witness>) -> Vec<usize> {
    let entries = &record.journal.entries;
    let ops = witness.into_iter().flat_map(|witness| witness.ops.iter().rev().take(MAX_OPS));
    let last_of = |index| {
        entries.iter().rposition(|entry| matches!(entry, Entry::Message(sent) if sent.op == Some(index)))
    };
    let centres: Vec<usize> = ops.filter_map(|op| last_of(op.invoked)).collect();
    match record.ending {
        _ if !centres.is_empty() => centres,
        Ending::Complete => vec![0],
        _ => vec![entries.len()],
    }
}

/// Returns the journal indexes to draw: about `MAX_DRAWN` indexes in `0..count`, as close to `centres` as
/// possible.
fn choose(count: usize, centres: &[usize]) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    for distance in 0.. {
        if chosen.len() >= count.min(MAX_DRAWN) {
            break;
        }
        let around =
            centres.iter().flat_map(|centre| [centre.checked_sub(distance), Some(centre + distance)]);
        chosen.extend(around.flatten().filter(|position| *position < count));
    }
    chosen
}

fn row(position: usize, entry: &Entry) -> Value {
    let mut row = json!(entry);
    for field in ["type", "body", "text"] {
        if let Some(Value::String(text)) = row.get_mut(field) {
            *text = printable(text).into_owned();
        }
    }
    row["position"] = position.into();
    row
}
