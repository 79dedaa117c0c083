//! Interns keys to save memory. Each key occurs on many lines, and the whole history stays in memory.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use crate::names::Key;

/// The number of slots in a [`KeyCache`].
const CACHE_SIZE: usize = 256;

/// The interned keys of one history. Clones share the set and may be used on other threads.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    all: Arc<Mutex<HashSet<Interned>>>,
    /// The keys that this clone can return without taking the lock.
    recent: KeyCache,
}

/// A key that a set can look up by its name.
#[derive(PartialEq, Eq, Hash, Debug)]
struct Interned(Key);

impl Borrow<str> for Interned {
    fn borrow(&self) -> &str {
        self.0.as_str()
    }
}

impl Keys {
    pub(crate) fn new() -> Keys {
        Keys { all: Arc::default(), recent: KeyCache::default() }
    }

    /// Returns the key with this name, and interns it if it is new.
    pub(crate) fn named(&mut self, name: &str) -> Key {
        self.recent.get_or_create(name, || {
            // An insertion cannot be interrupted halfway, so the data behind a poisoned lock is intact.
            let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(Interned(key)) = all.get(name) {
                return key.clone();
            }
            let key = Key::new(name);
            all.insert(Interned(key.clone()));
            key
        })
    }
}

/// A direct-mapped cache of recently used keys.
#[derive(Clone, Debug)]
pub(crate) struct KeyCache(Vec<Option<Key>>);

impl Default for KeyCache {
    fn default() -> KeyCache {
        KeyCache(vec![None; CACHE_SIZE])
    }
}

impl KeyCache {
    /// Returns a key with this name. Allocates only if the name isn't in the cache.
    pub(crate) fn named(&mut self, name: &str) -> Key {
        self.get_or_create(name, || Key::new(name))
    }

    fn get_or_create(&mut self, name: &str, create: impl FnOnce() -> Key) -> Key {
        let hash = name.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(11).wrapping_add(byte.into()));
        match &mut self.0[hash % CACHE_SIZE] {
            Some(key) if key.as_str() == name => key.clone(),
            slot => slot.insert(create()).clone(),
        }
    }
}
