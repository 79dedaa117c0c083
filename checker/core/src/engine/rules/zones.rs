//! Checks registers in linear time, if every value is written only once.
//!
//! Each read identifies its write, so the ops form one cluster per value, and [`super::zone`] orders the
//! clusters. The initial value has a cluster too, as if its write had completed before the history began.
//!
//! Open writes add no cost. An open write is omitted if its value was never read. Otherwise, it took effect
//! at some point after its invocation.
//!
//! If the clusters can't be ordered, a second pass over the completions finds the shortest invalid prefix.
//! During this pass, a value's `F` is set once, when its first op completes, and its `S` only grows. So two
//! zones can only start to conflict when some `S(X)` grows. The other value Y must have `F(Y) < S(X)` and
//! `F(X) < S(Y)`. Values are ranked by `F`, so the candidates form a range, and a segment tree finds a large
//! enough `S` in that range. This takes `n log n` time, but only for invalid histories.
//!
//! See [`super::chains`] for compare-and-set.

use super::NONE;
use super::values::{Number, Values};
use super::zone::{NEVER, Zone, arrange, line};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Clash, Rule, Ruling};
use crate::evidence::certificate::small;
use crate::register::{Op, Register, Ret};
use crate::span::Span;
use crate::testing::Mutant;

pub(crate) const RULE: Rule<Register> =
    Rule { name: "zones", assumes: "every value is written once and none is compared", decide };

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature must match `Decide`")]
fn decide(_: &Register, spans: &[Span<'_, Op>], meter: &Meter, mutant: Mutant) -> Result<Ruling, Stop> {
    let _reserved = Reserved::new(meter, spans.len(), Clusters::BYTES)?;
    let Some(clusters) = Clusters::gather(spans, meter, mutant)? else { return Ok(Ruling::Declined) };
    let sequence = clusters.arrange(mutant);
    meter.check(0)?;
    match sequence {
        Some(sequence) => Ok(Ruling::Order(clusters.lay_out(&sequence))),
        None => Ok(Ruling::Contradiction(EndSweep::new(spans, &clusters, mutant).earliest(meter)?)),
    }
}

/// The ID of the register's initial value.
const NOTHING: u32 = 0;

/// Ops grouped by the value that they read or write.
struct Clusters {
    /// The value ID of each span, or [`NONE`] for a read without a result.
    of: Vec<u32>,
    zones: Vec<Zone>,
    /// For each value, the span that writes it.
    writes: Vec<u32>,
    /// Whether some value was read that is never written, or was read before its write began.
    unwritten: bool,
}

impl Clusters {
    /// The maximum bytes per op: its entry in `of`, a cluster of its own, and the buffers for ordering.
    const BYTES: usize = 4 + (12 + 4) + (4 + 4 + 4) + Values::BYTES;

    /// Groups the ops by value. Returns `None` if this rule doesn't apply, for example because of a
    /// compare-and-set or a value that is written twice.
    fn gather(spans: &[Span<'_, Op>], meter: &Meter, mutant: Mutant) -> Result<Option<Clusters>, Stop> {
        let mut clusters = Clusters {
            of: Vec::with_capacity(spans.len()),
            zones: vec![Zone { first_end: 0, ..Zone::EMPTY }],
            writes: vec![NONE],
            unwritten: false,
        };
        let mut values = Values::new(spans.len(), NOTHING + 1);
        for (number, span) in (0..).zip(spans) {
            if number % (1 << 16) == 0 {
                meter.check(0)?;
            }
            let Some(lines) = Lines::from_span(span, mutant) else { return Ok(None) };
            let value = match (&span.attempt.op, span.ret()) {
                (Op::Cas { .. }, _) => return Ok(None),
                (Op::Read, Some(Ret::Value(None))) => NOTHING,
                (Op::Read, Some(Ret::Value(Some(value)))) => clusters.value(values.number(*value)),
                (Op::Read, _) => NONE,
                (Op::Write(value), _) => {
                    let value = clusters.value(values.number(*value));
                    if clusters.writes[value as usize] != NONE {
                        return Ok(None);
                    }
                    clusters.writes[value as usize] = number;
                    clusters.unwritten |= clusters.zones[value as usize].first_end < lines.from;
                    value
                }
            };
            clusters.of.push(value);
            if value != NONE {
                clusters.zones[value as usize].add(number, lines.from, lines.to);
            }
        }
        let written = clusters.writes.iter().zip(&clusters.zones).skip(1);
        clusters.unwritten |= { written }.any(|(&write, zone)| write == NONE && zone.happened());
        Ok(Some(clusters))
    }

    fn value(&mut self, number: Number) -> u32 {
        match number {
            Number::Known(value) => value,
            Number::New(value) => {
                self.zones.push(Zone::EMPTY);
                self.writes.push(NONE);
                value
            }
        }
    }

    /// Returns the IDs of the values in the order in which the register held them, or `None` if there is no
    /// such order.
    fn arrange(&self, mutant: Mutant) -> Option<Vec<u32>> {
        if self.unwritten {
            return None;
        }
        // Spans are in invocation order, so taking each value at its last op avoids a sort.
        let is_last = |&(number, &value): &(u32, &u32)| {
            self.zones.get(value as usize).is_some_and(|zone| zone.happened() && zone.last == number)
        };
        let by_last_start = (0..).zip(&self.of).filter(is_last).map(|(_, &value)| value);
        arrange(&self.zones, by_last_start, mutant).ok()
    }

    /// The order of all ops: value by value, the write first, then its reads in the order of their
    /// invocations.
    fn lay_out(self, sequence: &[u32]) -> Vec<u32> {
        // Free the zones first, so that the order doesn't add to the peak memory.
        drop(self.zones);

        // Count each value's ops. A value outside the sequence has only an open write, which is omitted.
        let mut next = vec![NONE; self.writes.len()];
        for &value in sequence {
            next[value as usize] = 0;
        }
        for &value in &self.of {
            if value != NONE && next[value as usize] != NONE {
                next[value as usize] += 1;
            }
        }

        // Turn the counts into the position of each value's first op.
        let mut length = 0;
        for &value in sequence {
            let count = std::mem::replace(&mut next[value as usize], length);
            length += count;
        }
        let mut order = vec![NONE; length as usize];
        for &value in sequence {
            let write = self.writes[value as usize];
            if write != NONE {
                order[next[value as usize] as usize] = write;
                next[value as usize] += 1;
            }
        }
        for (number, &value) in (0..).zip(&self.of) {
            if value == NONE || self.writes[value as usize] == number || next[value as usize] == NONE {
                continue;
            }
            order[next[value as usize] as usize] = number;
            next[value as usize] += 1;
        }
        order
    }
}

/// The 1-based history lines of an op's invocation and completion.
#[derive(Clone, Copy)]
struct Lines {
    from: u32,
    to: u32,
}

impl Lines {
    fn from_span(span: &Span<'_, Op>, mutant: Mutant) -> Option<Lines> {
        let from = line(span.from())?;
        let to = match span.to() {
            Some(to) => line(to)?,
            None if mutant.is(Mutant::EndsOpenWrites) && matches!(span.attempt.op, Op::Write(_)) => from,
            None => NEVER,
        };
        Some(Lines { from, to })
    }
}

/// A pass over the completions that finds the earliest contradiction.
struct EndSweep<'s, 'a> {
    spans: &'s [Span<'a, Op>],
    clusters: &'s Clusters,
    mutant: Mutant,
    /// The rank of each value in order of first completion. [`NONE`] until one of its ops completes.
    place: Vec<u32>,
    /// For each rank, the value's ID and the index of the first op on that value to complete.
    first: Vec<(u32, u32)>,
    /// For each rank, the line of the first completion. The lines are in ascending order.
    first_end: Vec<u32>,
    /// For each rank, the latest invocation line among the value's write and its completed reads.
    last_start: Maxima,
}

impl<'s, 'a> EndSweep<'s, 'a> {
    /// The bytes needed per op: its completion, and its value's entry in each table.
    const BYTES: usize = 8 + (4 + 8 + 4 + 16);

    fn new(spans: &'s [Span<'a, Op>], clusters: &'s Clusters, mutant: Mutant) -> EndSweep<'s, 'a> {
        let values = clusters.zones.len();
        EndSweep {
            spans,
            clusters,
            mutant,
            place: vec![NONE; values],
            first: Vec::new(),
            first_end: Vec::new(),
            last_start: Maxima::new(values),
        }
    }

    fn earliest(mut self, meter: &Meter) -> Result<Clash, Stop> {
        let _reserved = Reserved::new(meter, self.spans.len(), EndSweep::BYTES)?;
        let spans = (0..).zip(self.spans).zip(&self.clusters.of).filter(|&(_, &value)| value != NONE);
        let ends =
            spans.filter_map(|((number, span), _)| Some((Lines::from_span(span, self.mutant)?.to, number)));
        let mut ends: Vec<(u32, u32)> = ends.filter(|&(end, _)| end != NEVER).collect();
        ends.sort_unstable();
        // The initial value precedes all ops.
        self.note_first(NOTHING, NONE, 0, 0);
        for (at, &(end, number)) in ends.iter().enumerate() {
            if at % (1 << 16) == 0 {
                meter.check(0)?;
            }
            if let Some(others) = self.end(number, end) {
                return Ok(self.clash(number, &others));
            }
        }
        unreachable!("zones that cannot be ordered contradict each other at some end")
    }

    /// Processes an op's completion. If that causes a contradiction, returns the other ops involved.
    fn end(&mut self, number: u32, end: u32) -> Option<Vec<u32>> {
        let value = self.clusters.of[number as usize];
        let from = self.from(number);
        let place = self.place[value as usize];
        if place == NONE {
            let write = self.clusters.writes[value as usize];
            if write == NONE || self.from(write) > end {
                return Some(vec![]);
            }
            self.note_first(value, number, end, from.max(self.from(write)));
            return None;
        }
        if from <= self.last_start.get(place) {
            return None;
        }
        self.last_start.set(place, from);
        let other = self.between(place, from)?;
        let (other_value, other_first) = self.first[other as usize];
        let last = self.starting(self.last_start.get(other));
        let writes = [value, other_value].map(|value| self.clusters.writes[value as usize]);
        Some([self.first[place as usize].1, other_first, last].into_iter().chain(writes).collect())
    }

    fn note_first(&mut self, value: u32, number: u32, end: u32, last_start: u32) {
        let place = small(self.first.len());
        self.place[value as usize] = place;
        self.first.push((value, number));
        self.first_end.push(end);
        self.last_start.set(place, last_start);
    }

    /// Finds the rank of a value that must both precede and follow the value at rank `place`, whose last
    /// invocation is on line `from`.
    fn between(&self, place: u32, from: u32) -> Option<u32> {
        let first_end = self.first_end[place as usize];
        let before = small(self.first_end.partition_point(|&end| end < from));
        let others = [0..place.min(before), place + 1..before];
        others.into_iter().find_map(|range| self.last_start.above(range, first_end))
    }

    fn from(&self, number: u32) -> u32 {
        line(self.spans[number as usize].from()).expect("Clusters::gather checked all lines")
    }

    /// Returns the index of the op that was invoked on line `from`.
    fn starting(&self, from: u32) -> u32 {
        let found = self.spans.binary_search_by_key(&u64::from(from - 1), Span::from);
        small(found.expect("some op began there"))
    }

    fn clash(&self, culprit: u32, others: &[u32]) -> Clash {
        let mut ops: Vec<u32> = others.iter().copied().filter(|&other| other != NONE).collect();
        ops.push(culprit);
        ops.sort_unstable();
        ops.dedup();
        Clash { ops, bad: self.spans[culprit as usize].end(), earliest: true }
    }
}

/// A segment tree for range maximum queries. Its values can only increase.
struct Maxima {
    /// A binary tree in one array: the children of `n` are `2n` and `2n + 1`, the leaves its second half.
    tree: Vec<u32>,
    leaves: usize,
}

impl Maxima {
    fn new(numbers: usize) -> Maxima {
        let leaves = numbers.next_power_of_two();
        Maxima { tree: vec![0; 2 * leaves], leaves }
    }

    fn get(&self, place: u32) -> u32 {
        self.tree[self.leaves + place as usize]
    }

    fn set(&mut self, place: u32, number: u32) {
        let mut at = self.leaves + place as usize;
        while at > 0 && self.tree[at] < number {
            self.tree[at] = number;
            at /= 2;
        }
    }

    /// An index in this range whose number is greater than `than`.
    fn above(&self, range: std::ops::Range<u32>, than: u32) -> Option<u32> {
        if range.is_empty() {
            return None;
        }
        let (mut low, mut high) = (self.leaves + range.start as usize, self.leaves + range.end as usize);
        while low < high {
            if low % 2 == 1 {
                if self.tree[low] > than {
                    return Some(self.leaf_above(low, than));
                }
                low += 1;
            }
            if high % 2 == 1 {
                high -= 1;
                if self.tree[high] > than {
                    return Some(self.leaf_above(high, than));
                }
            }
            (low, high) = (low / 2, high / 2);
        }
        None
    }

    fn leaf_above(&self, mut at: usize, than: u32) -> u32 {
        while at < self.leaves {
            at = if self.tree[2 * at] > than { 2 * at } else { 2 * at + 1 };
        }
        small(at - self.leaves)
    }
}
