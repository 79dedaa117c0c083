//! Computes a projection's past state by loading the closest earlier state file and replaying the events
//! after it.

use events::{Archive, Bug, Damaged, Files, View};
use raft::Wall;

use crate::fold::Fold;
use crate::scope::Scope;
use crate::storage::{self, Storage};
use crate::version::Version;

/// A point in the event history at which to query a projection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    /// Just after the event at this position in the event store.
    Position(u64),
    /// Just after the last event whose timestamp is at or before this time.
    Time(Wall),
}

/// The error for a [`Moment`] that lies outside the event history.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoMoment {
    /// The position does not exist yet.
    #[error("position {wanted} does not exist yet; the last one is {last}")]
    NotYet {
        /// The requested position.
        wanted: u64,
        /// The latest existing position.
        last: u64,
    },
    /// The time is later than now.
    #[error("the time is in the future")]
    Future,
    /// The time is before the first event.
    #[error("the time is before the first event")]
    TooEarly,
}

impl Moment {
    /// Returns the position of the last event at or before this moment.
    ///
    /// # Errors
    /// The outer error means that an event can't be read. The inner error means that the moment lies outside
    /// the event history.
    pub fn position(
        self,
        view: &View,
        archive: &Archive<impl Files>,
        now: Wall,
    ) -> Result<Result<u64, NoMoment>, Damaged> {
        let last = view.position();
        Ok(match self {
            Moment::Position(wanted) if wanted > last => Err(NoMoment::NotYet { wanted, last }),
            // Compare the times at microsecond precision.
            Moment::Time(time) if time.0 / 1_000 > now.0 / 1_000 => Err(NoMoment::Future),
            Moment::Position(position) => Ok(position),
            Moment::Time(time) => match view.position_at(archive, time)? {
                0 => Err(NoMoment::TooEarly),
                position => Ok(position),
            },
        })
    }
}

/// Returns the state as of `position`, and the number of events replayed to compute it. Calls
/// `should_continue` before each batch, and stops early if it returns false.
///
/// # Errors
/// An event cannot be read.
pub fn state_at(
    version: &Version,
    position: u64,
    scope: &Scope,
    files: &impl Storage,
    (view, archive): (&View, &Archive<impl Files>),
    mut should_continue: impl FnMut() -> bool,
) -> Result<(Fold, u64), Damaged> {
    // Round down to the position of an existing event, because the replay can only stop at such a position.
    let position = view.position_at_or_before(position);
    let mut fold = storage::latest(files, version, (view, archive), position, scope);
    let begin = fold.position();
    let end = if view.bugs().has(Bug::AsOfIncludesNext) { position + 1 } else { position };
    while fold.position() < position && fold.failure().is_none() && should_continue() {
        for event in
            view.events_after(archive, fold.position())?.iter().take_while(|event| event.position <= end)
        {
            fold.apply_stored(view, event);
        }
    }
    let folded = view.count_events_up_to(fold.position()) - view.count_events_up_to(begin);
    Ok((fold, folded))
}
