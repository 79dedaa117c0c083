//! HTML reports. Each is one self-contained file with the verdict at the top.
//!
//! [`RunPage`] renders the report of a run from its record and its history. Other reports put their own
//! content in a [`frame`].

mod logs;
mod run;
#[cfg(test)]
mod tests;

use checker::draw::html::Document;
use itertools::Itertools as _;
use maud::{Html, html};

pub use self::logs::{LogKind, LogLine, log_section};
pub use self::run::RunPage;
use crate::overwrite::PAGE;
use crate::{Coverage, RunVerdict};

/// The style that all reports need in addition to the style of the checker's figures.
const STYLE: &str = include_str!("assets/page.css");
/// The maximum number of rows in the table of requests.
const MAX_REQUESTS: usize = 1_000;

/// Renders a complete HTML report. `style` is additional CSS. A document such as a list of runs has no
/// `verdict`.
pub fn frame(
    title: &str,
    verdict: Option<RunVerdict>,
    headline: &str,
    style: &'static str,
    content: &Html,
) -> String {
    let document = Document {
        title,
        verdict: verdict.map(RunVerdict::word),
        headline,
        styles: &[STYLE, style],
        content,
        end: &Html::default(),
    };
    document.render() + PAGE
}

/// Renders a card that shows what was and wasn't tested, or nothing if there is no coverage.
pub fn coverage_card(coverage: &Coverage) -> Html {
    let columns = [("Tested", coverage.tried()), ("Not tested", coverage.not_tried())];
    html! {
        @if columns.iter().any(|(_, line)| line.is_some()) {
            section.card.answers {
                @for (heading, line) in &columns {
                    @if let Some(line) = line {
                        div { h2 { (heading) } p style="color: var(--ink)" { (plain_line(line)) } }
                    }
                }
            }
        }
    }
}

/// Renders a table with a row for each request that faults can target, showing how often each fault was
/// injected there. The first row of `cells` has the column headings. Renders nothing if there are no other
/// rows.
pub fn request_table(cells: &[Vec<String>]) -> Html {
    let Some((headings, rows)) = cells.split_first().filter(|(_, rows)| !rows.is_empty()) else {
        return Html::default();
    };
    html! {
        h2 { "Faults at requests" }
        p.facts {
            "The table shows how often each fault was injected. "
            "An empty cell means that the fault was not requested or not possible."
        }
        div.card.requests {
            table {
                tr { @for heading in headings { th { (heading) } } }
                @for row in rows.iter().take(MAX_REQUESTS) {
                    tr {
                        @for (column, cell) in row.iter().enumerate() {
                            @if column == 0 { td.op { (cell) } } @else { td { (cell) } }
                        }
                    }
                }
            }
        }
        @if rows.len() > MAX_REQUESTS {
            p.facts { "These are the first " (MAX_REQUESTS) " of " (rows.len()) " requests." }
        }
    }
}

/// Turns newlines and tabs into spaces, and removes other control characters and those that XML forbids. Use
/// it for a program's output, whose control characters a report would otherwise show as escape sequences.
pub fn plain_line(text: &str) -> String {
    let letters = text.chars().filter_map(|letter| match letter {
        '\n' | '\t' => Some(' '),
        '\u{fffe}' | '\u{ffff}' => None,
        control if control.is_control() => None,
        other => Some(other),
    });
    letters.collect()
}

/// Applies [`plain_line`] to each line of the content of a `<pre>`.
pub fn plain_lines(text: &str) -> String {
    text.lines().map(plain_line).join("\n")
}
