//! Commands for keys of any type.

use super::databases::database;
use super::{Call, Done};
use crate::command::{CommandError, integer, number, shown, table};
use crate::effect::Effect;
use crate::events::Classes;
use crate::mutation::Mutation;
use crate::reply::Sink as _;
use crate::store::collections::Type;
use crate::store::entries::{Kind, Place, Use};

const SAME: CommandError = CommandError::Other("ERR source and destination objects are the same");

pub(crate) fn del(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let removed = arguments.iter().filter(|key| call.delete(key)).count();
    call.integer(removed)
}

pub(crate) fn exists(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let found = arguments.iter().filter(|key| call.read(key).is_some()).count();
    call.integer(found)
}

pub(crate) fn peek(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let exists = call.peek(arguments[0]).is_some();
    call.integer(exists)
}

pub(crate) fn kind(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let place = call.read(arguments[0]);
    reply_with_type(call, place)
}

pub(crate) fn peek_type(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let place = call.peek(arguments[0]);
    reply_with_type(call, place)
}

fn reply_with_type(call: &mut Call<'_, '_>, place: Option<Place>) -> Done {
    let table = call.table();
    let name = place.map_or("none", |place| table.type_name(table.get(place)));
    call.status(name)
}

/// Copies the key `from` to the key `to` in `database`, and removes the source if `moves` is true. Returns
/// false if the source is missing, or if the destination exists and `replaces` is false.
fn copy_to(
    call: &mut Call<'_, '_>,
    from: &[u8],
    (database, to): (usize, &[u8]),
    replaces: bool,
    moves: bool,
) -> bool {
    if call.find(from).is_none() {
        return false;
    }
    let own = call.context.database;
    call.select(database);
    let may = replaces || call.find(to).is_none();
    if may {
        call.remove(to);
        call.notify(Classes::NEW, "new", to);
        call.select(own);
        let place = call.peek(from).expect("the source differs from the removed key");
        let content = call.table().content(place, moves);
        let is_rename = database == own;
        if moves {
            call.context.watches.touch(own, from);
            call.notify(Classes::GENERIC, if is_rename { "rename_from" } else { "move_from" }, from);
        }
        call.select(database);
        call.table().insert(to, content);
        if is_rename {
            call.changed(to, || Effect::Copied { key: super::copy(to), from: super::copy(from), moves });
        } else {
            call.context.watches.touch(database, to);
            call.effects.push(|| Mutation::import(own, super::copy(from), super::copy(to), moves));
        }
        let event = match (moves, is_rename) {
            (true, true) => "rename_to",
            (true, false) => "move_to",
            (false, _) => "copy_to",
        };
        call.notify(Classes::GENERIC, event, to);
    }
    call.select(own);
    may
}

fn renamed(call: &mut Call<'_, '_>, from: &[u8], to: &[u8], replaces: bool) -> Result<bool, CommandError> {
    call.find(from).ok_or(CommandError::Other("ERR no such key"))?;
    Ok(from != to && copy_to(call, from, (call.context.database, to), replaces, true))
}

pub(crate) fn rename(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    renamed(call, arguments[0], arguments[1], true).and_then(|_| call.status("OK"))
}

pub(crate) fn renamenx(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    renamed(call, arguments[0], arguments[1], false).and_then(|done| call.integer(done))
}

pub(crate) fn move_key(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, to) = (arguments[0], database(call, number(arguments[1])?)?);
    if to == call.context.database {
        return Err(SAME);
    }
    let done = copy_to(call, key, (to, key), false, true);
    call.integer(done)
}

pub(crate) fn copy(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let mut to = (call.context.database, arguments[1]);
    let mut replaces = false;
    let mut options = arguments[2..].iter();
    while let Some(option) = options.next() {
        match &*option.to_ascii_lowercase() {
            b"replace" => replaces = true,
            b"db" => to.0 = database(call, number(options.next().ok_or(CommandError::Syntax)?)?)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    if to == (call.context.database, arguments[0]) {
        return Err(SAME);
    }
    let done = call.read(arguments[0]).is_some() && copy_to(call, arguments[0], to, replaces, false);
    call.integer(done)
}

pub(crate) fn object(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let what = arguments[0].to_ascii_lowercase();
    if !matches!(&*what, b"encoding" | b"refcount" | b"idletime" | b"freq") {
        return help(call, "OBJECT", arguments[0]);
    }
    let [_, key] = arguments else { return Err(CommandError::Count(format!("object|{}", shown(&what)))) };
    let found = call.peek(key);
    call.out().looked_up(found.is_some());
    let Some(place) = found else { return call.text(None) };
    let table = call.table();
    let (now, entry) = (table.now, table.get(place));
    let idleness = u64::from(now.idleness(entry.accessed()));
    // Report the name of the Redis encoding that corresponds to this value's type and size.
    let encoding = match entry.kind() {
        Kind::Collection => match table.collection(entry).map(|view| (view.kind, view.has_index())) {
            Some((Type::Set, true)) => "hashtable",
            Some((Type::SortedSet, true)) => "skiplist",
            Some((Type::List, _)) => "quicklist",
            Some((Type::Stream, _)) => "stream",
            _ => "listpack",
        },
        Kind::PackedHash => "listpack",
        Kind::LargeHash => "hashtable",
        Kind::String if entry.value().len() > 44 => "raw",
        Kind::String => integer(entry.value()).map_or("embstr", |_| "int"),
    };
    match (&*what, now) {
        (b"encoding", _) => call.text(Some(encoding.as_bytes())),
        (b"refcount", _) => call.integer(1),
        (b"idletime", Use::At(_)) => call.integer(idleness * 256 / 1000),
        (b"freq", Use::Counted { .. }) => call.integer(u64::from(u8::MAX) - idleness),
        _ => Err(CommandError::Other("ERR FREQ needs a maxmemory-policy with LFU, and IDLETIME one without")),
    }
}

pub(crate) fn memory(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    match arguments {
        [what, ..] if !what.eq_ignore_ascii_case(b"usage") => {
            return help(call, "MEMORY", what);
        }
        [_] => return Err(CommandError::Count("memory|usage".to_owned())),
        [_, _] => {}
        [_, _, option, samples] if option.eq_ignore_ascii_case(b"samples") => _ = number(samples)?,
        _ => return Err(CommandError::Syntax),
    }
    match call.peek(arguments[1]).map(|place| call.table().bytes_of(place)) {
        Some(bytes) => call.integer(bytes),
        None => call.text(None),
    }
}

/// Handles `HELP`, and rejects any other subcommand.
fn help(call: &mut Call<'_, '_>, name: &'static str, what: &[u8]) -> Done {
    let help = table::help(name.as_bytes()).filter(|_| what.eq_ignore_ascii_case(b"help"));
    help.map(|help| help.write(call.out().out)).ok_or_else(|| CommandError::Subcommand(shown(what), name))
}
