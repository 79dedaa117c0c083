//! Interns keys to save memory. Each key occurs on many lines, and the whole history stays in memory.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use crate::names::Key;

/// The size of the per-clone cache, which avoids taking the lock.
const CACHE_SIZE: usize = 256;

/// The interned keys of one history. Clones share the set and may be used on other threads.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    all: Arc<Mutex<HashSet<Arc<str>>>>,
    /// A direct-mapped cache of recently used keys.
    recent: Vec<Option<Key>>,
}

impl Keys {
    pub(crate) fn new() -> Keys {
        Keys { all: Arc::default(), recent: vec![None; CACHE_SIZE] }
    }

    /// Returns the key with this name, interning it on first use.
    pub(crate) fn named(&mut self, name: &str) -> Key {
        let hash = name.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(11).wrapping_add(byte.into()));
        let recent = &mut self.recent[hash % CACHE_SIZE];
        if let Some(key) = recent.as_ref().filter(|key| key.as_str() == name) {
            return key.clone();
        }
        // An insertion cannot be interrupted halfway, so the data behind a poisoned lock is intact.
        let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        let text = all.get(name).cloned().unwrap_or_else(|| {
            let text = Arc::<str>::from(name);
            all.insert(Arc::clone(&text));
            text
        });
        recent.insert(Key::new(text)).clone()
    }
}
