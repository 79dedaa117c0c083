//! In-memory events that have not been written to an event file yet.

use bytes::{Buf as _, Bytes, BytesMut};
use raft::Wall;
use raft::chunks::List;

use crate::event::Event;

/// Records are stored in blocks of this size, in bytes. Memory is allocated and freed by the block: freeing a
/// full tail record by record would block a server for a tenth of a second.
const BLOCK: usize = 64 << 10;
/// Records above this size get their own allocation, to avoid wasting the rest of a block.
const LARGE: usize = 8 << 10;

/// The size at which the tail (the latest events, held in memory) is full, and is written to an event file.
/// The limits are part of the replicated state, and [commands](crate::Command::encode) can change them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// A tail with this many bytes of records is full.
    pub bytes: u64,
    /// A tail with this many events is full.
    pub events: u64,
}

impl Default for Limits {
    /// 64 MiB, or 262,144 events.
    fn default() -> Limits {
        Limits { bytes: 64 << 20, events: 1 << 18 }
    }
}

/// A run of consecutive events that are held in memory until they are written to one event file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Tail {
    /// The number of the event file that the tail will become.
    pub(crate) number: u64,
    /// The position of the first event.
    pub(crate) first: u64,
    pub(crate) events: List<Kept>,
    bytes: u64,
    /// The free space in the current memory block, where the next record goes.
    room: BytesMut,
}

/// An event in memory, with links to earlier events of its stream.
///
/// One link points to the previous event, and a skip link points further back. The skip links make finding a
/// revision logarithmic in the stream's length. Links to events that are no longer in memory are not
/// followed.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    pub(crate) record: Bytes,
    /// The position of the stream's previous event. It is 0 if there is none, or if this event was restored
    /// from a snapshot that didn't include the previous event.
    pub(crate) previous: u64,
    /// The skip link: the position of an earlier event, or this event's own position if there is no target in
    /// memory.
    pub(crate) far: u64,
}

/// Compares only the record. `previous` and `far` can differ between nodes, because they depend on which
/// earlier events were still in memory.
impl PartialEq for Kept {
    fn eq(&self, other: &Kept) -> bool {
        self.record == other.record
    }
}

impl Eq for Kept {}

impl Kept {
    pub(crate) fn position(&self) -> u64 {
        // Skip the record's length (4 bytes).
        self.record.get(4..).map_or(0, |mut rest| rest.get_u64_le())
    }

    pub(crate) fn revision(&self) -> u64 {
        // Skip the record's length (4 bytes) and position (8 bytes).
        self.record.get(12..).map_or(0, |mut rest| rest.get_u64_le())
    }

    pub(crate) fn stamp(&self) -> Wall {
        // Skip the record's length (4 bytes), position (8 bytes) and revision (8 bytes).
        Wall(self.record.get(20..).map_or(0, |mut rest| rest.get_u64_le()))
    }

    pub(crate) fn stream(&self) -> &[u8] {
        // Skip the record's length, position, revision, timestamp, flags and ID.
        let mut rest = &self.record[4 + 3 * 8 + 1 + 16..];
        let length = rest.get_u16_le();
        &rest[..length.into()]
    }

    pub(crate) fn read(&self) -> Event {
        Event::decode(&mut self.record.clone()).expect("this process has written the record, or checked it")
    }
}

/// A buffer for copies of records. A slow reader that held the originals would keep their whole blocks in
/// memory.
#[derive(Default)]
pub(crate) struct Copies(BytesMut);

impl Copies {
    /// Copies and decodes an event. Memory is allocated for about `more` events of this size.
    pub(crate) fn read(&mut self, kept: &Kept, more: usize) -> Event {
        let Copies(room) = self;
        let size = kept.record.len();
        if room.capacity() < size {
            *room = BytesMut::with_capacity(size.saturating_mul(more).min(BLOCK).max(size));
        }
        room.extend_from_slice(&kept.record);
        Event::decode(&mut room.split().freeze()).expect("this process has written the record, or checked it")
    }

    /// Deep-copies an event, so that the copy doesn't keep a shared memory block alive.
    pub(crate) fn copy(event: &Event) -> Event {
        let mut record = Vec::with_capacity(event.size());
        event.encode(&mut record);
        Event::decode(&mut record.into()).expect("the record was just written")
    }
}

impl Tail {
    pub(crate) fn new(number: u64, first: u64) -> Tail {
        Tail { number, first, events: List::default(), bytes: 0, room: BytesMut::new() }
    }

    /// The position of the last event. If the tail is empty, the position before its first event.
    pub(crate) fn last(&self) -> u64 {
        self.first + self.events.len() as u64 - 1
    }

    pub(crate) fn get(&self, position: u64) -> Option<&Kept> {
        self.events.get(usize::try_from(position.checked_sub(self.first)?).ok()?)
    }

    /// Encodes an event as a record. Small records share the tail's memory blocks, and large ones get their
    /// own allocation.
    pub(crate) fn record(&mut self, event: &Event) -> Bytes {
        let size = event.size();
        if size > LARGE {
            let mut record = Vec::with_capacity(size);
            event.encode(&mut record);
            return record.into();
        }
        if self.room.capacity() < size {
            self.room = BytesMut::with_capacity(BLOCK);
        }
        event.encode(&mut self.room);
        self.room.split().freeze()
    }

    pub(crate) fn push(&mut self, kept: Kept) {
        self.bytes += kept.record.len() as u64;
        self.events.push(kept);
    }

    pub(crate) fn is_full(&self, limits: Limits) -> bool {
        self.bytes >= limits.bytes || self.events.len() as u64 >= limits.events
    }
}
