//! The states of streams, and the states that clients expect.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::codec::Malformed;

/// The state in which a client expects a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expected {
    /// Any state, unless the stream was deleted permanently.
    Any,
    /// The stream has no events, or was deleted.
    NoStream,
    /// The stream has events, and is not deleted.
    Exists,
    /// The last event has this revision.
    Exactly(u64),
}

/// The state of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// The stream never had an event.
    Missing,
    /// The last event has this revision.
    Present(u64),
    /// The stream was deleted after this revision, and can be written again.
    Deleted(u64),
    /// The stream was deleted permanently.
    Tombstoned,
}

impl State {
    /// Returns the revision of the stream's last event, even if that event is hidden. Returns `None` if the
    /// stream is missing or permanently deleted.
    pub fn last(self) -> Option<u64> {
        match self {
            State::Missing | State::Tombstoned => None,
            State::Present(last) | State::Deleted(last) => Some(last),
        }
    }
}

impl Expected {
    /// Whether a stream in this state is as expected.
    pub(crate) fn holds(self, state: State) -> bool {
        match (self, state) {
            (_, State::Tombstoned) => false,
            (Expected::Any, _)
            | (Expected::NoStream, State::Missing | State::Deleted(_))
            | (Expected::Exists, State::Present(_)) => true,
            (Expected::Exactly(revision), state) => state.last() == Some(revision),
            (Expected::NoStream | Expected::Exists, _) => false,
        }
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let (kind, revision) = match self {
            Expected::Any => (0, 0),
            Expected::NoStream => (1, 0),
            Expected::Exists => (2, 0),
            Expected::Exactly(revision) => (3, revision),
        };
        out.put_u8(kind);
        out.put_u64_le(revision);
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<Expected, Malformed> {
        Ok(match (from.try_get_u8()?, from.try_get_u64_le()?) {
            (0, 0) => Expected::Any,
            (1, 0) => Expected::NoStream,
            (2, 0) => Expected::Exists,
            (3, revision) => Expected::Exactly(revision),
            _ => return Err(Malformed::Unknown("expectation")),
        })
    }
}
