//! Planted bugs that tests can switch on in the event store, and the extra state that some of them need.

#[cfg(feature = "bugs")]
use std::sync::OnceLock;

use hooks::bugs::UnknownBug;
pub use hooks::bugs::event_store::Bug;
pub(crate) use hooks::bugs::event_store_added::Bug as AddedBug;
use raft::Wall;

use crate::view::View;

/// Returns the equivalent [`raft::Bug`] if `bug` is implemented in the replication layer instead of this
/// crate.
fn below(bug: Bug) -> Option<raft::Bug> {
    match bug {
        Bug::SnapshotBeforeFiles => Some(raft::Bug::SnapshotBeforeFiles),
        Bug::InstallBeforeFiles => Some(raft::Bug::InstallBeforeFiles),
        Bug::SkipFileNameSync => Some(raft::Bug::SkipFileNameSync),
        _ => None,
    }
}

/// The set of enabled planted bugs. It covers both the event store and the replication layer, so a node can
/// pass the same set to both.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Bugs(pub raft::Bugs);

impl Bugs {
    /// Returns the empty set.
    pub const fn none() -> Bugs {
        Bugs(raft::Bugs::none())
    }

    /// Returns a set with exactly these bugs enabled.
    #[cfg(feature = "bugs")]
    pub fn of(bugs: impl IntoIterator<Item = Bug>) -> Bugs {
        Bugs::set(bugs.into_iter().collect(), 0, Vec::new())
    }

    /// The bugs with these names. Each is a bug of the event store, or a [`raft::Bug`], which every
    /// replicated state machine can have. In a build without the feature `bugs`, the set is empty.
    ///
    /// # Errors
    /// A name is unknown.
    pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Bugs, UnknownBug> {
        let mut own = Vec::new();
        let mut added = 0;
        let mut others = Vec::new();
        for name in names {
            if let Ok(bug) = name.parse::<Bug>() {
                own.push(bug);
            } else if let Ok(bug) = name.parse::<AddedBug>() {
                added |= added_bit(bug);
            } else {
                others.push(name.parse::<raft::Bug>()?);
            }
        }
        Ok(Bugs::set(own, added, others))
    }

    #[cfg(feature = "bugs")]
    fn set(own: Vec<Bug>, added: u64, mut others: Vec<raft::Bug>) -> Bugs {
        others.extend(own.iter().copied().filter_map(below));
        let own = own.into_iter().filter(|bug| below(*bug).is_none());
        Bugs(raft::Bugs::of(others).with_machine_bugs(own.fold(added, |set, bug| set | bit(bug))))
    }

    #[cfg(not(feature = "bugs"))]
    fn set(_: Vec<Bug>, _: u64, _: Vec<raft::Bug>) -> Bugs {
        Bugs::none()
    }

    /// Whether this bug is enabled.
    pub fn has(self, bug: Bug) -> bool {
        below(bug).map_or_else(|| self.0.machine_bugs() & bit(bug) != 0, |bug| self.0.has(bug))
    }

    pub(crate) fn has_added(self, bug: AddedBug) -> bool {
        self.0.machine_bugs() & added_bit(bug) != 0
    }

    /// The names of all enabled bugs.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let own = Bug::ALL.into_iter().filter(move |bug| self.has(*bug)).map(Bug::name);
        let below = raft::Bug::ALL.into_iter().filter(move |bug| self.0.has(*bug)).map(raft::Bug::name);
        let added = AddedBug::ALL.iter().filter(move |bug| self.has_added(**bug)).map(|bug| bug.name());
        own.chain(added).chain(below)
    }
}

fn bit(bug: Bug) -> u64 {
    1 << (bug as u64)
}

fn added_bit(bug: AddedBug) -> u64 {
    1 << (Bug::ALL.len() + bug as usize)
}

/// The interval at which [`Bug::SealByLocalClock`] starts a new event file, in nanoseconds. It is measured by
/// the timestamps of log entries.
#[cfg(feature = "bugs")]
const AGE: u64 = 10_000_000_000;

/// Extra state that only planted bugs use. It is local to a process, and is neither replicated nor included
/// in snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Local {
    /// The log time at which the current interval of `AGE` began.
    #[cfg(feature = "bugs")]
    since: Option<Wall>,
    /// A view that lacks the last event of the latest append, for the bug that exposes partial appends. The
    /// `OnceLock` is set once a reader has received the view.
    #[cfg(feature = "bugs")]
    between: Option<(Box<View>, OnceLock<()>)>,
}

#[cfg(feature = "bugs")]
impl Local {
    /// True if `AGE` has elapsed since the current interval began. In that case, starts a new interval at
    /// `now`.
    pub(crate) fn is_old(&mut self, now: Wall) -> bool {
        let since = *self.since.get_or_insert(now);
        let is_old = now.0.saturating_sub(since.0) >= AGE;
        if is_old {
            self.since = Some(now);
        }
        is_old
    }

    /// Discards the view that `keep_view` saved. Call this before applying an entry.
    pub(crate) fn forget_view(&mut self) {
        self.between = None;
    }

    /// Saves a view of a partly applied append. Call this just before adding the append's last event.
    pub(crate) fn keep_view(&mut self, view: &View) {
        self.between = Some((Box::new(view.clone()), OnceLock::new()));
    }

    /// Returns the view that `keep_view` saved, but only to the first caller.
    pub(crate) fn view(&self) -> Option<View> {
        let (view, shown) = self.between.as_ref()?;
        shown.set(()).is_ok().then(|| View::clone(view))
    }
}

#[cfg(not(feature = "bugs"))]
#[expect(clippy::unused_self, reason = "there is nothing to remember")]
impl Local {
    pub(crate) fn is_old(&mut self, _: Wall) -> bool {
        false
    }

    pub(crate) fn forget_view(&mut self) {}

    pub(crate) fn keep_view(&mut self, _: &View) {}

    pub(crate) fn view(&self) -> Option<View> {
        None
    }
}

#[cfg(all(test, feature = "bugs"))]
mod tests {
    use super::*;

    #[test]
    fn bugs_are_found_by_name() {
        for (place, bug) in Bug::ALL.into_iter().enumerate() {
            assert_eq!((bug as usize, bug.name().parse()), (place, Ok(bug)));
            assert!(Bugs::of([bug]).names().eq([bug.name()]), "{bug}");
            assert_eq!(Bugs::named([bug.name()]), Ok(Bugs::of([bug])));
        }
        let both = Bugs::named(["seal-drops-last", "forget-vote", "skip-file-name-sync"]).unwrap();
        assert!(both.names().eq(["seal-drops-last", "skip-file-name-sync", "forget-vote"]));
        assert_eq!(Bugs::named(["heisenbug"]).unwrap_err().to_string(), "unknown bug `heisenbug`");
    }
}
