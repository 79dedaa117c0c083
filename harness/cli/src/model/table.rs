//! The output of `harness model`: one row for each search, and the counterexample.

use std::fmt::Write as _;
use std::time::Duration;

use model::{Figures, Step};
use serde_json::{Value, json};

use super::{Searched, per_second, to_f64};

pub(super) const HEADING: &str =
    "profile                   states    generated  depth  seconds   states/s     MiB\n";

/// Formats a number with thousands separators, as in `1,234,567`.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn mebibytes(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "?".to_owned(), |bytes| grouped(bytes >> 20))
}

fn rounded(value: f64) -> String {
    format!("{value:.0}").parse().map_or_else(|_| "?".to_owned(), grouped)
}

/// Formats one profile's search statistics as a table row under `HEADING`.
pub(super) fn row(searched: &Searched) -> String {
    let Figures { unique, generated, depth, .. } = searched.figures;
    let speed = per_second(searched.figures, searched.took);
    format!(
        "{:<20} {:>11} {:>12} {depth:>6} {:>8.1} {:>10} {:>7}\n",
        searched.profile,
        grouped(unique),
        grouped(generated),
        searched.took.as_secs_f64(),
        rounded(speed),
        mebibytes(searched.bytes),
    )
}

/// The totals below the table.
pub(super) fn total(searched: &[Searched]) -> String {
    let unique: u64 = searched.iter().map(|row| row.figures.unique).sum();
    let took: Duration = searched.iter().map(|row| row.took).sum();
    let kept = searched.iter().filter(|row| row.stale_kept).count();
    let kept = if kept == 0 {
        String::new()
    } else {
        "stale messages were kept, since the nodes react to them\n".to_owned()
    };
    format!("{kept}states: {} in {:.1} s\n", grouped(unique), took.as_secs_f64())
}

/// The status line of a running search.
pub(super) fn progress(profile: &str, figures: Figures, took: Duration) -> String {
    let Figures { unique, depth, .. } = figures;
    let speed = rounded(per_second(figures, took));
    format!("{profile}: {} states, {depth} steps deep, {speed} states/s", grouped(unique))
}

/// Returns one profile's verdict and search statistics as JSON.
pub(super) fn object(searched: &Searched) -> Value {
    let Figures { unique, generated, depth, .. } = searched.figures;
    json!({
        "name": searched.profile,
        "description": searched.description,
        "verdict": searched.result.verdict,
        "states": unique,
        "generated": generated,
        "depth": depth,
        "seconds": searched.took.as_secs_f64(),
        "states_per_second": to_f64(unique) / searched.took.as_secs_f64().max(1e-9),
        "bytes": searched.bytes,
        "stale_messages_removed": searched.stale_removed,
    })
}

/// A violation, and a shortest path to it.
pub(super) struct Counterexample {
    pub(super) profile: &'static str,
    pub(super) property: &'static str,
    pub(super) message: String,
    pub(super) initial_nodes: Vec<String>,
    pub(super) steps: Vec<Step>,
    pub(super) script: String,
}

impl Counterexample {
    /// The violated property, and how it is violated.
    pub(super) fn summary(&self) -> String {
        format!("{}: {}", self.property, self.message)
    }

    pub(super) fn object(&self) -> Value {
        let step = |step: &Step| json!({ "command": step.command, "effects": step.effects });
        json!({
            "profile": self.profile,
            "property": self.property,
            "message": self.message,
            "initial_nodes": self.initial_nodes,
            "steps": self.steps.iter().map(step).collect::<Vec<_>>(),
            "script": self.script,
        })
    }

    /// The steps that lead to the violation.
    pub(super) fn path(&self) -> String {
        let mut text = "\ncounterexample:\n".to_owned();
        for node in &self.initial_nodes {
            let _ = writeln!(text, "     {node}");
        }
        for (number, step) in (1..).zip(&self.steps) {
            let _ = writeln!(text, "{number:3}. {}", step.command.replace('\n', "\n     "));
            for line in &step.effects {
                let _ = writeln!(text, "       {line}");
            }
        }
        text + "\n"
    }

    pub(super) fn script_text(&self) -> String {
        let lines: Vec<&str> = self.script.lines().filter(|line| !line.is_empty()).collect();
        format!("the same path as a script:\n{}\n", lines.join("\n"))
    }
}
