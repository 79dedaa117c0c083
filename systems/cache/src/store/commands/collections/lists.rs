//! Commands for lists, except for the [pops](super::pops).

use std::ops::Range;

use super::pops::End;
use super::{at_least, is, positions};
use crate::command::{CommandError, number};
use crate::mutation::{Edit, Mutation, Strings};
use crate::reply::{self, Sink as _};
use crate::store::collections::{Type, View};
use crate::store::commands::{Call, Done, copy};

/// Adds elements at one end of a list, one after the other. Returns the new length.
pub(super) fn push(
    call: &mut Call<'_, '_>,
    key: &[u8],
    elements: &[&[u8]],
    end: End,
) -> Result<usize, CommandError> {
    let target = call.target(key, Type::List)?;
    let len = call.view(target)?.0.len();
    match end {
        End::Front => call.splice(target, 0..0, elements.iter().rev().copied(), "lpush"),
        End::Back => call.splice(target, len..len, elements.iter().copied(), "rpush"),
    }
    Ok(len + elements.len())
}

pub(crate) fn lpush(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    push(call, arguments[0], &arguments[1..], End::Front).and_then(|len| call.integer(len))
}

pub(crate) fn rpush(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    push(call, arguments[0], &arguments[1..], End::Back).and_then(|len| call.integer(len))
}

pub(crate) fn lpushx(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    if call.peek(arguments[0]).is_some() { lpush(call, arguments) } else { call.integer(0) }
}

pub(crate) fn rpushx(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    if call.peek(arguments[0]).is_some() { rpush(call, arguments) } else { call.integer(0) }
}

pub(crate) fn llen(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.reply_with_length(arguments[0], Type::List)
}

/// Returns the range that contains only the element at `index`. The range is empty if there is no such
/// element.
fn single(index: &[u8], len: usize) -> Result<Range<usize>, CommandError> {
    number(index).map(|index| positions(index, index, len))
}

pub(crate) fn lindex(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (list, out) = call.collection(arguments[0], Type::List)?;
    let range = if list.len() > 0 { single(arguments[1], list.len())? } else { 0..0 };
    out.text_or_nil(list.members(range).next());
    Ok(())
}

pub(crate) fn lrange(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (first, last) = (number(arguments[1])?, number(arguments[2])?);
    let (list, out) = call.collection(arguments[0], Type::List)?;
    let range = positions(first, last, list.len());
    reply::list(out.out, range.len());
    list.members(range).for_each(|element| reply::text(out.out, element));
    Ok(())
}

pub(crate) fn lset(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let target = call.target(arguments[0], Type::List)?;
    target.place.ok_or(CommandError::Other("ERR no such key"))?;
    let range = single(arguments[1], call.view(target)?.0.len())?;
    if range.is_empty() {
        return Err(CommandError::Other("ERR index out of range"));
    }
    call.splice(target, range, [arguments[2]].into_iter(), "lset");
    call.status("OK")
}

pub(crate) fn linsert(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let is_after = is(arguments[1], "after");
    if !is_after && !is(arguments[1], "before") {
        return Err(CommandError::Syntax);
    }
    let target = call.target(arguments[0], Type::List)?;
    let (list, _) = call.view(target)?;
    let len = list.len();
    let Some(pivot) = list.members(0..len).position(|element| element == arguments[2]) else {
        return call.integer(if len == 0 { 0 } else { -1 });
    };
    let index = pivot + usize::from(is_after);
    call.splice(target, index..index, [arguments[3]].into_iter(), "linsert");
    call.integer(len + 1)
}

pub(crate) fn ltrim(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (first, last) = (number(arguments[1])?, number(arguments[2])?);
    let target = call.target(arguments[0], Type::List)?;
    let len = call.view(target)?.0.len();
    if len > 0 {
        let kept = positions(first, last, len);
        call.edit(target, |list| {
            list.splice(kept.end..len, [].into_iter());
            list.splice(0..kept.start, [].into_iter());
        });
        // Log the removal of the list's tail directly, and use `commit` only for its head. Replicas need both
        // edits, but subscribers must get only one event.
        if let Some(mutations) = &mut call.effects.0 {
            mutations.push(Mutation::collection(target.key, Edit::Splice(kept.end..len, Strings::default())));
        }
        call.commit(target, "ltrim", || Edit::Splice(0..kept.start, Strings::default()));
    }
    call.status("OK")
}

/// Iterates over the positions of `element` among the first `limit` elements from one end.
fn occurrences<'a>(
    list: View<'a>,
    element: &'a [u8],
    from: End,
    limit: usize,
) -> impl Iterator<Item = usize> {
    let len = list.len();
    let mut elements = list.members(0..len);
    (0..len.min(limit)).filter_map(move |distance| match from {
        End::Front => (elements.next()? == element).then_some(distance),
        End::Back => (elements.next_back()? == element).then_some(len - 1 - distance),
    })
}

/// Splits a signed count into its magnitude and the end of the list to search from. A negative count searches
/// from the back.
fn directed(count: i64) -> (usize, End) {
    let magnitude = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    (magnitude, if count < 0 { End::Back } else { End::Front })
}

/// Converts a limit of 0, which means unlimited, to `usize::MAX`.
fn or_unlimited(limit: usize) -> usize {
    if limit == 0 { usize::MAX } else { limit }
}

pub(crate) fn lrem(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (count, from) = directed(number(arguments[1])?);
    let element = arguments[2];
    let target = call.target(arguments[0], Type::List)?;
    let mut found = occurrences(call.view(target)?.0, element, from, usize::MAX).take(or_unlimited(count));
    let first = found.next();
    let last = found.last().or(first);
    let Some((first, last)) = first.zip(last) else { return call.integer(0) };
    let range = first.min(last)..first.max(last) + 1;
    let removed = call.edit(target, |list| list.remove_equal(range.clone(), element));
    call.commit(target, "lrem", || Edit::RemoveEqual(range, copy(element)));
    call.integer(removed)
}

pub(crate) fn lpos(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    const ZERO_RANK: CommandError = CommandError::Other(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
         start from the end of the list",
    );
    let (mut rank, mut count, mut limit) = (1, None, 0);
    for option in arguments[2..].chunks(2) {
        match option {
            [name, value] if is(name, "rank") => rank = number(value)?,
            [name, value] if is(name, "count") => {
                count = Some(at_least(0, value, "ERR COUNT can't be negative")?);
            }
            [name, value] if is(name, "maxlen") => {
                limit = at_least(0, value, "ERR MAXLEN can't be negative")?;
            }
            _ => return Err(CommandError::Syntax),
        }
        if rank == 0 {
            return Err(ZERO_RANK);
        }
    }
    let (rank, from) = directed(rank);
    let (list, out) = call.collection(arguments[0], Type::List)?;
    let found = occurrences(list, arguments[1], from, or_unlimited(limit)).skip(rank - 1);
    let found: Vec<usize> = found.take(or_unlimited(count.unwrap_or(1))).collect();
    match count {
        Some(_) => reply::list(out.out, found.len()),
        None if found.is_empty() => out.nil(),
        None => {}
    }
    found.into_iter().try_for_each(|position| call.integer(position))
}
