//! Infers dependencies between transactions from their reads and writes, without searching.

use history::{Key, MicroOp, Seen};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::anomaly::{Anomaly, Evidence, Kind};
use crate::graph::{Edges, Node};
use crate::{Transaction, lists, registers, time};

/// The dependencies and anomalies that follow directly from a history.
pub(crate) struct Inferred<'a> {
    /// The name of each key, by index.
    pub(crate) keys: Vec<&'a Key>,
    pub(crate) edges: Edges,
    pub(crate) anomalies: Vec<Anomaly>,
    /// The (key, value) pairs that were read and have more than one possible writer.
    pub(crate) ambiguous: FxHashSet<(u32, i64)>,
    pub(crate) accesses: Accesses<'a>,
}

/// The input that the [search](crate::search) needs in addition to the edges.
#[derive(Default)]
pub(crate) struct Accesses<'a> {
    /// For each transaction, whether it definitely committed.
    pub(crate) committed: Vec<bool>,
    /// The reads that the search must check, because the edges alone don't guarantee their results.
    pub(crate) reads: Vec<Read>,
    /// The net effect of each non-failed transaction on each key that it writes.
    pub(crate) writes: Vec<Write>,
    /// The longest read of each list that the search must check, excluding the initial elements.
    pub(crate) lists: FxHashMap<u32, &'a [i64]>,
    /// The value of every register before the first write.
    pub(crate) initial: Option<i64>,
}

/// A transaction's requirement that a key has a particular version.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Read {
    pub(crate) by: Node,
    pub(crate) key: u32,
    pub(crate) version: Version,
    /// True if the transaction appends to this version, which must therefore be current at every isolation
    /// level.
    pub(crate) extends: bool,
    /// The transaction or initial state that produced `version`, if there is exactly one candidate.
    pub(crate) source: Option<Source>,
}

/// A version of a key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Version {
    /// A register with this value, or with none.
    Value(Option<i64>),
    /// A list that consists of the first n elements of its longest read.
    Prefix(usize),
}

/// The origin of a version of a key: the initial state or a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Source {
    /// The key's initial state.
    Initial,
    /// The transaction with this index wrote the version.
    Writer(Node),
}

/// All writes of a transaction to a key.
pub(crate) struct Write {
    pub(crate) by: Node,
    pub(crate) key: u32,
    pub(crate) written: Written,
}

/// The net effect of a transaction on a key.
#[derive(PartialEq, Eq)]
pub(crate) enum Written {
    Value(i64),
    /// The elements appended to a list whose reads the search must check.
    Elements(Box<[i64]>),
    /// Appends whose elements the search doesn't need, because the graph's edges already guarantee the
    /// results of the list's reads.
    Ordered,
}

impl<'a> Inferred<'a> {
    /// Analyzes the transactions, assuming that every key starts as `initial`. Keys not in `registers` are
    /// lists.
    pub(crate) fn infer(
        transactions: &[&'a Transaction],
        registers: &FxHashSet<&Key>,
        initial: &Seen,
    ) -> Inferred<'a> {
        let accesses = Accesses {
            committed: transactions.iter().map(|transaction| transaction.ret().is_some()).collect(),
            initial: value(initial),
            ..Accesses::default()
        };
        let mut inferred = Inferred {
            keys: Vec::new(),
            edges: Edges::new(number(transactions.len())),
            anomalies: Vec::new(),
            ambiguous: FxHashSet::default(),
            accesses,
        };
        // Process all reads before adding edges. Both list and register reads can prove that a transaction
        // committed, which affects the edges of both data types.
        let lists = lists::read(&mut inferred, transactions, registers, elements(initial));
        let registers = registers::read(&mut inferred, transactions, registers);
        lists.order(&mut inferred, transactions);
        registers.order(&mut inferred);
        time::add(&mut inferred.edges, transactions);
        inferred.accesses.reads.sort_by_key(|read| read.by);
        inferred.accesses.writes.sort_by_key(|write| write.by);
        inferred
    }

    /// Records an anomaly, unless one of the same kind is already recorded.
    pub(crate) fn found(&mut self, kind: Kind, key: u32, element: Option<i64>, transactions: Vec<Node>) {
        if self.anomalies.iter().all(|known| known.kind != kind) {
            self.anomalies.push(Anomaly { kind, evidence: Evidence::Reads { key, element, transactions } });
        }
    }
}

pub(crate) fn number(index: usize) -> u32 {
    u32::try_from(index).expect("a history has fewer than 2^32 transactions and keys")
}

pub(crate) fn key_of(op: &MicroOp) -> &Key {
    match op {
        MicroOp::Append(key, _) | MicroOp::Write(key, _) | MicroOp::Read(key) => key,
    }
}

/// Returns the elements that a read saw, or an empty slice if it didn't see a list.
pub(crate) fn elements(seen: &Seen) -> &[i64] {
    if let Seen::List(elements) = seen { elements } else { &[] }
}

/// Returns the register value that a read saw, or `None` for a list or an absent key.
pub(crate) fn value(seen: &Seen) -> Option<i64> {
    if let Seen::Value(value) = seen { Some(*value) } else { None }
}

/// Iterates over a transaction's micro-ops, pairing each read with its result if that is known.
pub(crate) fn answered(attempt: &Transaction) -> impl Iterator<Item = (&MicroOp, Option<&Seen>)> {
    let mut answers = attempt.ret().map_or(&[][..], |read| &read.0).iter();
    attempt.op.0.iter().map(move |op| (op, matches!(op, MicroOp::Read(_)).then(|| answers.next()).flatten()))
}
