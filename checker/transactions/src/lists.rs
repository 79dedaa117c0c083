//! Infers the writer of each list element, and the order of the appends.
//!
//! A read of a list returns all appends so far. The longest read therefore gives the version order, and every
//! other read must be a prefix of it. An element that was never read comes after all elements that were.
//!
//! If reads of a list disagree, for example because a failover lost its most recent appends, the list has
//! diverged into branches. The appends that the longest read lacks then get no edges from this list.
//!
//! If an element was appended more than once, a read doesn't identify its writer. The edges for that element
//! are omitted, and the [search](crate::search) decides them.

use std::ops::Range;

use history::{Key, MicroOp};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Transaction;
use crate::anomaly::{Anomaly, Evidence, Kind};
use crate::graph::{BeforeEach, Node, Why};
use crate::inferred::{self, Inferred, Source, Version, Written, answered, elements, key_of, number};

/// The version order of one list. All fields exclude the list's initial elements.
#[derive(Default)]
struct List<'a> {
    /// The longest read of the list. `longest` is the transaction that made it.
    order: &'a [i64],
    longest: Node,
    /// The append that wrote each element of `order`, if there is exactly one candidate.
    writers: Vec<Option<Append>>,
    /// True if some element has several candidate appends.
    is_ambiguous: bool,
    /// True if some read is not a prefix of `order`.
    has_diverged: bool,
    /// The range of this list's appends in `Lists::appends`.
    appends: Range<usize>,
}

/// An append of an element.
#[derive(Clone, Copy)]
struct Append {
    key: u32,
    by: Node,
    element: i64,
    /// The index of the micro-op within its transaction.
    step: u32,
    /// How many elements the transaction has appended to this key before.
    rank: u32,
    /// True if this is the transaction's last append to this key.
    is_last: bool,
}

/// How a transaction has used a list so far.
#[derive(Default)]
struct Use {
    appended: Vec<i64>,
    /// The length of the transaction's latest read, excluding its own appends.
    seen: Option<usize>,
}

/// A read of a list. `seen` is its length, excluding the reader's own appends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    key: u32,
    seen: usize,
    by: Node,
    /// True if the transaction appends directly after these `seen` elements, so they must be the latest
    /// version.
    extends: bool,
}

/// All appends to lists and all reads of them.
#[derive(Default)]
pub(crate) struct Lists<'a> {
    numbers: FxHashMap<&'a Key, u32>,
    /// The lists, indexed by key. List keys are numbered before register keys.
    all: Vec<List<'a>>,
    /// All appends, sorted by key and element.
    appends: Vec<Append>,
    reads: Vec<Read>,
}

/// Finds the writer of each element that was read, and compares the reads with each other.
pub(crate) fn read<'a>(
    inferred: &mut Inferred<'a>,
    transactions: &[&'a Transaction],
    registers: &FxHashSet<&Key>,
    initial: &[i64],
) -> Lists<'a> {
    let mut lists = Lists::default();
    // For each key, the index in `lists.appends` of the current transaction's latest append.
    let mut last: FxHashMap<u32, usize> = FxHashMap::default();
    for (by, transaction) in (0..).zip(transactions) {
        last.clear();
        for (step, (op, seen)) in (0..).zip(answered(transaction)) {
            if registers.contains(key_of(op)) {
                continue;
            }
            let key = *lists.numbers.entry(key_of(op)).or_insert_with(|| {
                inferred.keys.push(key_of(op));
                lists.all.push(List::default());
                number(lists.all.len() - 1)
            });
            if let MicroOp::Append(_, element) = *op {
                let mut rank = 0;
                if let Some(before) = last.insert(key, lists.appends.len()) {
                    lists.appends[before].is_last = false;
                    rank = lists.appends[before].rank + 1;
                }
                lists.appends.push(Append { key, by, element, step, rank, is_last: true });
            }
            let list = &mut lists.all[key as usize];
            if let Some(elements) = seen.and_then(|seen| elements(seen).strip_prefix(initial))
                && elements.len() > list.order.len()
            {
                list.order = elements;
                list.longest = by;
            }
        }
    }
    lists.appends.sort_unstable_by_key(|append| (append.key, append.element, append.by, append.step));
    for (key, list) in (0..).zip(&mut lists.all) {
        let from = lists.appends.partition_point(|append| append.key < key);
        list.appends = from..lists.appends.partition_point(|append| append.key <= key);
        list.find_writers(inferred, key, &lists.appends[list.appends.clone()], transactions);
    }
    lists.check_reads(inferred, transactions, initial);
    lists
}

impl<'a> List<'a> {
    /// Matches each element of the longest read with one of `appends`, which are the appends to this key.
    fn find_writers(
        &mut self,
        inferred: &mut Inferred<'a>,
        key: u32,
        appends: &[Append],
        transactions: &[&Transaction],
    ) {
        // For each element: its number of occurrences so far, and its appends that didn't fail.
        let mut known: FxHashMap<i64, (usize, Vec<Append>)> = FxHashMap::default();
        for element in self.order.iter().copied() {
            let from = appends.partition_point(|append| append.element < element);
            let all = &appends[from..appends.partition_point(|append| append.element <= element)];
            let is_possible = |append: &Append| !transactions[append.by as usize].failed();
            let (times, possible) = known
                .entry(element)
                .or_insert_with(|| (0, all.iter().copied().filter(is_possible).collect()));
            *times += 1;
            let count = possible.len();
            if count == 0 {
                let failed = all.first().map(|append| append.by);
                let kind = if failed.is_some() { Kind::AbortedRead } else { Kind::Unwritten };
                inferred.found(kind, key, Some(element), [self.longest].into_iter().chain(failed).collect());
            } else if *times > count {
                inferred.found(Kind::Duplicate, key, Some(element), vec![self.longest]);
            }
            if count > 1 {
                inferred.ambiguous.insert((key, element));
                self.is_ambiguous = true;
            }
            let writer = if count == 1 { possible.first() } else { None };
            if let Some(writer) = writer {
                inferred.accesses.committed[writer.by as usize] = true;
            }
            self.writers.push(writer.copied());
        }
    }

    /// Adds the write-write edges of this list. Returns a handle for ordering a transaction before all
    /// committed appends that no read observed. The handle is empty if the list has diverged.
    fn order_writers(&self, inferred: &mut Inferred<'_>, key: u32, appends: &[Append]) -> BeforeEach {
        let mut before: Option<Append> = None;
        // Track the appends seen so far, to check that each transaction's appends appear in program order.
        let mut earlier = FxHashSet::default();
        for next in self.writers.iter().flatten() {
            if let Some(before) = before.replace(*next) {
                inferred.edges.add(before.by, next.by, Why::Write, key);
            }
            if next.rank > 0 && !self.is_ambiguous && !earlier.contains(&(next.by, next.rank - 1)) {
                let evidence =
                    Evidence::Partial { key, element: next.element, reader: self.longest, writer: next.by };
                if inferred.anomalies.iter().all(|known| known.kind != Kind::IncompatibleOrder) {
                    inferred.anomalies.push(Anomaly { kind: Kind::IncompatibleOrder, evidence });
                }
            }
            if !next.is_last {
                earlier.insert((next.by, next.rank));
            }
        }

        // The remaining appends may be on another branch, so their edges could form false cycles.
        if self.has_diverged {
            return inferred.edges.before_each(&[]);
        }

        let mut shown = self.order.to_vec();
        shown.sort_unstable();
        let is_unseen = |append: &&Append| {
            inferred.accesses.committed[append.by as usize] && shown.binary_search(&append.element).is_err()
        };
        let mut unseen: Vec<Node> = appends.iter().filter(is_unseen).map(|append| append.by).collect();
        unseen.sort_unstable();
        unseen.dedup();
        let unseen = inferred.edges.before_each(&unseen);
        if let Some(last) = before {
            unseen.put(&mut inferred.edges, last.by, Why::Write, key);
        }
        unseen
    }
}

impl<'a> Lists<'a> {
    /// Checks each list read against the longest read of that list, and against the earlier steps of its own
    /// transaction.
    fn check_reads(&mut self, inferred: &mut Inferred<'_>, transactions: &[&Transaction], initial: &[i64]) {
        // Collect the reads after which the same transaction appends to the list. If two transactions do that
        // with the same version, it is a lost update.
        let mut updates = Vec::new();
        let mut uses: FxHashMap<u32, Use> = FxHashMap::default();
        for (by, transaction) in
            (0..).zip(transactions).filter(|(_, transaction)| transaction.ret().is_some())
        {
            uses.clear();
            for (step, (op, seen)) in (0..).zip(answered(transaction)) {
                // Skip registers, which are not in `numbers`.
                let Some(key) = self.numbers.get(key_of(op)).copied() else { continue };
                let used = uses.entry(key).or_default();
                if let MicroOp::Append(_, element) = op {
                    if let Some(seen) = used.seen.filter(|_| used.appended.is_empty()) {
                        updates.push(Read { key, seen, by, extends: true });
                    }
                    used.appended.push(*element);
                    continue;
                }

                let list = &self.all[key as usize];
                let Some(elements) = seen.map_or(&[][..], elements).strip_prefix(initial) else {
                    inferred.found(Kind::Unwritten, key, None, vec![by]);
                    continue;
                };
                if let Some((own, _)) = elements.iter().zip(list.order).find(|(own, longest)| own != longest)
                {
                    inferred.found(Kind::IncompatibleOrder, key, Some(*own), vec![by, list.longest]);
                    self.all[key as usize].has_diverged = true;
                    continue;
                }
                let last_writer = list.writers[..elements.len()].last().copied().flatten();
                if last_writer.is_some_and(|writer| writer.by == by && writer.step > step) {
                    inferred.found(Kind::FutureRead, key, elements.last().copied(), vec![by]);
                    continue;
                }
                let Some(seen) = elements.strip_suffix(&used.appended[..]).map(<[i64]>::len) else {
                    inferred.found(Kind::LostOwnWrite, key, None, vec![by]);
                    continue;
                };
                if used.seen.replace(seen).is_some_and(|before| before != seen) {
                    inferred.found(Kind::Internal, key, None, vec![by]);
                }

                self.reads.push(Read { key, seen, by, extends: !used.appended.is_empty() });
            }
        }
        updates.sort_unstable();
        for pair in updates.windows(2) {
            if (pair[0].key, pair[0].seen) == (pair[1].key, pair[1].seen) {
                inferred.found(Kind::LostUpdate, pair[0].key, None, vec![pair[0].by, pair[1].by]);
            }
        }
    }

    /// Adds the edges between transactions that wrote or read the same list.
    pub(crate) fn order(mut self, inferred: &mut Inferred<'a>, transactions: &[&Transaction]) {
        let mut unseen = Vec::with_capacity(self.all.len());
        for (key, list) in (0..).zip(&self.all) {
            let appends = &self.appends[list.appends.clone()];
            unseen.push(list.order_writers(inferred, key, appends));
            // The search must check this list if an element has several possible writers. It must also do so
            // if any key has an ambiguous value and an indeterminate transaction appended here: the search
            // may pick that transaction as the value's writer, and no edge orders its appends yet.
            let may_commit = |append: &Append| {
                !inferred.accesses.committed[append.by as usize] && !transactions[append.by as usize].failed()
            };
            if list.is_ambiguous || !inferred.ambiguous.is_empty() && appends.iter().any(may_commit) {
                inferred.accesses.lists.insert(key, list.order);
            }
        }
        for Read { key, seen, by, extends } in self.reads {
            if inferred.accesses.lists.contains_key(&key) {
                let source = (seen == 0).then_some(Source::Initial);
                let version = Version::Prefix(seen);
                inferred.accesses.reads.push(inferred::Read { by, key, version, extends, source });
            }
            let list = &self.all[key as usize];
            if let Some(Some(writer)) = list.writers[..seen].last() {
                inferred.edges.add(writer.by, by, Why::Read, key);
                if writer.by == by {
                    inferred.found(Kind::FutureRead, key, Some(writer.element), vec![by]);
                } else if !writer.is_last {
                    inferred.found(Kind::IntermediateRead, key, Some(writer.element), vec![by, writer.by]);
                }
            }
            match list.writers.get(seen) {
                Some(Some(next)) => inferred.edges.add(by, next.by, Why::Replaced, key),
                Some(None) => {}
                None => unseen[key as usize].put(&mut inferred.edges, by, Why::Replaced, key),
            }
        }

        self.appends.retain(|append| !transactions[append.by as usize].failed());
        self.appends.sort_unstable_by_key(|append| (append.by, append.key, append.rank));
        for appends in self.appends.chunk_by(|one, next| (one.by, one.key) == (next.by, next.key)) {
            let Append { by, key, .. } = appends[0];
            let written = if inferred.accesses.lists.contains_key(&key) {
                Written::Elements(appends.iter().map(|append| append.element).collect())
            } else {
                Written::Ordered
            };
            inferred.accesses.writes.push(inferred::Write { by, key, written });
        }
    }
}
