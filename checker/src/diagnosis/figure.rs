//! Chooses the few operations that show a missed write, and verifies that they contradict each other by
//! themselves.
//!
//! A maintainer who finds a legal order for the operations in a figure will dismiss the report. For example,
//! "write 1 (timed out), write 2, read 1" is legal, unless the figure also has the earlier read that
//! returned 1. So we try every order before we show a figure.

use checker_core::scan::{Change, Miss, Place, changes, contents_read, element, places_read, succeeded};
use history::{Attempt, Operation};
use serde_json::Value;

use super::evidence::Evidence;

/// The maximum number of adds shown in a counter's timeline. Earlier adds are only counted.
const MAX_ADDS: usize = 4;

/// A few ops that show a read missing a write, and that have been verified to contradict each other.
pub(super) struct Figure {
    pub(super) miss: Miss,
    /// The positions of the operations in the history.
    pub(super) ops: Vec<usize>,
    /// The number of operations that are part of the contradiction but are left out of `ops`.
    pub(super) omitted: usize,
    /// The result of the read that misses the write.
    pub(super) content: Value,
    pub(super) data_type: DataType,
}

#[derive(Clone, Copy)]
pub(super) enum DataType {
    Register,
    Collection,
    /// `floor` is the lowest sum that the read may return.
    Counter {
        floor: i128,
    },
}

/// A read or write of a register. One element of a collection acts as a register that holds true or false.
#[derive(Clone)]
struct Access {
    op: usize,
    is_write: bool,
    value: Value,
}

impl Evidence<'_> {
    /// Selects the operations that demonstrate a missed write. Returns `None` if those operations alone are
    /// linearizable, and so prove nothing.
    pub(super) fn figure(&self, miss: &Miss) -> Option<Figure> {
        let attempts = &self.history.attempts;
        let is_register = !assigned(&attempts[miss.write], &miss.place).is_empty();

        // Try each value that the op read, because a transaction can read a key several times.
        contents(&attempts[miss.read], &miss.place).into_iter().find_map(|content| {
            let (data_type, initial, accesses) = if is_register {
                let initial = if content.is_null() { Value::Null } else { self.assessment.initial.clone() };
                (DataType::Register, initial, self.register_accesses(miss, &content))
            } else if content.is_number() {
                return self.counter_figure(miss, content);
            } else {
                (
                    DataType::Collection,
                    false.into(),
                    accesses_of(miss, true.into(), has_element(&content, miss).into()),
                )
            };
            if self.has_order(&accesses, &initial) {
                return None;
            }
            let ops = accesses.iter().map(|access| access.op).collect();
            Some(Figure { miss: miss.clone(), ops, omitted: 0, content, data_type })
        })
    }

    /// Returns the missed write and the read that missed it, plus the ops that show that the value read,
    /// `content`, is older than that write.
    fn register_accesses(&self, miss: &Miss, content: &Value) -> Vec<Access> {
        let attempts = &self.history.attempts;
        let read = &attempts[miss.read];
        let mut accesses = accesses_of(miss, miss.value.clone(), content.clone());
        let in_time = attempts.partition_point(|op| Some(op.invoked) < read.completed);
        let of_key = (0..in_time).filter(|&op| attempts[op].key == read.key);
        let mut sources = of_key.clone().filter(|&op| assigned(&attempts[op], &miss.place).contains(content));
        let Some(first) = sources.next() else { return accesses };
        let latest = sources.next_back().unwrap_or(first);
        accesses.push(Access { op: latest, is_write: true, value: content.clone() });

        // If the first write of `content` was slow or timed out, it could have taken effect after the missed
        // write. To rule that out, add the earliest read that returned `content`.
        let with_first =
            [&accesses[..], &[Access { op: first, is_write: true, value: content.clone() }]].concat();
        if self.has_order(&with_first, &self.assessment.initial) {
            let later = of_key.filter(|&op| attempts[op].completed > Some(attempts[first].invoked));
            let showing = later.filter(|&op| contents(&attempts[op], &miss.place).contains(content));
            if first != latest {
                accesses = with_first;
            }
            if let Some(op) = showing.min_by_key(|&op| attempts[op].completed) {
                accesses.push(Access { op, is_write: false, value: content.clone() });
            }
        }
        accesses
    }

    /// Builds the figure for a counter read that is too low, or returns `None` if it isn't. The lower bound
    /// includes every add acknowledged before the read began, and every negative add invoked before it ended.
    fn counter_figure(&self, miss: &Miss, content: Value) -> Option<Figure> {
        let read = &self.history.attempts[miss.read];
        let mut floor = i128::from(self.assessment.initial.as_i64().unwrap_or(0));
        let mut ops = Vec::new();
        let in_time = self.history.attempts.iter().take_while(|op| Some(op.invoked) < read.completed);
        for (position, op) in in_time.enumerate().filter(|(_, op)| op.key == read.key && !op.failed()) {
            let Some((_, Change::Add(amount))) = changes(op).pop() else { continue };
            let amount = amount.as_i64()?;
            if amount < 0 || succeeded(op).is_some_and(|end| end < read.invoked) {
                floor += i128::from(amount);
                ops.push(position);
            }
        }
        if i128::from(content.as_i64()?) >= floor {
            return None;
        }
        let omitted = ops.len().saturating_sub(MAX_ADDS);
        ops.drain(..omitted);
        ops.push(miss.read);
        Some(Figure { miss: miss.clone(), ops, omitted, content, data_type: DataType::Counter { floor } })
    }

    /// True if some order of these accesses respects real time and explains every read.
    fn has_order(&self, accesses: &[Access], state: &Value) -> bool {
        let attempts = &self.history.attempts;
        // The next access must begin before the earliest remaining completion. If there is none, only writes
        // with unknown outcomes remain, and they need not take effect.
        let Some(deadline) = accesses.iter().filter_map(|access| succeeded(&attempts[access.op])).min()
        else {
            return true;
        };
        accesses.iter().enumerate().any(|(position, next)| {
            let is_legal = attempts[next.op].invoked < deadline && (next.is_write || next.value == *state);
            is_legal
                && self.has_order(&[&accesses[..position], &accesses[position + 1..]].concat(), &next.value)
        })
    }
}

/// Returns the missed write and the read that missed it. If another read is the proof that the write took
/// effect, includes that read too.
fn accesses_of(miss: &Miss, written: Value, read: Value) -> Vec<Access> {
    let mut accesses = vec![
        Access { op: miss.write, is_write: true, value: written.clone() },
        Access { op: miss.read, is_write: false, value: read },
    ];
    if miss.proof != miss.write {
        accesses.push(Access { op: miss.proof, is_write: false, value: written });
    }
    accesses
}

fn has_element(content: &Value, miss: &Miss) -> bool {
    content
        .as_array()
        .into_iter()
        .flatten()
        .any(|item| *item == miss.value || element(item.clone()) == miss.value)
}

/// Returns the values that an op read from `place`. Only the key within a transaction is compared, not the
/// op's own key, so that a read of all event streams matches every stream.
fn contents<O: Operation>(op: &Attempt<O, O::Ret>, place: &Place) -> Vec<Value> {
    let steps = places_read(op).into_iter().zip(contents_read(op));
    steps.filter(|((_, step), _)| *step == place.1).map(|(_, content)| content).collect()
}

/// Returns the values that an op has assigned to a register, or may have.
fn assigned<O: Operation>(op: &Attempt<O, O::Ret>, place: &Place) -> Vec<Value> {
    if !op.is_open() && succeeded(op).is_none() {
        return Vec::new();
    }
    let values = changes(op).into_iter().filter_map(|(changed, change)| match change {
        Change::Assign(value) if changed == *place => Some(value),
        _ => None,
    });
    values.collect()
}
