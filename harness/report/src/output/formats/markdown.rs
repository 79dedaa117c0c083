//! Writes verdicts as a Markdown table, for a CI job summary.

use std::fmt::Write as _;

use history::printable;
use history::text::count;

use super::{Format, TestCase, Writing};
use crate::RunVerdict;
use crate::render::abridged;

pub(super) const FORMAT: Format = Format {
    flag: "summary",
    help: "Append a Markdown table of the verdicts to this file, such as $GITHUB_STEP_SUMMARY",
    writing: Writing::Append,
    render,
};

pub(super) fn render(title: &str, cases: &[TestCase]) -> String {
    let valid = cases.iter().filter(|case| case.verdict == RunVerdict::Valid).count();
    let all = count(cases.len(), "verdict");
    let mut out =
        format!("### {}: {valid} of {all} valid\n\n| | Verdict | Reason |\n|---|---|---|\n", escape(title));
    for TestCase { name, verdict, reason, page, .. } in cases {
        let emphasis = if *verdict == RunVerdict::Invalid { "**" } else { "" };
        let reason = escape(&abridged(reason));
        let page = if *verdict == RunVerdict::Valid { None } else { page.as_ref() };
        let page = page.map_or_default(|page| escape(&format!("; page: {}", page.display())));
        let _ = writeln!(out, "| {} | {emphasis}{verdict}{emphasis} | {reason}{page} |", escape(name));
    }
    out + "\n"
}

/// Escapes text for a Markdown table cell. Invisible characters become escape sequences.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '|' | '*' | '_' | '`' | '[' | ']' | '\\' | '~' | '#' | '@' | '!' => out.extend(['\\', letter]),
            control if control.is_control() => out.push(' '),
            other => out.push(other),
        }
    }
    printable(&out).into_owned()
}
