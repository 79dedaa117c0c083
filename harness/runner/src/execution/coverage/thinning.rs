//! Keeps the [log of ops](super::op_log) small in a long run.
//!
//! The readers of the log count ops, and look for the first op of some kind after a given time. For old ops
//! it is enough to know those answers to within a second. So of all similar ops that ended in the same
//! second, we keep the first and the last, and add the count of the others to the last one.

use std::collections::HashMap;
use std::time::Duration;

use super::op_log::LoggedOp;

/// The number of recent ops that are never merged.
const EXACT_OPS: usize = 50_000;
/// The length of the time buckets within which ops are merged.
const PERIOD: Duration = Duration::from_secs(1);
/// Ops slower than this are never merged, because their latency may be the symptom of a fault.
const MAX_LATENCY: Duration = Duration::from_millis(300);

/// Merges the oldest `PERIOD` of the unmerged ops, `ops[from..]`, if at least `EXACT_OPS` would remain.
/// Returns the new index of the first unmerged op.
pub(super) fn thin(ops: &mut Vec<LoggedOp>, from: usize) -> usize {
    let old = &ops[from..ops.len().saturating_sub(EXACT_OPS).max(from)];
    let Some((first, last)) = old.first().zip(old.last()) else { return from };
    let end = first.ended.after(PERIOD);
    if last.ended < end {
        return from;
    }
    let period = &old[..old.partition_point(|op| op.ended < end)];
    let merged = merge(period);
    let exact_from = from + merged.len();
    ops.splice(from..from + period.len(), merged);
    exact_from
}

fn merge(ops: &[LoggedOp]) -> Vec<LoggedOp> {
    let mut merged = Vec::new();
    // The first op of each kind goes straight into `merged`. This map accumulates the later ones into a
    // single entry.
    let mut latest: HashMap<_, Option<LoggedOp>> = HashMap::new();
    for &op in ops {
        let kind = (
            op.node,
            op.name,
            op.is_write,
            op.is_read,
            op.phase,
            op.outcome,
            op.is_conflict,
            op.is_late_success,
        );
        match latest.get_mut(&kind) {
            _ if op.latency() > MAX_LATENCY => merged.push(op),
            Some(last) => {
                *last = Some(LoggedOp { count: op.count + last.map_or(0, |last| last.count), ..op });
            }
            None => {
                latest.insert(kind, None);
                merged.push(op);
            }
        }
    }
    merged.extend(latest.into_values().flatten());
    merged.sort_by_key(|op| (op.ended, op.began, op.node));
    merged
}

#[cfg(test)]
mod tests {
    use nemesis::{NodeId, Time};

    use super::super::op_log::{LoggedOutcome, OpLog, Phase};
    use super::*;

    #[test]
    fn long_log_stays_small_and_keeps_its_counts() {
        const OPS: u64 = 200_000;
        let at = |op: u64| Time(op * 100_000);
        let mut log = OpLog::default();
        let name = log.number_of("write");
        for op in 0..OPS {
            let node = NodeId(if op % 4 == 0 { 1 } else { 2 });
            let outcome = if op == 12_345 { LoggedOutcome::Unknown } else { LoggedOutcome::Success };
            let (began, ended) = (at(op), at(op + 1));
            let phase = Phase::Calm;
            log.push(
                LoggedOp {
                    began,
                    ended,
                    node,
                    name,
                    is_write: true,
                    is_read: false,
                    phase,
                    outcome,
                    is_conflict: false,
                    is_late_success: false,
                    count: 1,
                },
                None,
            );
        }

        assert!(log.all().len() < EXACT_OPS + 11_000, "{} entries", log.all().len());
        assert!(log.all().is_sorted_by_key(|op| op.ended));
        let at_first_node = log.all().iter().filter(|op| op.node == NodeId(1));
        assert_eq!(at_first_node.map(|op| u64::from(op.count)).sum::<u64>(), OPS / 4);
        assert!(log.all().iter().any(|op| op.outcome == LoggedOutcome::Unknown && op.began == at(12_345)));
        assert_eq!(log.split_at(at(OPS - 49_999)).1.len(), EXACT_OPS);
    }
}
