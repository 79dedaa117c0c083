//! Atomic appends to several streams. Events of different streams can be interleaved, and preconditions can
//! refer to any stream.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::Bugs;

use crate::append::{Invalid, check_event, check_name};
use crate::bug::Bug;
use crate::codec::{Malformed, get_list, get_short, put_list, put_short};
use crate::command::{get_event, put_event};
use crate::event::NewEvent;
use crate::expected::{Expected, State};
use crate::metadata::describing;
use crate::view::View;

/// Events for several streams. Either all of them are appended, in this order, or none.
///
/// The reply has the last revision of each of the [`streams`](MultiAppend::streams). If all event IDs match
/// recent events, the request is a retry. It then succeeds without effect, even if its conditions no longer
/// hold.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MultiAppend {
    /// Each event with the name of its stream.
    pub events: Vec<(Bytes, NewEvent)>,
    /// The preconditions, at most one per stream. They may refer to streams that this append doesn't write
    /// to.
    pub conditions: Vec<(Bytes, Condition)>,
}

/// A condition on the state of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// The expected state, as in a single-stream append, except that a tombstoned stream is treated as
    /// nonexistent.
    Expected(Expected),
    /// The stream is deleted, and can be written again.
    Deleted,
    /// The stream is deleted permanently.
    Tombstoned,
}

impl Condition {
    /// Whether the condition holds for a stream.
    pub fn holds(self, view: &View, stream: &[u8]) -> bool {
        match (self, view.state(stream)) {
            (Condition::Deleted, State::Deleted(_))
            | (
                Condition::Tombstoned | Condition::Expected(Expected::Any | Expected::NoStream),
                State::Tombstoned,
            ) => true,
            (Condition::Deleted | Condition::Tombstoned, _) => false,
            // A stream without events counts as existing if it has metadata.
            (Condition::Expected(Expected::Exists), State::Missing) => {
                matches!(view.state(&describing(stream)), State::Present(_))
            }
            (Condition::Expected(expected), state) => expected.holds(state),
        }
    }

    fn encode(self, out: &mut Vec<u8>) {
        match self {
            Condition::Expected(expected) => {
                out.put_u8(0);
                expected.encode(out);
            }
            Condition::Deleted => out.put_u8(1),
            Condition::Tombstoned => out.put_u8(2),
        }
    }

    fn decode(from: &mut Bytes) -> Result<Condition, Malformed> {
        match from.try_get_u8()? {
            0 => Ok(Condition::Expected(Expected::decode(from)?)),
            1 => Ok(Condition::Deleted),
            2 => Ok(Condition::Tombstoned),
            _ => Err(Malformed::Unknown("condition")),
        }
    }
}

impl MultiAppend {
    /// Returns the distinct streams that this append writes to, in order of first appearance.
    pub fn streams(&self) -> Vec<Bytes> {
        let mut seen = BTreeSet::new();
        let streams = self.events.iter().map(|(stream, _)| stream);
        streams.filter(|stream| seen.insert(*stream)).cloned().collect()
    }

    /// The size that counts against the limit for appends, in bytes.
    pub fn size(&self) -> usize {
        let events = self.events.iter().map(|(stream, event)| stream.len() + event.size());
        let conditions = self.conditions.iter().map(|(stream, _)| 16 + stream.len());
        events.chain(conditions).sum()
    }

    /// Runs all checks that don't depend on the store's state, including the size limit of `max` bytes. An
    /// append must pass before it enters the log.
    ///
    /// # Errors
    /// The append is invalid.
    pub fn check(&self, max: usize) -> Result<(), Invalid> {
        let mut checked = BTreeSet::new();
        for (stream, _) in &self.conditions {
            check_name(stream)?;
            if !checked.insert(stream) {
                return Err(Invalid::Twice(stream.clone()));
            }
        }
        for (stream, event) in &self.events {
            check_name(stream)?;
            check_event(stream, event)?;
        }
        let size = self.size();
        if size > max { Err(Invalid::Size { size, max }) } else { Ok(()) }
    }

    /// Splits the append into Raft log entries. Normally there is a single entry, which makes the append
    /// atomic. The switchable bug `entry-per-stream` uses one entry per stream.
    pub fn entries(&self, bugs: Bugs) -> Vec<MultiAppend> {
        if !bugs.has(Bug::EntryPerStream) {
            return vec![self.clone()];
        }
        let only = |wanted: &Bytes| {
            let mut part = self.clone();
            part.events.retain(|(stream, _)| stream == wanted);
            part.conditions.retain(|(stream, _)| stream == wanted);
            part
        };
        self.streams().iter().map(only).collect()
    }

    /// Encodes the append as the body of a [`Command`](crate::Command).
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_list(&self.events, out, |(stream, event), out| {
            put_short(stream, out);
            put_event(event, out);
        });
        put_list(&self.conditions, out, |(stream, condition), out| {
            put_short(stream, out);
            condition.encode(out);
        });
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<MultiAppend, Malformed> {
        let events = get_list(from, |from| Ok((get_short(from)?, get_event(from)?)))?;
        let conditions = get_list(from, |from| Ok((get_short(from)?, Condition::decode(from)?)))?;
        Ok(MultiAppend { events, conditions })
    }
}
