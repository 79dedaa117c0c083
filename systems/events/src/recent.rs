//! Tracks the IDs of recent events, to detect retried appends.
//!
//! A client that gets no response can't tell whether its append succeeded, so it retries with the same event
//! IDs. The store looks up those IDs here, and returns the original result instead of appending duplicates.
//!
//! To bound memory use, only the latest 100,000 events are tracked. A retry of an older append isn't detected
//! here.

use std::collections::VecDeque;
use std::hash::BuildHasher as _;

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

use crate::event::{Event, EventId};

/// The number of event IDs to track. It affects the result of an append, so it must be the same on all nodes.
const MAX_EVENTS: usize = 100_000;

/// Identifies an event by its ID and the hash of its stream's name. The stream is included because events in
/// different streams can have the same ID.
pub(crate) type Key = (EventId, u64);

/// The locations of the most recent events, indexed by stream and event ID.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recent {
    /// The tracked events, oldest first.
    order: VecDeque<(Key, Place)>,
    /// The sequence number of the oldest tracked event. Sequence numbers wrap around.
    first: u32,
    /// The sequence number of each key's newest event. The table holds no keys, so it fits in the CPU cache.
    newest: HashTable<u32>,
}

/// Ignores the sequence numbers, which start over when a node restores a snapshot.
impl PartialEq for Recent {
    fn eq(&self, other: &Recent) -> bool {
        self.order == other.order
    }
}

impl Eq for Recent {}

/// The location of an event: its revision in its stream, and its position in `$all`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Place {
    pub(crate) revision: u64,
    pub(crate) position: u64,
}

/// Hashes a stream name with 64-bit FNV-1a. The result must be the same on all nodes and in all builds.
pub(crate) fn hash(name: &[u8]) -> u64 {
    let mix = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    name.iter().fold(0xcbf2_9ce4_8422_2325, mix)
}

impl Recent {
    /// Looks up an event by the hash of its stream's name and by its ID.
    pub(crate) fn place(&self, stream: u64, id: EventId) -> Option<Place> {
        let key = (id, stream);
        let event = |number: &u32| &self.order[number.wrapping_sub(self.first) as usize];
        let number = self.newest.find(FxBuildHasher.hash_one(key), |number| event(number).0 == key)?;
        Some(event(number).1)
    }

    /// True if `ids` are the IDs of consecutive events in this stream, ending with the event at `last`.
    pub(crate) fn is_run(
        &self,
        stream: u64,
        ids: impl DoubleEndedIterator<Item = EventId>,
        last: Place,
    ) -> bool {
        let end = self.order.partition_point(|(_, place)| place.position <= last.position);
        let mut known = self.order.range(..end).rev().map(|(key, _)| *key);
        ids.rev().all(|id| known.next() == Some((id, stream)))
    }

    pub(crate) fn add(&mut self, event: &Event) {
        let Event { revision, position, .. } = *event;
        let key = (event.sent.id, hash(&event.stream));
        self.put(key, Place { revision, position });
    }

    /// Adds the newest event, and evicts the oldest event if the limit is exceeded.
    pub(crate) fn put(&mut self, key: Key, place: Place) {
        let count = u32::try_from(self.order.len()).expect("at most MAX_EVENTS are tracked");
        let key_of = |number: &u32| self.order[number.wrapping_sub(self.first) as usize].0;
        let entry = self.newest.entry(
            FxBuildHasher.hash_one(key),
            |number| key_of(number) == key,
            |number| FxBuildHasher.hash_one(key_of(number)),
        );
        entry.insert(self.first.wrapping_add(count));
        self.order.push_back((key, place));
        if self.order.len() > MAX_EVENTS {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        let Some((key, _)) = self.order.pop_front() else { return };
        // The table has no entry for this event if a newer event has the same key.
        if let Ok(entry) = self.newest.find_entry(FxBuildHasher.hash_one(key), |number| *number == self.first)
        {
            entry.remove();
        }
        self.first = self.first.wrapping_add(1);
    }

    /// Returns all tracked events, oldest first.
    pub(crate) fn order(&self) -> &VecDeque<(Key, Place)> {
        &self.order
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_events_are_found_after_numbers_wrap_around() {
        let id = |number: u64| EventId(u128::from(number).to_be_bytes());
        let mut recent = Recent { first: u32::MAX - 5, ..Recent::default() };
        let count = MAX_EVENTS as u64 + 10;
        for position in 0..count {
            // ID 3 is used twice, and only its first event is evicted.
            let number = if position == 50 { 3 } else { position };
            recent.put((id(number), 7), Place { revision: 0, position });
        }
        let found = [3, 9, 10, count - 1].map(|number| Some(recent.place(7, id(number))?.position));
        assert_eq!(found, [Some(50), None, Some(10), Some(count - 1)]);
        assert_eq!(recent.newest.len(), MAX_EVENTS);
    }

    #[test]
    fn hash_stays_the_same() {
        assert_eq!((hash(b""), hash(b"foobar")), (0xcbf2_9ce4_8422_2325, 0x8594_4171_f739_67e8));
    }
}
