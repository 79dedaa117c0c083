//! The generator behind most workloads, which spreads ops over many keys with one object each.
//!
//! A [`Subject`] defines how to write and read one object, such as a register, a set or a bank. This module
//! does the rest. It picks the next key and process, mixes reads with writes, and reads every object at the
//! end.

use std::collections::{BTreeMap, BTreeSet};

use history::{Key, Kind, Observation, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::final_reads::FinalReads;
use crate::generator::{Generator, Next, Now};
use crate::keys::Keys;

/// Generates the reads and writes for one kind of object, such as a register or a set.
pub trait Subject: Send {
    /// The type of the ops.
    type Op: Clone + Send;
    /// The type of an op's result.
    type Ret;
    /// The fraction of ops that are reads.
    const READS: f64 = 0.5;

    /// Generates the next write. If its outcome is unknown, the checker must allow for it having happened or
    /// not.
    fn change(&mut self, rng: &mut ChaCha8Rng) -> Self::Op;

    /// The op that reads the whole object.
    fn read() -> Self::Op;
}

/// Invokes a [`Subject`]'s ops on many keys.
#[derive(Clone, Debug)]
pub struct PerKey<S: Subject> {
    subject: S,
    keys: Keys,
    rng: ChaCha8Rng,
    /// The key of each process's in-flight write.
    open: BTreeMap<Process, Key>,
    /// The processes whose next op is a read.
    readers: BTreeSet<Process>,
    finish: Option<FinalReads<S::Op>>,
}

/// Creates a generator that runs the subject's ops on these keys, using random free processes.
///
/// In the main phase, every op has a key, [a fixed fraction](Subject::READS) of the ops are reads, and no key
/// is chosen after it has reached a limit (see [`Keys`]). The final reads cover exactly the keys that were
/// used.
pub fn per_key<S: Subject>(subject: S, keys: Keys, seed: u64) -> PerKey<S> {
    let rng = ChaCha8Rng::seed_from_u64(seed);
    PerKey { subject, keys, rng, open: BTreeMap::new(), readers: BTreeSet::new(), finish: None }
}

impl<S: Subject> Generator for PerKey<S> {
    type Op = S::Op;
    type Ret = S::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<S::Op> {
        if let Some(finish) = &mut self.finish {
            return finish.next(now);
        }
        if now.free.is_empty() {
            return Next::Wait { until: None };
        }
        let process = now.free[self.rng.random_range(0..now.free.len())];
        let key = self.keys.draw(&mut self.rng);
        let op = if self.readers.remove(&process) || self.rng.random_bool(S::READS) {
            S::read()
        } else {
            self.open.insert(process, key.clone());
            self.subject.change(&mut self.rng)
        };
        Next::Invoke { process, key: Some(key), op }
    }

    fn observe(&mut self, seen: &Observation<S::Op, S::Ret>) {
        if let Some(finish) = &mut self.finish {
            return finish.observe(seen);
        }
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        let changed = self.open.remove(&seen.process);
        if let Some(key) = changed
            && matches!(seen.kind, Kind::Info(_))
        {
            self.keys.unanswered(&key);
        }
    }

    fn conclude(&mut self) {
        let questions = self.keys.used().iter().map(|key| (Some(key.clone()), S::read()));
        self.finish.get_or_insert_with(|| FinalReads::new(questions));
    }

    fn read_next(&mut self, process: Process) {
        self.readers.insert(process);
    }

    fn given_up(&self) -> usize {
        self.finish.as_ref().map_or(0, FinalReads::given_up)
    }
}
