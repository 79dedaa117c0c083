//! The frame of a page: one file in the style of a history's page, with the verdict at its top.

use std::fmt::Write as _;

use checker::draw::html;
use engine::{Coverage, Verdict};
use history::printable;

use crate::overwrite::PAGE;

/// A whole page. `title` and `headline` are text. `style` is CSS beside the common one, and `body` is HTML.
pub fn frame(title: &str, verdict: Verdict, headline: &str, style: &str, body: &str) -> String {
    format!("{}{body}</main>\n{PAGE}", html::beginning(title, verdict.word(), headline, style))
}

/// The same for a page that has no verdict of its own, such as a list of runs.
pub fn frame_without_verdict(title: &str, headline: &str, style: &str, body: &str) -> String {
    let style = format!(".badge:empty {{ display: none; }}\n{style}");
    format!("{}{body}</main>\n{PAGE}", html::beginning(title, "", headline, &style))
}

/// A card with what was tried, and what was not. It is empty if the coverage is.
pub fn coverage_card(coverage: &Coverage) -> String {
    let mut columns = String::new();
    for (heading, line) in [("Tested", coverage.tried()), ("Not tested", coverage.not_tried())] {
        if let Some(line) = line {
            let _ = write!(
                columns,
                "<div><h2>{heading}</h2><p style=\"color: var(--ink)\">{}</p></div>",
                escape(&line)
            );
        }
    }
    if columns.is_empty() {
        columns
    } else {
        format!("<section class=\"card answers\">{columns}</section>\n")
    }
}

/// Escapes text of several lines, for a `<pre>`.
pub fn escape_lines(text: &str) -> String {
    itertools::join(text.lines().map(escape), "\n")
}

/// Escapes a line of text for HTML or XML. Characters that XML forbids are removed, and invisible ones are
/// written out.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\n' | '\t' => out.push(' '),
            control if control.is_control() || matches!(control, '\u{fffe}' | '\u{ffff}') => {}
            other => out.push(other),
        }
    }
    printable(&out).into_owned()
}
