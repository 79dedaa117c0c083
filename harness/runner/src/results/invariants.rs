//! Turns the violated invariants of a system file into findings, and explains them.
//!
//! The explanation answers what a user asks first: when did the invariant fail, which operations came just
//! before, and did the system repair the damage?

use std::collections::BTreeMap;
use std::time::Duration;

use checker::Witness;
use history::{Attempt, History, Moment, Operation};
use itertools::Itertools as _;
use report::words::truncate;
use report::{Finding, Kind, Source, Synopsis};
use serde_json::Value;
use workload::application::{self, Ruling};

use crate::execution::invariants::{FinalState, QueryRecord};
use crate::execution::record::invariant_signature;
use crate::logs::{Growth, Output};
use crate::results::findings::Timeline;
use crate::results::story::{Explanation, Sources, outcome_and_result};
use crate::settings::layout::Layout;

/// The maximum number of operations that the summary lists for a violation.
const MAX_OPS: usize = 5;
/// Arguments, results and errors are cut after this many characters.
const MAX_VALUE: usize = 44;
/// The maximum width of a row in the table of operations. The terminal summary truncates longer rows.
const MAX_ROW: usize = 98;
/// The maximum amount of node output that a run searches for the IDs that violate invariants. It is split
/// evenly among violations and output files.
const MAX_SEARCHED_BYTES: u64 = 2 << 30;

/// The results of all invariants of a run.
pub(super) struct Invariants<'a> {
    pub(super) results: &'a [application::Finding],
    /// The observations of each invariant's query, such as when it last held, keyed by the invariant's name.
    pub(super) queries: &'a BTreeMap<String, QueryRecord>,
    /// The index of the check that evaluated `results`. Its `witness` shows only the first violation.
    pub(super) check: usize,
    pub(super) witness: &'a Witness,
    pub(super) layout: &'a Layout,
    pub(super) output: &'a [Growth],
}

impl Timeline<'_> {
    /// Returns a finding for each violated invariant of the system file.
    pub(super) fn of_invariants<O: Operation>(
        &self,
        invariants: &Invariants<'_>,
        history: &History<O, O::Ret>,
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        for violation in invariants.results.iter().filter(|result| result.verdict == Ruling::Invalid) {
            let application::Finding { name, reason, .. } = violation;
            let signature = invariant_signature(violation);
            let mut finding = Finding::new(Kind::Invariant, signature, format!("\"{name}\": {reason}"));
            finding.source = Source::Invariant;
            finding.former_signatures.push(format!("history: {}", application::NAME));

            // Collect the operations involved. The violation may refer to an operation by its invocation or
            // its completion index. For the first violation, the witness adds operations that contain the
            // values of an offending row.
            let is_first = findings.is_empty();
            let mut indexes = violation.ops.clone();
            if is_first {
                finding.check = Some(invariants.check);
                indexes.extend(invariants.witness.ops.iter().map(|op| op.invoked));
            }
            let is_named = |attempt: &&Attempt<O, O::Ret>| {
                let mut lines = [Some(attempt.invoked), attempt.completed].into_iter().flatten();
                lines.any(|line| indexes.contains(&line.index))
            };
            let named = history.attempts.iter().filter(is_named).collect_vec();
            finding.ops = named.iter().map(|attempt| attempt.invoked.index).collect();
            finding.nodes = named
                .iter()
                .filter_map(|attempt| attempt.node)
                .unique()
                .map(|node| node.to_string())
                .collect();

            let is_its_line = |line: &&history::NemesisOp| {
                application::Finding::recorded_in(line).iter().any(|one| one.name == *name)
            };
            if let Some(line) = history.nemesis.iter().find(is_its_line) {
                let at = Moment { index: line.index, time: line.time };
                self.explain_violation(&mut finding, violation, at, invariants, history);
            }
            findings.push(finding);
        }
        findings
    }

    /// Explains an invariant violation: adds its time, the preceding faults, a timeline of related events and
    /// a summary to `finding`.
    fn explain_violation<O: Operation>(
        &self,
        finding: &mut Finding,
        violation: &application::Finding,
        at: Moment,
        invariants: &Invariants<'_>,
        history: &History<O, O::Ret>,
    ) {
        let time = Duration::from_nanos(at.time);
        let query = invariants.queries.get(&violation.name);
        let mut synopsis = explain(violation, at, query);
        self.list_faults(finding, Duration::ZERO, time);

        // Prefer the copy of the violation in the query record, because the copy in the history lacks the
        // offending rows.
        let with_rows =
            query.and_then(|query| query.violations.iter().find(|one| one.anomaly == violation.anomaly));
        let explanation = self.follow_ids(with_rows.unwrap_or(violation), at, invariants, history);
        if explanation.is_none() || finding.faults.is_empty() {
            synopsis.sentences.extend(self.circumstances.describe(Duration::ZERO, time));
        }
        let mut involved = finding.ops.clone();
        if let Some(Explanation { story, sentences, names_request, ops }) = explanation {
            if names_request {
                // Put the sentence about the request that a fault hit first, and join the other details into
                // one entry. When the terminal summary is short of space, it favors the first entries.
                let details = synopsis.sentences.join(" ");
                synopsis.sentences = sentences;
                synopsis.sentences.push(details);
            } else {
                synopsis.sentences.extend(sentences);
            }
            // The hint tells the user how to find out when the violation began. Drop it if the timeline
            // includes log lines, which already show that time.
            if story.events.iter().any(|event| event.op.is_none() && event.fault_id.is_none()) {
                synopsis.hint = None;
            }
            finding.story = Some(Box::new(story));
            if involved.is_empty() {
                involved.extend(ops.into_iter().take(MAX_OPS));
            }
        }
        self.damage(finding, Duration::ZERO, time).iter().for_each(|message| synopsis.add_sentence(message));

        if !involved.is_empty() {
            let ops = history.attempts.iter().filter(|op| involved.contains(&op.invoked.index));
            synopsis.figure = self.table("Operations involved:", &ops.collect_vec());
        } else if query.is_some_and(|query| query.final_state.is_some()) {
            synopsis.figure = self.table("The last writes before the violation:", &last_writes(history, at));
        }
        finding.ops = involved;
        finding.synopsis = Some(synopsis);
    }

    fn follow_ids<O: Operation>(
        &self,
        violation: &application::Finding,
        at: Moment,
        Invariants { layout, output, results, queries, .. }: &Invariants<'_>,
        history: &History<O, O::Ret>,
    ) -> Option<Explanation> {
        // Looking for truncated secrets is slow, so only do it in lines that were cut.
        let conceal = |line: &str| {
            if line.contains('…') {
                layout.concealed_log(&layout.secrets.concealed_message(line))
            } else {
                layout.concealed_log(line)
            }
        };
        let violations = results.iter().filter(|result| result.verdict == Ruling::Invalid).count();
        let max_bytes = MAX_SEARCHED_BYTES / (violations * output.len()).max(1) as u64;
        let sources = Sources {
            specs: &layout.ops,
            roles: &layout.roles,
            names: &self.names,
            circumstances: &self.circumstances,
            faults: &self.played.faults,
            excerpts: self
                .played
                .requests
                .excerpts
                .iter()
                .map(|(hit, excerpt)| (*hit, excerpt.expose()))
                .collect(),
            output: Output { files: output, zero: self.origin, conceal: &conceal, max_bytes },
            is_capped: queries.get(&violation.name).is_some_and(QueryRecord::is_capped),
        };
        sources.explain(violation, at, history)
    }

    /// Lists the last few of these operations below a heading. Returns an empty string if there are none.
    fn table<O: Operation>(&self, heading: &str, ops: &[&Attempt<O, O::Ret>]) -> String {
        if ops.is_empty() {
            return String::new();
        }
        let client = |op: &Attempt<O, O::Ret>| {
            let at = op.node.map(|node| format!(" at {}", self.names.node(node)));
            self.names.client(op.process) + &at.unwrap_or_default()
        };
        let rows = ops.iter().tail(MAX_OPS).map(|op| (seconds(op.invoked.time), client(op), *op));
        let rows = rows.collect_vec();
        let time_width = rows.iter().map(|(time, ..)| time.len()).max().unwrap_or_default();
        let client_width = rows.iter().map(|(_, client, _)| client.chars().count()).max().unwrap_or_default();
        let width = MAX_ROW.saturating_sub(time_width + client_width + 4);
        let mut rows = rows.iter().map(|(time, client, op)| {
            format!("{time:>time_width$}  {client:client_width$}  {}", describe(op, width))
        });
        format!("{heading}\n{}", rows.join("\n"))
    }
}

/// Summarizes when an invariant failed and whether it recovered. `at` is when the violation was recorded. The
/// caller adds the table of operations.
fn explain(violation: &application::Finding, at: Moment, query: Option<&QueryRecord>) -> Synopsis {
    let application::Finding { name, reason, .. } = violation;
    let mut synopsis = Synopsis::new(format!("invariant violated: \"{name}\""));
    let time = seconds(at.time);
    let Some(QueryRecord { last_held, final_state: Some(final_state), .. }) = query else {
        synopsis.add_sentence(&format!("it failed at the end of the run ({time}): {reason}"));
        synopsis.sentences.extend(query.and_then(QueryRecord::describe_count));
        synopsis.sentences.extend(query.and_then(|query| query.trend.as_ref()?.describe()));
        if query.is_some_and(|query| query.could_be_watched) {
            let hint = "to see when it first fails, add `every = \"200ms\"` to the invariant";
            synopsis.hint = Some(hint.to_owned());
        }
        return synopsis;
    };

    let before = last_held.map_or_default(|time| format!("held at {}, and ", seconds(time.0)));
    synopsis.add_sentence(&format!("it {before}first failed at {time}: {reason}"));
    synopsis.sentences.extend(query.and_then(QueryRecord::describe_count));
    synopsis.add_sentence(match final_state {
        FinalState::Violated => "it was still violated at the end of the run",
        FinalState::Holds => "the violation was temporary: the invariant held again at the end of the run",
        FinalState::NotChecked => "it could not be checked again at the end of the run",
    });
    synopsis
}

/// Returns the last operations before this moment that may have changed the data.
fn last_writes<O: Operation>(history: &History<O, O::Ret>, before: Moment) -> Vec<&Attempt<O, O::Ret>> {
    let earlier = history.attempts.iter().filter(|op| op.invoked.index < before.index);
    earlier.filter(|op| op.op.is_write() && !op.failed()).tail(MAX_OPS).collect()
}

/// Returns, for example, `book {"seat":7} → ok {"id":3}`. Shortens the request so that the outcome fits into
/// `width`.
fn describe<O: Operation>(op: &Attempt<O, O::Ret>, width: usize) -> String {
    let invocation = op.op.invocation();
    let (outcome, result) = outcome_and_result(op);
    let shortest = if op.is_open() { "… → outcome unknown: …" } else { "… → failed: …" };
    let room = width.saturating_sub(shortest.chars().count()).max(invocation.f.len());
    let request = truncate(&format!("{}{}", invocation.f, value(&invocation.value)), room);
    format!("{request} → {}{}", cut(&outcome), value(&result))
}

/// Formats a value with a leading space. Returns an empty string for `null`, `[]` and `{}`.
fn value(value: &Value) -> String {
    match value.to_string().as_str() {
        "null" | "[]" | "{}" => String::new(),
        text => format!(" {}", cut(text)),
    }
}

/// Escapes control characters and truncates the string to `MAX_VALUE` characters.
fn cut(text: &str) -> String {
    truncate(&history::printable(text), MAX_VALUE)
}

fn seconds(nanoseconds: u64) -> String {
    format!("{:.2} s", Duration::from_nanos(nanoseconds).as_secs_f64())
}
