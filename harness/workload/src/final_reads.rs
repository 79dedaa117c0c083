//! Final reads: when the run is over and all faults are healed, everything is read once more.
//!
//! These reads are the last chance to detect a lost write, so a failed read is retried. Some nodes may never
//! serve it. For example, a database standby rejects `SERIALIZABLE` transactions. A retry therefore goes to a
//! process whose last read succeeded. If there is none, processes take turns, so that every node is tried.
//! Reads that never succeed are counted, because a key that was not read was not checked.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use history::{Key, Kind, NodeId, Observation, Process};

use crate::generator::{Next, Now};

/// The number of failures on one node after which a read is abandoned.
const MAX_ATTEMPTS: u32 = 3;

/// Runs a list of ops, retrying those that fail. Generators use this helper for their last phase.
#[derive(Clone, Debug)]
pub struct FinalReads<Op> {
    ops: Vec<(Option<Key>, Op)>,
    progress: Progress,
}

/// The scheduling state of the final reads. It is separate from the generic `FinalReads` so that its code is
/// compiled only once.
#[derive(Clone, Debug, Default)]
struct Progress {
    due: VecDeque<Read>,
    open: BTreeMap<Process, Read>,
    /// The processes whose last read succeeded.
    served: BTreeSet<Process>,
    /// The processes whose last read failed.
    failed: BTreeSet<Process>,
    /// The process that was used last, for round-robin assignment.
    last: Option<Process>,
    given_up: usize,
}

#[derive(Clone, Debug)]
struct Read {
    /// The index of this read's op in [`FinalReads::ops`].
    position: usize,
    /// The number of failures on each node.
    failures: BTreeMap<Option<NodeId>, u32>,
}

impl<Op: Clone> FinalReads<Op> {
    /// Queues these ops in order.
    pub fn new(ops: impl IntoIterator<Item = (Option<Key>, Op)>) -> FinalReads<Op> {
        let ops: Vec<_> = ops.into_iter().collect();
        FinalReads { progress: Progress::new(ops.len()), ops }
    }

    /// Returns the next read to invoke, `Wait` if none can start now, or `Done` once all reads have succeeded
    /// or been abandoned.
    pub fn next(&mut self, now: Now<'_>) -> Next<Op> {
        if let Some((process, position)) = self.progress.start(now.free) {
            let (key, op) = self.ops[position].clone();
            return Next::Invoke { process, key, op };
        }
        let is_done = self.progress.due.is_empty() && self.progress.open.is_empty();
        if is_done { Next::Done } else { Next::Wait { until: None } }
    }

    /// Updates the progress from a history line.
    pub fn observe<Ret>(&mut self, seen: &Observation<Op, Ret>) {
        if !matches!(seen.kind, Kind::Invoke(_)) {
            self.progress.complete(seen.process, seen.node, matches!(seen.kind, Kind::Ok(_)));
        }
    }

    /// The number of ops that were abandoned after three failures on one node.
    pub fn given_up(&self) -> usize {
        self.progress.given_up
    }
}

impl Progress {
    fn new(reads: usize) -> Progress {
        let due = (0..reads).map(|position| Read { position, failures: BTreeMap::new() }).collect();
        Progress { due, ..Progress::default() }
    }

    /// Assigns the next read to a free process, if one is suitable. Returns the process and the read's
    /// position.
    fn start(&mut self, free: &[Process]) -> Option<(Process, usize)> {
        let is_retry = !self.due.front()?.failures.is_empty();
        let process = if is_retry { self.for_retry(free)? } else { in_turn(free, self.last)? };

        let read = self.due.pop_front().expect("a read is due");
        let position = read.position;
        self.open.insert(process, read);
        self.last = Some(process);
        Some((process, position))
    }

    /// Chooses the process for a retry. Returns `None` to wait for a busy process that is more likely to
    /// succeed.
    fn for_retry(&self, free: &[Process]) -> Option<Process> {
        let served: Vec<Process> =
            free.iter().copied().filter(|process| self.served.contains(process)).collect();
        if !served.is_empty() {
            return in_turn(&served, self.last);
        }
        // Wait for any busy process whose last read didn't fail. Errors often return faster than results, so
        // a slow process may be connected to the only working node.
        let is_promising = |process: &Process| !self.failed.contains(process);
        if self.open.keys().any(is_promising) { None } else { in_turn(free, self.last) }
    }

    fn complete(&mut self, process: Process, node: Option<NodeId>, is_ok: bool) {
        let Some(mut read) = self.open.remove(&process) else { return };
        if is_ok {
            self.served.insert(process);
            self.failed.remove(&process);
            return;
        }
        self.served.remove(&process);
        self.failed.insert(process);
        let failures = read.failures.entry(node).or_default();
        *failures += 1;
        if *failures < MAX_ATTEMPTS {
            self.due.push_back(read);
        } else {
            self.given_up += 1;
        }
    }
}

/// Returns the first process after `last`, wrapping around at the end. `processes` must be sorted.
pub(crate) fn in_turn(processes: &[Process], last: Option<Process>) -> Option<Process> {
    let later = processes.iter().find(|&&process| last.is_none_or(|last| process > last));
    later.or(processes.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs final reads with one client per node, where only the node `primary` serves reads. Returns the
    /// number of abandoned reads.
    fn given_up(keys: u32, nodes: u16, primary: u16) -> usize {
        let mut reads = FinalReads::new((0..keys).map(|key| (None, key)));
        let mut free: Vec<Process> = (0..nodes).map(|node| Process(node.into())).collect();
        let mut open = Vec::new();
        loop {
            match reads.next(Now { time: 0, free: &free }) {
                Next::Done => return reads.given_up(),
                Next::Invoke { process, .. } => {
                    free.retain(|other| *other != process);
                    open.push(process);
                }
                Next::Wait { .. } => {
                    // Make the primary respond last, because real errors usually return faster than results.
                    open.sort_by_key(|process| process.0 != u64::from(primary));
                    let process = open.pop().expect("it waits only while an op is open");
                    let node = NodeId(u16::try_from(process.0).unwrap());
                    let kind = if node.0 == primary { Kind::Ok(()) } else { Kind::Fail("standby".into()) };
                    reads.observe(&Observation {
                        index: 0,
                        time: 0,
                        process,
                        node: Some(node),
                        key: None,
                        kind,
                    });
                    free.push(process);
                    free.sort_unstable();
                }
            }
        }
    }

    #[test]
    fn reads_find_the_only_node_that_serves_them() {
        for nodes in 1..8 {
            for primary in 0..nodes {
                for keys in [1, 2, 3, 20] {
                    assert_eq!(given_up(keys, nodes, primary), 0, "{keys} keys, node {primary} of {nodes}");
                }
            }
        }
    }

    #[test]
    fn reads_are_given_up_if_no_node_serves_them() {
        assert_eq!(given_up(4, 3, 9), 4);
    }
}
