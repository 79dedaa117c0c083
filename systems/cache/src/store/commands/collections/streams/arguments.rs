//! Parses the IDs and the options of stream commands.

use std::ops::RangeInclusive;

use crate::command::{CommandError, integer, number};
use crate::store::Millis;
use crate::store::collections::{StreamId, View};
use crate::store::commands::collections::is;

const INVALID_ID: CommandError =
    CommandError::Other("ERR Invalid stream ID specified as stream command argument");

/// Approximate trimming removes only whole batches of up to this many entries, as Redis does by default.
const BATCH_ENTRIES: usize = 100;
/// The size in bytes at which a trimming batch ends early, so that a stream of large entries stays close to
/// its `MAXLEN` or `MINID` threshold.
const BATCH_BYTES: usize = 8 << 10;
/// The maximum number of entries that approximate trimming removes without a `LIMIT`.
const DEFAULT_LIMIT: usize = 100 * BATCH_ENTRIES;

fn id_part(text: &[u8]) -> Result<u64, CommandError> {
    str::from_utf8(text.trim_ascii_start()).ok().and_then(|text| text.parse().ok()).ok_or(INVALID_ID)
}

/// Parses an ID such as `5-1`. An ID such as `5` gets the default sequence number.
pub(super) fn parse_id(text: &[u8], default_sequence: u64) -> Result<StreamId, CommandError> {
    Ok(match text.iter().position(|byte| *byte == b'-') {
        Some(dash) => StreamId::new(id_part(&text[..dash])?, id_part(&text[dash + 1..])?),
        None => StreamId::new(id_part(text)?, default_sequence),
    })
}

/// Parses the bounds of `XRANGE`, and makes them inclusive.
pub(super) fn parse_bounds(start: &[u8], end: &[u8]) -> Result<(StreamId, StreamId), CommandError> {
    let inclusive = |text: &[u8], default_sequence| match text {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => parse_id(text, default_sequence),
    };
    let first = match start.strip_prefix(b"(") {
        Some(id) => parse_id(id, 0)?
            .successor()
            .ok_or(CommandError::Other("ERR invalid start ID for the interval"))?,
        None => inclusive(start, 0)?,
    };
    let last = match end.strip_prefix(b"(") {
        Some(id) => parse_id(id, u64::MAX)?
            .predecessor()
            .ok_or(CommandError::Other("ERR invalid end ID for the interval"))?,
        None => inclusive(end, u64::MAX)?,
    };
    Ok((first, last))
}

/// Parses the ID argument of `XADD` into the IDs that it allows. For example, `5-*` allows every ID with the
/// time 5.
fn allowed_ids(text: &[u8], now: Millis) -> Result<RangeInclusive<StreamId>, CommandError> {
    if text == b"*" {
        return Ok(StreamId::new(now.0, 0)..=StreamId::MAX);
    }
    match text.strip_suffix(b"-*") {
        Some(time) => id_part(time).map(|millis| StreamId::new(millis, 0)..=StreamId::new(millis, u64::MAX)),
        None => parse_id(text, 0).map(|id| id..=id),
    }
}

/// Parses the argument of `COUNT`. A negative count means 0.
pub(super) fn parse_count(text: &[u8]) -> Result<usize, CommandError> {
    Ok(usize::try_from(number(text)?).unwrap_or(0))
}

fn non_negative(text: &[u8], error: &'static str) -> Result<usize, CommandError> {
    usize::try_from(number(text)?).map_err(|_| CommandError::Other(error))
}

/// Checks the options of `XREAD`. Returns the maximum number of entries per stream.
pub(super) fn parse_read_options(options: &[[&[u8]; 2]]) -> Result<usize, CommandError> {
    let mut count = 0;
    for [name, value] in options {
        match &*name.to_ascii_lowercase() {
            b"count" => count = parse_count(value)?,
            b"block" => match integer(value) {
                Some(0..) => {}
                Some(_) => return Err(CommandError::Timeout),
                None => return Err(CommandError::Other("ERR timeout is not an integer or out of range")),
            },
            b"group" => {
                return Err(CommandError::Other(
                    "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.",
                ));
            }
            b"noack" => {
                return Err(CommandError::Other(
                    "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.",
                ));
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(if count == 0 { usize::MAX } else { count })
}

/// The arguments of `XADD` after the key.
pub(super) struct Addition<'a> {
    pub(super) may_create: bool,
    pub(super) trim: Trim,
    /// The entry gets the lowest of these IDs that is above the stream's last ID.
    pub(super) ids: RangeInclusive<StreamId>,
    pub(super) fields: &'a [&'a [u8]],
}

impl<'a> Addition<'a> {
    pub(super) fn parse(arguments: &'a [&'a [u8]], now: Millis) -> Result<Addition<'a>, CommandError> {
        let mut may_create = true;
        let mut trim = Trim::default();
        let mut rest = trim.parse_options(arguments)?;
        while rest.first().is_some_and(|word| is(word, "nomkstream")) {
            may_create = false;
            rest = trim.parse_options(&rest[1..])?;
        }
        let ids = rest.split_off_first().map(|id| allowed_ids(id, now)).transpose()?;
        trim.validate(false)?;
        match ids {
            Some(ids) if !rest.is_empty() && rest.len().is_multiple_of(2) => {
                Ok(Addition { may_create, trim, ids, fields: rest })
            }
            _ => Err(CommandError::Count("xadd".to_owned())),
        }
    }
}

#[derive(Clone, Copy)]
enum Threshold {
    MaxLen(usize),
    MinId(StreamId),
}

/// The trimming options of `XADD` and `XTRIM`.
#[derive(Default)]
pub(super) struct Trim {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<usize>,
}

impl Trim {
    /// Parses the arguments of `XTRIM` after the key.
    pub(super) fn parse(arguments: &[&[u8]]) -> Result<Trim, CommandError> {
        let mut trim = Trim::default();
        if !trim.parse_options(arguments)?.is_empty() {
            return Err(CommandError::Syntax);
        }
        trim.validate(true)?;
        Ok(trim)
    }

    /// Parses the trimming options at the start of `words`. Returns the remaining words.
    fn parse_options<'a>(&mut self, mut words: &'a [&'a [u8]]) -> Result<&'a [&'a [u8]], CommandError> {
        while let [name, value, rest @ ..] = words {
            if is(name, "limit") {
                self.limit = Some(non_negative(value, "ERR The LIMIT argument must be >= 0.")?);
                words = rest;
                continue;
            }
            if !is(name, "maxlen") && !is(name, "minid") {
                break;
            }
            if self.threshold.is_some() {
                return Err(CommandError::Other(
                    "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
                ));
            }
            self.is_approximate = is(value, "~");
            let has_operator = (self.is_approximate || is(value, "=")) && !rest.is_empty();
            let value = if has_operator { rest[0] } else { *value };
            self.threshold = Some(if is(name, "maxlen") {
                Threshold::MaxLen(non_negative(value, "ERR The MAXLEN argument must be >= 0.")?)
            } else {
                Threshold::MinId(parse_id(value, 0)?)
            });
            words = &rest[usize::from(has_operator)..];
        }
        Ok(words)
    }

    fn validate(&self, needs_threshold: bool) -> Result<(), CommandError> {
        let error = match (self.threshold, self.limit) {
            (None, Some(1..)) => {
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
            }
            (None, _) if needs_threshold => "ERR syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "ERR syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        };
        Err(CommandError::Other(error))
    }

    /// Returns the number of entries to remove from the start of a stream.
    pub(super) fn count(&self, stream: View<'_>) -> usize {
        let excess = match self.threshold {
            None => 0,
            Some(Threshold::MaxLen(len)) => stream.entry_count().saturating_sub(len),
            Some(Threshold::MinId(id)) => stream.between(id, StreamId::MAX).start,
        };
        if !self.is_approximate {
            return excess;
        }
        let allowed = match self.limit.unwrap_or(DEFAULT_LIMIT) {
            0 => excess,
            limit => excess.min(limit),
        };

        // Approximate trimming removes only whole batches, so round `allowed` down to a batch boundary.
        let mut batch_end = 0;
        let mut bytes = 0;
        for (count, (_, fields)) in (1..).zip(stream.entries(0..allowed)) {
            bytes += fields.len();
            if count == batch_end + BATCH_ENTRIES || bytes >= BATCH_BYTES || count == stream.entry_count() {
                batch_end = count;
                bytes = 0;
            }
        }
        batch_end
    }
}
