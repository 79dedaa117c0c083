//! Commands that take elements from one end of a list or a sorted set, including the blocking variants.

use super::{NOT_POSITIVE, Target, at_least, is, lists, write_null_array};
use crate::command::CommandError;
use crate::command::options::timeout;
use crate::command::table::BLOCKS;
use crate::float;
use crate::reply::{self, Sink as _};
use crate::store::collections::Type;
use crate::store::commands::{Call, Done};

/// An end of a collection. The front is the left end of a list, or the lowest score of a sorted set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Front,
    Back,
}

impl End {
    fn from_command(name: &str) -> End {
        if matches!(name, "lpop" | "blpop" | "zpopmin" | "bzpopmin") { End::Front } else { End::Back }
    }

    fn parse(word: &[u8], kind: Type) -> Result<End, CommandError> {
        let (front, back) = if kind == Type::List { ("left", "right") } else { ("min", "max") };
        match word {
            _ if is(word, front) => Ok(End::Front),
            _ if is(word, back) => Ok(End::Back),
            _ => Err(CommandError::Syntax),
        }
    }
}

fn popped_type(call: &Call<'_, '_>) -> Type {
    if call.spec.name.contains('z') { Type::SortedSet } else { Type::List }
}

/// The form in which popped elements are written. In a sorted set, each member is followed by its score.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// Only the elements, because the caller has written the header.
    Bare,
    /// A single array, such as `[a, 1, b, 2]`.
    Flat,
    /// An array of `[member, score]` pairs. For a list, this is the same as `Flat`.
    Nested,
}

/// Removes up to `count` elements from one end, and writes them to the reply.
fn pop(call: &mut Call<'_, '_>, target: Target<'_>, end: End, count: usize, shape: Shape) -> Done {
    let (view, out) = call.view(target)?;
    let has_scores = target.kind == Type::SortedSet;
    let count = count.min(view.len());
    let range = if end == End::Front { 0..count } else { view.len() - count..view.len() };
    match shape {
        Shape::Bare => {}
        Shape::Flat if has_scores => reply::list(out.out, 2 * count),
        Shape::Flat | Shape::Nested => reply::list(out.out, count),
    }
    let write = |(member, score)| {
        if has_scores && shape == Shape::Nested {
            reply::list(out.out, 2);
        }
        reply::text(out.out, member);
        if has_scores {
            float::write(out.out, score, out.speaks_resp3);
        }
    };
    let event = if end == End::Front {
        view.scored(range.clone()).for_each(write);
        if has_scores { "zpopmin" } else { "lpop" }
    } else {
        view.scored(range.clone()).rev().for_each(write);
        if has_scores { "zpopmax" } else { "rpop" }
    };
    if count > 0 {
        call.remove_range(target, range, event);
    }
    Ok(())
}

/// Executes `LPOP` or `RPOP`.
pub(crate) fn pop_list(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let end = End::from_command(call.spec.name);
    let count = match arguments {
        [_] => None,
        [_, count] => Some(at_least(0, count, NOT_POSITIVE)?),
        _ => return Err(CommandError::Count(call.spec.name.to_owned())),
    };
    let target = call.target(arguments[0], Type::List)?;
    match (target.place, count) {
        (Some(_), Some(count)) => return pop(call, target, end, count, Shape::Flat),
        (Some(_), None) => return pop(call, target, end, 1, Shape::Bare),
        (None, Some(_)) => write_null_array(call.out()),
        (None, None) => call.out().nil(),
    }
    Ok(())
}

/// Executes `ZPOPMIN` or `ZPOPMAX`.
pub(crate) fn pop_sorted(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (count, shape) = match arguments {
        [_] => (1, Shape::Flat),
        [_, count] if call.out().speaks_resp3 => (at_least(0, count, NOT_POSITIVE)?, Shape::Nested),
        [_, count] => (at_least(0, count, NOT_POSITIVE)?, Shape::Flat),
        _ => return Err(CommandError::Syntax),
    };
    let target = call.target(arguments[0], Type::SortedSet)?;
    pop(call, target, End::from_command(call.spec.name), count, shape)
}

/// Pops from the first key that exists, and replies with that key and the elements. Without a count, it pops
/// one element, which isn't wrapped in an array.
fn pop_first(call: &mut Call<'_, '_>, keys: &[&[u8]], kind: Type, end: End, count: Option<usize>) -> Done {
    for key in keys {
        let target = call.target(key, kind)?;
        if target.place.is_some() {
            reply::list(call.out().out, if kind == Type::SortedSet && count.is_none() { 3 } else { 2 });
            reply::text(call.out().out, key);
            return pop(call, target, end, count.unwrap_or(1), count.map_or(Shape::Bare, |_| Shape::Nested));
        }
    }
    write_null_array(call.out());
    Ok(())
}

/// Executes `BLPOP`, `BRPOP`, `BZPOPMIN` or `BZPOPMAX`.
pub(crate) fn blocking_pop(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (keys, seconds) = arguments.split_at(arguments.len() - 1);
    timeout(seconds[0])?;
    pop_first(call, keys, popped_type(call), End::from_command(call.spec.name), None)
}

/// Executes `LMPOP` or `ZMPOP`, or their blocking variants, which start with a timeout.
pub(crate) fn multi_pop(call: &mut Call<'_, '_>, mut arguments: &[&[u8]]) -> Done {
    let kind = popped_type(call);
    let seconds = if call.spec.has(BLOCKS) { arguments.split_off_first().copied() } else { None };
    let key_count = at_least(1, arguments[0], "ERR numkeys should be greater than 0")?;
    let Some((keys, [end, options @ ..])) = arguments[1..].split_at_checked(key_count) else {
        return Err(CommandError::Syntax);
    };
    let end = End::parse(end, kind)?;
    let count = match options {
        [] => 1,
        [name, count, ..] if is(name, "count") => at_least(1, count, "ERR count should be greater than 0")?,
        _ => return Err(CommandError::Syntax),
    };
    if options.len() > 2 {
        return Err(CommandError::Syntax);
    }
    seconds.map(timeout).transpose()?;
    pop_first(call, keys, kind, end, Some(count))
}

/// Executes `LMOVE`, `RPOPLPUSH` and their blocking variants, which have a timeout as their last argument.
pub(crate) fn lmove(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (from, to) = match arguments {
        [_, _, from, to, ..] => (End::parse(from, Type::List)?, End::parse(to, Type::List)?),
        _ => (End::Back, End::Front),
    };
    if let [_, _, seconds] | [_, _, _, _, seconds] = arguments {
        timeout(seconds)?;
    }
    let source = call.target(arguments[0], Type::List)?;
    let (list, _) = call.view(source)?;
    let index = if from == End::Front { 0 } else { list.len().saturating_sub(1) };
    let Some(element) = list.get(index).map(|(element, _)| element.to_vec()) else { return call.text(None) };

    // Push before popping, so that a destination of the wrong type is rejected before anything changes. Also,
    // if the source is the destination, the list never becomes empty, so it keeps its expiry time.
    lists::push(call, arguments[1], &[&element], to)?;
    let source = call.target(arguments[0], Type::List)?;
    pop(call, source, from, 1, Shape::Bare)
}
