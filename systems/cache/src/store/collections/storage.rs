//! Encodes lists, sets, sorted sets and streams as the values of hash table entries.
//!
//! A small collection is stored inline, as `[block, item count, type]`. A large collection is stored as
//! `[slot number, 0, type]`, where the slot number refers to [`LargeCollections`]. The count and the type
//! take one byte each. A count of 0 is unambiguous, because empty collections are never stored.

use super::block::Block;
use super::tree::{Items, Tree};
use super::{Collection, CollectionSnapshot, Type, View};
use crate::command::Expires;
use crate::mutation::Edit;
use crate::store::entries::{Entry, Kind, Place};
use crate::store::table::Table;

/// The collections of a table that are too large to be stored inline with their keys.
#[derive(Clone, Default)]
pub(in crate::store) struct LargeCollections {
    slots: Vec<Option<Collection>>,
    free: Vec<usize>,
    /// The estimated memory of all collections, in bytes.
    pub(in crate::store) bytes: usize,
}

/// The decoded value of a table entry that holds a collection: either the items themselves, or a slot in
/// `LargeCollections`.
enum Stored<'a> {
    Small { kind: Type, block: &'a [u8], len: usize },
    Large { slot: usize },
}

/// Decodes the value of an entry, if it is a collection.
fn decode(entry: Entry<'_>) -> Option<Stored<'_>> {
    if entry.kind() != Kind::Collection {
        return None;
    }
    let (body, &[len, kind]) = entry.value().split_last_chunk()?;
    if len == 0 {
        return Some(Stored::Large { slot: usize::from_le_bytes(*body.first_chunk()?) });
    }
    let kind = [Type::List, Type::Set, Type::SortedSet, Type::Stream][usize::from(kind)];
    Some(Stored::Small { kind, block: body, len: len.into() })
}

/// A snapshot of a table's large collections, by slot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(in crate::store) struct CollectionSnapshots(Vec<Option<CollectionSnapshot>>);

impl CollectionSnapshots {
    /// Takes the snapshot of an entry's collection. `entry` must come from the same table snapshot as `self`.
    pub(in crate::store) fn take(&mut self, entry: Entry<'_>) -> CollectionSnapshot {
        match decode(entry).expect("the entry is a collection") {
            Stored::Small { kind, block, len } => CollectionSnapshot::from_small(kind, block, len),
            Stored::Large { slot } => self.0[slot].take().expect("an entry refers to an occupied slot"),
        }
    }
}

impl LargeCollections {
    pub(in crate::store) fn snapshot(&mut self) -> CollectionSnapshots {
        let slots = self.slots.iter_mut().map(|slot| slot.as_mut().map(CollectionSnapshot::from_large));
        CollectionSnapshots(slots.collect())
    }

    fn get(&self, slot: usize) -> &Collection {
        self.slots[slot].as_ref().expect("an entry refers to an occupied slot")
    }

    /// Returns the memory usage of an entry's large collection, or 0 if the entry has no large collection.
    pub(in crate::store) fn bytes_of(&self, entry: Entry<'_>) -> usize {
        if let Some(Stored::Large { slot }) = decode(entry) { self.get(slot).memory() } else { 0 }
    }

    /// Removes the large collection of an entry, if it has one. The caller must remove or overwrite the
    /// entry.
    pub(in crate::store) fn release(&mut self, entry: Entry<'_>) -> Option<Collection> {
        let Stored::Large { slot } = decode(entry)? else { return None };
        // The slot may already be empty, because `RENAME` takes the collection before it removes the entry.
        let collection = self.slots.get_mut(slot)?.take()?;
        self.bytes -= collection.memory();
        self.free.push(slot);
        if self.free.len() == self.slots.len() {
            *self = LargeCollections::default();
        }
        Some(collection)
    }

    /// Returns a copy of an entry's large collection, if it has one.
    pub(in crate::store) fn copy(&self, entry: Entry<'_>) -> Option<Collection> {
        if let Stored::Large { slot } = decode(entry)? { Some(self.get(slot).clone()) } else { None }
    }

    /// Encodes a collection as the value of a table entry. A small collection is stored inline. A large
    /// collection moves into a slot, and the value holds the slot number.
    pub(in crate::store) fn encode(&mut self, collection: Collection) -> Vec<u8> {
        let kind = collection.kind as u8;
        if collection.index.is_none() && collection.items.is_small() {
            let len = u8::try_from(collection.view().len()).expect("a block has fewer than 256 items");
            let mut value = collection.items.into_block();
            value.extend([len, kind]);
            return value;
        }
        let slot = self.free.pop().unwrap_or(self.slots.len());
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        self.bytes += collection.memory();
        self.slots[slot] = Some(collection);
        [&slot.to_le_bytes()[..], &[0, kind]].concat()
    }
}

impl Table {
    /// Returns the collection in an entry, or `None` if the entry has another type.
    pub(in crate::store) fn collection<'a>(&'a self, entry: Entry<'a>) -> Option<View<'a>> {
        Some(match decode(entry)? {
            Stored::Small { kind, block, len } => {
                View { kind, items: Items::Leaf(Block::new(block, len)), index: None }
            }
            Stored::Large { slot } => self.collections.get(slot).view(),
        })
    }

    /// Calls `change` on a key's collection. `place` is the location of the key's entry, or `None` if the key
    /// doesn't exist. Creates the key if necessary, and removes it if the collection ends up empty.
    pub(in crate::store) fn edit<T>(
        &mut self,
        key: &[u8],
        place: Option<Place>,
        kind: Type,
        change: impl FnOnce(&mut Collection) -> T,
    ) -> T {
        let mut collection = Collection::new(kind);
        match place.and_then(|place| Some((place, decode(self.get(place))?))) {
            Some((place, Stored::Large { slot })) => {
                let LargeCollections { slots, bytes, .. } = &mut self.collections;
                let large = slots[slot].as_mut().expect("an entry refers to an occupied slot");
                *bytes -= large.memory();
                let result = change(large);
                *bytes += large.memory();
                if large.view().len() == 0 {
                    self.remove(place);
                }
                return result;
            }
            Some((_, Stored::Small { block, len, .. })) => {
                // Leave room for a typical new item, to avoid a second allocation.
                let mut copy = Vec::with_capacity(block.len() + 64);
                copy.extend_from_slice(block);
                collection.items = Tree::from_block(copy, len);
            }
            None => {}
        }
        let result = change(&mut collection);
        if collection.view().len() > 0 {
            let value = self.collections.encode(collection);
            if place.is_none_or(|place| self.get(place).value() != value) {
                self.put_as(Kind::Collection, key, &value, Expires::Keep);
            }
        } else if let Some(place) = place {
            self.remove(place);
        }
        result
    }

    /// Applies a change that the primary has made to a collection.
    pub(in crate::store) fn apply_edit(&mut self, key: &[u8], edit: &Edit) {
        let kind = match edit {
            Edit::AddMembers(_) | Edit::RemoveMembers(_) => Type::Set,
            Edit::SetScores(_) | Edit::RemoveScored(_) | Edit::RemoveRanks(_) => Type::SortedSet,
            Edit::Splice(..) | Edit::RemoveEqual(..) => Type::List,
            Edit::SpliceStream(..) | Edit::RemoveEntries(_) => Type::Stream,
        };
        let place = self.find(key);
        let has_type = |place| self.collection(self.get(place)).is_some_and(|view| view.kind == kind);
        if place.is_none_or(has_type) {
            self.edit(key, place, kind, |collection| collection.apply(edit));
        }
    }
}
