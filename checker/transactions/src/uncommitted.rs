//! Read uncommitted (Adya's PL-1): transactions may read any write, but writes must be consistently ordered.
//!
//! A read may observe writes that are later rolled back, so reads need not be prefixes of each other. Two
//! checks remain:
//!
//! - A read contains only values that were written, and no more often than they were written.
//! - Elements from acknowledged transactions agree with a single order of those transactions (no G0).
//!   Elements that were appended more than once are ignored here, because their writer is ambiguous.

use history::{Key, MicroOp, Seen};
use rustc_hash::FxHashMap;

use crate::anomaly::{Anomaly, Evidence, Kind};
use crate::graph::{Edges, Node, Paths, Why};
use crate::inferred::{answered, elements, key_of, number, value};
use crate::search::SearchOutcome;
use crate::{Transaction, cycles};

/// Identifies a write or append by its transaction and micro-op index.
type Write = (Node, usize);

/// All writes, by their key, their value, and whether they are appends.
type Writes<'a> = FxHashMap<(&'a Key, i64, bool), Vec<Write>>;

/// The kind of anomaly in a read, and the offending value or list element, if there is one.
type WrongRead = (Kind, Option<i64>);

fn writes<'a>(transactions: &[&'a Transaction]) -> Writes<'a> {
    let mut writes = Writes::default();
    for (by, transaction) in (0..).zip(transactions) {
        for (step, op) in transaction.op.0.iter().enumerate() {
            if let MicroOp::Append(key, value) | MicroOp::Write(key, value) = op {
                writes.entry((key, *value, matches!(op, MicroOp::Append(..)))).or_default().push((by, step));
            }
        }
    }
    writes
}

/// Iterates over all reads as (transaction, key, observed value).
fn reads<'a>(transactions: &[&'a Transaction]) -> impl Iterator<Item = (Node, &'a Key, &'a Seen)> {
    let of_one = |(by, transaction): (Node, &&'a Transaction)| {
        answered(transaction).filter_map(move |(op, seen)| Some((by, key_of(op), seen?)))
    };
    (0..).zip(transactions).flat_map(of_one)
}

/// Returns the unique, acknowledged appends that a read observed, in list order. Fails if the read contains
/// an unwritten value or too many copies of an element.
fn shown(
    key: &Key,
    seen: &Seen,
    initial: &Seen,
    writes: &Writes<'_>,
    transactions: &[&Transaction],
) -> Result<Vec<(Write, i64)>, WrongRead> {
    if let Some(value) = value(seen) {
        let is_known = seen == initial || writes.contains_key(&(key, value, false));
        return if is_known { Ok(Vec::new()) } else { Err((Kind::Unwritten, Some(value))) };
    }
    let appended = elements(seen).strip_prefix(elements(initial)).filter(|_| value(initial).is_none());
    let mut times_read: FxHashMap<i64, usize> = FxHashMap::default();
    let mut shown = Vec::new();
    for element in appended.ok_or((Kind::Unwritten, None))?.iter().copied() {
        let appends = writes.get(&(key, element, true)).ok_or((Kind::Unwritten, Some(element)))?;
        let times = times_read.entry(element).or_default();
        *times += 1;
        if *times > appends.len() {
            return Err((Kind::Duplicate, Some(element)));
        }
        if let [(by, step)] = appends[..]
            && transactions[by as usize].ret().is_some()
        {
            shown.push(((by, step), element));
        }
    }
    Ok(shown)
}

/// Finds an order of the acknowledged transactions, or an anomaly. `keys` is indexed by key number.
pub(crate) fn search(transactions: &[&Transaction], keys: &[&Key], initial: &Seen) -> SearchOutcome {
    let numbers: FxHashMap<&Key, u32> = keys.iter().copied().zip(0..).collect();
    let writes = writes(transactions);
    let mut pairs = rustc_hash::FxHashSet::default();
    let mut edges = Edges::new(number(transactions.len()));
    for (reader, name, seen) in reads(transactions) {
        let key = numbers[name];
        let shown = match shown(name, seen, initial, &writes, transactions) {
            Ok(shown) => shown,
            Err((kind, element)) => {
                let evidence = Evidence::Reads { key, element, transactions: vec![reader] };
                return SearchOutcome::Refuted(Anomaly { kind, evidence });
            }
        };
        for pair in shown.windows(2) {
            let [((writer, step), element), ((next, next_step), _)] = [pair[0], pair[1]];
            if writer == next && next_step < step {
                let evidence = Evidence::Partial { key, element, reader, writer };
                return SearchOutcome::Refuted(Anomaly { kind: Kind::IncompatibleOrder, evidence });
            }
            if pairs.insert((writer, next)) {
                edges.add(writer, next, Why::Write, key);
            }
        }
    }

    let graph = edges.graph();
    let paths = Paths::Upto(Why::Write);
    let (components, reversed) = graph.components(paths, &vec![true; transactions.len()]);
    if !components.is_empty() {
        return SearchOutcome::Refuted(cycles::among(paths, &graph, transactions));
    }
    SearchOutcome::Order(
        reversed.into_iter().rev().filter(|node| transactions[*node as usize].ret().is_some()).collect(),
    )
}

/// Verifies a witness: every read must observe acknowledged appends in the given order.
pub(crate) fn explains(order: &[Node], transactions: &[&Transaction], initial: &Seen) -> bool {
    let places: FxHashMap<Node, usize> = order.iter().copied().zip(0..).collect();
    let writes = writes(transactions);
    reads(transactions).all(|(reader, key, seen)| {
        let Ok(shown) = shown(key, seen, initial, &writes, transactions) else { return false };
        places.contains_key(&reader) && shown.is_sorted_by_key(|((by, step), _)| (places.get(by), *step))
    })
}
