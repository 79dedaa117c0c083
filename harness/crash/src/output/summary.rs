//! The terminal output: a summary with one failure and the fsyncs to add, and the details for `--verbose`.

use history::printable;
use history::text::{count, table};
use itertools::Itertools as _;
use report::render::Lines;
use report::words::quote;
use report::{RunDirectory, RunVerdict, TerminalSummary};

use super::Report;
use super::failure::FailureReport;
use super::trace::{Mark, Row};

/// The target number of summary rows for the trace and the list of fsyncs together.
const SHARED_ROWS: usize = 7;
const MIN_TRACE_ROWS: usize = 4;
const MAX_TRACE_ROWS: usize = 6;
/// How many rows of each trace `--verbose` prints.
const MAX_VERBOSE_ROWS: usize = 20;

impl Report {
    pub(crate) fn summary(&self) -> TerminalSummary {
        let mut summary = TerminalSummary::new(self.record.verdict);
        summary.section(self.record.verdict, &self.synopsis.headline);
        if !self.synopsis.sentences.is_empty() {
            summary.sentence(self.synopsis.sentences.join(" "));
        }
        if let Some(hint) = &self.synopsis.hint {
            summary.field("hint", hint);
        }
        if self.record.verdict == RunVerdict::Invalid {
            self.add_failures(&mut summary);
        } else {
            for note in &self.notes {
                summary.field(note.label, &note.text);
            }
            summary.coverage(&self.record.coverage);
        }
        summary.file_of_run("report", &self.directory, RunDirectory::PAGE);
        summary.command("repeat", &self.record.commands.repeat);
        summary
    }

    fn add_failures(&self, summary: &mut TerminalSummary) {
        let failures = self.distinct_failures();
        let (first, others) = failures.split_first().expect("an invalid run has a failure");
        let calls = self.fix.as_ref().map_or(0, |fix| fix.calls.len());
        let trace_rows = SHARED_ROWS.saturating_sub(calls).clamp(MIN_TRACE_ROWS, MAX_TRACE_ROWS);
        summary.figure(&draw(&first.trace.compact_rows(trace_rows)).join("\n"));

        if let Some(advice) = first.advice() {
            summary.field("fix", advice);
        }
        if !others.is_empty() {
            let label = count(others.len(), "other failure");
            summary.field(&label, others.iter().map(|failure| &failure.title).join("; "));
        }
        if let Some(fix) = &self.fix {
            summary.field("fix", &fix.heading);
            summary.figure(&fix.calls.iter().map(|call| format!("  {}", printable(call))).join("\n"));
        }
    }

    /// Returns what `--verbose` prints before the summary.
    pub(crate) fn details(&self) -> String {
        let mut out = Lines::default();
        out.add(format_args!("program: {}", self.program));
        out.add(format_args!("seed: {}", self.record.seed));
        out.add(format_args!("crash model: {}, with {}-byte sectors", self.crash_model, self.sector));
        let operations = count(self.ops, "file operation");
        let syncs = count(self.syncs, "sync");
        out.add(format_args!("recorded {operations} with {syncs}; checked {}", self.states.describe()));
        for failure in self.distinct_failures() {
            out.add("");
            self.add_details(&mut out, failure);
        }
        // Print the notes here only for an invalid run. For other verdicts, the summary includes them.
        if self.record.verdict == RunVerdict::Invalid {
            self.notes.iter().for_each(|note| out.add(note));
        }
        out.to_string()
    }

    fn add_details(&self, out: &mut Lines, failure: &FailureReport) {
        let doubt = if failure.certain { "" } else { ", not confirmed" };
        for alike in [failure].into_iter().chain(self.duplicates_of(failure)) {
            let states = count(alike.states, "state");
            out.add(format_args!("failure {}, in {states}{doubt}: {}", alike.number, alike.title));
        }
        for line in draw(&failure.trace.rows(MAX_VERBOSE_ROWS)) {
            out.add(format_args!("  {line}"));
        }
        for lost in &failure.lost {
            out.add(format_args!("  lost: {lost}"));
        }
        if let Some(advice) = failure.advice() {
            out.add(format_args!("  fix: {advice}"));
        }
        out.add(format_args!("  files: {}", quote(&failure.directory.join("data").to_string_lossy())));
    }
}

/// Returns one line for each row. An arrow marks the cause of the failure.
fn draw(rows: &[Row]) -> Vec<String> {
    let rows = rows.iter().map(cells).map(|(is_cause, label, text)| {
        let arrow = if is_cause { '→' } else { ' ' };
        [format!("{arrow} {label}"), text]
    });
    table(rows, &[])
}

/// Returns whether the row is a cause of the failure, its label, and its text.
fn cells(row: &Row) -> (bool, String, String) {
    let text = match row {
        Row::Ops { numbers, description, mark } => {
            let (is_cause, prefix) = match mark {
                Mark::None | Mark::Sync => (false, ""),
                Mark::Lost => (true, "LOST: "),
                Mark::Torn => (true, "PARTLY LOST: "),
                Mark::Unfinished => (true, ""),
            };
            return (is_cause, format!("op {numbers}"), format!("{prefix}{description}"));
        }
        Row::Gap(ops) => format!("… {}", count(*ops, "op")),
        Row::Printed(line) => format!("the program prints: {line}"),
        Row::MissingSync(target) => format!("MISSING: fsync {target}"),
        Row::PowerFailure(None) => "POWER FAILURE".to_owned(),
        Row::PowerFailure(Some(next)) => format!("POWER FAILURE before {next}"),
    };
    (false, String::new(), text)
}
