//! A slab allocator for a store's entries, which packs entries of similar size together.
//!
//! Most keys and values are short. Allocating each separately would add at least 16 bytes of overhead and
//! fragment the heap. Instead, entries of the same *size class* share chunks. When an entry is removed, the
//! last entry of its class moves into the gap. Each class therefore has at most one partly empty chunk, and a
//! random entry can be picked without a search.
//!
//! Entries with an expiry time have separate classes, so they are just as easy to sample. Entries above 4 KiB
//! are allocated individually, because moving them would be too slow.

use std::fmt;
use std::sync::Arc;

use super::Millis;
use super::copy_on_write::CowVec;

/// The size of a chunk in bytes.
const CHUNK: usize = 32 << 10;
/// The class number of entries that are too large for a chunk, and are allocated individually. Those with an
/// expiry time use `LARGE + 1`.
const LARGE: u8 = 2 * (CLASSES + 1);
/// The largest size class for entries in chunks.
const CLASSES: u8 = 56;
/// The size of the largest class in bytes.
const LARGEST: usize = 4096;
/// The size of an entry's header, which holds the key length and kind, the padding length, and the access
/// time.
const HEADER: usize = 8;
/// The size of the optional expiry time after the header, in bytes.
const EXPIRY: usize = 8;

/// The number of bits that hold the key length in the first 32-bit word of an entry's header. The remaining
/// two bits hold the entry's `Kind`.
const KEY_BITS: u32 = 30;

/// The type and encoding of an entry's value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    String,
    /// The [fields](super::fields) of a small hash.
    PackedHash,
    /// A large hash, whose fields are in a separate table. The entry's value is empty.
    LargeHash,
    /// A list, a set, a sorted set or a stream. The value's last byte identifies the [collection
    /// type](super::collections).
    Collection,
}

/// The location of an entry. It can change when another entry of the same class is removed.
///
/// The bytes hold the index within the class, and the class. A struct with two integers would need three
/// bytes of padding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place([u8; 5]);

/// A key with its value, expiry time and access time.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    bytes: &'a [u8],
    /// The key's offset in `bytes`.
    from: usize,
}

/// The contents of a new entry.
#[derive(Clone, Copy)]
pub(super) struct New<'a> {
    pub(super) kind: Kind,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    pub(super) expires: Option<Millis>,
    pub(super) accessed: AccessStamp,
}

/// An entry's last access time, as a 24-bit count of 256 ms units that wraps around after 49 days. Under LFU
/// eviction, the bytes hold a 16-bit minute and an access counter instead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct AccessStamp([u8; 3]);

/// The way to record an access to an entry, which depends on the eviction policy.
#[derive(Clone, Copy, Debug)]
pub(super) enum Use {
    /// Records the access time, for LRU eviction.
    At(AccessStamp),
    /// Records the minute of the access and a counter, for LFU eviction. As in Redis, the counter grows
    /// logarithmically with accesses, and decays by 1 per idle minute.
    Counted {
        /// The current minute.
        minute: u16,
        /// A random number that decides whether this access increments the counter.
        random: u32,
    },
}

/// The initial LFU counter. It gives a new entry a chance to be used before it is evicted.
const NEW: u8 = 5;

/// All entries of one database.
#[derive(Debug, Default)]
pub(super) struct Entries {
    classes: Vec<Class>,
    /// The individually allocated entries, without and with an expiry time.
    large: [Vec<CowVec<u8>>; 2],
    /// The total memory usage of the entries, in bytes.
    bytes: usize,
    /// The number of entries without an expiry time, and the number with an expiry time.
    counts: [usize; 2],
}

/// The entries of one size class.
#[derive(Clone, Debug)]
struct Class {
    /// The size of an entry.
    size: usize,
    /// The number of low index bits that give the position within a chunk. The high bits give the chunk
    /// number.
    shift: u32,
    /// The number of entries in this class.
    count: usize,
    /// The number of entries that fit in one chunk.
    per_chunk: usize,
    chunks: Vec<CowVec<u8>>,
}

/// Entries of one size that a snapshot shares with the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct SharedChunk {
    bytes: Arc<Vec<u8>>,
    entry_size: usize,
    expires: bool,
}

impl SharedChunk {
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.bytes.chunks_exact(self.entry_size).map(|bytes| Entry::new(bytes, self.expires))
    }
}

impl Place {
    fn new(class: u8, index: usize) -> Place {
        let index = u32::try_from(index).expect("a class has at most 2^32 entries");
        let [a, b, c, d] = index.to_le_bytes();
        Place([a, b, c, d, class])
    }

    fn class(self) -> u8 {
        self.0[4]
    }

    fn index(self) -> usize {
        let [a, b, c, d, _] = self.0;
        u32::from_le_bytes([a, b, c, d]) as usize
    }

    fn expires(self) -> bool {
        self.class() % 2 == 1
    }
}

impl AccessStamp {
    pub(super) fn at(now: Millis) -> AccessStamp {
        let [_, a, b, c, ..] = now.0.to_le_bytes();
        AccessStamp([a, b, c])
    }

    /// Returns the time since this access, in units of 256 ms.
    pub(super) fn age(self, now: AccessStamp) -> u32 {
        let number = |AccessStamp([a, b, c])| u32::from_le_bytes([a, b, c, 0]);
        number(now).wrapping_sub(number(self)) & 0xff_ffff
    }

    /// Returns the [`Use::Counted`] counter, decayed up to `minute`.
    fn count(self, minute: u16) -> u8 {
        let AccessStamp([a, b, count]) = self;
        let passed = minute.wrapping_sub(u16::from_le_bytes([a, b]));
        count.saturating_sub(passed.try_into().unwrap_or(u8::MAX))
    }
}

impl Use {
    /// Returns an entry's updated access record. `before` is `None` for a new entry.
    pub(super) fn after(self, before: Option<AccessStamp>) -> AccessStamp {
        let (minute, random) = match self {
            Use::At(now) => return now,
            Use::Counted { minute, random } => (minute, random),
        };
        let count = before.map_or(NEW, |before| {
            let count = before.count(minute);
            let grows = random.is_multiple_of(u32::from(count.saturating_sub(NEW)) * 10 + 1);
            count.saturating_add(grows.into())
        });
        let [a, b] = minute.to_le_bytes();
        AccessStamp([a, b, count])
    }

    /// Returns an entry's eviction score. Entries with higher scores are evicted first.
    pub(super) fn idleness(self, last: AccessStamp) -> u32 {
        match self {
            Use::At(now) => last.age(now),
            Use::Counted { minute, .. } => u32::from(u8::MAX - last.count(minute)),
        }
    }
}

impl Default for Use {
    fn default() -> Use {
        Use::At(AccessStamp::default())
    }
}

impl<'a> Entry<'a> {
    fn new(bytes: &'a [u8], expires: bool) -> Entry<'a> {
        Entry { bytes, from: HEADER + if expires { EXPIRY } else { 0 } }
    }

    fn split(self) -> usize {
        let [a, b, c, d, ..] = *self.bytes else { return self.from };
        self.from + u32::from_le_bytes([a, b, c, d]) as usize % (1 << KEY_BITS)
    }

    pub(super) fn kind(self) -> Kind {
        match self.bytes[3] >> (KEY_BITS - 24) {
            0 => Kind::String,
            1 => Kind::PackedHash,
            2 => Kind::LargeHash,
            _ => Kind::Collection,
        }
    }

    /// Returns the entry's size in bytes.
    pub(super) fn size(self) -> usize {
        self.bytes.len()
    }

    pub(super) fn has_expired(self, now: Millis) -> bool {
        self.expires().is_some_and(|at| at <= now)
    }

    pub(super) fn key(self) -> &'a [u8] {
        &self.bytes[self.from..self.split()]
    }

    pub(super) fn value(self) -> &'a [u8] {
        &self.bytes[self.split()..self.bytes.len() - usize::from(self.bytes[4])]
    }

    /// The expiry time, if any.
    pub(super) fn expires(self) -> Option<Millis> {
        let time = self.bytes[..self.from].get(HEADER..)?.first_chunk()?;
        Some(Millis(u64::from_le_bytes(*time)))
    }

    /// Prefetches the entry's first cache lines by reading them. The result is meaningless.
    pub(super) fn read(self) -> u8 {
        self.bytes.iter().step_by(64).take(4).fold(0, |all, byte| all ^ byte)
    }

    pub(super) fn accessed(self) -> AccessStamp {
        AccessStamp([self.bytes[5], self.bytes[6], self.bytes[7]])
    }
}

impl fmt::Debug for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, value) = (self.key().escape_ascii(), self.value().escape_ascii());
        write!(f, "{key}={value}")?;
        self.expires().map_or(Ok(()), |Millis(at)| write!(f, " until {at}"))
    }
}

impl New<'_> {
    /// Returns the entry's length in bytes, without padding.
    fn length(&self) -> usize {
        HEADER + if self.expires.is_some() { EXPIRY } else { 0 } + self.key.len() + self.value.len()
    }

    fn class(&self) -> u8 {
        class(self.length()) * 2 + u8::from(self.expires.is_some())
    }

    /// Appends the entry to `out`, padded to `size` bytes.
    fn write(&self, out: &mut Vec<u8>, size: usize) {
        let end = out.len() + size;
        let key = u32::try_from(self.key.len()).ok().filter(|length| length >> KEY_BITS == 0);
        let key = key.expect("keys are smaller than 1 GiB") | (self.kind as u32) << KEY_BITS;
        let mut header = [0; HEADER];
        header[..4].copy_from_slice(&key.to_le_bytes());
        header[4] = u8::try_from(size - self.length()).expect("classes are less than 256 bytes apart");
        header[5..].copy_from_slice(&self.accessed.0);
        out.extend_from_slice(&header);
        if let Some(Millis(at)) = self.expires {
            out.extend_from_slice(&at.to_le_bytes());
        }
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.value);
        out.resize(end, 0);
    }
}

/// Estimates the memory of an individually allocated entry: its bytes, the vector and the allocator's header.
/// With random lengths, fragmentation adds about an eighth.
fn own(bytes: &CowVec<u8>) -> usize {
    bytes.capacity() + bytes.capacity() / 8 + 40
}

/// Returns the size class for an entry of `length` bytes. Up to 128 bytes, classes are 8 bytes apart. Above
/// that, there are eight classes for each doubling of the size.
pub(super) fn class(length: usize) -> u8 {
    if length > LARGEST {
        return LARGE / 2;
    }
    let units = length.div_ceil(8);
    let step = units.saturating_sub(1).checked_ilog2().map_or(0, |log| log.saturating_sub(3));
    u8::try_from(step as usize * 8 + units.div_ceil(1 << step)).unwrap_or(LARGE)
}

/// The size of the entries of a class, in bytes.
pub(super) fn size(class: u8) -> usize {
    let step = (usize::from(class).saturating_sub(1) / 8).saturating_sub(1);
    ((usize::from(class) - step * 8) << step) * 8
}

impl Class {
    fn new(class: u8) -> Class {
        let size = size(class).max(HEADER);
        let per_chunk = CHUNK / size;
        Class { size, shift: per_chunk.next_power_of_two().ilog2(), count: 0, per_chunk, chunks: Vec::new() }
    }

    /// Returns an entry's chunk number and its byte offset in the chunk.
    fn find(&self, index: usize) -> (usize, usize) {
        (index >> self.shift, (index & ((1 << self.shift) - 1)) * self.size)
    }

    fn get(&self, index: usize) -> &[u8] {
        let (chunk, from) = self.find(index);
        &self.chunks[chunk][from..from + self.size]
    }

    fn get_mut(&mut self, index: usize) -> &mut [u8] {
        let (chunk, from) = self.find(index);
        &mut self.chunks[chunk][from..from + self.size]
    }

    /// Converts an entry's ordinal number to its index. Unlike ordinals, indexes can have gaps between
    /// chunks.
    fn index(&self, number: usize) -> usize {
        ((number / self.per_chunk) << self.shift) | (number % self.per_chunk)
    }

    fn push(&mut self, new: &New<'_>) -> usize {
        let full = self.per_chunk * self.size;
        match self.chunks.last_mut() {
            Some(last) if last.len() < full => {
                // Double the chunk's capacity, up to its full size. A class's first chunk starts small,
                // because a process may have many stores with few keys each.
                if last.len() == last.capacity() {
                    let more = last.len().min(full - last.len());
                    last.reserve_exact(more);
                }
            }
            Some(_) => self.chunks.push(Vec::with_capacity(full).into()),
            None => self.chunks.push(Vec::with_capacity(self.size).into()),
        }
        let chunk = self.chunks.len() - 1;
        let last = &mut self.chunks[chunk];
        let index = (chunk << self.shift) | (last.len() / self.size);
        new.write(last, self.size);
        self.count += 1;
        index
    }

    /// Removes an entry. Returns the old index of the entry that moved into the gap, if any.
    fn remove(&mut self, index: usize) -> Option<usize> {
        let (chunk, from) = self.find(index);
        let (size, last) = (self.size, self.chunks.len() - 1);
        let end = self.chunks[last].len() - size;
        let moved = (last << self.shift) | (end / size);
        if chunk == last {
            self.chunks[last].copy_within(end.., from);
        } else {
            let (before, after) = self.chunks.split_at_mut(last);
            before[chunk][from..from + size].copy_from_slice(&after[0][end..]);
        }
        self.count -= 1;
        self.chunks[last].truncate(end);
        if end == 0 {
            self.chunks.pop();
        }
        (moved != index).then_some(moved)
    }
}

impl Clone for Entries {
    fn clone(&self) -> Entries {
        let (classes, large) = (self.classes.clone(), self.large.clone());
        // Cloned vectors have no spare capacity, so recompute their size.
        let reserved = |large: &[Vec<CowVec<u8>>; 2]| large.iter().flatten().map(own).sum::<usize>();
        let bytes = self.bytes - reserved(&self.large) + reserved(&large);
        Entries { classes, large, bytes, counts: self.counts }
    }
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.counts.iter().sum()
    }

    /// Returns the total memory usage of the entries, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, place: Place) -> Entry<'_> {
        let class = usize::from(place.class());
        let bytes = match self.classes.get(class) {
            Some(class) => class.get(place.index()),
            None => &self.large[class % 2][place.index()],
        };
        Entry::new(bytes, place.expires())
    }

    fn get_mut(&mut self, place: Place) -> &mut [u8] {
        let class = usize::from(place.class());
        match self.classes.get_mut(class) {
            Some(class) => class.get_mut(place.index()),
            None => &mut self.large[class % 2][place.index()],
        }
    }

    /// Iterates over all entries in memory order, which avoids a cache miss for each entry.
    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        let small = self.classes.iter().enumerate().flat_map(|(number, class)| {
            let entries = class.chunks.iter().flat_map(move |chunk| chunk.chunks_exact(class.size));
            entries.map(move |bytes| Entry::new(bytes, number % 2 == 1))
        });
        let large = self
            .large
            .iter()
            .zip([false, true])
            .flat_map(|(entries, expires)| entries.iter().map(move |bytes| Entry::new(bytes, expires)));
        small.chain(large)
    }

    /// Returns shared references to the memory of all entries, for a snapshot. Nothing is copied until a
    /// chunk is modified.
    pub(super) fn share(&mut self) -> Vec<SharedChunk> {
        let mut shared = Vec::new();
        for (number, class) in self.classes.iter_mut().enumerate() {
            for chunk in &mut class.chunks {
                shared.push(SharedChunk {
                    bytes: chunk.share(),
                    entry_size: class.size,
                    expires: number % 2 == 1,
                });
            }
        }
        for (entries, expires) in self.large.iter_mut().zip([false, true]) {
            for entry in entries {
                shared.push(SharedChunk { bytes: entry.share(), entry_size: entry.len(), expires });
            }
        }
        shared
    }

    /// Replaces a part of the value of an entry.
    pub(super) fn overwrite(&mut self, place: Place, offset: usize, bytes: &[u8]) {
        let from = self.get(place).split() + offset;
        self.get_mut(place)[from..from + bytes.len()].copy_from_slice(bytes);
    }

    /// Records an access to an entry.
    pub(super) fn touch(&mut self, place: Place, now: Use) {
        let class = usize::from(place.class());
        let (chunk, from) = match self.classes.get_mut(class) {
            Some(class) => {
                let (chunk, from) = class.find(place.index());
                (&mut class.chunks[chunk], from)
            }
            None => (&mut self.large[class % 2][place.index()], 0),
        };
        // Skip the update if a snapshot shares the chunk. The access time is only a hint for eviction, so it
        // isn't worth copying the chunk.
        if chunk.is_shared() {
            return;
        }
        let bytes = &mut chunk[from..];
        let last = &mut bytes[5..HEADER];
        let seen = now.after(Some(AccessStamp([last[0], last[1], last[2]])));
        last.copy_from_slice(&seen.0);
    }

    /// Replaces an entry's bytes from offset `at`. Does nothing and returns false if that would change its
    /// size class.
    fn write(&mut self, place: Place, at: usize, bytes: &[u8], now: Use) -> bool {
        let length = at + bytes.len();
        if class(length) != place.class() / 2 {
            return false;
        }
        let number = usize::from(place.class());
        if let Some(class) = self.classes.get_mut(number) {
            let entry = class.get_mut(place.index());
            entry[at..length].copy_from_slice(bytes);
            entry[4] = u8::try_from(entry.len() - length).expect("classes are less than 256 bytes apart");
        } else {
            let entry = &mut self.large[number % 2][place.index()];
            self.bytes -= own(entry);
            if at < entry.len() {
                entry.truncate(at);
                // Release excess capacity that is left over from a longer value.
                entry.shrink_to(length * 2);
                entry.reserve_exact(bytes.len());
            }
            entry.extend_from_slice(bytes);
            self.bytes += own(entry);
        }
        self.touch(place, now);
        true
    }

    /// Replaces an entry's value in place. Returns false if it would need a different size class.
    pub(super) fn replace(&mut self, place: Place, value: &[u8], now: Use) -> bool {
        let at = self.get(place).split();
        self.write(place, at, value, now)
    }

    /// Appends to an entry's value in place. Returns false if it would need a different size class. A large
    /// value gets spare capacity, so that it isn't copied on every append.
    pub(super) fn append(&mut self, place: Place, more: &[u8], now: Use) -> bool {
        let entry = self.get(place);
        let at = entry.bytes.len() - usize::from(entry.bytes[4]);
        self.write(place, at, more, now)
    }

    /// Overwrites an entry's expiry time. The entry must already have an expiry time.
    pub(super) fn set_expiry(&mut self, place: Place, Millis(at): Millis) {
        let bytes = self.get_mut(place);
        bytes[HEADER..HEADER + EXPIRY].copy_from_slice(&at.to_le_bytes());
    }

    pub(super) fn add(&mut self, new: &New<'_>) -> Place {
        let class = new.class();
        self.counts[usize::from(class) % 2] += 1;
        if class >= LARGE {
            let length = new.length();
            let mut bytes = CowVec::from(Vec::with_capacity(length));
            new.write(&mut bytes, length);
            self.bytes += own(&bytes);
            let all = &mut self.large[usize::from(class) % 2];
            all.push(bytes);
            return Place::new(class, all.len() - 1);
        }
        for class in self.classes.len()..=usize::from(class) {
            self.classes.push(Class::new(u8::try_from(class / 2).unwrap_or(LARGE)));
        }
        let entries = &mut self.classes[usize::from(class)];
        self.bytes += entries.size;
        Place::new(class, entries.push(new))
    }

    /// Removes an entry. Returns the old location of the entry that moved into the gap, if any.
    pub(super) fn remove(&mut self, place: Place) -> Option<Place> {
        let class = usize::from(place.class());
        self.counts[class % 2] -= 1;
        if let Some(entries) = self.classes.get_mut(class) {
            self.bytes -= entries.size;
            return entries.remove(place.index()).map(|moved| Place::new(place.class(), moved));
        }
        let all = &mut self.large[class % 2];
        self.bytes -= own(&all.swap_remove(place.index()));
        (all.len() != place.index()).then(|| Place::new(place.class(), all.len()))
    }

    /// Picks an entry using the random `number`. If `expiring` is true, only considers entries with an expiry
    /// time.
    pub(super) fn random(&self, number: u64, expiring: bool) -> Option<Place> {
        let (first, step) = if expiring { (1, 2) } else { (0, 1) };
        let all = if expiring { self.counts[1] } else { self.counts.iter().sum() };
        let mut number = usize::try_from(number.checked_rem(all as u64)?).unwrap_or(0);
        for (class, entries) in self.classes.iter().enumerate().skip(first).step_by(step) {
            if number < entries.count {
                return Some(Place::new(u8::try_from(class).ok()?, entries.index(number)));
            }
            number -= entries.count;
        }
        for (class, entries) in self.large.iter().enumerate().skip(first) {
            if number < entries.len() {
                return Some(Place::new(LARGE + u8::from(class == 1), number));
            }
            number -= entries.len();
        }
        None
    }
}
