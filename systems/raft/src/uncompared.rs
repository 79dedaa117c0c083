//! A field that comparisons ignore.

use std::hash::{Hash, Hasher};

/// A wrapper whose values all compare equal and have the same hash. It holds counters that record how a state
/// was reached, so that a model checker doesn't treat otherwise equal states as different.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Uncompared<T>(pub(crate) T);

impl<T> PartialEq for Uncompared<T> {
    fn eq(&self, _: &Uncompared<T>) -> bool {
        true
    }
}

impl<T> Eq for Uncompared<T> {}

impl<T> Hash for Uncompared<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
