//! Adds the deliberate watch and lease bugs to [`raft::Bugs`], which has a bitmask for state machine bugs.

use hooks::bugs::UnknownBug;
pub use hooks::bugs::kv::Bug;
pub use hooks::bugs::kv_added::Bug as AddedBug;
use raft::Bugs;

/// The common interface of [`Bug`] and [`AddedBug`].
pub(crate) trait StoreBug: Copy {
    /// Returns the bug's bit in the state machine's bug mask.
    fn bit(self) -> u64;

    /// True if the bug is enabled in `bugs`.
    fn is_in(self, bugs: Bugs) -> bool {
        bugs.machine_bugs() & self.bit() != 0
    }
}

impl StoreBug for Bug {
    fn bit(self) -> u64 {
        1 << self as usize
    }
}

impl StoreBug for AddedBug {
    fn bit(self) -> u64 {
        1 << (Bug::ALL.len() + self as usize)
    }
}

/// The name and the bit of each bug of the store.
fn all() -> impl Iterator<Item = (&'static str, u64)> {
    let added = AddedBug::ALL.iter().map(|bug| (bug.name(), bug.bit()));
    Bug::ALL.into_iter().map(|bug| (bug.name(), bug.bit())).chain(added)
}

/// Parses the names of store bugs and Raft bugs into a set. In a build without the feature `bugs`, the set is
/// empty.
///
/// # Errors
/// A name is unknown.
pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Bugs, UnknownBug> {
    let (mut own, mut others) = (0, Vec::new());
    for name in names {
        match all().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
            Some((_, bit)) => own |= bit,
            None => others.push(name.parse()?),
        }
    }
    Ok(set(own, others))
}

/// The names of the bugs in the set.
pub fn names(bugs: Bugs) -> impl Iterator<Item = &'static str> {
    let own = all().filter(move |(_, bit)| bugs.machine_bugs() & bit != 0);
    own.map(|(name, _)| name).chain(bugs.iter().map(raft::Bug::name))
}

#[cfg(feature = "bugs")]
fn set(own: u64, others: Vec<raft::Bug>) -> Bugs {
    Bugs::of(others).with_machine_bugs(own)
}

#[cfg(not(feature = "bugs"))]
fn set(_: u64, _: Vec<raft::Bug>) -> Bugs {
    Bugs::none()
}
