//! The frame of a page: one file in the style of a history's page, with the verdict at its top.

use checker::draw::html;
use engine::Verdict;
use history::printable;

use crate::overwrite::PAGE;

/// A whole page. `title` and `headline` are text. `style` is CSS beside the common one, and `body` is HTML.
pub fn frame(title: &str, verdict: Verdict, headline: &str, style: &str, body: &str) -> String {
    format!("{}{body}</main>\n{PAGE}", html::beginning(title, verdict.word(), headline, style))
}

/// Escapes text of several lines, for a `<pre>`.
pub fn escape_lines(text: &str) -> String {
    itertools::join(text.lines().map(escape), "\n")
}

/// Escapes a line of text for HTML or XML. Characters that XML forbids are removed, and invisible ones are written out.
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
