//! Deliberate bugs that can be enabled to check that the tests find them.
//!
//! No bug is enabled by default, and `--no-default-features` compiles them all out. A protocol bug replaces
//! one of Raft's rules (see `mutants.rs`). Storage bugs are in `wal`, and bugs in client replies are in
//! `replica`. Search for a bug's name to find its code.
//!
//! A bug must have exactly the effect of the real mistake. If a node wouldn't notice the real mistake, no
//! assertion should reveal the bug either, because the aim is to measure whether the tests detect the damage.

pub use hooks::bugs::UnknownBug;
pub use hooks::bugs::raft::Bug;

/// The first bit that is reserved for state machine bugs.
#[cfg(feature = "bugs")]
const MACHINE: u32 = 64;

/// The set of bugs that are switched on.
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
    #[cfg(feature = "bugs")]
    pub fn of(bugs: impl IntoIterator<Item = Bug>) -> Bugs {
        Bugs(bugs.into_iter().fold(0, |set, bug| set | Bugs::bit(bug)))
    }

    /// Adds bugs of the state machine, one bit each. The state machine defines their meaning.
    #[cfg(feature = "bugs")]
    #[must_use]
    pub fn with_machine_bugs(self, bits: u64) -> Bugs {
        Bugs(self.0 | u128::from(bits) << MACHINE)
    }

    /// Returns the bits that enable bugs in the state machine.
    pub fn machine_bugs(self) -> u64 {
        #[cfg(feature = "bugs")]
        return (self.0 >> MACHINE) as u64;
        #[cfg(not(feature = "bugs"))]
        0
    }

    /// Whether this bug is on.
    #[cfg(feature = "bugs")]
    pub fn has(self, bug: Bug) -> bool {
        self.0 & Bugs::bit(bug) != 0
    }

    /// Always returns false, because this build lacks the `bugs` feature.
    #[cfg(not(feature = "bugs"))]
    pub fn has(self, _bug: Bug) -> bool {
        false
    }

    /// The bugs that are on, except those of the state machine.
    pub fn iter(self) -> impl Iterator<Item = Bug> {
        Bug::ALL.into_iter().chain(Bug::ATTACHMENTS).filter(move |bug| self.has(*bug))
    }

    #[cfg(feature = "bugs")]
    fn bit(bug: Bug) -> u128 {
        1 << (bug as u128)
    }
}

#[cfg(all(test, feature = "bugs"))]
mod tests {
    use super::*;

    #[test]
    fn set_has_only_its_bugs() {
        for bug in Bug::ALL {
            assert!(Bugs::of([bug]).iter().eq([bug]), "{bug}");
        }
        assert_eq!(Bugs::of(Bug::ALL).iter().count(), Bug::ALL.len());
        assert_eq!(Bugs::none().iter().count(), 0);
    }

    #[test]
    fn set_separates_machine_bugs() {
        for bug in Bug::ATTACHMENTS {
            assert!(Bugs::of([bug]).iter().eq([bug]) && Bugs::of([bug]).machine_bugs() == 0, "{bug}");
        }
        let machine = Bugs::none().with_machine_bugs(u64::MAX);
        assert_eq!((machine.machine_bugs(), machine.iter().count()), (u64::MAX, 0));
    }
}
