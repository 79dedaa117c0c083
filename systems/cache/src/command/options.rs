//! Parses command options, which are case-insensitive and may come in any order.

use std::time::Duration;

use bytes::Bytes;

use super::{CommandError, Condition, Expires, Unit, When, number};
use crate::store::Millis;

/// A parser for an expiry argument, which is a duration or a timestamp in the given unit. `name` is the
/// command's name, for error messages.
#[derive(Clone, Copy)]
pub(crate) struct Clock<'a> {
    pub(crate) name: &'a str,
    pub(crate) unit: Unit,
    /// The base time: now for a duration, or the Unix epoch for a timestamp.
    pub(crate) from: Millis,
}

impl Clock<'_> {
    /// Parses an expiry time that may be in the past, in which case the command removes the key.
    pub(crate) fn any(self, time: &[u8]) -> Result<Millis, CommandError> {
        let after = number(time)?.checked_mul(self.unit.in_millis());
        let at = after.and_then(|after| i64::try_from(self.from.0).ok()?.checked_add(after));
        let at = at.ok_or_else(|| CommandError::Time(self.name.to_owned()))?;
        Ok(Millis(at.try_into().unwrap_or(0)))
    }

    /// Parses a time that must be positive and in range.
    pub(crate) fn positive(self, time: &[u8]) -> Result<Millis, CommandError> {
        let time = number(time)?;
        let at = time.checked_mul(self.unit.in_millis()).filter(|time| *time > 0);
        let at =
            at.filter(|time| i64::try_from(self.from.0).is_ok_and(|from| from.checked_add(*time).is_some()));
        at.and_then(|time| self.from.0.checked_add_signed(time))
            .map(Millis)
            .ok_or_else(|| CommandError::Time(self.name.to_owned()))
    }
}

/// Parses the options of `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT`.
pub(crate) fn of_expire(options: &[&[u8]]) -> Result<When, CommandError> {
    let mut when = When::default();
    for option in options {
        match option.to_ascii_lowercase().as_slice() {
            b"nx" => when.has_none = true,
            b"xx" => when.has_one = true,
            b"gt" => when.later = true,
            b"lt" => when.earlier = true,
            _ => return Err(CommandError::Option(String::from_utf8_lossy(option).into_owned())),
        }
    }
    if when.has_none && (when.has_one || when.later || when.earlier) {
        return Err(CommandError::Exclusive("NX and XX, GT or LT"));
    }
    if when.later && when.earlier {
        return Err(CommandError::Exclusive("GT and LT"));
    }
    Ok(when)
}

/// The options of `SET` or `GETEX`.
pub(crate) struct Write<'a> {
    pub(crate) condition: Condition,
    pub(crate) get: bool,
    /// The expiry option and its argument. If the option is repeated, the last value wins.
    expiry: Option<(&'static str, &'a [u8])>,
}

impl Write<'_> {
    pub(crate) fn expires(&self, name: &str, now: Millis) -> Result<Option<Expires>, CommandError> {
        let Some((option, time)) = self.expiry else { return Ok(None) };
        let unit = if option.starts_with('e') { Unit::Seconds } else { Unit::Millis };
        let from = if option.ends_with("at") { Millis(0) } else { now };
        Ok(Some(match option {
            "keepttl" => Expires::Keep,
            "persist" => Expires::Never,
            _ => Expires::At(Clock { name, unit, from }.positive(time)?),
        }))
    }
}

pub(crate) fn of_set<'a>(options: &[&'a [u8]]) -> Result<Write<'a>, CommandError> {
    of_write(options, &["ex", "px", "exat", "pxat", "keepttl", "nx", "xx", "ifeq", "get"])
}

pub(crate) fn of_getex<'a>(options: &[&'a [u8]]) -> Result<Write<'a>, CommandError> {
    of_write(options, &["ex", "px", "exat", "pxat", "persist"])
}

fn of_write<'a>(options: &[&'a [u8]], known: &[&'static str]) -> Result<Write<'a>, CommandError> {
    let mut write = Write { condition: Condition::None, get: false, expiry: None };
    let mut options = options.iter();
    while let Some(option) = options.next() {
        let option = *known
            .iter()
            .find(|known| option.eq_ignore_ascii_case(known.as_bytes()))
            .ok_or(CommandError::Syntax)?;
        let mut argument = || options.next().copied().ok_or(CommandError::Syntax);
        let is_only = write.expiry.is_none_or(|(before, _)| before == option);
        match (option, &write.condition) {
            ("get", _) => write.get = true,
            ("nx", Condition::None | Condition::Absent) => write.condition = Condition::Absent,
            ("xx", Condition::None | Condition::Present) => write.condition = Condition::Present,
            ("ifeq", Condition::None) => {
                write.condition = Condition::Equals(Bytes::copy_from_slice(argument()?));
            }
            ("keepttl" | "persist", _) if is_only => write.expiry = Some((option, &[])),
            ("ex" | "px" | "exat" | "pxat", _) if is_only => write.expiry = Some((option, argument()?)),
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(write)
}

/// The options of `SCAN` and its variants, such as `HSCAN`.
pub(crate) struct Scan<'a> {
    pub(crate) pattern: &'a [u8],
    pub(crate) count: usize,
    pub(crate) kind: Option<&'a [u8]>,
}

pub(crate) fn cursor(text: &[u8]) -> Result<usize, CommandError> {
    str::from_utf8(text)
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or(CommandError::Other("ERR invalid cursor"))
}

pub(crate) fn of_scan<'a>(options: &[&'a [u8]], has_types: bool) -> Result<Scan<'a>, CommandError> {
    let mut scan = Scan { pattern: b"*", count: 10, kind: None };
    for pair in options.chunks(2) {
        match (&*pair[0].to_ascii_lowercase(), pair.get(1)) {
            (b"match", Some(pattern)) => scan.pattern = pattern,
            (b"type", Some(kind)) if has_types => scan.kind = Some(kind),
            (b"count", Some(count)) if let Ok(count @ 1..) = number(count)?.try_into() => scan.count = count,
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(scan)
}

/// Parses the timeout of a blocking command, in seconds. Zero means no limit.
pub(crate) fn timeout(text: &[u8]) -> Result<Duration, CommandError> {
    let seconds =
        crate::float::parse(text).ok_or(CommandError::Other("ERR timeout is not a float or out of range"))?;
    if seconds < 0.0 {
        return Err(CommandError::Timeout);
    }
    let timeout = Duration::try_from_secs_f64(seconds)
        .ok()
        .filter(|timeout| i64::try_from(timeout.as_millis()).is_ok());
    timeout.ok_or(CommandError::Other("ERR timeout is out of range"))
}

/// The arguments of `XREAD`. Routing, permission checks and execution all use this split, so they agree on
/// the keys.
pub(crate) struct StreamRead<'a, 'b> {
    /// The `[name, value]` options before the `STREAMS` keyword.
    pub(crate) options: &'a [[&'b [u8]; 2]],
    pub(crate) keys: &'a [&'b [u8]],
    pub(crate) ids: &'a [&'b [u8]],
}

impl<'a, 'b> StreamRead<'a, 'b> {
    /// Splits the arguments without validating them.
    pub(crate) fn split(arguments: &'a [&'b [u8]]) -> StreamRead<'a, 'b> {
        let (pairs, _) = arguments.as_chunks::<2>();
        let count = pairs.iter().take_while(|[name, _]| !name.eq_ignore_ascii_case(b"streams")).count();
        let streams = arguments.get(2 * count + 1..).unwrap_or_default();
        let (keys, ids) = streams.split_at(streams.len() / 2);
        StreamRead { options: &pairs[..count], keys, ids }
    }

    /// Returns the value of the last `BLOCK` option.
    pub(crate) fn block(&self) -> Option<&'b [u8]> {
        self.options.iter().rfind(|[name, _]| name.eq_ignore_ascii_case(b"block")).map(|[_, value]| *value)
    }
}
