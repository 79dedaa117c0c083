//! What the page of a run shows beside its [summary](super::run::RunSummary): coverage, leaders and the nodes' logs.

use serde::Serialize;

use crate::evidence::diagnosis::Leadership;

/// More about a run. A page with it counts time as the history does, like all other output of the run.
#[derive(Clone, Debug, Default)]
pub struct RunDetails {
    pub(super) coverage: Vec<String>,
    pub(super) notes: Vec<String>,
    pub(super) leadership: Leadership,
    pub(super) logs: Vec<LogLine>,
}

impl RunDetails {
    /// `coverage` has the lines on what the run has tried.
    pub fn new(coverage: Vec<String>, leadership: Leadership) -> RunDetails {
        RunDetails { coverage, leadership, ..RunDetails::default() }
    }

    /// Adds an excerpt of the logs, in the order of time, and notes on them. The page has all of it, so it must be short.
    #[must_use]
    pub fn with_logs(self, logs: Vec<LogLine>, notes: Vec<String>) -> RunDetails {
        RunDetails { notes, logs, ..self }
    }
}

/// A line of the nodes' logs.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct LogLine {
    /// The time of the history; negative while the nodes start.
    pub seconds: f64,
    /// None for a mark that concerns the whole cluster.
    pub node: Option<String>,
    /// Where the text is from.
    pub kind: LogKind,
    /// One line.
    pub text: String,
}

impl LogLine {
    /// A line of this node at this time.
    pub fn new(seconds: f64, node: Option<String>, kind: LogKind, text: String) -> LogLine {
        LogLine { seconds, node, kind, text }
    }
}

/// Where a line of the logs is from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum LogKind {
    /// A node has printed it.
    Output,
    /// A node has printed it, and it is a finding or worth a note.
    Reported,
    /// The harness says what happened: a start, a kill, a fault.
    Mark,
    /// The harness says that output is left out.
    Gap,
}
