//! Reconstructs the states of streams from a full read of `$all`.
//!
//! That read includes hidden events, deletions and metadata changes, each with its position. It therefore
//! determines which events of a stream were visible at any point.

use rustc_hash::FxHashMap;

use super::facts::{Facts, Head, Name, index};
use super::{Clash, Expected, Metadata, Op, Seen};
use crate::span::Span;

/// The state of a stream, starting at `position`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct State {
    pub(super) position: Head,
    /// The revision of the last event, even if that is hidden.
    pub(super) last: Option<u64>,
    /// The first revision after the last deletion.
    pub(super) since: u64,
    /// True if the stream is soft-deleted, so it can be recreated.
    pub(super) is_deleted: bool,
    /// True if the stream is permanently deleted.
    pub(super) is_over: bool,
    /// True if metadata was set. `Expected::Exists` may then hold even if the stream has no events.
    has_metadata: bool,
    metadata: Metadata,
}

/// The states of a stream in order, excluding the initial empty state.
#[derive(Default)]
pub(super) struct Stream(Vec<State>);

impl State {
    fn next(&self) -> u64 {
        self.last.map_or(0, |last| last + 1)
    }

    /// True if an op with this precondition may change the stream.
    pub(super) fn allows(&self, expected: Expected) -> bool {
        let shown = self.last.filter(|_| !self.is_deleted);
        let holds = match expected {
            Expected::Exactly(revision) => self.last == Some(revision),
            Expected::Exists if self.last.is_none() => self.has_metadata,
            other => other.holds(shown),
        };
        holds && !self.is_over
    }

    /// True if an op with this precondition returns `Ret::Gone`.
    pub(super) fn is_gone(&self, expected: Expected) -> bool {
        self.is_over || self.is_deleted && expected == Expected::Exists
    }

    /// The visible revisions. Subscriptions (`follows`) also see the tombstone of a permanent deletion.
    pub(super) fn visible(&self, follows: bool) -> std::ops::Range<u64> {
        let next = self.next();
        if self.is_over && !follows {
            return next..next;
        }
        let Metadata { truncate_before, max_count, .. } = self.metadata;
        let hidden = if self.is_deleted { u64::MAX } else { truncate_before.unwrap_or(0) };
        let first = hidden.max(max_count.map_or(0, |max| next.saturating_sub(max)));
        first.min(if self.is_over { next.saturating_sub(1) } else { next })..next
    }

    /// Returns this state for a store in which later metadata can't make deleted events visible again.
    pub(super) fn with_lasting_delete(mut self) -> State {
        self.metadata.truncate_before = self.metadata.truncate_before.max(Some(self.since));
        self
    }

    /// True if `$maxAge` is set, so the oldest events may have expired.
    pub(super) fn has_age(&self) -> bool {
        self.metadata.max_age.is_some()
    }
}

impl Stream {
    /// Iterates over the stream's states, starting with its state at the global `position`.
    pub(super) fn states_from(&self, position: Head) -> impl Iterator<Item = State> {
        let later = self.0.partition_point(|state| state.position <= position);
        let first = later.checked_sub(1).map_or_default(|last| self.0[last]);
        [State { position, ..first }].into_iter().chain(self.0[later..].iter().copied())
    }
}

/// Computes the states of the streams that clients delete or set metadata on. `by` is the read of `$all`.
pub(super) fn states<'a>(
    spans: &[Span<'a, Op>],
    facts: &Facts<'a>,
    events: &'a [Seen],
    by: usize,
) -> Result<FxHashMap<&'a str, Stream>, Clash> {
    let mut streams: FxHashMap<&str, Stream> = FxHashMap::default();
    for Seen { position, event, stream, .. } in events {
        let Some(name) = stream.as_ref().map(Name::from_key) else { continue };
        // When a deleted stream is recreated, the store-generated event takes effect together with the
        // append.
        if !facts.changed.contains(name.stream) || facts.own.contains_key(position) {
            continue;
        }
        let Some((append, place)) = facts.of.get(event) else { continue };
        let asked = &facts.appends[*append];
        let stream = streams.entry(name.stream).or_default();
        let before = stream.0.last().copied().unwrap_or_default();
        let (expected, state) = after(before, &spans[asked.attempts[0]].attempt.op);
        if *place == 0 && !before.allows(expected) {
            let sentence = format!(
                "event {event} is at position {position} (index {}), though its op expected {} of {name}",
                index(&spans[by]),
                expected.value()
            );
            return Err(Clash { sentence, ops: vec![asked.attempts[0], by] });
        }
        if place + 1 == asked.events.len() {
            stream.0.push(State { position: Some(*position), ..state });
        }
    }
    Ok(streams)
}

/// Returns the op's precondition and the state of the stream after the op.
fn after(before: State, op: &Op) -> (Expected, State) {
    match op {
        Op::Append { expected, events } => {
            let mut metadata = before.metadata;
            if before.is_deleted {
                metadata.truncate_before = Some(before.next());
            }
            let last = Some(before.next() + events.len() as u64 - 1);
            (*expected, State { last, is_deleted: false, metadata, ..before })
        }
        Op::Delete { expected, is_final: true, .. } => {
            (*expected, State { last: Some(before.next()), is_over: true, ..before })
        }
        Op::Delete { expected, .. } => {
            (*expected, State { since: before.next(), is_deleted: true, ..before })
        }
        Op::SetMetadata { metadata, .. } => {
            (Expected::Any, State { is_deleted: false, has_metadata: true, metadata: *metadata, ..before })
        }
        Op::Read { .. } | Op::Follow { .. } => (Expected::Any, before),
    }
}
