//! Commands, and their encoding in the log: a version, a kind, and the fields of that kind.
//!
//! Version 3 has the [limits](Limits) of a tail after the version: two u64, the bytes and the events. They apply from
//! this command on, so nodes with different settings write the same event files. Version 2 is only read. It is the
//! same, except that events from before their stream was deleted count as new when they are appended again.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::append::{Append, Write};
use crate::codec::{
    Malformed, at_end, get_list, get_long, get_short, put_list, put_long, put_numbers, put_short,
};
use crate::event::{EventId, NewEvent};
use crate::expected::Expected;
use crate::tail::Limits;

/// Without limits.
const PLAIN: u8 = 1;
const OLD_WITH_LIMITS: u8 = 2;
/// With limits.
const WITH_LIMITS: u8 = 3;

/// A change to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Appends events.
    Append(Append),
    /// Deletes a stream.
    Delete(Delete),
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

/// A decoded command, and what follows from its version.
pub(crate) struct Logged {
    pub(crate) command: Command,
    /// The limits that apply from this command on, if it has any.
    pub(crate) limits: Option<Limits>,
    /// Whether events from before their stream was deleted count as new when they are appended again.
    pub(crate) renews_deleted: bool,
}

const APPEND: u8 = 0;
const DELETE: u8 = 1;

fn put_event(event: &NewEvent, out: &mut Vec<u8>) {
    out.put_slice(&event.id.0);
    out.put_u8(event.is_json.into());
    put_short(&event.kind, out);
    put_long(&event.metadata, out);
    put_long(&event.data, out);
}

fn get_event(from: &mut Bytes) -> Result<NewEvent, Malformed> {
    let (id, is_json) = (get_id(from)?, get_flag(from)?);
    let (kind, metadata, data) = (get_short(from)?, get_long(from)?, get_long(from)?);
    Ok(NewEvent { id, kind, is_json, metadata, data })
}

fn get_id(from: &mut Bytes) -> Result<EventId, Malformed> {
    let mut id = EventId::default();
    from.try_copy_to_slice(&mut id.0)?;
    Ok(id)
}

fn get_flag(from: &mut Bytes) -> Result<bool, Malformed> {
    match from.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed::Unknown("flag")),
    }
}

impl Command {
    /// The approximate size of the encoded command in bytes, without the names of streams.
    fn size(&self) -> usize {
        let Command::Append(append) = self else { return 64 };
        let events = append.writes.iter().flat_map(|write| &write.events);
        64 + events
            .map(|event| 64 + event.kind.len() + event.metadata.len() + event.data.len())
            .sum::<usize>()
    }

    /// Encodes the command for the log. The limits stay as they are.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.size());
        out.put_u8(PLAIN);
        self.put(&mut out);
        out.into()
    }

    /// Encodes the command for the log, with limits that apply from this command on.
    pub fn encode_with(&self, limits: Limits) -> Bytes {
        let mut out = Vec::with_capacity(16 + self.size());
        out.put_u8(WITH_LIMITS);
        put_numbers([limits.bytes, limits.events], &mut out);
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
        }
    }

    /// Decodes a command, which must take up all of these bytes.
    ///
    /// # Errors
    /// The bytes are not a command.
    pub fn decode(from: Bytes) -> Result<Command, Malformed> {
        Command::read(from).map(|logged| logged.command)
    }

    /// Fails if a command has a version, a kind or a field that this build does not know.
    pub(crate) fn check_known(command: &Bytes) -> Result<(), Malformed> {
        match Command::read(command.clone()) {
            // No version can execute a truncated command, so all nodes refuse it alike.
            Ok(_) | Err(Malformed::Short) => Ok(()),
            Err(why) => Err(why),
        }
    }

    /// Like [`decode`](Command::decode), but also returns what follows from the version.
    pub(crate) fn read(mut from: Bytes) -> Result<Logged, Malformed> {
        let from = &mut from;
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
                    Ok(Write { stream, expected, events: get_list(from, get_event)? })
                })?;
                let checks = get_list(from, |from| Ok((get_short(from)?, Expected::decode(from)?)))?;
                Command::Append(Append { writes, checks })
            }
            DELETE => {
                let (stream, expected) = (get_short(from)?, Expected::decode(from)?);
                Command::Delete(Delete { stream, expected, is_final: get_flag(from)?, id: get_id(from)? })
            }
            _ => return Err(Malformed::Unknown("kind")),
        };
        at_end(Logged { command, limits, renews_deleted: version == OLD_WITH_LIMITS }, from)
    }
}
