//! Final reads: when the run is over and all faults are healed, everything is read once more.
//!
//! A lost write shows here at the latest, so a failed read is retried. Some nodes may never serve it: a database standby
//! rejects `SERIALIZABLE` transactions, for example. A retry therefore goes to a process whose last read succeeded. While
//! there is none, processes take turns, so that every node is asked. Reads that never succeed are counted, because a key
//! that was not read was not checked.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use history::{Key, Kind, NodeId, Observation, Process};

use crate::generator::{Next, Now};

/// A read is given up when it has failed this often at one node.
const TRIES: u32 = 3;

/// Repeats each of some ops until it succeeds. Generators use it for their last phase; it is not a generator itself.
#[derive(Clone, Debug)]
pub struct FinalReads<Op> {
    due: VecDeque<Read<Op>>,
    open: BTreeMap<Process, Read<Op>>,
    /// The processes whose last read succeeded.
    served: BTreeSet<Process>,
    /// The processes whose last read failed.
    failed: BTreeSet<Process>,
    /// The process that had the last op: processes take turns.
    last: Option<Process>,
    given_up: usize,
}

#[derive(Clone, Debug)]
struct Read<Op> {
    key: Option<Key>,
    op: Op,
    /// How often it has failed at each node.
    failures: BTreeMap<Option<NodeId>, u32>,
}

impl<Op: Clone> FinalReads<Op> {
    /// These ops, in this order.
    pub fn new(ops: impl IntoIterator<Item = (Option<Key>, Op)>) -> FinalReads<Op> {
        let due = ops.into_iter().map(|(key, op)| Read { key, op, failures: BTreeMap::new() }).collect();
        FinalReads {
            due,
            open: BTreeMap::new(),
            served: BTreeSet::new(),
            failed: BTreeSet::new(),
            last: None,
            given_up: 0,
        }
    }

    /// What the driver does next.
    pub fn next(&mut self, now: Now<'_>) -> Next<Op> {
        let Some(read) = self.due.front() else {
            return if self.open.is_empty() { Next::Done } else { Next::Wait { until: None } };
        };
        let process =
            if read.failures.is_empty() { in_turn(now.free, self.last) } else { self.for_retry(now.free) };
        let Some(process) = process else { return Next::Wait { until: None } };

        let read = self.due.pop_front().expect("a read is due");
        let next = Next::Invoke { process, key: read.key.clone(), op: read.op.clone() };
        self.open.insert(process, read);
        self.last = Some(process);
        next
    }

    /// Chooses the process for a retry. Returns `None` if it is better to wait for one that is busy.
    fn for_retry(&self, free: &[Process]) -> Option<Process> {
        let served: Vec<Process> =
            free.iter().copied().filter(|process| self.served.contains(process)).collect();
        if !served.is_empty() {
            return in_turn(&served, self.last);
        }
        // A rejection is often quicker than a result, so the process at the only working node may still be busy.
        let is_promising = |process: &Process| !self.failed.contains(process);
        if self.open.keys().any(is_promising) { None } else { in_turn(free, self.last) }
    }

    /// A line of the history.
    pub fn observe<Ret>(&mut self, seen: &Observation<Op, Ret>) {
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        let Some(mut read) = self.open.remove(&seen.process) else { return };
        if matches!(seen.kind, Kind::Ok(_)) {
            self.served.insert(seen.process);
            self.failed.remove(&seen.process);
            return;
        }
        self.served.remove(&seen.process);
        self.failed.insert(seen.process);
        let failures = read.failures.entry(seen.node).or_default();
        *failures += 1;
        if *failures < TRIES {
            self.due.push_back(read);
        } else {
            self.given_up += 1;
        }
    }

    /// The number of ops that never succeeded, and were given up after three failures at one node.
    pub fn given_up(&self) -> usize {
        self.given_up
    }
}

/// Returns the first of these processes that comes after `last`, or else the first one. They are in ascending order.
pub(crate) fn in_turn(processes: &[Process], last: Option<Process>) -> Option<Process> {
    let later = processes.iter().find(|&&process| last.is_none_or(|last| process > last));
    later.or(processes.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the keys with one client per node, of which only `primary` succeeds. Returns how many reads were given up.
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
                    // A rejection is quicker than a result, so the primary responds last.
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
