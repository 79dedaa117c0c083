//! Prints the results of a search, as text or as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use report::exit::CliError;
use report::series::Summary;
use report::{Example, Group, Known, Output, RunVerdict, render};
use serde_json::{Value, json};

use super::calibration::Calibration;
use super::novelty::Novelty;
use super::real_time::Attempts;
use super::reduction::Reduction;

/// The reduction of each finding, by its signature.
pub(super) type Reductions = BTreeMap<String, Reduction>;

pub(super) fn print_json(
    summary: &Summary,
    reductions: &Reductions,
    attempts: &Attempts,
    calibration: Option<Calibration>,
    error: Option<&CliError>,
) -> Result<(), CliError> {
    let totals = summary.totals();
    let finding = |(signature, group): (&String, &Group)| {
        let Example { seed, kind, sentence, evidence, repeat, directory, .. } = &group.smallest;
        json!({
            "name": signature,
            "kind": kind,
            "sentence": sentence,
            "evidence": evidence,
            "runs": group.seeds.len(),
            "seed": seed,
            "repeat": repeat,
            "folder": directory.as_deref().map(Path::to_string_lossy),
            "reduction": reductions.get(signature).map(Reduction::object),
            "real_time": attempts.get(signature),
        })
    };
    let known = |(path, known): (&String, &Known)| json!({ "name": known.name, "path": path, "runs": known.seeds.len() });
    render::json(&json!({
        "verdict": summary.verdict(),
        "findings": totals.ordered_failures().map(finding).collect::<Vec<Value>>(),
        "known": totals.known.iter().map(known).collect::<Vec<Value>>(),
        "calibration": calibration.map(Calibration::to_json),
        "coverage": totals.coverage,
        "request_totals": totals.coverage.requests().totals(),
        "error": error.map(CliError::why),
        "series": summary.object(),
    }))
}

pub(super) fn print_text(
    summary: &Summary,
    novelty: &Novelty,
    attempts: &Attempts,
    output: &Output,
) -> Result<(), CliError> {
    let mut details = summary.details();
    let mut terminal = summary.terminal();
    for (signature, attempt) in attempts {
        terminal.field("note", format!("`{signature}` {attempt}"));
    }
    // Tell the user if a valid search never saw a failover. This is only a note, because a search of a system
    // that is required to fail over would be unknown instead of valid.
    if summary.verdict() == RunVerdict::Valid && summary.totals().lacks_failover() {
        terminal.field("note", "faults hit the leader, but no other node took over while they lasted");
    }
    // If the search found no bug, say when it last covered something new, so that the user can judge whether
    // it ran long enough.
    if summary.verdict() != RunVerdict::Invalid && novelty.last_new_run > 0 {
        let _ = writeln!(details, "{novelty}");
        if summary.verdict() == RunVerdict::Valid
            && let Some(hint) = novelty.hint()
        {
            terminal.field("hint", hint);
        }
    }
    output.print_summary(&details, &terminal)
}
