//! The record of a run: one value that says what was tested and what was found.
//!
//! Every engine returns a [`RunRecord`], and everything that reports on a run reads it: the terminal, the
//! HTML report, JUnit, `runs`, `search`, `reduce` and `recheck`. The fields that only one engine has are in
//! `details`, whose type that engine defines.
//!
//! The serialized record is also the output of `--json`, so its keys can't be renamed or removed. `file`
//! stores records. `stored` defines the keys that differ from the field names, and converts the files of
//! earlier releases.

mod commands;
mod fault;
mod file;
mod stored;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use nemesis::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::commands::Commands;
pub use self::fault::{InjectedFault, InterceptedRequest, Targets};
pub use self::file::RecordError;
use crate::{Coverage, Finding, Naming, RunDirectory, RunVerdict};

/// The version of the record's format. Release 0.1.5 and earlier wrote none.
const FORMAT: u64 = 1;

/// The result of one run. By default, the engine's `details` are kept as unparsed JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunRecord<Details = Map<String, Value>> {
    /// The verdict of all checks together.
    pub verdict: RunVerdict,
    /// The reason why the run is not valid.
    pub reason: Option<String>,
    /// The bugs, most serious first. A crash is listed even if it leaves the verdict *unknown*.
    #[serde(with = "stored::findings")]
    pub findings: Vec<Finding>,
    /// The problems that aren't bugs but rule out a *valid* verdict, such as a checker that timed out.
    #[serde(with = "stored::findings")]
    pub doubts: Vec<Finding>,
    format: u64,
    /// True if the record was converted from a file without a `format` key, as release 0.1.5 wrote.
    #[serde(skip)]
    is_converted: bool,
    /// The engine that made the run. `None` if a directory holds only the summary of many runs.
    pub engine: Option<SavedEngine>,
    /// The seed that determined the operations and faults.
    pub seed: u64,
    /// The engine-specific inputs that repeat the run, without secrets. Null if they weren't recorded.
    pub case: Value,
    /// The nodes under test.
    pub nodes: Vec<RecordedNode>,
    /// The faults, in the order of injection. A fault's ID is its index in this list.
    pub faults: Vec<InjectedFault>,
    /// The faults and situations that the run exercised.
    pub coverage: Coverage,
    /// The run directory, unless the run ended before it had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "folder", serialize_with = "crate::run_directory::lossy_path")]
    pub directory: Option<PathBuf>,
    /// The commands that repeat the run.
    pub commands: Commands,
    /// The results that only this engine has.
    #[serde(flatten)]
    pub details: Details,
}

/// The engine that made a run or a finding.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SavedEngine {
    /// Real processes, in real or virtual time.
    Run,
    /// The simulator.
    Sim,
    /// Maelstrom node programs.
    Maelstrom,
    /// Power failures of a single program.
    Crash,
}

/// A node that took part in a run. Adding a node to the system can change other nodes' names, so `role` and
/// `index` are the stable identity across runs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedNode {
    /// The ID by which this run's history, faults and findings refer to the node.
    pub name: NodeId,
    /// The name of the node's role.
    pub role: String,
    /// The node's position in its role, starting at 1.
    pub(crate) index: usize,
    /// The user's custom name for a Maelstrom node. If set, the history and the findings use it instead of
    /// `name`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
}

impl RunRecord {
    /// The name of the only role in a cluster of equal nodes.
    pub const DEFAULT_ROLE: &str = "node";

    /// Creates a record that has no nodes, faults or findings yet.
    pub fn new(engine: SavedEngine, seed: u64, verdict: RunVerdict) -> RunRecord {
        RunRecord {
            verdict,
            reason: None,
            findings: Vec::new(),
            doubts: Vec::new(),
            format: FORMAT,
            is_converted: false,
            engine: Some(engine),
            seed,
            case: Value::Null,
            nodes: Vec::new(),
            faults: Vec::new(),
            coverage: Coverage::default(),
            directory: None,
            commands: Commands::default(),
            details: Map::new(),
        }
    }
}

impl<Details> RunRecord<Details> {
    /// Replaces the engine's details.
    pub fn with_details<New>(self, details: New) -> RunRecord<New> {
        RunRecord {
            verdict: self.verdict,
            reason: self.reason,
            findings: self.findings,
            doubts: self.doubts,
            format: self.format,
            is_converted: self.is_converted,
            engine: self.engine,
            seed: self.seed,
            case: self.case,
            nodes: self.nodes,
            faults: self.faults,
            coverage: self.coverage,
            directory: self.directory,
            commands: self.commands,
            details,
        }
    }

    /// Returns which release's naming rules produced the findings' signatures.
    pub fn naming(&self) -> Naming {
        if self.is_converted { Naming::Former } else { Naming::Current }
    }

    /// Adds all nodes of a role.
    pub fn add_role(&mut self, role: &str, nodes: impl IntoIterator<Item = NodeId>) {
        for (index, name) in (1..).zip(nodes) {
            self.nodes.push(RecordedNode { name, role: role.to_owned(), index, label: None });
        }
    }

    /// Adds a violation to `findings`, and an undecided or inconclusive finding to `doubts`.
    pub fn add_finding(&mut self, finding: Finding) {
        match finding.verdict() {
            RunVerdict::Invalid => self.findings.push(finding),
            _ => self.doubts.push(finding),
        }
    }

    /// Returns the entries that explain the verdict: all `findings`, followed by `doubts` unless the run is
    /// invalid.
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        let doubts = if self.verdict == RunVerdict::Invalid { &[][..] } else { &self.doubts };
        self.findings.iter().chain(doubts)
    }

    /// Returns the path of the HTML report, if the run has one.
    pub fn report(&self) -> Option<PathBuf> {
        let path = self.directory.as_ref()?.join(RunDirectory::PAGE);
        path.is_file().then_some(path)
    }
}
