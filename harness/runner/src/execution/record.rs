//! The fields of `results.json` that exist only for runs of real processes, as opposed to simulations. To
//! report something new, add a field here, and set it in the phase that observes it.

use std::collections::BTreeMap;
use std::path::Path;

use checker::{Diagnosis, Leadership, Writes};
use itertools::Itertools as _;
use nemesis::Nodes;
use report::{Finding, RecordError, RequestTable, RunRecord, RunVerdict, SavedEngine};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use workload::application;

use super::findings::{Check, Failings, Program, Sent, Untested};
use super::recorder::Violation;
use super::statistics::Figures;
use crate::cluster::leaders::LeaderChange;
use crate::directory::KeptData;
use crate::logs::LogReport;
use crate::settings::layout::{Layout, LeaderSource};

/// The record of a run of real processes.
pub type RealRun = RunRecord<Observed>;

/// The observations of a run of real processes. A field that an earlier release didn't write is empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "`docs/testing/results.md` describes each field, under the same name")]
pub struct Observed {
    // The evidence for the verdict.
    pub checks: Vec<Check>,
    pub violations: Vec<Violation>,
    pub invariants: Vec<application::Finding>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<Sent>,
    pub(crate) failings: Failings,
    pub logs: LogReport,
    pub checker_gave_up: Option<bool>,
    pub(crate) outage: Option<String>,
    pub(crate) harness_failure: Option<String>,
    /// The JSON form of `full_diagnosis`, which only scripts read. It omits too much to be parsed back into a
    /// `Diagnosis`, but must survive when a run in virtual time passes its record to the parent process.
    pub(crate) diagnosis: Value,

    // Test coverage and statistics.
    pub skipped: Vec<String>,
    pub untested: Vec<Untested>,
    #[serde(skip_serializing_if = "RequestTable::is_empty")]
    pub requests: RequestTable,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance_errors: BTreeMap<String, String>,
    pub notes: Vec<String>,
    pub coverage_notes: Vec<String>,
    pub nodes_without_service: Nodes,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synced_nodes: Option<Nodes>,
    #[serde(skip_serializing_if = "Nodes::is_empty")]
    pub damaged_nodes: Nodes,
    #[serde(skip_serializing_if = "Nodes::is_empty")]
    pub nodes_without_data: Nodes,
    pub figures: Figures,
    pub writes: Writes,
    pub startup_s: f64,
    pub recovery_s: Option<f64>,
    pub leadership: Leadership,
    pub leaders: Vec<LeaderChange>,
    pub leader: Option<LeaderSource>,

    // The system under test, and the data and resources that the run left behind.
    pub program: Program,
    pub(crate) roles: BTreeMap<String, Nodes>,
    pub calls: Vec<nemesis::Link>,
    pub data: Option<KeptData>,
    pub left: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub virtual_time: Option<VirtualTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recheck: Option<String>,

    /// True if a fault stopped or isolated the leader. Not serialized, so it is false in a record read from
    /// disk.
    #[serde(skip)]
    pub has_hit_leader: bool,
    #[serde(skip)]
    pub(crate) full_diagnosis: Option<Diagnosis>,
}

/// The checksum of a run in virtual time, and its comparison with other runs of the same case.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "`docs/testing/results.md` describes each field, under the same name")]
pub struct VirtualTime {
    pub checksum: String,
    pub repeated: Option<bool>,
    pub difference: Option<String>,
    pub replay: String,
    pub notes: Vec<String>,
    pub is_recorded_run: Option<bool>,
}

impl Observed {
    /// Returns the record of a run with these observations and the nodes of `layout`.
    pub fn into_record(self, layout: &Layout, seed: u64, verdict: RunVerdict) -> RealRun {
        let mut record = RunRecord::new(SavedEngine::Run, seed, verdict).with_details(self);
        record.details.leader = Some(layout.leader);
        for role in layout.roles.as_slice() {
            record.add_role(role.name(), role.nodes().iter().copied());
            record.details.roles.insert(role.name().to_owned(), role.nodes().clone());
        }
        record
    }

    /// Reads the record in a run directory. The observations are empty if the run didn't use real processes,
    /// as in a simulation.
    pub fn read(directory: &Path) -> Result<RealRun, RecordError> {
        let record = RunRecord::read(directory)?;
        let is_real = record.engine == Some(SavedEngine::Run);
        let observed = if is_real { record.parse_details()? } else { Observed::default() };
        Ok(record.with_details(observed))
    }

    /// Returns the check whose witness shows this finding. Always `None` for a record read from disk, because
    /// `Finding::check` is not saved.
    pub(crate) fn check_of(&self, finding: &Finding) -> Option<&Check> {
        self.checks.get(finding.check?)
    }

    /// Returns the result of the invariant whose violation this finding reports, if any.
    pub fn invariant_of(&self, finding: &Finding) -> Option<&application::Finding> {
        self.invariants.iter().find(|result| invariant_signature(result) == finding.plain_name())
    }

    /// Returns the counterexample of the first check that found a violation, if any.
    pub fn witness(&self) -> Option<&checker::Witness> {
        self.checks.iter().find_map(|check| match &check.verdict {
            checker::Verdict::Invalid { witness } => Some(&**witness),
            _ => None,
        })
    }
}

impl VirtualTime {
    /// Describes whether a second run of the same case was identical. Returns `None` if there was no second
    /// run.
    pub fn repetition(&self) -> Option<String> {
        match &self.difference {
            Some(difference) => Some(format!("a second run was different: {difference}")),
            None => self.repeated.map(|_| "a second run repeated it exactly".to_owned()),
        }
    }
}

/// Returns a coverage note about the nodes at which no read succeeded, or `None` if `nodes` is empty.
pub fn note_on_service(nodes: &Nodes) -> Option<String> {
    let nodes = nodes.iter().join(" and ");
    (!nodes.is_empty()).then(|| format!("not tested: the data of {nodes}, where no read succeeded"))
}

/// Returns the signature of the finding that reports this violation of an invariant.
pub(crate) fn invariant_signature(violation: &application::Finding) -> String {
    let anomaly = violation.anomaly.map_or_else(String::new, |anomaly| format!(" ({anomaly})"));
    format!("invariant: {}{anomaly}", violation.name)
}
