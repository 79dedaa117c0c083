//! Planted bugs that tests can switch on in the event store, and the extra state that some of them need.

#[cfg(feature = "bugs")]
use std::sync::OnceLock;

pub use hooks::bugs::event_store::{Bug, supported};
use raft::Wall;

use crate::view::View;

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
