//! Tracks the ops that are in flight at the current point of the frontier search. Each op that will be
//! acknowledged is assigned a bit.

use crate::engine::numbering::ClassId;

/// An in-flight op that will be acknowledged later. `span` is its index, and `class` identifies its arguments
/// and result.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub(crate) span: u32,
    pub(crate) class: ClassId,
}

/// A group of interchangeable ops with unknown outcomes, such as all timed-out writes of 3.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unanswered {
    pub(crate) class: ClassId,
    /// The number of these ops invoked so far.
    pub(crate) count: u32,
}

/// The ops that have been invoked but not acknowledged. Each op that will be acknowledged gets a bit in the
/// configurations' bitsets, and the rest are only counted.
#[derive(Clone, Debug)]
pub(crate) struct Open<const W: usize> {
    /// The op assigned to each bit. An entry is valid only if its bit is set in `taken`.
    pub(crate) slots: Vec<Slot>,
    pub(crate) taken: [u64; W],
    /// The bits of the ops that take effect as soon as their result matches the state.
    pub(crate) eager: [u64; W],
    pub(crate) unanswered: Vec<Unanswered>,
}

impl<const W: usize> Open<W> {
    /// Returns the memory usage in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Open<W>>()
            + self.slots.len() * size_of::<Slot>()
            + self.unanswered.len() * size_of::<Unanswered>()
    }

    pub(super) fn new() -> Open<W> {
        Open { slots: Vec::new(), taken: [0; W], eager: [0; W], unanswered: Vec::new() }
    }

    /// Iterates over the classes of all open ops. A class may appear more than once.
    pub(super) fn classes(&mut self) -> impl Iterator<Item = &mut ClassId> {
        let taken = self.taken;
        let slots = self.slots.iter_mut().enumerate();
        let slots = slots.filter(move |(bit, _)| taken[bit / 64] & (1 << (bit % 64)) != 0);
        slots.map(|(_, slot)| &mut slot.class).chain(self.unanswered.iter_mut().map(|ops| &mut ops.class))
    }

    /// Returns the bit index assigned to the op with index `span`, if that op is open.
    pub(super) fn bit(&self, span: u32) -> Option<usize> {
        bits(self.taken).find(|&bit| self.slots[bit].span == span)
    }
}

/// Iterates over the indexes of the set bits in ascending order.
pub(super) fn bits<const W: usize>(mut words: [u64; W]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let number = words.iter().position(|&word| word != 0)?;
        let bit = words[number].trailing_zeros() as usize;
        words[number] &= words[number] - 1;
        Some(64 * number + bit)
    })
}

pub(super) fn set<const W: usize>(words: &mut [u64; W], bit: usize) {
    words[bit / 64] |= 1 << (bit % 64);
}

pub(super) fn clear<const W: usize>(words: &mut [u64; W], bit: usize) {
    words[bit / 64] &= !(1 << (bit % 64));
}

pub(super) fn with<const W: usize>(mut words: [u64; W], bit: usize) -> [u64; W] {
    set(&mut words, bit);
    words
}

pub(super) fn without<const W: usize>(mut words: [u64; W], others: [u64; W]) -> [u64; W] {
    words.iter_mut().zip(others).for_each(|(word, other)| *word &= !other);
    words
}

pub(super) fn both<const W: usize>(mut words: [u64; W], others: [u64; W]) -> [u64; W] {
    words.iter_mut().zip(others).for_each(|(word, other)| *word &= other);
    words
}
