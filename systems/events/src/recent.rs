//! Tracks the IDs of recent events, to detect retried appends.
//!
//! A client that gets no response can't tell whether its append succeeded, so it retries with the same event
//! IDs. The store looks up those IDs here, and returns the original result instead of appending duplicates.
//!
//! To bound memory use, only the latest 100,000 events are tracked. A retry of an older append isn't detected
//! here.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use crate::event::{Event, EventId};

/// The number of event IDs to track. It affects the result of an append, so it must be the same on all nodes.
const MAX_EVENTS: usize = 100_000;

/// Identifies an event by its ID and the hash of its stream's name. The stream is included because events in
/// different streams can have the same ID.
pub(crate) type Key = (EventId, u64);

/// The locations of the most recent events, indexed by stream and event ID.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Recent {
    /// The tracked events, oldest first.
    order: VecDeque<(Key, Place)>,
    places: FxHashMap<Key, Place>,
}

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
        self.places.get(&(id, stream)).copied()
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
        self.places.insert(key, place);
        self.order.push_back((key, place));
        if self.order.len() > MAX_EVENTS
            && let Some((old, place)) = self.order.pop_front()
            && let Entry::Occupied(known) = self.places.entry(old)
            && *known.get() == place
        {
            known.remove();
        }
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
    fn hash_stays_the_same() {
        assert_eq!((hash(b""), hash(b"foobar")), (0xcbf2_9ce4_8422_2325, 0x8594_4171_f739_67e8));
    }
}
