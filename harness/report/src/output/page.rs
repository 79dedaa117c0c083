//! The common layout of HTML reports: one self-contained file with the verdict at the top.

use std::fmt::Write as _;

use checker::draw::html;
use history::printable;

use crate::overwrite::PAGE;
use crate::{Coverage, Verdict};

/// Renders a complete HTML report. `title` and `headline` are plain text, `style` is additional CSS, and
/// `body` is HTML.
pub fn frame(title: &str, verdict: Verdict, headline: &str, style: &str, body: &str) -> String {
    format!("{}{body}</main>\n{PAGE}", html::beginning(title, verdict.word(), headline, style))
}

/// Like [`frame`], for a document without a verdict, such as a list of runs.
pub fn frame_without_verdict(title: &str, headline: &str, style: &str, body: &str) -> String {
    let style = format!(".badge:empty {{ display: none; }}\n{style}");
    format!("{}{body}</main>\n{PAGE}", html::beginning(title, "", headline, &style))
}

/// Renders a card that shows what was and wasn't tested. Returns an empty string if there is no coverage.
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

/// Escapes a line of text for HTML or XML. Characters that XML forbids are removed, and invisible ones become
/// escape sequences.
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
