//! Commands for single members of a sorted set.

use smallvec::SmallVec;

use super::{is, sets, stored_score};
use crate::command::CommandError;
use crate::float;
use crate::mutation::{Edit, Strings};
use crate::reply::{self, Counted, Sink as _};
use crate::store::collections::Type;
use crate::store::commands::numbers::NO_FLOAT;
use crate::store::commands::{Call, Done};

/// The options of `ZADD`.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
struct Options {
    only_new: bool,
    only_existing: bool,
    only_greater: bool,
    only_less: bool,
    counts_changed: bool,
    increments: bool,
}

impl Options {
    /// Parses the options at the start of `words`. Returns the pairs of score and member that follow.
    fn parse<'a, 'b>(&mut self, mut words: &'a [&'b [u8]]) -> Result<&'a [[&'b [u8]; 2]], CommandError> {
        // Options start with a letter, so check the first byte to skip the comparisons for a typical score.
        while let [word @ [b'A'..=b'z', ..], rest @ ..] = words {
            *match word {
                _ if is(word, "nx") => &mut self.only_new,
                _ if is(word, "xx") => &mut self.only_existing,
                _ if is(word, "gt") => &mut self.only_greater,
                _ if is(word, "lt") => &mut self.only_less,
                _ if is(word, "ch") => &mut self.counts_changed,
                _ if is(word, "incr") => &mut self.increments,
                _ => break,
            } = true;
            words = rest;
        }
        let (pairs @ [_, ..], []) = words.as_chunks() else { return Err(CommandError::Syntax) };
        if self.only_new && self.only_existing {
            return Err(CommandError::Exclusive("XX and NX"));
        }
        if u8::from(self.only_new) + u8::from(self.only_greater) + u8::from(self.only_less) > 1 {
            return Err(CommandError::Exclusive("GT, LT, and/or NX"));
        }
        if self.increments && pairs.len() > 1 {
            return Err(CommandError::Other("ERR INCR option supports a single increment-element pair"));
        }
        Ok(pairs)
    }

    /// Returns the score that a member gets, or `None` if the options rule out the change.
    fn new_score(&self, old: Option<f64>, given: f64) -> Result<Option<f64>, CommandError> {
        let Some(old) = old else { return Ok((!self.only_existing).then_some(given)) };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increments { old + given } else { given };
        if new.is_nan() {
            return Err(CommandError::Other("ERR resulting score is not a number (NaN)"));
        }
        let is_ruled_out = self.only_greater && new <= old || self.only_less && new >= old;
        Ok((!is_ruled_out).then_some(new))
    }
}

/// Executes `ZADD` or `ZINCRBY`.
pub(crate) fn zadd(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let mut options = Options { increments: call.spec.name == "zincrby", ..Options::default() };
    // Parse all scores first, so that an invalid one changes nothing.
    let mut pairs = SmallVec::<(&[u8], f64), 4>::new();
    for [score, member] in options.parse(&arguments[1..])? {
        pairs.push((member, float::parse(score).ok_or(NO_FLOAT)?));
    }

    let target = call.target(arguments[0], Type::SortedSet)?;
    let mut changed = SmallVec::<(&[u8], f64), 4>::new();
    let mut added = 0;
    let mut new_score = Ok(None);
    call.edit(target, |set| {
        for (member, given) in pairs {
            let has_index = set.view().has_index();
            set.update_score(member, |old| {
                new_score = options.new_score(old, given);
                let score = stored_score(has_index, new_score.clone().ok()??);
                (Some(score) != old).then(|| {
                    changed.push((member, score));
                    added += usize::from(old.is_none());
                    score
                })
            });
        }
    });
    // Only `INCR` can fail, and it has just one pair, so an error leaves the set unchanged.
    let new_score = new_score?;
    if !changed.is_empty() {
        let event = if options.increments { "zincr" } else { "zadd" };
        call.commit(target, event, || Edit::SetScores(Strings::from_scored(changed.iter().copied())));
    }

    if options.increments {
        write_score(call.out(), new_score);
        return Ok(());
    }
    call.integer(if options.counts_changed { changed.len() } else { added })
}

pub(crate) fn zrem(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let removed = call.remove_members(arguments[0], &arguments[1..], Type::SortedSet)?;
    call.integer(removed)
}

pub(crate) fn zcard(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.reply_with_length(arguments[0], Type::SortedSet)
}

fn write_score(out: &mut Counted<'_>, score: Option<f64>) {
    match score {
        Some(score) => float::write(out.out, score, out.speaks_resp3),
        None => out.nil(),
    }
}

pub(crate) fn zscore(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.collection(arguments[0], Type::SortedSet).map(|(set, out)| write_score(out, set.score(arguments[1])))
}

pub(crate) fn zmscore(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (set, out) = call.collection(arguments[0], Type::SortedSet)?;
    reply::list(out.out, arguments.len() - 1);
    arguments[1..].iter().for_each(|member| write_score(out, set.score(member)));
    Ok(())
}

/// Executes `ZRANK` or `ZREVRANK`.
pub(crate) fn zrank(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let is_reversed = call.spec.name == "zrevrank";
    let (set, _) = call.collection(arguments[0], Type::SortedSet)?;
    let Some(score) = set.score(arguments[1]) else { return call.text(None) };
    let rank = set.rank(arguments[1], score);
    let rank = if is_reversed { set.len() - 1 - rank } else { rank };
    call.integer(rank)
}

pub(crate) fn zrandmember(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    sets::random_members(call, arguments, Type::SortedSet)
}

pub(crate) fn zscan(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.scan_members(arguments, Type::SortedSet)
}
