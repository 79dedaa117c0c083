//! Streams, which are stored like lists.
//!
//! Each entry is one item: its ID, followed by its fields and values as a RESP array. The items are sorted by
//! ID. One more item, the *trailer*, follows the entries and holds the last ID that the stream has used.
//!
//! Because of the trailer, a stream without entries still exists. The last ID is also part of every copy and
//! digest, so a new primary never reuses the ID of a deleted entry.

use std::fmt;
use std::ops::Range;

use super::{Collection, View};
use crate::reply;

/// The ID of a stream entry. The upper half is a time in milliseconds, and the lower half is a sequence
/// number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::store) struct StreamId(u128);

impl StreamId {
    pub(in crate::store) const MIN: StreamId = StreamId(0);
    pub(in crate::store) const MAX: StreamId = StreamId(u128::MAX);

    pub(in crate::store) fn new(millis: u64, sequence: u64) -> StreamId {
        StreamId((u128::from(millis) << 64) | u128::from(sequence))
    }

    pub(in crate::store) fn successor(self) -> Option<StreamId> {
        self.0.checked_add(1).map(StreamId)
    }

    pub(in crate::store) fn predecessor(self) -> Option<StreamId> {
        self.0.checked_sub(1).map(StreamId)
    }

    pub(in crate::store) fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Encodes a new entry with this ID, and the new trailer, which is the final item that records a stream's
    /// last ID. The two items replace the old trailer.
    pub(in crate::store) fn entry_and_trailer(self, fields: &[&[u8]]) -> [Vec<u8>; 2] {
        let mut entry = self.to_bytes().to_vec();
        reply::strings(&mut entry, fields);
        [entry, self.to_bytes().to_vec()]
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0 >> 64, self.0 & u128::from(u64::MAX))
    }
}

/// Splits an item into its ID and its encoded fields. An item that is too short gets the ID `0-0`, so that a
/// corrupt message can't cause a panic.
fn decode(item: &[u8]) -> (StreamId, &[u8]) {
    match item.split_first_chunk() {
        Some((id, fields)) => (StreamId(u128::from_be_bytes(*id)), fields),
        None => (StreamId::MIN, item),
    }
}

impl<'a> View<'a> {
    /// Returns the number of entries in a stream. The final item isn't counted, because it only holds the
    /// last ID.
    pub(in crate::store) fn entry_count(self) -> usize {
        self.len().saturating_sub(1)
    }

    /// Returns the highest ID that a stream has ever had, or `0-0` if the key doesn't exist.
    pub(in crate::store) fn last_id(self) -> StreamId {
        self.get(self.entry_count()).map_or(StreamId::MIN, |(trailer, _)| decode(trailer).0)
    }

    /// Returns the positions of the entries with IDs from `first` to `last`, inclusive.
    pub(in crate::store) fn between(self, first: StreamId, last: StreamId) -> Range<usize> {
        let (start, _) = self.items.partition_point(|item| decode(item).0 < first);
        let (end, _) = self.items.partition_point(|item| decode(item).0 <= last);
        let end = end.min(self.entry_count());
        start.min(end)..end
    }

    /// Iterates over the IDs and the encoded fields of the entries at these positions.
    pub(in crate::store) fn entries(
        self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (StreamId, &'a [u8])> {
        self.items.range(range).map(decode)
    }
}

impl Collection {
    /// Removes the stream entry with this [encoded](StreamId::to_bytes) ID. Returns true if it existed.
    pub(in crate::store) fn remove_entry(&mut self, id: &[u8]) -> bool {
        let (id, _) = decode(id);
        let found = self.view().between(id, id);
        self.items.remove(found.clone());
        !found.is_empty()
    }
}
