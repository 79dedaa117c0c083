//! Infers the writer of each value read from a register, and a partial order of the writes.
//!
//! If a value is written to a key only once, a read of it identifies the writer. The version order is only
//! partly known: the initial version comes first, and a transaction that reads a version and then writes the
//! key replaces that version. The [search](crate::search) decides the rest.

use std::collections::BTreeMap;

use history::{Key, MicroOp, Seen};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Transaction;
use crate::anomaly::Kind;
use crate::graph::{Node, Why};
use crate::inferred::{self, Inferred, Read, Source, Version, Written, answered, key_of, number, value};

/// A write of a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    key: u32,
    value: i64,
    by: Node,
    /// True if this is the transaction's last write to this key.
    is_last: bool,
}

/// How a transaction has used a register so far.
#[derive(Clone, Copy, Default)]
struct Use {
    written: Option<i64>,
    /// The transaction's last read before its first write.
    read: Option<Read>,
}

/// The transactions that read a version (`all`), and the subset that then overwrote it (`next`).
#[derive(Default)]
struct Readers {
    all: Vec<Node>,
    next: Vec<Node>,
}

/// All writes and reads of registers.
#[derive(Default)]
pub(crate) struct Registers {
    /// All register writes, sorted by key and value.
    writes: Vec<Write>,
    versions: BTreeMap<(u32, Source), Readers>,
}

/// Returns the keys that are used as registers. If `initial` is a scalar value, every key is a register.
pub(crate) fn of<'a>(transactions: &[&'a Transaction], initial: &Seen) -> FxHashSet<&'a Key> {
    let mut registers = FxHashSet::default();
    for (op, seen) in transactions.iter().copied().flat_map(answered) {
        if matches!((op, seen), (MicroOp::Write(..), _) | (_, Some(Seen::Value(_))))
            || value(initial).is_some()
        {
            registers.insert(key_of(op));
        }
    }
    registers
}

/// Matches each register read with the write that it observed, and records an anomaly if no write fits.
pub(crate) fn read<'a>(
    inferred: &mut Inferred<'a>,
    transactions: &[&'a Transaction],
    names: &FxHashSet<&Key>,
) -> Registers {
    let mut registers = Registers::default();
    if names.is_empty() {
        return registers;
    }
    let mut numbers: FxHashMap<&Key, u32> = FxHashMap::default();
    let mut written = FxHashSet::default();
    for (by, transaction) in (0..).zip(transactions) {
        written.clear();
        for op in transaction.op.0.iter().rev().filter(|op| names.contains(key_of(op))) {
            let key = *numbers.entry(key_of(op)).or_insert_with(|| {
                inferred.keys.push(key_of(op));
                number(inferred.keys.len() - 1)
            });
            let MicroOp::Write(_, value) = *op else { continue };
            let is_last = written.insert(key);
            registers.writes.push(Write { key, value, by, is_last });
            if is_last && !transaction.failed() {
                inferred.accesses.writes.push(inferred::Write { by, key, written: Written::Value(value) });
            }
        }
    }
    registers.writes.sort_unstable();

    let mut uses: FxHashMap<u32, Use> = FxHashMap::default();
    for (by, transaction) in (0..).zip(transactions).filter(|(_, transaction)| transaction.ret().is_some()) {
        uses.clear();
        for (op, seen) in answered(transaction) {
            let Some(key) = numbers.get(key_of(op)).copied() else { continue };
            let used = uses.entry(key).or_default();
            match (op, seen) {
                (MicroOp::Write(_, value), _) => {
                    if let Use { written: None, read: Some(Read { source: Some(source), .. }) } = *used {
                        registers.versions.entry((key, source)).or_default().next.push(by);
                    }
                    used.written = Some(*value);
                }
                (_, Some(seen)) => registers.check_read(inferred, transactions, by, key, value(seen), used),
                (_, None) => {}
            }
        }
    }
    registers
}

impl Registers {
    /// Checks a register read against the earlier steps of its own transaction, and looks for the write that
    /// it observed. Records an anomaly if no write fits.
    fn check_read(
        &mut self,
        inferred: &mut Inferred<'_>,
        transactions: &[&Transaction],
        by: Node,
        key: u32,
        value: Option<i64>,
        used: &mut Use,
    ) {
        if used.written.is_some() {
            if used.written != value {
                inferred.found(Kind::LostOwnWrite, key, value, vec![by]);
            }
            return;
        }
        let version = Version::Value(value);
        match used.read {
            Some(earlier) if earlier.version == version => return,
            Some(_) => inferred.found(Kind::Internal, key, value, vec![by]),
            None => {}
        }

        let writes = self.writes_of(key, value);
        let is_possible = |write: &&Write| write.by != by && !transactions[write.by as usize].failed();
        let writers = writes.iter().filter(is_possible).filter(|write| write.is_last);
        let initial = (value == inferred.accesses.initial).then_some(Source::Initial);
        let mut sources = initial.into_iter().chain(writers.map(|write| Source::Writer(write.by)));
        let source = match (sources.next(), sources.next()) {
            (Some(only), None) => Some(only),
            (Some(_), Some(_)) => {
                inferred.ambiguous.extend(value.map(|value| (key, value)));
                None
            }
            (None, _) => {
                let (kind, writer) = if let Some(overwritten) = writes.iter().find(is_possible) {
                    (Kind::IntermediateRead, Some(overwritten.by))
                } else if writes.iter().any(|write| write.by == by) {
                    (Kind::FutureRead, None)
                } else if let Some(failed) = writes.first() {
                    (Kind::AbortedRead, Some(failed.by))
                } else {
                    (Kind::Unwritten, None)
                };
                inferred.found(kind, key, value, [by].into_iter().chain(writer).collect());
                None
            }
        };

        if let Some(source) = source {
            self.versions.entry((key, source)).or_default().all.push(by);
        }
        if let Some(Source::Writer(writer)) = source {
            inferred.accesses.committed[writer as usize] = true;
        }
        let read = Read { by, key, version, extends: false, source };
        inferred.accesses.reads.push(read);
        used.read = Some(read);
    }

    /// The writes of this value to this key.
    fn writes_of(&self, key: u32, value: Option<i64>) -> &[Write] {
        let Some(value) = value else { return &[] };
        let from = self.writes.partition_point(|write| (write.key, write.value) < (key, value));
        let to = self.writes.partition_point(|write| (write.key, write.value) <= (key, value));
        &self.writes[from..to]
    }

    /// Adds the edges between transactions that wrote or read the same version.
    pub(crate) fn order(self, inferred: &mut Inferred<'_>) {
        for ((key, source), Readers { all, mut next }) in self.versions {
            if let [one, other, ..] = next[..] {
                inferred.found(Kind::LostUpdate, key, None, vec![one, other]);
            }
            if let Source::Writer(writer) = source {
                for (why, others) in [(Why::Read, &all), (Why::Write, &next)] {
                    for other in others {
                        inferred.edges.add(writer, *other, why, key);
                    }
                }
            } else {
                // Every write comes after the initial version.
                let from = self.writes.partition_point(|write| write.key < key);
                let writers =
                    self.writes[from..].iter().take_while(|write| write.key == key).map(|write| write.by);
                next = writers.filter(|by| inferred.accesses.committed[*by as usize]).collect();
            }
            next.sort_unstable();
            next.dedup();
            let next = inferred.edges.before_each(&next);
            for reader in all {
                next.put(&mut inferred.edges, reader, Why::Replaced, key);
            }
        }
    }
}
