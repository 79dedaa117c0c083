//! Generates adds and reads on rotating keys. At the end, waits for the nodes to converge, and then reads
//! every key on every node that has a client.
//!
//! If the user didn't say how long convergence takes, rounds of ordinary reads look for it first. A system
//! that gossips rarely then isn't blamed for a final read that came too early.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use history::{Key, Kind, NodeId, Observation, Process};

use super::MAX_SETTLE;
use crate::final_reads::FinalReads;
use crate::generator::{Generator, Next, Now};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{PerKey, Subject, per_key};

const SECOND: u64 = 1_000_000_000;
/// The default wait before the first round of reads. An add that timed out may still take effect meanwhile.
const MIN_SETTLE: u64 = 10 * SECOND;
/// The pause after a round of reads in which the nodes had not converged.
const ROUND_PAUSE: u64 = 2 * SECOND;

/// An object whose size increases with each add.
pub(super) trait Growing: Subject {
    /// The amount by which an op increases the size.
    fn growth(op: &Self::Op) -> i64;

    /// The size that a read returned.
    fn size(ret: &Self::Ret) -> i64;
}

pub(super) struct Converging<S: Subject> {
    ops: PerKey<S>,
    /// The growth from the acknowledged adds, for each key that was used.
    acknowledged: BTreeMap<Option<Key>, i64>,
    /// The growth from each process's op in flight.
    open: BTreeMap<Process, i64>,
    final_read: S::Op,
    /// The time that the nodes get to converge, in nanoseconds, if the user gave it.
    settle: Option<u64>,
    /// The current round's reads for each node. Empty until the final phase.
    reads: Vec<FinalReads<S::Op>>,
    /// True if the current round consists of the final reads.
    is_final: bool,
    /// The distinct sizes that the current round has read for each key.
    sizes: BTreeMap<Option<Key>, BTreeSet<i64>>,
    /// The time at which the final phase began.
    healed: Option<u64>,
    /// The time from `healed` until the current round begins.
    delay: u64,
    /// The nodes that have a client. There may be fewer clients than nodes.
    served: BTreeSet<usize>,
}

impl<S: Growing> Converging<S> {
    pub(super) fn new(subject: S, final_read: S::Op, settle: Option<Duration>, seed: u64) -> Converging<S> {
        let keys = Keys::new(Spread::Halves { hot: 2, quiet: 4 }, Share { ops: 512, unanswered: 16 });
        Converging {
            ops: per_key(subject, keys, seed),
            acknowledged: BTreeMap::new(),
            open: BTreeMap::new(),
            final_read,
            settle: settle.map(|settle| u64::try_from(settle.as_nanos()).unwrap_or(u64::MAX)),
            reads: Vec::new(),
            is_final: false,
            sizes: BTreeMap::new(),
            healed: None,
            delay: 0,
            served: BTreeSet::new(),
        }
    }

    fn begin_round(&mut self, nodes: usize, delay: u64, is_final: bool) {
        let read = if is_final { self.final_read.clone() } else { S::read() };
        let reads = FinalReads::new(self.acknowledged.keys().map(|key| (key.clone(), read.clone())));
        self.reads = vec![reads; nodes];
        self.is_final = is_final;
        self.delay = delay;
        self.sizes.clear();
    }

    /// True if all nodes returned the same size for each key in this round, and that size covers the
    /// acknowledged adds.
    fn has_converged(&self) -> bool {
        let agrees = |(key, acknowledged): (&Option<Key>, &i64)| {
            self.sizes.get(key).is_some_and(|sizes| sizes.len() == 1 && sizes.first() >= Some(acknowledged))
        };
        self.given_up() == 0 && self.acknowledged.iter().all(agrees)
    }

    fn node_of(&self, process: Process) -> usize {
        usize::try_from(process.0 % self.reads.len() as u64).expect("a node index fits in usize")
    }
}

impl<S: Growing> Generator for Converging<S> {
    type Op = S::Op;
    type Ret = S::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<S::Op> {
        if self.reads.is_empty() {
            return self.ops.next(now);
        }
        self.served.extend(now.free.iter().map(|process| self.node_of(*process)).collect::<Vec<_>>());
        let healed = *self.healed.get_or_insert(now.time);
        if now.time < healed + self.delay {
            return Next::Wait { until: Some(healed + self.delay) };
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
        if self.is_final || !matches!(next, Next::Done) {
            return next;
        }

        // A round of ordinary reads has ended. The next round is final if the nodes have converged, or if
        // their time is up.
        let elapsed = now.time - healed;
        let limit = u64::from(MAX_SETTLE) * SECOND;
        if self.has_converged() {
            self.begin_round(self.reads.len(), elapsed, true);
        } else {
            let delay = limit.min(elapsed + ROUND_PAUSE);
            self.begin_round(self.reads.len(), delay, delay == limit);
        }
        self.next(now)
    }

    fn observe(&mut self, seen: &Observation<S::Op, S::Ret>) {
        if self.reads.is_empty() {
            let acknowledged = self.acknowledged.entry(seen.key.clone()).or_default();
            match &seen.kind {
                Kind::Invoke(op) => _ = self.open.insert(seen.process, S::growth(op)),
                Kind::Ok(_) => *acknowledged += self.open.remove(&seen.process).unwrap_or_default(),
                Kind::Fail(_) | Kind::Info(_) => _ = self.open.remove(&seen.process),
            }
            return self.ops.observe(seen);
        }
        if let Kind::Ok(ret) = &seen.kind {
            self.sizes.entry(seen.key.clone()).or_default().insert(S::size(ret));
        }
        let node = self.node_of(seen.process);
        self.reads[node].observe(seen);
    }

    fn conclude(&mut self) {
        self.conclude_at(&[]);
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.begin_round(nodes.len().max(1), self.settle.unwrap_or(MIN_SETTLE), self.settle.is_some());
        self.healed = None;
        self.served.clear();
    }

    fn given_up(&self) -> usize {
        self.reads.iter().map(FinalReads::given_up).sum()
    }
}
