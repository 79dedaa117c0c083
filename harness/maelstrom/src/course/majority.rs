//! Checks that the majority side of a partition makes progress.
//!
//! A partition lasts only seconds, and a correct Raft may need longer to make progress: its leader may
//! backtrack through a long log, one entry per rejection. A short stall therefore doesn't prove a bug. The
//! run is repeated with that partition extended, and fails only if the majority still makes no progress
//! within [`MAJORITY_TIME`].

use history::NodeId;

use super::rules::of_type;
use crate::driver::{Fault, Finding, MILLISECOND, PlannedFault, Record, SECOND, Sent};

/// The time within which a partitioned majority must make progress.
pub(crate) const MAJORITY_TIME: u64 = 60 * SECOND;
/// The minimum length of a partition to check for progress. Even a fast cluster may not finish an election in
/// less time.
const SUSPECT_TIME: u64 = 2 * SECOND;
/// Messages sent this soon after a partition starts are ignored, because earlier events may have caused them.
const GRACE_PERIOD: u64 = 500 * MILLISECOND;

#[derive(Clone, Copy, Debug)]
pub(crate) enum RequiredProgress {
    Elect,
    Commit,
}

impl RequiredProgress {
    pub(crate) fn check(self, record: &Record) -> Option<Finding> {
        let partition = self.stalled_partitions(record, MAJORITY_TIME).next()?;
        let (rule, failure) = match self {
            RequiredProgress::Elect => {
                ("no-leader", "had no leader: none of them sent `append` with its `term`")
            }
            RequiredProgress::Commit => ("no-commit", "acknowledged no write"),
        };
        let nodes = majority(partition)?.join(" and ");
        let [from, until] = [partition.from, partition.until].map(|time| (record.began + time) / MILLISECOND);
        Some(Finding::new(rule, format!("{nodes} were a majority from {from} to {until} ms, and {failure}")))
    }

    /// Returns the partitions during which the majority appears to have stalled.
    pub(crate) fn suspects(self, record: &Record) -> Vec<PlannedFault> {
        self.stalled_partitions(record, SUSPECT_TIME).cloned().collect()
    }

    /// True if the last fault is a partition whose majority made the required progress.
    pub(crate) fn is_done_at_end(self, record: &Record) -> bool {
        record.script.faults.last().is_some_and(|last| self.is_done(record, last))
    }

    /// Returns the partitions of at least this length whose majority didn't make the required progress.
    fn stalled_partitions(self, record: &Record, length: u64) -> impl Iterator<Item = &PlannedFault> {
        let long = record.script.faults.iter().filter(move |planned| planned.until - planned.from >= length);
        long.filter(move |planned| {
            let is_due = match self {
                RequiredProgress::Elect => majority(planned).is_some(),
                // A commit is only expected if a node in the majority was sent a write.
                RequiredProgress::Commit => has_message(record, planned, "write", |sent| &sent.dest),
            };
            is_due && !self.is_done(record, planned)
        })
    }

    fn is_done(self, record: &Record, partition: &PlannedFault) -> bool {
        let proof = match self {
            RequiredProgress::Elect => "append",
            RequiredProgress::Commit => "write_ok",
        };
        has_message(record, partition, proof, |sent| &sent.from)
    }
}

/// True if a message of this type was sent during the partition, and the node that `end` selects (its sender
/// or receiver) is in the majority.
fn has_message(record: &Record, partition: &PlannedFault, kind: &str, end: fn(&Sent) -> &str) -> bool {
    let nodes = majority(partition).unwrap_or_default();
    let times = record.began + partition.from + GRACE_PERIOD..record.began + partition.until;
    of_type(record, kind).any(|sent| times.contains(&sent.time) && nodes.iter().any(|node| node == end(sent)))
}

fn majority(planned: &PlannedFault) -> Option<Vec<String>> {
    let Fault::Partition { blocks } = &planned.fault else { return None };
    let node_count: usize = blocks.iter().map(Vec::len).sum();
    let block = blocks.iter().find(|block| 2 * block.len() > node_count)?;
    Some(block.iter().map(ToString::to_string).collect())
}

/// True if writes succeeded during an earlier fault that disabled all nodes on this partition's minority
/// side. That shows that none of those nodes is a fixed primary.
pub(crate) fn has_served_without_minority(record: &Record, partition: &PlannedFault) -> bool {
    let minority = absent_nodes(partition);
    let mut earlier = record.script.faults.iter().filter(|fault| fault.until <= partition.from);
    earlier.any(|fault| {
        let absent = absent_nodes(fault);
        minority.iter().all(|node| absent.contains(node)) && has_write_during(record, fault)
    })
}

/// The nodes that a fault stops or cuts off from a majority.
fn absent_nodes(planned: &PlannedFault) -> Vec<NodeId> {
    match &planned.fault {
        Fault::Partition { blocks } if majority(planned).is_some() => {
            let node_count: usize = blocks.iter().map(Vec::len).sum();
            blocks.iter().filter(|block| 2 * block.len() < node_count).flatten().copied().collect()
        }
        Fault::Pause { node } | Fault::Kill { node } => vec![*node],
        _ => Vec::new(),
    }
}

/// True if a write began and succeeded during the fault, at a node that the fault didn't stop or cut off. A
/// write that began earlier doesn't count, because a delayed message from a disabled node may have completed
/// it.
fn has_write_during(record: &Record, planned: &PlannedFault) -> bool {
    let absent = absent_nodes(planned);
    let times = record.began + planned.from..record.began + planned.until;
    let mut writes = record.history.attempts.iter().filter(|op| op.op.0.f == "write" && op.ret().is_some());
    writes.any(|write| {
        let is_within = times.contains(&write.invoked.time)
            && write.completed.is_some_and(|completed| times.contains(&completed.time));
        is_within && write.node.is_some_and(|node| !absent.contains(&node))
    })
}

/// Truncates the faults at the end of `partition`, and extends only that partition by `time`.
pub(crate) fn extended(faults: &[PlannedFault], partition: &PlannedFault, time: u64) -> Vec<PlannedFault> {
    let end = partition.until;
    let earlier = faults.iter().filter(|planned| planned.from < end);
    let earlier =
        earlier.map(|planned| PlannedFault::new(planned.from, planned.until.min(end), planned.fault.clone()));
    earlier.chain([PlannedFault::new(end, end + time, partition.fault.clone())]).collect()
}
