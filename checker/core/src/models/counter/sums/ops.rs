//! The ops of a counter, indexed for the search.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Index;

use crate::counter::{Op, Ret};
use crate::span::Span;

/// The greatest total that the search accepts. This leaves room to add a few totals without overflow.
const MAX_TOTAL: u128 = 1 << 60;

pub(super) struct Ops {
    /// The acknowledged adds.
    pub(crate) adds: ByEnd,
    /// The acknowledged reads.
    pub(crate) reads: ByEnd,
    /// The adds with an unknown outcome, grouped by delta. The delta with the greatest absolute value comes
    /// first.
    pub(crate) timeouts: Vec<Class>,
    /// 1 if the sum never falls, -1 if it never rises, and 0 otherwise.
    pub(crate) direction: i64,
}

#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(crate) span: u32,
    pub(crate) from: u64,
    pub(crate) end: u64,
    /// The number that was added or read.
    pub(crate) value: i64,
}

/// The timed-out adds that have the same delta, in invocation order.
pub(super) struct Class {
    pub(crate) delta: i64,
    pub(crate) ops: Vec<Entry>,
}

impl Ops {
    /// Indexes the ops. Returns `None` if a sum could overflow, a read exceeds what all adds together could
    /// produce, or a result has the wrong type for its op.
    pub(super) fn new(initial: i64, spans: &[Span<'_, Op>]) -> Option<Ops> {
        let mut adds = Vec::new();
        let mut reads = Vec::new();
        let mut timeouts: BTreeMap<i64, Vec<Entry>> = BTreeMap::new();
        for (number, span) in (0..).zip(spans) {
            let entry = |value| Entry { span: number, from: span.from(), end: span.end(), value };
            match (span.attempt.op, span.ret()) {
                (Op::Read | Op::Add(0), None) => {}
                (Op::Add(delta), None) => timeouts.entry(delta).or_default().push(entry(delta)),
                (Op::Add(delta), Some(Ret::Added)) => adds.push(entry(delta)),
                (Op::Read, Some(Ret::Value(sum))) => reads.push(entry(*sum)),
                (Op::Add(_), Some(Ret::Value(_))) | (Op::Read, Some(Ret::Added)) => return None,
            }
        }

        let mut deltas = adds.iter().chain(timeouts.values().flatten()).map(|add| add.value);
        let size = |value: i64| u128::from(value.unsigned_abs());
        let total = size(initial) + deltas.clone().map(size).sum::<u128>();
        if total > MAX_TOTAL || reads.iter().any(|read| size(read.value) > total) {
            return None;
        }
        let direction =
            i64::from(deltas.clone().any(i64::is_positive)) - i64::from(deltas.any(i64::is_negative));
        let mut timeouts: Vec<Class> =
            timeouts.into_iter().map(|(delta, ops)| Class { delta, ops }).collect();
        timeouts.sort_by_key(|class| Reverse(class.delta.unsigned_abs()));
        Some(Ops { adds: ByEnd::new(adds), reads: ByEnd::new(reads), timeouts, direction })
    }
}

/// Acknowledged ops in the order in which they ended.
pub(super) struct ByEnd {
    entries: Vec<Entry>,
    /// For each position, the next position whose op was invoked earlier than this position's op.
    /// `begun_before` uses it to skip ops that were invoked too late.
    next_earlier: Vec<usize>,
}

impl ByEnd {
    fn new(mut entries: Vec<Entry>) -> ByEnd {
        entries.sort_by_key(|entry| entry.end);
        let mut next_earlier = vec![entries.len(); entries.len()];
        for position in (0..entries.len()).rev() {
            let mut next = position + 1;
            while next < entries.len() && entries[next].from > entries[position].from {
                next = next_earlier[next];
            }
            next_earlier[position] = next;
        }
        ByEnd { entries, next_earlier }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The line that ends the op at this position, or `u64::MAX` if there is no such op.
    pub(super) fn end(&self, position: usize) -> u64 {
        self.entries.get(position).map_or(u64::MAX, |entry| entry.end)
    }

    /// The positions from `start` on whose ops began before this line, in ascending order.
    pub(super) fn begun_before(&self, start: usize, line: u64) -> impl Iterator<Item = usize> {
        let mut next = start;
        std::iter::from_fn(move || {
            while self.entries.get(next)?.from > line {
                next = self.next_earlier[next];
            }
            next += 1;
            Some(next - 1)
        })
    }
}

impl Index<usize> for ByEnd {
    type Output = Entry;

    fn index(&self, position: usize) -> &Entry {
        &self.entries[position]
    }
}
