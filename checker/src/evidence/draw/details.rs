//! The parts of a run's report that its [summary](super::run::RunSummary) has no fields for: findings,
//! coverage, leaders and the nodes' logs.

use std::time::Duration;

use serde::Serialize;

use crate::evidence::diagnosis::Leadership;
use crate::evidence::story::Story;
use crate::evidence::synopsis::Synopsis;

/// The findings, coverage, leaders and logs of a run.
///
/// With these details, the HTML report shows the history's timestamps unchanged, as all other output of the
/// run does. Without them, its time axis starts at the first op or fault.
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
    /// Creates details without findings or logs. Each line of `coverage` says what the run has or hasn't
    /// tested.
    pub fn new(coverage: Vec<String>, leadership: Leadership) -> RunDetails {
        RunDetails { coverage, leadership, ..RunDetails::default() }
    }

    /// Adds a chronological excerpt of the nodes' logs, and notes about the logs. Keep the excerpt short,
    /// because the report embeds all of it.
    #[must_use]
    pub fn with_logs(self, logs: Vec<LogLine>, notes: Vec<String>) -> RunDetails {
        RunDetails { notes, logs, ..self }
    }

    /// Adds a table with a row for each request that faults can target, showing how often each fault was
    /// injected there. The first row has the column headings.
    #[must_use]
    pub fn with_requests(self, requests: Vec<Vec<String>>) -> RunDetails {
        RunDetails { requests, ..self }
    }

    /// Adds the run's findings, including any reasons for an `unknown` verdict. The first finding becomes the
    /// headline of the report, unless the history is invalid and no finding describes its witness.
    #[must_use]
    pub fn with_findings(self, findings: Vec<ReportedFinding>) -> RunDetails {
        RunDetails { findings, ..self }
    }
}

/// A problem that the HTML report shows: a violation, or a reason why the run is inconclusive.
#[derive(Clone, Debug)]
pub struct ReportedFinding {
    /// Decides which figure the report draws.
    pub kind: FindingKind,
    /// The headline and the explanation.
    pub(crate) synopsis: Synopsis,
    /// The time at which the problem was observed, on the history's clock.
    pub at: Option<Duration>,
    /// The IDs of the nodes involved. The report prefers their log lines.
    pub nodes: Vec<String>,
    /// The timeline of one entity, such as an order, that violates an invariant. The report shows it before
    /// any figure.
    pub story: Option<Box<Story>>,
}

impl ReportedFinding {
    /// Creates a finding without a time and without nodes.
    pub fn new(kind: FindingKind, synopsis: Synopsis) -> ReportedFinding {
        ReportedFinding { kind, synopsis, at: None, nodes: Vec::new(), story: None }
    }
}

/// The relation between a finding and the checker's witness, the set of ops that proves the history invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FindingKind {
    /// The witness proves the finding, so the report draws the witness's ops instead of the finding's text
    /// figure.
    Contradiction,
    /// A user-defined invariant from the system's TOML file is violated. The witness has the ops that the
    /// invariant names, if any.
    Invariant,
    /// The finding doesn't come from the witness. An example is a node crash.
    Other,
}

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
