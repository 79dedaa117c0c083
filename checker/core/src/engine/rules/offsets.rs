//! Checks logs in which every value is appended only once, using the offsets as the linearization order.
//!
//! An acknowledged append returns its offset. The offset of an open append is known if a read returns its
//! value. A non-empty read gives the length of the log, and an empty read shows that the length was at most
//! the requested offset. So all ops can be sorted by log length: first the reads at a length, then the append
//! at that offset. This order must respect real time: no op may complete before an earlier op in the order is
//! invoked.
//!
//! Two kinds of op have no fixed position:
//!
//! - An empty read is placed as early as real time allows. Earlier is never worse, because its result only
//!   requires the log to be short enough.
//! - A gap between known offsets must hold an open append that was never read. Open appends never complete,
//!   so only their invocations matter. Gaps are filled from the lowest offset up, with appends in invocation
//!   order. Lower offsets are written earlier, so this assignment works if any does. The remaining open
//!   appends are treated as never having taken effect.
//!
//! The possible contradictions are two results that disagree about an offset, a value that is at two offsets
//! or was never appended, more offsets than appends, and two ops that violate real-time order.

use super::NONE;
use super::values::{Number, Values};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Clash, Rule, Ruling};
use crate::evidence::certificate::small;
use crate::log::{Log, Op, Ret};
use crate::span::Span;
use crate::testing::Mutant;

pub(crate) const RULE: Rule<Log> = Rule { name: "offsets", assumes: "every value is appended once", decide };

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature must match `Decide`")]
fn decide(_: &Log, spans: &[Span<'_, Op>], meter: &Meter, mutant: Mutant) -> Result<Ruling, Stop> {
    let _reserved = Reserved::new(meter, spans.len(), Offsets::BYTES + Values::BYTES)?;
    let Some(mut offsets) = Offsets::new(spans, mutant) else { return Ok(Ruling::Declined) };
    let order = offsets.order(meter)?;
    Ok(order.map_or_else(|culprits| offsets.clash(culprits), Ruling::Order))
}

/// The append that occupies one offset of the log.
#[derive(Clone, Copy)]
struct Slot {
    append: u32,
    /// The index of the op whose result gives the offset: the append itself or a read. [`NONE`] if an
    /// unacknowledged append was placed here to fill a gap.
    known_by: u32,
}

/// The indexes of ops whose results contradict each other.
type Culprits = Vec<u32>;

struct Offsets<'s, 'a> {
    spans: &'s [Span<'a, Op>],
    mutant: Mutant,
    /// The index of the op that appends each value, indexed by the value's ID in `values`.
    appends: Vec<u32>,
    values: Values,
    /// For each append, its offset; [`NONE`] if it is not known.
    offset_of: Vec<u32>,
    /// The append at each offset, if it is known.
    slots: Vec<Option<Slot>>,
    /// A (log length, op index) pair for each acknowledged read, giving the length of the log when the read
    /// took effect.
    reads: Vec<(u32, u32)>,
}

impl<'s, 'a> Offsets<'s, 'a> {
    /// The memory needed per span, in bytes.
    const BYTES: usize = 4 + 4 + 12 + 8 + 8 + 4;

    /// Indexes the appends. Returns `None` if a value is appended twice, in which case this rule doesn't
    /// apply.
    fn new(spans: &'s [Span<'a, Op>], mutant: Mutant) -> Option<Offsets<'s, 'a>> {
        let mut values = Values::new(spans.len(), 0);
        let mut appends = Vec::new();
        for (number, span) in (0..).zip(spans) {
            if let Op::Append(value) = span.attempt.op {
                let Number::New(_) = values.number(value) else { return None };
                appends.push(number);
            }
        }
        let slots = Vec::new();
        Some(Offsets {
            spans,
            mutant,
            appends,
            values,
            offset_of: vec![NONE; spans.len()],
            slots,
            reads: Vec::new(),
        })
    }

    fn order(&mut self, meter: &Meter) -> Result<Result<Vec<u32>, Culprits>, Stop> {
        meter.check(0)?;
        let placed = self.place_appends().and_then(|()| self.place_reads());
        meter.check(0)?;
        Ok(placed.and_then(|()| {
            self.fill();
            self.place_empty_reads()?;
            let order = self.lay_out();
            self.check_real_time(&order)?;
            Ok(order.iter().map(|item| item.span).collect())
        }))
    }

    fn place_appends(&mut self) -> Result<(), Culprits> {
        for (number, span) in (0..).zip(self.spans) {
            if let Some(Ret::Offset(offset)) = span.ret() {
                let offset = self.offset(*offset).ok_or_else(|| vec![number])?;
                if let Some(other) = self.slots[offset] {
                    return Err(vec![other.known_by, number]);
                }
                self.put(offset, number, number);
            }
        }
        Ok(())
    }

    fn place_reads(&mut self) -> Result<(), Culprits> {
        for (number, span) in (0..).zip(self.spans) {
            let (Op::Read { from }, Some(Ret::Values(values))) = (span.attempt.op, span.ret()) else {
                continue;
            };
            if values.is_empty() {
                continue;
            }
            let last = from.checked_add(values.len() as u64 - 1);
            let last = last.and_then(|last| self.offset(last)).ok_or_else(|| vec![number])?;
            for (offset, &value) in (last + 1 - values.len()..).zip(values.iter()) {
                self.place_value(number, offset, value)?;
            }
            self.reads.push((small(last + 1), number));
        }
        Ok(())
    }

    /// Records that a read shows this value at this offset.
    fn place_value(&mut self, read: u32, offset: usize, value: u64) -> Result<(), Culprits> {
        if let Some(slot) = self.slots[offset] {
            let present = self.spans[slot.append as usize].attempt.op;
            return if present == Op::Append(value) { Ok(()) } else { Err(vec![slot.known_by, read]) };
        }
        let append = match self.values.number(value) {
            Number::Known(value) if (value as usize) < self.appends.len() => self.appends[value as usize],
            _ => return Err(vec![read]),
        };
        let elsewhere = self.offset_of[append as usize];
        if elsewhere != NONE {
            let slot = self.slots[elsewhere as usize].expect("`offset_of` and `slots` agree");
            return Err(vec![slot.known_by, read]);
        }
        self.put(offset, append, read);
        Ok(())
    }

    /// Converts an offset from a result to an index into `slots`, which grows to fit. Returns `None` if there
    /// are too few appends to reach that offset.
    fn offset(&mut self, offset: u64) -> Option<usize> {
        let offset = usize::try_from(offset).ok().filter(|&offset| offset < self.appends.len())?;
        if offset >= self.slots.len() {
            self.slots.resize(offset + 1, None);
        }
        Some(offset)
    }

    fn put(&mut self, offset: usize, append: u32, known_by: u32) {
        self.offset_of[append as usize] = small(offset);
        self.slots[offset] = Some(Slot { append, known_by });
    }

    /// Assigns open appends to the offsets that no result mentions. There are enough of them, because every
    /// known offset is less than the number of appends, and every acknowledged append already has an offset.
    fn fill(&mut self) {
        let free = (0..self.slots.len()).filter(|&offset| self.slots[offset].is_none());
        let free: Vec<usize> = free.collect();
        let unknown = self.appends.iter().copied().filter(|&append| self.offset_of[append as usize] == NONE);
        let unknown: Vec<u32> = unknown.collect();
        for (offset, append) in free.into_iter().zip(unknown) {
            self.put(offset, append, NONE);
        }
    }

    /// Places each empty read at the smallest log length that real-time order allows.
    fn place_empty_reads(&mut self) -> Result<(), Culprits> {
        let empty: Vec<(u32, u64)> = (0..)
            .zip(self.spans)
            .filter_map(|(number, span)| match (span.attempt.op, span.ret()) {
                (Op::Read { from }, Some(Ret::Values(values))) if values.is_empty() => Some((number, from)),
                _ => None,
            })
            .collect();
        if empty.is_empty() {
            return Ok(());
        }
        let lengths = self.lengths_by_end();
        let mut ended = lengths.iter().peekable();
        let (mut min_length, mut since) = (0, NONE);
        for (number, max_length) in empty {
            let from = self.spans[number as usize].from();
            while let Some(&(_, length, span)) = ended.next_if(|&&(end, ..)| end < from) {
                if length > min_length {
                    (min_length, since) = (length, span);
                }
            }
            if u64::from(min_length) > max_length && !self.mutant.is(Mutant::IgnoresRealTime) {
                return Err(vec![since, number]);
            }
            self.reads.push((min_length, number));
        }
        Ok(())
    }

    /// Returns `(completion line, minimum log length afterwards, span)` for each acknowledged op placed so
    /// far, sorted by completion.
    fn lengths_by_end(&self) -> Vec<(u64, u32, u32)> {
        let reads = self.reads.iter().map(|&(length, span)| (self.spans[span as usize].end(), length, span));
        let appends = (1..).zip(&self.slots).filter_map(|(length, slot)| {
            let append = slot.as_ref()?.append;
            Some((self.spans[append as usize].to()?, length, append))
        });
        let mut lengths: Vec<(u64, u32, u32)> = reads.chain(appends).collect();
        lengths.sort_unstable();
        lengths
    }

    fn lay_out(&mut self) -> Vec<Item> {
        self.reads.sort_unstable();
        let mut reads = self.reads.iter().peekable();
        let mut order = Vec::with_capacity(self.reads.len() + self.slots.len());
        for (length, slot) in (0..).zip(&self.slots) {
            while let Some(&(_, span)) = reads.next_if(|&&(read, _)| read <= length) {
                order.push(Item { span, known_by: span });
            }
            let slot = slot.expect("all offsets are filled");
            order.push(Item { span: slot.append, known_by: slot.known_by });
        }
        order.extend(reads.map(|&(_, span)| Item { span, known_by: span }));
        order
    }

    /// Checks that no op completed before an earlier op in `order` was invoked.
    fn check_real_time(&self, order: &[Item]) -> Result<(), Culprits> {
        let mut latest: Option<(u64, Item)> = None;
        for (at, item) in order.iter().enumerate() {
            let span = &self.spans[item.span as usize];
            if let Some((start, before)) = latest
                && span.end() < start
                && !self.mutant.is(Mutant::IgnoresRealTime)
            {
                let is_guess = before.known_by == NONE;
                return Err(if is_guess {
                    self.too_few_appends(&order[at..])
                } else {
                    vec![before.span, before.known_by, item.span]
                });
            }
            if latest.is_none_or(|(start, _)| start < span.from()) {
                latest = Some((span.from(), *item));
            }
        }
        Ok(())
    }

    /// Returns the evidence that `order[0]` completed before enough appends had been invoked to fill the
    /// offsets below it. This includes the ops that had been invoked by then but are known to come later.
    fn too_few_appends(&self, order: &[Item]) -> Culprits {
        let end = self.spans[order[0].span as usize].end();
        let after = order.iter().filter(|item| self.spans[item.span as usize].from() < end);
        after.filter(|item| item.known_by != NONE).flat_map(|item| [item.span, item.known_by]).collect()
    }

    fn clash(&self, mut culprits: Culprits) -> Ruling {
        culprits.sort_unstable();
        culprits.dedup();
        let bad = culprits.iter().filter_map(|&span| self.spans[span as usize].to()).max();
        let bad = bad.expect("a contradiction needs an acknowledged op");
        Ruling::Contradiction(Clash { ops: culprits, bad, earliest: false })
    }
}

/// An entry of the candidate linearization.
#[derive(Clone, Copy)]
struct Item {
    span: u32,
    /// The index of the op whose result determines this op's position. [`NONE`] for an unacknowledged append
    /// that was placed to fill a gap.
    known_by: u32,
}
