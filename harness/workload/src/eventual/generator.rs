//! Generates adds and reads on rotating keys. At the end, waits for the nodes to converge, and then reads
//! every key on every node that has a client.

use std::collections::BTreeSet;
use std::time::Duration;

use history::{Key, NodeId, Observation, Process};

use crate::final_reads::FinalReads;
use crate::generator::{Generator, Next, Now};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{PerKey, Subject, per_key};

pub(super) struct Converging<S: Subject> {
    ops: PerKey<S>,
    used: BTreeSet<Option<Key>>,
    final_read: S::Op,
    settle: u64,
    /// The final reads for each node. Empty until the final phase.
    reads: Vec<FinalReads<S::Op>>,
    /// The time at which the final reads begin.
    settled: Option<u64>,
    /// The nodes that have a client. There may be fewer clients than nodes.
    served: BTreeSet<usize>,
}

impl<S: Subject> Converging<S> {
    pub(super) fn new(subject: S, final_read: S::Op, settle: Duration, seed: u64) -> Converging<S> {
        let keys = Keys::new(Spread::Halves { hot: 2, quiet: 4 }, Share { ops: 512, unanswered: 16 });
        let settle = u64::try_from(settle.as_nanos()).unwrap_or(u64::MAX);
        let (used, reads, served) = Default::default();
        Converging {
            ops: per_key(subject, keys, seed),
            used,
            final_read,
            settle,
            reads,
            settled: None,
            served,
        }
    }

    fn node_of(&self, process: Process) -> usize {
        usize::try_from(process.0 % self.reads.len() as u64).expect("a node index fits in usize")
    }
}

impl<S: Subject> Generator for Converging<S> {
    type Op = S::Op;
    type Ret = S::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<S::Op> {
        if self.reads.is_empty() {
            return self.ops.next(now);
        }
        self.served.extend(now.free.iter().map(|process| self.node_of(*process)).collect::<Vec<_>>());
        let settled = *self.settled.get_or_insert(now.time + self.settle);
        if now.time < settled {
            return Next::Wait { until: Some(settled) };
        }

        let mut next = Next::Done;
        for node in 0..self.reads.len() {
            let own: Vec<Process> =
                now.free.iter().copied().filter(|process| self.node_of(*process) == node).collect();
            match self.reads[node].next(Now { free: &own, ..now }) {
                invoke @ Next::Invoke { .. } => return invoke,
                Next::Wait { .. } if self.served.contains(&node) => next = Next::Wait { until: None },
                Next::Wait { .. } | Next::Done => {}
            }
        }
        next
    }

    fn observe(&mut self, seen: &Observation<S::Op, S::Ret>) {
        if self.reads.is_empty() {
            self.used.insert(seen.key.clone());
            return self.ops.observe(seen);
        }
        let node = self.node_of(seen.process);
        self.reads[node].observe(seen);
    }

    fn conclude(&mut self) {
        self.conclude_at(&[]);
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        let reads = FinalReads::new(self.used.iter().map(|key| (key.clone(), self.final_read.clone())));
        self.reads = vec![reads; nodes.len().max(1)];
        self.settled = None;
        self.served.clear();
    }

    fn given_up(&self) -> usize {
        self.reads.iter().map(FinalReads::given_up).sum()
    }
}
