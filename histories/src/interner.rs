//! String interning.
//!
//! Ops and node IDs are copied and compared millions of times, so they hold a small integer instead of a
//! string. Each string is stored once and never removed.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// Assigns a stable integer ID to each distinct string.
#[derive(Debug, Default)]
pub struct Interner {
    texts: RwLock<Texts>,
}

#[derive(Debug, Default)]
struct Texts {
    numbers: BTreeMap<Arc<str>, usize>,
    texts: Vec<Arc<str>>,
}

impl Interner {
    /// Creates an empty interner.
    pub const fn new() -> Interner {
        Interner { texts: RwLock::new(Texts { numbers: BTreeMap::new(), texts: Vec::new() }) }
    }

    /// Interns `text` and returns its ID. IDs are assigned sequentially from 0.
    pub fn number(&self, text: &str) -> usize {
        // Nothing can panic between the two insertions below, so a poisoned lock is safe to use.
        if let Some(&number) = self.texts.read().unwrap_or_else(PoisonError::into_inner).numbers.get(text) {
            return number;
        }
        let mut all = self.texts.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(&number) = all.numbers.get(text) {
            return number;
        }
        let number = all.texts.len();
        let text = Arc::<str>::from(text);
        all.texts.push(Arc::clone(&text));
        all.numbers.insert(text, number);
        number
    }

    /// Looks up the string with this ID.
    pub fn text(&self, number: usize) -> Option<Arc<str>> {
        self.texts.read().unwrap_or_else(PoisonError::into_inner).texts.get(number).cloned()
    }
}
