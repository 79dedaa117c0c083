//! What the course of a run hands to the report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::doubt::Doubt;
use super::final_check::Checked;
use super::findings::{Failings, Program, Sent};
use super::invariants::QueryRecord;
use super::play::Played;
use super::recorder::Recorder;
use crate::cluster::failures::NodeFailure;
use crate::cluster::leaders::{LeaderChange, Observations};

/// A run that has ended, and whose history has been checked.
pub(crate) struct Outcome {
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) ending: Ending,
    pub(crate) checked: Checked,
}

/// What is known at the end of a run, beside its history.
#[derive(Default)]
pub(crate) struct Ending {
    pub(crate) program: Program,
    pub(crate) failings: Failings,
    pub(crate) leaders: Vec<LeaderChange>,
    /// Which node led from which time on, also the first one; none while no leader was known.
    pub(crate) leadership: Observations,
    /// Facts for the user, which no checker considers.
    pub(crate) notes: Vec<String>,
    /// Notes on what the run has not tested.
    pub(crate) coverage_notes: Vec<String>,
    /// What clients sent for the ops that contradict each other.
    pub(crate) sent: Vec<Sent>,
    /// The record of each invariant, by its name.
    pub(crate) queries: BTreeMap<String, QueryRecord>,
    /// The links on which one node has called another.
    pub(crate) calls: Vec<nemesis::Link>,
    /// The faults.
    pub(crate) played: Played,
    /// What the run has tried.
    pub(crate) coverage: engine::Coverage,
    /// Reasons why a history without a contradiction would prove nothing.
    pub(crate) doubts: Vec<Doubt>,
    /// The doubt that says what the system no longer served at the end.
    pub(crate) outage: Option<String>,
    /// The nodes at which several reads or ops were tried and none succeeded.
    pub(crate) nodes_without_service: nemesis::Nodes,
    /// The nodes that crashed or failed to restart.
    pub(crate) node_failures: Vec<NodeFailure>,
    /// A node that doesn't start after a power failure. Unlike other failures of nodes, it always makes the run invalid.
    pub(crate) failed_recovery: Option<NodeFailure>,
    /// Facts that matter only if the run is not valid.
    pub(crate) explanations: Vec<String>,
    /// A line for each node that was upgraded.
    pub(crate) upgrades: Vec<String>,
    /// What could not be healed or removed.
    pub(crate) left: Option<String>,
    /// Why a file system of the harness has failed.
    pub(crate) own_failure: Option<String>,
    /// The same, or why another part of the harness has not done its job.
    pub(crate) harness_failure: Option<String>,
    /// The explanation if the main phase ended early to keep enough memory or disk space for the check.
    pub(crate) shortage: Option<String>,
    /// Whether the run was cancelled.
    pub(crate) interrupted: bool,
    /// Whether some final reads have no answer.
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
