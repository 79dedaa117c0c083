//! The event store's state machine, which applies committed Raft entries.
//!
//! Every node must reach the same state, so a command's result depends only on the log. Each command checks
//! all of its preconditions before it changes anything. An append therefore adds either all of its events or
//! none of them.
//!
//! Clients retry appends whose outcome they don't know. The store recognizes a retry by its event IDs (see
//! `recent.rs`), and returns the original result instead of adding the events again.
//!
//! Deleting a stream also adds an event. A soft delete adds a metadata event that hides the existing events,
//! and a permanent delete adds a tombstone. Reads bypass the log and are served from a [`View`].

use std::collections::BTreeMap;
use std::hash::{Hash as _, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use raft::machine::{Attachment, Content, Unreadable};
use raft::{Bugs, Entry, Membership, StateMachine, Wall};

use crate::access::{self, AccessControl};
use crate::append::{Append, Write};
use crate::bug::{Bug, Local};
use crate::codec::Malformed;
use crate::command::{Command, Delete, Logged};
use crate::delete_guard;
use crate::event::{Event, EventId, NewEvent};
use crate::expected::{Expected, State};
use crate::metadata::{DELETED, METADATA_TYPE, Rules, described, describing};
use crate::multi_append::MultiAppend;
use crate::recent::{Place, Recent, hash};
use crate::reply::{Reply, StoreError};
use crate::snapshot::{Frozen, thaw};
use crate::tail::{Limits, Tail};
use crate::view::{Common, View};

/// The type of the event that deletes a stream permanently.
pub(crate) const TOMBSTONE: &[u8] = b"$streamDeleted";

/// The highest feature level that a plain `Store` supports. Higher levels need the access control of
/// `AuthStore`.
const LEVEL: u32 = 2;

/// The state of the event store. To support users and permissions, wrap it in an
/// [`AuthStore`](access::AuthStore).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Store {
    pub(crate) view: View,
    pub(crate) recent: Recent,
    pub(crate) local: Local,
}

impl Default for Store {
    fn default() -> Store {
        Store::with(Limits::default())
    }
}

/// The result of looking up a write's event IDs among the recent events.
enum RetryMatch {
    /// The write isn't recognized as a retry.
    New,
    /// The write has already been applied, and its last event is at this location.
    Done(Place),
    /// Only some of the events exist, or they exist in a different order.
    Partly,
}

impl Store {
    /// Creates an empty store.
    pub fn new() -> Store {
        Store::default()
    }

    /// Creates an empty store with the given limits on the events that it keeps in memory. All nodes must use
    /// the same limits. If a command carries new limits, every node switches to them when it applies the
    /// command (see [`Store::limits`]).
    pub fn with(limits: Limits) -> Store {
        Store { view: View::new(limits), recent: Recent::default(), local: Local::default() }
    }

    /// Enables deliberate bugs, which tests use to check that they are detected.
    #[must_use]
    pub fn with_bugs(mut self, bugs: Bugs) -> Store {
        self.view.bugs = bugs;
        self
    }

    /// Returns a snapshot of the current state. Later changes to the store don't affect the snapshot.
    pub fn view(&self) -> View {
        self.view.clone()
    }

    /// Hashes the replicated state. This excludes local details, such as which event files this node has
    /// written.
    pub fn hash_state(&self, state: &mut impl Hasher) {
        self.view.streams.iter().for_each(|row| row.hash(state));
        self.view.rules.iter().for_each(|(name, rules)| (name, rules.text()).hash(state));
        self.view.erased.iter().for_each(|row| row.hash(state));
        let Tail { number, first, events, .. } = &self.view.tail;
        (number, first).hash(state);
        events.iter().for_each(|kept| kept.record.hash(state));
        self.recent.order().hash(state);
        self.view.groups().for_each(|group| group.hash(state));
        if let Some(position) = self.view.deletion_links_from {
            position.hash(state);
        }
        if self.view.level >= access::LEVEL {
            self.view.access.hash(state);
        }
        if delete_guard::is_enabled(&self.view) {
            delete_guard::LEVEL.hash(state);
        }
    }

    /// The users and default ACLs. Every change replaces the `Arc`, so a caller that holds a clone can detect
    /// changes with `Arc::ptr_eq`.
    pub fn access(&self) -> &Arc<AccessControl> {
        &self.view.access
    }

    /// Returns the replicated limits that determine when an event file is full. Returns `None` if no command
    /// or snapshot has set them yet, in which case each node uses its local limits.
    pub fn limits(&self) -> Option<Limits> {
        self.view.limits()
    }

    /// Returns the position of the last event, or 0 if the store is empty.
    pub fn position(&self) -> u64 {
        self.view.position()
    }

    /// Returns the timestamp of the last event, if that event is in memory.
    pub fn last_time(&self) -> Option<Wall> {
        self.view.last_time()
    }

    /// The number of streams, including deleted ones.
    pub fn streams(&self) -> usize {
        self.view.streams.len()
    }

    /// The number of stored event files.
    pub fn files(&self) -> usize {
        self.view.files.len()
    }

    /// Decodes a command, and adopts the feature level and file size limits that it carries. These take
    /// effect even if the command is then rejected.
    pub(crate) fn prepare(&mut self, entry: &Entry, command: &Bytes) -> Result<Logged, Malformed> {
        self.local.forget_view();
        if self.view.bugs.has(Bug::SealByLocalClock) && self.local.is_old(entry.stamp) {
            self.view.seal();
        }
        let logged = Command::read(command.clone())?;
        self.view.level = self.view.level.max(logged.level());
        // Limits are replicated with the commands, so that all nodes split their event files at the same
        // points.
        if let Some(limits) = logged.limits {
            self.view.limits = limits;
            self.view.has_common_limits = Common(true);
        }
        Ok(logged)
    }

    /// Executes a command without checking the client's permissions.
    pub(crate) fn execute(&mut self, entry: &Entry, logged: Logged) -> Reply {
        let result = match logged.command {
            Command::Append(append) => self.append(entry, append, logged.renews_deleted),
            Command::Delete(delete) => self.delete(entry, delete),
            Command::MultiAppend(append) => self.append_to_several(entry, append),
            Command::Group(command) => self.change_group(entry, *command),
            Command::EnableDeletionLinks => Ok(self.enable_deletion_links()),
            // Nothing is left to do: the delete guard is on from feature level 4, and `prepare` has already
            // raised the level.
            Command::EnableDeleteGuard => {
                Ok(Reply::Done { revisions: Vec::new(), position: self.view.position() })
            }
            // User management commands are handled by `AuthStore`. A plain `Store` rejects them.
            Command::Access(_) => Err(StoreError::Malformed(Malformed::Unknown("kind"))),
        };
        result.unwrap_or_else(|rejection| self.reject(entry, rejection))
    }

    /// Applies an append atomically. If `renews_deleted` is true, a client that has deleted a stream can
    /// append the same events again, and the append is not treated as a retry.
    pub(crate) fn append(
        &mut self,
        entry: &Entry,
        append: Append,
        renews_deleted: bool,
    ) -> Result<Reply, StoreError> {
        let Append { writes, checks } = append;
        // Check every expectation first, so that a rejected append changes nothing.
        for (stream, expected) in &checks {
            self.view.expect(stream, *expected)?;
        }
        for write in &writes {
            self.view.expect(&write.stream, write.expected)?;
        }
        // A retry gets the original result, and must not add its events again.
        if let Some(reply) = self.done_before(&writes, renews_deleted)? {
            return Ok(reply);
        }
        // Count down the remaining events, because the last event of the append must be marked with
        // `is_last`.
        let all: usize = writes.iter().map(|write| write.events.len()).sum();
        let mut left = all;
        let mut revisions = Vec::with_capacity(writes.len());
        for Write { stream, mut events, .. } in writes {
            if events.is_empty() {
                revisions.push(self.view.state(&stream).last());
                continue;
            }
            self.reopen(entry, &stream);
            left -= events.len();
            if left == 0 && all > 1 && self.view.bugs.has(Bug::SplitAppendVisible) {
                let last = events.split_off(events.len() - 1);
                self.add_next(entry, &stream, events, false);
                self.local.keep_view(&self.view);
                events = last;
            }
            self.add_next(entry, &stream, events, left == 0);
            revisions.push(self.view.state(&stream).last());
        }
        Ok(Reply::Done { revisions, position: self.view.position() })
    }

    /// Reopens a soft-deleted stream by replacing the deletion marker in its metadata. If the marker stayed,
    /// a client that read the metadata and wrote it back would delete the stream again.
    fn reopen(&mut self, entry: &Entry, stream: &Bytes) {
        // Few streams have metadata, so looking there first usually saves a search of all streams.
        if self.view.rules(stream).is_some()
            && let State::Deleted(last) = self.view.state(stream)
        {
            self.truncate(entry, stream, last + 1, None, false);
        }
    }

    /// Applies an atomic append to multiple streams.
    fn append_to_several(&mut self, entry: &Entry, append: MultiAppend) -> Result<Reply, StoreError> {
        let streams = append.streams();
        // Check for a retry first. The original attempt has changed the streams, so the append's conditions
        // may no longer hold.
        if let Some(reply) = self.retried(&append, &streams)? {
            return Ok(reply);
        }
        // Check everything before adding events, so that a rejected append changes nothing.
        for stream in &streams {
            self.view.expect(stream, Expected::Any)?;
        }
        if let Some((stream, _)) =
            append.conditions.iter().find(|(stream, condition)| !condition.holds(&self.view, stream))
        {
            return Err(self.view.unexpected(stream));
        }

        // Reopening a soft-deleted stream adds a metadata event. Reopen all streams first, so that no
        // metadata event ends up between the client's events, which need consecutive positions.
        for stream in &streams {
            self.reopen(entry, stream);
        }
        let count = append.events.len();
        for (number, (stream, sent)) in (1..).zip(append.events) {
            self.add_next(entry, &stream, vec![sent], number == count);
        }
        let revisions = streams.iter().map(|stream| self.view.revision(stream)).collect();
        Ok(Reply::Done { revisions, position: self.view.position() })
    }

    /// Returns the original reply if this multi-stream append has already been applied. Returns an error if
    /// only some of its events exist.
    fn retried(&self, append: &MultiAppend, streams: &[Bytes]) -> Result<Option<Reply>, StoreError> {
        let place = |(stream, event): &(Bytes, NewEvent)| self.recent.place(hash(stream), event.id);
        let Some((known, _)) = append.events.iter().find(|event| place(event).is_some()) else {
            return Ok(None);
        };
        let mut revisions = BTreeMap::new();
        let mut position = 0;
        for event in &append.events {
            let place = place(event).ok_or_else(|| self.view.unexpected(known))?;
            revisions.insert(&event.0, place.revision);
            position = position.max(place.position);
        }
        let revisions = streams.iter().map(|stream| revisions.get(stream).copied()).collect();
        Ok(Some(Reply::Done { revisions, position }))
    }

    /// Returns the original reply if the event IDs show that this append has already been applied.
    ///
    /// This doesn't cover appends that expect an exact revision. A retry of such an append fails the revision
    /// check before this method is called, because the first attempt changed the revision. The server
    /// recognizes these retries separately, with [`View::done_before`].
    fn done_before(&self, writes: &[Write], renews_deleted: bool) -> Result<Option<Reply>, StoreError> {
        let mut revisions = Vec::with_capacity(writes.len());
        let mut position = 0;
        let mut is_new = false;
        for write in writes.iter().filter(|write| !write.events.is_empty()) {
            match self.known(write, renews_deleted) {
                RetryMatch::New => is_new = true,
                RetryMatch::Done(last) => {
                    revisions.push(Some(last.revision));
                    position = position.max(last.position);
                }
                RetryMatch::Partly => return Err(self.view.unexpected(&write.stream)),
            }
            // An append is atomic, so a real retry finds all of its writes already applied. Reject a mix of
            // new and existing writes.
            if is_new && !revisions.is_empty() {
                return Err(self.view.unexpected(&write.stream));
            }
        }
        let is_done = revisions.len() == writes.len() && !writes.is_empty();
        Ok(is_done.then_some(Reply::Done { revisions, position }))
    }

    /// Looks up a write's event IDs to find out whether the write is a retry.
    fn known(&self, write: &Write, renews_deleted: bool) -> RetryMatch {
        if matches!(write.expected, Expected::Exactly(_)) || self.view.bugs.has(Bug::RetryAppendsTwice) {
            return RetryMatch::New;
        }
        let stream = hash(&write.stream);
        // With `renews_deleted`, ignore the events from before the stream was last deleted.
        let renews_deleted = renews_deleted || self.view.bugs.has(Bug::RenewDeleted);
        let row = if renews_deleted { self.view.streams.get(&write.stream) } else { None };
        let since = row.map_or(0, |row| row.since);
        let place =
            |event: &NewEvent| self.recent.place(stream, event.id).filter(|place| place.revision >= since);
        if write.events.iter().all(|event| place(event).is_none()) {
            return RetryMatch::New;
        }
        let places: Vec<Option<Place>> = write.events.iter().map(place).collect();
        // A retry must match existing events at consecutive revisions, in the same order.
        let is_run = places.windows(2).all(|pair| match (pair[0], pair[1]) {
            (Some(one), Some(next)) => one.revision + 1 == next.revision,
            _ => false,
        });
        let ids = write.events.iter().map(|event| event.id);
        match places.last() {
            // If a write contains the same ID twice, both lookups return the later event. The revisions then
            // don't look consecutive, even for a real retry, so fall back to comparing the whole sequence of
            // IDs.
            Some(Some(last)) if is_run || self.recent.is_run(stream, ids, *last) => RetryMatch::Done(*last),
            _ => RetryMatch::Partly,
        }
    }

    fn delete(&mut self, entry: &Entry, delete: Delete) -> Result<Reply, StoreError> {
        let Delete { stream, expected, is_final, id } = delete;
        let state = self.view.expect(&stream, expected)?;
        match (is_final, state) {
            (true, _) => {
                let kind = Bytes::from_static(TOMBSTONE);
                self.add_next(entry, &stream, vec![NewEvent { id, kind, ..NewEvent::default() }], true);
            }
            (false, State::Missing) => return Err(self.view.unexpected(&stream)),
            (false, State::Deleted(_)) => {}
            (false, _) => self.truncate(entry, &stream, DELETED, Some(id), true),
        }
        Ok(Reply::Done { revisions: Vec::new(), position: self.view.position() })
    }

    /// Hides a stream's events below revision `before` by adding a metadata event. The stream's other
    /// metadata is kept.
    pub(crate) fn truncate(
        &mut self,
        entry: &Entry,
        stream: &Bytes,
        before: u64,
        id: Option<EventId>,
        is_last: bool,
    ) {
        let known = self.view.rules(stream).filter(|_| !self.view.bugs.has(Bug::DropMetadata));
        let data = known.map_or_else(|| Rules::default().truncated(before), |rules| rules.truncated(before));
        // Derive a missing event ID from the replicated state, so that all nodes generate the same ID.
        let own = || u128::from(hash(stream)) << 64 | u128::from(self.view.position());
        let id = id.unwrap_or_else(|| EventId(own().to_be_bytes()));
        let kind = Bytes::from_static(METADATA_TYPE);
        let event = NewEvent { id, kind, is_json: true, metadata: Bytes::new(), data };
        self.add_next(entry, &describing(stream), vec![event], is_last);
    }

    /// Builds the reply to a rejected command. A rejected command must not use up a position in `$all`.
    /// `Bug::RefusedTakesPosition` breaks this rule by adding an invisible event.
    pub(crate) fn reject(&mut self, entry: &Entry, rejection: StoreError) -> Reply {
        if self.view.bugs.has(Bug::RefusedTakesPosition) {
            let position = self.view.position() + 1;
            let stream = Bytes::new();
            let sent = NewEvent::default();
            let nothing = Event { position, revision: 0, stamp: entry.stamp, stream, is_last: true, sent };
            self.view.keep(&nothing, 0);
        }
        Reply::Refused(rejection)
    }

    /// Adds events to a stream, with the next revisions and positions. `ends_append` is true if no more
    /// events of the same append follow.
    fn add_next(&mut self, entry: &Entry, stream: &Bytes, events: Vec<NewEvent>, ends_append: bool) {
        let revision = self.view.streams.get(stream).map_or(0, |row| row.revision + 1);
        let position = self.view.position() + 1;
        let count = events.len() as u64;
        let events = (0..count).zip(events).map(|(offset, sent)| Event {
            position: position + offset,
            revision: revision + offset,
            stamp: entry.stamp,
            stream: stream.clone(),
            is_last: ends_append && offset + 1 == count,
            sent,
        });
        match described(stream) {
            Some(subject) => events.for_each(|event| self.add_metadata(subject, event)),
            None => self.add(&events.collect::<Vec<_>>()),
        }
    }

    /// Adds events at the end of the store, with the restrictions of [`View::add`]. Commands add all of their
    /// events through this function.
    pub(crate) fn add(&mut self, events: &[Event]) {
        self.view.add(events);
        for event in events {
            self.view.update_default_acls(event);
            self.recent.add(event);
        }
    }
}

/// Returns the feature level of a command, or an error if this build can't decode the command.
pub(crate) fn required_level(command: &Bytes) -> Result<u32, Unreadable> {
    Command::level_of(command).map_err(|why| Unreadable(format!("a command of the event store {why}")))
}

impl StateMachine for Store {
    type Query = ();
    type Reply = Reply;
    type Frozen = Frozen;

    fn check(&self, command: &Bytes) -> Result<(), Unreadable> {
        // This type doesn't check permissions, so halt if access control is in use. Otherwise this node would
        // execute commands that the other nodes reject.
        if required_level(command)? > LEVEL || self.view.access.is_enabled() {
            return Err(Unreadable("a command of the event store needs access control".to_owned()));
        }
        Ok(())
    }

    fn level(&self) -> u32 {
        LEVEL
    }

    fn level_of(&self, command: &Bytes) -> u32 {
        Command::level_of(command).unwrap_or(u32::MAX)
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Reply {
        match self.prepare(entry, command) {
            Ok(logged) => self.execute(entry, logged),
            Err(why) => self.reject(entry, StoreError::Malformed(why)),
        }
    }

    fn membership(&mut self, _: &Entry, _: &Membership) -> Reply {
        Reply::Members
    }

    fn query(&self, (): &()) -> Reply {
        Reply::View(self.local.view().unwrap_or_else(|| self.view()))
    }

    fn freeze(&self) -> Frozen {
        Frozen::new(&self.view, &self.recent)
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        let thawed = thaw(pieces).map_err(|why| Unreadable(format!("a piece of the event store {why}")))?;
        *self = thawed.with_bugs(self.view.bugs);
        Ok(())
    }

    fn attachments(&self) -> Arc<[Attachment]> {
        self.view.files.iter().map(|stored| stored.attachment).collect()
    }

    fn unstored(&self) -> Option<Content> {
        self.view.unstored().map(|writing| Box::new(writing) as Content)
    }

    fn stored(&mut self, attachment: Attachment) {
        self.view.stored(attachment);
    }

    fn encode_reply(reply: &Reply, out: &mut Vec<u8>) {
        reply.encode(out);
    }

    fn decode_reply(from: &mut Bytes) -> Result<Reply, Unreadable> {
        Reply::decode(from).map_err(|why| Unreadable(format!("a reply of the event store {why}")))
    }
}
