//! Writes verdicts as `JUnit` XML, which most CI systems can display. An invalid verdict becomes a
//! `<failure>`, and an unknown verdict becomes an `<error>`.

use std::fmt::Write as _;

use history::printable;

use super::{Format, TestCase, Writing};
use crate::RunVerdict;
use crate::page::plain_line;
use crate::render::abridged;

pub(super) const FORMAT: Format = Format {
    flag: "junit",
    help: "Write the verdicts to this file as JUnit XML",
    writing: Writing::Replace(is_ours),
    render,
};

const HEADER: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuite name=";

/// Checks the start of a file, and returns true if it is a `JUnit` report written by this or an earlier
/// release.
fn is_ours(beginning: &str) -> bool {
    let is_old_format = beginning.starts_with("<?xml ") && beginning.contains("<testsuite name=\"bugs-");
    is_old_format || beginning.starts_with(HEADER) && beginning.contains("\">\n  <testcase classname=")
}

pub(super) fn render(title: &str, cases: &[TestCase]) -> String {
    let title = escape(title);
    let count = |verdict| cases.iter().filter(|case| case.verdict == verdict).count();
    let mut out = format!(
        "{HEADER}\"{title}\" tests=\"{}\" failures=\"{}\" errors=\"{}\">\n",
        cases.len(),
        count(RunVerdict::Invalid),
        count(RunVerdict::Unknown)
    );
    for case in cases {
        let name = escape(&case.name);
        let seconds = case.took.as_secs_f64();
        let _ = write!(out, "  <testcase classname=\"{title}\" name=\"{name}\" time=\"{seconds:.3}\"");
        let _ = match content(case) {
            Some(content) => writeln!(out, ">\n    {content}\n  </testcase>"),
            None => writeln!(out, "/>"),
        };
    }
    out + "</testsuite>\n"
}

/// Returns the child element of a `<testcase>`, if it needs one.
fn content(case: &TestCase) -> Option<String> {
    let reason = escape(&abridged(&case.reason));
    let element = match case.verdict {
        RunVerdict::Valid if reason.is_empty() => return None,
        RunVerdict::Valid => return Some(format!("<system-out>{reason}</system-out>")),
        RunVerdict::Invalid => "failure",
        RunVerdict::Unknown => "error",
    };
    let page = case.page.as_ref().map(|page| escape(&format!("page: {}", page.display())));
    Some(format!("<{element} message=\"{reason}\">{}</{element}>", page.unwrap_or_default()))
}

/// Escapes a line of text for XML. Characters that XML forbids are removed, and invisible ones become escape
/// sequences.
fn escape(text: &str) -> String {
    let line = plain_line(text);
    printable(&line).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
