//! The HTML report: one file without scripts, in which all strings from the user are escaped.
//!
//! The first screen has the headline, the fix, and the few ops that explain the first failure.

use history::text::count;
use itertools::Itertools as _;
use maud::{Html, html};
use report::RunVerdict;
use report::page::{coverage_card, frame, plain_line};
use report::render::abridged;
use report::words::truncate;

use super::Report;
use super::failure::FailureReport;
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
        let hint = self.synopsis.hint.as_ref().map(|hint| format!("{}.", capitalized(hint)));
        let sentences = self.synopsis.sentences.iter().chain(&hint).join(" ");
        let is_invalid = self.record.verdict == RunVerdict::Invalid;
        let content = html! {
            p.sentence { (line(&sentences)) }
            (self.fix_card())
            @for (place, failure) in self.distinct_failures().into_iter().enumerate() {
                // The first failure of an invalid run needs no heading, because the top of the report already
                // describes it.
                @if place > 0 || !is_invalid {
                    h2 { "Failure " (failure.number) ": " (line(&failure.title)) }
                    p.facts { (line(&failure.explanation)) }
                }
                (self.failure_card(failure))
            }

            (self.figures())
            @if !is_invalid { (coverage_card(&self.record.coverage)) }
            section.remarks {
                @for note in &self.notes { p { (line(&capitalized(&note.to_string()))) "." } }
            }
            @if self.failures.is_empty() && !self.trace.is_empty() {
                h2 { "What the program did" }
                div.card { (table(&self.trace)) }
            }
            h2 { "Commands" }
            dl.commands {
                dt { "Repeat the run" }
                dd { code { (plain_line(&self.record.commands.repeat)) } }
            }
            p.foot { a href="ops.txt" { "ops.txt" } " lists all operations." }
        };

        let title = format!("Power failures: {}", truncate(&self.program, MAX_HEADLINE));
        let headline = capitalized(&truncate(&self.synopsis.headline, MAX_HEADLINE));
        frame(&title, Some(self.record.verdict), &headline, include_str!("page.css"), &content)
    }

    /// Renders the list of fsyncs to add, and the advice for the failures that have no suggested fsyncs.
    fn fix_card(&self) -> Html {
        let failures = self.distinct_failures();
        let mut paragraphs = Vec::new();
        for advice in failures.iter().filter_map(|failure| failure.advice()).unique() {
            let concerned = failures.iter().filter(|failure| failure.advice() == Some(advice));
            paragraphs.push(if concerned.clone().count() == failures.len() {
                capitalized(advice)
            } else {
                format!("Failure {}: {advice}", concerned.map(|failure| failure.number).join(" and "))
            });
        }
        if self.fix.is_none() && paragraphs.is_empty() {
            return Html::default();
        }
        html! {
            section.card.fix {
                h2 { "How to fix it" }
                @if let Some(fix) = &self.fix {
                    p { (line(&capitalized(&fix.heading))) "." }
                    ol { @for call in &fix.calls { li { (line(call)) } } }
                }
                @for paragraph in &paragraphs { p { (line(paragraph)) "." } }
            }
        }
    }

    fn failure_card(&self, failure: &FailureReport) -> Html {
        html! {
            div.card.failure {
                div {
                    (table(&failure.trace.rows(MAX_ROWS)))
                    @if failure.trace.len() > MAX_ROWS {
                        details {
                            summary { "More operations" }
                            (table(&failure.trace.rows(MAX_FULL_ROWS)))
                        }
                    }
                }
                div.details {
                    h3 { "Lost in the power failure" }
                    @for lost in failure.lost.iter().take(MAX_LOST) { pre { (line(lost)) } }
                    @if failure.lost.is_empty() { p { "Nothing." } }
                    @if failure.lost.len() > MAX_LOST { p { "results.json lists the rest." } }
                    (check_output(failure))
                    @for duplicate in self.duplicates_of(failure) { (check_output(duplicate)) }
                    h3 { "Check these files again" }
                    dl.commands {
                        dd {
                            code {
                                @for (number, command) in failure.check_again.lines().enumerate() {
                                    @if number > 0 { br; }
                                    (plain_line(command))
                                }
                            }
                        }
                    }
                }
            }
        }
    }

    /// Renders the card with the run's statistics: failed states, recorded ops and the crash model.
    fn figures(&self) -> Html {
        let (mood, failed) = match (self.record.verdict, self.states.failed) {
            (RunVerdict::Valid, _) => ("good", "None".to_owned()),
            (_, 0) => ("", "None".to_owned()),
            (RunVerdict::Invalid, failed) => ("bad", failed.to_string()),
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
        html! {
            section.card.answers {
                @for (mood, label, value, detail) in figures {
                    div class=(mood) { h2 { (label) } b { (value) } p { (detail) } }
                }
            }
        }
    }
}

fn check_output(failure: &FailureReport) -> Html {
    let output = failure.check_output.lines().map(line).join("\n");
    html! {
        h3 {
            "Output of the check (failure " (failure.number) ": " (line(&failure.ending))
            ", in " (count(failure.states, "state"))
            @if !failure.certain { ", not confirmed" }
            ")"
        }
        pre { @if output.is_empty() { "(none)" } @else { (output) } }
    }
}

fn table(rows: &[Row]) -> Html {
    html! { table.trace { @for row in rows { (table_row(row)) } } }
}

fn table_row(row: &Row) -> Html {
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
    html! { tr class=(class) { td { (label) } td { (line(&text)) } td { (remark) } } }
}

fn line(text: &str) -> String {
    plain_line(&abridged(text))
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}
