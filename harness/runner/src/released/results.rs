//! The result types of earlier releases, and the functions that return them. They are kept for compatibility,
//! and are converted from [`RealRun`].

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use checker::{Diagnosis, Leadership, Writes};
use engine::{Coverage, Finding, RecordedFault};
use futures_util::future::BoxFuture;
use itertools::Itertools as _;
use nemesis::Nodes;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use workload::application;

use crate::cluster::leaders::LeaderChange;
use crate::error::Error;
use crate::execute::execute;
use crate::execution::findings::{Check, Failings, FaultReport, OwnFaultReport, Program, Sent, Untested};
use crate::execution::progress::Progress;
use crate::execution::recorder::Violation;
use crate::folder::KeptData;
use crate::logs::LogReport;
use crate::report::commands::Commands;
use crate::report::{Figures, RealRun};
use crate::settings::layout::LeaderSource;
use crate::settings::overrides::Overrides;
use crate::settings::plan::Plan;

/// Calls [`execute`] without overrides, and returns the main results.
pub fn run(
    plan: Plan,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> BoxFuture<'static, Result<Report, Error>> {
    let run = run_with(plan, Overrides::default(), progress, cancel);
    Box::pin(async { Ok(run.await?.report) })
}

/// Calls [`execute`], and converts the run's record to [`Results`].
pub fn run_with(
    plan: Plan,
    overrides: Overrides,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> BoxFuture<'static, Result<Results, Error>> {
    let run = execute(plan, overrides, progress, cancel);
    Box::pin(async { run.await.map(Results::new) })
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The overall verdict: `valid`, `invalid` or `unknown`. It can be `unknown` even if all checks passed,
    /// for example if no fault had an effect.
    pub verdict: &'static str,
    /// Why the verdict is not `valid`, in a sentence.
    pub reason: Option<String>,
    /// The program under test.
    pub program: Program,
    /// The verdict of each checker.
    pub checks: Vec<Check>,
    /// Responses with data that no client wrote; one is enough for `invalid`.
    pub violations: Vec<Violation>,
    /// The protocol requests that clients sent for the operations involved in a consistency violation. Empty
    /// if the history already shows these requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<Sent>,
    /// The seed that determines the ops and faults.
    pub seed: u64,
    /// The run directory.
    pub folder: PathBuf,
    /// Node failures that don't show in the clients' results, such as crashes or diverged replicas.
    pub failings: Failings,
    /// The built-in faults that were injected and healed, and whether they had an effect.
    #[serde(serialize_with = "with_texts")]
    pub faults: Vec<FaultReport>,
    /// All faults that could not be injected, each with the reason.
    pub skipped: Vec<String>,
    /// The kinds of fault that were requested and never had an effect.
    pub untested: Vec<Untested>,
    /// Notes for the user. Checkers ignore them.
    pub notes: Vec<String>,
    /// The statistics of the run.
    pub figures: Figures,
    /// All changes of leadership.
    pub leaders: Vec<LeaderChange>,
    /// The data of the nodes, if it was kept.
    pub data: Option<KeptData>,
    /// The commands to check and repeat the run.
    pub commands: Commands,
}

/// Serializes each fault with an additional, human-readable `text` key.
fn with_texts<S: Serializer>(faults: &[FaultReport], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct WithText<'a> {
        #[serde(flatten)]
        fault: &'a FaultReport,
        text: String,
    }
    serializer.collect_seq(faults.iter().map(|fault| WithText { fault, text: fault.to_string() }))
}

impl Report {
    /// Returns the verdict as an enum.
    pub fn typed_verdict(&self) -> engine::Verdict {
        engine::Verdict::of_word(self.verdict)
    }

    /// The exit code: 0 valid, 1 invalid, 2 unknown.
    pub fn exit_code(&self) -> u8 {
        match self.typed_verdict() {
            engine::Verdict::Valid => 0,
            engine::Verdict::Invalid => 1,
            engine::Verdict::Unknown => 2,
        }
    }

    /// Whether the verdict is `valid`.
    pub fn is_valid(&self) -> bool {
        self.typed_verdict() == engine::Verdict::Valid
    }
}

/// All results of a run.
#[derive(Clone, Debug)]
pub struct Results {
    /// The verdict, its evidence, and statistics.
    pub report: Report,
    /// The method by which the run identified the leader.
    pub leader: LeaderSource,
    /// The nodes of each role.
    pub roles: BTreeMap<String, Nodes>,
    /// The longest time without a successful write, and how many acknowledged writes were lost.
    pub writes: Writes,
    /// The result of each invariant of the system file.
    pub invariants: Vec<application::Finding>,
    /// The custom faults, defined in the system file, that were injected and healed. In JSON, they are listed
    /// under `faults`.
    pub own_faults: Vec<OwnFaultReport>,
    /// The faults and resources that the run could not clean up, with the command to retry.
    pub left: Option<String>,
    /// The test coverage of the run.
    pub coverage: Coverage,
    /// The diagnosis of a consistency violation: the name of the anomaly, and the leader and faults at that
    /// time.
    pub diagnosis: Option<Diagnosis>,
    /// The observed leaders over time.
    pub leadership: Leadership,
    /// The notable lines of the nodes' output: fatal messages, and matches of the system file's patterns.
    pub logs: LogReport,
    /// Whether the verdict is unknown only because a checker ran out of time or memory.
    pub checker_gave_up: bool,
    /// A sentence that describes the service that was still unavailable at the end of the run.
    pub outage: Option<String>,
    /// The nodes at which several reads or ops were tried and none succeeded. The verdict says nothing about
    /// their data.
    pub nodes_without_service: Nodes,
    /// The error, if one of the harness's own disks or links failed. The system is not to blame for the
    /// consequences.
    pub harness_failure: Option<String>,
    /// All bugs that the run has found, the most serious first. A crash, a failed restart and a cluster that
    /// doesn't recover are listed even if they leave the verdict *unknown*.
    pub findings: Vec<Finding>,
    /// The reasons why the run is inconclusive, for example that no fault had an effect. Bugs are listed in
    /// `findings` instead.
    pub doubts: Vec<Finding>,
    /// The notes of the report that say what the run has not tested.
    pub coverage_notes: Vec<String>,
    /// True if a fault stopped or isolated the leader. This is not part of the JSON.
    pub has_hit_leader: bool,
    record: RealRun,
}

impl Results {
    pub(crate) fn new(record: RealRun) -> Results {
        let RealRun {
            verdict,
            reason,
            findings,
            doubts,
            seed,
            faults,
            coverage,
            folder,
            commands,
            details,
            ..
        } = record.clone();
        // Recognize built-in faults by the `bite` key, which only their reports have. The name is not enough,
        // because a custom fault can have the name of a built-in fault.
        let (built_in, custom): (Vec<_>, Vec<_>) =
            faults.into_iter().partition(|fault| fault.details.contains_key("bite"));
        let report = Report {
            verdict: verdict.word(),
            reason,
            seed,
            folder: folder.unwrap_or_default(),
            faults: convert(&built_in),
            commands: Commands {
                check: commands.check,
                same_faults: commands.same_faults,
                repeat: commands.repeat,
            },
            program: details.program,
            checks: details.checks,
            violations: details.violations,
            sent: details.sent,
            failings: details.failings,
            skipped: details.skipped,
            untested: details.untested,
            notes: details.notes,
            figures: details.figures,
            leaders: details.leaders,
            data: details.data,
        };
        Results {
            report,
            coverage,
            findings,
            doubts,
            own_faults: convert(&custom),
            leader: details.leader.unwrap_or(LeaderSource::Observed),
            diagnosis: details.full_diagnosis,
            writes: details.writes,
            invariants: details.invariants,
            left: details.left,
            leadership: details.leadership,
            logs: details.logs,
            checker_gave_up: details.checker_gave_up == Some(true),
            outage: details.outage,
            nodes_without_service: details.nodes_without_service,
            harness_failure: details.harness_failure,
            coverage_notes: details.coverage_notes,
            roles: details.roles,
            has_hit_leader: details.has_hit_leader,
            record,
        }
    }

    /// Returns the checker result that contains the evidence for this finding, or `None` if the finding
    /// didn't come from a checker.
    pub fn check_of(&self, finding: &Finding) -> Option<&Check> {
        self.record.details.check_of(finding)
    }

    /// Returns a line for each built-in or custom fault, in the order of injection.
    pub fn fault_lines(&self) -> Vec<String> {
        self.faults().map(|(line, _)| line).collect()
    }

    fn faults(&self) -> impl Iterator<Item = (String, Value)> {
        let built_in = self.report.faults.iter().map(|fault| (fault.began, fault.to_string(), json!(fault)));
        let own = self.own_faults.iter().map(|fault| (fault.began, fault.to_string(), json!(fault)));
        built_in.chain(own).sorted_by_key(|(began, ..)| *began).map(|(_, line, mut keys)| {
            keys["text"] = json!(line);
            (line, keys)
        })
    }
}

fn convert<T: DeserializeOwned>(faults: &[RecordedFault]) -> Vec<T> {
    serde_json::from_value(json!(faults)).expect("a recorded fault has all keys of its report")
}

impl Serialize for Results {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The caller may have changed the public fields, so they replace the record's values.
        let mut record = self.record.clone();
        record.findings.clone_from(&self.findings);
        record.doubts.clone_from(&self.doubts);
        let mut all = json!(record);
        let report = serde_json::to_value(&self.report).map_err(serde::ser::Error::custom)?;
        for (key, value) in report.as_object().into_iter().flatten() {
            all[key] = value.clone();
        }
        all["faults"] = self.faults().map(|(_, keys)| keys).collect();
        // Remove the `format` version, so that readers treat this JSON as the old, unversioned format. The
        // faults written above lack keys that the current format has.
        all.as_object_mut().and_then(|all| all.shift_remove("format"));
        all["writes"] = json!(self.writes);
        all["invariants"] = json!(self.invariants);
        all["left"] = json!(self.left);
        all["leadership"] = json!(self.leadership);
        all["logs"] = json!(self.logs);
        all["checker_gave_up"] = json!(self.checker_gave_up);
        all["outage"] = json!(self.outage);
        all["nodes_without_service"] = json!(self.nodes_without_service);
        all["harness_failure"] = json!(self.harness_failure);
        all["coverage_notes"] = json!(self.coverage_notes);
        all["roles"] = json!(self.roles);
        all["coverage"] = json!(self.coverage);
        all["leader"] = json!(self.leader);
        all["diagnosis"] = json!(self.diagnosis);
        all.serialize(serializer)
    }
}
