//! Generates list-append histories from a simulated store with a configurable isolation level and bugs.
//!
//! The store uses optimistic concurrency control: a transaction commits unless its keys changed after it
//! began. The isolation level determines which keys are validated.

use std::collections::{BTreeMap, VecDeque};

use history::{Attempt, History, Key, MicroOp, Moment, Outcome, Process, Seen, Txn, TxnRead};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use transactions::Isolation;

/// Parameters of the simulated workload and store.
pub(crate) struct Load<'a> {
    pub(crate) transactions: usize,
    pub(crate) clients: usize,
    /// The number of active keys. Each is replaced with a new key after `appends` appends.
    pub(crate) keys: usize,
    pub(crate) appends: i64,
    pub(crate) isolation: Isolation,
    /// Each transaction has a 10% chance of triggering one of these bugs.
    pub(crate) bugs: &'a [Bug],
    pub(crate) seed: u64,
}

/// A bug in the simulated store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// The transaction commits despite a conflict.
    IgnoresConflict,
    /// The transaction commits but is reported as failed.
    KeepsFailed,
    /// The transaction is acknowledged but does not commit.
    LosesCommitted,
    /// The appends of a transaction take effect one after the other.
    IsNotAtomic,
    /// Appends are inserted before the last element of the list.
    AppendsTooEarly,
    /// A read misses the latest element.
    ReadsTooLittle,
    /// A read has its last two elements in the wrong order.
    SwapsElements,
    /// A read has its last element twice.
    RepeatsElement,
    /// The client gets no response. This does not violate any isolation level.
    DoesNotAnswer,
}

/// A list whose elements are paired with the time at which they became visible.
#[derive(Default)]
struct List {
    elements: Vec<(u64, i64)>,
    changed: u64,
}

/// A simulated store that yields transactions in completion order.
pub(crate) struct Store<'a> {
    load: &'a Load<'a>,
    rng: ChaCha8Rng,
    time: u64,
    lists: BTreeMap<Key, List>,
    /// The keys in use, and how often each was appended to.
    keys: Vec<(Key, i64)>,
    next_key: u32,
    /// Retired keys, oldest first. Their lists are kept for a while, because open transactions may still use
    /// them.
    replaced: VecDeque<Key>,
    /// The transaction of each client, and when it began.
    open: Vec<Option<(Attempt<Txn, TxnRead>, u64)>>,
    /// How many transactions have begun.
    begun: usize,
    lines: u64,
}

/// Runs the simulated store to completion, and returns its history in invocation order.
pub(crate) fn history(load: &Load<'_>) -> History<Txn, TxnRead> {
    let mut attempts = Vec::with_capacity(load.transactions);
    attempts.extend(Store::new(load));
    attempts.sort_unstable_by_key(|attempt| attempt.invoked.index);
    History { lines: 2 * attempts.len() as u64, attempts, ..History::default() }
}

impl Iterator for Store<'_> {
    type Item = Attempt<Txn, TxnRead>;

    fn next(&mut self) -> Option<Attempt<Txn, TxnRead>> {
        while self.begun < self.load.transactions || self.open.iter().any(Option::is_some) {
            let client = self.rng.random_range(0..self.load.clients);
            let now = Moment { index: self.lines, time: self.lines };
            if let Some((mut attempt, begun)) = self.open[client].take() {
                self.lines += 1;
                attempt.outcome = self.end(&attempt.op, begun);
                attempt.completed = Some(now);
                return Some(attempt);
            }
            if self.begun < self.load.transactions {
                self.lines += 1;
                self.begun += 1;
                let attempt = Attempt {
                    process: Process(client as u64),
                    node: None,
                    key: None,
                    op: self.transaction(),
                    invoked: now,
                    completed: None,
                    outcome: Outcome::Info(String::new()),
                };
                self.open[client] = Some((attempt, self.time));
            }
        }
        None
    }
}

impl<'a> Store<'a> {
    pub(crate) fn new(load: &'a Load<'a>) -> Store<'a> {
        let mut store = Store {
            load,
            rng: ChaCha8Rng::seed_from_u64(load.seed),
            time: 0,
            lists: BTreeMap::new(),
            keys: Vec::new(),
            next_key: 0,
            replaced: VecDeque::new(),
            open: vec![None; load.clients],
            begun: 0,
            lines: 0,
        };
        for _ in 0..load.keys {
            let key = store.new_key();
            store.keys.push((key, 0));
        }
        store
    }

    fn new_key(&mut self) -> Key {
        self.next_key += 1;
        let key = Key::new(self.next_key.to_string());
        self.lists.insert(key.clone(), List::default());
        if self.replaced.len() > 1_000 {
            let oldest = self.replaced.pop_front();
            oldest.map(|key| self.lists.remove(&key));
        }
        key
    }

    /// Generates the next transaction.
    fn transaction(&mut self) -> Txn {
        let steps = self.rng.random_range(1..=5);
        let step = |_| {
            let place = self.rng.random_range(0..self.keys.len());
            let (key, appended) = &mut self.keys[place];
            let key = key.clone();
            if self.rng.random_bool(0.5) {
                return MicroOp::Read(key);
            }
            *appended += 1;
            let element = *appended;
            if element == self.load.appends {
                self.replaced.push_back(key.clone());
                self.keys[place] = (self.new_key(), 0);
            }
            MicroOp::Append(key, element)
        };
        Txn((0..steps).map(step).collect())
    }

    /// Commits or aborts a transaction that started at time `begun`.
    fn end(&mut self, txn: &Txn, begun: u64) -> Outcome<TxnRead> {
        let bug = if self.rng.random_bool(0.1) { self.load.bugs.choose(&mut self.rng) } else { None };
        let is = |other| bug == Some(&other);
        let isolation = self.load.isolation;
        let (mut appended, mut reads, mut has_conflict) = (Vec::new(), Vec::new(), false);
        for op in &txn.0 {
            match op {
                MicroOp::Append(key, element) => {
                    has_conflict |= isolation > Isolation::ReadCommitted && self.lists[key].changed > begun;
                    appended.push((key, *element));
                }
                MicroOp::Read(key) => {
                    has_conflict |= isolation >= Isolation::Serializable && self.lists[key].changed > begun;
                    let own = appended.iter().filter(|(other, _)| *other == key).map(|(_, element)| *element);
                    let until = match isolation {
                        // Read the latest state of a key that this transaction has already written, as if it
                        // held a write lock.
                        Isolation::ReadCommitted if own.clone().next().is_some() => self.time,
                        Isolation::ReadCommitted => self.rng.random_range(begun..=self.time),
                        _ => begun,
                    };
                    let before = self.lists[key].elements.iter().filter(|(since, _)| *since <= until);
                    reads.push(before.map(|(_, element)| *element).chain(own).collect::<Vec<_>>());
                }
                MicroOp::Write(..) => {}
            }
        }
        let commits = !has_conflict || is(Bug::IgnoresConflict);
        if commits && !is(Bug::LosesCommitted) || is(Bug::KeepsFailed) {
            self.time += 1;
            for (key, element) in appended {
                self.time += u64::from(is(Bug::IsNotAtomic));
                let list = self.lists.get_mut(key).expect("its key exists");
                let place = list.elements.len().saturating_sub(usize::from(is(Bug::AppendsTooEarly)));
                list.elements.insert(place, (self.time, element));
                list.changed = self.time;
            }
        }
        if is(Bug::DoesNotAnswer) {
            return Outcome::Info("no answer".to_owned());
        }
        if !commits || is(Bug::KeepsFailed) {
            return Outcome::Fail("conflict".to_owned());
        }
        if let Some(read) = reads.last_mut().filter(|read| read.len() > 1) {
            let last = read.len() - 1;
            match bug {
                Some(Bug::ReadsTooLittle) => read.truncate(last),
                Some(Bug::SwapsElements) => read.swap(last - 1, last),
                Some(Bug::RepeatsElement) => read.push(read[last]),
                _ => {}
            }
        }
        let seen = |read: Vec<i64>| if read.is_empty() { Seen::Nothing } else { Seen::List(read) };
        Outcome::Ok(TxnRead(reads.into_iter().map(seen).collect()))
    }
}

/// Converts transactions to the history type of the `adya` crate.
pub(crate) fn for_adya(attempts: impl IntoIterator<Item = Attempt<Txn, TxnRead>>) -> adya::History {
    use adya::history::{Interner, Mop, Op, OpType, ReadValue, Scalar};

    fn op(at: Moment, kind: OpType, process: Process, value: Vec<Mop>) -> Op {
        Op { index: at.index, kind, process: i64::try_from(process.0).ok(), value, time: None }
    }
    let mut names = Interner::default();
    let mut ops = Vec::new();
    for Attempt { process, op: asked, invoked, completed, outcome, .. } in attempts {
        let (kind, reads) = match outcome {
            Outcome::Ok(reads) => (OpType::Ok, reads.0),
            Outcome::Fail(_) => (OpType::Fail, Vec::new()),
            Outcome::Info(_) => (OpType::Info, Vec::new()),
        };
        let mut reads = reads.into_iter();
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for step in asked.0 {
            let (MicroOp::Append(key, _) | MicroOp::Write(key, _) | MicroOp::Read(key)) = &step;
            let key = names.intern(Scalar::Str(key.as_str().to_owned()));
            let mut number = |value| names.intern(Scalar::Int(value));
            let (asked, answered) = match step {
                MicroOp::Append(_, element) => {
                    let append = Mop::Append { key, value: number(element) };
                    (append.clone(), append)
                }
                MicroOp::Write(_, value) => {
                    let write = Mop::Write { key, value: number(value) };
                    (write.clone(), write)
                }
                MicroOp::Read(_) => {
                    let value = match reads.next() {
                        Some(Seen::List(elements)) => {
                            ReadValue::List(elements.into_iter().map(number).collect())
                        }
                        Some(Seen::Value(value)) => ReadValue::Scalar(number(value)),
                        Some(Seen::Nothing) | None => ReadValue::Nil,
                    };
                    (Mop::Read { key, value: ReadValue::Nil }, Mop::Read { key, value })
                }
            };
            before.push(asked);
            after.push(answered);
        }
        ops.push(op(invoked, OpType::Invoke, process, before));
        ops.extend(completed.map(|at| op(at, kind, process, after)));
    }
    ops.sort_unstable_by_key(|op| op.index);
    adya::History::from_ops(ops, names)
}
