//! Stateless request validation, which rejects invalid requests before they enter the log.
//!
//! The difficult rule is that a transaction must not write a key twice. Two steps collide if one puts a key
//! that the other puts or deletes. Two deletes never collide, and neither do steps in the success and failure
//! branches of the same transaction. As in etcd, there is one exception: a nested transaction may delete a
//! key that an earlier nested transaction in the same branch has put.
//!
//! With nested transactions, there may be tens of thousands of steps, so they are not compared pairwise:
//! [`Writes`] keeps the writes so far in order, and each step costs a lookup.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::{Command, DeleteRange, Keys, Put, Query, Range, Step, Txn};
use crate::reply::KvError;

/// The default limit on the conditions in a transaction, and on the steps in each branch. A nested
/// transaction only gets the part of the limit that its parents haven't used, which also bounds the nesting
/// depth.
pub const MAX_OPS: usize = 128;

/// Checks that a command is well formed. `max_ops` limits transactions, as described for [`MAX_OPS`].
pub fn command(command: &Command, max_ops: usize) -> Result<(), KvError> {
    match command {
        Command::Put(put) => self::put(put),
        Command::DeleteRange(delete) => self::delete(delete),
        Command::Txn(txn) => self::txn(txn, max_ops),
        Command::Compact(_) | Command::Lease(_) | Command::Alarm { .. } => Ok(()),
    }
}

/// Checks that a query is well formed. `max_ops` limits transactions, as described for [`MAX_OPS`].
pub fn query(query: &Query, max_ops: usize) -> Result<(), KvError> {
    match query {
        Query::Range(range) => self::range(range),
        Query::Txn(txn) => self::txn(txn.txn(), max_ops),
        Query::Size | Query::Image | Query::Lease { .. } | Query::Leases | Query::Alarms => Ok(()),
    }
}

fn range(range: &Range) -> Result<(), KvError> {
    keys(&range.keys)
}

fn put(put: &Put) -> Result<(), KvError> {
    if put.key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

fn delete(delete: &DeleteRange) -> Result<(), KvError> {
    keys(&delete.keys)
}

fn keys(keys: &Keys) -> Result<(), KvError> {
    if keys.first().is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

fn txn(txn: &Txn, max_ops: usize) -> Result<(), KvError> {
    keys_and_size(txn, max_ops)?;
    writes_of(&txn.success)?;
    writes_of(&txn.failure)?;
    Ok(())
}

/// Checks that no key is empty and that there are not too many operations. `left` is the part of the limit
/// that the enclosing transactions haven't used.
fn keys_and_size(txn: &Txn, left: usize) -> Result<(), KvError> {
    let ops = txn.conditions.len().max(txn.success.len()).max(txn.failure.len());
    let left = left.checked_sub(ops).ok_or(KvError::TooManyOps)?;
    txn.conditions.iter().try_for_each(|condition| keys(&condition.keys))?;
    txn.success.iter().chain(&txn.failure).try_for_each(|step| match step {
        Step::Range(range) => self::range(range),
        Step::Put(put) => self::put(put),
        Step::DeleteRange(delete) => self::delete(delete),
        Step::Txn(inner) => keys_and_size(inner, left),
    })
}

/// Collects the writes that a branch may execute, including those in nested transactions. Fails if two of
/// them collide.
fn writes_of(branch: &[Step]) -> Result<Writes<'_>, KvError> {
    let (mut all, mut nested) = (Writes::default(), Writes::default());
    for step in branch {
        match step {
            Step::Range(_) => {}
            Step::Put(put) => all.join(Writes::of_put(put))?,
            Step::DeleteRange(delete) => all.join(Writes::of_delete(&delete.keys))?,
            Step::Txn(inner) => {
                let mut alternatives = writes_of(&inner.success)?;
                alternatives.add(writes_of(&inner.failure)?);
                if alternatives.puts.iter().any(|key| nested.writes(key)) {
                    return Err(KvError::DuplicateKey);
                }
                nested.add(alternatives);
            }
        }
    }
    all.join(nested)?;
    Ok(all)
}

#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: BTreeSet<&'a [u8]>,
    ranges: Ranges<'a>,
}

impl<'a> Writes<'a> {
    fn of_put(put: &'a Put) -> Writes<'a> {
        Writes { puts: BTreeSet::from([&put.key[..]]), ..Writes::default() }
    }

    fn of_delete(keys: &'a Keys) -> Writes<'a> {
        let mut writes_of = Writes::default();
        match keys {
            Keys::One(key) => {
                writes_of.deletes.insert(key);
            }
            Keys::Between(from, to) if from < to => writes_of.ranges.add(from, Some(to)),
            Keys::Between(..) => {}
            Keys::From(from) => writes_of.ranges.add(from, None),
        }
        writes_of
    }

    /// Merges writes that can run in the same execution as `self`. Fails if one side puts a key that the
    /// other side also writes.
    fn join(&mut self, other: Writes<'a>) -> Result<(), KvError> {
        // Iterate over the smaller side: each step of a long branch of single puts then costs one lookup.
        let (few, many) = if self.size() < other.size() { (&*self, &other) } else { (&other, &*self) };
        if few.collides(many) {
            return Err(KvError::DuplicateKey);
        }
        self.add(other);
        Ok(())
    }

    fn collides(&self, other: &Writes<'a>) -> bool {
        self.puts.iter().any(|key| other.writes(key))
            || self.deletes.iter().any(|key| other.puts.contains(key))
            || self.ranges.iter().any(|(from, to)| other.puts_within(from, to))
    }

    fn writes(&self, key: &[u8]) -> bool {
        self.puts.contains(key) || self.deletes.contains(key) || self.ranges.cover(key)
    }

    fn puts_within(&self, from: &[u8], to: Option<&[u8]>) -> bool {
        let first = self.puts.range(from..).next();
        first.is_some_and(|key| to.is_none_or(|to| *key < to))
    }

    /// Adds writes without checking them. They must come from an alternative branch, or be known not to
    /// collide.
    fn add(&mut self, other: Writes<'a>) {
        let (mut small, mut large) = (other, std::mem::take(self));
        if small.size() > large.size() {
            std::mem::swap(&mut small, &mut large);
        }
        large.puts.extend(small.puts);
        large.deletes.extend(small.deletes);
        for (from, to) in small.ranges.iter() {
            large.ranges.add(from, to);
        }
        *self = large;
    }

    fn size(&self) -> usize {
        self.puts.len() + self.deletes.len() + self.ranges.0.len()
    }
}

/// Disjoint, non-adjacent key ranges. Maps each range's first key to its end, or to `None` if it is
/// unbounded.
#[derive(Default)]
struct Ranges<'a>(BTreeMap<&'a [u8], Option<&'a [u8]>>);

impl<'a> Ranges<'a> {
    fn iter(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        self.0.iter().map(|(from, to)| (*from, *to))
    }

    fn cover(&self, key: &[u8]) -> bool {
        let before = self.0.range(..=key).next_back();
        before.is_some_and(|(_, to)| to.is_none_or(|to| key < to))
    }

    /// Adds a range, and merges it with those that it touches.
    fn add(&mut self, from: &'a [u8], to: Option<&'a [u8]>) {
        let before = self.0.range(..=from).next_back().filter(|(_, end)| end.is_none_or(|end| from <= end));
        let from = before.map_or(from, |(start, _)| *start);
        let mut to = to;
        while let Some((start, end)) = self.0.range(from..).next().map(|(start, end)| (*start, *end))
            && to.is_none_or(|to| start <= to)
        {
            to = later(to, end);
            self.0.remove(start);
        }
        self.0.insert(from, to);
    }
}

fn later<'a>(one: Option<&'a [u8]>, other: Option<&'a [u8]>) -> Option<&'a [u8]> {
    Some(one?.max(other?))
}
