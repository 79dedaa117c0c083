//! The result of a run: verdict, evidence, figures, and the commands to repeat it.

pub mod again;
pub mod figures;
pub mod folder;
pub mod latency;
pub mod progress;
mod results;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use checker::draw::html::{self, RunSummary};
use checker::{Verdict, Witness, WitnessOp};
use nemesis::{Effect, Fault, Time};
use serde::{Serialize, Serializer};

pub use self::results::{OwnFaultReport, Results};
use crate::again::Commands;
use crate::cluster::leaders::LeaderChange;
use crate::recorder::{Counts, Tally, Violation};

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// `valid`, `invalid` or `unknown`: all checks together, and whether the run can prove anything.
    pub verdict: &'static str,
    /// Why the verdict is not `valid`, in a sentence.
    pub reason: Option<String>,
    /// The program under test.
    pub program: Program,
    /// The verdict of each checker.
    pub checks: Vec<Check>,
    /// Responses with data that no client wrote; one is enough for `invalid`.
    pub violations: Vec<Violation>,
    /// What clients sent for the ops that contradict each other, if the ops do not say it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<Sent>,
    /// The seed, which fixes ops and faults.
    pub seed: u64,
    /// The run's folder.
    pub folder: PathBuf,
    /// Failures of nodes that no client saw as a wrong result.
    pub failings: Failings,
    /// All faults that were injected and healed, and whether they had an effect.
    #[serde(serialize_with = "with_texts")]
    pub faults: Vec<FaultReport>,
    /// All faults that could not be injected, each with the reason.
    pub skipped: Vec<String>,
    /// The kinds of fault that were requested and never had an effect.
    pub untested: Vec<Untested>,
    /// Other facts for the user, which no checker considers.
    pub notes: Vec<String>,
    /// Figures.
    pub figures: Figures,
    /// All changes of leadership.
    pub leaders: Vec<LeaderChange>,
    /// The data of the nodes, if it was kept.
    pub data: Option<KeptData>,
    /// The commands to check and repeat the run.
    pub commands: Commands,
}

/// The program under test.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Program {
    /// The name of the system on the command line.
    pub system: String,
    /// The version that the first node reported.
    pub version: Option<String>,
    /// The path of the program.
    pub path: Option<PathBuf>,
}

impl fmt::Display for Program {
    /// Such as `etcd 3.5.1 (/usr/bin/etcd)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.system)?;
        self.version.iter().try_for_each(|version| write!(f, " {version}"))?;
        self.path.iter().try_for_each(|path| write!(f, " ({})", path.display()))
    }
}

/// Data of nodes that was kept after the run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct KeptData {
    /// The folder with the folders of all nodes.
    pub path: PathBuf,
    /// The total size in bytes.
    pub bytes: u64,
}

/// Failures of nodes that no client saw as a wrong result. A `disagreement` makes the verdict `invalid`; the
/// others make it `unknown` unless it is `invalid` anyway.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Failings {
    /// Nodes that ended by themselves, with the last line of their output.
    pub ended: Vec<String>,
    /// What did not recover after all faults were healed. Slow final reads are not included: the machine may be
    /// the cause.
    pub stuck: Vec<String>,
    /// A difference between the data of two nodes at the same revision, or one that did not end.
    pub disagreement: Option<String>,
}

/// The verdict of one checker.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    /// The model that the history was checked against.
    pub name: &'static str,
    /// The verdict.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// What else it has found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
}

impl Check {
    /// The name of the check for lost commits. It needs more than the history, and is listed only if it found one.
    pub const DURABILITY: &str = "durability";
}

/// What a client sent for an op, such as SQL statements.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Sent {
    /// The op: its process, and its lines in the history.
    pub op: String,
    /// Each request.
    pub requests: Vec<String>,
}

impl Sent {
    /// What was sent for this op.
    pub(crate) fn of(witness: &Witness, op: &WitnessOp, requests: Vec<String>) -> Sent {
        let name = witness.name_of(op).map_or_else(String::new, |name| format!("{name}, "));
        let last = op.completed.map_or_else(String::new, |line| format!(" to {line}"));
        Sent { op: format!("{name}process {}, index {}{last}", op.process, op.invoked), requests }
    }
}

/// A kind of fault that was requested, and that the verdict says nothing about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Untested {
    /// The kind of fault.
    pub fault: &'static str,
    /// Why it was not tested.
    pub why: &'static str,
}

impl Untested {
    /// Why a kind of fault is untested, if it is. `effects` tells for each injected one whether it had an effect.
    pub(crate) fn why(
        missed_moment: bool,
        effects: impl Iterator<Item = bool>,
        was_skipped: bool,
    ) -> Option<&'static str> {
        match effects.max() {
            _ if missed_moment => Some("was not injected by a step whose moment never came"),
            Some(true) => None,
            Some(false) => Some("had no effect"),
            None if was_skipped => Some("could not be injected"),
            None => Some("was not injected: the run was too short"),
        }
    }
}

impl fmt::Display for Untested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.fault, self.why)
    }
}

/// A fault that was injected and healed.
#[derive(Clone, Debug, Serialize)]
pub struct FaultReport {
    /// The fault, with the names of the nodes or links.
    #[serde(flatten)]
    pub fault: Fault,
    /// When it was requested.
    pub began: Time,
    /// When its end was requested.
    pub heal_requested: Time,
    /// When it was healed completely, and all nodes had been started again.
    pub heal_effective: Time,
    /// Client ops that were open when it took effect, or began before its end was requested.
    pub ops: u64,
    /// Whether it took effect.
    pub took_effect: bool,
    /// The fact that shows it, or that is missing.
    pub because: String,
    /// Both, as earlier releases wrote them.
    #[doc(hidden)]
    pub bite: Standing,
}

impl fmt::Display for FaultReport {
    /// `2.003 s to 7.008 s: kill n1; took effect: n1 (process 81) ended by signal 9`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&fault_line(
            [self.began, self.heal_effective],
            &self.fault,
            self.took_effect,
            &self.because,
        ))
    }
}

fn fault_line(times: [Time; 2], fault: &dyn fmt::Display, took_effect: bool, because: &str) -> String {
    let [from, to] = times.map(|time| time.since(Time::default()).as_secs_f64());
    let effect = if took_effect { "took effect" } else { "no effect" };
    format!("{from:.3} s to {to:.3} s: {fault}; {effect}: {because}")
}

/// Each fault with a `text` for people.
fn with_texts<S: Serializer>(faults: &[FaultReport], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct WithText<'a> {
        #[serde(flatten)]
        fault: &'a FaultReport,
        text: String,
    }
    serializer.collect_seq(faults.iter().map(|fault| WithText { fault, text: fault.to_string() }))
}

/// Whether a fault took effect, as earlier releases wrote it.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Standing {
    pub bit: bool,
    pub because: String,
}

impl From<Effect> for Standing {
    fn from(effect: Effect) -> Standing {
        let bit = effect.is_observed();
        let (Effect::Observed(because) | Effect::NotObserved(because)) = effect;
        Standing { bit, because }
    }
}

/// Figures of a run. They do not influence the verdict.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Figures {
    /// The outcomes of all ops.
    pub ops: Counts,
    /// The outcomes by the name of the op.
    pub by_f: BTreeMap<String, Counts>,
    /// Why ops did not succeed, the most frequent reason first.
    pub reasons: Vec<(String, u64)>,
    /// Ops that succeeded while a fault was active.
    pub ok_under_fault: u64,
    /// How often another node became the leader.
    pub leader_changes: u64,
    /// How long clients and faults were active, in seconds.
    pub seconds: f64,
    /// The median latency of successful ops, in milliseconds.
    pub p50_ms: Option<f64>,
    /// The 99th percentile of their latency, in milliseconds.
    pub p99_ms: Option<f64>,
    /// How long the checkers took, in seconds.
    pub check_seconds: f64,
}

/// How many reasons a report has.
const SHOWN_REASONS: usize = 5;

impl Figures {
    /// The figures of a run of this length.
    pub fn new(tally: Tally, leader_changes: u64, lasted: Duration) -> Figures {
        let mut reasons: Vec<(String, u64)> = tally.reasons.into_iter().collect();
        reasons.sort_by_key(|(_, count)| Reverse(*count));
        reasons.truncate(SHOWN_REASONS);
        let quantile = |share| tally.latencies.permille(share).map(|took| took.as_secs_f64() * 1000.0);
        Figures {
            ops: tally.counts,
            reasons,
            ok_under_fault: tally.ok_under_fault,
            leader_changes,
            seconds: lasted.as_secs_f64(),
            p50_ms: quantile(500),
            p99_ms: quantile(990),
            check_seconds: 0.0,
            by_f: tally.by_f,
        }
    }
}

impl Report {
    /// The exit code: 0 valid, 1 invalid, 2 unknown.
    pub fn exit_code(&self) -> u8 {
        match self.verdict {
            "valid" => 0,
            "invalid" => 1,
            _ => 2,
        }
    }

    /// Whether the verdict is `valid`.
    pub fn is_valid(&self) -> bool {
        self.exit_code() == 0
    }

    /// What the report page shows of it, beside the history. `harness check FOLDER` reads the same from `results.json`.
    pub(crate) fn summary(&self, faults: Vec<String>) -> RunSummary {
        let Program { system, version, path } = self.program.clone();
        let path = path.map(|path| path.to_string_lossy().into_owned());
        let Commands { check, same_faults, repeat } = self.commands.clone();
        let leaders = self.leaders.iter().map(|change| html::Leader {
            seconds: change.at.since(Time::default()).as_secs_f64(),
            leader: change.leader.to_string(),
        });
        let untested = self.untested.iter();
        RunSummary {
            verdict: self.verdict.to_owned(),
            reason: self.reason.clone(),
            program: html::Program { system, version, path },
            sent: self
                .sent
                .iter()
                .map(|one| html::Sent { op: one.op.clone(), requests: one.requests.clone() })
                .collect(),
            remarks: Vec::new(),
            leaders: leaders.collect(),
            faults: faults.into_iter().map(|text| html::RunFault { text }).collect(),
            untested: untested
                .map(|one| html::Untested { fault: one.fault.to_owned(), why: one.why.to_owned() })
                .collect(),
            commands: html::Commands { check, same_faults, repeat },
        }
    }
}
