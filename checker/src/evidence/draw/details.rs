//! The parts of a run's report that its [summary](super::run::RunSummary) has no fields for: findings,
//! coverage, leaders and the nodes' logs.

use std::time::Duration;

use serde::Serialize;

use crate::evidence::diagnosis::Leadership;
use crate::evidence::story::Story;
use crate::evidence::synopsis::Synopsis;

/// Details of a run. A report that has them uses the clock of the history, like all other output of the run.
#[derive(Clone, Debug, Default)]
pub struct RunDetails {
    pub(super) findings: Vec<ReportedFinding>,
    pub(super) coverage: Vec<String>,
    pub(super) requests: Vec<Vec<String>>,
    pub(super) notes: Vec<String>,
    pub(super) leadership: Leadership,
    pub(super) logs: Vec<LogLine>,
}

impl RunDetails {
    /// `coverage` has the lines that say what the run has and hasn't tested.
    pub fn new(coverage: Vec<String>, leadership: Leadership) -> RunDetails {
        RunDetails { coverage, leadership, ..RunDetails::default() }
    }

    /// Adds an excerpt of the logs, in the order of time, and notes on them. The report has all of it, so it
    /// must be short.
    #[must_use]
    pub fn with_logs(self, logs: Vec<LogLine>, notes: Vec<String>) -> RunDetails {
        RunDetails { notes, logs, ..self }
    }

    /// Adds the cells of the table of faults at requests. The first row has the column headings.
    #[doc(hidden)]
    #[must_use]
    pub fn with_requests(self, requests: Vec<Vec<String>>) -> RunDetails {
        RunDetails { requests, ..self }
    }

    /// Adds the findings and doubts of the run. The first one is the headline of the report.
    #[must_use]
    pub fn with_findings(self, findings: Vec<ReportedFinding>) -> RunDetails {
        RunDetails { findings, ..self }
    }
}

/// A finding or a doubt, as a report shows it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReportedFinding {
    /// Decides which figure the report draws.
    pub kind: FindingKind,
    /// The headline and the explanation.
    pub(crate) synopsis: Synopsis,
    /// When the problem showed, on the clock of the history.
    pub at: Option<Duration>,
    /// The IDs of the nodes involved. The report prefers their log lines.
    pub nodes: Vec<String>,
    /// The events of an offending ID, which the report shows before any figure.
    pub story: Option<Box<Story>>,
}

impl ReportedFinding {
    /// Creates a finding without a time and without nodes.
    pub fn new(kind: FindingKind, synopsis: Synopsis) -> ReportedFinding {
        ReportedFinding { kind, synopsis, at: None, nodes: Vec::new(), story: None }
    }
}

/// The relation of a finding to the witness of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FindingKind {
    /// The witness proves the finding, so the report draws the witness in place of the figure of the
    /// synopsis.
    Contradiction,
    /// An invariant of a system file is violated. The witness has the ops that the invariant names, if any.
    Invariant,
    /// The finding has nothing to do with the witness.
    Other,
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
    /// The text of the mark after which output is about the shutdown, and not about the test.
    pub const SHUTDOWN: &str = "the history ends, and the nodes are stopped";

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
    /// The harness says that output is omitted.
    Gap,
}
