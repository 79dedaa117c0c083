//! The HTML report: one file without scripts, in which all strings from the user are escaped.
//!
//! The first screen has the headline, the fix, and the few ops that explain the first failure.

use std::fmt::Write as _;

use history::text::count;
use itertools::Itertools as _;
use report::Verdict;
use report::page::{coverage_card, escape, frame};
use report::render::abridged;
use report::words::truncate;

use super::Report;
use super::failure::Failure;
use super::trace::{Mark, Row};

/// The number of trace rows shown before the reader expands the trace. They fit on the report's first screen.
const MAX_ROWS: usize = 10;
/// The maximum number of rows in an expanded trace, not counting gap rows.
pub(super) const MAX_FULL_ROWS: usize = 100;
/// The maximum number of lost changes to list for a failure.
const MAX_LOST: usize = 20;
/// A headline is cut after this many characters, so that it can't push the trace off the first screen.
const MAX_HEADLINE: usize = 160;

impl Report {
    pub(super) fn page(&self) -> String {
        let mut out = String::new();
        let hint = self.synopsis.hint.as_ref().map(|hint| format!("{}.", capitalized(hint)));
        let sentences = self.synopsis.sentences.iter().chain(&hint).join(" ");
        let _ = writeln!(out, "<p class=\"sentence\">{}</p>", escaped(&sentences));
        out.push_str(&self.fix_card());

        for (place, failure) in self.distinct_failures().into_iter().enumerate() {
            // The first failure of an invalid run needs no heading, because the top of the report already
            // describes it.
            if place > 0 || self.record.verdict != Verdict::Invalid {
                let _ = writeln!(out, "<h2>Failure {}: {}</h2>", failure.number, escaped(&failure.title));
                let _ = writeln!(out, "<p class=\"facts\">{}</p>", escaped(&failure.explanation));
            }
            out.push_str(&self.failure_card(failure));
        }

        out.push_str(&self.figures());
        if self.record.verdict != Verdict::Invalid {
            out.push_str(&coverage_card(&self.record.coverage));
        }
        out.push_str("<section class=\"remarks\">\n");
        for note in &self.notes {
            let _ = writeln!(out, "<p>{}.</p>", escaped(&capitalized(&note.to_string())));
        }
        out.push_str("</section>\n");
        if self.failures.is_empty() && !self.trace.is_empty() {
            let trace = table(&self.trace);
            let _ = writeln!(out, "<h2>What the program did</h2>\n<div class=\"card\">{trace}</div>");
        }
        let _ = writeln!(
            out,
            "<h2>Commands</h2>\n<dl class=\"commands\"><dt>Repeat the run</dt><dd><code>{}</code></dd></dl>\n\
             <p class=\"foot\"><a href=\"ops.txt\">ops.txt</a> lists all operations.</p>",
            escape(&self.record.commands.repeat)
        );

        let title = format!("Power failures: {}", truncate(&self.program, MAX_HEADLINE));
        let headline = capitalized(&truncate(&self.synopsis.headline, MAX_HEADLINE));
        frame(&title, self.record.verdict, &headline, include_str!("page.css"), &out)
    }

    /// Returns the list of fsyncs to add, and the advice for the failures that have no suggested fsyncs.
    fn fix_card(&self) -> String {
        let mut out = String::new();
        if let Some(fix) = &self.fix {
            let items = fix.calls.iter().map(|call| format!("<li>{}</li>", escaped(call))).join("");
            let _ = writeln!(out, "<p>{}.</p><ol>{items}</ol>", escaped(&capitalized(&fix.heading)));
        }
        let failures = self.distinct_failures();
        for advice in failures.iter().filter_map(|failure| failure.advice()).unique() {
            let concerned = failures.iter().filter(|failure| failure.advice() == Some(advice));
            let text = if concerned.clone().count() == failures.len() {
                capitalized(advice)
            } else {
                format!("Failure {}: {advice}", concerned.map(|failure| failure.number).join(" and "))
            };
            let _ = writeln!(out, "<p>{}.</p>", escaped(&text));
        }
        if out.is_empty() {
            return out;
        }
        format!("<section class=\"card fix\"><h2>How to fix it</h2>\n{out}</section>\n")
    }

    fn failure_card(&self, failure: &Failure) -> String {
        let mut out =
            format!("<div class=\"card failure\">\n<div>{}\n", table(&failure.trace.rows(MAX_ROWS)));
        if failure.trace.len() > MAX_ROWS {
            let full = table(&failure.trace.rows(MAX_FULL_ROWS));
            let _ = writeln!(out, "<details><summary>More operations</summary>{full}</details>");
        }

        out.push_str("</div>\n<div class=\"details\">\n<h3>Lost in the power failure</h3>");
        for lost in failure.lost.iter().take(MAX_LOST) {
            let _ = writeln!(out, "<pre>{}</pre>", escaped(lost));
        }
        match failure.lost.len() {
            0 => out.push_str("<p>Nothing.</p>\n"),
            lost if lost > MAX_LOST => out.push_str("<p>results.json lists the rest.</p>\n"),
            _ => {}
        }
        for alike in [failure].into_iter().chain(self.duplicates_of(failure)) {
            let doubt = if alike.certain { "" } else { ", not confirmed" };
            let output = alike.check_output.lines().map(escaped).join("\n");
            let _ = writeln!(
                out,
                "<h3>Output of the check (failure {}: {}, in {}{doubt})</h3><pre>{}</pre>",
                alike.number,
                escaped(&alike.ending),
                count(alike.states, "state"),
                if output.is_empty() { "(none)" } else { &output }
            );
        }
        let _ = writeln!(
            out,
            "<h3>Check these files again</h3><dl class=\"commands\"><dd><code>{}</code></dd></dl>\n</div>\n</div>",
            failure.check_again.lines().map(escape).join("<br>")
        );
        out
    }

    /// Renders the card with the run's statistics: failed states, recorded ops and the crash model.
    fn figures(&self) -> String {
        let (mood, failed) = match (self.record.verdict, self.states.failed) {
            (Verdict::Valid, _) => ("good", "None".to_owned()),
            (_, 0) => ("", "None".to_owned()),
            (Verdict::Invalid, failed) => ("bad", failed.to_string()),
            (_, failed) => ("warning", failed.to_string()),
        };
        let figures = [
            (mood, "States that fail the check", failed, format!("Checked {}.", self.states.describe())),
            (
                "",
                "Recorded",
                count(self.ops, "file operation"),
                format!("With {}.", count(self.syncs, "sync")),
            ),
            ("", "Crash model", self.crash_model.to_owned(), format!("With {}-byte sectors.", self.sector)),
        ];
        let mut out = "<section class=\"card answers\">\n".to_owned();
        for (mood, label, value, detail) in figures {
            let _ =
                writeln!(out, "<div class=\"{mood}\"><h2>{label}</h2><b>{value}</b><p>{detail}</p></div>");
        }
        out + "</section>\n"
    }
}

fn table(rows: &[Row]) -> String {
    let mut out = "<table class=\"trace\">\n".to_owned();
    for row in rows {
        let (class, text, remark) = match row {
            Row::Ops { description, mark, .. } => {
                let (class, remark) = match mark {
                    Mark::None => ("kept", ""),
                    Mark::Sync => ("sync", ""),
                    Mark::Lost => ("lost", "lost"),
                    Mark::Torn => ("lost", "partly lost"),
                    Mark::Unfinished => ("lost", "starts the change"),
                };
                (class, description.clone(), remark)
            }
            Row::Gap(ops) => ("gap", format!("… {}", count(*ops, "op")), ""),
            Row::Printed(line) => ("printed", line.clone(), "printed"),
            Row::MissingSync(target) => ("missing", format!("fsync {target}"), "missing"),
            Row::PowerFailure(None) => ("power", "The power fails".to_owned(), ""),
            Row::PowerFailure(Some(next)) => ("power", format!("The power fails before {next}"), ""),
        };
        let label = if let Row::Ops { numbers, .. } = row { format!("op {numbers}") } else { String::new() };
        let text = escaped(&text);
        let _ = writeln!(out, "<tr class=\"{class}\"><td>{label}</td><td>{text}</td><td>{remark}</td></tr>");
    }
    out + "</table>"
}

fn escaped(text: &str) -> String {
    escape(&abridged(text))
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}
