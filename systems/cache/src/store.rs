//! The in-memory store, which holds keys with their values and expiry times.
//!
//! An expired key is removed by the next command that reads it, or by [`Store::expire`], which a server calls
//! periodically. Either way, clients can't read an expired key.

mod changes;
mod collections;
pub(crate) mod commands;
mod copy_on_write;
mod entries;
mod eviction;
mod fields;
mod pipeline;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher as _, Hash, Hasher};
use std::iter::once;

use bytes::Bytes;
use foldhash::fast::SeedableRandomState;
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::effect::{Effect, Journal};
use crate::events::{Classes, Event, Recorder};
use crate::mutation::Mutation;
pub use commands::Context;
use eviction::Eviction;
pub use eviction::{Limit, Policy, UnknownPolicy};
use fields::Fields;
pub use fields::Packing;
pub(crate) use pipeline::read_ahead;
pub(crate) use snapshot::Snapshot;
use table::Table;

/// The error for a command that needs memory when the store is full and no key can be evicted.
pub const FULL: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The number of databases in a standalone server or an unsharded cluster.
pub const DATABASES: usize = 16;

/// The number of partitions of each hash table in an unsharded cluster. Resizing and `SCAN` process a whole
/// partition in one step, so partitions must be small. With five million keys, each has about 5,000.
const UNSHARDED_PARTS: usize = 1024;

/// Milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Millis(pub u64);

/// The content of a cache, or of one of its shards.
#[derive(Clone, Debug)]
pub struct Store {
    /// Database 0, the only one in a sharded cluster.
    keys: Table,
    /// The databases from 1 up to the highest that has been used.
    others: Vec<Table>,
    eviction: Eviction,
    recorder: Recorder,
    /// True if this is the only shard of an unsharded cluster.
    is_unsharded: bool,
}

impl Default for Store {
    fn default() -> Store {
        Store {
            keys: Table::new(1, SeedableRandomState::fixed()),
            others: Vec::new(),
            eviction: Eviction::default(),
            recorder: Recorder::default(),
            is_unsharded: false,
        }
    }
}

/// The maximum number of keys that one command evicts.
const EVICTED: usize = 10_000;

impl Store {
    /// Creates an empty store with a random hash seed, so that clients can't choose keys that collide (hash
    /// flooding). The hash table has `parts` partitions that are resized separately, which shortens the pause
    /// for each resize.
    pub fn with_random_seed(parts: usize) -> Store {
        let hasher = SeedableRandomState::random();
        let eviction = Eviction::with_seed(hasher.hash_one(0));
        Store { keys: Table::new(parts, hasher), eviction, ..Store::default() }
    }

    /// Prepares an empty store to hold all keys and databases of an unsharded cluster.
    pub(crate) fn make_unsharded(&mut self) {
        self.keys = Table::new(UNSHARDED_PARTS, self.hasher().clone());
        self.is_unsharded = true;
    }

    /// Returns the hasher that all databases use.
    fn hasher(&self) -> &SeedableRandomState {
        self.keys.large.hasher()
    }

    /// Selects the classes of keyspace events to record. The events accumulate until the caller calls
    /// [`take_events`](Store::take_events).
    pub fn record_events(&mut self, classes: Classes) {
        self.recorder.wanted = classes;
    }

    /// Returns the events that were recorded since the previous call.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.recorder.events)
    }

    pub(crate) fn has_events(&self) -> bool {
        !self.recorder.events.is_empty()
    }

    /// Advances the random number generator, so that a cloned store makes different random choices from the
    /// original.
    pub(crate) fn skip_random_number(&mut self) {
        self.eviction.number();
    }

    /// Sets the memory limit. It takes effect with the next command.
    pub fn set_limit(&mut self, limit: Limit) {
        self.eviction.limit = limit;
    }

    /// The memory limit.
    pub fn limit(&self) -> Limit {
        self.eviction.limit
    }

    /// Returns the bytes used by keys, values and their indexes, excluding allocator overhead.
    pub fn used_memory(&self) -> usize {
        self.tables().map(Table::bytes).sum()
    }

    /// Returns the number of evicted keys.
    pub fn evicted(&self) -> u64 {
        self.eviction.count
    }

    /// How many keys there are, including expired ones that were not removed yet.
    pub fn len(&self) -> usize {
        self.tables().map(Table::len).sum()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes up to `max` expired keys. Returns true if expired keys remain.
    pub fn expire(&mut self, now: Millis, max: usize) -> bool {
        self.expire_noting(now, max, &mut ());
        self.has_expired_keys(now)
    }

    /// Removes up to `max` expired keys, and records each removal in the journal.
    pub fn expire_noting(&mut self, now: Millis, max: usize, journal: &mut impl Journal) {
        let mut left = max;
        for (database, keys) in once(&mut self.keys).chain(&mut self.others).enumerate() {
            while left > 0
                && keys.next_due().is_some_and(|at| at <= now)
                && let Some(place) = keys.first_due()
            {
                journal.note_in(database, || Effect::Expired(Bytes::copy_from_slice(keys.get(place).key())));
                self.recorder.record(Classes::EXPIRED, "expired", database, keys.get(place).key());
                keys.remove(place);
                left -= 1;
            }
        }
    }

    /// Returns the value of a key in database 0, even if the key has expired and is waiting to be removed.
    pub(crate) fn value(&self, key: &[u8]) -> Option<&[u8]> {
        Some(self.keys.get(self.keys.find(key)?).value())
    }

    /// A digest of the content: equal for two stores with the same content, and almost always different
    /// otherwise.
    pub fn digest(&self) -> u64 {
        let entries = self
            .tables()
            .zip(0..)
            .flat_map(|(keys, database)| keys.iter().map(move |entry| (database, keys, entry)));
        // Add up the hashes of the entries, so that the digest doesn't depend on the iteration order, which
        // differs between stores.
        entries.fold(0, |sum: u64, (database, keys, entry)| {
            let expires = entry.expires().map_or(u64::MAX, |Millis(at)| at);
            let hash = mix(mix(database, &expires.to_le_bytes()), entry.key());
            if let Some(collection) = keys.collection(entry) {
                return sum.wrapping_add(collection.digest(hash));
            }
            let hash = mix(hash, entry.value());
            let fields = keys.fields(entry).into_iter().flat_map(Fields::iter);
            fields
                .map(|(field, value)| mix(mix(hash, field), value))
                .fold(sum.wrapping_add(hash), u64::wrapping_add)
        })
    }

    /// Returns the mutations that make an empty store equal to database 0 of this store.
    pub fn mutations(&self) -> Vec<Mutation> {
        Snapshot::new(once(&mut self.keys.clone())).collect()
    }

    /// Returns the mutations that rebuild all databases. They are produced on demand.
    pub(crate) fn snapshot(&mut self) -> Snapshot {
        Snapshot::new(once(&mut self.keys).chain(&mut self.others))
    }

    /// Iterates over the sizes in bytes of the keys that have expired but haven't been removed yet.
    pub(crate) fn expired_sizes(&self, now: Millis) -> impl Iterator<Item = usize> {
        self.tables().flat_map(move |keys| keys.expired(now).map(move |place| keys.bytes_of(place)))
    }

    fn has_expired_keys(&self, now: Millis) -> bool {
        self.tables().filter_map(Table::next_due).any(|at| at <= now)
    }

    /// Executes a parsed command, and writes its reply. The caller must handle server and connection commands
    /// itself.
    pub fn execute(&mut self, command: &Command, now: Millis, out: &mut Vec<u8>) {
        command.as_call(now, out, |spec, words, context| self.run(spec, words, context, None));
    }

    /// Evicts keys until the store is within its memory limit or the per-command maximum is reached. Records
    /// each removal in the journal. Returns false if the store is over its limit and no key can be evicted.
    pub fn make_room(&mut self, now: Millis, journal: &mut impl Journal) -> bool {
        for _ in 0..EVICTED {
            if !self.is_over() {
                return true;
            }
            // Remove expired keys before evicting live keys, under every policy. Clients can't read expired
            // keys anyway.
            if self.has_expired_keys(now) {
                self.expire_noting(now, 1, journal);
                continue;
            }
            let now = self.eviction.note(now);
            let Some((database, place)) = self.eviction.choose(once(&self.keys).chain(&self.others), now)
            else {
                return false;
            };
            let keys = database.checked_sub(1).map_or(&mut self.keys, |other| &mut self.others[other]);
            journal.note_in(database, || Effect::Evicted(Bytes::copy_from_slice(keys.get(place).key())));
            self.recorder.record(Classes::EVICTED, "evicted", database, keys.get(place).key());
            keys.remove(place);
            self.eviction.count += 1;
        }
        true
    }

    pub(crate) fn is_over(&self) -> bool {
        self.eviction.limit.bytes > 0 && self.used_memory() > self.eviction.limit.bytes
    }

    /// Returns `(keys, keys with an expiry time)` for each database, from 0 up to the highest database in
    /// use.
    pub fn databases(&self) -> impl Iterator<Item = (usize, usize)> {
        self.tables().map(|keys| (keys.len(), keys.expiring()))
    }

    fn tables(&self) -> impl Iterator<Item = &Table> {
        once(&self.keys).chain(&self.others)
    }

    fn table_mut(&mut self, database: usize) -> &mut Table {
        let Some(other) = database.checked_sub(1) else { return &mut self.keys };
        if self.others.len() < database {
            self.add_databases(database);
        }
        &mut self.others[other]
    }

    fn swap_databases(&mut self, one: usize, other: usize) {
        let mut spare = self.keys.empty();
        for database in [one, other, one] {
            std::mem::swap(self.table_mut(database), &mut spare);
        }
    }

    #[cold]
    fn add_databases(&mut self, last: usize) {
        self.others.resize(last, self.keys.empty());
    }
}

/// Mixes `bytes` into `hash`. It processes eight bytes at a time for speed, because a digest can cover
/// gigabytes.
fn mix(hash: u64, bytes: &[u8]) -> u64 {
    let step = |hash: u64, word: u64| {
        let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ product >> 32
    };
    let (words, rest) = bytes.as_chunks::<8>();
    let hash =
        words.iter().fold(step(hash, bytes.len() as u64), |hash, word| step(hash, u64::from_le_bytes(*word)));
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    step(hash, u64::from_le_bytes(last))
}

/// Stores with the same content are equal.
impl PartialEq for Store {
    fn eq(&self, other: &Store) -> bool {
        self.len() == other.len() && self.tables().zip(other.tables()).all(|(one, other)| one == other)
    }
}

impl Eq for Store {}

/// Stores with the same content have the same hash.
impl Hash for Store {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.digest());
    }
}
