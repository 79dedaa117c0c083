//! Finds lost updates, aborted reads and garbage reads on every key of a history.
//!
//! A checker stops at the first contradiction, so a stale read could hide these more serious anomalies. They
//! need no search, and a single pass finds them all. Transactions are left to their own checker.

use history::{Attempt, History, Invocation, Key, Operation, Untyped};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::{Change, changes, contents_read, element, places_read, succeeded};

/// A lost update, an aborted read or a suspected garbage read. Ops are positions in
/// [`History::attempts`].
#[derive(Clone, Debug)]
pub struct BadResult {
    /// The op that returned the result.
    pub culprit: usize,
    /// The value that the culprit has read or replaced.
    pub value: Value,
    /// The reason why the result is impossible.
    pub flaw: Flaw,
}

/// The kind of a [`BadResult`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// Two compare-and-sets, the culprit and `rival`, replaced a value that was written only once.
    LostUpdate {
        /// The other compare-and-set.
        rival: usize,
        /// The op that wrote the value, or `None` for the initial value.
        source: Option<usize>,
    },
    /// A read returned a value that only failed ops had tried to write.
    AbortedRead {
        /// The latest of those ops.
        write: usize,
    },
    /// A read returned a value that no op wrote, a duplicate element, or too large a sum. This is reported
    /// only if the checker blames the same read.
    Garbage,
}

/// Returns all bad results, in the order in which they arrived.
pub fn find_bad_results(history: &History<Untyped<'_>, ()>, initial: &Value) -> Vec<BadResult> {
    let mut by_key: FxHashMap<&Option<Key>, Vec<usize>> = FxHashMap::default();
    for (position, op) in history.attempts.iter().enumerate() {
        by_key.entry(&op.key).or_default().push(position);
    }
    let mut found = Vec::new();
    for ops in by_key.values() {
        found.extend(scan_key(&history.attempts, ops, initial).unwrap_or_default());
    }
    found.sort_by_key(|result| history.attempts[result.culprit].completed);
    found
}

/// Returns the value that a successful compare-and-set has replaced with a different one.
pub(super) fn replaced<O: Operation>(op: &Attempt<O, O::Ret>) -> Option<Value> {
    let Invocation { f, value } = op.op.invocation();
    (f == "cas" && succeeded(op).is_some() && value[0] != value[1]).then(|| value[0].clone())
}

/// Finds the bad results on one key, by comparing each result with the writes invoked before it arrived.
/// Returns `None` if the key has no writes, or has a write that is not a plain assignment or add.
fn scan_key<O: Operation>(
    attempts: &[Attempt<O, O::Ret>],
    ops: &[usize],
    initial: &Value,
) -> Option<Vec<BadResult>> {
    let mut results: Vec<(u64, usize)> =
        ops.iter().filter_map(|&op| Some((succeeded(&attempts[op])?.index, op))).collect();
    results.sort_unstable();

    let mut writes = ops.iter().copied().filter(|&op| attempts[op].op.is_write()).peekable();
    let first_change = changes(&attempts[*writes.peek()?]).pop()?.1;
    let mut key = KeyState {
        initial,
        is_register: matches!(first_change, Change::Assign(_)),
        values: FxHashMap::default(),
        ceiling: initial.as_i64().unwrap_or(0).into(),
    };
    let mut found = Vec::new();
    for (ended, culprit) in results {
        while let Some(write) = writes.next_if(|&write| attempts[write].invoked.index < ended) {
            key.add_write(write, &attempts[write])?;
        }
        if let Some((value, flaw)) = key.check(culprit, &attempts[culprit]) {
            found.push(BadResult { culprit, value, flaw });
        }
    }
    Some(found)
}

/// The writes to one key so far.
struct KeyState<'a> {
    initial: &'a Value,
    is_register: bool,
    values: FxHashMap<Value, Writers>,
    /// The largest possible sum, if the key is a counter.
    ceiling: i128,
}

/// The ops that wrote, failed to write, or replaced one value.
#[derive(Clone, Copy, Default)]
struct Writers {
    /// The number of ops that wrote the value or may have.
    count: usize,
    latest: Option<usize>,
    latest_failed: Option<usize>,
    replaced_by: Option<usize>,
}

impl KeyState<'_> {
    /// Records a write. Returns `None` if it is not a plain assignment or add.
    fn add_write<O: Operation>(&mut self, position: usize, op: &Attempt<O, O::Ret>) -> Option<()> {
        let changes = changes(op);
        if changes.is_empty() {
            return None;
        }
        for change in changes {
            let ((_, None), Change::Add(value) | Change::Assign(value)) = change else { return None };
            let increase = value.as_i64().unwrap_or(0).max(0);
            let writers = self.values.entry(value).or_default();
            if op.failed() {
                writers.latest_failed = Some(position);
            } else if op.is_open() || succeeded(op).is_some() {
                writers.count += 1;
                writers.latest = Some(position);
                self.ceiling += i128::from(increase);
            }
        }
        Some(())
    }

    fn check<O: Operation>(&mut self, position: usize, op: &Attempt<O, O::Ret>) -> Option<(Value, Flaw)> {
        if let Some(value) = replaced(op) {
            let writers = self.values.entry(value.clone()).or_default();
            let rival = writers.replaced_by.replace(position)?;
            let times_written = writers.count + usize::from(value == *self.initial);
            return (times_written == 1)
                .then_some((value, Flaw::LostUpdate { rival, source: writers.latest }));
        }
        let (_, None) = places_read(op).pop()? else { return None };
        match contents_read(op).pop()? {
            content if content.is_null() || content == *self.initial => None,
            value if self.is_register => self.check_value(value),
            Value::Array(items) => self.check_collection(&items),
            sum => (i128::from(sum.as_i64()?) > self.ceiling).then_some((sum, Flaw::Garbage)),
        }
    }

    fn check_collection(&self, items: &[Value]) -> Option<(Value, Flaw)> {
        let mut seen = FxHashSet::default();
        let initial = self.initial.as_array().map_or(&[][..], Vec::as_slice);
        items.iter().filter(|item| !initial.contains(item)).find_map(|item| {
            let is_repeated = !seen.insert(item);
            match self.values.get(item).map(|writers| writers.count) {
                None => self.check_value(element(item.clone())),
                Some(0) => self.check_value(item.clone()),
                Some(1) if is_repeated => Some((item.clone(), Flaw::Garbage)),
                Some(_) => None,
            }
        })
    }

    fn check_value(&self, value: Value) -> Option<(Value, Flaw)> {
        match self.values.get(&value).copied().unwrap_or_default() {
            Writers { count: 1.., .. } => None,
            Writers { latest_failed: Some(write), .. } => Some((value, Flaw::AbortedRead { write })),
            Writers { .. } => Some((value, Flaw::Garbage)),
        }
    }
}
