//! Commands, and their encoding in the log: a version byte, a kind byte, and the fields of that kind.
//!
//! - Version 1 has nothing else.
//! - Version 3 adds the [limits](Limits) on an event file after the version byte: a byte count and an event
//!   count, each a u64. Replicating the limits makes nodes with different settings write identical files.
//! - Version 2 is read but no longer written. It is like version 3, except that an event that is appended
//!   again after its stream was deleted isn't deduplicated.
//! - Version 4 is a [caller](crate::access::Caller), followed by a command of another version.
//!
//! Each command also has a [feature level](raft::StateMachine::level) that a node must support to apply it:
//!
//! - Level 1: multi-stream appends and changes to groups.
//! - Level 2: enabling [links to deletions](crate::links::deletions).
//! - Level 3: commands with a caller, and changes to users.
//! - Level 4: enabling the [`delete_guard`].
//! - Level 5: recording a reset of the admin's password.

use bytes::{Buf, BufMut as _, Bytes};

use crate::access::{self, Caller};
use crate::append::{Append, Write};
use crate::codec::{
    Malformed, at_end, get_list, get_long, get_short, put_list, put_long, put_numbers, put_short,
};
use crate::delete_guard;
use crate::event::{EventId, NewEvent};
use crate::expected::Expected;
use crate::group;
use crate::multi_append::MultiAppend;
use crate::tail::Limits;

/// The version byte of a command that doesn't change the limits on event files.
const PLAIN: u8 = 1;
const OLD_WITH_LIMITS: u8 = 2;
/// The version byte of a command that carries new limits on event files.
const WITH_LIMITS: u8 = 3;
/// The version byte of a wrapper that holds a caller, followed by a command of another version.
pub(crate) const WITH_CALLER: u8 = 4;

/// A change to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Appends events.
    Append(Append),
    /// Deletes a stream.
    Delete(Delete),
    /// Appends events to several streams, in any order.
    MultiAppend(MultiAppend),
    /// Changes a consumer group, or stores its progress.
    Group(Box<group::Command>),
    /// Enables [links](crate::links::deletions) for all later deletions. Applying it again has no effect.
    EnableDeletionLinks,
    /// Changes a user, or turns authentication on or off.
    Access(Box<access::Change>),
    /// Enables the [`delete_guard`]. Applying it again has no effect.
    EnableDeleteGuard,
}

/// A request to delete a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delete {
    /// The name of the stream.
    pub stream: Bytes,
    /// The state in which the stream must be.
    pub expected: Expected,
    /// Whether the deletion is permanent: the stream can never be written again.
    pub is_final: bool,
    /// The id of the event that records the deletion.
    pub id: EventId,
}

/// A decoded command, with its version-dependent fields.
pub(crate) struct Logged {
    pub(crate) command: Command,
    pub(crate) caller: Caller,
    /// New limits on the size of event files, which apply from this command on.
    pub(crate) limits: Option<Limits>,
    /// True if an event that is appended again after its stream was deleted counts as new.
    pub(crate) renews_deleted: bool,
}

impl Logged {
    /// The feature level that a node needs to apply the command.
    pub(crate) fn level(&self) -> u32 {
        let level = self.command.level();
        if self.caller == Caller::Anonymous { level } else { level.max(access::LEVEL) }
    }
}

const APPEND: u8 = 0;
const DELETE: u8 = 1;
const MULTI_APPEND: u8 = 2;
const GROUP: u8 = 3;
const ENABLE_DELETION_LINKS: u8 = 4;
const ACCESS: u8 = 5;
const ENABLE_DELETE_GUARD: u8 = 6;

/// Encodes the header that precedes a command's kind, and reserves about `size` bytes for the rest.
fn begin(limits: Option<Limits>, size: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(32 + size);
    match limits {
        None => out.put_u8(PLAIN),
        Some(limits) => {
            out.put_u8(WITH_LIMITS);
            put_numbers([limits.bytes, limits.events], &mut out);
        }
    }
    out
}

pub(crate) fn put_event(event: &NewEvent, out: &mut Vec<u8>) {
    out.put_slice(&event.id.0);
    out.put_u8(event.is_json.into());
    put_short(&event.kind, out);
    put_long(&event.metadata, out);
    put_long(&event.data, out);
}

pub(crate) fn get_event(from: &mut Bytes) -> Result<NewEvent, Malformed> {
    let (id, is_json) = (get_id(from)?, get_flag(from)?);
    let (kind, metadata, data) = (get_short(from)?, get_long(from)?, get_long(from)?);
    Ok(NewEvent { id, kind, is_json, metadata, data })
}

/// Checks a list of events as [`get_event`] does, but returns none of them.
fn skip_events(from: &mut Bytes) -> Result<Vec<NewEvent>, Malformed> {
    // A slice is much faster to advance than `Bytes`.
    let mut rest = &from[..];
    for _ in 0..rest.try_get_u32_le()? {
        get_id(&mut rest)?;
        get_flag(&mut rest)?;
        let type_length = rest.try_get_u16_le()?;
        rest = rest.get(type_length.into()..).ok_or(Malformed::Short)?;
        // Skip the metadata and the data.
        for _ in 0..2 {
            let length = rest.try_get_u32_le()?;
            rest = rest.get(length as usize..).ok_or(Malformed::Short)?;
        }
    }
    from.advance(from.len() - rest.len());
    Ok(Vec::new())
}

fn get_id(from: &mut impl Buf) -> Result<EventId, Malformed> {
    Ok(EventId(from.try_get_u128_le()?.to_le_bytes()))
}

fn get_flag(from: &mut impl Buf) -> Result<bool, Malformed> {
    match from.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed::Unknown("flag")),
    }
}

impl Command {
    /// The feature level that a node needs to apply the command without a caller.
    fn level(&self) -> u32 {
        match self {
            Command::Append(_) | Command::Delete(_) => 0,
            Command::MultiAppend(_) | Command::Group(_) => 1,
            Command::EnableDeletionLinks => 2,
            Command::Access(change) => change.level(),
            Command::EnableDeleteGuard => delete_guard::LEVEL,
        }
    }

    /// Estimates the size of the encoded command in bytes, to reserve memory for it.
    fn size(&self) -> usize {
        match self {
            Command::Append(append) => {
                let events = append.writes.iter().flat_map(|write| &write.events);
                let sizes =
                    events.map(|event| 64 + event.kind.len() + event.metadata.len() + event.data.len());
                64 + sizes.sum::<usize>()
            }
            Command::MultiAppend(append) => append.size(),
            _ => 64,
        }
    }

    /// Encodes the command for the log. If `limits` is given, the command also sets the size limits of event
    /// files on all nodes.
    pub fn encode(&self, limits: Option<Limits>) -> Bytes {
        let mut out = begin(limits, self.size());
        self.put(&mut out);
        out.into()
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Command::Append(append) => {
                out.put_u8(APPEND);
                put_list(&append.writes, out, |write, out| {
                    put_short(&write.stream, out);
                    write.expected.encode(out);
                    put_list(&write.events, out, put_event);
                });
                put_list(&append.checks, out, |(stream, expected), out| {
                    put_short(stream, out);
                    expected.encode(out);
                });
            }
            Command::Delete(delete) => {
                out.put_u8(DELETE);
                put_short(&delete.stream, out);
                delete.expected.encode(out);
                out.put_u8(delete.is_final.into());
                out.put_slice(&delete.id.0);
            }
            Command::MultiAppend(append) => {
                out.put_u8(MULTI_APPEND);
                append.put(out);
            }
            Command::Group(command) => {
                out.put_u8(GROUP);
                command.put(out);
            }
            Command::EnableDeletionLinks => out.put_u8(ENABLE_DELETION_LINKS),
            Command::Access(change) => {
                out.put_u8(ACCESS);
                change.put(out);
            }
            Command::EnableDeleteGuard => out.put_u8(ENABLE_DELETE_GUARD),
        }
    }

    /// Decodes a command, which must take up all of these bytes.
    ///
    /// # Errors
    /// The bytes are not a command that this build knows.
    pub fn decode(from: Bytes) -> Result<Command, Malformed> {
        Ok(Command::read(from)?.command)
    }

    /// Returns the feature level that an encoded command requires. Fails if it has a version, a kind or a
    /// field that this build does not know.
    pub(crate) fn level_of(command: &Bytes) -> Result<u32, Malformed> {
        // Skip the events instead of decoding them. The level doesn't depend on them, and this function runs
        // twice per command.
        match Command::read_with(command.clone(), skip_events) {
            Ok(logged) => Ok(logged.level()),
            Err(Malformed::Short) if command.first() == Some(&WITH_CALLER) => Ok(access::LEVEL),
            // A truncated command needs no upgrade, because every release rejects it.
            Err(Malformed::Short) => Ok(0),
            Err(why) => Err(why),
        }
    }

    /// Decodes a command together with its version-dependent fields.
    pub(crate) fn read(from: Bytes) -> Result<Logged, Malformed> {
        Command::read_with(from, |from| get_list(from, get_event))
    }

    fn read_with(
        mut from: Bytes,
        get_events: fn(&mut Bytes) -> Result<Vec<NewEvent>, Malformed>,
    ) -> Result<Logged, Malformed> {
        let from = &mut from;
        let caller = Caller::detach(from)?;
        let version = from.try_get_u8()?;
        let limits = match version {
            PLAIN => None,
            OLD_WITH_LIMITS | WITH_LIMITS => {
                Some(Limits { bytes: from.try_get_u64_le()?, events: from.try_get_u64_le()? })
            }
            _ => return Err(Malformed::Version(version)),
        };
        let command = match from.try_get_u8()? {
            APPEND => {
                let writes = get_list(from, |from| {
                    let (stream, expected) = (get_short(from)?, Expected::decode(from)?);
                    Ok(Write { stream, expected, events: get_events(from)? })
                })?;
                let checks = get_list(from, |from| Ok((get_short(from)?, Expected::decode(from)?)))?;
                Command::Append(Append { writes, checks })
            }
            DELETE => {
                let (stream, expected) = (get_short(from)?, Expected::decode(from)?);
                let delete = Delete { stream, expected, is_final: get_flag(from)?, id: get_id(from)? };
                Command::Delete(delete)
            }
            MULTI_APPEND => Command::MultiAppend(MultiAppend::decode(from)?),
            GROUP => Command::Group(Box::new(group::Command::decode(from)?)),
            ENABLE_DELETION_LINKS => Command::EnableDeletionLinks,
            ENABLE_DELETE_GUARD => Command::EnableDeleteGuard,
            ACCESS => Command::Access(Box::new(access::Change::decode(from)?)),
            _ => return Err(Malformed::Unknown("kind")),
        };
        at_end(Logged { command, caller, limits, renews_deleted: version == OLD_WITH_LIMITS }, from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipping_events_finds_the_same_errors_as_decoding_them() {
        let event =
            NewEvent { kind: "k".into(), metadata: "me".into(), data: "dat".into(), ..NewEvent::default() };
        let write = Write { stream: "s".into(), expected: Expected::Any, events: vec![event; 2] };
        let valid = Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None);
        for at in 0..valid.len() {
            for byte in [0, 1, 2, 255] {
                let mut changed = valid.to_vec();
                changed[at] = byte;
                for command in [changed.into(), valid.slice(..at)] {
                    let skipped = Command::read_with(command.clone(), skip_events);
                    assert_eq!(skipped.err(), Command::read(command).err(), "byte {at}");
                }
            }
        }
    }
}
