//! Commands for streams. Consumer groups are not supported.
//!
//! Only the primary generates IDs and decides how much to trim. Replicas receive the finished entries, and
//! the positions of the trimmed entries.

mod arguments;

use self::arguments::{Addition, Trim, parse_bounds, parse_count, parse_id, parse_read_options};
use super::{is, write_null_array};
use crate::command::CommandError;
use crate::command::options::StreamRead;
use crate::mutation::Edit;
use crate::reply::{self, Sink as _};
use crate::store::collections::{StreamId, Type};
use crate::store::commands::{Call, Done};

const ZERO_ID: &str = "ERR The ID specified in XADD must be greater than 0-0";
const OLD_ID: &str = "ERR The ID specified in XADD is equal or smaller than the target stream top item";
const EXHAUSTED: &str = "ERR The stream has exhausted the last possible ID, unable to add more items";
const UNBALANCED: &str =
    "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
const GROUP_ID: &str =
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";

pub(crate) fn xadd(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let Addition { may_create, trim, ids, fields } = Addition::parse(&arguments[1..], call.context.now)?;
    if *ids.end() == StreamId::MIN {
        return Err(CommandError::Other(ZERO_ID));
    }
    let target = call.target(arguments[0], Type::Stream)?;
    if target.place.is_none() && !may_create {
        return call.text(None);
    }
    // Apply the value size limit to the whole entry, because copying a shard to a replica can't split an
    // entry across messages.
    if fields.iter().map(|field| field.len()).sum::<usize>() > call.longest {
        return Err(CommandError::Other("ERR Elements are too large to be stored"));
    }

    // Use the lowest allowed ID above the stream's last ID. IDs therefore keep growing even if a new
    // primary's clock is behind.
    let (stream, _) = call.view(target)?;
    let id = stream.last_id().successor().ok_or(CommandError::Other(EXHAUSTED))?.max(*ids.start());
    if id > *ids.end() {
        return Err(CommandError::Other(OLD_ID));
    }

    let trailer = stream.entry_count()..stream.len();
    let items = id.entry_and_trailer(fields);
    call.splice(target, trailer, items.iter().map(Vec::as_slice), "xadd");
    trim_stream(call, arguments[0], &trim)?;
    call.text(Some(id.to_string().as_bytes()))
}

pub(crate) fn xtrim(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let removed = trim_stream(call, arguments[0], &Trim::parse(&arguments[1..])?)?;
    call.integer(removed)
}

/// Removes the oldest entries of a stream, as `trim` specifies. Returns how many were removed.
fn trim_stream(call: &mut Call<'_, '_>, key: &[u8], trim: &Trim) -> Result<usize, CommandError> {
    let target = call.target(key, Type::Stream)?;
    let count = trim.count(call.view(target)?.0);
    if count > 0 {
        call.remove_range(target, 0..count, "xtrim");
    }
    Ok(count)
}

pub(crate) fn xdel(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let target = call.target(arguments[0], Type::Stream)?;
    // Return before parsing the IDs, because Redis doesn't validate them if the key is missing.
    if target.place.is_none() {
        return call.integer(0);
    }
    let ids = arguments[1..].iter().map(|id| parse_id(id, 0).map(StreamId::to_bytes));
    let mut ids = ids.collect::<Result<Vec<_>, _>>()?;
    call.edit(target, |stream| ids.retain(|id| stream.remove_entry(id)));
    if !ids.is_empty() {
        call.commit(target, "xdel", || Edit::RemoveEntries(ids.iter().map(|id| &id[..]).collect()));
    }
    call.integer(ids.len())
}

pub(crate) fn xlen(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let count = call.collection(arguments[0], Type::Stream)?.0.entry_count();
    call.integer(count)
}

/// Executes `XRANGE` or `XREVRANGE`.
pub(crate) fn xrange(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let is_reversed = call.spec.name == "xrevrange";
    let (first, last) = if is_reversed {
        parse_bounds(arguments[2], arguments[1])?
    } else {
        parse_bounds(arguments[1], arguments[2])?
    };
    let mut limit = usize::MAX;
    for option in arguments[3..].chunks(2) {
        match option {
            [name, count] if is(name, "count") => limit = parse_count(count)?,
            _ => return Err(CommandError::Syntax),
        }
    }

    let (stream, out) = call.collection(arguments[0], Type::Stream)?;
    let exists = stream.len() > 0;
    let range = stream.between(first, last);
    let count = range.len().min(limit);
    if limit == 0 && exists {
        write_null_array(out);
    } else if is_reversed {
        write_entries(out.out, count, stream.entries(range).rev());
    } else {
        write_entries(out.out, count, stream.entries(range));
    }
    Ok(())
}

pub(crate) fn xread(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let StreamRead { options, keys, ids } = StreamRead::split(arguments);
    let limit = parse_read_options(options)?;
    if ids.is_empty() {
        return Err(CommandError::Syntax);
    }
    if keys.len() != ids.len() {
        return Err(CommandError::Other(UNBALANCED));
    }

    // Check every key and ID first, because an error can't follow a partial reply.
    let mut found = Vec::new();
    for (&key, &id) in keys.iter().zip(ids) {
        let (stream, _) = call.collection(key, Type::Stream)?;
        let count = stream.entry_count();
        let first = match id {
            b"$" => count,
            b"+" => count.saturating_sub(1),
            b">" => return Err(CommandError::Other(GROUP_ID)),
            _ => stream.between(StreamId::MIN, parse_id(id, 0)?).end,
        };
        let range = first..count;
        if !range.is_empty() {
            found.push((key, range));
        }
    }

    // The reply is a map in RESP3, and an array of pairs in RESP2.
    let out = call.out();
    match found.len() {
        0 => write_null_array(out),
        count if out.speaks_resp3 => out.map(count),
        count => reply::list(out.out, count),
    }
    for (key, range) in found {
        let target = call.target(key, Type::Stream)?;
        let (stream, out) = call.view(target)?;
        if !out.speaks_resp3 {
            reply::list(out.out, 2);
        }
        reply::text(out.out, key);
        write_entries(out.out, range.len().min(limit), stream.entries(range));
    }
    Ok(())
}

/// Replies with a stream's last ID. This implements the internal command
/// [`PEEK_LAST_ID`](crate::command::table::PEEK_LAST_ID).
pub(crate) fn peek_last_id(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let target = call.target(arguments[0], Type::Stream)?;
    let id = call.view(target)?.0.last_id();
    call.text(Some(id.to_string().as_bytes()))
}

/// Writes the first `count` entries.
fn write_entries<'a>(out: &mut Vec<u8>, count: usize, entries: impl Iterator<Item = (StreamId, &'a [u8])>) {
    reply::list(out, count);
    for (id, fields) in entries.take(count) {
        reply::list(out, 2);
        reply::text(out, id.to_string().as_bytes());
        out.extend_from_slice(fields);
    }
}
