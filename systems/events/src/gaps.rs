//! Gaps in positions, which a restore leaves so that it doesn't reuse the positions of lost events.
//!
//! Suppose a backup ends at position 10, and a subscriber had reached 15 before the cluster was lost. If new
//! events got positions 11 to 15, the subscriber would skip them, and no server could tell its checkpoint
//! from a new one. With a gap, every new event comes after every old checkpoint.
//!
//! A gap never falls inside an event file or a tail (the in-memory events for one file), so their positions
//! remain consecutive. A gap is always followed by a `$restored` event, so the store's position is that of an
//! existing event.

use std::ops::RangeInclusive;

use bytes::Bytes;
use raft::Wall;

use crate::event::{Event, EventId, NewEvent};
use crate::recent::hash;
use crate::store::Store;
use crate::view::View;

/// The stream and the type of the event that follows a gap.
const STREAM: &[u8] = b"$restores";
const TYPE: &[u8] = b"$restored";
/// The highest position that a gap may reach. Some clients store positions as signed 64-bit integers.
const MAX_POSITION: u64 = 1 << 62;

/// A range of unused positions, strictly between the events at `before` and `after`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Gap {
    pub(crate) before: u64,
    pub(crate) after: u64,
}

/// The gap would make positions too large for some clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("positions would exceed {MAX_POSITION}")]
pub struct PositionOverflowError;

impl Store {
    /// Skips `count` positions, and appends a `$restored` event with this time. Returns the position of that
    /// event.
    ///
    /// This isn't a command. Use it only on the initial state of a new cluster, and in the same way for every
    /// node.
    ///
    /// # Errors
    /// The positions would become too large.
    pub fn skip_positions(&mut self, count: u64, stamp: Wall) -> Result<u64, PositionOverflowError> {
        let before = self.view.position();
        let after = before.saturating_add(count).saturating_add(1);
        if after > MAX_POSITION {
            return Err(PositionOverflowError);
        }
        if self.view.tail.last() >= self.view.tail.first {
            self.view.seal();
        }
        self.view.tail.first = after;
        self.view.gaps = self.view.gaps.iter().copied().chain([Gap { before, after }]).collect();
        // Raise the store's feature level, so that older releases, which assume consecutive positions, reject
        // the snapshot.
        self.view.level = self.view.level.max(2);

        let id = u128::from(hash(STREAM)) << 64 | u128::from(after);
        let sent = NewEvent {
            id: EventId(id.to_be_bytes()),
            kind: Bytes::from_static(TYPE),
            is_json: true,
            metadata: Bytes::new(),
            data: format!(r#"{{"lastRestoredPosition":{before}}}"#).into(),
        };
        let revision = self.view.revision(STREAM).map_or(0, |last| last + 1);
        let stream = Bytes::from_static(STREAM);
        self.add(&[Event { position: after, revision, stamp, stream, is_last: true, sent }]);
        Ok(after)
    }
}

impl View {
    /// True if a restore has skipped positions.
    pub fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// The number of events. This equals the last position unless there are gaps.
    pub fn event_count(&self) -> u64 {
        self.count_events_up_to(self.position())
    }

    /// Counts the events at or before `position`. Use this instead of subtracting positions, because a
    /// difference includes the gaps.
    pub fn count_events_up_to(&self, position: u64) -> u64 {
        let last = self.position_at_or_before(position.min(self.position()));
        let passed = self.gaps.iter().filter(|gap| gap.after <= last);
        last - passed.map(|gap| gap.after - gap.before - 1).sum::<u64>()
    }

    fn gap_containing(&self, position: u64) -> Option<&Gap> {
        self.gaps.iter().find(|gap| gap.before < position && position < gap.after)
    }

    /// Returns this position, or the position of the preceding event if this one is in a gap.
    pub fn position_at_or_before(&self, position: u64) -> u64 {
        self.gap_containing(position).map_or(position, |gap| gap.before)
    }

    /// Returns this position, or the position of the following event if this one is in a gap.
    pub(crate) fn position_at_or_after(&self, position: u64) -> u64 {
        self.gap_containing(position).map_or(position, |gap| gap.after)
    }

    /// Iterates over the positions in a range that aren't in a gap.
    pub(crate) fn used_positions(&self, range: RangeInclusive<u64>) -> impl DoubleEndedIterator<Item = u64> {
        let (first, last) = range.into_inner();
        (0..=self.gaps.len()).flat_map(move |index| {
            let start = index.checked_sub(1).map_or(0, |previous| self.gaps[previous].after);
            let end = self.gaps.get(index).map_or(u64::MAX, |gap| gap.before);
            start.max(first)..=end.min(last)
        })
    }
}
