//! A compact representation of a transaction history, which takes about a third of the memory of a
//! [`History`].
//!
//! Reads make up most of a list-append history, and each is normally a prefix of the longest read of its
//! list. Only the longest read is stored, and the others are stored as lengths. Keys and errors are interned,
//! and the steps of all transactions share one vector. The encoding is lossless: a read that is not a prefix
//! is stored in full.

use std::borrow::Cow;
use std::hash::Hash;
use std::ops::Range;

use history::{
    History, Key, Kind, Line, MicroOp, Moment, NemesisOp, NodeId, Observation, Outcome, Process, Seen, Txn,
    TxnRead,
};
use rustc_hash::FxHashMap;

use crate::Transaction;
use crate::graph::Node;
use crate::inferred::{key_of, number};
use crate::replay::{Span, Stored};

/// Collects the lines of a history of transactions, for [`Check::prove`](crate::Check::prove).
#[derive(Debug, Default)]
pub struct Packed {
    /// The transactions, in the order of their invocations.
    pub(crate) entries: Vec<Entry>,
    steps: Vec<Step>,
    /// The distinct values of the history lines' `key` field. Each names an independent database.
    databases: Numbered<Option<Key>>,
    /// The keys that micro-ops access, each paired with its index in `databases`.
    keys: Numbered<(u32, Key)>,
    /// The longest list read so far for each entry of `keys`.
    pub(crate) longest: Vec<Vec<i64>>,
    /// The list reads that are not a prefix of their key's longest read, stored in full.
    others: Vec<Vec<i64>>,
    errors: Numbered<String>,
    /// The open transaction of each process.
    open: FxHashMap<Process, usize>,
    nemesis: Vec<NemesisOp>,
    lines: u64,
}

/// A transaction without its steps.
#[derive(Debug)]
pub(crate) struct Entry {
    process: Process,
    pub(crate) invoked: Moment,
    /// The index and time of the completion. Equal to `invoked` while the transaction is open.
    pub(crate) completed: Moment,
    pub(crate) end: End,
    database: u32,
    node: Option<NodeId>,
    steps: Range<u32>,
}

/// A transaction's outcome. `Fail` and `Info` hold an index into `Packed::errors`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    Open,
    Ok,
    Fail(u32),
    Info(u32),
}

/// A packed micro-op. The first field is the index of its key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Append(u32, i64),
    Write(u32, i64),
    /// A read without a result.
    Unanswered(u32),
    /// A read that found the key absent.
    Absent(u32),
    /// A read that returned the first n elements of the longest read.
    Prefix(u32, usize),
    /// A read that is not a prefix of the longest read, as an index into `Packed::others`.
    Other(u32, usize),
    /// A read of a register.
    Value(u32, i64),
}

/// An interner that numbers distinct items from 0.
#[derive(Debug)]
struct Numbered<T> {
    numbers: FxHashMap<T, u32>,
    items: Vec<T>,
}

impl<T> Default for Numbered<T> {
    fn default() -> Numbered<T> {
        Numbered { numbers: FxHashMap::default(), items: Vec::new() }
    }
}

impl<T: Clone + Eq + Hash> Numbered<T> {
    fn number(&mut self, item: T) -> u32 {
        *self.numbers.entry(item).or_insert_with_key(|item| {
            self.items.push(item.clone());
            number(self.items.len() - 1)
        })
    }
}

impl Packed {
    /// Adds the next line, as returned by a [`Reader`](history::Reader).
    pub fn push(&mut self, line: Line<Txn, TxnRead>) {
        let Observation { index, time, process, node, key, kind } = match line {
            Line::Client(seen) => seen,
            Line::Nemesis(op) => {
                self.lines = self.lines.max(op.index + 1);
                return self.nemesis.push(op);
            }
        };
        self.lines = self.lines.max(index + 1);
        let at = Moment { index, time };
        let outcome = match kind {
            Kind::Invoke(txn) => {
                self.open.insert(process, self.entries.len());
                return self.begin(process, node, key, &txn, at);
            }
            Kind::Ok(reads) => Outcome::Ok(reads),
            Kind::Fail(why) => Outcome::Fail(why),
            Kind::Info(why) => Outcome::Info(why),
        };
        let place = self.open.remove(&process).expect("readers reject a completion with no invocation");
        // Fall back to the completion's node, because Jepsen clients record the node there.
        let entry = &mut self.entries[place];
        entry.node = entry.node.or(node);
        self.end(place, &outcome, at);
    }

    /// How many transactions have begun.
    pub fn transactions(&self) -> usize {
        self.entries.len()
    }

    /// Unpacks the history. The result is the same as passing the lines to [`Pairing`](history::Pairing).
    pub fn unpack(self) -> History<Txn, TxnRead> {
        let attempts = (0..number(self.entries.len())).map(|node| self.transaction(node)).collect();
        History { attempts, nemesis: self.nemesis, lines: self.lines, torn: None }
    }

    /// Packs transactions that are already paired.
    pub(crate) fn from_transactions(transactions: &[&Transaction]) -> Packed {
        let mut packed = Packed::default();
        for (place, one) in transactions.iter().enumerate() {
            packed.begin(one.process, one.node, one.key.clone(), &one.op, one.invoked);
            if let Some(at) = one.completed {
                packed.end(place, &one.outcome, at);
            }
        }
        packed
    }

    fn begin(&mut self, process: Process, node: Option<NodeId>, key: Option<Key>, txn: &Txn, at: Moment) {
        let database = self.databases.number(key);
        let first = number(self.steps.len());
        for op in &txn.0 {
            let key = self.keys.number((database, key_of(op).clone()));
            self.steps.push(match op {
                MicroOp::Append(_, element) => Step::Append(key, *element),
                MicroOp::Write(_, value) => Step::Write(key, *value),
                MicroOp::Read(_) => Step::Unanswered(key),
            });
        }
        self.longest.resize_with(self.keys.items.len(), Vec::new);
        let steps = first..number(self.steps.len());
        self.entries.push(Entry {
            process,
            invoked: at,
            completed: at,
            end: End::Open,
            database,
            node,
            steps,
        });
    }

    fn end(&mut self, place: usize, outcome: &Outcome<TxnRead>, at: Moment) {
        let entry = &mut self.entries[place];
        entry.completed = at;
        entry.end = match outcome {
            Outcome::Ok(_) => End::Ok,
            Outcome::Fail(why) => End::Fail(self.errors.number(why.clone())),
            Outcome::Info(why) => End::Info(self.errors.number(why.clone())),
        };
        let Outcome::Ok(TxnRead(reads)) = outcome else { return };
        let mut reads = reads.iter();
        for place in entry.steps.clone() {
            if let Step::Unanswered(key) = self.steps[place as usize]
                && let Some(seen) = reads.next()
            {
                self.steps[place as usize] = self.read(key, seen);
            }
        }
    }

    fn read(&mut self, key: u32, seen: &Seen) -> Step {
        let elements = match seen {
            Seen::Nothing => return Step::Absent(key),
            Seen::Value(value) => return Step::Value(key, *value),
            Seen::List(elements) => elements,
        };
        let longest = &mut self.longest[key as usize];
        if let Some(new) = elements.strip_prefix(longest.as_slice()) {
            longest.extend_from_slice(new);
        } else if !longest.starts_with(elements) {
            self.others.push(elements.clone());
            return Step::Other(key, self.others.len() - 1);
        }
        Step::Prefix(key, elements.len())
    }

    pub(crate) fn steps(&self, entry: &Entry) -> &[Step] {
        &self.steps[entry.steps.start as usize..entry.steps.end as usize]
    }

    /// The number of transactions plus the number of steps.
    pub(crate) fn size(&self) -> usize {
        self.entries.len() + self.steps.len()
    }

    /// Splits an order of all transactions into one order per database, sorted by database key.
    pub(crate) fn split(&self, order: &[Node]) -> Vec<(Database<'_>, Vec<Node>)> {
        let empty = |key| (Database { packed: self, key, members: Vec::new() }, Vec::new());
        let mut parts: Vec<_> = self.databases.items.iter().map(Option::as_ref).map(empty).collect();
        // Map each transaction to its index within its own database.
        let mut numbers = Vec::with_capacity(self.entries.len());
        for (node, entry) in (0..).zip(&self.entries) {
            let members = &mut parts[entry.database as usize].0.members;
            numbers.push(number(members.len()));
            members.push(node);
        }
        for node in order {
            let database = self.entries[*node as usize].database;
            parts[database as usize].1.push(numbers[*node as usize]);
        }
        parts.sort_by_key(|(database, _)| database.key);
        parts
    }

    /// Unpacks one transaction.
    fn transaction(&self, node: Node) -> Transaction {
        let entry = &self.entries[node as usize];
        let steps = self.steps(entry);
        let error = |number: u32| self.errors.items[number as usize].clone();
        let outcome = match entry.end {
            End::Ok => {
                let count =
                    steps.iter().filter(|step| !matches!(step, Step::Append(..) | Step::Write(..))).count();
                let mut reads = Vec::with_capacity(count);
                reads.extend(steps.iter().filter_map(|step| self.seen(*step)));
                Outcome::Ok(TxnRead(reads))
            }
            End::Fail(number) => Outcome::Fail(error(number)),
            End::Info(number) => Outcome::Info(error(number)),
            End::Open => Outcome::Info("still open when the history ended".to_owned()),
        };
        Transaction {
            process: entry.process,
            node: entry.node,
            key: self.databases.items[entry.database as usize].clone(),
            op: Txn(steps.iter().map(|step| self.op(*step)).collect()),
            invoked: entry.invoked,
            completed: (entry.end != End::Open).then_some(entry.completed),
            outcome,
        }
    }

    fn op(&self, step: Step) -> MicroOp {
        let name = |key: u32| self.keys.items[key as usize].1.clone();
        match step {
            Step::Append(key, element) => MicroOp::Append(name(key), element),
            Step::Write(key, value) => MicroOp::Write(name(key), value),
            Step::Unanswered(key)
            | Step::Absent(key)
            | Step::Prefix(key, _)
            | Step::Other(key, _)
            | Step::Value(key, _) => MicroOp::Read(name(key)),
        }
    }

    fn seen(&self, step: Step) -> Option<Seen> {
        match step {
            Step::Append(..) | Step::Write(..) | Step::Unanswered(_) => None,
            Step::Absent(_) => Some(Seen::Nothing),
            Step::Prefix(key, length) => Some(Seen::List(self.longest[key as usize][..length].to_vec())),
            Step::Other(_, place) => Some(Seen::List(self.others[place].clone())),
            Step::Value(_, value) => Some(Seen::Value(value)),
        }
    }
}

/// The transactions whose history lines have the same top-level `key`. They are checked as an independent
/// database.
pub(crate) struct Database<'a> {
    packed: &'a Packed,
    pub(crate) key: Option<&'a Key>,
    members: Vec<Node>,
}

impl Stored for Database<'_> {
    fn spans(&self) -> impl ExactSizeIterator<Item = Span> {
        self.members.iter().map(|node| {
            let Entry { process, invoked, completed, end, .. } = self.packed.entries[*node as usize];
            Span {
                process,
                invoked: invoked.index,
                acknowledged: (end == End::Ok).then_some(completed.index),
            }
        })
    }

    fn transaction(&self, node: usize) -> Cow<'_, Transaction> {
        Cow::Owned(self.packed.transaction(self.members[node]))
    }
}
