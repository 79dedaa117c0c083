//! Reads a collection, whether it is small or large.

use std::ops::Range;

use super::Type;
use super::block::Block;
use super::tree::Items;
use crate::mutation::Edit;
use crate::store::mix;

/// The size in bytes of the member hash at the start of an index item.
const HASH: usize = 4;
/// The size in bytes of an encoded sorted set score.
const SCORE: usize = 8;

/// A read-only view of a collection. Outside of sorted sets, every member has the score 1.
#[derive(Clone, Copy)]
pub(in crate::store) struct View<'a> {
    pub(in crate::store) kind: Type,
    pub(super) items: Items<'a>,
    pub(super) index: Option<Items<'a>>,
}

/// Hashes a member for the index. Changing this function would invalidate scan cursors during an upgrade.
pub(super) fn hash(member: &[u8]) -> u32 {
    (mix(0, member) >> 32) as u32
}

/// Splits an item of a sorted set into the score and the member.
fn split_score(item: &[u8]) -> (f64, &[u8]) {
    let (score, member) = item.split_first_chunk().expect("the item starts with a score");
    (f64::from_le_bytes(*score), member)
}

fn hash_in(item: &[u8]) -> u32 {
    u32::from_be_bytes(*item.first_chunk().expect("an index item starts with a hash"))
}

impl<'a> View<'a> {
    /// Returns an empty view, which represents a key that doesn't exist.
    pub(in crate::store) fn empty(kind: Type) -> View<'a> {
        View { kind, items: Items::Leaf(Block::default()), index: None }
    }

    pub(in crate::store) fn len(self) -> usize {
        self.index.unwrap_or(self.items).len()
    }

    pub(in crate::store) fn has_index(self) -> bool {
        self.index.is_some()
    }

    /// Returns the member and the score in an index item.
    fn decode_index(self, item: &'a [u8]) -> (&'a [u8], f64) {
        if self.kind == Type::Set {
            return (&item[HASH..], 1.0);
        }
        let (member, score) = item[HASH..].split_at(item.len() - HASH - SCORE);
        (member, split_score(score).0)
    }

    /// Iterates over the members at these positions, with their scores. In a sorted set, a position is a
    /// rank.
    pub(in crate::store) fn scored(
        self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], f64)> + Clone {
        let (items, skipped) = match (self.kind, self.index) {
            (Type::Set, Some(index)) => (index, HASH),
            (Type::SortedSet, _) => (self.items, SCORE),
            _ => (self.items, 0),
        };
        items.range(range).map(move |item| {
            let score = if skipped == SCORE { split_score(item).0 } else { 1.0 };
            (&item[skipped..], score)
        })
    }

    /// Iterates over the members or list elements at these positions.
    pub(in crate::store) fn members(
        self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = &'a [u8]> + Clone {
        self.scored(range).map(|(member, _)| member)
    }

    /// Returns the member at a position, with its score.
    pub(in crate::store) fn get(self, position: usize) -> Option<(&'a [u8], f64)> {
        self.scored(position..self.len()).next()
    }

    /// Returns the score of a member of a set or a sorted set.
    pub(in crate::store) fn score(self, member: &[u8]) -> Option<f64> {
        self.search(member).ok().map(|(_, score)| score)
    }

    /// Returns `Ok((position, score))` if the member exists, and `Err(insertion position)` otherwise.
    /// Positions refer to `index` if the collection has an index, and to `items` otherwise.
    ///
    /// A sorted set without an index is ordered by score, so it always returns `Err(0)` for a missing member.
    pub(super) fn search(self, member: &[u8]) -> Result<(usize, f64), usize> {
        // Count the items that sort at or before `member`. If the member exists, it is the last of those
        // items.
        let (count, last) = if let Some(index) = self.index {
            let wanted = hash(member);
            let (count, last) = index.partition_point(|item| {
                let own = hash_in(item);
                own < wanted || own == wanted && self.decode_index(item).0 <= member
            });
            (count, last.map(|item| self.decode_index(item)))
        } else if self.kind == Type::Set {
            let (count, last) =
                self.items.partition_point(|item| (item.len(), item) <= (member.len(), member));
            (count, last.map(|item| (item, 1.0)))
        } else {
            let mut pairs = self.scored(0..self.len()).enumerate();
            return pairs
                .find(|(_, (other, _))| *other == member)
                .map(|(rank, (_, score))| (rank, score))
                .ok_or(0);
        };
        last.filter(|(other, _)| *other == member).map(|(_, score)| (count - 1, score)).ok_or(count)
    }

    /// Counts the members of a sorted set that come before this member with this score.
    pub(in crate::store) fn rank(self, member: &[u8], score: f64) -> usize {
        self.count_before(|other, other_score| (other_score, other) < (score, member))
    }

    /// Counts the members of a sorted set that satisfy `is_before`, which must all come before the other
    /// members.
    pub(in crate::store) fn count_before(self, is_before: impl Fn(&[u8], f64) -> bool) -> usize {
        let (count, _) = self.items.partition_point(|item| {
            let (score, member) = split_score(item);
            is_before(member, score)
        });
        count
    }

    /// Returns the next cursor and about `count` members with their scores, starting at `cursor`. The next
    /// cursor is 0 when the scan is complete.
    pub(in crate::store) fn scan(self, cursor: usize, count: usize) -> (usize, Vec<(&'a [u8], f64)>) {
        let Some(index) = self.index else { return (0, self.scored(0..self.len()).collect()) };
        let (start, _) = index.partition_point(|item| (hash_in(item) as usize) < cursor);
        let mut found = Vec::new();
        let mut previous = 0;
        for item in index.range(start..index.len()) {
            // Stop only where the hash changes. The cursor is a hash, so it can't point between two members
            // with the same hash.
            if found.len() >= count && hash_in(item) != previous {
                return (hash_in(item) as usize, found);
            }
            previous = hash_in(item);
            found.push(self.decode_index(item));
        }
        (0, found)
    }

    /// Returns an edit that builds this collection, or `None` if the collection is empty.
    pub(in crate::store) fn to_edit(self) -> Option<Edit> {
        (self.len() > 0).then(|| self.kind.insertion(0, self.scored(0..self.len())))
    }

    /// Returns a digest that doesn't depend on whether the collection is stored as a small or a large one.
    pub(in crate::store) fn digest(self, seed: u64) -> u64 {
        let seed = mix(seed, self.kind.name().as_bytes());
        let members = (0_u64..).zip(self.scored(0..self.len())).map(|(position, (member, score))| {
            let detail = if self.kind.is_sequence() { position } else { score.to_bits() };
            mix(mix(seed, member), &detail.to_le_bytes())
        });
        members.fold(0, u64::wrapping_add)
    }
}

impl PartialEq for View<'_> {
    fn eq(&self, other: &Self) -> bool {
        let all = 0..self.len();
        match self.kind {
            _ if self.kind != other.kind || self.len() != other.len() => false,
            // Compare sets by lookup, because small and large sets store their members in different orders.
            Type::Set => self.members(all).all(|member| other.score(member).is_some()),
            Type::List | Type::SortedSet | Type::Stream => self.scored(all.clone()).eq(other.scored(all)),
        }
    }
}
