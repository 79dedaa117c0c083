//! The statistics of a run: the outcomes and latencies of its ops.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::recorder::{Counts, Tally};

/// The statistics of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    /// The outcomes of all ops.
    pub ops: Counts,
    /// The outcomes by the name of the op.
    pub by_f: BTreeMap<String, Counts>,
    /// The most frequent errors of ops with their counts, in descending order.
    pub reasons: Vec<(String, u64)>,
    /// Ops that succeeded while a fault was active.
    pub(crate) ok_under_fault: u64,
    /// The number of leader changes.
    pub leader_changes: u64,
    /// How long clients and faults were active, in seconds.
    pub seconds: f64,
    /// The median latency of successful ops, in milliseconds.
    pub p50_ms: Option<f64>,
    /// The 99th percentile latency of successful ops, in milliseconds.
    pub p99_ms: Option<f64>,
    /// How long the checkers took, in seconds.
    pub check_seconds: f64,
}

/// The maximum number of distinct errors in a report.
const SHOWN_REASONS: usize = 5;

impl Figures {
    /// Computes the statistics of a run.
    pub(crate) fn new(tally: Tally, leader_changes: u64, lasted: Duration) -> Figures {
        let mut reasons: Vec<(String, u64)> = tally.reasons.into_iter().collect();
        reasons.sort_by_key(|(_, count)| Reverse(*count));
        reasons.truncate(SHOWN_REASONS);
        let quantile = |share| tally.latencies.quantile(share).map(|took| took.as_secs_f64() * 1000.0);
        Figures {
            ops: tally.counts,
            reasons,
            ok_under_fault: tally.ok_under_fault,
            leader_changes,
            seconds: lasted.as_secs_f64(),
            p50_ms: quantile(0.5),
            p99_ms: quantile(0.99),
            check_seconds: 0.0,
            by_f: tally.by_f,
        }
    }
}
