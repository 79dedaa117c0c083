//! Verifies the witness of a *valid* verdict by replaying the transactions in order and checking every read.
//!
//! This is the definition of each level from read committed up. It shares only two small accessors with the
//! modules that find an order, so a bug in their algorithms cannot make a history valid.

use std::borrow::Cow;

use history::{Key, MicroOp, Process, Seen};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Transaction;
use crate::graph::Node;
use crate::inferred::{answered, key_of};
use crate::level::{Level, Timing, Visibility};

/// The transactions of one database, in the order of their invocations.
pub(crate) trait Stored {
    /// Returns the span of each transaction.
    fn spans(&self) -> impl ExactSizeIterator<Item = Span>;

    /// Returns the full transaction, unpacking it if necessary.
    fn transaction(&self, node: usize) -> Cow<'_, Transaction>;
}

/// A transaction's process, invocation line and completion line.
pub(crate) struct Span {
    pub(crate) process: Process,
    pub(crate) invoked: u64,
    /// The completion line, if the transaction ended with `ok`.
    pub(crate) acknowledged: Option<u64>,
}

impl Stored for [&Transaction] {
    fn spans(&self) -> impl ExactSizeIterator<Item = Span> {
        self.iter().map(|one| Span {
            process: one.process,
            invoked: one.invoked.index,
            acknowledged: one.ret().map(|_| one.completed.map_or(u64::MAX, |end| end.index)),
        })
    }

    fn transaction(&self, node: usize) -> Cow<'_, Transaction> {
        Cow::Borrowed(self[node])
    }
}

/// True if running the transactions in `order` satisfies `level` and reproduces every read. Each key starts
/// as `initial`.
///
/// Under snapshot isolation, each transaction appears in the order twice, for its start and its commit. At
/// other levels it appears once. An indeterminate transaction may be omitted, which means that it didn't
/// commit.
pub(crate) fn explains(
    order: &[Node],
    transactions: &(impl Stored + ?Sized),
    level: Level,
    initial: &Seen,
) -> bool {
    let mut database =
        Database { level, initial, keys: FxHashMap::default(), versions: FxHashSet::default() };
    // The positions in `order` at which each transaction starts and commits.
    let mut starts = vec![None; transactions.spans().len()];
    let mut commits = starts.clone();
    for (place, node) in (0_u32..).zip(order) {
        let node = *node as usize;
        let transaction = &*transactions.transaction(node);
        if transaction.failed() || commits[node].is_some() {
            return false;
        }
        let start = *starts[node].get_or_insert(place);
        if start == place && !database.explains_reads(transaction) {
            return false;
        }
        if start < place || level.visibility != Visibility::Snapshot {
            commits[node] = Some(place);
            if !database.commit(transaction, start, place) {
                return false;
            }
        }
    }
    let is_complete = transactions
        .spans()
        .zip(&commits)
        .all(|(span, commit)| span.acknowledged.is_none() || commit.is_some());
    is_complete
        && (level.timing < Timing::Session || respects_sessions(transactions, &starts, &commits))
        && (level.timing < Timing::RealTime || respects_real_time(transactions, &starts, &commits))
}

/// True if each transaction starts after all earlier acknowledged transactions of the same process have
/// committed.
fn respects_sessions(
    transactions: &(impl Stored + ?Sized),
    starts: &[Option<u32>],
    commits: &[Option<u32>],
) -> bool {
    let mut latest: FxHashMap<Process, Option<u32>> = FxHashMap::default();
    for (node, transaction) in transactions.spans().enumerate() {
        let latest = latest.entry(transaction.process).or_default();
        if starts[node].is_some() && starts[node] < *latest {
            return false;
        }
        if transaction.acknowledged.is_some() {
            *latest = commits[node];
        }
    }
    true
}

/// True if `starts` and `commits` respect real time: whenever A was acknowledged before B was invoked, A
/// commits before B starts.
fn respects_real_time(
    transactions: &(impl Stored + ?Sized),
    starts: &[Option<u32>],
    commits: &[Option<u32>],
) -> bool {
    let mut ends: Vec<_> = transactions
        .spans()
        .zip(commits)
        .filter_map(|(span, commit)| Some((span.acknowledged?, *commit)))
        .collect();
    ends.sort_unstable();
    let mut ends = ends.into_iter().peekable();
    let mut latest = None;
    for (transaction, start) in transactions.spans().zip(starts) {
        while let Some((_, commit)) = ends.next_if(|(end, _)| *end < transaction.invoked) {
            latest = latest.max(commit);
        }
        if start.is_some() && *start < latest {
            return false;
        }
    }
    true
}

/// The committed state.
struct Database<'a> {
    level: Level,
    initial: &'a Seen,
    /// The value of each written key, and the position of the last commit that wrote it.
    keys: FxHashMap<Key, (Seen, u32)>,
    /// Under read committed: all values that each register has had, and all lengths that each list has had.
    versions: FxHashSet<(Key, i64)>,
}

impl Database<'_> {
    fn content(&self, key: &Key) -> &Seen {
        self.keys.get(key).map_or(self.initial, |(content, _)| content)
    }

    /// True if the transaction's reads are valid when it starts in the current state.
    fn explains_reads(&self, transaction: &Transaction) -> bool {
        // The transaction's own view of the keys that it has written so far.
        let mut own: FxHashMap<&Key, Seen> = FxHashMap::default();
        // Track only the keys that are read after the transaction's first write, to avoid copying a long list
        // that is only appended to.
        let is_read = |op: &&MicroOp| matches!(op, MicroOp::Read(_));
        let after_first_write = transaction.op.0.iter().skip_while(is_read);
        let read_later: FxHashSet<&Key> = after_first_write.filter(is_read).map(key_of).collect();
        for (op, seen) in
            answered(transaction).filter(|(op, _)| is_read(op) || read_later.contains(key_of(op)))
        {
            match (op, seen) {
                (MicroOp::Append(key, _) | MicroOp::Write(key, _), _) => {
                    apply(op, own.entry(key).or_insert_with(|| self.content(key).clone()));
                }
                (MicroOp::Read(key), Some(seen)) => {
                    let is_explained = match own.get(key) {
                        Some(content) => is_same(content, seen),
                        None => is_same(self.content(key), seen) || self.was_earlier(key, seen),
                    };
                    if !is_explained {
                        return false;
                    }
                }
                (MicroOp::Read(_), None) => {}
            }
        }
        true
    }

    /// True if `seen` is an earlier committed version of the key, and the level allows reading such versions.
    fn was_earlier(&self, key: &Key, seen: &Seen) -> bool {
        if self.level.visibility != Visibility::Committed {
            return false;
        }
        let is_of_this_key = match (self.content(key), seen) {
            (Seen::List(now), Seen::List(then)) => now.starts_with(then),
            (now, then) => matches!((now, then), (Seen::Value(_), Seen::Value(_))),
        };
        is_same(self.initial, seen) || is_of_this_key && self.versions.contains(&(key.clone(), version(seen)))
    }

    /// Applies the writes of a transaction. Returns `false` on a write-write conflict: another transaction
    /// committed a write to the same key after this transaction started.
    fn commit(&mut self, transaction: &Transaction, start: u32, place: u32) -> bool {
        for op in &transaction.op.0 {
            let (MicroOp::Append(key, _) | MicroOp::Write(key, _)) = op else { continue };
            let (content, written) =
                self.keys.entry(key.clone()).or_insert_with(|| (self.initial.clone(), place));
            if start < *written && *written < place {
                return false;
            }
            apply(op, content);
            *written = place;
        }
        if self.level.visibility == Visibility::Committed {
            for op in &transaction.op.0 {
                if let MicroOp::Append(key, _) | MicroOp::Write(key, _) = op {
                    self.versions.insert((key.clone(), version(self.content(key))));
                }
            }
        }
        true
    }
}

fn apply(op: &MicroOp, content: &mut Seen) {
    match (op, content) {
        (MicroOp::Append(_, element), Seen::List(elements)) => elements.push(*element),
        (MicroOp::Append(_, element), content) => *content = Seen::List(vec![*element]),
        (MicroOp::Write(_, value), content) => *content = Seen::Value(*value),
        (MicroOp::Read(_), _) => {}
    }
}

/// Compares two values. An absent list equals an empty list, because clients report it either way.
fn is_same(one: &Seen, other: &Seen) -> bool {
    match (one, other) {
        (Seen::Nothing, Seen::List(elements)) | (Seen::List(elements), Seen::Nothing) => elements.is_empty(),
        _ => one == other,
    }
}

/// The value of a register, or the length of a list.
fn version(content: &Seen) -> i64 {
    match content {
        Seen::Nothing => 0,
        Seen::Value(value) => *value,
        Seen::List(elements) => i64::try_from(elements.len()).expect("a list fits in memory"),
    }
}
