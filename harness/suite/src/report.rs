//! The results of a suite in the simulator, as text and as JSON.

use std::fmt::Write as _;
use std::time::Duration;

use frontend::flags::{count, program};
use runner::report::figures::median;
use serde_json::{Value, json};
use sim::NotShrunk;
use sim::bug_search::{Found, SearchResult, Visibility};

use super::shrunk::{self, ShrunkCase};
use super::simulated;
use super::simulator::{Control, Mutant, Outcome, Row};
use super::summary::Tally;

/// The maximum length of a finding's description in the table, in characters.
const MAX_SENTENCE_LENGTH: usize = 72;

/// The result of a search, in a few words.
pub(super) fn describe_result(result: &SearchResult) -> String {
    let after = count(result.runs, "run");
    match &result.found {
        Some(found) => format!("found ({}) after {after}", found.kind),
        None if result.stopped => format!("stopped after {after}"),
        None => format!("not found in {after}"),
    }
}

/// Formats the results table, with a row for each bug.
pub(super) fn table(outcome: &Outcome) -> String {
    let mut out = String::new();
    if !outcome.rows.is_empty() {
        let _ = writeln!(
            out,
            "{:4} {:25} {:10} {:>6} {:>6} {:>10} {:>8}  finding",
            "", "bug", "found by", "seed", "runs", "virtual s", "real s"
        );
    }
    for row in &outcome.rows {
        let _ = writeln!(out, "{}", line(row));
    }
    if outcome.search.all {
        for (Mutant { number, name, .. }, why) in &outcome.search.undetectable {
            let _ = writeln!(out, "{:4} {name:25} not searched for, because {why}", number.unwrap_or(""));
        }
    }
    out + &shrunk_summary(outcome)
}

/// Returns the text for `--verbose`.
pub(super) fn details(outcome: &Outcome) -> String {
    let mut out = String::new();
    if let (Some(took), Some(lasted)) = (median_seconds(outcome), median_virtual_seconds(outcome)) {
        let _ = writeln!(out, "median search: {took:.2} s on one core, {lasted:.0} virtual s");
    }
    for row in &outcome.rows {
        let _ = match &row.result.found {
            Some(found) => writeln!(out, "repeat {}: {}", row.bug.name, repeat_command(found, outcome)),
            None => {
                writeln!(out, "search longer for {}: {}", row.bug.name, for_longer(row.bug.name, outcome))
            }
        };
    }
    let Control { swept, took, .. } = &outcome.control;
    let lasted = swept.virtual_time().as_secs_f64();
    let _ = writeln!(
        out,
        "control: {lasted:.0} virtual s in {:.1} s; digest {:016x}",
        took.as_secs_f64(),
        swept.digest
    );
    out
}

pub(super) fn tally(outcome: &Outcome) -> Tally {
    let Control { swept, false_alarm, .. } = &outcome.control;
    let missed = outcome.rows.iter().find(|row| row.result.found.is_none());
    let command = match false_alarm {
        Some(found) => Some(repeat_command(found, outcome)),
        None => missed.map(|row| for_longer(row.bug.name, outcome)),
    };
    Tally {
        verdict: outcome.verdict(),
        found: outcome.found().count(),
        searched: outcome.rows.len(),
        control: (swept.table.runs > 0).then(|| count(swept.table.runs, "run")),
        false_alarm: false_alarm.as_ref().map(|found| format!("seed {}: {}", found.seed, found.sentence)),
        doubts: outcome.unknown_reasons(),
        command,
    }
}

fn line(Row { bug, result, took, .. }: &Row) -> String {
    let number = bug.number.unwrap_or("");
    let (kind, seed, sentence) = match &result.found {
        Some(found) => (found.kind.to_string(), found.seed.to_string(), shortened(&found.sentence)),
        None => ("not found".to_owned(), String::new(), String::new()),
    };
    let lasted = result.virtual_time().as_secs_f64();
    let row = format!(
        "{number:4} {:25} {kind:10} {seed:>6} {:>6} {lasted:>10.0} {:>8.2}  {sentence}",
        bug.name,
        result.runs,
        took.as_secs_f64()
    );
    row.trim_end().to_owned()
}

/// Formats the reduction results: how many failures were reduced to a small case, and the size of each case.
fn shrunk_summary(outcome: &Outcome) -> String {
    let tried: Vec<(&str, &Result<ShrunkCase, NotShrunk>)> =
        outcome.rows.iter().filter_map(|row| Some((row.bug.name, row.shrunk.as_ref()?))).collect();
    if tried.is_empty() {
        return String::new();
    }
    let is_small = |shrunk: &Result<ShrunkCase, NotShrunk>| shrunk.as_ref().is_ok_and(ShrunkCase::is_small);
    let enough = tried.iter().filter(|(_, shrunk)| is_small(shrunk)).count();
    let mut out = format!(
        "reduced: {enough} of {} to at most {} and {}\n",
        tried.len(),
        count(shrunk::OPS as u64, "op"),
        count(shrunk::FAULTS as u64, "fault")
    );
    for (bug, shrunk) in tried {
        let describe_result = shrunk.as_ref().map_or_else(NotShrunk::to_string, ShrunkCase::text);
        let _ = writeln!(out, "{bug} reduced: {describe_result}");
    }
    out
}

/// Returns the command that reproduces a failure. For a black-box failure, the command reruns the search,
/// because `harness sim` would also apply the white-box checks.
fn repeat_command(found: &Found, outcome: &Outcome) -> String {
    if let (Visibility::BlackBox, Some(bug)) = (outcome.search.visibility, found.plan.bug_names().first()) {
        return format!(
            "{} suite {} --method {} --only {bug} --control 0{}",
            program(),
            outcome.search.suite,
            outcome.method().name(),
            outcome.out
        );
    }
    simulated::command(&found.plan, None, simulated::only(found.seed)) + &outcome.out
}

/// Returns the command that searches for one bug with twice the budget.
fn for_longer(bug: &str, outcome: &Outcome) -> String {
    let Outcome { search, out, .. } = outcome;
    let method = outcome.method().name();
    format!(
        "{} suite {} --method {method} --only {bug} --budget {}{out}",
        program(),
        search.suite,
        2 * search.budget.as_secs().max(1)
    )
}

/// Truncates a sentence to `MAX_SENTENCE_LENGTH` characters.
pub(super) fn shortened(sentence: &str) -> String {
    if sentence.chars().count() <= MAX_SENTENCE_LENGTH {
        return sentence.to_owned();
    }
    let first: String = sentence.chars().take(MAX_SENTENCE_LENGTH - 1).collect();
    format!("{}…", first.trim_end())
}

fn median_seconds(outcome: &Outcome) -> Option<f64> {
    median(outcome.found().map(|(row, _)| row.took.as_secs_f64()).collect())
}

fn median_virtual_seconds(outcome: &Outcome) -> Option<f64> {
    median(outcome.found().map(|(row, _)| row.result.virtual_time().as_secs_f64()).collect())
}

/// Returns the results as JSON. Renamed keys also appear under their old names, for compatibility.
pub(super) fn object(outcome: &Outcome) -> Value {
    let bugs: Vec<Value> = outcome.rows.iter().map(|row| object_of(row, outcome)).collect();
    let undetectable: Vec<Value> = outcome
        .search
        .undetectable
        .iter()
        .map(|(bug, why)| json!({ "number": bug.number, "bug": bug.name, "why": why }))
        .collect();
    let Control { swept, false_alarm, took } = &outcome.control;
    json!({
        "suite": outcome.search.suite,
        "method": outcome.method().name(),
        "world": outcome.method().file_name(),
        "bugs": bugs,
        "undetectable": undetectable,
        "not_in_this_world": undetectable,
        "bugs_found": outcome.found().count(),
        "killed": outcome.found().count(),
        "bugs_searched": outcome.rows.len(),
        "hunted": outcome.rows.len(),
        "median_seconds": median_seconds(outcome),
        "median_virtual_seconds": median_virtual_seconds(outcome),
        "control": {
            "runs": swept.table.runs,
            "lives": swept.table.runs,
            "virtual_seconds": swept.virtual_time().as_secs_f64(),
            "seconds": took.as_secs_f64(),
            "digest": format!("{:016x}", swept.digest),
            "unknowns": swept.without_verdict,
            "stopped": swept.stopped,
            "bad": false_alarm.as_ref().map(|found| find(found, outcome)),
        },
        "doubts": outcome.unknown_reasons(),
        "verdict": outcome.verdict(),
    })
}

fn object_of(Row { bug, result, took, shrunk }: &Row, outcome: &Outcome) -> Value {
    let shrunk = shrunk.as_ref().map(|shrunk| match shrunk {
        Ok(ShrunkCase { ops, faults, repeats }) => {
            json!({ "ops": ops, "faults": faults, "repeats": repeats })
        }
        Err(why) => json!({ "why_not": why.to_string() }),
    });
    let mut object = json!({
        "number": bug.number,
        "bug": bug.name,
        "description": bug.description,
        "story": bug.description,
        "expected": bug.expected,
        "found": result.found.as_ref().map(|found| find(found, outcome)),
        "runs": result.runs,
        "lives": result.runs,
        "virtual_seconds": result.virtual_time().as_secs_f64(),
        "seconds": rounded(*took),
        "stopped": result.stopped,
    });
    if let Some(shrunk) = shrunk {
        object["shrunk"] = shrunk.clone();
        object["small"] = shrunk;
    }
    object
}

fn find(found: &Found, outcome: &Outcome) -> Value {
    json!({
        "as": found.kind.to_string(),
        "sentence": found.sentence,
        "seed": found.seed,
        "workload": found.plan.workload.as_str(),
        "nodes": found.plan.nodes,
        "repeat": repeat_command(found, outcome),
    })
}

pub(super) fn rounded(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_sentences_are_cut_at_a_character() {
        assert_eq!(shortened("short"), "short");
        let long = shortened(&"é".repeat(200));
        assert_eq!(long.chars().count(), MAX_SENTENCE_LENGTH);
        assert!(long.ends_with('…'));
    }
}
