//! Keeps the events of a soft-deleted stream hidden, whatever is later written to its metadata.
//!
//! A soft delete hides events by setting `$tb`, and each metadata write replaces all keys. The guard
//! therefore raises the `$tb` of new metadata until it covers the deleted events. For example, if a stream
//! with two events is deleted, and a client then writes `{"$maxCount":5}`, the store records
//! `{"$maxCount":5,"$tb":2}`. Readers, links and scavenges already respect `$tb`, so they need no rule of
//! their own.
//!
//! Releases below feature level 4 store metadata unchanged. To replay their logs to the same state, the guard
//! is off until a log entry of that level enables it. From then on it protects earlier deletions too. It
//! doesn't hide events that had already become visible again, because an application may rely on them, and
//! the next scavenge would erase them.

use bytes::Bytes;

use crate::event::Event;
use crate::expected::State;
use crate::metadata::Rules;
use crate::store::{Store, TOMBSTONE};
use crate::view::View;

/// The guard is on once the store has applied a command of this feature level.
pub(crate) const LEVEL: u32 = 4;

/// True if the delete guard is enabled, so that metadata writes can't undo a soft delete.
pub fn is_enabled(view: &View) -> bool {
    view.level >= LEVEL
}

/// True if this metadata marks its stream as soft-deleted.
pub fn is_soft_delete(metadata: &Bytes) -> bool {
    Rules::from_metadata(metadata).is_deleted()
}

/// True if, without the guard, this metadata would make deleted events of `stream` visible again.
pub fn would_undelete(view: &View, stream: &[u8], metadata: &Bytes) -> bool {
    Rules::from_metadata(metadata).truncate_before < view.hidden_by_delete(stream)
}

/// True if an event was deleted, and a metadata write made it visible again while the guard was off.
pub fn was_undeleted(view: &View, event: &Event) -> bool {
    event.revision < view.deleted_before(&event.stream)
        && event.revision >= view.hidden_by_delete(&event.stream)
}

impl View {
    /// The first revision after a stream's last soft delete, or 0 if the stream was never deleted.
    fn deleted_before(&self, stream: &[u8]) -> u64 {
        match self.state(stream) {
            // All events of a currently deleted stream count as deleted. `row.since` can be too low here,
            // because a client can write the deletion marker first and the events afterwards.
            State::Deleted(last) => last + 1,
            _ => self.streams.get(stream).map_or(0, |row| row.since),
        }
    }

    /// The revision before which a stream's events were deleted and are still hidden.
    pub(crate) fn hidden_by_delete(&self, stream: &[u8]) -> u64 {
        let truncate_before = self.rules(stream).map_or(0, |rules| rules.truncate_before);
        truncate_before.min(self.deleted_before(stream))
    }
}

impl Store {
    /// Adds an event to the metadata stream of `subject`. If it would undo a delete, its `$tb` is raised
    /// first.
    pub(crate) fn add_metadata(&mut self, subject: &[u8], mut event: Event) {
        if !is_enabled(&self.view) || !would_undelete(&self.view, subject, &event.sent.data) {
            return self.add(&[event]);
        }
        let metadata = Rules::from_metadata(&event.sent.data).truncated(self.view.hidden_by_delete(subject));
        if event.sent.kind == TOMBSTONE {
            // Tombstoning a metadata stream removes the metadata. A tombstone has no data in which to record
            // `$tb`, so set `$tb` directly in the stream's rules.
            self.add(&[event]);
            self.view.rules.insert(Bytes::copy_from_slice(subject), Rules::from_metadata(&metadata));
        } else {
            event.sent.data = metadata;
            self.add(&[event]);
        }
    }
}
