//! The nodes' logs in the HTML report of a run.
//!
//! `logs.js` shows them side by side, and `context.js` picks the lines that led up to the main finding.

use std::collections::BTreeMap;

use checker::Names;
use checker::draw::html::json_script;
use maud::{Html, html};
use serde::Serialize;
use serde_json::json;

/// A line of the nodes' logs.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct LogLine {
    /// The time in seconds on the history's clock. It is negative during startup, before the history begins.
    pub seconds: f64,
    /// The node's ID, or `None` for a harness event that concerns the whole cluster.
    pub node: Option<String>,
    /// Whether the line is a node's output or was inserted by the harness.
    pub kind: LogKind,
    /// The text of the line.
    pub text: String,
}

impl LogLine {
    /// The text of the line that the harness inserts when the test ends. Any later output comes from shutting
    /// the nodes down.
    pub const SHUTDOWN: &str = "the history ends, and the nodes are stopped";
}

/// The kind of a log line: node output, a harness event, or a placeholder for omitted output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogKind {
    /// Ordinary output of a node.
    Output,
    /// Output of a node that the run reports as a finding or a note.
    Reported,
    /// An event that the harness inserted, such as a node start, a kill or a fault.
    Mark,
    /// A placeholder for omitted output.
    Gap,
}

/// Renders a chronological excerpt of the nodes' logs. Keep it short, because the report embeds all of it.
pub fn log_section(lines: &[LogLine], names: &Names) -> Html {
    let nodes = lines.iter().filter_map(|line| line.node.as_ref());
    let names: BTreeMap<_, _> = nodes.map(|node| (node, names.node(node))).collect();
    let shutdown = lines.iter().find(|line| line.node.is_none() && line.text == LogLine::SHUTDOWN);
    let data = json!({ "lines": lines, "names": names, "shutdown": shutdown.map(|line| line.seconds) });
    let has_output = lines.iter().any(|line| matches!(line.kind, LogKind::Output | LogKind::Reported));
    html! {
        @if has_output { (viewer()) }
        (json_script("log-data", data))
    }
}

fn viewer() -> Html {
    html! {
        section id="logs" class="follows-selection" hidden {
            h2 { "Logs" }
            p.facts {
                "This is an excerpt of " code { "nodes.log" } " in the run directory. "
                "Each line has the time at which the harness saw it. "
                "Click an operation to see only the lines from its time span."
            }
            div.card {
                div.toolbar {
                    input id="log-filter" type="search" placeholder="Filter, such as: term | snapshot"
                        aria-label="Filter the lines";
                    span id="log-topics" class="buttons" {}
                    label id="log-startup" { input type="checkbox"; " Show startup" }
                    button id="log-span" aria-pressed="true" title="Show all times again" hidden {}
                    span id="log-count" {}
                }
                div id="log-lines" tabindex="0" {}
            }
        }
    }
}
