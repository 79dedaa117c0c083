//! A report, with the results that it has no field for.

use std::collections::BTreeMap;
use std::time::Duration;

use checker::{Diagnosis, Leadership, Writes};
use engine::{Coverage, Finding};
use itertools::Itertools as _;
use nemesis::{Nodes, Time};
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use workload::application;

use super::{Check, OwnFaultReport, Report};
use crate::logs::LogReport;
use crate::settings::layout::{Layout, LeaderSource};

/// All results of a run: the content of `results.json`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Results {
    /// The verdict, its evidence, and figures.
    pub report: Report,
    /// How the run knew which node leads.
    pub leader: LeaderSource,
    /// The nodes of each role.
    pub roles: BTreeMap<String, Nodes>,
    /// The longest time without a successful write, and how many acknowledged writes were lost.
    pub writes: Writes,
    /// The result of each invariant of the system file.
    pub invariants: Vec<application::Finding>,
    /// The faults of the system file that were injected and healed. In JSON, they are among the `faults`.
    pub own_faults: Vec<OwnFaultReport>,
    /// What the run could not heal or remove, with the command that tries again.
    pub left: Option<String>,
    /// What the run has tried, and what it has not.
    pub coverage: Coverage,
    /// For a contradiction in the history: the name of the anomaly, the leader and the faults.
    pub diagnosis: Option<Diagnosis>,
    /// Which node was seen to lead from which time on.
    pub leadership: Leadership,
    /// The lines of the nodes that are findings or worth a note.
    pub logs: LogReport,
    /// Whether the verdict is unknown only because a checker ran out of time or memory.
    pub checker_gave_up: bool,
    /// What the system no longer served at the end of the run, in a sentence.
    pub outage: Option<String>,
    /// The nodes at which several reads or ops were tried and none succeeded. The verdict says nothing about their data.
    pub nodes_without_service: Nodes,
    /// Why a disk or a link of the harness has not done its job. Then the system is not to blame for what it suffered.
    pub harness_failure: Option<String>,
    /// All bugs that the run has found, the most serious first. A crash, a failed restart and a cluster that doesn't
    /// recover are listed even if they leave the verdict *unknown*.
    pub findings: Vec<Finding>,
    /// The other reasons why the run can't be *valid*.
    pub doubts: Vec<Finding>,
    /// The index of the check whose witness shows a finding, by the finding's signature.
    pub(super) checks_of_findings: BTreeMap<String, usize>,
    /// The notes of the report that say what the run has not tested.
    pub coverage_notes: Vec<String>,
    /// The time that it took to start the nodes, and to create what clients need.
    pub(super) startup: Duration,
    /// The time from the last heal until all nodes were ready. None if there was no fault, or a node didn't recover.
    pub(super) recovery: Option<Duration>,
    /// True if a fault stopped or isolated the leader. This is not part of the JSON.
    pub has_hit_leader: bool,
}

impl Results {
    pub(crate) fn new(
        report: Report,
        layout: &Layout,
        writes: Writes,
        invariants: Vec<application::Finding>,
    ) -> Results {
        let roles = layout.roles.as_slice().iter().map(|role| (role.name().to_owned(), role.nodes().clone()));
        Results {
            report,
            leader: layout.leader,
            roles: roles.collect(),
            writes,
            invariants,
            own_faults: Vec::new(),
            left: None,
            coverage: Coverage::default(),
            diagnosis: None,
            leadership: Leadership::default(),
            logs: LogReport::default(),
            checker_gave_up: false,
            outage: None,
            nodes_without_service: Nodes::new(),
            harness_failure: None,
            findings: Vec::new(),
            doubts: Vec::new(),
            checks_of_findings: BTreeMap::new(),
            coverage_notes: Vec::new(),
            startup: Duration::ZERO,
            recovery: None,
            has_hit_leader: false,
        }
    }

    /// Returns the check whose witness shows this finding, if there is one.
    pub fn check_of(&self, finding: &Finding) -> Option<&Check> {
        self.report.checks.get(*self.checks_of_findings.get(&finding.signature)?)
    }

    /// A line for each fault of either sort, in the order of their beginnings.
    pub fn fault_lines(&self) -> Vec<String> {
        let built_in = self.report.faults.iter().map(|fault| (fault.began, fault.to_string()));
        let own = self.own_faults.iter().map(|fault| (fault.began, fault.to_string()));
        built_in.chain(own).sorted_by_key(|(began, _)| *began).map(|(_, line)| line).collect()
    }
}

/// Names the [nodes without service](Results::nodes_without_service), if there are any.
pub fn note_on_service(nodes: &Nodes) -> Option<String> {
    let nodes = nodes.iter().join(" and ");
    (!nodes.is_empty()).then(|| format!("not tested: the data of {nodes}, where no read succeeded"))
}

impl Serialize for Results {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Results {
            report,
            leader,
            roles,
            writes,
            invariants,
            own_faults,
            left,
            coverage,
            diagnosis,
            leadership,
            logs,
            checker_gave_up,
            outage,
            nodes_without_service,
            harness_failure,
            findings,
            doubts,
            checks_of_findings: _,
            coverage_notes,
            startup,
            recovery,
            has_hit_leader: _,
        } = self;
        let mut all = serde_json::to_value(report).map_err(S::Error::custom)?;
        if let Some(faults) = all["faults"].as_array_mut() {
            for fault in own_faults {
                let entry = faults.push_mut(json!(fault));
                entry["text"] = fault.to_string().into();
            }
            faults.sort_by_key(|fault| fault["began"].as_str().and_then(|time| time.parse::<Time>().ok()));
        }
        all["leader"] = json!(leader);
        all["roles"] = json!(roles);
        all["writes"] = json!(writes);
        all["invariants"] = json!(invariants);
        all["left"] = json!(left);
        all["coverage"] = json!(coverage);
        all["coverage_notes"] = json!(coverage_notes);
        all["startup_s"] = json!(startup.as_secs_f64());
        all["recovery_s"] = json!(recovery.map(|time| time.as_secs_f64()));
        all["diagnosis"] = json!(diagnosis);
        all["leadership"] = json!(leadership);
        all["logs"] = json!(logs);
        all["checker_gave_up"] = json!(checker_gave_up);
        all["outage"] = json!(outage);
        all["nodes_without_service"] = json!(nodes_without_service);
        all["harness_failure"] = json!(harness_failure);
        all["findings"] = findings.iter().map(finding_object).collect();
        all["doubts"] = doubts.iter().map(doubt_object).collect();
        all.serialize(serializer)
    }
}

fn finding_object(finding: &Finding) -> Value {
    let Finding { signature, kind, sentence, at_millis, nodes, ops, faults, .. } = finding;
    let at = at_millis.map(|millis| Duration::from_millis(millis).as_secs_f64());
    json!({
        "name": signature,
        "kind": kind,
        "sentence": sentence,
        "at_s": at,
        "nodes": nodes,
        "ops": ops,
        "faults": faults,
        "synopsis": finding.synopsis(),
    })
}

fn doubt_object(doubt: &Finding) -> Value {
    json!({ "name": doubt.signature, "kind": doubt.kind, "sentence": doubt.sentence, "synopsis": doubt.synopsis() })
}
