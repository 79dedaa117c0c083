//! Routing overrides, which send a link's connections through another proxy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A link's routing overrides, by target address. Addresses are `host:port`. Clones share the table.
#[derive(Clone, Debug, Default)]
pub struct Ways(Arc<Mutex<BTreeMap<String, Arc<str>>>>);

impl Ways {
    /// Redirects future connections for `target` to `via`.
    pub(crate) fn route_via(&self, target: &str, via: &str) {
        self.lock().insert(target.to_owned(), via.into());
    }

    /// Removes all overrides, so that future connections go directly to their targets.
    pub fn straighten(&self) {
        self.lock().clear();
    }

    /// Returns the address to connect to in order to reach `target`.
    pub(super) fn to(&self, target: &str) -> Arc<str> {
        self.lock().get(target).cloned().unwrap_or_else(|| target.into())
    }

    /// Locks the table. Poisoning is ignored, because a panic can't leave an entry half-updated.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<str>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
