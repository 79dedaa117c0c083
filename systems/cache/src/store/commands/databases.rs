//! Commands without a key.
//!
//! `SCAN` returns whole parts of the hash table, and its cursor is the number of the next part. A key never changes its
//! part, so one that exists from the first call to the last is returned exactly once.

use std::mem;

use super::{Call, Done};
use crate::command::options::{self, Scan};
use crate::command::{Refused, integer};
use crate::effect::{Effect, Journal as _};
use crate::store::DATABASES;
use crate::{pattern, reply, request};

/// The database with this number.
pub(super) fn database(call: &Call<'_, '_>, number: i64) -> Result<usize, Refused> {
    if number != 0 && call.longest == request::LONGEST_IN_CLUSTER {
        return Err(Refused::Other("ERR a database other than 0 is not allowed in cluster mode"));
    }
    usize::try_from(number)
        .ok()
        .filter(|number| *number < DATABASES)
        .ok_or(Refused::Other("ERR DB index is out of range"))
}

pub(crate) fn ping(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    match arguments {
        [] => call.status("PONG"),
        [text] => call.text(Some(text)),
        _ => Err(Refused::Count("ping".to_owned())),
    }
}

#[expect(clippy::unnecessary_wraps, reason = "all commands have this type")]
pub(crate) fn time(call: &mut Call<'_, '_>, _: &[&[u8]]) -> Done {
    let now = call.context.now.0;
    reply::texts(call.out().out, &[now / 1000, now % 1000 * 1000].map(|number| number.to_string()));
    Ok(())
}

pub(crate) fn dbsize(call: &mut Call<'_, '_>, _: &[&[u8]]) -> Done {
    call.store.expire_noting(call.context.now, usize::MAX, &mut call.effects);
    let keys = call.table().len();
    call.integer(keys)
}

pub(crate) fn flushdb(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    match arguments {
        [] => {}
        [how] if how.eq_ignore_ascii_case(b"sync") || how.eq_ignore_ascii_case(b"async") => {}
        _ => return Err(Refused::Syntax),
    }
    call.table().clear();
    call.effects.note(|| Effect::Cleared);
    call.status("OK")
}

pub(crate) fn flushall(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    flushdb(call, arguments)?;
    call.store.keys.clear();
    call.store.others.clear();
    Ok(())
}

pub(crate) fn swapdb(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let one = integer(arguments[0]).ok_or(Refused::Other("ERR invalid first DB index"))?;
    let other = integer(arguments[1]).ok_or(Refused::Other("ERR invalid second DB index"))?;
    let both @ [one, other] = [database(call, one)?, database(call, other)?];
    if one != other {
        let (now, empty) = (call.context.now, call.store.keys.empty());
        let [first, second] =
            both.map(|database| mem::replace(call.store.table_mut(database), empty.clone()));
        let exists = |key: &[u8]| {
            [&first, &second]
                .iter()
                .any(|table| table.find(key).is_some_and(|place| !table.get(place).has_expired(now)))
        };
        call.context.watches.touch_where(|database, key| both.contains(&database) && exists(key));
        *call.store.table_mut(one) = second;
        *call.store.table_mut(other) = first;
        // There are no replicas, and for clients that keep values it is the same.
        call.effects.note(|| Effect::Cleared);
    }
    call.status("OK")
}

pub(crate) fn randomkey(call: &mut Call<'_, '_>, _: &[&[u8]]) -> Done {
    loop {
        let number = call.store.eviction.number();
        let key = call.table().random(number, false).map(|place| call.entry(place).key().to_vec());
        if key.as_ref().is_none_or(|key| call.peek(key).is_some()) {
            return call.text(key.as_deref());
        }
    }
}

pub(crate) fn keys(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let keys = of_parts(call, &mut 0, usize::MAX, |key, _| pattern::matches(arguments[0], key));
    reply::list(call.out().out, keys.len());
    keys.iter().try_for_each(|key| call.text(Some(key)))
}

pub(crate) fn scan(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (mut cursor, Scan { pattern, count, kind }) =
        (options::cursor(arguments[0])?, options::of_scan(&arguments[1..], true)?);
    let keys = of_parts(call, &mut cursor, count, |key, type_name| {
        kind.is_none_or(|kind| kind.eq_ignore_ascii_case(type_name.as_bytes()))
            && pattern::matches(pattern, key)
    });
    reply::cursor(call.out().out, cursor);
    reply::texts(call.out().out, &keys);
    Ok(())
}

/// The wanted keys of the parts from `cursor` on, until at least `count` keys were looked at. After the last part, the
/// cursor is 0.
fn of_parts(
    call: &mut Call<'_, '_>,
    cursor: &mut usize,
    count: usize,
    is_wanted: impl Fn(&[u8], &str) -> bool,
) -> Vec<Vec<u8>> {
    let (table, mut keys, mut seen) = (&*call.table(), Vec::new(), 0);
    while let Some(entries) = table.entries_of(*cursor).filter(|_| seen < count) {
        keys.extend(
            entries
                .inspect(|_| seen += 1)
                .filter(|entry| is_wanted(entry.key(), table.type_name(*entry)))
                .map(|entry| entry.key().to_vec()),
        );
        *cursor += 1;
    }
    if table.entries_of(*cursor).is_none() {
        *cursor = 0;
    }
    // An expired key is removed, or it could return on a replica whose clock is behind.
    keys.retain(|key| call.peek(key).is_some());
    keys
}
