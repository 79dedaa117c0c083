//! The result of a run: verdict, evidence, figures, and the commands to repeat it.

pub(crate) mod commands;
mod conclude;
mod damage;
mod details;
pub mod figures;
mod findings;
mod html;
mod invariants;
mod judgment;
mod results;
mod startup;
mod suspects;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Serialize, Serializer};

pub(crate) use self::conclude::conclude;
pub use self::details::page_details;
pub use self::html::html_of_stored_run;
pub(crate) use self::html::write_for_startup_crash;
pub use self::results::{Results, note_on_service};
use crate::cluster::leaders::LeaderChange;
pub use crate::execution::findings::{
    Check, Failings, FaultReport, OwnFaultReport, Program, Sent, Standing, Untested,
};
use crate::execution::recorder::{Counts, Tally, Violation};
pub use crate::execution::{latency, progress};
pub use crate::folder::{self, KeptData};
#[doc(hidden)]
pub use crate::released::again;
use crate::report::commands::Commands;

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
    /// The verdict as a type.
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
