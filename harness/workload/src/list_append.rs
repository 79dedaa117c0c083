//! List-append: transactions that append to lists and read them.
//!
//! A list shows which appends it contains and in which order, so the order of transactions can be derived
//! from their results. Every value is appended once in the whole run. Few keys get most of the steps
//! ([`Spread::Zipf`]), and a key is replaced after a number of appends; reads do not count.
//!
//! At the end, every list is read, with several lists per transaction.

use std::collections::BTreeMap;

use checker::{Checker, Witness};
use history::{History, Key, Kind, MicroOp, Observation, Process, Txn, TxnRead};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use transactions::{Check, Isolation};

use crate::final_reads::FinalReads;
use crate::generator::{Generator, Next, Now, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::long_transactions::{LongTransactions, MARK, commits};
use crate::registry::Definition;
use crate::sql::Table;

/// A workload of transactions over lists.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ListAppend {
    /// The maximum number of steps in a transaction.
    pub longest: usize,
    /// How steps are spread over keys.
    pub spread: Spread,
    /// The limits at which a key is replaced. Only appends count.
    pub share: Share,
    /// The isolation level that is checked.
    pub isolation: Isolation,
    /// The maximum number of other commits that a long transaction stays open for. 0 disables long
    /// transactions.
    pub stay_open: u32,
}

impl Default for ListAppend {
    fn default() -> ListAppend {
        let spread = Spread::Zipf { live: 10, exponent: 1.0 };
        let share = Share { ops: 32, unanswered: 8 };
        ListAppend { longest: 4, spread, share, isolation: Isolation::StrictSerializable, stay_open: 0 }
    }
}

pub(crate) fn definition() -> Definition<ListAppend> {
    let description =
        "transactions that append to lists and read them, on rotating keys; checks their isolation level";
    Definition::new("list-append", description, |_| ListAppend::default())
        .with_levels()
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|_| Table::Lists)
        .checked_as("transactions")
}

impl Workload for ListAppend {
    type Op = Txn;
    type Ret = TxnRead;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Txn, Ret = TxnRead>> {
        Box::new(Txns {
            longest: self.longest.max(1),
            keys: Keys::new(self.spread, self.share),
            rng: ChaCha8Rng::seed_from_u64(seed),
            last: 0,
            open: BTreeMap::new(),
            long: (self.stay_open > 0).then(LongTransactions::default),
            finish: None,
        })
    }

    fn read_of(&self, key: &Key) -> Option<(Option<Key>, Txn)> {
        Some((None, Txn(vec![MicroOp::Read(key.clone())])))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Txn, TxnRead>>> {
        vec![Box::new(Check::new(self.isolation))]
    }

    fn with_isolation(self, isolation: Isolation, stay_open: u32) -> ListAppend {
        ListAppend { isolation, stay_open, ..self }
    }

    fn lost(&self, history: &History<Txn, TxnRead>, from: u64) -> Option<Witness> {
        (self.isolation < Isolation::StrictSerializable).then(|| transactions::lost_commit(history, from))?
    }

    fn stays_open(&self, op: &Txn) -> u32 {
        commits(op, self.stay_open)
    }
}

#[derive(Clone, Debug)]
struct Txns {
    longest: usize,
    keys: Keys,
    rng: ChaCha8Rng,
    /// The last value that was appended.
    last: i64,
    /// The keys that each process's in-flight transaction appends to, with one entry per append.
    open: BTreeMap<Process, Vec<Key>>,
    /// The state of the long transactions, if they are enabled.
    long: Option<LongTransactions>,
    finish: Option<FinalReads<Txn>>,
}

impl Txns {
    fn step(&mut self) -> MicroOp {
        if self.rng.random_bool(0.5) {
            return MicroOp::Read(self.keys.choose_uncounted(&mut self.rng));
        }
        let value = next_value(&mut self.last, self.long.is_some(), false);
        MicroOp::Append(self.keys.draw(&mut self.rng), value)
    }
}

/// Returns the next value to append. If `marks` is set, multiples of `MARK` are reserved for long
/// transactions, which pass `is_marked` to get one.
fn next_value(last: &mut i64, marks: bool, is_marked: bool) -> i64 {
    *last += 1;
    if is_marked {
        *last += (MARK - *last % MARK) % MARK;
    } else if marks && *last % MARK == 0 {
        *last += 1;
    }
    *last
}

fn appended(step: &MicroOp) -> Option<Key> {
    match step {
        MicroOp::Append(key, _) => Some(key.clone()),
        MicroOp::Write(..) | MicroOp::Read(_) => None,
    }
}

impl Generator for Txns {
    type Op = Txn;
    type Ret = TxnRead;

    fn next(&mut self, now: Now<'_>) -> Next<Txn> {
        if let Some(finish) = &mut self.finish {
            return finish.next(now);
        }
        if now.free.is_empty() {
            return Next::Wait { until: None };
        }
        let process = now.free[self.rng.random_range(0..now.free.len())];
        let clients = now.free.len() + self.open.len();
        let max = (clients / 4).max(usize::from(clients > 1));
        let long = self.long.as_mut().and_then(|long| {
            let value = |is_marked| next_value(&mut self.last, true, is_marked);
            long.next((now.time, process), max, &mut self.rng, value)
        });
        let steps = long.unwrap_or_else(|| {
            let length = self.rng.random_range(1..=self.longest);
            (0..length).map(|_| self.step()).collect()
        });
        self.open.insert(process, steps.iter().filter_map(appended).collect());
        Next::Invoke { process, key: None, op: Txn(steps) }
    }

    fn observe(&mut self, seen: &Observation<Txn, TxnRead>) {
        if let Some(finish) = &mut self.finish {
            return finish.observe(seen);
        }
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        if let Some(long) = &mut self.long {
            long.ended(seen.process);
        }
        let changed = self.open.remove(&seen.process).unwrap_or_default();
        if matches!(seen.kind, Kind::Info(_)) {
            for key in &changed {
                self.keys.unanswered(key);
            }
        }
    }

    fn conclude(&mut self) {
        let mut keys = self.keys.used().to_vec();
        keys.extend(self.long.iter().flat_map(|long| long.used.iter().cloned()));
        let reads = keys.chunks(self.longest);
        let reads = reads.map(|keys| (None, Txn(keys.iter().cloned().map(MicroOp::Read).collect())));
        self.finish.get_or_insert_with(|| FinalReads::new(reads));
    }

    fn given_up(&self) -> usize {
        self.finish.as_ref().map_or(0, FinalReads::given_up)
    }
}
