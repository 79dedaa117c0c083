//! String interning.
//!
//! Ops and node IDs are copied and compared millions of times, so they hold a small integer instead of a
//! string. Each string is stored once and never removed.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// Assigns a stable integer ID to each distinct string.
#[derive(Debug, Default)]
pub struct Interner {
    strings: RwLock<Strings>,
}

#[derive(Debug, Default)]
struct Strings {
    numbers: BTreeMap<Arc<str>, usize>,
    strings: Vec<Arc<str>>,
}

impl Interner {
    /// Creates an empty interner.
    pub const fn new() -> Interner {
        Interner { strings: RwLock::new(Strings { numbers: BTreeMap::new(), strings: Vec::new() }) }
    }

    /// Interns `text` and returns its ID. IDs are assigned sequentially from 0.
    pub fn number(&self, text: &str) -> usize {
        // Nothing can panic between the two insertions below, so a poisoned lock is safe to use.
        if let Some(&number) = self.strings.read().unwrap_or_else(PoisonError::into_inner).numbers.get(text) {
            return number;
        }
        let mut all = self.strings.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(&number) = all.numbers.get(text) {
            return number;
        }
        let number = all.strings.len();
        let text = Arc::<str>::from(text);
        all.strings.push(Arc::clone(&text));
        all.numbers.insert(text, number);
        number
    }

    /// Looks up the string with this ID.
    pub fn text(&self, number: usize) -> Option<Arc<str>> {
        self.strings.read().unwrap_or_else(PoisonError::into_inner).strings.get(number).cloned()
    }
}
