//! Watches, which deliver each change to a range of keys exactly once, in revision order.
//!
//! A watch is a cursor into the store's history, which is the same on all nodes. A client can therefore
//! resume on another node after the last revision that it saw, without gaps or duplicates. Events are not
//! queued. A slow client just has an old cursor, and is notified if its unread events are compacted.
//!
//! A watch is *idle* or *due*. An idle watch has no pending events up to the last revision that
//! [`Watchers::advance`] saw, and needs no work. A change to its keys makes it due until [`Watchers::take`]
//! catches it up. A progress notification promises that all events up to a revision were sent, so only idle
//! watches get one.

mod events;
mod index;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use raft::{Bugs, Term};

use crate::bug::Bug;
use crate::command::{Keys, Revision};
use crate::store::Store;
pub use events::Event;
use index::Index;

/// The byte budget for one call of [`Watchers::take`]. A call can exceed it, because a revision is never
/// split.
const PAGE: usize = 256 << 10;
/// The number of bytes that are charged to the budget of [`Watchers::take`] for scanning a change that yields
/// no event.
const SCAN_COST: usize = 32;

/// The ID of a client's watch stream, which carries any number of watches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StreamId(pub u64);

/// The ID of a watch, which is unique within its stream.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WatchId(pub i64);

/// The parameters of a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct Watch {
    /// The key or key range to watch.
    pub keys: Keys,
    /// The first revision to watch. With 0 or less, the watch starts at the store's next revision.
    pub start: Revision,
    /// Whether puts are sent.
    pub puts: bool,
    /// Whether deletions are sent.
    pub deletions: bool,
    /// Whether events have the previous value.
    pub previous: bool,
    /// Whether the watch gets periodic [progress notifications](Watchers::progress_notes).
    pub progress: bool,
}

impl Watch {
    /// Creates a watch for all changes to `keys` from revision `start` on.
    pub fn from_keys(keys: Keys, start: Revision) -> Watch {
        Watch { keys, start, puts: true, deletions: true, previous: false, progress: false }
    }
}

/// A message for a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The next events of a watch, which bring it up to the given revision.
    Events(WatchId, Vec<Event>, Revision),
    /// A watch has received all events up to the revision. `None` means every watch in the stream.
    Progress(Option<WatchId>, Revision),
    /// A watch was cancelled because its next events are compacted. A new watch can start at the given
    /// revision.
    Compacted(WatchId, Revision),
}

/// The reason why a watch was rejected. The messages match etcd's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadWatch {
    /// The watch's key range is empty or reversed.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The stream already has a watch with this ID.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
}

#[derive(Clone, Debug)]
struct Cursor {
    watch: Watch,
    /// The first revision that may have unsent events. `None` if the watch's start revision was already
    /// compacted.
    next: Option<Revision>,
    is_due: bool,
    /// True if the watch has had events since the last round of progress notifications.
    was_active: bool,
}

#[derive(Clone, Debug, Default)]
struct Stream {
    cursors: BTreeMap<WatchId, Cursor>,
    /// The watches that may have unsent events, in round-robin order.
    due: VecDeque<WatchId>,
    free_id: WatchId,
}

/// All watches of a node.
#[derive(Clone, Debug, Default)]
pub struct Watchers {
    streams: BTreeMap<StreamId, Stream>,
    index: Index,
    /// The store's revision at the last call to `advance`. Watches that aren't due have no unsent events up
    /// to this revision.
    seen: Revision,
    term: Term,
    /// The streams that are waiting for a progress notification.
    asking: BTreeSet<StreamId>,
    /// The streams to wake, because they may have new messages.
    woken: Vec<StreamId>,
    /// A copy of the store's enabled bugs, for methods that don't receive the store.
    bugs: Bugs,
}

impl Watchers {
    /// Marks the watches that match the store's latest changes as *due*, meaning that they may have events to
    /// send.
    pub fn advance(&mut self, store: &Store) {
        let from = mem::replace(&mut self.seen, store.revision()).next();
        if from > self.seen {
            return;
        }
        let is_new_term = mem::replace(&mut self.term, store.local.term) != self.term;
        if self.index.is_empty() || is_new_term && store.has(Bug::SkipEventsAtFailover) {
            return;
        }
        // Wake the streams that have requested a progress notification. The notification is held back while a
        // watch starts at a future revision, and the store may now have reached that revision.
        self.woken.extend(&self.asking);
        if !store.has_events_from(from) {
            for (id, stream) in &mut self.streams {
                for watch in stream.cursors.keys().copied().collect::<Vec<_>>() {
                    self.woken.extend(stream.make_due(watch, from, None).then_some(*id));
                }
            }
        }
        for (revision, key) in store.events_from(from).map(events::Stored::place) {
            for (id, watch) in self.index.candidates(key) {
                let stream = self.streams.get_mut(&id).expect("the index has only open streams");
                self.woken.extend(stream.make_due(watch, revision, Some(key)).then_some(id));
            }
        }
    }

    /// Returns the streams that may have new messages to [take](Watchers::take) because of changes since the
    /// last call.
    pub fn woken(&mut self) -> impl Iterator<Item = StreamId> {
        self.woken.drain(..)
    }

    /// Adds a watch, and creates its stream if necessary. If `id` is `None`, assigns an unused ID.
    pub fn create(
        &mut self,
        store: &Store,
        stream_id: StreamId,
        id: Option<WatchId>,
        watch: Watch,
    ) -> Result<WatchId, BadWatch> {
        self.advance(store);
        watch.keys.bounds().ok_or(BadWatch::EmptyRange)?;
        self.bugs = store.local.bugs;
        let watch = Watch { keys: watched_keys(store, watch.keys), ..watch };
        let stream = self.streams.entry(stream_id).or_default();
        let id = id.unwrap_or_else(|| stream.choose_id());
        if stream.cursors.contains_key(&id) {
            return Err(BadWatch::DuplicateId);
        }
        let start = first_revision(store, watch.start);
        let next = (start >= store.compacted()).then_some(start);
        let is_due = start <= self.seen;
        self.index.insert(&watch.keys, (stream_id, id));
        stream.cursors.insert(id, Cursor { watch, next, is_due, was_active: false });
        stream.due.extend(is_due.then_some(id));
        Ok(id)
    }

    /// Ends a watch. Returns whether it existed.
    pub fn cancel(&mut self, stream_id: StreamId, id: WatchId) -> bool {
        let Some(stream) = self.streams.get_mut(&stream_id) else { return false };
        let Some(cursor) = stream.cursors.remove(&id) else { return false };
        if cursor.is_due {
            stream.due.retain(|due| *due != id);
        }
        self.index.remove(&cursor.watch.keys, (stream_id, id));
        true
    }

    /// Ends a stream and its watches.
    pub fn close(&mut self, stream_id: StreamId) {
        self.asking.remove(&stream_id);
        for (id, cursor) in self.streams.remove(&stream_id).unwrap_or_default().cursors {
            self.index.remove(&cursor.watch.keys, (stream_id, id));
        }
    }

    /// Requests one progress notification for the whole stream, to be sent after any pending events.
    pub fn request_progress(&mut self, stream: StreamId) {
        self.streams.entry(stream).or_default();
        self.asking.insert(stream);
    }

    /// Whether [`take`](Watchers::take) has work to do.
    pub fn is_due(&self, id: StreamId) -> bool {
        let is_due =
            |stream: &Stream| !stream.due.is_empty() || self.asking.contains(&id) && stream.is_at(self.seen);
        self.streams.get(&id).is_some_and(is_due)
    }

    /// Returns a stream's next messages. Each call does a bounded amount of work, so the result can be empty
    /// while [`is_due`](Watchers::is_due) is still true.
    pub fn take(&mut self, store: &Store, stream_id: StreamId) -> Vec<Notice> {
        self.advance(store);
        let mut notices = Vec::new();
        let mut left = PAGE;
        while let Some(stream) = self.streams.get_mut(&stream_id).filter(|_| left > 0) {
            let Some(id) = stream.due.pop_front() else {
                if self.asking.contains(&stream_id) && stream.is_at(self.seen) {
                    self.asking.remove(&stream_id);
                    notices.push(Notice::Progress(None, self.seen));
                }
                break;
            };
            let cursor = stream.cursors.get_mut(&id).expect("a cancelled watch isn't in the queue");
            if let Some((events, upto)) = cursor.read(store, &mut left) {
                stream.due.extend(cursor.is_due.then_some(id));
                notices.extend((!events.is_empty()).then_some(Notice::Events(id, events, upto)));
            } else {
                notices.push(Notice::Compacted(id, store.oldest_start()));
                self.cancel(stream_id, id);
            }
            left = left.saturating_sub(SCAN_COST);
        }
        notices
    }

    /// Returns a progress notification for each idle watch that wants them and has had no events since the
    /// last call.
    pub fn progress_notes(&mut self, stream: StreamId) -> Vec<Notice> {
        let cursors = self.streams.get_mut(&stream).into_iter().flat_map(|stream| &mut stream.cursors);
        let note = |(id, cursor): (&WatchId, &mut Cursor)| {
            let is_wanted = !mem::take(&mut cursor.was_active) && cursor.watch.progress;
            let is_complete = cursor.is_at(self.seen) || self.bugs.has(Bug::EarlyPeriodicProgress);
            (is_wanted && is_complete).then_some(Notice::Progress(Some(*id), self.seen))
        };
        cursors.filter_map(note).collect()
    }

    /// How many watches there are.
    pub fn count(&self) -> usize {
        self.streams.values().map(|stream| stream.cursors.len()).sum()
    }
}

/// Returns the requested keys unchanged, unless a deliberate bug alters the range.
fn watched_keys(store: &Store, asked: Keys) -> Keys {
    match asked {
        Keys::Between(from, _) | Keys::From(from) if store.has(Bug::WatchRangeAsPrefix) => {
            Keys::with_prefix(from)
        }
        Keys::Between(from, to) if store.has(Bug::WatchRangeEnd) => {
            Keys::Between(from, [&to[..], &[0]].concat().into())
        }
        _ => asked,
    }
}

/// The revision at which a watch begins.
fn first_revision(store: &Store, asked: Revision) -> Revision {
    match asked {
        Revision(..=0) => store.revision().next(),
        _ if store.has(Bug::StartWatchLate) => Revision(asked.0.saturating_add(1)),
        _ if store.has(Bug::IgnoreFutureStart) => asked.min(store.revision().next()),
        _ => asked,
    }
}

impl Stream {
    fn choose_id(&mut self) -> WatchId {
        while self.cursors.contains_key(&self.free_id) {
            self.free_id.0 += 1;
        }
        self.free_id.0 += 1;
        WatchId(self.free_id.0 - 1)
    }

    /// Marks a watch as due if it matches a change to `key`. `None` means that any key may have changed from
    /// `revision` on. Returns true if the stream went from idle to due.
    fn make_due(&mut self, id: WatchId, revision: Revision, key: Option<&[u8]>) -> bool {
        let cursor = self.cursors.get_mut(&id).expect("the index has only existing watches");
        let concerns = |key| cursor.next <= Some(revision) && cursor.watch.keys.contains(key);
        if cursor.is_due || !key.is_none_or(concerns) {
            return false;
        }
        cursor.is_due = true;
        cursor.next = cursor.next.max(Some(revision));
        self.due.push_back(id);
        self.due.len() == 1
    }

    fn is_at(&self, revision: Revision) -> bool {
        self.cursors.values().all(|cursor| cursor.is_at(revision))
    }
}

impl Cursor {
    /// True if the watch has caught up, so that a progress notification may report the store's latest
    /// `revision`. This is false while the watch's start is further in the future, because a client that
    /// resumed from the notification would get events from before that start.
    fn is_at(&self, revision: Revision) -> bool {
        !self.is_due && self.next <= Some(revision.next())
    }

    /// Reads whole revisions until the budget in `left` is used up. Returns the events and the last revision
    /// covered, or `None` if the events are compacted.
    fn read(&mut self, store: &Store, left: &mut usize) -> Option<(Vec<Event>, Revision)> {
        self.is_due = false;
        let watch = &self.watch;
        let next = self.next.filter(|next| store.has_events_from(*next))?;
        let from = if let Keys::One(key) = &watch.keys { store.next_change(key, next) } else { next };
        let mut events = Vec::new();
        let mut last = from;
        for stored in store.events_from(from) {
            let (revision, key) = stored.place();
            self.is_due = *left == 0 && revision > last;
            if self.is_due {
                break;
            }
            let event = watch.keys.contains(key).then(|| store.event(stored));
            let event = event.filter(|event| if event.is_deletion() { watch.deletions } else { watch.puts });
            let event = event
                .map(|Event { kv, previous }| Event { kv, previous: previous.filter(|_| watch.previous) });
            // Charge for changes that don't match too, so that one slow watch can't stall the event loop.
            let cost = event.as_ref().map_or(SCAN_COST, Event::size);
            *left = left.saturating_sub(cost);
            last = revision;
            events.extend(event);
        }
        let upto = if self.is_due { last } else { store.revision() };
        self.next = Some(next.max(upto.next()));
        self.was_active |= !events.is_empty();
        Some((events, upto))
    }
}
