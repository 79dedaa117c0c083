//! Lists, sets, sorted sets and streams, which are all stored as [trees](tree) of byte strings.
//!
//! | Type | Items, in order | Index of a large collection |
//! |---|---|---|
//! | list | the elements | none |
//! | set | the members, by length and then by value; none once there is an index | hash, member |
//! | sorted set | score, member | hash, member, score |
//! | [stream] | the entries, then the last ID | none |
//!
//! A collection that fits into one [block] is *small*. It has no index, and is [stored](storage) inside its
//! key's entry.
//!
//! The index is sorted by the members' hashes, so a hash can serve as a scan cursor. Every process uses the
//! same hash function, which keeps a cursor valid after a failover. Clients can't slow lookups down with
//! colliding members, because the index is a tree and not a hash table.

mod block;
mod snapshot;
mod storage;
mod stream;
mod tree;
mod view;

use std::mem;
use std::ops::Range;

pub(super) use self::snapshot::CollectionSnapshot;
pub(super) use self::storage::{CollectionSnapshots, LargeCollections};
pub(super) use self::stream::StreamId;
use self::tree::Tree;
pub(super) use self::view::View;
use self::view::hash;
use crate::mutation::{Edit, Strings};

/// The type of a collection.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Type {
    List,
    Set,
    SortedSet,
    Stream,
}

impl Type {
    /// Returns the reply to `TYPE`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Type::List => "list",
            Type::Set => "set",
            Type::SortedSet => "zset",
            Type::Stream => "stream",
        }
    }

    /// True if items are inserted and removed by position, as in a list.
    pub(super) fn is_sequence(self) -> bool {
        matches!(self, Type::List | Type::Stream)
    }

    /// Returns an edit that replaces a range of a list or a stream.
    pub(super) fn splice(self, range: Range<usize>, items: Strings) -> Edit {
        if self == Type::Stream { Edit::SpliceStream(range, items) } else { Edit::Splice(range, items) }
    }

    /// Returns an edit that adds members to a collection of this type. In a list or a stream, the members are
    /// inserted at `position`.
    fn insertion<'a>(self, position: usize, members: impl Iterator<Item = (&'a [u8], f64)>) -> Edit {
        match self {
            Type::List | Type::Stream => {
                self.splice(position..position, members.map(|(element, _)| element).collect())
            }
            Type::Set => Edit::AddMembers(members.map(|(member, _)| member).collect()),
            Type::SortedSet => Edit::SetScores(Strings::from_scored(members)),
        }
    }
}

/// A collection that can be changed. Use its [`View`] to read it.
#[derive(Clone)]
pub(super) struct Collection {
    kind: Type,
    items: Tree,
    index: Option<Tree>,
}

impl Collection {
    pub(super) fn new(kind: Type) -> Collection {
        Collection { kind, items: Tree::default(), index: None }
    }

    pub(super) fn view(&self) -> View<'_> {
        View { kind: self.kind, items: self.items.items(), index: self.index.as_ref().map(Tree::items) }
    }

    /// Estimates the collection's memory usage in bytes.
    pub(super) fn memory(&self) -> usize {
        size_of::<Collection>() + self.items.memory() + self.index.as_ref().map_or(0, Tree::memory)
    }

    /// Applies a change that the primary has made. Positions are clamped, so that an out-of-range position in
    /// a replication message can't cause a panic.
    fn apply(&mut self, edit: &Edit) {
        let len = self.view().len();
        let clamp = |range: &Range<usize>| range.start.min(len)..range.end.min(len);
        match edit {
            Edit::AddMembers(members) => members.iter().for_each(|member| _ = self.add(member)),
            Edit::RemoveMembers(members) | Edit::RemoveScored(members) => {
                members.iter().for_each(|member| _ = self.remove(member));
            }
            Edit::SetScores(pairs) => {
                pairs.scored().for_each(|(member, score)| self.set_score(member, score));
            }
            Edit::RemoveRanks(ranks) => self.remove_ranks(clamp(ranks)),
            Edit::Splice(range, elements) | Edit::SpliceStream(range, elements) => {
                self.splice(clamp(range), elements.iter());
            }
            Edit::RemoveEntries(ids) => ids.iter().for_each(|id| _ = self.remove_entry(id)),
            Edit::RemoveEqual(range, element) => _ = self.remove_equal(clamp(range), element),
        }
    }

    /// Replaces a range of a list or a stream with other elements.
    pub(super) fn splice<'a>(&mut self, range: Range<usize>, elements: impl Iterator<Item = &'a [u8]>) {
        self.items.remove(range.clone());
        for (index, element) in (range.start..).zip(elements) {
            self.items.insert(index, [element, &[], &[]]);
        }
    }

    /// Removes the elements that equal `element` from a range of a list. Returns how many were removed.
    pub(super) fn remove_equal(&mut self, range: Range<usize>, element: &[u8]) -> usize {
        let elements = range.clone().zip(self.view().members(range));
        let found: Vec<usize> =
            elements.filter(|(_, other)| *other == element).map(|(index, _)| index).collect();
        // Start at the back, so that the remaining positions stay valid.
        for run in found.chunk_by(|left, right| left + 1 == *right).rev() {
            self.items.remove(run[0]..run[0] + run.len());
        }
        found.len()
    }

    /// Adds a member to a set. Returns true if it is new.
    pub(super) fn add(&mut self, member: &[u8]) -> bool {
        let Err(position) = self.view().search(member) else { return false };
        match &mut self.index {
            Some(index) => index.insert(position, [&hash(member).to_be_bytes(), member, &[]]),
            None => self.items.insert(position, [member, &[], &[]]),
        }
        self.index_if_large();
        true
    }

    /// Removes a member of a set or a sorted set. Returns true if it existed.
    pub(super) fn remove(&mut self, member: &[u8]) -> bool {
        let found = self.view().search(member);
        found.map(|(position, score)| self.remove_found(member, position, score)).is_ok()
    }

    /// Removes a member that [`View::search`] has found.
    fn remove_found(&mut self, member: &[u8], position: usize, score: f64) {
        if self.kind == Type::SortedSet && self.index.is_some() {
            let rank = self.view().rank(member, score);
            self.items.remove(rank..rank + 1);
        }
        self.index.as_mut().unwrap_or(&mut self.items).remove(position..position + 1);
    }

    /// Adds a member to a sorted set, or changes its score.
    pub(super) fn set_score(&mut self, member: &[u8], score: f64) {
        self.update_score(member, |_| Some(score));
    }

    /// Calls `update` with a member's current score, or with `None` if the member doesn't exist. If `update`
    /// returns a score, adds or updates the member with that score.
    pub(super) fn update_score(&mut self, member: &[u8], update: impl FnOnce(Option<f64>) -> Option<f64>) {
        let found = self.view().search(member);
        let Some(score) = update(found.ok().map(|(_, score)| score)) else { return };
        let (Ok((position, _)) | Err(position)) = found;
        if let Ok((_, old)) = found {
            self.remove_found(member, position, old);
        }
        let encoded = score.to_le_bytes();
        if let Some(index) = &mut self.index {
            index.insert(position, [&hash(member).to_be_bytes(), member, &encoded]);
        }
        let rank = self.view().rank(member, score);
        self.items.insert(rank, [&encoded, member, &[]]);
        self.index_if_large();
    }

    /// Removes the members of a sorted set that have these ranks.
    pub(super) fn remove_ranks(&mut self, ranks: Range<usize>) {
        if ranks.len() == self.view().len() {
            *self = Collection::new(self.kind);
            return;
        }
        if let Some(index) = &mut self.index {
            let sorted = View { kind: self.kind, items: self.items.items(), index: None };
            for member in sorted.members(ranks.clone()) {
                let found = View { index: Some(index.items()), ..sorted }.search(member);
                let (position, _) = found.expect("the index has every member");
                index.remove(position..position + 1);
            }
        }
        self.items.remove(ranks);
    }

    /// Builds the member index of a set or a sorted set that has outgrown a single block.
    fn index_if_large(&mut self) {
        if self.index.is_some() || self.items.is_small() {
            return;
        }
        let items = mem::take(&mut self.items);
        self.index = Some(Tree::default());
        let small = View { kind: self.kind, items: items.items(), index: None };
        for (member, score) in small.scored(0..small.len()) {
            if self.kind == Type::Set {
                self.add(member);
            } else {
                self.set_score(member, score);
            }
        }
    }
}
