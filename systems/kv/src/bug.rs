//! The known bugs of watches and leases, as a part of a set of [`raft::Bugs`].

use known_bugs::UnknownBug;
pub use known_bugs::kv::Bug;
use raft::Bugs;

/// Whether this bug is in the set.
pub fn has(bugs: Bugs, bug: Bug) -> bool {
    bugs.machine_bugs() >> bug as u32 & 1 == 1
}

/// The bugs with these names, of the store and of Raft. In a build without the feature `bugs`, the set is empty.
///
/// # Errors
/// A name is unknown.
pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Bugs, UnknownBug> {
    let (own, others): (Vec<&str>, Vec<&str>) =
        names.into_iter().partition(|name| name.parse::<Bug>().is_ok());
    let others = others.into_iter().map(str::parse).collect::<Result<_, _>>()?;
    Ok(set(
        own.into_iter().flat_map(str::parse).map(|bug: Bug| 1 << bug as u32).fold(0, |all, bit| all | bit),
        others,
    ))
}

/// The names of the bugs in the set.
pub fn names(bugs: Bugs) -> impl Iterator<Item = &'static str> {
    let own = Bug::ALL.into_iter().filter(move |bug| has(bugs, *bug));
    own.map(Bug::name).chain(bugs.iter().map(raft::Bug::name))
}

#[cfg(feature = "bugs")]
fn set(own: u64, others: Vec<raft::Bug>) -> Bugs {
    Bugs::of(others).with_machine_bugs(own)
}

#[cfg(not(feature = "bugs"))]
fn set(_: u64, _: Vec<raft::Bug>) -> Bugs {
    Bugs::none()
}
