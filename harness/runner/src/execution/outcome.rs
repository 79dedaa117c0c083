//! The data that a finished run passes to the report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::doubt::Doubt;
use super::final_check::Checked;
use super::invariants::QueryRecord;
use super::play::Played;
use super::record::{Observed, RealRun};
use super::recorder::Recorder;
use crate::cluster::disks::DiskUse;
use crate::cluster::failures::NodeFailure;

/// A run that has ended, and whose history has been checked.
pub(crate) struct ExecutionOutcome {
    pub(crate) recorder: Arc<Recorder>,
    /// Everything that the phases have recorded. It has no verdict and no findings yet.
    pub(crate) record: RealRun,
    pub(crate) state: RunState,
    pub(crate) checked: Checked,
}

/// The working state of the phases, from which the verdict and the findings are derived. Anything that is
/// reported as it was observed belongs in the run's record instead.
#[derive(Default)]
pub(crate) struct RunState {
    /// The query results of each invariant over time, by name.
    pub(crate) queries: BTreeMap<String, QueryRecord>,
    /// The faults that were injected or skipped.
    pub(crate) played: Played,
    /// The reasons why the verdict is *unknown* even if no violation is found.
    pub(crate) doubts: Vec<Doubt>,
    /// The explanation if nothing showed that the servers form one cluster.
    pub(crate) unconfirmed_cluster: Option<String>,
    /// How each node has used its faulty disk, if it has one.
    pub(crate) disk_uses: BTreeMap<nemesis::NodeId, DiskUse>,
    /// The nodes that crashed or failed to restart.
    pub(crate) node_failures: Vec<NodeFailure>,
    /// A node that doesn't start after a power failure. Unlike other failures of nodes, it always makes the
    /// run invalid.
    pub(crate) failed_recovery: Option<NodeFailure>,
    /// Diagnostic details, such as a node's last output, which are shown only if the run isn't valid.
    pub(crate) explanations: Vec<String>,
    /// A line for each node that was upgraded.
    pub(crate) upgrades: Vec<String>,
    /// A failure of the harness's file system, of its connections or of the nodes' environment, after which
    /// the nodes' behavior isn't a finding.
    pub(crate) own_failure: Option<String>,
    /// Describes a node that may hang only because its environment lacks a feature.
    pub(crate) suspected_hang: Option<String>,
    /// The explanation if the main phase ended early to keep enough memory or disk space for the check.
    pub(crate) shortage: Option<String>,
    /// Whether the run was cancelled.
    pub(crate) interrupted: bool,
    /// True if some final reads returned no result.
    pub(crate) misses_final_reads: bool,
    /// The line of the history at which the final reads began, if all nodes had the same data then.
    pub(crate) agreed_from: Option<u64>,
    /// How long clients and faults were active.
    pub(crate) lasted: Duration,
}

impl RunState {
    /// True if the run lasted until its end, and no node crashed, stayed down or diverged.
    pub(super) fn has_healthy_nodes(&self, observed: &Observed) -> bool {
        let has_failure = !self.node_failures.is_empty() || self.failed_recovery.is_some();
        !self.interrupted
            && !has_failure
            && observed.outage.is_none()
            && observed.failings.disagreement.is_none()
    }
}
