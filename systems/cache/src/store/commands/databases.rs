//! Commands that take no key, such as `SCAN`, `DBSIZE` and `FLUSHALL`.
//!
//! `SCAN` returns whole parts of the hash table, and its cursor is the number of the next part. A key never
//! changes its part, so a key that exists from the first call to the last is returned exactly once.
//!
//! Each process has its own hash seed, so a cursor is meaningless after a failover. In an unsharded cluster,
//! the cursor therefore identifies the seed too, and a new primary restarts the scan. Keys may then repeat,
//! but none is missed.

use std::hash::BuildHasher as _;

use super::{Call, Done};
use crate::command::options::{self, Scan};
use crate::command::{CommandError, integer};
use crate::effect::{Effect, Journal as _};
use crate::mutation::Mutation;
use crate::store::entries::Entry;
use crate::store::{DATABASES, Millis, UNSHARDED_PARTS};
use crate::{pattern, reply, request};

pub(crate) const ONLY_DATABASE_0: &str = "ERR a database other than 0 is not allowed in cluster mode";

/// Returns the maximum number of expired keys that one `DBSIZE` or `RANDOMKEY` removes. The commands treat
/// any further expired keys as live. An unsharded cluster needs the limit, because removing millions of keys
/// would stall the primary and cause a failover.
fn max_removals(call: &Call<'_, '_>) -> usize {
    if call.store.is_unsharded { 10_000 } else { usize::MAX }
}

/// Validates a database number.
pub(super) fn database(call: &Call<'_, '_>, number: i64) -> Result<usize, CommandError> {
    if number != 0 && call.longest == request::MAX_CLUSTER_STRING_SIZE && !call.store.is_unsharded {
        return Err(CommandError::Other(ONLY_DATABASE_0));
    }
    usize::try_from(number)
        .ok()
        .filter(|number| *number < DATABASES)
        .ok_or(CommandError::Other("ERR DB index is out of range"))
}

pub(crate) fn ping(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    match arguments {
        [] => call.status("PONG"),
        [text] => call.text(Some(text)),
        _ => Err(CommandError::Count("ping".to_owned())),
    }
}

#[expect(clippy::unnecessary_wraps, reason = "all commands have this type")]
pub(crate) fn time(call: &mut Call<'_, '_>, _: &[&[u8]]) -> Done {
    let now = call.context.now.0;
    reply::strings(call.out().out, &[now / 1000, now % 1000 * 1000].map(|number| number.to_string()));
    Ok(())
}

pub(crate) fn dbsize(call: &mut Call<'_, '_>, _: &[&[u8]]) -> Done {
    let max_keys = max_removals(call);
    // Switch the mutation log back to database 0 during the expiry. `expire_noting` removes keys from all
    // databases, and expects the log to start there.
    call.effects.leave(call.context.database);
    call.store.expire_noting(call.context.now, max_keys, &mut call.effects);
    call.effects.enter(call.context.database);
    let keys = call.table().len();
    call.integer(keys)
}

pub(crate) fn flushdb(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    match arguments {
        [] => {}
        [how] if how.eq_ignore_ascii_case(b"sync") || how.eq_ignore_ascii_case(b"async") => {}
        _ => return Err(CommandError::Syntax),
    }
    call.table().clear();
    call.effects.note(|| Effect::Cleared);
    call.status("OK")
}

pub(crate) fn flushall(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    flushdb(call, arguments)?;
    let own = call.context.database;
    for database in (0..=call.store.others.len()).filter(|database| *database != own) {
        call.select(database);
        call.table().clear();
        call.effects.note(|| Effect::Cleared);
    }
    call.select(own);
    call.store.others.clear();
    Ok(())
}

pub(crate) fn swapdb(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let one = integer(arguments[0]).ok_or(CommandError::Other("ERR invalid first DB index"))?;
    let other = integer(arguments[1]).ok_or(CommandError::Other("ERR invalid second DB index"))?;
    let both @ [one, other] = [database(call, one)?, database(call, other)?];
    if one != other {
        call.store.swap_databases(one, other);
        call.effects.push(|| Mutation::swap(one, other));
        let now = call.context.now;
        let store = &*call.store;
        let exists = |key: &[u8]| {
            both.iter()
                .filter_map(|database| store.tables().nth(*database))
                .any(|table| table.find(key).is_some_and(|place| !table.get(place).has_expired(now)))
        };
        call.context.watches.touch_where(|database, key| both.contains(&database) && exists(key));
    }
    call.status("OK")
}

pub(crate) fn randomkey(call: &mut Call<'_, '_>, _: &[&[u8]]) -> Done {
    let mut removals_left = max_removals(call);
    loop {
        let number = call.store.eviction.number();
        let key = call.table().random(number, false).map(|place| call.entry(place).key().to_vec());
        if removals_left == 0 || key.as_ref().is_none_or(|key| call.peek(key).is_some()) {
            return call.text(key.as_deref());
        }
        removals_left -= 1;
    }
}

#[expect(clippy::unnecessary_wraps, reason = "all commands have this type")]
pub(crate) fn keys(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let now = call.context.now;
    let mut found = KeyList::default();
    let entries = call.table().iter().filter(|entry| pattern::matches(arguments[0], entry.key()));
    entries.for_each(|entry| found.add(entry, now));
    found.reply(call);
    Ok(())
}

pub(crate) fn scan(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let mut part = options::cursor(arguments[0])?;
    let Scan { pattern, count, kind } = options::of_scan(&arguments[1..], true)?;
    let mut base = 0;
    if call.store.is_unsharded {
        // Embed 21 bits that identify the hash seed in the cursor, and restart the scan if the cursor came
        // from a different seed. The cursor stays below 2^31, because some clients store it in a small
        // integer.
        let seed_id = usize::try_from(call.store.hasher().hash_one(1) >> 43).unwrap_or(0);
        base = seed_id * UNSHARDED_PARTS;
        part = if part / UNSHARDED_PARTS == seed_id { part - base } else { 0 };
    }

    let now = call.context.now;
    let table = &*call.table();
    let mut found = KeyList::default();
    let mut seen = 0;
    while seen < count
        && let Some(entries) = table.entries_of(part)
    {
        for entry in entries {
            seen += 1;
            let has_type =
                kind.is_none_or(|kind| kind.eq_ignore_ascii_case(table.type_name(entry).as_bytes()));
            if has_type && pattern::matches(pattern, entry.key()) {
                found.add(entry, now);
            }
        }
        part += 1;
    }
    let cursor = if table.entries_of(part).is_some() { base + part } else { 0 };
    reply::cursor(call.out().out, cursor);
    found.reply(call);
    Ok(())
}

/// The keys that `KEYS` or `SCAN` has found. There may be millions, so they are encoded into one buffer
/// instead of being allocated separately.
#[derive(Default)]
struct KeyList {
    count: usize,
    encoded: Vec<u8>,
    expired: Vec<Vec<u8>>,
}

impl KeyList {
    fn add(&mut self, entry: Entry<'_>, now: Millis) {
        if entry.has_expired(now) {
            self.expired.push(entry.key().to_vec());
        } else {
            self.count += 1;
            reply::text(&mut self.encoded, entry.key());
        }
    }

    fn reply(self, call: &mut Call<'_, '_>) {
        // Remove the expired keys, which `peek` does as a side effect. Otherwise, they could reappear after a
        // failover to a replica whose clock is behind.
        for key in &self.expired {
            call.peek(key);
        }
        reply::list(call.out().out, self.count);
        call.out().out.extend_from_slice(&self.encoded);
    }
}
