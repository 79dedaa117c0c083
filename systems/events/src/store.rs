//! The state machine: it applies commands to the state.

use std::collections::BTreeMap;
use std::hash::{Hash as _, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use raft::machine::{Attachment, Content, Unreadable};
use raft::{Entry, Membership, StateMachine, Wall};

use crate::append::{Append, Write};
use crate::bug::{Bug, Bugs, Local};
use crate::command::{AnyCommand, Command, Delete, Logged};
use crate::event::{Event, EventId, NewEvent};
use crate::expected::{Expected, State};
use crate::metadata::{DELETED, METADATA_TYPE, Rules, describing};
use crate::multi_append::MultiAppend;
use crate::recent::{Place, Recent, hash};
use crate::reply::{Refusal, Reply};
use crate::snapshot::{Frozen, thaw};
use crate::tail::{Limits, Tail};
use crate::view::{Common, View};

/// The type of the event that deletes a stream permanently.
pub(crate) const TOMBSTONE: &[u8] = b"$streamDeleted";

/// The state of the event store.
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

/// Whether the events of a write are known, by their ids.
enum Known {
    /// None of the events is known.
    New,
    /// The write was applied before. This is the place of its last event.
    Done(Place),
    /// Some of the events are known, or all of them in another order.
    Partly,
}

impl Store {
    /// An empty store.
    pub fn new() -> Store {
        Store::default()
    }

    /// An empty store with these limits for its tail. They must be the same on all nodes, unless the first command sets
    /// them.
    pub fn with(limits: Limits) -> Store {
        Store { view: View::new(limits), recent: Recent::default(), local: Local::default() }
    }

    /// The same store, with these bugs enabled.
    #[must_use]
    pub fn with_bugs(mut self, bugs: Bugs) -> Store {
        self.view.bugs = bugs;
        self
    }

    /// The current state. It does not change when the store does.
    pub fn view(&self) -> View {
        self.view.clone()
    }

    /// Hashes the state that depends on the log alone, and not on which event files this node has stored.
    pub fn hash_state(&self, state: &mut impl Hasher) {
        self.view.streams.iter().for_each(|row| row.hash(state));
        self.view.rules.iter().for_each(|(name, rules)| (name, rules.text()).hash(state));
        let Tail { number, first, events, .. } = &self.view.tail;
        (number, first).hash(state);
        events.iter().for_each(|kept| kept.record.hash(state));
        self.recent.order().hash(state);
        self.view.groups().for_each(|group| group.hash(state));
        if let Some(position) = self.view.deletion_links_from {
            position.hash(state);
        }
    }

    /// The limits at which an event file is full. None if no command and no snapshot has set them yet: until then,
    /// other nodes may have other limits.
    pub fn limits(&self) -> Option<Limits> {
        self.view.limits()
    }

    /// The position of the last event; 0 if there is none.
    pub fn position(&self) -> u64 {
        self.view.position()
    }

    /// The time of the last event, if that is in memory.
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

    /// The stream of the event at a position, if the event is in memory.
    pub fn stream_at(&self, position: u64) -> Option<Bytes> {
        self.view.event(position).map(|event| event.stream)
    }

    pub(crate) fn append(
        &mut self,
        entry: &Entry,
        append: Append,
        renews_deleted: bool,
    ) -> Result<Reply, Refusal> {
        let Append { writes, checks } = append;
        for (stream, expected) in &checks {
            self.view.expect(stream, *expected)?;
        }
        for write in &writes {
            self.view.expect(&write.stream, write.expected)?;
        }
        if let Some(reply) = self.done_before(&writes, renews_deleted)? {
            return Ok(reply);
        }
        let all: usize = writes.iter().map(|write| write.events.len()).sum();
        let mut left = all;
        let mut revisions = Vec::with_capacity(writes.len());
        for Write { stream, events, .. } in writes {
            if !events.is_empty() {
                self.reopen(entry, &stream);
            }
            for sent in events {
                left -= 1;
                if left == 0 && all > 1 && self.view.bugs.has(Bug::SplitAppendVisible) {
                    self.local.keep_view(&self.view);
                }
                self.add_next(entry, stream.clone(), sent, left == 0);
            }
            revisions.push(self.view.state(&stream).last());
        }
        Ok(Reply::Done { revisions, position: self.view.position() })
    }

    /// If a stream that gets events is deleted, replaces the mark of the deletion in its metadata. Otherwise, a client
    /// that reads the metadata, changes it and writes it back would delete the stream again.
    fn reopen(&mut self, entry: &Entry, stream: &Bytes) {
        if let State::Deleted(last) = self.view.state(stream) {
            self.truncate(entry, stream, last + 1, None, false);
        }
    }

    fn append_to_several(&mut self, entry: &Entry, append: MultiAppend) -> Result<Reply, Refusal> {
        let streams = append.streams();
        if let Some(reply) = self.retried(&append, &streams)? {
            return Ok(reply);
        }
        for stream in &streams {
            self.view.expect(stream, Expected::Any)?;
        }
        if let Some((stream, _)) =
            append.conditions.iter().find(|(stream, condition)| !condition.holds(&self.view, stream))
        {
            return Err(self.view.unexpected(stream));
        }

        // All streams are reopened first, so that the events of the append are neighbours.
        for stream in &streams {
            self.reopen(entry, stream);
        }
        let count = append.events.len();
        for (number, (stream, sent)) in (1..).zip(append.events) {
            self.add_next(entry, stream, sent, number == count);
        }
        let revisions = streams.iter().map(|stream| self.view.revision(stream)).collect();
        Ok(Reply::Done { revisions, position: self.view.position() })
    }

    /// The reply to an append to these streams, if it was applied before. It is refused if only some events are known.
    fn retried(&self, append: &MultiAppend, streams: &[Bytes]) -> Result<Option<Reply>, Refusal> {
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

    /// The reply to an append that was applied before, which the ids of its events show.
    ///
    /// Appends that expect an exact revision do not need this. A retry is refused before, because the first attempt has
    /// changed the revision. The server that sent it then finds the events with [`View::done_before`].
    fn done_before(&self, writes: &[Write], renews_deleted: bool) -> Result<Option<Reply>, Refusal> {
        let mut revisions = Vec::with_capacity(writes.len());
        let mut position = 0;
        let mut is_new = false;
        for write in writes.iter().filter(|write| !write.events.is_empty()) {
            match self.known(write, renews_deleted) {
                Known::New => is_new = true,
                Known::Done(last) => {
                    revisions.push(Some(last.revision));
                    position = position.max(last.position);
                }
                Known::Partly => return Err(self.view.unexpected(&write.stream)),
            }
            if is_new && !revisions.is_empty() {
                return Err(self.view.unexpected(&write.stream));
            }
        }
        let is_done = revisions.len() == writes.len() && !writes.is_empty();
        Ok(is_done.then_some(Reply::Done { revisions, position }))
    }

    fn known(&self, write: &Write, renews_deleted: bool) -> Known {
        if matches!(write.expected, Expected::Exactly(_)) || self.view.bugs.has(Bug::RetryAppendsTwice) {
            return Known::New;
        }
        let stream = hash(&write.stream);
        let since = self.view.streams.get(&write.stream).map_or(0, |row| row.since);
        let since = if renews_deleted || self.view.bugs.has(Bug::RenewDeleted) { since } else { 0 };
        let place =
            |event: &NewEvent| self.recent.place(stream, event.id).filter(|place| place.revision >= since);
        let places: Vec<Option<Place>> = write.events.iter().map(place).collect();
        if places.iter().all(Option::is_none) {
            return Known::New;
        }
        let is_run = places.windows(2).all(|pair| match (pair[0], pair[1]) {
            (Some(one), Some(next)) => one.revision + 1 == next.revision,
            _ => false,
        });
        let ids = write.events.iter().map(|event| event.id);
        match places.last() {
            // If an id is repeated, only the last event with it has a known place.
            Some(Some(last)) if is_run || self.recent.is_run(stream, ids, *last) => Known::Done(*last),
            _ => Known::Partly,
        }
    }

    fn delete(&mut self, entry: &Entry, delete: Delete) -> Result<Reply, Refusal> {
        let Delete { stream, expected, is_final, id } = delete;
        let state = self.view.expect(&stream, expected)?;
        match (is_final, state) {
            (true, _) => {
                let kind = Bytes::from_static(TOMBSTONE);
                self.add_next(entry, stream, NewEvent { id, kind, ..NewEvent::default() }, true);
            }
            (false, State::Missing) => return Err(self.view.unexpected(&stream)),
            (false, State::Deleted(_)) => {}
            (false, _) => self.truncate(entry, &stream, DELETED, Some(id), true),
        }
        Ok(Reply::Done { revisions: Vec::new(), position: self.view.position() })
    }

    /// Hides the events of a stream before a revision. The rest of its metadata stays.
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
        // No client has sent an id for this event. The id must be the same on all nodes.
        let own = || u128::from(hash(stream)) << 64 | u128::from(self.view.position());
        let id = id.unwrap_or_else(|| EventId(own().to_be_bytes()));
        let kind = Bytes::from_static(METADATA_TYPE);
        let event = NewEvent { id, kind, is_json: true, metadata: Bytes::new(), data };
        self.add_next(entry, describing(stream), event, is_last);
    }

    /// A refused append takes no position. With `Bug::RefusedTakesPosition`, it adds an event that is never shown.
    fn refuse(&mut self, entry: &Entry, refusal: Refusal) -> Reply {
        if self.view.bugs.has(Bug::RefusedTakesPosition) {
            let (position, stream, sent) = (self.view.position() + 1, Bytes::new(), NewEvent::default());
            let nothing = Event { position, revision: 0, stamp: entry.stamp, stream, is_last: true, sent };
            self.view.keep(&nothing, 0);
        }
        Reply::Refused(refusal)
    }

    fn add_next(&mut self, entry: &Entry, stream: Bytes, sent: NewEvent, is_last: bool) {
        let revision = self.view.streams.get(&stream).map_or(0, |row| row.revision + 1);
        let position = self.view.position() + 1;
        self.add(&Event { position, revision, stamp: entry.stamp, stream, is_last, sent });
    }

    /// Adds an event after all others. Commands change the content of the store only through this function.
    pub(crate) fn add(&mut self, event: &Event) {
        self.view.add(event);
        self.recent.add(event);
    }
}

impl StateMachine for Store {
    type Query = ();
    type Reply = Reply;
    type Frozen = Frozen;

    fn check(&self, command: &Bytes) -> Result<(), Unreadable> {
        Command::level_of(command)
            .map_err(|why| Unreadable(format!("a command of the event store {why}")))?;
        Ok(())
    }

    fn level(&self) -> u32 {
        2
    }

    fn level_of(&self, command: &Bytes) -> u32 {
        Command::level_of(command).unwrap_or(u32::MAX)
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Reply {
        self.local.forget_view();
        if self.view.bugs.has(Bug::SealByLocalClock) && self.local.is_old(entry.stamp) {
            self.view.seal();
        }
        let reply = match Command::read(command.clone()) {
            Ok(Logged { command, limits, renews_deleted }) => {
                if let Some(limits) = limits {
                    (self.view.limits, self.view.has_common_limits) = (limits, Common(true));
                }
                self.view.level = self.view.level.max(command.level());
                match command {
                    AnyCommand::Level0(Command::Append(append)) => self.append(entry, append, renews_deleted),
                    AnyCommand::Level0(Command::Delete(delete)) => self.delete(entry, delete),
                    AnyCommand::MultiAppend(append) => self.append_to_several(entry, append),
                    AnyCommand::Group(command) => self.change_group(entry, *command),
                    AnyCommand::EnableDeletionLinks => Ok(self.enable_deletion_links()),
                }
            }
            Err(why) => Err(Refusal::Malformed(why)),
        };
        reply.unwrap_or_else(|refusal| self.refuse(entry, refusal))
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
