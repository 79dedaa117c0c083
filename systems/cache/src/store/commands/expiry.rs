//! Commands for expiry times.

use super::{Call, Done, copy};
use crate::command::options::{self, Clock};
use crate::command::{Unit, When};
use crate::effect::Effect;
use crate::events::Classes;
use crate::store::Millis;

pub(crate) fn expire(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    change(call, arguments, Clock { name: "expire", unit: Unit::Seconds, from: call.context.now })
}

pub(crate) fn pexpire(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    change(call, arguments, Clock { name: "pexpire", unit: Unit::Millis, from: call.context.now })
}

pub(crate) fn expireat(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    change(call, arguments, Clock { name: "expireat", unit: Unit::Seconds, from: Millis(0) })
}

pub(crate) fn pexpireat(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    change(call, arguments, Clock { name: "pexpireat", unit: Unit::Millis, from: Millis(0) })
}

fn change(call: &mut Call<'_, '_>, arguments: &[&[u8]], clock: Clock<'_>) -> Done {
    let (when, at) = (options::of_expire(&arguments[2..])?, clock.any(arguments[1])?);
    let changes = call.find(arguments[0]).is_some_and(|place| allows(when, call.entry(place).expires(), at));
    if changes {
        set(call, arguments[0], at);
    }
    call.integer(changes)
}

/// True if `when` allows changing the expiry time from `expires` to `at`. `None` means that the key never
/// expires.
fn allows(when: When, expires: Option<Millis>, at: Millis) -> bool {
    !(when.has_none && expires.is_some()
        || when.has_one && expires.is_none()
        || when.later && expires.is_none_or(|before| at <= before)
        || when.earlier && expires.is_some_and(|before| at >= before))
}

/// Sets the expiry time of a key that exists. A time that has passed removes the key.
pub(super) fn set(call: &mut Call<'_, '_>, key: &[u8], at: Millis) {
    if at <= call.context.now {
        call.delete(key);
    } else {
        call.apply(key, Effect::Expires { key: copy(key), at: Some(at) });
        call.notify(Classes::GENERIC, "expire", key);
    }
}

/// Removes the expiry time of a key. Returns false if the key doesn't exist or has no expiry time.
pub(super) fn remove(call: &mut Call<'_, '_>, key: &[u8]) -> bool {
    let had = call.find(key).is_some_and(|place| call.entry(place).expires().is_some());
    if had {
        call.apply(key, Effect::Expires { key: copy(key), at: None });
        call.notify(Classes::GENERIC, "persist", key);
    }
    had
}

pub(crate) fn persist(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let had = remove(call, arguments[0]);
    call.integer(had)
}

pub(crate) fn ttl(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    reply_with_expiry(call, arguments[0], Unit::Seconds, call.context.now)
}

pub(crate) fn pttl(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    reply_with_expiry(call, arguments[0], Unit::Millis, call.context.now)
}

pub(crate) fn expiretime(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    reply_with_expiry(call, arguments[0], Unit::Seconds, Millis(0))
}

pub(crate) fn pexpiretime(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    reply_with_expiry(call, arguments[0], Unit::Millis, Millis(0))
}

fn reply_with_expiry(call: &mut Call<'_, '_>, key: &[u8], unit: Unit, from: Millis) -> Done {
    match (call.read(key).map(|place| call.entry(place).expires()), unit) {
        (None, _) => call.integer(-2),
        (Some(None), _) => call.integer(-1),
        (Some(Some(at)), Unit::Millis) => call.integer(at.0 - from.0),
        // Rounded to the nearest second, as in Redis.
        (Some(Some(at)), Unit::Seconds) => call.integer((at.0 - from.0).saturating_add(500) / 1000),
    }
}
