//! Unions, intersections and differences of sets and sorted sets.

use super::{at_least, is, write_members};
use crate::command::{CommandError, number};
use crate::float;
use crate::reply::{self, Counted, Sink as _};
use crate::store::collections::{Collection, Type, View};
use crate::store::commands::{Call, Done, WRONG_TYPE};

const NEGATIVE_LIMIT: &str = "ERR LIMIT can't be negative";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// Whether a set operation returns its result (`ZINTER`), stores it in a key (`ZINTERSTORE`), or only counts
/// its members (`ZINTERCARD`).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Reply,
    Store,
    Count,
}

/// Splits the name of a command, such as `zinterstore`, into its operation and its output.
fn parse_name(name: &str) -> (Operation, Output) {
    let operation = match &name[1..] {
        "union" | "unionstore" => Operation::Union,
        "diff" | "diffstore" => Operation::Difference,
        _ => Operation::Intersection,
    };
    match name {
        _ if name.ends_with("store") => (operation, Output::Store),
        _ if name.ends_with("card") => (operation, Output::Count),
        _ => (operation, Output::Reply),
    }
}

/// An input set of a union, intersection or difference, with the weight by which its scores are multiplied.
type Input<'a> = (View<'a>, f64);

/// Combines the scores that a member has in two inputs.
type Aggregate = fn(f64, f64) -> f64;

/// Replaces NaN with 0. In Redis, both `inf * 0` and `inf + -inf` give the score 0.
fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn sum(left: f64, right: f64) -> f64 {
    zero_if_nan(left + right)
}

impl<'b> Call<'_, 'b> {
    /// Looks up the inputs of an operation. Commands for sorted sets accept plain sets too.
    fn inputs(
        &mut self,
        keys: &[&[u8]],
        kind: Type,
    ) -> Result<(Vec<Input<'_>>, &mut Counted<'b>), CommandError> {
        // Read every key first, which removes those that have expired. A removal moves other entries, so it
        // must happen before any entry is borrowed.
        for key in keys {
            self.read(key);
        }
        let (table, out) = self.both();
        let input = |key: &&[u8]| match table.find(key).map(|place| table.collection(table.get(place))) {
            None => Ok((View::empty(kind), 1.0)),
            Some(Some(view)) if view.kind == kind || view.kind == Type::Set => Ok((view, 1.0)),
            Some(_) => Err(WRONG_TYPE),
        };
        Ok((keys.iter().map(input).collect::<Result<_, _>>()?, out))
    }
}

/// Iterates over the members that are in all inputs. The first input should be the smallest.
fn intersection<'a>(inputs: &[Input<'a>], aggregate: Aggregate) -> impl Iterator<Item = (&'a [u8], f64)> {
    let (first, weight) = inputs[0];
    first.scored(0..first.len()).filter_map(move |(member, score)| {
        let combine =
            |total, (other, weight): &Input<'_>| Some(aggregate(total, other.score(member)? * weight));
        Some((member, inputs[1..].iter().try_fold(zero_if_nan(score * weight), combine)?))
    })
}

fn combine(operation: Operation, mut inputs: Vec<Input<'_>>, aggregate: Aggregate, kind: Type) -> Collection {
    let mut result = Collection::new(kind);
    let put = |result: &mut Collection, (member, score)| match kind {
        Type::Set => _ = result.add(member),
        _ => result.set_score(member, score),
    };
    // Sort the inputs by size, because an intersection is fastest if it starts with the smallest. Sort for a
    // union too, because Redis adds scores in this order, which affects rounding.
    if operation != Operation::Difference {
        inputs.sort_by_key(|(view, _)| view.len());
    }
    match operation {
        Operation::Intersection => intersection(&inputs, aggregate).for_each(|pair| put(&mut result, pair)),
        Operation::Difference => {
            let (first, _) = inputs[0];
            let is_unique = |member| inputs[1..].iter().all(|(other, _)| other.score(member).is_none());
            let unique = first.scored(0..first.len()).filter(|(member, _)| is_unique(member));
            unique.for_each(|pair| put(&mut result, pair));
        }
        Operation::Union => {
            for (view, weight) in inputs {
                for (member, score) in view.scored(0..view.len()) {
                    let score = zero_if_nan(score * weight);
                    let earlier = if kind == Type::Set { None } else { result.view().score(member) };
                    put(&mut result, (member, earlier.map_or(score, |earlier| aggregate(earlier, score))));
                }
            }
        }
    }
    result
}

/// Counts the members that are in all inputs, stopping at `limit`. A limit of 0 means unlimited.
fn count_common(mut inputs: Vec<Input<'_>>, limit: usize) -> usize {
    inputs.sort_by_key(|(view, _)| view.len());
    intersection(&inputs, sum).take(if limit == 0 { usize::MAX } else { limit }).count()
}

/// Executes a command such as `SUNION` or `SINTERSTORE`.
pub(crate) fn unsorted(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (operation, output) = parse_name(call.spec.name);
    let (inputs, out) = call.inputs(&arguments[usize::from(output == Output::Store)..], Type::Set)?;
    let result = combine(operation, inputs, sum, Type::Set);
    if output == Output::Store {
        return call.store_result(arguments[0], result);
    }
    let set = result.view();
    out.set(set.len());
    set.members(0..set.len()).for_each(|member| reply::text(out.out, member));
    Ok(())
}

pub(crate) fn sintercard(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let key_count = at_least(1, arguments[0], "ERR numkeys should be greater than 0")?;
    let split = arguments[1..].split_at_checked(key_count);
    let (keys, options) =
        split.ok_or(CommandError::Other("ERR Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    for option in options.chunks(2) {
        match option {
            [name, value] if is(name, "limit") => limit = at_least(0, value, NEGATIVE_LIMIT)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    let count = count_common(call.inputs(keys, Type::Set)?.0, limit);
    call.integer(count)
}

/// Executes a command such as `ZUNION` or `ZINTERSTORE`.
pub(crate) fn sorted(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let name = call.spec.name;
    let (operation, output) = parse_name(name);
    let words = &arguments[usize::from(output == Output::Store)..];
    let Ok(key_count @ 1..) = usize::try_from(number(words[0])?) else {
        reply::error(call.out().out, &format!("ERR at least 1 input key is needed for '{name}' command"));
        return Ok(());
    };
    let (keys, mut options) = words[1..].split_at_checked(key_count).ok_or(CommandError::Syntax)?;
    let (mut inputs, out) = call.inputs(keys, Type::SortedSet)?;

    let combines_scores = operation != Operation::Difference && output != Output::Count;
    let (mut aggregate, mut with_scores, mut limit) = (sum as Aggregate, false, 0);
    while let Some(option) = options.split_off_first() {
        let mut values = |count| options.split_off(..count).ok_or(CommandError::Syntax);
        if combines_scores && is(option, "weights") {
            for ((_, weight), text) in inputs.iter_mut().zip(values(key_count)?) {
                *weight = float::parse(text).ok_or(CommandError::Other("ERR weight value is not a float"))?;
            }
        } else if combines_scores && is(option, "aggregate") {
            aggregate = match values(1)?[0] {
                word if is(word, "sum") => sum,
                word if is(word, "min") => |total, score| if score < total { score } else { total },
                word if is(word, "max") => |total, score| if score > total { score } else { total },
                _ => return Err(CommandError::Syntax),
            };
        } else if output == Output::Reply && is(option, "withscores") {
            with_scores = true;
        } else if output == Output::Count && is(option, "limit") {
            limit = at_least(0, values(1)?[0], NEGATIVE_LIMIT)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }

    if output == Output::Count {
        let count = count_common(inputs, limit);
        return call.integer(count);
    }
    let result = combine(operation, inputs, aggregate, Type::SortedSet);
    if output == Output::Store {
        return call.store_result(arguments[0], result);
    }
    let set = result.view();
    write_members(out, set.len(), set.scored(0..set.len()), with_scores);
    Ok(())
}
