//! Deliberate bugs that can be enabled to check that the tests find them.
//!
//! No bug is enabled by default, and `--no-default-features` compiles them all out. A protocol bug replaces
//! one of Raft's rules (see `mutants.rs`). Storage bugs are in `wal`, and bugs in client replies are in
//! `replica`. Search for a bug's name to find its code.
//!
//! A bug must have exactly the effect of the real mistake. If a node wouldn't notice the real mistake, no
//! assertion should reveal the bug either, because the aim is to measure whether the tests detect the damage.

use hooks::bugs::BugId;
pub use hooks::bugs::raft::Bug;
pub use hooks::bugs::{KnownBug, UnknownBug};

/// The set of bugs that are switched on in a process: Raft bugs, and bugs of the server that is built on
/// Raft. A server passes the same set to all of its layers.
///
/// In a build without the `bugs` feature, the set has no size and is always empty, so the compiler removes
/// the code of every bug.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Bugs(#[cfg(feature = "bugs")] u128);

impl Bugs {
    /// No bugs: the default.
    pub const fn none() -> Bugs {
        Bugs(
            #[cfg(feature = "bugs")]
            0,
        )
    }

    /// Creates a set that contains `bugs`.
    pub fn of(bugs: impl IntoIterator<Item = impl Into<BugId>>) -> Bugs {
        bugs.into_iter().fold(Bugs::none(), |set, bug| set.with(bug.into()))
    }

    /// Creates a set of the bugs in `known` that have these names or numbers.
    ///
    /// # Errors
    /// A name is unknown.
    pub fn from_names(known: &[KnownBug], names: &[impl AsRef<str>]) -> Result<Bugs, UnknownBug> {
        let mut set = Bugs::none();
        for name in names {
            set = set.with(KnownBug::find(known, name.as_ref())?.id);
        }
        Ok(set)
    }

    /// Returns the names of the bugs in `known` that are on.
    pub fn names(self, known: &[KnownBug]) -> Vec<&'static str> {
        known.iter().filter(|bug| self.has(bug.id)).map(|bug| bug.name).collect()
    }

    /// Returns the Raft bugs that are on.
    pub fn iter(self) -> impl Iterator<Item = Bug> {
        Bug::ALL.into_iter().chain(Bug::ATTACHMENTS).filter(move |bug| self.has(*bug))
    }
}

#[cfg(feature = "bugs")]
impl Bugs {
    /// Whether this bug is on.
    #[inline]
    pub fn has(self, bug: impl Into<BugId>) -> bool {
        self.0 & Bugs::bit(bug.into()) != 0
    }

    fn with(self, bug: BugId) -> Bugs {
        Bugs(self.0 | Bugs::bit(bug))
    }

    #[inline]
    fn bit(bug: BugId) -> u128 {
        match bug {
            BugId::Raft(position) => 1 << position,
            BugId::Server(position) => 1 << u64::BITS << position,
        }
    }
}

#[cfg(not(feature = "bugs"))]
impl Bugs {
    /// Always returns false, because this build lacks the `bugs` feature.
    pub fn has(self, _bug: impl Into<BugId>) -> bool {
        false
    }

    fn with(self, _bug: BugId) -> Bugs {
        self
    }
}

#[cfg(all(test, feature = "bugs"))]
mod tests {
    use hooks::bugs::{cache, event_store, kv};

    use super::*;

    #[test]
    fn set_has_only_its_bugs() {
        for bug in Bug::ALL.into_iter().chain(Bug::ATTACHMENTS) {
            assert!(Bugs::of([bug]).iter().eq([bug]), "{bug}");
        }
        assert_eq!(Bugs::of(Bug::ALL).iter().count(), Bug::ALL.len());
        assert_eq!(Bugs::none().iter().count(), 0);
    }

    #[test]
    fn name_enables_only_its_bug() {
        for known in [kv::supported(), event_store::supported(), cache::supported()] {
            for bug in &known {
                let bugs = Bugs::from_names(&known, &[bug.name]).unwrap();
                assert_eq!(bugs.names(&known), [bug.name]);
            }
        }
    }

    #[test]
    fn names_list_the_bugs_of_the_server_first() {
        let known = event_store::supported();
        let bugs = Bugs::from_names(&known, &["Seal-Drops-Last", "r2", "skip-file-name-sync"]).unwrap();
        assert_eq!(bugs.names(&known), ["seal-drops-last", "skip-file-name-sync", "forget-vote"]);
    }

    #[test]
    fn bug_of_another_server_is_unknown() {
        let error = Bugs::from_names(&cache::supported(), &["vote-twice"]).unwrap_err();
        assert_eq!(error.to_string(), "unknown bug `vote-twice`");
    }

    #[test]
    fn event_file_bugs_are_enabled_in_the_lower_layers() {
        for bug in Bug::ATTACHMENTS {
            let bugs = Bugs::from_names(&event_store::supported(), &[bug.name()]).unwrap();
            assert!(bugs.has(bug), "{bug}");
        }
    }
}
