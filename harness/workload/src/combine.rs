//! Combines generators by mixing them, running them in sequence, or giving each its own processes.
//!
//! The combined generators are called *parts*. Each combinator's constructor documents its guarantees. All of
//! them guarantee that *a part observes exactly the history lines of its own ops*, as if it were running
//! alone. A part's invariants, such as its limit on ops per key, therefore hold in any combination.
//!
//! Parts don't coordinate, so two parts can generate the same keys or values. Give them separate keys and
//! values, or use a checker that tolerates duplicates.
//!
//! At the end, every part issues its final reads, even if it finished early or never ran. The exception is a
//! part of `reserve` that has no client slots.

use std::collections::{BTreeMap, BTreeSet};

use history::{Kind, NodeId, Observation, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now};

/// Returns the earlier of two wake-up times. `None` means waiting for an event, with no deadline.
fn earlier(one: Option<u64>, two: Option<u64>) -> Option<u64> {
    one.into_iter().chain(two).min()
}

// --- mix --------------------------------------------------------------------------------------------

/// A generator that randomly interleaves the ops of several generators.
#[derive(Clone, Debug)]
pub struct Mix<G> {
    parts: Vec<Weighted<G>>,
    rng: ChaCha8Rng,
    /// Maps each process with an op in flight to the part that generated the op.
    invoked_by: BTreeMap<Process, usize>,
}

#[derive(Clone, Debug)]
struct Weighted<G> {
    inner: G,
    weight: u32,
    done: bool,
}

/// Mixes the ops of all parts in proportion to their weights.
///
/// Each op comes from a weighted random choice among the parts that have an op ready. A part with weight 0
/// issues only its final reads. If all unfinished parts are waiting, the mix waits until the earliest is due.
/// The mix is done when all parts are done.
pub fn mix<G: Generator>(seed: u64, parts: impl IntoIterator<Item = (u32, G)>) -> Mix<G> {
    let weighted = |(weight, inner)| Weighted { inner, weight, done: weight == 0 };
    Mix {
        parts: parts.into_iter().map(weighted).collect(),
        rng: ChaCha8Rng::seed_from_u64(seed),
        invoked_by: BTreeMap::new(),
    }
}

impl<G> Mix<G> {
    /// Picks a random index from `among`, in proportion to the weights in `self.parts`. Returns `None` if
    /// `among` is empty.
    fn drawn(&mut self, among: &[usize]) -> Option<usize> {
        let weight = |part: usize| u64::from(self.parts[part].weight.max(1));
        let all: u64 = among.iter().map(|&part| weight(part)).sum();
        let mut drawn_at = if all == 0 { return None } else { self.rng.random_range(0..all) };
        among.iter().copied().find(|&part| {
            let mine = drawn_at < weight(part);
            drawn_at = drawn_at.saturating_sub(weight(part));
            mine
        })
    }
}

impl<G: Generator> Generator for Mix<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        let mut left: Vec<usize> = (0..self.parts.len()).filter(|&part| !self.parts[part].done).collect();
        let mut waits = false;
        let mut next_due = None;
        while let Some(part) = self.drawn(&left) {
            left.retain(|&other| other != part);
            match self.parts[part].inner.next(now) {
                Next::Invoke { process, key, op } => {
                    self.invoked_by.insert(process, part);
                    return Next::Invoke { process, key, op };
                }
                Next::Wait { until } => {
                    waits = true;
                    next_due = earlier(next_due, until);
                }
                Next::Done => self.parts[part].done = true,
            }
        }
        if waits { Next::Wait { until: next_due } } else { Next::Done }
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        let part = match seen.kind {
            Kind::Invoke(_) => self.invoked_by.get(&seen.process).copied(),
            _ => self.invoked_by.remove(&seen.process),
        };
        if let Some(part) = part {
            self.parts[part].inner.observe(seen);
        }
    }

    fn conclude(&mut self) {
        for part in &mut self.parts {
            part.done = false;
            part.inner.conclude();
        }
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        for part in &mut self.parts {
            part.done = false;
            part.inner.conclude_at(nodes);
        }
    }

    fn given_up(&self) -> usize {
        self.parts.iter().map(|part| part.inner.given_up()).sum()
    }
}

// --- phases -----------------------------------------------------------------------------------------

/// A generator that runs several generators in sequence.
#[derive(Clone, Debug)]
pub struct Phases<G> {
    parts: Vec<G>,
    current: usize,
    /// True if the current part is done, but some of its ops are still in flight.
    ending: bool,
    open: BTreeSet<Process>,
}

/// Returns the ops of the first part, then those of the second, and so on.
///
/// A part starts only after the previous part is done *and all of its ops have completed*. Ops from different
/// phases therefore don't overlap, unless their outcome is unknown. Times are relative to the start of the
/// run, so `phases([until(5 s, a), until(8 s, b)])` gives `b` three seconds.
pub fn phases<G: Generator>(parts: impl IntoIterator<Item = G>) -> Phases<G> {
    Phases { parts: parts.into_iter().collect(), current: 0, ending: false, open: BTreeSet::new() }
}

impl<G: Generator> Generator for Phases<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        while let Some(part) = self.parts.get_mut(self.current) {
            let next = if self.ending { Next::Done } else { part.next(now) };
            match next {
                Next::Done if self.open.is_empty() => {
                    self.current += 1;
                    self.ending = false;
                }
                Next::Done => {
                    self.ending = true;
                    return Next::Wait { until: None };
                }
                Next::Invoke { process, .. } => {
                    self.open.insert(process);
                    return next;
                }
                Next::Wait { .. } => return next,
            }
        }
        Next::Done
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        if !matches!(seen.kind, Kind::Invoke(_)) {
            self.open.remove(&seen.process);
        }
        if let Some(part) = self.parts.get_mut(self.current) {
            part.observe(seen);
        }
    }

    fn conclude(&mut self) {
        self.current = 0;
        self.ending = false;
        self.parts.iter_mut().for_each(G::conclude);
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.current = 0;
        self.ending = false;
        for part in &mut self.parts {
            part.conclude_at(nodes);
        }
    }

    fn given_up(&self) -> usize {
        self.parts.iter().map(G::given_up).sum()
    }
}

// --- reserve ----------------------------------------------------------------------------------------

/// A generator that runs several generators concurrently, each on its own processes.
#[derive(Clone, Debug)]
pub struct Reserve<G> {
    concurrency: u64,
    parts: Vec<Reserved<G>>,
    /// The index in `parts` of the generator to poll first. It advances after every op, for fairness.
    turn: usize,
}

#[derive(Clone, Debug)]
struct Reserved<G> {
    inner: G,
    /// The exclusive end of the range of client slots that this generator owns.
    end: u64,
    done: bool,
}

/// Reserves a number of the `concurrency` client slots for each part; the last part gets the rest.
///
/// Process `p` and its replacements use slot `p % concurrency`. Slots are assigned to the parts in order, and
/// a part sees only the free processes in its own slots. Parts are polled round-robin. A finished part's
/// slots stay idle. A part without slots never runs, not even for its final reads.
pub fn reserve<G: Generator>(
    concurrency: usize,
    parts: impl IntoIterator<Item = (usize, G)>,
    rest: G,
) -> Reserve<G> {
    let concurrency = concurrency as u64;
    let mut start: u64 = 0;
    let parts = parts.into_iter().map(|(places, inner)| (places as u64, inner));
    let parts = parts.chain([(concurrency, rest)]).map(|(places, inner)| {
        let end = concurrency.min(start.saturating_add(places));
        let done = start == end;
        start = end;
        Reserved { inner, end, done }
    });
    Reserve { concurrency, parts: parts.collect(), turn: 0 }
}

impl<G> Reserve<G> {
    /// Returns the index of the part that owns this process's slot.
    fn part_of(&self, process: Process) -> usize {
        let place = process.0 % self.concurrency.max(1);
        self.parts.partition_point(|part| part.end <= place)
    }
}

impl<G: Generator> Generator for Reserve<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        let count = self.parts.len();
        let mut waits = false;
        let mut next_due = None;
        for number in (0..count).map(|step| (self.turn + step) % count) {
            if self.parts[number].done {
                continue;
            }
            let own = now.free.iter().copied().filter(|&process| self.part_of(process) == number);
            let own: Vec<Process> = own.collect();
            match self.parts[number].inner.next(Now { time: now.time, free: &own }) {
                Next::Invoke { process, key, op } => {
                    self.turn = (number + 1) % count;
                    return Next::Invoke { process, key, op };
                }
                Next::Wait { until } => {
                    waits = true;
                    next_due = earlier(next_due, until);
                }
                Next::Done => self.parts[number].done = true,
            }
        }
        if waits { Next::Wait { until: next_due } } else { Next::Done }
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        let part = self.part_of(seen.process);
        if let Some(part) = self.parts.get_mut(part) {
            part.inner.observe(seen);
        }
    }

    fn conclude(&mut self) {
        let mut start = 0;
        for part in &mut self.parts {
            part.done = start == part.end;
            start = part.end;
            part.inner.conclude();
        }
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        let mut start = 0;
        for part in &mut self.parts {
            part.done = start == part.end;
            start = part.end;
            part.inner.conclude_at(nodes);
        }
    }

    fn given_up(&self) -> usize {
        self.parts.iter().map(|part| part.inner.given_up()).sum()
    }
}
