//! The fields of a hash, in one of two forms.
//!
//! A small hash is *packed* into its entry's value, with a one-byte length before each field and value. A
//! large hash has its own table. The primary decides when to convert a hash, and it is never converted back.
//! All replicas therefore keep the fields in the same order, so an `HSCAN` cursor stays valid after a
//! failover.

use std::hash::BuildHasher as _;
use std::mem;
use std::sync::Arc;

use foldhash::fast::SeedableRandomState;
use hashbrown::HashTable;

use super::copy_on_write::CowVec;

/// The overhead per field of a large hash, in bytes. It covers the table slots and two allocations.
const FIELD: usize = 96;
/// The fixed overhead of a large hash, in bytes.
const LARGE: usize = 160;
/// The number of fields in a chunk of a large hash. During a snapshot, a write copies only the chunks that it
/// changes.
const CHUNK: usize = 64;

/// The size limits for a packed hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Packing {
    /// The maximum number of fields.
    pub fields: usize,
    /// The maximum length of a field or value, in bytes. Limits above 255 are treated as 255.
    pub length: usize,
}

impl Default for Packing {
    fn default() -> Packing {
        Packing { fields: 128, length: 64 }
    }
}

pub(super) type Pair<'a> = (&'a [u8], &'a [u8]);

/// The fields of a hash.
#[derive(Clone, Copy)]
pub(super) enum Fields<'a> {
    Packed(&'a [u8]),
    Large(&'a Large),
}

/// A hash that is too large for the packed encoding. When a field is removed, the last field moves into its
/// position.
#[derive(Clone)]
pub(super) struct Large {
    /// The fields in order. All chunks except the last are full.
    chunks: Vec<CowVec<Field>>,
    /// The position of each field, by the hash of its name.
    positions: HashTable<usize>,
    hasher: SeedableRandomState,
    /// The memory usage in bytes.
    pub(super) bytes: usize,
}

/// A field of a large hash.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Field {
    /// The hash of `name`, so that the table can grow without reading the names.
    hash: u64,
    name: Box<[u8]>,
    value: Box<[u8]>,
}

impl Field {
    pub(super) fn pair(&self) -> Pair<'_> {
        (&self.name, &self.value)
    }
}

impl<'a> Fields<'a> {
    pub(super) const NONE: Fields<'static> = Fields::Packed(&[]);

    pub(super) fn len(self) -> usize {
        match self {
            Fields::Packed(_) => self.iter().count(),
            Fields::Large(large) => large.positions.len(),
        }
    }

    pub(super) fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        match self {
            Fields::Packed(_) => self.iter().find(|pair| pair.0 == field).map(|pair| pair.1),
            Fields::Large(large) => {
                let position = large.position(large.hasher.hash_one(field), field)?;
                Some(&field_at(&large.chunks, position).value)
            }
        }
    }

    pub(super) fn at(self, index: usize) -> Option<Pair<'a>> {
        match self {
            Fields::Packed(_) => self.iter().nth(index),
            Fields::Large(large) => large.chunks.get(index / CHUNK)?.get(index % CHUNK).map(Field::pair),
        }
    }

    pub(super) fn iter(mut self) -> impl Iterator<Item = Pair<'a>> {
        (0..).map_while(move |index| match &mut self {
            Fields::Packed(rest) => Some((take(rest)?, take(rest)?)),
            large @ Fields::Large(_) => large.at(index),
        })
    }
}

fn take<'a>(packed: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = *packed.split_off_first()?;
    packed.split_off(..usize::from(length))
}

/// Sets a field of a packed hash, or removes it if `value` is `None`. Returns true if the field existed
/// before.
pub(super) fn change_packed(packed: &mut Vec<u8>, field: &[u8], value: Option<&[u8]>) -> bool {
    let size = |(field, value): Pair<'_>| 2 + field.len() + value.len();
    let from: usize = Fields::Packed(packed).iter().take_while(|pair| pair.0 != field).map(size).sum();
    let old = Fields::Packed(&packed[from..]).iter().next().map_or(0, size);
    let rest = packed.split_off(from + old);
    packed.truncate(from);
    for text in value.into_iter().flat_map(|value| [field, value]) {
        packed.push(text.len().try_into().expect("a packed hash has only short strings"));
        packed.extend_from_slice(text);
    }
    packed.extend(rest);
    old > 0
}

impl Large {
    pub(super) fn new(key: &[u8], packed: Fields<'_>, hasher: SeedableRandomState) -> Large {
        let mut large = Large {
            chunks: Vec::with_capacity(1),
            positions: HashTable::new(),
            hasher,
            bytes: LARGE + key.len(),
        };
        packed.iter().for_each(|(field, value)| _ = large.change(field, Some(value)));
        large
    }

    /// Sets a field, or removes it if `value` is `None`. Returns true if the field existed before.
    pub(super) fn change(&mut self, field: &[u8], value: Option<&[u8]>) -> bool {
        let size = |value: &[u8]| FIELD + field.len() + value.len();
        let hash = self.hasher.hash_one(field);
        let old = match (self.position(hash, field), value) {
            (Some(position), Some(value)) => {
                Some(mem::replace(&mut self.field_mut(position).value, value.into()))
            }
            (Some(position), None) => Some(self.swap_remove(hash, position).value),
            (None, Some(value)) => {
                self.push(Field { hash, name: field.into(), value: value.into() });
                None
            }
            (None, None) => None,
        };
        self.bytes = self.bytes + value.map_or(0, size) - old.as_deref().map_or(0, size);
        old.is_some()
    }

    /// Returns the fields in order, for a snapshot.
    pub(super) fn share(&mut self) -> Vec<Arc<Vec<Field>>> {
        self.chunks.iter_mut().map(CowVec::share).collect()
    }

    fn position(&self, hash: u64, name: &[u8]) -> Option<usize> {
        self.positions.find(hash, |position| *field_at(&self.chunks, *position).name == *name).copied()
    }

    fn field_mut(&mut self, position: usize) -> &mut Field {
        &mut self.chunks[position / CHUNK][position % CHUNK]
    }

    fn push(&mut self, field: Field) {
        let position = self.positions.len();
        self.positions.insert_unique(field.hash, position, |other| field_at(&self.chunks, *other).hash);
        if position.is_multiple_of(CHUNK) {
            self.chunks.push(Vec::new().into());
        }
        self.chunks[position / CHUNK].push(field);
    }

    /// Removes a field, and moves the last field to its position.
    fn swap_remove(&mut self, hash: u64, position: usize) -> Field {
        self.positions.find_entry(hash, |other| *other == position).expect("the field exists").remove();
        let last = self.positions.len();
        let mut field = self.chunks[last / CHUNK].pop().expect("no chunk is empty");
        self.chunks.truncate(last.div_ceil(CHUNK));
        if position != last {
            *self.positions.find_mut(field.hash, |other| *other == last).expect("the field exists") =
                position;
            mem::swap(&mut field, self.field_mut(position));
        }

        if last < self.positions.capacity() / 8 {
            self.positions.shrink_to(2 * last, |other| field_at(&self.chunks, *other).hash);
            self.chunks.shrink_to_fit();
        }
        field
    }
}

fn field_at(chunks: &[CowVec<Field>], position: usize) -> &Field {
    &chunks[position / CHUNK][position % CHUNK]
}

/// Hashes with the same fields are equal, in any order.
impl PartialEq for Large {
    fn eq(&self, other: &Large) -> bool {
        let is_in_other = |(name, value): Pair<'_>| Fields::Large(other).get(name) == Some(value);
        self.positions.len() == other.positions.len() && Fields::Large(self).iter().all(is_in_other)
    }
}
