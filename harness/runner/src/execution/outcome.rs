//! The data that a finished run passes to the report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::doubt::Doubt;
use super::final_check::Checked;
use super::findings::{Failings, Program, Sent};
use super::invariants::QueryRecord;
use super::play::Played;
use super::recorder::Recorder;
use crate::cluster::disks::DiskUse;
use crate::cluster::failures::NodeFailure;
use crate::cluster::leaders::{LeaderChange, Observations};

/// A run that has ended, and whose history has been checked.
pub(crate) struct Outcome {
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) ending: Ending,
    pub(crate) checked: Checked,
}

/// Everything that was observed during a run, apart from its history.
#[derive(Default)]
pub(crate) struct Ending {
    pub(crate) program: Program,
    pub(crate) failings: Failings,
    pub(crate) leaders: Vec<LeaderChange>,
    /// Each observed leader, including the first, with its start time. `None` marks a period with no known
    /// leader.
    pub(crate) leadership: Observations,
    /// Notes for the report, which don't affect the verdict.
    pub(crate) notes: Vec<String>,
    /// Notes on what the run has not tested.
    pub(crate) coverage_notes: Vec<String>,
    /// The requests that clients sent for the ops that contradict each other.
    pub(crate) sent: Vec<Sent>,
    /// The query results of each invariant over time, by name.
    pub(crate) queries: BTreeMap<String, QueryRecord>,
    /// The links on which one node acted as a client of another.
    pub(crate) calls: Vec<nemesis::Link>,
    /// The faults that were injected or skipped.
    pub(crate) played: Played,
    /// The test coverage of the run.
    pub(crate) coverage: report::Coverage,
    /// The reasons why the verdict is *unknown* even if no violation is found.
    pub(crate) doubts: Vec<Doubt>,
    /// The explanation if nothing showed that the servers form one cluster.
    pub(crate) unconfirmed_cluster: Option<String>,
    /// A description of the nodes or ops that still didn't work at the end. It also appears in `doubts`.
    pub(crate) outage: Option<String>,
    /// The nodes at which several reads or ops were tried and none succeeded.
    pub(crate) nodes_without_service: nemesis::Nodes,
    /// The nodes that synced before their first power failure, or `None` if no node lost power.
    pub(crate) synced_nodes: Option<nemesis::Nodes>,
    /// How each node has used its faulty disk, if it has one.
    pub(crate) disk_uses: BTreeMap<nemesis::NodeId, DiskUse>,
    /// The nodes that were shown to keep no data on their faulty disks. Empty if the run has a finding.
    pub(crate) nodes_without_data: nemesis::Nodes,
    /// The nodes that crashed or failed to restart.
    pub(crate) node_failures: Vec<NodeFailure>,
    /// A node that doesn't start after a power failure. Unlike other failures of nodes, it always makes the
    /// run invalid.
    pub(crate) failed_recovery: Option<NodeFailure>,
    /// Diagnostic details, such as a node's last output, which are shown only if the run isn't valid.
    pub(crate) explanations: Vec<String>,
    /// A line for each node that was upgraded.
    pub(crate) upgrades: Vec<String>,
    /// A description of the faults and resources that could not be healed or removed.
    pub(crate) left: Option<String>,
    /// A failure of the harness's file system, of its connections or of the nodes' environment, after which
    /// the nodes' behavior isn't a finding.
    pub(crate) own_failure: Option<String>,
    /// Describes a node that may hang only because its environment lacks a feature.
    pub(crate) suspected_hang: Option<String>,
    /// The error, if any part of the harness failed, including a file system.
    pub(crate) harness_failure: Option<String>,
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
    /// The time that it took to start the nodes, and to create what clients need.
    pub(crate) startup: Duration,
    /// The time from the last heal until all nodes were ready, if they all recovered.
    pub(crate) recovery: Option<Duration>,
}

impl Ending {
    /// True if the run lasted until its end, and no node crashed, stayed down or diverged.
    pub(super) fn has_healthy_nodes(&self) -> bool {
        let has_failure = !self.node_failures.is_empty() || self.failed_recovery.is_some();
        !self.interrupted && !has_failure && self.outage.is_none() && self.failings.disagreement.is_none()
    }
}
