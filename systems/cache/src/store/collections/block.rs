//! A short sequence of byte strings in one buffer.
//!
//! The buffer starts with one length byte per item, and the items follow. Because the lengths are adjacent,
//! an item's offset is a sum that the compiler can vectorize. An item of 255 bytes or more has the length
//! byte [`LONG`], and its real length precedes its data. The owner of the buffer stores the number of items.

use std::ops::Range;

/// The length byte of an item whose length doesn't fit in a byte.
const LONG: u8 = u8::MAX;

/// The maximum number of items in a block. An insertion can briefly exceed this by one, before the block is
/// split.
pub(super) const MAX_ITEMS: usize = 128;
/// The size in bytes above which a block is split, unless it has only one item.
pub(super) const MAX_BYTES: usize = 2048;

/// An item, given as slices that are concatenated.
pub(super) type Parts<'a> = [&'a [u8]; 3];

/// A read-only view of a block.
#[derive(Clone, Copy, Default)]
pub(super) struct Block<'a> {
    lengths: &'a [u8],
    data: &'a [u8],
}

impl<'a> Block<'a> {
    pub(super) fn new(bytes: &'a [u8], count: usize) -> Block<'a> {
        let (lengths, data) = bytes.split_at(count);
        Block { lengths, data }
    }

    pub(super) fn len(self) -> usize {
        self.lengths.len()
    }

    /// Returns the position of an item in `data`.
    #[inline]
    fn offset(self, index: usize) -> usize {
        let (before, after) = self.lengths.split_at(index);
        let offset = if before.len() <= after.len() {
            total_length(before)
        } else {
            total_length(after).map(|total| self.data.len() - total)
        };
        offset.unwrap_or_else(|| self.offset_among_long_items(index))
    }

    #[inline(never)]
    fn offset_among_long_items(self, index: usize) -> usize {
        let mut rest = self;
        (0..index).for_each(|_| _ = rest.pop_front());
        self.data.len() - rest.data.len()
    }

    /// Splits the block into the items before `index` and the remaining items.
    #[inline]
    pub(super) fn split_at(self, index: usize) -> (Block<'a>, Block<'a>) {
        let lengths = self.lengths.split_at(index);
        let data = self.data.split_at(self.offset(index));
        (Block { lengths: lengths.0, data: data.0 }, Block { lengths: lengths.1, data: data.1 })
    }

    pub(super) fn pop_front(&mut self) -> Option<&'a [u8]> {
        let length = match *self.lengths.split_off_first()? {
            LONG => u32::from_le_bytes(*self.data.split_off(..4)?.first_chunk()?) as usize,
            short => usize::from(short),
        };
        self.data.split_off(..length)
    }

    pub(super) fn pop_back(&mut self) -> Option<&'a [u8]> {
        let (rest, mut last) = self.split_at(self.len().checked_sub(1)?);
        *self = rest;
        last.pop_front()
    }

    /// Counts the items that satisfy `is_before` by binary search, so those items must come first in the
    /// block. Returns the count and the last such item.
    pub(super) fn partition_point(mut self, is_before: &impl Fn(&[u8]) -> bool) -> (usize, Option<&'a [u8]>) {
        let (mut count, mut last) = (0, None);
        while self.len() > 0 {
            let (left, mut right) = self.split_at(self.len() / 2);
            let middle = right.pop_front();
            if middle.is_some_and(is_before) {
                count += left.len() + 1;
                last = middle;
                self = right;
            } else {
                self = left;
            }
        }
        (count, last)
    }
}

/// Adds up length bytes. Returns `None` if one of them is [`LONG`].
fn total_length(lengths: &[u8]) -> Option<usize> {
    let mut total = 0_u16;
    let mut longest = 0;
    for length in lengths {
        // The sum never wraps, because a block has at most `MAX_ITEMS + 1` length bytes.
        total = total.wrapping_add(u16::from(*length));
        longest = longest.max(*length);
    }
    (longest < LONG).then_some(usize::from(total))
}

/// Inserts an item into a block of `count` items. Returns the number of bytes added.
pub(super) fn insert(bytes: &mut Vec<u8>, count: usize, index: usize, parts: Parts<'_>) -> usize {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let length_byte = u8::try_from(length).unwrap_or(LONG);
    let long_length = u32::try_from(length).expect("strings are smaller than 4 GiB").to_le_bytes();
    let prefix = if length_byte == LONG { &long_length[..] } else { &[] };
    let added = 1 + prefix.len() + length;
    let mut at = count + Block::new(bytes, count).offset(index);

    // Grow in small steps. Doubling would leave a quarter of a large collection's memory unused.
    let end = bytes.len();
    if bytes.capacity() < end + added {
        bytes.reserve_exact(added.max(end / 8).max(64));
    }

    // Open one gap for the item and another for its length byte.
    bytes.resize(end + added, 0);
    bytes.copy_within(at..end, at + added);
    bytes.copy_within(index..at, index + 1);
    bytes[index] = length_byte;
    at += 1;
    for part in [prefix, parts[0], parts[1], parts[2]].into_iter().filter(|part| !part.is_empty()) {
        bytes[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
    added
}

/// Removes items from a block of `count` items. Returns the number of bytes removed.
pub(super) fn remove(bytes: &mut Vec<u8>, count: usize, range: Range<usize>) -> usize {
    let block = Block::new(bytes, count);
    let data = count + block.offset(range.start)..count + block.offset(range.end);
    let removed = data.len() + range.len();
    bytes.drain(data);
    bytes.drain(range);
    if bytes.capacity() > 2 * bytes.len() + 512 {
        bytes.shrink_to_fit();
    }
    removed
}

/// Moves the items from `index` on into a new block.
pub(super) fn split_off(bytes: &mut Vec<u8>, count: usize, index: usize) -> Vec<u8> {
    let (_, right) = Block::new(bytes, count).split_at(index);
    let right = [right.lengths, right.data].concat();
    remove(bytes, count, index..count);
    bytes.shrink_to_fit();
    right
}

/// Returns a block with the items of `left` followed by the items of `right`.
pub(super) fn join(left: Block<'_>, right: Block<'_>) -> Vec<u8> {
    [left.lengths, right.lengths, left.data, right.data].concat()
}
