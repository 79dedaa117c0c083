//! Copies a store, and erases the events that are deleted, truncated or expired.
//!
//! An erased event leaves a *stub*: the same record without data and metadata. Positions, revisions, event
//! IDs and file boundaries therefore stay the same, and so do checkpoints, retried appends and the numbering
//! of links.
//!
//! Every way of hiding events hides a prefix of a stream. That includes `$maxAge`, because timestamps never
//! decrease. So one revision per stream is enough to identify the stubs. That revision is part of the state,
//! and readers respect it even if a client later relaxes the stream's metadata.
//!
//! A few events are still needed, but can contain deleted data. They stay readable, and are *redacted*
//! instead.
//!
//! A scavenge is not a command. Its result is the initial state of a new cluster.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use raft::Wall;
use raft::chunks::List;
use raft::machine::{Attachment, Content};
use rustc_hash::FxHashMap;

use crate::access::{self, SETTINGS};
use crate::event::{Event, EventId, NewEvent};
use crate::expected::State;
use crate::group::{STREAM_PREFIX, erase_parking_reason};
use crate::links;
use crate::links::deletions::deleted_stream;
use crate::metadata::{DELETED, Rules, described};
use crate::recent::hash;
use crate::store::{Store, TOMBSTONE};
use crate::tail::Tail;
use crate::view::View;

/// The stream that defines the projections. It is never erased, because nodes read all of its events, even
/// hidden ones.
const PROJECTIONS: &[u8] = b"$projections";

/// A scavenge in progress. Pass every event of the old store to [`copy`](Scavenge::copy), in order.
#[derive(Debug)]
pub struct Scavenge {
    old: View,
    new: Store,
    /// The time at which `$maxAge` is evaluated.
    now: Wall,
    /// The last position of each event file that has yet to be rewritten, in order.
    file_ends: VecDeque<u64>,
    /// The position of each stream's last event in the current tail.
    last_in_tail: FxHashMap<Bytes, u64>,
    last_stamp: Wall,
}

impl Scavenge {
    /// Starts to scavenge a store. Events count as expired if they have reached their `$maxAge` at `now`.
    pub fn new(mut store: Store, now: Wall) -> Scavenge {
        let old = store.view();
        let stored_ends = old.files.iter().map(|file| file.last);
        let file_ends = stored_ends.chain(old.sealed.iter().map(|tail| tail.last())).collect();

        // Only the events are rewritten. Streams, groups, users and recent IDs carry over.
        store.view.files = List::default();
        store.view.sealed.clear();
        store.view.tail = Tail::new(1, 1);
        // Raise the feature level so that older releases reject the snapshot. They would serve the stubs of
        // erased events as real events.
        store.view.level = store.view.level.max(access::LEVEL);
        Scavenge { old, new: store, now, file_ends, last_in_tail: FxHashMap::default(), last_stamp: Wall(0) }
    }

    /// Copies the next event. Returns the event as readers will see it, or `None` if only a stub remains.
    ///
    /// If the event completes an event file, `write_file` is called with the file's number and content.
    ///
    /// # Errors
    /// `write_file` has failed.
    pub fn copy<E>(
        &mut self,
        event: &Event,
        write_file: impl FnOnce(u64, Content) -> Result<Attachment, E>,
    ) -> Result<Option<Event>, E> {
        let mut copy = event.clone();
        let is_erased = self.should_erase(event);
        if is_erased {
            copy.sent.data = Bytes::new();
            copy.sent.metadata = Bytes::new();
            self.mark_erased(event);
        } else if let Some(subject) = described(&event.stream) {
            self.redact_metadata(subject, &mut copy);
        } else if event.stream.starts_with(STREAM_PREFIX.as_bytes()) {
            self.redact_parked_link(&mut copy);
        }
        self.push(&copy);

        // End each rewritten event file at the same position as the original, because the stream table refers
        // to files by number.
        if self.file_ends.pop_front_if(|end| *end == event.position).is_some() {
            let view = &mut self.new.view;
            let number = view.tail.number;
            view.seal();
            let content = view.unstored().expect("a tail was just sealed");
            view.stored(write_file(number, Box::new(content))?);
            self.last_in_tail.clear();
        }
        Ok((!is_erased).then_some(copy))
    }

    /// Returns the new store, after appending JSON events to it. Each event is given as its stream, type and
    /// data. An event for a tombstoned stream is dropped.
    pub fn finish(mut self, events: impl IntoIterator<Item = (&'static str, &'static str, String)>) -> Store {
        assert_eq!(self.new.position(), self.old.position(), "all events must be copied first");
        for (stream, kind, data) in events {
            let stream = Bytes::from(stream);
            if self.new.view.state(&stream) == State::Tombstoned {
                continue;
            }
            let position = self.new.position() + 1;
            let revision = self.new.view.revision(&stream).map_or(0, |last| last + 1);
            let id = u128::from(hash(&stream)) << 64 | u128::from(position);
            let sent = NewEvent {
                id: EventId(id.to_be_bytes()),
                kind: kind.into(),
                is_json: true,
                metadata: Bytes::new(),
                data: data.into(),
            };
            // Reuse the last event's timestamp instead of the local clock. Timestamps never decrease, so a
            // clock that runs ahead would skew all later events.
            self.new.add(&[Event {
                position,
                revision,
                stamp: self.last_stamp,
                stream,
                is_last: true,
                sent,
            }]);
        }
        self.new
    }

    fn should_erase(&self, event: &Event) -> bool {
        let stream = &event.stream[..];
        if event.sent.kind == TOMBSTONE || stream == PROJECTIONS {
            return false;
        }
        if described(stream).is_some() {
            // In a metadata stream, keep the current metadata and every soft delete. A soft delete has a link
            // in `$ce-CATEGORY`, so erasing it would renumber all later links.
            return !self.is_last_of_stream(event) && deleted_stream(stream, &event.sent).is_none();
        }
        // Keep the event with the current default ACLs, unless it is already erased. They apply even if the
        // event is truncated or has expired.
        if stream == SETTINGS && access::settings_revision(&self.old) == Some(event.revision) {
            return self.old.is_erased(event);
        }
        !links::is_visible(&self.old, event, self.now)
    }

    fn is_last_of_stream(&self, event: &Event) -> bool {
        self.old.revision(&event.stream) == Some(event.revision)
    }

    fn mark_erased(&mut self, event: &Event) {
        let erased = Arc::make_mut(&mut self.new.view.erased);
        match erased.get_mut(&event.stream) {
            Some(end) => *end = (event.revision + 1).max(*end),
            // Copy the name, because a slice would keep a whole block of the old file in memory.
            None => erased.insert(Bytes::copy_from_slice(&event.stream), event.revision + 1),
        }
    }

    /// Strips custom keys from a metadata event of the stream `subject`, if the event is superseded or no
    /// longer visible.
    fn redact_metadata(&mut self, subject: &[u8], event: &mut Event) {
        if event.sent.kind == TOMBSTONE {
            return;
        }
        if !self.is_last_of_stream(event) {
            // Superseded metadata is only kept if it records a soft delete, so strip everything except the
            // deletion marker.
            event.sent.data = Rules::default().truncated(DELETED);
            event.sent.metadata = Bytes::new();
        } else if !links::is_visible(&self.old, event, self.now) {
            // Strip the custom keys, because a client can't overwrite the metadata of a tombstoned stream.
            // Keep the system keys, because the ACL still protects the tombstone.
            event.sent.data = Rules::from_metadata(&event.sent.data).without_custom_keys();
            event.sent.metadata = Bytes::new();
            // Also redact the parsed copy of the metadata that the view holds.
            self.new
                .view
                .rules
                .insert(Bytes::copy_from_slice(subject), Rules::from_metadata(&event.sent.data));
        }
    }

    /// True if an event that was already copied has been erased, or is metadata that has been redacted.
    fn has_lost_content(&self, stream: &[u8], revision: u64) -> bool {
        if described(stream).is_some() {
            return self.old.state(stream) != State::Present(revision);
        }
        revision < self.new.view.erased_before(stream)
    }

    /// If a consumer group parked an event that is now erased or redacted, removes the parking reason from
    /// the group's link. The reason often quotes the event's data.
    fn redact_parked_link(&self, link: &mut Event) {
        if let Some((revision, stream)) = links::parse(link)
            && self.has_lost_content(stream.as_bytes(), revision)
            && let Some(metadata) = erase_parking_reason(&link.sent.metadata)
        {
            link.sent.metadata = metadata;
        }
    }

    fn push(&mut self, event: &Event) {
        let view = &mut self.new.view;
        // If the tail is empty, move its start past any gap in positions that a restore left. Gaps never
        // occur within a tail.
        if view.tail.last() < view.tail.first {
            view.tail.first = view.position_at_or_after(view.tail.first);
        }
        assert_eq!(event.position, view.position() + 1, "events must be copied in order");
        let previous = self.last_in_tail.insert(Bytes::copy_from_slice(&event.stream), event.position);
        view.push(event, previous.unwrap_or(0));
        self.last_stamp = event.stamp;
    }
}
