//! The fields of a hash, in one of two forms.
//!
//! A small hash is *packed* into the value of its entry: each field and each value after a byte with its length. A
//! large one has a table of its own. A hash never becomes small again, and the primary decides when it becomes large.
//! So all copies have their fields in the same order, and a cursor of `HSCAN` stays valid after a failover.

use foldhash::fast::SeedableRandomState;
use indexmap::IndexMap;

/// What a field of a large hash takes beside its bytes: its places in the table, and two allocations.
const FIELD: usize = 96;
/// What a large hash takes without its fields and its key.
const LARGE: usize = 160;

/// Up to which size a hash is packed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Packing {
    /// The most fields.
    pub fields: usize,
    /// The longest field or value, in bytes. More than 255 count as 255.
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

/// A large hash. When a field is removed, the last one takes its place.
#[derive(Clone, PartialEq)]
pub(super) struct Large {
    fields: IndexMap<Box<[u8]>, Box<[u8]>, SeedableRandomState>,
    /// Its memory.
    pub(super) bytes: usize,
}

impl<'a> Fields<'a> {
    pub(super) const NONE: Fields<'static> = Fields::Packed(&[]);

    pub(super) fn len(self) -> usize {
        match self {
            Fields::Packed(_) => self.iter().count(),
            Fields::Large(large) => large.fields.len(),
        }
    }

    pub(super) fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        match self {
            Fields::Packed(_) => self.iter().find(|pair| pair.0 == field).map(|pair| pair.1),
            Fields::Large(large) => large.fields.get(field).map(|value| &**value),
        }
    }

    pub(super) fn at(self, index: usize) -> Option<Pair<'a>> {
        match self {
            Fields::Packed(_) => self.iter().nth(index),
            Fields::Large(large) => large.fields.get_index(index).map(|(field, value)| (&**field, &**value)),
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

/// Replaces, adds or removes a field of a packed hash. Returns whether it had that field.
pub(super) fn change_packed(packed: &mut Vec<u8>, field: &[u8], value: Option<&[u8]>) -> bool {
    let size = |(field, value): Pair<'_>| 2 + field.len() + value.len();
    let from: usize = Fields::Packed(packed).iter().take_while(|pair| pair.0 != field).map(size).sum();
    let old = Fields::Packed(&packed[from..]).iter().next().map_or(0, size);
    let rest = packed.split_off(from + old);
    packed.truncate(from);
    for text in value.into_iter().flat_map(|value| [field, value]) {
        packed.push(text.len().try_into().expect("a hash with a long text is large"));
        packed.extend_from_slice(text);
    }
    packed.extend(rest);
    old > 0
}

impl Large {
    pub(super) fn new(key: &[u8], packed: Fields<'_>, hasher: SeedableRandomState) -> Large {
        let mut large = Large { fields: IndexMap::with_hasher(hasher), bytes: LARGE + key.len() };
        packed.iter().for_each(|(field, value)| _ = large.change(field, Some(value)));
        large
    }

    /// Replaces, adds or removes a field. Returns whether it had that field.
    pub(super) fn change(&mut self, field: &[u8], value: Option<&[u8]>) -> bool {
        let size = |value: &[u8]| FIELD + field.len() + value.len();
        let old = match value {
            Some(value) => self.fields.insert(field.into(), value.into()),
            None => self.fields.swap_remove(field),
        };
        if self.fields.len() < self.fields.capacity() / 8 {
            self.fields.shrink_to(2 * self.fields.len());
        }
        self.bytes = self.bytes + value.map_or(0, size) - old.as_deref().map_or(0, size);
        old.is_some()
    }
}
