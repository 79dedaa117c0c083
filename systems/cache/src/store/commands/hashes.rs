//! Commands for hashes.

use std::collections::BTreeSet;

use super::numbers::{Float, NO_FLOAT, OVERFLOW};
use super::sampling::Sample;
use super::{Call, Done, WRONG_TYPE, copy, pairs};
use crate::command::options::{self, Scan};
use crate::command::{CommandError, integer, number};
use crate::effect::Effect;
use crate::events::Classes;
use crate::pattern;
use crate::reply::{self, Counted, Sink as _};
use crate::store::entries::Place;
use crate::store::fields::Fields;

impl<'b> Call<'_, 'b> {
    /// Looks up a hash with `find`, and returns its fields and the reply sink. A missing key has no fields.
    fn hash(
        &mut self,
        find: impl FnOnce(&mut Self, &[u8]) -> Option<Place>,
        key: &[u8],
    ) -> Result<(Fields<'_>, &mut Counted<'b>), CommandError> {
        let found = find(self, key);
        let (table, out) = self.both();
        Ok((found.map_or(Some(Fields::NONE), |place| table.fields(table.get(place))).ok_or(WRONG_TYPE)?, out))
    }

    /// Sets fields, and returns how many are new.
    fn set_fields(
        &mut self,
        key: &[u8],
        pairs: &[[&[u8]; 2]],
        event: &'static str,
    ) -> Result<usize, CommandError> {
        let packing = self.context.packing;
        let (old, _) = self.hash(Call::find, key)?;
        let free = packing.fields.saturating_sub(old.len());
        let new = || pairs.iter().map(|[field, _]| field).filter(|field| old.get(field).is_none());
        let is_large = matches!(old, Fields::Large(_))
            || pairs.as_flattened().iter().any(|text| text.len() > packing.length.min(u8::MAX.into()))
            || pairs.len() > free && new().collect::<BTreeSet<_>>().len() > free;
        self.notify_if_new(key);
        let had =
            self.change_fields(key, pairs.iter().map(|[field, value]| (*field, Some(*value))), is_large);
        self.notify(Classes::HASH, event, key);
        Ok(pairs.len() - had)
    }

    fn change_fields<'a>(
        &mut self,
        key: &[u8],
        changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
        is_large: bool,
    ) -> usize {
        let had = self.table().change_fields(key, changes.clone(), is_large);
        let fields = changes.map(|(field, value)| (copy(field), value.map(copy)));
        self.changed(key, || Effect::Fields { key: copy(key), fields: fields.collect(), is_large });
        had
    }
}

pub(crate) fn hset(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.set_fields(arguments[0], pairs("hset", &arguments[1..])?, "hset").and_then(|new| call.integer(new))
}

pub(crate) fn hmset(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.set_fields(arguments[0], pairs("hmset", &arguments[1..])?, "hset").and_then(|_| call.status("OK"))
}

pub(crate) fn hsetnx(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let is_free = call.hash(Call::find, arguments[0])?.0.get(arguments[1]).is_none();
    if is_free { hset(call, arguments) } else { call.integer(0) }
}

pub(crate) fn hdel(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (fields, _) = call.hash(Call::find, arguments[0])?;
    let changes = arguments[1..].iter().map(|field| (*field, None));
    let has_any = arguments[1..].iter().any(|field| fields.get(field).is_some());
    if !has_any {
        return call.integer(0);
    }
    let removed = call.change_fields(arguments[0], changes, false);
    call.notify(Classes::HASH, "hdel", arguments[0]);
    call.notify_if_gone(arguments[0]);
    call.integer(removed)
}

pub(crate) fn hincrby(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, field, by) = (arguments[0], arguments[1], number(arguments[2])?);
    let old = call.hash(Call::find, key)?.0.get(field).map_or(Some(0), integer);
    let sum = old
        .ok_or(CommandError::Other("ERR hash value is not an integer"))?
        .checked_add(by)
        .ok_or(OVERFLOW)?;
    call.set_fields(key, &[[field, sum.to_string().as_bytes()]], "hincrby")?;
    call.integer(sum)
}

pub(crate) fn hincrbyfloat(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, field, by) = (arguments[0], arguments[1], Float::parse(arguments[2]).ok_or(NO_FLOAT)?);
    if by.binary.is_infinite() {
        return Err(CommandError::Other("ERR value is NaN or Infinity"));
    }
    let old = Float::parse(call.hash(Call::find, key)?.0.get(field).unwrap_or(b"0"));
    let sum = old.ok_or(CommandError::Other("ERR hash value is not a float"))?.plus(by)?;
    call.set_fields(key, &[[field, sum.as_bytes()]], "hincrbyfloat")?;
    call.text(Some(sum.as_bytes()))
}

pub(crate) fn hget(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.hash(Call::read, arguments[0]).map(|(fields, out)| out.text_or_nil(fields.get(arguments[1])))
}

pub(crate) fn hmget(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (fields, out) = call.hash(Call::read, arguments[0])?;
    reply::list(out.out, arguments.len() - 1);
    arguments[1..].iter().for_each(|field| out.text_or_nil(fields.get(field)));
    Ok(())
}

pub(crate) fn hlen(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let count = call.hash(Call::read, arguments[0])?.0.len();
    call.integer(count)
}

pub(crate) fn hexists(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let exists = call.hash(Call::read, arguments[0])?.0.get(arguments[1]).is_some();
    call.integer(exists)
}

pub(crate) fn hstrlen(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let length = call.hash(Call::read, arguments[0])?.0.get(arguments[1]).map_or(0, <[u8]>::len);
    call.integer(length)
}

pub(crate) fn hgetall(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (fields, out) = call.hash(Call::read, arguments[0])?;
    out.map(fields.len());
    fields.iter().flat_map(<[_; 2]>::from).for_each(|text| reply::text(out.out, text));
    Ok(())
}

pub(crate) fn hkeys(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (fields, out) = call.hash(Call::read, arguments[0])?;
    reply::strings(out.out, &fields.iter().map(|(field, _)| field).collect::<Vec<_>>());
    Ok(())
}

pub(crate) fn hvals(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (fields, out) = call.hash(Call::read, arguments[0])?;
    reply::strings(out.out, &fields.iter().map(|(_, value)| value).collect::<Vec<_>>());
    Ok(())
}

/// Executes `HSCAN`. A large hash is scanned backwards. Removals only move fields to lower positions, so an
/// unvisited field can't move behind the cursor and be missed.
pub(crate) fn hscan(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let cursor = options::cursor(arguments[1])?;
    let (fields, out) = call.hash(Call::read, arguments[0])?;
    let Scan { pattern, count, .. } =
        options::of_scan(if fields.len() > 0 { &arguments[2..] } else { &[] }, false)?;
    let end = if cursor == 0 { fields.len() } else { cursor.min(fields.len()) };
    let range = if let Fields::Large(_) = fields { end.saturating_sub(count)..end } else { 0..fields.len() };
    reply::cursor(out.out, range.start);
    let found =
        range.filter_map(|index| fields.at(index)).filter(|(field, _)| pattern::matches(pattern, field));
    reply::strings(out.out, &found.flat_map(<[_; 2]>::from).collect::<Vec<_>>());
    Ok(())
}

/// Executes `HRANDFIELD`. With a negative count, a field may be returned more than once.
pub(crate) fn hrandfield(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let Some(count) = arguments.get(1) else {
        let sample = Sample::distinct(call, 1);
        let (fields, out) = call.hash(Call::read, arguments[0])?;
        out.text_or_nil(sample.positions(fields.len()).find_map(|index| Some(fields.at(index)?.0)));
        return Ok(());
    };
    let sample = Sample::parse(call, count)?;
    let with_values = match &arguments[2..] {
        [] => false,
        [option] if option.eq_ignore_ascii_case(b"withvalues") => true,
        _ => return Err(CommandError::Syntax),
    };
    let (fields, out) = call.hash(Call::read, arguments[0])?;
    let strings =
        |index| fields.at(index).into_iter().flat_map(<[_; 2]>::from).take(1 + usize::from(with_values));
    let size = |index| strings(index).map(<[u8]>::len).sum();
    let positions = sample.check_size(fields.len(), size)?.positions(fields.len());
    let is_nested = with_values && out.speaks_resp3;
    reply::list(out.out, if with_values && !is_nested { 2 * positions.len() } else { positions.len() });
    for index in positions {
        if is_nested {
            reply::list(out.out, 2);
        }
        strings(index).for_each(|text| reply::text(out.out, text));
    }
    Ok(())
}
