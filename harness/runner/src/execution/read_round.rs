//! A generator that reads the given keys once at every node.
//!
//! The workload's final reads use one node per key, which may be a lagging replica, so this generator tries
//! all nodes. It uses one client slot per node, because moving a process to a different node would break its
//! session guarantees.

use std::marker::PhantomData;

use history::{Key, Kind, Observation, Process};
use workload::{Generator, Next, Now};

/// A read op, and the key under which the history records it.
type Read<Op> = (Option<Key>, Op);

pub(super) struct ReadRound<Op, Ret> {
    reads: Vec<Read<Op>>,
    lanes: Lanes,
    results: PhantomData<fn(Ret)>,
}

/// Tracks each node's progress through the list of reads. It isn't generic, so that it is compiled only once.
struct Lanes {
    /// The progress at each node, indexed by the client slot that reads from it.
    by_slot: Vec<Lane>,
    /// The number of reads to execute at each node.
    reads: usize,
    /// The number of client slots in the run.
    slots: u64,
    /// A node is skipped after this many failures in a row.
    max_failures: u32,
}

#[derive(Clone, Default)]
struct Lane {
    /// The position of the first read that hasn't succeeded.
    next: usize,
    failures: u32,
}

impl Lanes {
    /// Returns the read progress at this process's node, or `None` if the process has no reads left to
    /// execute.
    fn unfinished(&mut self, process: Process) -> Option<&mut Lane> {
        let slot = usize::try_from(process.0 % self.slots).ok()?;
        self.by_slot.get_mut(slot).filter(|lane| lane.next < self.reads)
    }

    fn are_finished(&self) -> bool {
        self.by_slot.iter().all(|lane| lane.next == self.reads)
    }

    fn complete(&mut self, process: Process, is_ok: bool) {
        let Lanes { reads, max_failures, .. } = *self;
        let Some(lane) = self.unfinished(process) else { return };
        if is_ok {
            lane.next += 1;
            lane.failures = 0;
            return;
        }
        lane.failures += 1;
        if lane.failures >= max_failures {
            lane.next = reads;
        }
    }
}

impl<Op, Ret> ReadRound<Op, Ret> {
    pub(super) fn new(
        reads: Vec<Read<Op>>,
        slots: usize,
        nodes: usize,
        max_failures: u32,
    ) -> ReadRound<Op, Ret> {
        // Use the first `nodes` client slots, which are all connected to different nodes. With fewer slots,
        // some nodes aren't read.
        let by_slot = vec![Lane::default(); slots.min(nodes)];
        let lanes = Lanes { by_slot, reads: reads.len(), slots: slots as u64, max_failures };
        ReadRound { reads, lanes, results: PhantomData }
    }
}

impl<Op: Clone + Send, Ret> Generator for ReadRound<Op, Ret> {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        // `lane.next` advances only when a read completes. The process isn't free until then, so an in-flight
        // read is never invoked twice.
        for &process in now.free {
            if let Some(lane) = self.lanes.unfinished(process) {
                let (key, op) = self.reads[lane.next].clone();
                return Next::Invoke { process, key, op };
            }
        }
        if self.lanes.are_finished() { Next::Done } else { Next::Wait { until: None } }
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        if !matches!(seen.kind, Kind::Invoke(_)) {
            self.lanes.complete(seen.process, matches!(seen.kind, Kind::Ok(_)));
        }
    }

    fn conclude(&mut self) {}
}
