//! Changes the keys of a table: applies replicated writes (`Effect`), copies or moves values, and updates
//! hash fields.

use super::Millis;
use super::collections::Collection;
use super::entries::{Entry, Kind, Place};
use super::fields::{Fields, Large, change_packed};
use super::table::Table;
use crate::command::Expires;
use crate::effect::Effect;

/// The value and expiry time of a key that is being copied or moved.
pub(super) struct Content {
    kind: Kind,
    value: Vec<u8>,
    expires: Option<Millis>,
    large: Option<Large>,
    collection: Option<Collection>,
}

impl Table {
    pub(super) fn apply(&mut self, effect: &Effect) {
        match effect {
            Effect::Put { key, value, expires } => {
                _ = self.put(key, value, expires.map_or(Expires::Never, Expires::At));
            }
            Effect::Append { key, more } => _ = self.append(key, more),
            Effect::Overwrite { key, offset, bytes } => self.overwrite(key, *offset, bytes),
            Effect::Fields { key, fields, is_large } => {
                self.change_fields(
                    key,
                    fields.iter().map(|(field, value)| (&**field, value.as_deref())),
                    *is_large,
                );
            }
            Effect::Copied { key, from, moves } => {
                if let Some(place) = self.find(from) {
                    let content = self.content(place, *moves);
                    self.insert(key, content);
                }
            }
            Effect::Expires { key, at } => self.set_expiry(key, *at),
            Effect::Removed(key) | Effect::Expired(key) | Effect::Evicted(key) => self.remove_key(key),
            Effect::Cleared => self.clear(),
        }
    }

    fn remove_key(&mut self, key: &[u8]) {
        if let Some(place) = self.find(key) {
            self.remove(place);
        }
    }

    /// Returns an entry's content. If `moves` is true, removes the entry, which avoids copying a large value.
    pub(super) fn content(&mut self, place: Place, moves: bool) -> Content {
        let entry = self.get(place);
        let key = entry.key().to_vec();
        let kind = entry.kind();
        let value = entry.value().to_vec();
        let expires = entry.expires();
        let mut large = if moves { self.large.remove(&*key) } else { self.large.get(&*key).cloned() };
        let collection =
            if moves { self.take_collection(place) } else { self.collections.copy(self.get(place)) };
        if moves {
            self.large_bytes -= large.as_ref().map_or(0, |large| large.bytes);
            self.remove(place);
        }
        if let Some(large) = &mut large {
            large.bytes -= key.len();
        }
        Content { kind, value, expires, large, collection }
    }

    /// Creates a key. The key must not exist yet.
    pub(super) fn insert(&mut self, key: &[u8], content: Content) {
        let Content { kind, mut value, expires, large, collection } = content;
        if let Some(collection) = collection {
            value = self.collections.encode(collection);
        }
        if let Some(mut large) = large {
            large.bytes += key.len();
            self.large_bytes += large.bytes;
            self.large.insert(key.into(), large);
        }
        self.put_as(kind, key, &value, expires.map_or(Expires::Never, Expires::At));
    }

    /// The fields of an entry, if it is a hash.
    pub(super) fn fields<'a>(&'a self, entry: Entry<'a>) -> Option<Fields<'a>> {
        match entry.kind() {
            Kind::String | Kind::Collection => None,
            Kind::PackedHash => Some(Fields::Packed(entry.value())),
            Kind::LargeHash => Some(Fields::Large(&self.large[entry.key()])),
        }
    }

    /// Sets hash fields, or removes them if the value is `None`. Returns how many of the fields existed
    /// before.
    pub(super) fn change_fields<'a>(
        &mut self,
        key: &[u8],
        changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        is_large: bool,
    ) -> usize {
        match self.find(key).and_then(|place| self.fields(self.get(place))).unwrap_or(Fields::NONE) {
            Fields::Packed(packed) if !is_large => {
                let mut packed = packed.to_vec();
                let had = changes.filter(|(field, value)| change_packed(&mut packed, field, *value)).count();
                if packed.is_empty() {
                    self.remove_key(key);
                } else {
                    self.put_as(Kind::PackedHash, key, &packed, Expires::Keep);
                }
                return had;
            }
            packed @ Fields::Packed(_) => {
                let large = Large::new(key, packed, self.large.hasher().clone());
                self.large_bytes += large.bytes;
                self.large.insert(key.into(), large);
                self.put_as(Kind::LargeHash, key, &[], Expires::Keep);
            }
            Fields::Large(_) => {}
        }
        let large = self.large.get_mut(key).expect("the hash is large by now");
        self.large_bytes -= large.bytes;
        let had = changes.filter(|(field, value)| large.change(field, *value)).count();
        self.large_bytes += large.bytes;
        if Fields::Large(large).len() == 0 {
            self.remove_key(key);
        }
        had
    }
}
