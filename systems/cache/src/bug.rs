//! The set of deliberate bugs that are enabled in the cache, to test that the checkers detect them.

pub use hooks::bugs::UnknownBug;
pub use hooks::bugs::cache::Bug;
pub use hooks::bugs::cache_added::Bug as AddedBug;

/// The bugs that are switched on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Bugs(#[cfg(feature = "bugs")] u32);

impl Bugs {
    /// Returns the empty set.
    pub const fn none() -> Bugs {
        Bugs(
            #[cfg(feature = "bugs")]
            0,
        )
    }

    /// Returns a set of exactly these bugs.
    #[cfg(feature = "bugs")]
    pub fn of(bugs: impl IntoIterator<Item = Bug>) -> Bugs {
        Bugs(bugs.into_iter().fold(0, |set, bug| set | 1 << (bug as u32)))
    }

    /// Returns this set with `bugs` added. In the bitset, they come after all variants of [`Bug`].
    #[cfg(feature = "bugs")]
    #[must_use]
    pub fn with_added(self, bugs: impl IntoIterator<Item = AddedBug>) -> Bugs {
        Bugs(bugs.into_iter().fold(self.0, |set, bug| set | 1 << (Bug::ALL.len() + bug as usize)))
    }

    #[cfg(feature = "bugs")]
    pub(crate) fn has_added(self, bug: AddedBug) -> bool {
        self.with_added([bug]) == self
    }

    #[cfg(not(feature = "bugs"))]
    #[expect(clippy::unused_self, reason = "callers are the same with and without the feature")]
    pub(crate) fn has_added(self, _bug: AddedBug) -> bool {
        false
    }

    /// True if `bug` is enabled.
    #[cfg(feature = "bugs")]
    pub fn has(self, bug: Bug) -> bool {
        self.0 & 1 << (bug as u32) != 0
    }

    /// Always false, because this build has no switchable bugs.
    #[cfg(not(feature = "bugs"))]
    pub fn has(self, _bug: Bug) -> bool {
        false
    }
}
