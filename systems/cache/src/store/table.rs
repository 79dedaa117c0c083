//! The hash table of a store, and the index of the keys that expire.
//!
//! The table only holds the five-byte [locations](Place) of entries. A hash table doubles when it grows,
//! which leaves it half empty. This table is therefore split into parts, with the largest getting twice as
//! many keys as the smallest. The parts grow at different times, which keeps the memory per key nearly
//! constant and each resize pause short.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::BuildHasher as _;
use std::hint::black_box;

use foldhash::fast::SeedableRandomState;
use hashbrown::{HashMap, HashTable};

use super::Millis;
use super::collections::{Collection, LargeCollections};
use super::entries::{Entries, Entry, Kind, New, Place, SharedChunk, Use};
use super::fields::Large;
use super::pipeline::AHEAD;
use crate::command::Expires;

/// The memory per key in the expiry index (`Table::due`), in bytes. The time and the hash take 16 bytes. The
/// rest is unused space in B-tree nodes, which are half full if keys are inserted in expiry order.
const DUE: usize = 36;
/// The capacity up to which a part of the hash table is never shrunk.
const SMALL: usize = 64;
/// The number of keys at which a table with a single part is split into several parts. Resizing one part with
/// a million keys would block the node for so long that its peers would consider it failed.
const SPLIT_KEYS: usize = 50_000;
/// The number of parts after a split.
const SPLIT_PARTS: usize = 128;

/// A hash table of keys and values.
#[derive(Clone)]
pub(super) struct Table {
    parts: Vec<HashTable<Place>>,
    hasher: SeedableRandomState,
    entries: Entries,
    /// The expiry index, which holds `(expiry time, key hash)` pairs. Two keys with the same time and hash
    /// share one pair, so background expiry may miss one of those keys. That key is removed when it is next
    /// read.
    due: BTreeSet<(Millis, u64)>,
    /// The memory allocated by the hash tables in `parts`, in bytes. It excludes the entries.
    index: usize,
    /// The fields of large hashes, by key. `large_bytes` is their total memory usage.
    pub(super) large: HashMap<Box<[u8]>, Large, SeedableRandomState>,
    pub(super) large_bytes: usize,
    pub(super) collections: LargeCollections,
    /// The way to record the current command's key accesses for eviction: as a time (LRU) or with a counter
    /// (LFU).
    pub(super) now: Use,
}

impl Table {
    pub(super) fn new(parts: usize, hasher: SeedableRandomState) -> Table {
        Table {
            parts: vec![HashTable::new(); parts],
            large: HashMap::with_hasher(hasher.clone()),
            large_bytes: 0,
            collections: LargeCollections::default(),
            hasher,
            entries: Entries::default(),
            due: BTreeSet::new(),
            index: 0,
            now: Use::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// How many keys have an expiry time.
    pub(super) fn expiring(&self) -> usize {
        self.due.len()
    }

    /// Returns the total memory usage in bytes, including the hash table and the expiry index.
    pub(super) fn bytes(&self) -> usize {
        self.entries.bytes() + self.index + self.due.len() * DUE + self.large_bytes + self.collections.bytes
    }

    /// Returns the memory usage of one key and its value, in bytes.
    pub(super) fn bytes_of(&self, place: Place) -> usize {
        let entry = self.get(place);
        let fields = self.large.get(entry.key()).map_or(0, |large| large.bytes);
        let members = self.collections.bytes_of(entry);
        entry.size() + size_of::<Place>() + 1 + entry.expires().map_or(0, |_| DUE) + fields + members
    }

    /// Returns the reply to `TYPE` for an entry.
    pub(super) fn type_name(&self, entry: Entry<'_>) -> &'static str {
        match self.collection(entry) {
            Some(collection) => collection.kind.name(),
            None if entry.kind() == Kind::String => "string",
            None => "hash",
        }
    }

    /// Iterates over the entries in one part of the hash table. Returns `None` if `part` is out of range.
    pub(super) fn entries_of(&self, part: usize) -> Option<impl Iterator<Item = Entry<'_>>> {
        Some(self.parts.get(part)?.iter().map(|place| self.entries.get(*place)))
    }

    /// The memory of the hash table, in bytes.
    #[cfg(test)]
    pub(super) fn index_bytes(&self) -> usize {
        self.index
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.entries.iter()
    }

    /// Returns all entries, for a snapshot.
    pub(super) fn share_entries(&mut self) -> Vec<SharedChunk> {
        self.entries.share()
    }

    fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash_one(key)
    }

    /// Returns the index of the part that holds keys with this hash. The distribution is skewed, so that the
    /// parts don't all resize at the same time. The last part gets about twice as many keys as the first.
    fn part(&self, hash: u64) -> usize {
        // Take 16 bits that the part's own table doesn't use, as a fixed-point fraction `x` between 0 and 1.
        // Then skew `x` with `x + 0.344 * x * (1 - x)`, which approximates `log2(1 + x)`.
        let x = hash >> 40 & 0xffff;
        let x = (x * (88_080 - ((22_544 * x) >> 16))) >> 16;
        usize::try_from((x * self.parts.len() as u64) >> 16).unwrap_or(0)
    }

    /// Returns the location of a key's entry, which is valid until the next change.
    pub(super) fn find(&self, key: &[u8]) -> Option<Place> {
        let hash = self.hash(key);
        self.parts[self.part(hash)].find(hash, |place| self.entries.get(*place).key() == key).copied()
    }

    pub(super) fn get(&self, place: Place) -> Entry<'_> {
        self.entries.get(place)
    }

    /// Records an access to an entry.
    pub(super) fn touch(&mut self, place: Place) {
        self.entries.touch(place, self.now);
    }

    /// Prefetches each key's data from its table into the CPU cache. Each step follows one level of
    /// indirection for all keys, so that their cache misses overlap.
    pub(super) fn read_ahead(keys: &[Option<(&Table, &[u8])>; AHEAD]) {
        let buckets = keys.map(|key| {
            let (table, key) = key?;
            let hash = table.hash(key);
            let part = &table.parts[table.part(hash)];
            Some((table, part, part.iter_hash_buckets(hash).next()?))
        });
        let places = buckets.map(|bucket| {
            let (table, part, bucket) = bucket?;
            Some((table, *part.get_bucket(bucket)?))
        });
        let bytes = places.map(|place| place.map_or(0, |(table, place)| table.entries.get(place).read()));
        black_box(bytes);
    }

    /// Sets a key to a string. Returns the key's resulting expiry time.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8], expires: Expires) -> Option<Millis> {
        if !self.large.is_empty() {
            self.large_bytes -= self.large.remove(key).map_or(0, |large| large.bytes);
        }
        self.put_as(Kind::String, key, value, expires)
    }

    /// Sets a key to an encoded value of the given kind. Returns the key's resulting expiry time.
    pub(super) fn put_as(
        &mut self,
        kind: Kind,
        key: &[u8],
        value: &[u8],
        expires: Expires,
    ) -> Option<Millis> {
        if matches!(&self.parts[..], [only] if only.len() >= SPLIT_KEYS) {
            self.split();
        }
        let (hash, now) = (self.hash(key), self.now);
        let part = self.part(hash);
        let Table { parts, entries, hasher, .. } = self;
        let Some(place) = parts[part].find_mut(hash, |place| entries.get(*place).key() == key) else {
            let expires = if let Expires::At(at) = expires { Some(at) } else { None };
            let place = entries.add(&New { kind, key, value, expires, accessed: now.after(None) });
            let part = &mut parts[part];
            if part.len() == part.capacity() {
                self.index -= part.allocation_size();
                part.reserve(1, |place| hasher.hash_one(entries.get(*place).key()));
                self.index += part.allocation_size();
            }
            part.insert_unique(hash, place, |place| hasher.hash_one(entries.get(*place).key()));
            self.due.extend(expires.map(|at| (at, hash)));
            return expires;
        };
        let before = entries.get(*place).expires();
        let last = entries.get(*place).accessed();
        let after = match expires {
            Expires::Keep => before,
            Expires::Never => None,
            Expires::At(at) => Some(at),
        };
        if before.is_some() == after.is_some()
            && entries.get(*place).kind() == kind
            && entries.replace(*place, value, now)
        {
            if let Some(at) = after {
                entries.set_expiry(*place, at);
            }
        } else {
            // Free the old entry's large collection, if any, when another type overwrites it. If `kind` is
            // `Collection`, the same collection is just being rewritten, so it must be kept.
            if kind != Kind::Collection {
                self.collections.release(entries.get(*place));
            }
            let new = New { kind, key, value, expires: after, accessed: now.after(Some(last)) };
            let old = std::mem::replace(place, entries.add(&new));
            self.free(old);
        }
        self.note_expiry(hash, before, after);
        after
    }

    /// Spreads the keys over [`SPLIT_PARTS`] parts.
    #[cold]
    fn split(&mut self) {
        let old = std::mem::replace(&mut self.parts, vec![HashTable::new(); SPLIT_PARTS]);
        let hash_of = |place: &Place| self.hasher.hash_one(self.entries.get(*place).key());
        for place in old.into_iter().flatten() {
            let hash = hash_of(&place);
            let part = self.part(hash);
            self.parts[part].insert_unique(hash, place, hash_of);
        }
        self.index = self.parts.iter().map(HashTable::allocation_size).sum();
    }

    /// Removes an entry that the table does not refer to any more.
    fn free(&mut self, place: Place) {
        let Some(from) = self.entries.remove(place) else { return };
        // Another entry has moved into the gap, so update its location.
        let hash = self.hash(self.entries.get(place).key());
        let part = self.part(hash);
        let moved = self.parts[part].find_mut(hash, |place| *place == from);
        *moved.expect("every entry is in the table") = place;
    }

    fn note_expiry(&mut self, hash: u64, before: Option<Millis>, after: Option<Millis>) {
        if before != after {
            before.map(|before| self.due.remove(&(before, hash)));
            self.due.extend(after.map(|after| (after, hash)));
        }
    }

    /// Appends to the value of a key. Returns its new length, or `None` if the key does not exist.
    pub(super) fn append(&mut self, key: &[u8], more: &[u8]) -> Option<usize> {
        let place = self.find(key)?;
        let length = self.entries.get(place).value().len() + more.len();
        if !self.entries.append(place, more, self.now) {
            let value = [self.entries.get(place).value(), more].concat();
            self.put(key, &value, Expires::Keep);
        }
        Some(length)
    }

    /// Overwrites part of a string, padding it with zeros first if it is too short.
    pub(super) fn overwrite(&mut self, key: &[u8], offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        match self.find(key).map(|place| self.get(place).value().len()) {
            Some(length) => _ = self.append(key, &vec![0; end.saturating_sub(length)]),
            None => _ = self.put(key, &vec![0; end], Expires::Never),
        }
        self.entries.overwrite(self.find(key).expect("it was just written"), offset, bytes);
    }

    /// Changes the expiry time of a key.
    pub(super) fn set_expiry(&mut self, key: &[u8], at: Option<Millis>) {
        let Some(place) = self.find(key) else { return };
        let before = self.entries.get(place).expires();
        if let (Some(_), Some(at)) = (before, at) {
            self.entries.set_expiry(place, at);
            return self.note_expiry(self.hash(key), before, Some(at));
        }
        if before != at {
            let value = self.entries.get(place).value().to_vec();
            self.put_as(self.get(place).kind(), key, &value, at.map_or(Expires::Never, Expires::At));
        }
    }

    pub(super) fn remove(&mut self, place: Place) {
        let entry = self.entries.get(place);
        if entry.kind() == Kind::LargeHash {
            self.large_bytes -= self.large.remove(entry.key()).map_or(0, |large| large.bytes);
        }
        self.collections.release(entry);
        let (hash, expires) = (self.hash(entry.key()), entry.expires());
        let part = self.part(hash);
        let (part, entries, hasher) = (&mut self.parts[part], &self.entries, &self.hasher);
        let found = part.find_entry(hash, |other| *other == place);
        found.expect("every entry is in the table").remove();
        if part.capacity() > SMALL && part.len() < part.capacity() / 8 {
            self.index -= part.allocation_size();
            part.shrink_to(part.len() * 2, |place| hasher.hash_one(entries.get(*place).key()));
            self.index += part.allocation_size();
        }
        self.note_expiry(hash, expires, None);
        self.free(place);
    }

    /// Removes the large collection of an entry, if it has one, so that it can move to another key.
    pub(super) fn take_collection(&mut self, place: Place) -> Option<Collection> {
        self.collections.release(self.entries.get(place))
    }

    /// Returns the earliest expiry time of any key.
    pub(super) fn next_due(&self) -> Option<Millis> {
        self.due.first().map(|(at, _)| *at)
    }

    /// The key that expires next.
    pub(super) fn first_due(&self) -> Option<Place> {
        self.due.first().map(|due| self.find_due(*due))
    }

    /// Iterates over the keys that have expired.
    pub(super) fn expired(&self, now: Millis) -> impl Iterator<Item = Place> {
        self.due.iter().take_while(move |(at, _)| *at <= now).map(|due| self.find_due(*due))
    }

    fn find_due(&self, (at, hash): (Millis, u64)) -> Place {
        let is_due = |place: &Place| {
            let entry = self.entries.get(*place);
            entry.expires() == Some(at) && self.hash(entry.key()) == hash
        };
        let place = self.parts[self.part(hash)].find(hash, is_due);
        *place.expect("every key in `due` is in the table")
    }

    /// Picks an entry using the random `number`. If `expiring` is true, only considers entries with an expiry
    /// time.
    pub(super) fn random(&self, number: u64, expiring: bool) -> Option<Place> {
        self.entries.random(number, expiring)
    }

    /// Removes all keys.
    pub(super) fn clear(&mut self) {
        *self = self.empty();
    }

    /// Returns an empty table with the same hasher and number of parts.
    pub(super) fn empty(&self) -> Table {
        Table { now: self.now, ..Table::new(self.parts.len(), self.hasher.clone()) }
    }
}

impl PartialEq for Table {
    fn eq(&self, other: &Table) -> bool {
        let is_in_other = |own: Entry<'_>| {
            let Some(theirs) = other.find(own.key()).map(|place| other.get(place)) else { return false };
            // Compare collections by their contents, because equal collections can have different encodings.
            let has_same_value = match self.collection(own) {
                Some(collection) => other.collection(theirs) == Some(collection),
                None => own.kind() == theirs.kind() && own.value() == theirs.value(),
            };
            has_same_value && own.expires() == theirs.expires()
        };
        self.len() == other.len() && self.large == other.large && self.iter().all(is_in_other)
    }
}

impl Eq for Table {}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
