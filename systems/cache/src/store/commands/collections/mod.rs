//! Commands for lists, sets, sorted sets and streams, and the steps that they share.
//!
//! A write looks its key up as a [`Target`], changes it with [`Call::edit`], and describes the change for
//! replicas and subscribers with [`Call::commit`]. A blocking command never blocks here. It replies with null
//! if there is nothing to pop, and the server decides whether to wait.

pub(crate) mod algebra;
pub(crate) mod lists;
pub(crate) mod pops;
pub(crate) mod ranges;
pub(crate) mod sets;
pub(crate) mod sorted_sets;
pub(crate) mod streams;

use std::ops::Range;

use super::{Call, Done, WRONG_TYPE};
use crate::command::options::{self, Scan};
use crate::command::{CommandError, Expires, integer};
use crate::events::Classes;
use crate::mutation::{Edit, Mutation};
use crate::reply::{self, Counted};
use crate::store::collections::{Collection, Type, View};
use crate::store::entries::{Kind, Place};
use crate::{float, pattern};

const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";

/// The result of looking up a collection's key. `place` is `None` if the key doesn't exist, and is only valid
/// until the next lookup or change.
#[derive(Clone, Copy)]
struct Target<'k> {
    key: &'k [u8],
    kind: Type,
    place: Option<Place>,
}

impl<'b> Call<'_, 'b> {
    /// Looks up a key for a write.
    fn target<'k>(&mut self, key: &'k [u8], kind: Type) -> Result<Target<'k>, CommandError> {
        let target = Target { key, kind, place: self.find(key) };
        self.view(target)?;
        Ok(target)
    }

    /// Returns a key's collection, which is empty if the key doesn't exist, and the reply buffer.
    fn view(&mut self, target: Target<'_>) -> Result<(View<'_>, &mut Counted<'b>), CommandError> {
        let (table, out) = self.both();
        match target.place.map(|place| table.collection(table.get(place))) {
            None => Ok((View::empty(target.kind), out)),
            Some(Some(view)) if view.kind == target.kind => Ok((view, out)),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    /// Looks up a key for a read. Returns its collection and the reply buffer.
    fn collection(&mut self, key: &[u8], kind: Type) -> Result<(View<'_>, &mut Counted<'b>), CommandError> {
        let place = self.read(key);
        self.view(Target { key, kind, place })
    }

    /// Calls `change` on the target collection. If that modifies the collection, the caller must call
    /// [`commit`](Call::commit) next.
    fn edit<T>(&mut self, target: Target<'_>, change: impl FnOnce(&mut Collection) -> T) -> T {
        self.table().edit(target.key, target.place, target.kind, change)
    }

    /// Reports a change to replicas, watchers and subscribers.
    fn commit(&mut self, target: Target<'_>, event: &'static str, edit: impl FnOnce() -> Edit) {
        let Target { key, kind, place } = target;
        self.context.watches.touch(self.context.database, key);
        if let Some(mutations) = &mut self.effects.0 {
            mutations.push(Mutation::collection(key, edit()));
        }
        if place.is_none() {
            self.notify(Classes::NEW, "new", key);
        }
        self.notify(event_class(kind), event, key);
        self.notify_if_gone(key);
    }

    /// Replaces a key of any type with the result of a command such as `SUNIONSTORE`, and replies with the
    /// number of members in the result.
    fn store_result(&mut self, key: &[u8], mut result: Collection) -> Done {
        let (kind, len) = (result.view().kind, result.view().len());
        if len == 0 {
            self.delete(key);
            return self.integer(0);
        }
        self.check_change_size(result.memory())?;
        if kind == Type::SortedSet && !result.view().has_index() {
            let computed = std::mem::replace(&mut result, Collection::new(kind));
            for (member, score) in computed.view().scored(0..len) {
                result.set_score(member, stored_score(false, score));
            }
        }
        self.notify_if_new(key);
        self.remove(key);
        self.context.watches.touch(self.context.database, key);
        if let Some(mutations) = &mut self.effects.0 {
            mutations.extend(result.view().to_edit().map(|edit| Mutation::collection(key, edit)));
        }
        let value = self.table().collections.encode(result);
        self.table().put_as(Kind::Collection, key, &value, Expires::Never);
        self.notify(event_class(kind), self.spec.name, key);
        self.integer(len)
    }

    /// In a cluster, rejects a change that is too large for a replication message. Only commands such as
    /// `SUNIONSTORE` and `SPOP` need this check, because their changes can be much larger than their
    /// requests.
    fn check_change_size(&self, bytes: usize) -> Done {
        if self.longest == crate::request::MAX_CLUSTER_STRING_SIZE && bytes > 256 << 20 {
            return Err(CommandError::Other("ERR in a cluster, one command can change at most 256 MiB"));
        }
        Ok(())
    }

    /// Executes `LLEN`, `SCARD` or `ZCARD`.
    fn reply_with_length(&mut self, key: &[u8], kind: Type) -> Done {
        let len = self.collection(key, kind)?.0.len();
        self.integer(len)
    }

    /// Executes `SSCAN` or `ZSCAN`.
    fn scan_members(&mut self, arguments: &[&[u8]], kind: Type) -> Done {
        let cursor = options::cursor(arguments[1])?;
        let (view, out) = self.collection(arguments[0], kind)?;
        // Skip the options if the key is missing, because Redis doesn't validate them in that case.
        let Scan { pattern, count, .. } =
            options::of_scan(if view.len() > 0 { &arguments[2..] } else { &[] }, false)?;
        let (cursor, mut found) = view.scan(cursor, count);
        found.retain(|(member, _)| pattern == b"*" || pattern::matches(pattern, member));
        reply::cursor(out.out, cursor);
        reply::list(out.out, if kind == Type::Set { found.len() } else { 2 * found.len() });
        for (member, score) in found {
            reply::text(out.out, member);
            if kind == Type::SortedSet {
                float::write(out.out, score, false);
            }
        }
        Ok(())
    }

    /// Executes `SREM` or `ZREM`.
    fn remove_members(&mut self, key: &[u8], members: &[&[u8]], kind: Type) -> Result<usize, CommandError> {
        let target = self.target(key, kind)?;
        let removed = self.edit(target, |set| members.iter().filter(|member| set.remove(member)).count());
        let members = || members.iter().copied().collect();
        match kind {
            _ if removed == 0 => {}
            Type::Set => self.commit(target, "srem", || Edit::RemoveMembers(members())),
            _ => self.commit(target, "zrem", || Edit::RemoveScored(members())),
        }
        Ok(removed)
    }

    /// Removes a range of a list, a stream or a sorted set.
    fn remove_range(&mut self, target: Target<'_>, range: Range<usize>, event: &'static str) {
        if target.kind.is_sequence() {
            self.splice(target, range, [].into_iter(), event);
        } else if !range.is_empty() {
            self.edit(target, |set| set.remove_ranks(range.clone()));
            self.commit(target, event, || Edit::RemoveRanks(range));
        }
    }

    /// Replaces a range of a list or a stream with other elements.
    fn splice<'e>(
        &mut self,
        target: Target<'_>,
        range: Range<usize>,
        elements: impl Iterator<Item = &'e [u8]> + Clone,
        event: &'static str,
    ) {
        self.edit(target, |list| list.splice(range.clone(), elements.clone()));
        self.commit(target, event, || target.kind.splice(range, elements.collect()));
    }
}

/// Returns the score to store in a sorted set. As in Redis, a small set turns -0 into 0, and a large set
/// keeps the sign.
fn stored_score(is_large: bool, score: f64) -> f64 {
    if is_large { score } else { score + 0.0 }
}

fn event_class(kind: Type) -> Classes {
    match kind {
        Type::List => Classes::LIST,
        Type::Set => Classes::SET,
        Type::SortedSet => Classes::SORTED_SET,
        Type::Stream => Classes::STREAM,
    }
}

/// Converts two inclusive positions, which count from the end if negative, into a range within `0..len`.
fn positions(first: i64, last: i64, len: usize) -> Range<usize> {
    let clamp = |position: i64, after: i128| {
        let from_start = i128::from(position) + after + if position < 0 { len as i128 } else { 0 };
        usize::try_from(from_start.max(0)).map_or(len, |position| position.min(len))
    };
    let start = clamp(first, 0);
    start..clamp(last, 1).max(start)
}

/// Parses an integer of at least `minimum`. Fails with the message `error` for any other input.
fn at_least(minimum: usize, text: &[u8], error: &'static str) -> Result<usize, CommandError> {
    let number = integer(text).and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number >= minimum).ok_or(CommandError::Other(error))
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// Writes `count` members, with their scores if `with_scores` is set. In RESP3, each pair is an array of its
/// own.
fn write_members<'a>(
    out: &mut Counted<'_>,
    count: usize,
    members: impl Iterator<Item = (&'a [u8], f64)>,
    with_scores: bool,
) {
    let is_nested = with_scores && out.speaks_resp3;
    reply::list(out.out, if with_scores && !is_nested { 2 * count } else { count });
    for (member, score) in members {
        if is_nested {
            reply::list(out.out, 2);
        }
        reply::text(out.out, member);
        if with_scores {
            float::write(out.out, score, out.speaks_resp3);
        }
    }
}

/// Writes the null reply of a command that otherwise returns an array.
fn write_null_array(out: &mut Counted<'_>) {
    out.out.extend_from_slice(if out.speaks_resp3 { b"_\r\n" } else { b"*-1\r\n" });
}
