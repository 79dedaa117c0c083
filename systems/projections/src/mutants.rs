//! Switchable projection bugs (see [`events::Bug`]). These functions have no effect unless their bug is
//! enabled.

use std::borrow::Cow;

use events::{Append, Bug, Event, EventId, Expected, NewEvent};
use raft::{Bugs, Mono, Wall};

use crate::fold::Fold;

/// Returns the event to pass to a projection. Bugs may upcast it an extra time or replace its timestamp.
pub(crate) fn received<'a>(event: &'a Event, fold: &Fold, now: Wall, bugs: Bugs) -> Cow<'a, Event> {
    let mut event = Cow::Borrowed(event);
    if bugs.has(Bug::UpcastTwice)
        && let Some(converted) = fold.definition().upcast(&event)
    {
        event = Cow::Owned(converted);
    }
    if bugs.has(Bug::StateDependsOnClock) {
        event.to_mut().stamp = now;
    }
    event
}

/// Returns the events that one input event emits. A bug reverses their order in some processes.
pub(crate) fn ordered(mut emitted: Vec<NewEvent>, process: u64, bugs: Bugs) -> Vec<NewEvent> {
    if bugs.has(Bug::StateDependsOnMapOrder) && process % 2 == 1 {
        emitted.reverse();
    }
    emitted
}

/// Returns the state to resume from. A bug rewinds its position, so that one event is applied twice.
pub(crate) fn resumed(mut fold: Fold, bugs: Bugs) -> Fold {
    if bugs.has(Bug::ReplayRepeatsOne) {
        fold.step_back();
    }
    fold
}

/// Copies the state before an event is applied, if `Bug::PositionBeforeState` is enabled. [`stored`] then
/// saves this stale copy.
pub(crate) fn before(fold: &Fold, bugs: Bugs) -> Option<Fold> {
    bugs.has(Bug::PositionBeforeState).then(|| fold.clone())
}

/// Returns the state to save. A bug combines the previous state with the current position.
pub(crate) fn stored(fold: &Fold, before: Option<Fold>) -> Cow<'_, Fold> {
    before.map_or(Cow::Borrowed(fold), |before| Cow::Owned(before.at_position_of(fold)))
}

/// Returns the append for emitted events. A bug drops the revision check and changes the IDs, which allows
/// duplicates.
pub(crate) fn appended(mut append: Append, now: Mono, bugs: Bugs) -> Append {
    if bugs.has(Bug::EmitWithoutRevision) {
        for write in &mut append.writes {
            write.expected = Expected::Any;
            for event in &mut write.events {
                let id = u128::from_le_bytes(event.id.0) ^ u128::from(now.0);
                event.id = EventId(id.to_le_bytes());
            }
        }
    }
    append
}
