//! The event types, and the binary record format in which events are stored.

use std::fmt;
use std::str::FromStr;

use bytes::{Buf as _, BufMut, Bytes};
use raft::Wall;

use crate::codec::{Malformed, at_end, get_long, get_short, put_long, put_short, take};

/// The id that a client gives an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct EventId(pub [u8; 16]);

impl fmt::Display for EventId {
    /// Formats the ID as a UUID. This runs for every event that is read, so it avoids a formatting call per
    /// byte.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DIGITS: [char; 16] =
            ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'a', 'b', 'c', 'd', 'e', 'f'];
        let mut text = String::with_capacity(36);
        for (place, byte) in self.0.iter().enumerate() {
            if matches!(place, 4 | 6 | 8 | 10) {
                text.push('-');
            }
            text.push(DIGITS[usize::from(byte >> 4)]);
            text.push(DIGITS[usize::from(byte & 15)]);
        }
        f.write_str(&text)
    }
}

impl FromStr for EventId {
    type Err = Malformed;

    /// Reads 32 hexadecimal digits. Dashes are ignored.
    fn from_str(text: &str) -> Result<EventId, Malformed> {
        let digits: Option<Vec<u32>> =
            text.chars().filter(|letter| *letter != '-').map(|letter| letter.to_digit(16)).collect();
        let digits = digits.filter(|digits| digits.len() == 32).ok_or(Malformed::Unknown("id"))?;
        let byte = |at: usize| u8::try_from(digits[2 * at] << 4 | digits[2 * at + 1]).unwrap_or(0);
        Ok(EventId(std::array::from_fn(byte)))
    }
}

/// An event as a client sends it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct NewEvent {
    /// The event's ID, which the client chooses. The store uses it to detect retried appends.
    pub id: EventId,
    /// The event type, such as `order-placed`.
    pub kind: Bytes,
    /// Whether the data is JSON.
    pub is_json: bool,
    /// The client's metadata for the event.
    pub metadata: Bytes,
    /// The client's data.
    pub data: Bytes,
}

impl NewEvent {
    /// The size that counts against the limit for appends, in bytes.
    pub(crate) fn size(&self) -> usize {
        32 + self.kind.len() + self.metadata.len() + self.data.len()
    }
}

/// An event in the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Event {
    /// The position among all events, from 1.
    pub position: u64,
    /// The revision: the place in its stream, from 0.
    pub revision: u64,
    /// The leader's wall-clock time when it created the log entry.
    pub stamp: Wall,
    /// The name of the stream.
    pub stream: Bytes,
    /// Whether this is the last event of its append.
    pub is_last: bool,
    /// The event as the client sent it.
    pub sent: NewEvent,
}

const JSON: u8 = 1;
const LAST: u8 = 2;

impl Event {
    /// Returns the size of the encoded event, in bytes.
    pub fn size(&self) -> usize {
        let NewEvent { kind, metadata, data, .. } = &self.sent;
        57 + self.stream.len() + kind.len() + metadata.len() + data.len()
    }

    /// Appends the event's record to `out`:
    ///
    /// ```text
    /// length u32 of what follows, position u64, revision u64, stamp u64 (ns),
    /// flags u8 (1 JSON, 2 last of its append), id (16 bytes),
    /// stream u16 + bytes, type u16 + bytes, metadata u32 + bytes, data u32 + bytes
    /// ```
    pub fn encode(&self, out: &mut impl BufMut) {
        let NewEvent { id, kind, is_json, metadata, data } = &self.sent;
        out.put_u32_le(u32::try_from(self.size() - 4).expect("the size of an append is checked"));
        for number in [self.position, self.revision, self.stamp.0] {
            out.put_u64_le(number);
        }
        out.put_u8(if *is_json { JSON } else { 0 } | if self.is_last { LAST } else { 0 });
        out.put_slice(&id.0);
        put_short(&self.stream, out);
        put_short(kind, out);
        put_long(metadata, out);
        put_long(data, out);
    }

    /// Skips the record at the beginning of `from`.
    pub(crate) fn skip(from: &mut Bytes) -> Result<(), Malformed> {
        let length = usize::try_from(from.try_get_u32_le()?).map_err(|_| Malformed::Short)?;
        if from.len() < length {
            return Err(Malformed::Short);
        }
        from.advance(length);
        Ok(())
    }

    /// Decodes the record at the beginning of `from`, without copying its names and data.
    ///
    /// # Errors
    /// There is no valid record.
    pub fn decode(from: &mut Bytes) -> Result<Event, Malformed> {
        let length = from.try_get_u32_le()?;
        let mut record = take(from, usize::try_from(length).map_err(|_| Malformed::Short)?)?;
        let from = &mut record;
        let (position, revision, stamp) =
            (from.try_get_u64_le()?, from.try_get_u64_le()?, from.try_get_u64_le()?);
        let flags = from.try_get_u8()?;
        if flags & !(JSON | LAST) != 0 {
            return Err(Malformed::Unknown("flag"));
        }
        let mut id = EventId::default();
        from.try_copy_to_slice(&mut id.0)?;
        let stream = get_short(from)?;
        let (kind, metadata, data) = (get_short(from)?, get_long(from)?, get_long(from)?);
        let sent = NewEvent { id, kind, is_json: flags & JSON != 0, metadata, data };
        let is_last = flags & LAST != 0;
        at_end(Event { position, revision, stamp: Wall(stamp), stream, is_last, sent }, from)
    }
}
