//! The HTML index of an output directory, for `harness open` and `harness maelstrom serve`.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use history::text::count;
use itertools::Itertools as _;
use maud::{Html, html};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use super::{PastRun, format_size};
use crate::page::{frame, plain_line};

/// The maximum number of characters to show of a run's summary, which can quote a whole server response.
const MAX_SUMMARY: usize = 300;

const STYLE: &str = "
.runs { list-style: none; margin: 0; padding: 4px 20px; }
.runs li { display: grid; grid-template-columns: 8em 1fr auto; gap: 2px 16px; padding: 10px 0; align-items: baseline; }
.runs li + li { border-top: 1px solid color-mix(in srgb, currentColor 15%, transparent); }
.runs .badge { justify-self: start; font-size: 11px; }
.runs .damaged, .runs .interrupted, .runs .running { background: #6b7280; color: #fff; }
.runs .name, .runs .summary { overflow-wrap: anywhere; min-width: 0; }
.runs .summary { grid-column: 2 / -1; }
.runs .facts { margin: 0; white-space: nowrap; font-size: 13px; }
@media (max-width: 700px) { .runs li { grid-template-columns: 1fr; } .runs .summary { grid-column: auto; } }";

/// Renders a page that lists these runs, newest first. Its links are relative to the output directory.
pub fn index(title: &str, runs: &[PastRun]) -> String {
    let content = html! {
        @if !runs.is_empty() {
            ul.card.runs { @for run in runs.iter().rev() { (item(run)) } }
        }
    };
    frame(title, None, &headline(runs), STYLE, &content)
}

fn item(run: &PastRun) -> Html {
    let name = plain_line(&run.name.to_string_lossy());
    let mut summary: String = run.summary.chars().take(MAX_SUMMARY).collect();
    if summary.len() < run.summary.len() {
        summary.push('…');
    }
    html! {
        li {
            span.badge.(run.status()) { (run.status()) }
            span.name {
                @if let Some(report) = &run.report { a href=(url(report)) { (name) } } @else { (name) }
            }
            span.facts {
                (run.started_minute()) " UTC, " (format_size(run.bytes)) ", "
                a href={ (url(&run.name)) "/" } { "files" }
            }
            @if !summary.is_empty() { span.summary { (plain_line(&summary)) } }
        }
    }
}

fn headline(runs: &[PastRun]) -> String {
    if runs.is_empty() {
        return "There are no runs yet".to_owned();
    }
    let counts = runs.iter().map(PastRun::status).counts();
    let statuses = ["invalid", "unknown", "damaged", "interrupted", "running", "valid"].into_iter();
    let counts = statuses.filter_map(|status| Some(format!("{} {status}", counts.get(status)?))).join(", ");
    format!("{}: {counts}", count(runs.len(), "run"))
}

/// Converts a path to a relative URL. Each component is percent-encoded, so that a name such as
/// `javascript:…` can't act as a URL scheme.
fn url(path: &Path) -> String {
    path.iter().map(|part| percent_encode(part.as_bytes(), NON_ALPHANUMERIC).to_string()).join("/")
}
