//! Commands for strings.

use super::{Call, Done, copy, expiry, pairs};
use crate::command::options::{self, Clock};
use crate::command::{CommandError, Condition, Expires, Unit, number};
use crate::effect::Effect;
use crate::events::Classes;
use crate::reply::{self, Sink as _};

const TOO_LONG: CommandError =
    CommandError::Other("ERR string exceeds maximum allowed size (proto-max-bulk-len)");

/// Stores a string as `SET` does, and records the keyspace events for the write.
#[inline]
fn set_value(call: &mut Call<'_, '_>, key: &[u8], value: &[u8], expires: Expires) {
    call.put(key, value, expires);
    call.notify(Classes::STRING, "set", key);
    if let Expires::At(_) = expires {
        call.notify(Classes::GENERIC, "expire", key);
    }
}

pub(crate) fn get(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.string(Call::read, arguments[0]).map(|(value, out)| out.text_or_nil(value))
}

pub(crate) fn mget(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    reply::list(call.out().out, arguments.len());
    arguments.chunks(1).try_for_each(|key| get(call, key).or_else(|_| call.text(None)))
}

pub(crate) fn strlen(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let length = call.string(Call::read, arguments[0])?.0.map_or(0, <[u8]>::len);
    call.integer(length)
}

pub(crate) fn set(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, value) = (arguments[0], arguments[1]);
    if arguments.len() == 2 {
        set_value(call, key, value, Expires::Never);
        return call.status("OK");
    }
    let options = options::of_set(&arguments[2..])?;
    let expires = options.expires("set", call.context.now)?.unwrap_or(Expires::Never);
    let exists = call.find(key).is_some();
    let holds = match &options.condition {
        Condition::None => true,
        Condition::Absent => !exists,
        Condition::Present => exists,
        Condition::Equals(expected) => call.string(Call::find, key)?.0 == Some(expected),
    };
    match (options.get, holds) {
        (true, _) => get(call, arguments)?,
        (false, true) => call.status("OK")?,
        (false, false) => call.text(None)?,
    }
    if holds {
        set_value(call, key, value, expires);
    }
    Ok(())
}

pub(crate) fn setex(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    set_for(call, arguments, "setex", Unit::Seconds)
}

pub(crate) fn psetex(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    set_for(call, arguments, "psetex", Unit::Millis)
}

fn set_for(call: &mut Call<'_, '_>, arguments: &[&[u8]], name: &str, unit: Unit) -> Done {
    let at = Clock { name, unit, from: call.context.now }.positive(arguments[1])?;
    set_value(call, arguments[0], arguments[2], Expires::At(at));
    call.status("OK")
}

pub(crate) fn mset(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    for [key, value] in pairs("mset", arguments)? {
        set_value(call, key, value, Expires::Never);
    }
    call.status("OK")
}

pub(crate) fn msetnx(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let pairs = pairs("msetnx", arguments)?;
    let are_free = pairs.iter().all(|[key, _]| call.find(key).is_none());
    for [key, value] in pairs.iter().filter(|_| are_free) {
        set_value(call, key, value, Expires::Never);
    }
    call.integer(are_free)
}

pub(crate) fn getset(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    get(call, arguments).map(|()| set_value(call, arguments[0], arguments[1], Expires::Never))
}

pub(crate) fn getdel(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    get(call, arguments).map(|()| _ = call.delete(arguments[0]))
}

pub(crate) fn getex(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let key = arguments[0];
    let now = call.context.now;
    let options = options::of_getex(&arguments[1..])?;
    let (Some(value), out) = call.string(Call::read, key)? else { return call.text(None) };
    let expires = options.expires("getex", now)?;
    out.text_or_nil(Some(value));
    match expires {
        Some(Expires::At(at)) => expiry::set(call, key, at),
        Some(_) => _ = expiry::remove(call, key),
        None => {}
    }
    Ok(())
}

pub(crate) fn append(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, more) = (arguments[0], arguments[1]);
    let before = call.string(Call::find, key)?.0.map(<[u8]>::len);
    let length = before.unwrap_or(0) + more.len();
    match before {
        Some(_) if length > call.longest => return Err(TOO_LONG),
        Some(_) => call.apply(key, Effect::Append { key: copy(key), more: copy(more) }),
        None => call.put(key, more, Expires::Never),
    }
    call.notify(Classes::STRING, "append", key);
    call.integer(length)
}

pub(crate) fn getrange(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (first, last) = (number(arguments[1])?, number(arguments[2])?);
    let (value, out) = call.string(Call::read, arguments[0])?;
    let value = value.unwrap_or_default();
    let place = |index: i64| {
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        if index < 0 { value.len().saturating_sub(distance) } else { distance }
    };
    let range = value.get(place(first)..value.len().min(place(last).saturating_add(1)));
    reply::text(out.out, range.filter(|_| !(last < first && first < 0)).unwrap_or_default());
    Ok(())
}

pub(crate) fn setrange(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, bytes) = (arguments[0], arguments[2]);
    let offset =
        usize::try_from(number(arguments[1])?).or(Err(CommandError::Other("ERR offset is out of range")))?;
    let length = call.string(Call::find, key)?.0.map_or(0, <[u8]>::len);
    if bytes.is_empty() {
        return call.integer(length);
    }
    let end = offset.checked_add(bytes.len()).filter(|end| *end <= call.longest).ok_or(TOO_LONG)?;
    call.apply(key, Effect::Overwrite { key: copy(key), offset, bytes: copy(bytes) });
    call.notify(Classes::STRING, "setrange", key);
    call.integer(length.max(end))
}
