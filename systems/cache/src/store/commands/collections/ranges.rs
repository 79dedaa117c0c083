//! Commands for a range of a sorted set.
//!
//! A range is given by rank, by score or by member. Each form is first converted into ranks, which takes
//! logarithmic time. Counting a range or skipping to an offset then needs no iteration.

use std::ops::Range;

use super::{is, positions, write_members};
use crate::command::{CommandError, number};
use crate::float;
use crate::store::collections::{Collection, Type, View};
use crate::store::commands::{Call, Done};

/// The kind of bounds that select a range of a sorted set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

impl By {
    fn from_command(name: &str) -> By {
        match name {
            "zcount" | "zrangebyscore" | "zrevrangebyscore" | "zremrangebyscore" => By::Score,
            "zlexcount" | "zrangebylex" | "zrevrangebylex" | "zremrangebylex" => By::Member,
            _ => By::Rank,
        }
    }
}

/// A point between two members of a sorted set.
#[derive(Clone, Copy)]
enum Cut<'a> {
    Start,
    End,
    BeforeScore(f64),
    AfterScore(f64),
    BeforeMember(&'a [u8]),
    AfterMember(&'a [u8]),
}

impl<'a> Cut<'a> {
    /// Parses the lower or the upper bound of a range by score or by member.
    fn parse(by: By, bound: &'a [u8], is_upper: bool) -> Result<Cut<'a>, CommandError> {
        // The cut goes just after the given score or member for an inclusive upper bound or an exclusive
        // lower bound. Otherwise, it goes just before. A leading `(` marks a bound as exclusive.
        let is_after = is_upper != bound.starts_with(b"(");
        if by == By::Score {
            // Redis reads an empty bound as 0.
            let text = bound.strip_prefix(b"(").unwrap_or(bound);
            let score = if text.is_empty() { Some(0.0) } else { float::parse_saturating(text) };
            let score = score.ok_or(CommandError::Other("ERR min or max is not a float"))?;
            return Ok(if is_after { Cut::AfterScore(score) } else { Cut::BeforeScore(score) });
        }
        match bound {
            b"-" => Ok(Cut::Start),
            b"+" => Ok(Cut::End),
            [b'(' | b'[', member @ ..] if is_after => Ok(Cut::AfterMember(member)),
            [b'(' | b'[', member @ ..] => Ok(Cut::BeforeMember(member)),
            _ => Err(CommandError::Other("ERR min or max not valid string range item")),
        }
    }

    /// Counts the members before this point.
    fn rank(self, set: View<'_>) -> usize {
        set.count_before(|member, score| match self {
            Cut::Start => false,
            Cut::End => true,
            Cut::BeforeScore(bound) => score < bound,
            Cut::AfterScore(bound) => score <= bound,
            Cut::BeforeMember(bound) => member < bound,
            Cut::AfterMember(bound) => member <= bound,
        })
    }
}

/// The two ends of a range.
#[derive(Clone, Copy)]
enum Bounds<'a> {
    Ranks(i64, i64),
    Cuts(Cut<'a>, Cut<'a>),
}

impl<'a> Bounds<'a> {
    fn parse(by: By, lower: &'a [u8], upper: &'a [u8]) -> Result<Bounds<'a>, CommandError> {
        if by == By::Rank {
            return Ok(Bounds::Ranks(number(lower)?, number(upper)?));
        }
        Ok(Bounds::Cuts(Cut::parse(by, lower, false)?, Cut::parse(by, upper, true)?))
    }

    fn ranks(self, set: View<'_>) -> Range<usize> {
        match self {
            Bounds::Ranks(first, last) => positions(first, last, set.len()),
            Bounds::Cuts(lower, upper) => {
                let start = lower.rank(set);
                start..upper.rank(set).max(start)
            }
        }
    }
}

/// The arguments of `ZRANGE` or one of its variants, after the key.
struct Query<'a> {
    bounds: Bounds<'a>,
    is_reversed: bool,
    with_scores: bool,
    offset: i64,
    /// The maximum number of members. A negative number means no limit.
    limit: i64,
}

impl<'a> Query<'a> {
    /// Parses a query. `fixed` is `(kind of bounds, is reversed)` for a command whose name implies both, such
    /// as `ZREVRANGEBYSCORE`.
    fn parse(
        words: &[&'a [u8]],
        fixed: Option<(By, bool)>,
        allows_scores: bool,
    ) -> Result<Query<'a>, CommandError> {
        let (mut by, mut is_reversed) = fixed.unzip();
        let (mut with_scores, mut offset, mut limit) = (false, 0, -1);
        let mut options = &words[2..];
        while let Some(option) = options.split_off_first() {
            match options {
                _ if allows_scores && is(option, "withscores") => with_scores = true,
                _ if is_reversed.is_none() && is(option, "rev") => is_reversed = Some(true),
                _ if by.is_none() && is(option, "byscore") => by = Some(By::Score),
                _ if by.is_none() && is(option, "bylex") => by = Some(By::Member),
                [first, count, rest @ ..] if is(option, "limit") => {
                    offset = number(first)?;
                    limit = number(count)?;
                    options = rest;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        let by = by.unwrap_or(By::Rank);
        let is_reversed = is_reversed.unwrap_or(false);
        if by == By::Rank && limit != -1 {
            return Err(CommandError::Other(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if by == By::Member && with_scores {
            return Err(CommandError::Other(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        // A reversed range by score or by member starts with its upper bound.
        let lower = usize::from(is_reversed && by != By::Rank);
        let bounds = Bounds::parse(by, words[lower], words[1 - lower])?;
        Ok(Query { bounds, is_reversed, with_scores, offset, limit })
    }

    /// Returns the ranks of the selected members, in ascending order.
    fn ranks(&self, set: View<'_>) -> Range<usize> {
        let Range { start, end } = self.bounds.ranks(set);
        if let Bounds::Ranks(..) = self.bounds {
            return if self.is_reversed { set.len() - end..set.len() - start } else { start..end };
        }
        // A negative offset skips everything.
        let skipped = usize::try_from(self.offset).unwrap_or(usize::MAX).min(end - start);
        let count = usize::try_from(self.limit).unwrap_or(usize::MAX).min(end - start - skipped);
        let start = if self.is_reversed { end - skipped - count } else { start + skipped };
        start..start + count
    }
}

/// Executes `ZRANGE`, or an older variant such as `ZREVRANGEBYSCORE`.
pub(crate) fn read(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let name = call.spec.name;
    let fixed = (name != "zrange").then(|| (By::from_command(name), name.starts_with("zrev")));
    let query = Query::parse(&arguments[1..], fixed, true)?;
    let (set, out) = call.collection(arguments[0], Type::SortedSet)?;
    let ranks = query.ranks(set);
    if query.is_reversed {
        write_members(out, ranks.len(), set.scored(ranks).rev(), query.with_scores);
    } else {
        write_members(out, ranks.len(), set.scored(ranks), query.with_scores);
    }
    Ok(())
}

pub(crate) fn zrangestore(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let query = Query::parse(&arguments[2..], None, false)?;
    let (set, _) = call.collection(arguments[1], Type::SortedSet)?;
    let mut result = Collection::new(Type::SortedSet);
    set.scored(query.ranks(set)).for_each(|(member, score)| result.set_score(member, score));
    call.store_result(arguments[0], result)
}

/// Executes `ZCOUNT` or `ZLEXCOUNT`.
pub(crate) fn count(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let bounds = Bounds::parse(By::from_command(call.spec.name), arguments[1], arguments[2])?;
    let ranks = bounds.ranks(call.collection(arguments[0], Type::SortedSet)?.0);
    call.integer(ranks.len())
}

/// Executes `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE` or `ZREMRANGEBYLEX`.
pub(crate) fn remove(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let bounds = Bounds::parse(By::from_command(call.spec.name), arguments[1], arguments[2])?;
    let target = call.target(arguments[0], Type::SortedSet)?;
    let ranks = bounds.ranks(call.view(target)?.0);
    call.remove_range(target, ranks.clone(), call.spec.name);
    call.integer(ranks.len())
}
