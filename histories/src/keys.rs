//! One copy of each key. Keys occur on many lines, and the whole history is held in memory.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use crate::names::Key;

/// How many recent keys are found without the lock.
const RECENT: usize = 256;

/// The keys of one history. Clones share them, and may be used on other threads.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    all: Arc<Mutex<HashSet<Arc<str>>>>,
    /// The last key with each hash.
    recent: Vec<Option<Key>>,
}

impl Keys {
    pub(crate) fn new() -> Keys {
        Keys { all: Arc::default(), recent: vec![None; RECENT] }
    }

    /// The key with this name.
    pub(crate) fn named(&mut self, name: &str) -> Key {
        let hash = name.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(11).wrapping_add(byte.into()));
        let recent = &mut self.recent[hash % RECENT];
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
