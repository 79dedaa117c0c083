//! Detects a node that serves reads, but from some point on reports a conflict for every write.
//!
//! Such a node violates no safety property, and the other nodes satisfy the [progress](super::progress) check
//! for it. Its writes may be broken for good, so the verdict is *unknown*.
//!
//! A correct node can lose every race too, so a conflict counts only if nothing explains it. No fault was
//! active, no other op was in flight, and no write can have taken effect since the node's previous conflict.
//! The last condition allows for a node that caches the state, and refreshes its cache after a conflict.
//!
//! Only errors 22 (precondition failed) and 30 (transaction conflict) report a conflict. A follower or a
//! read-only replica may reject every write with another error, such as 11 (unavailable) or 14 (abort).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use history::{NodeId, Outcome};

use super::most_common_failure;
use super::progress::{has_fault, is_served, is_write, span};
use super::typed::PlainAttempt;
use crate::driver::SECOND;
use crate::driver::record::Record;

/// The number of unexplained conflicts that makes a node suspect.
const MIN_CONFLICTS: usize = 5;
/// The minimum time that those conflicts span. A node may need a moment to catch up after a fault.
const MIN_SPAN: u64 = 5 * SECOND;

/// Returns the reason for an *unknown* verdict, if some node ends the run rejecting writes with conflicts.
pub(super) fn doubt(record: &Record) -> Option<String> {
    let mut ops: Vec<&PlainAttempt> = record.history.attempts.iter().collect();
    ops.sort_by_key(|op| op.invoked.index);

    let mut readers = BTreeSet::new();
    // The invocation of each node's last successful write.
    let mut last_writes = BTreeMap::new();
    for op in ops.iter().filter(|op| op.ret().is_some()) {
        let Some(node) = op.node else { continue };
        if is_write(&op.op.0) {
            last_writes.insert(node, op.invoked);
        } else {
            readers.insert(node);
        }
    }
    // Other rules report a run in which all nodes stop accepting writes.
    let (writer, _) = last_writes.iter().max_by_key(|(_, invoked)| invoked.index)?;
    readers.remove(writer);

    readers.into_iter().find_map(|node| {
        let mut conflicts = unexplained_conflicts(record, &ops, node);
        let mut since = String::new();
        // A successful write shows that the node has recovered from any earlier conflicts.
        if let Some(last_write) = last_writes.get(&node) {
            conflicts.retain(|op| op.invoked.index > last_write.index);
            since = format!(" after second {:.1}", Duration::from_nanos(last_write.time).as_secs_f64());
        }
        // Each fault can make the node fall behind again, so consider each fault-free period separately.
        let conflicts = conflicts
            .chunk_by(|op, next| !has_fault(record, op.invoked.time, next.invoked.time))
            .find(|period| period.len() >= MIN_CONFLICTS && span(period) >= MIN_SPAN)?;
        Some(format!(
            "no write succeeded at {node}{since}, although {writer} accepted writes: {node} reported {} \
             conflicts without a fault or a competing op; {}; if the node is read-only by design, reply \
             with error 11",
            conflicts.len(),
            most_common_failure(record, conflicts.iter().copied())
        ))
    })
}

/// Returns the writes at `node` that ended in a conflict that nothing explains. `ops` is the whole history,
/// in invocation order.
fn unexplained_conflicts<'a>(
    record: &Record,
    ops: &[&'a PlainAttempt],
    node: NodeId,
) -> Vec<&'a PlainAttempt> {
    let mut conflicts = Vec::new();
    // The history index by which all earlier ops had completed.
    let mut busy_until = 0;
    // True if the data can't have changed since the node's previous conflict.
    let mut is_up_to_date = false;
    for (position, &op) in ops.iter().enumerate() {
        let Some(completed) = op.completed else { break };
        let is_next_later = ops.get(position + 1).is_none_or(|next| next.invoked.index > completed.index);
        let is_alone = busy_until <= op.invoked.index && is_next_later;
        busy_until = busy_until.max(completed.index);
        if !is_write(&op.op.0) {
            continue;
        }

        let code = record.error_codes.get(&op.invoked.index).copied();
        if op.node == Some(node) && matches!(code, Some(22 | 30)) {
            let is_undisturbed = is_alone && !has_fault(record, op.invoked.time, completed.time);
            // Error 22 is a normal result for a `cas`.
            if is_undisturbed && is_up_to_date && !is_served(&op.op.0, &op.outcome, code) {
                conflicts.push(op);
            }
            is_up_to_date = is_undisturbed;
        } else if !matches!(op.outcome, Outcome::Fail(_)) {
            is_up_to_date = false;
        }
    }
    conflicts
}

#[cfg(test)]
mod tests {
    use checker::Budget;
    use history::Invocation;

    use super::super::progress::tests::{Reply, recorded};
    use super::*;
    use crate::driver::script::{Fault, PlannedFault};
    use crate::driver::settings::DriverSettings;
    use crate::driver::workloads::Workload;

    /// Builds a record in which n0 and n1 take turns of 10 s. Every op succeeds at n0, and `at_n1` chooses
    /// the outcomes at n1.
    fn two_nodes(workload: Workload, at_n1: impl Fn(u64, &Invocation) -> Reply) -> (DriverSettings, Record) {
        let node_at = |time: u64| NodeId(u16::from(time % (20 * SECOND) >= 10 * SECOND));
        let reply =
            |time, op: &Invocation| if node_at(time) == NodeId(1) { at_n1(time, op) } else { Reply::Ok };
        let (settings, mut record) = recorded(workload, reply);
        for op in &mut record.history.attempts {
            op.node = Some(node_at(op.invoked.time));
        }
        (settings, record)
    }

    fn rejecting_writes(code: i64) -> impl Fn(u64, &Invocation) -> Reply {
        move |_, op| if is_write(op) { Reply::Error(code) } else { Reply::Ok }
    }

    #[test]
    fn node_that_reports_a_conflict_for_every_write_is_a_doubt() {
        for (workload, code) in
            [(Workload::LinKv, 22), (Workload::TxnListAppend, 30), (Workload::GCounter, 22)]
        {
            let (_, record) = two_nodes(workload, rejecting_writes(code));
            let why = doubt(&record).unwrap();
            assert!(why.starts_with("no write succeeded at n1, although n0 accepted writes"), "{why}");
        }
    }

    #[test]
    fn doubt_makes_the_verdict_unknown() {
        let (settings, mut record) = two_nodes(Workload::LinKv, rejecting_writes(30));
        // Make the fake replies linearizable: drop each `cas`, and let reads return the latest write.
        record.history.attempts.retain(|op| op.op.0.f != "cas");
        let mut latest = Outcome::Fail("no such key".to_owned());
        for op in &mut record.history.attempts {
            if !is_write(&op.op.0) {
                op.outcome.clone_from(&latest);
            } else if op.ret().is_some() {
                latest.clone_from(&op.outcome);
            }
        }

        let results = crate::driver::check(&settings, &record, &Budget::default());

        assert_eq!(results.verdict, crate::driver::DriverVerdict::Unknown(doubt(&record).unwrap()));
        assert!(results.is_suspicious);
    }

    #[test]
    fn follower_may_reject_every_write() {
        for code in [11, 14] {
            let (_, record) = two_nodes(Workload::TxnListAppend, rejecting_writes(code));
            assert_eq!(doubt(&record), None, "error {code}");
        }
        let (_, record) = two_nodes(Workload::TxnListAppend, |_, _| Reply::Error(30));
        assert_eq!(doubt(&record), None, "the node serves no reads either");
    }

    #[test]
    fn failed_cas_is_not_a_conflict() {
        let (_, record) = two_nodes(Workload::LinKv, |_, op| match op.f.as_str() {
            "cas" => Reply::Error(22),
            "write" => Reply::Error(11),
            _ => Reply::Ok,
        });
        assert_eq!(doubt(&record), None);
    }

    #[test]
    fn node_that_stops_accepting_writes_is_a_doubt() {
        let reply = |time, op: &Invocation| {
            if time >= 20 * SECOND && is_write(op) { Reply::Error(30) } else { Reply::Ok }
        };
        let (_, record) = two_nodes(Workload::TxnListAppend, reply);
        let why = doubt(&record).unwrap();
        assert!(why.starts_with("no write succeeded at n1 after second 19."), "{why}");
    }

    #[test]
    fn node_that_recovers_from_conflicts_is_not_a_doubt() {
        // n1 has conflicts in its first turn, and accepts writes until it becomes a follower in its last.
        let reply = |time, op: &Invocation| match time / SECOND {
            ..20 if is_write(op) => Reply::Error(30),
            70.. if is_write(op) => Reply::Error(11),
            _ => Reply::Ok,
        };
        let (_, record) = two_nodes(Workload::TxnListAppend, reply);
        assert_eq!(doubt(&record), None);
    }

    #[test]
    fn faults_and_competition_explain_conflicts() {
        let (_, broken) = two_nodes(Workload::TxnListAppend, rejecting_writes(30));

        let mut faulty = broken.clone();
        faulty.script.faults.push(PlannedFault::new(0, 76 * SECOND, Fault::Loss { percent: 10 }));
        assert_eq!(doubt(&faulty), None, "the node had only 4 s to catch up");

        let mut flapping = broken.clone();
        let starts = (0..80).step_by(4).map(|second| second * SECOND);
        let faults = starts.map(|from| PlannedFault::new(from, from + SECOND, Fault::Loss { percent: 10 }));
        flapping.script.faults.extend(faults);
        assert_eq!(doubt(&flapping), None, "the node never had more than 3 s to catch up");

        let mut contended = broken.clone();
        contended.history.attempts[0].completed.as_mut().unwrap().index = u64::MAX;
        assert_eq!(doubt(&contended), None, "the first op overlaps all others");

        // Move every second write to n0, where it succeeds.
        let mut outdated = broken;
        let success = outdated.history.attempts[0].outcome.clone();
        for op in outdated.history.attempts.iter_mut().filter(|op| is_write(&op.op.0)).step_by(2) {
            op.node = Some(NodeId(0));
            op.outcome = success.clone();
        }
        assert_eq!(doubt(&outdated), None, "the data changed before each attempt");
    }
}
