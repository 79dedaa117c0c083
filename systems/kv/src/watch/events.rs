//! The history of the store as events.
//!
//! A node can apply a change and compact it in the same step, before any watch has seen the change. The most
//! recently compacted events are therefore kept (*spared*), so that existing watches can still read them.
//! They also let a watch start at the compacted revision itself. Snapshots don't include them.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::bug::Bug;
use crate::command::{LeaseId, Revision};
use crate::history::Live;
use crate::reply::KeyValue;
use crate::store::{Change, Store};

/// The limits on the events that are kept after a compaction, as `(count, total bytes)`.
const SPARED: (usize, usize) = (4096, 4 << 20);

/// A change of a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Event {
    /// The key after the change. For a deletion, only `key` and `modified` are set.
    pub kv: KeyValue,
    /// The key before the change, if it existed and the watch asks for it.
    pub previous: Option<KeyValue>,
}

impl Event {
    /// Whether the key was deleted.
    pub fn is_deletion(&self) -> bool {
        self.kv.version == 0
    }

    /// Returns the event's approximate size in bytes.
    pub fn size(&self) -> usize {
        [Some(&self.kv), self.previous.as_ref()]
            .iter()
            .flatten()
            .map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len())
            .sum()
    }
}

/// A reference to an event, which is built only if a watch needs it.
#[derive(Clone, Copy)]
pub(super) enum Stored<'a> {
    Spared(&'a Event),
    Change(&'a Change),
}

impl<'a> Stored<'a> {
    pub(super) fn place(self) -> (Revision, &'a Bytes) {
        match self {
            Stored::Spared(event) => (event.kv.modified, &event.kv.key),
            Stored::Change(change) => (change.revision, &change.key),
        }
    }
}

impl Store {
    /// True if no event at or after `revision` has been lost to compaction. Events start at revision 2,
    /// because revision 1 is the empty store.
    pub(super) fn has_events_from(&self, revision: Revision) -> bool {
        revision.max(Revision(2)) >= self.oldest_event()
    }

    /// The oldest revision at which a new watch can begin.
    pub(super) fn oldest_start(&self) -> Revision {
        if self.has_events_from(self.compacted()) { self.compacted() } else { self.oldest_event() }
    }

    fn oldest_event(&self) -> Revision {
        self.local.spared.first().map_or(self.compacted().next(), |event| event.kv.modified)
    }

    /// Iterates over the available events at or after `revision`, in order.
    pub(super) fn events_from(&self, revision: Revision) -> impl Iterator<Item = Stored<'_>> {
        let spared = &self.local.spared;
        let spared = spared[spared.partition_point(|event| event.kv.modified < revision)..].iter();
        spared.map(Stored::Spared).chain(self.changes_after(Revision(revision.0 - 1)).map(Stored::Change))
    }

    /// Returns the first revision at or after `revision` that may have changed `key`, so that a watch can
    /// skip ahead.
    pub(super) fn next_change(&self, key: &[u8], revision: Revision) -> Revision {
        if revision <= self.compacted() {
            return revision;
        }
        let versions = self.keys.get(key).map_or(&[][..], |history| history.versions());
        let first = if self.has(Bug::SkipChangeOfOneKey) { revision.next() } else { revision };
        let next = versions.get(versions.partition_point(|version| version.at < first));
        next.map_or(revision.max(self.revision().next()), |version| version.at)
    }

    pub(super) fn event(&self, stored: Stored<'_>) -> Event {
        let Change { revision, sub, key } = match stored {
            Stored::Spared(event) => return event.clone(),
            Stored::Change(change) => change,
        };
        let versions = self.keys.get(key).expect("a change that is not compacted has its version").versions();
        let mut place = versions.partition_point(|version| version.at < *revision);
        // Nested transactions can put and then delete a key, which gives it two versions in one revision.
        // Count the key's earlier changes in this revision to find the right version.
        if versions.get(place + 1).is_some_and(|next| next.at == *revision) {
            let earlier = self.changes_after(Revision(revision.0 - 1)).take(*sub as usize);
            place += earlier.filter(|change| change.key == key).count();
        }
        let deleted = Live { create: Revision(0), version: 0, value: Bytes::new(), lease: LeaseId::NONE };
        let before =
            versions[..place].last().and_then(|before| Some(before.live.as_ref()?.show(key, before.at)));
        Event { kv: versions[place].live.as_ref().unwrap_or(&deleted).show(key, *revision), previous: before }
    }

    /// Saves the latest events up to `revision`, which is about to be compacted. Only whole revisions are
    /// kept.
    pub(crate) fn spare_events(&mut self, revision: Revision) {
        let end = self.changes.partition_point(|change| change.revision <= revision);
        let too_old = end.checked_sub(SPARED.0 + 1).and_then(|place| self.changes.get(place));
        let events = self.events_from(too_old.map_or(Revision(0), |change| change.revision.next()));
        let events = events.take_while(|stored| stored.place().0 <= revision);
        let mut events: VecDeque<Event> = events.map(|stored| self.event(stored)).collect();
        if self.has(Bug::DropCompactedDeletion) {
            events.retain(|event| !(event.is_deletion() && event.kv.modified == revision));
        }
        let mut size: usize = events.iter().map(Event::size).sum();
        while events.len() > SPARED.0 || size > SPARED.1 {
            let oldest = events.partition_point(|event| event.kv.modified == events[0].kv.modified);
            size -= events.drain(..oldest).map(|event| event.size()).sum::<usize>();
        }
        self.local.spared = events.into_iter().collect();
    }
}
