//! The changes that a primary sends to its replicas.
//!
//! A mutation describes the result of a command, so applying it involves no choice. For example, `SPOP` sends
//! the members that it removed. A change to a collection contains only the affected members, not the whole
//! collection.
//!
//! A [`Mutation::Key`] is encoded exactly like its [`Effect`], so older nodes that don't support collections
//! can decode it.

mod databases;

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use serde::de::value::{EnumAccessDeserializer, U32Deserializer};
use serde::de::{DeserializeSeed, EnumAccess, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::effect::{Changes, Effect, Journal};
pub use databases::DatabaseEffect;
pub(crate) use databases::DatabaseOp;

/// The variant number of [`Mutation::Collection`] on the wire. The variants of [`Effect`] have the lower
/// numbers.
const COLLECTION_TAG: u32 = 10;
/// The variant number of [`Mutation::Database`].
const DATABASE_TAG: u32 = 12;

/// The [cost](Mutation::cost) of one key or hash field, in addition to its bytes.
const KEY_COST: usize = 128;
/// The `Mutation::cost` overhead of each set or sorted set member. It is high because a member is inserted
/// into one or two trees.
const MEMBER_COST: usize = 256;
/// The `Mutation::cost` overhead of each list element.
const ELEMENT_COST: usize = 16;

/// One change to a store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Mutation {
    /// A change to a string, to a hash, or to a key as a whole.
    Key(Effect),
    /// A change to the members of a list, a set, a sorted set or a stream.
    Collection(CollectionEffect),
    /// A change that involves two databases, or a switch to another database for the mutations that follow.
    Database(DatabaseEffect),
}

/// A change to the members of a list, a set, a sorted set or a stream.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct CollectionEffect {
    pub(crate) key: Bytes,
    pub(crate) edit: Edit,
}

/// How a collection changes. New variants must go at the end, and need a new feature level.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) enum Edit {
    /// Adds members to a set.
    AddMembers(Strings),
    /// Removes members from a set.
    RemoveMembers(Strings),
    /// Adds members to a sorted set, or changes their scores.
    SetScores(Strings),
    /// Removes members from a sorted set.
    RemoveScored(Strings),
    /// Removes the members with these ranks from a sorted set.
    RemoveRanks(Range<usize>),
    /// Replaces a range of a list with other elements.
    Splice(Range<usize>, Strings),
    /// Removes every occurrence of an element from a range of a list.
    RemoveEqual(Range<usize>, Bytes),
    /// Replaces a range of a stream's items, which are its entries followed by its last ID.
    SpliceStream(Range<usize>, Strings),
    /// Removes the entries with these IDs from a stream.
    RemoveEntries(Strings),
}

/// Byte strings in one allocation, each preceded by its length as four bytes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Strings(Bytes);

impl Strings {
    /// Encodes sorted set members, each prefixed with its score as eight bytes.
    pub(crate) fn from_scored<'a>(pairs: impl Iterator<Item = (&'a [u8], f64)>) -> Strings {
        let mut bytes = Vec::new();
        pairs.for_each(|(member, score)| push(&mut bytes, &score.to_le_bytes(), member));
        Strings(bytes.into())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let length = u32::from_le_bytes(*rest.split_off(..4)?.first_chunk()?);
            rest.split_off(..length as usize)
        })
    }

    /// Iterates over the pairs that were passed to [`from_scored`](Strings::from_scored).
    pub(crate) fn scored(&self) -> impl Iterator<Item = (&[u8], f64)> {
        let pairs = self.iter().filter_map(<[u8]>::split_first_chunk);
        // Skip NaN scores, which only a corrupt message can contain. They would break the order of the sorted
        // set.
        pairs.map(|(score, member)| (member, f64::from_le_bytes(*score))).filter(|(_, score)| !score.is_nan())
    }
}

impl<'a> FromIterator<&'a [u8]> for Strings {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(strings: I) -> Strings {
        let mut bytes = Vec::new();
        strings.into_iter().for_each(|string| push(&mut bytes, &[], string));
        Strings(bytes.into())
    }
}

fn push(bytes: &mut Vec<u8>, prefix: &[u8], string: &[u8]) {
    let length = u32::try_from(prefix.len() + string.len()).expect("strings are smaller than 4 GiB");
    bytes.reserve(4 + length as usize);
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(prefix);
    bytes.extend_from_slice(string);
}

impl Mutation {
    pub(crate) fn collection(key: &[u8], edit: Edit) -> Mutation {
        Mutation::Collection(CollectionEffect { key: Bytes::copy_from_slice(key), edit })
    }

    /// Returns the key that changes, or `None` if the mutation concerns whole databases.
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Mutation::Key(effect) => effect.key(),
            Mutation::Collection(effect) => Some(&effect.key),
            Mutation::Database(DatabaseEffect(DatabaseOp::Import { key, .. })) => Some(key),
            Mutation::Database(_) => None,
        }
    }

    /// Returns the size of the keys and values that this mutation carries, in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Mutation::Key(effect) => effect.size(),
            Mutation::Database(effect) => effect.to_effect().as_ref().map_or(0, Effect::size),
            Mutation::Collection(CollectionEffect { key, edit }) => match edit {
                Edit::AddMembers(Strings(bytes))
                | Edit::RemoveMembers(Strings(bytes))
                | Edit::SetScores(Strings(bytes))
                | Edit::RemoveScored(Strings(bytes))
                | Edit::Splice(_, Strings(bytes))
                | Edit::SpliceStream(_, Strings(bytes))
                | Edit::RemoveEntries(Strings(bytes))
                | Edit::RemoveEqual(_, bytes) => key.len() + bytes.len(),
                Edit::RemoveRanks(_) => key.len(),
            },
        }
    }

    /// Estimates the work of sending and applying this mutation, in bytes. The cost is the mutation's size
    /// plus a fixed overhead for each key, field or member. For example, a megabyte of short set members
    /// costs far more than a single value of that size.
    pub(crate) fn cost(&self) -> usize {
        let items = match self {
            Mutation::Key(Effect::Fields { fields, .. }) => fields.len() * KEY_COST,
            Mutation::Database(DatabaseEffect(DatabaseOp::Select(_))) => return 0,
            Mutation::Key(_) | Mutation::Database(_) => 0,
            Mutation::Collection(effect) => match &effect.edit {
                Edit::AddMembers(members)
                | Edit::RemoveMembers(members)
                | Edit::SetScores(members)
                | Edit::RemoveScored(members)
                | Edit::RemoveEntries(members) => members.iter().count() * MEMBER_COST,
                Edit::Splice(_, elements) | Edit::SpliceStream(_, elements) => {
                    elements.iter().count() * ELEMENT_COST
                }
                Edit::RemoveRanks(_) | Edit::RemoveEqual(..) => MEMBER_COST,
            },
        };
        KEY_COST + self.size() + items
    }
}

/// Returns the sum of the mutations' [costs](Mutation::cost).
pub(crate) fn total_cost(mutations: &[Mutation]) -> usize {
    mutations.iter().map(Mutation::cost).sum()
}

impl Changes {
    /// Adds the keys that these mutations change.
    pub fn add_all(&mut self, mutations: &[Mutation]) {
        for mutation in mutations {
            match mutation {
                Mutation::Key(effect) => self.add(effect),
                Mutation::Collection(effect) => self.keys.push(effect.key.clone()),
                Mutation::Database(effect) => {
                    if let Some(effect) = effect.to_effect() {
                        self.add(&effect);
                    }
                }
            }
        }
    }
}

/// A collector for mutations. `Log(None)` discards them without building them.
pub(crate) struct Log<'a>(pub(crate) Option<&'a mut Vec<Mutation>>);

impl Log<'_> {
    pub(crate) fn push(&mut self, mutation: impl FnOnce() -> Mutation) {
        if let Some(mutations) = &mut self.0 {
            mutations.push(mutation());
        }
    }
}

impl Journal for Log<'_> {
    fn note(&mut self, effect: impl FnOnce() -> Effect) {
        self.push(|| Mutation::Key(effect()));
    }

    fn note_in(&mut self, database: usize, effect: impl FnOnce() -> Effect) {
        self.enter(database);
        self.note(effect);
        self.leave(database);
    }
}

impl Serialize for Mutation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Mutation::Key(effect) => effect.serialize(serializer),
            Mutation::Collection(effect) => {
                serializer.serialize_newtype_variant("Mutation", COLLECTION_TAG, "Collection", effect)
            }
            Mutation::Database(effect) => {
                serializer.serialize_newtype_variant("Mutation", DATABASE_TAG, "Database", effect)
            }
        }
    }
}

impl<'de> Deserialize<'de> for Mutation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Mutation, D::Error> {
        deserializer.deserialize_enum("Mutation", &[], MutationVisitor)
    }
}

struct MutationVisitor;

impl<'de> Visitor<'de> for MutationVisitor {
    type Value = Mutation;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mutation")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Mutation, A::Error> {
        match data.variant()? {
            (COLLECTION_TAG, fields) => fields.newtype_variant().map(Mutation::Collection),
            (DATABASE_TAG, fields) => fields.newtype_variant().map(Mutation::Database),
            (tag, fields) => {
                Effect::deserialize(EnumAccessDeserializer::new(Tagged { tag, fields })).map(Mutation::Key)
            }
        }
    }
}

/// An adapter that replays an already consumed variant tag, so that the derived deserializer of `Effect` can
/// decode the variant.
struct Tagged<V> {
    tag: u32,
    fields: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for Tagged<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((seed.deserialize(U32Deserializer::new(self.tag))?, self.fields))
    }
}
