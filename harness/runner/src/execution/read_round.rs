//! A generator that reads some keys once at every node.
//!
//! The workload's final reads ask one node per key, which may be a replica that lags. A round asks all of
//! them. It uses one client slot per node, so no process changes its node, which would break the guarantees
//! of its session.

use std::marker::PhantomData;

use history::{Key, Kind, Observation, Process};
use workload::{Generator, Next, Now};

/// A read, with the key of its history line.
type Read<Op> = (Option<Key>, Op);

pub(super) struct ReadRound<Op, Ret> {
    reads: Vec<Read<Op>>,
    lanes: Lanes,
    results: PhantomData<fn(Ret)>,
}

/// The progress of a round. It is the same for all workloads, and so is compiled only once.
struct Lanes {
    /// One lane for each node, by client slot.
    by_slot: Vec<Lane>,
    /// The number of reads in each lane.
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
    /// Returns the lane of a process, unless it has none or has finished it.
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
        // Consecutive slots talk to different nodes.
        let by_slot = vec![Lane::default(); slots.min(nodes)];
        let lanes = Lanes { by_slot, reads: reads.len(), slots: slots as u64, max_failures };
        ReadRound { reads, lanes, results: PhantomData }
    }
}

impl<Op: Clone + Send, Ret> Generator for ReadRound<Op, Ret> {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        // A read stays in its lane until it succeeds. Its process is not free meanwhile, so it isn't invoked
        // twice.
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
