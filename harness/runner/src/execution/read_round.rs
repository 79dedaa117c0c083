//! A generator that reads some keys once at every node.
//!
//! The workload's final reads ask one node per key, which may be a replica that lags. A round asks all of them. It uses
//! one client slot per node, so no process changes its node, which would break the guarantees of its session.

use std::collections::VecDeque;
use std::marker::PhantomData;

use history::{Key, Kind, Observation, Process};
use workload::{Generator, Next, Now};

/// A read, with the key of its history line.
type Read<Op> = (Option<Key>, Op);

pub(super) struct ReadRound<Op, Ret> {
    /// The reads that each node still has to answer, by client slot.
    lanes: Vec<Lane<Op>>,
    /// The number of client slots in the run.
    slots: u64,
    /// A node is skipped after this many failures in a row.
    max_failures: u32,
    results: PhantomData<fn(Ret)>,
}

struct Lane<Op> {
    reads: VecDeque<Read<Op>>,
    failures: u32,
}

impl<Op: Clone, Ret> ReadRound<Op, Ret> {
    pub(super) fn new(
        reads: &[Read<Op>],
        slots: usize,
        nodes: usize,
        max_failures: u32,
    ) -> ReadRound<Op, Ret> {
        // Consecutive slots talk to different nodes.
        let lane = |_| Lane { reads: reads.iter().cloned().collect(), failures: 0 };
        let lanes = (0..slots.min(nodes)).map(lane).collect();
        ReadRound { lanes, slots: slots as u64, max_failures, results: PhantomData }
    }

    fn lane(&mut self, process: Process) -> Option<&mut Lane<Op>> {
        let slot = usize::try_from(process.0 % self.slots).ok()?;
        self.lanes.get_mut(slot)
    }
}

impl<Op: Clone + Send, Ret> Generator for ReadRound<Op, Ret> {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        // A read stays in its lane until it succeeds. Its process is not free meanwhile, so it isn't invoked twice.
        for &process in now.free {
            if let Some((key, op)) = self.lane(process).and_then(|lane| lane.reads.front().cloned()) {
                return Next::Invoke { process, key, op };
            }
        }
        if self.lanes.iter().all(|lane| lane.reads.is_empty()) {
            Next::Done
        } else {
            Next::Wait { until: None }
        }
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        let max_failures = self.max_failures;
        let Some(lane) = self.lane(seen.process) else { return };
        match seen.kind {
            Kind::Invoke(_) => {}
            Kind::Ok(_) => {
                lane.reads.pop_front();
                lane.failures = 0;
            }
            Kind::Fail(_) | Kind::Info(_) => {
                lane.failures += 1;
                if lane.failures >= max_failures {
                    lane.reads.clear();
                }
            }
        }
    }

    fn conclude(&mut self) {}
}
