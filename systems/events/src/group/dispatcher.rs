//! The in-memory part of a consumer group. It reads events into the [window](super::window) of unfinished
//! events, and decides when to write a checkpoint.

use std::time::Duration;

use bytes::Bytes;
use raft::{Bugs, Mono, Now, Wall};
use serde::Deserialize;

use super::change::{Command, Parked, ParkingNote, Progress};
use super::settings::{FilterText, Strategy};
use super::statistics::Statistics;
use super::window::{Action, ConsumerId, Key, Parking, Unfinished, Window};
use super::{Group, delivery, is_of_a_group, visible_revisions};
use crate::access::{AccessError, Caller};
use crate::bug::Bug;
use crate::cursor::{Begin, Cursor, PAGE, Source};
use crate::event::{Event, EventId};
use crate::file::{Archive, Damaged, Files};
use crate::filter::{BadFilter, Filter};
use crate::links::deletions::deleted_stream;
use crate::links::{self, Item, Resolver};
use crate::metadata::described;
use crate::recent::hash;
use crate::view::View;

/// After this time, a checkpoint that has not been applied is written again.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of events that one log entry parks. Names and reasons have bounded lengths, so this
/// also bounds the entry's size.
const MAX_PARKED: usize = 100;
/// With the planted bug [`Bug::CheckpointBeforeParking`], the delay before parked events are written to
/// the log.
const PARKING_DELAY: Duration = Duration::from_secs(2);

/// Distributes a consumer group's events among its consumers. Updating the group requires a new dispatcher.
/// It does no I/O except reading events, and has no clock.
///
/// Call [`step`](Dispatcher::step) after any other call, whenever the store changes, and at the due time that
/// the last step returned.
#[derive(Debug)]
pub struct Dispatcher {
    /// A copy of the group's replicated state, taken when this dispatcher was created.
    group: Group,
    /// The cursor that reads the group's source in order.
    cursor: Cursor,
    resolver: Resolver,
    /// The revision of the next parked event to replay.
    next_replayed: u64,
    window: Window,
    /// The ID of the latest checkpoint (`Progress`) log entry that this dispatcher proposed. The entry has
    /// been applied once `Group::last_write` in the store equals this ID.
    last_write: u64,
    unconfirmed: Option<Write>,
    /// The value of `window.finished` when the last checkpoint was written, excluding events that were still
    /// being parked.
    saved_finished: u64,
    /// The time since which there has been progress to checkpoint, or `None` if no checkpoint is needed.
    behind_since: Option<Mono>,
    /// True if an assigned link was skipped since the last step.
    has_skipped: bool,
    forbidden_stream: Option<Bytes>,
    bugs: Bugs,
}

/// A proposed `Progress` entry that the dispatcher hasn't yet seen applied. Retries resend the same bytes, so
/// it doesn't matter which attempt is applied.
#[derive(Debug)]
struct Write {
    command: Bytes,
    sent: Mono,
    parked: Vec<Key>,
}

/// The actions that the server must take after a step.
#[derive(Debug)]
pub struct Step {
    /// A command to propose. The response can be ignored, because the dispatcher checks the store and retries
    /// if needed.
    pub command: Option<Bytes>,
    /// When the next step is due, if nothing else happens.
    pub due: Option<Mono>,
    /// The number of events that the command parks, or 0 if the command is a retry.
    pub parked: usize,
}

/// An event for a consumer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delivery {
    /// The item to deliver. The consumer acknowledges it by the ID of its [event](Item::event).
    pub item: Item,
    /// The number of earlier deliveries, including to consumers that disconnected.
    pub retries: u32,
}

impl Dispatcher {
    /// Creates a dispatcher that resumes at the group's checkpoint. `seed` must be random, so that different
    /// dispatchers give their log entries different IDs.
    ///
    /// # Errors
    /// This build cannot compile the group's filter.
    pub fn new(view: &View, group: &Group, seed: u64) -> Result<Dispatcher, BadFilter> {
        let settings = &group.definition.settings;
        let filter = group.definition.filter.as_ref().map(FilterText::compile).transpose()?;
        let source = group.definition.id.source();
        let resolver = Resolver::new(&source, group.is_computed, settings.resolves_links);
        let begin = group.next.checked_sub(1).map_or(Begin::Start, Begin::At);
        Ok(Dispatcher {
            group: group.clone(),
            cursor: Cursor::follow(view, source, begin, filter).with(resolver.clone()),
            resolver,
            next_replayed: 0,
            window: Window::new(settings.clone(), view.bugs),
            last_write: seed,
            unconfirmed: None,
            saved_finished: 0,
            behind_since: None,
            has_skipped: false,
            forbidden_stream: None,
            bugs: view.bugs,
        })
    }

    /// True unless the group was updated or deleted after this dispatcher was created. If false, disconnect
    /// the consumers.
    pub fn is_current(&self, view: &View) -> bool {
        self.current(view).is_some()
    }

    fn current<'a>(&self, view: &'a View) -> Option<&'a Group> {
        view.group(&self.group.definition.id).filter(|group| group.version == self.group.version)
    }

    /// Returns the source and filter to watch. Call [`step`](Dispatcher::step) when a matching event is
    /// appended.
    pub fn follows(&self) -> (Source, Option<Filter>) {
        self.cursor.wakes_for()
    }

    /// True if the dispatcher reads through the index of categories and event types. See
    /// [`Cursor::uses_index`].
    pub fn uses_index(&self) -> bool {
        self.cursor.uses_index()
    }

    /// Adds a consumer that can have up to `capacity` unacknowledged events. Returns `None` if the group is
    /// full.
    pub fn connect(&mut self, capacity: usize) -> Option<ConsumerId> {
        self.window.connect(capacity)
    }

    /// Removes a consumer. Its unfinished events go to other consumers, which doesn't count toward their
    /// retry limit.
    pub fn disconnect(&mut self, consumer: ConsumerId, now: Mono) {
        self.window.disconnect(consumer, now);
    }

    /// Handles a consumer's ack or nack. IDs that don't match an unfinished event are ignored.
    pub fn answer(&mut self, consumer: ConsumerId, events: &[EventId], action: &Action, now: Mono) {
        for event in events {
            self.window.answer(consumer, *event, action, now);
        }
        // Refill free slots immediately, so that the delivery order doesn't depend on how many responses
        // arrive between steps.
        self.window.assign(now);
    }

    /// Returns the statistics of the group and its consumers.
    pub fn statistics(&self) -> Statistics {
        self.window.statistics(self.cursor.next(), self.next_replayed)
    }

    /// True if [`take`](Dispatcher::take) has skipped links since the last step. The next step is then due
    /// immediately, because it has to refill their slots and move the checkpoint.
    pub fn needs_step(&self) -> bool {
        self.has_skipped
    }

    /// The stream of the event that the caller wasn't allowed to read, if the last
    /// [`take`](Dispatcher::take) failed for that reason. Don't reveal the name to that caller.
    pub fn forbidden_stream(&self) -> Option<&[u8]> {
        self.forbidden_stream.as_deref()
    }

    /// Reclaims timed-out events, reads a page of new events, and assigns them to consumers.
    ///
    /// # Errors
    /// The group cannot make progress, because events cannot be read.
    pub fn step(&mut self, view: &View, archive: &Archive<impl Files>, now: Now) -> Result<Step, Damaged> {
        self.has_skipped = false;
        let Some(group) = self.current(view) else { return Ok(Step { command: None, due: None, parked: 0 }) };
        if group.last_write == self.last_write
            && let Some(Write { parked, .. }) = self.unconfirmed.take()
        {
            self.window.parking.retain(|key, _| parked.binary_search(key).is_err());
        }

        // Reassign timed-out events before reading new ones, so that retries get the free slots first.
        self.window.expire(now.mono);
        self.window.assign(now.mono);
        let has_more = match self.read(view, archive, group, now.wall) {
            Ok(has_more) => has_more,
            // Delay a read error until the events that were already read are finished.
            Err(_) if !self.window.is_idle() => false,
            Err(why) => return Err(why),
        };
        self.window.assign(now.mono);

        let mut write_at = self.write_due(view, group, now.mono);
        let mut command = None;
        let mut parked = 0;
        if write_at.is_some_and(|due| due <= now.mono) {
            let is_new = self.unconfirmed.is_none();
            command = Some(self.write(view, archive, now)?);
            if is_new {
                parked = self.unconfirmed.as_ref().map_or(0, |write| write.parked.len());
            }
            write_at = Some(now.mono.after(RESEND_AFTER));
        }
        let read_at = (has_more && self.window.wants_events()).then_some(now.mono);
        let due = [read_at, write_at, self.window.deadline()].into_iter().flatten().min();
        Ok(Step { command, due, parked })
    }

    /// Reads a page of the events that are assigned to a consumer, and were not sent to it yet. The consumer
    /// has the permissions of `caller`.
    ///
    /// The inner result is an error if the caller may not read the next event. Skipping the event would lose
    /// it for the whole group, so disconnect the consumer instead.
    ///
    /// # Errors
    /// The first event cannot be read.
    pub fn take(
        &mut self,
        caller: &Caller,
        consumer: ConsumerId,
        view: &View,
        archive: &Archive<impl Files>,
        now: Now,
    ) -> Result<Result<Vec<Delivery>, AccessError>, Damaged> {
        self.forbidden_stream = None;
        if let Err(why) = view.authorize_read(caller, self.cursor.source()) {
            return Ok(Err(why));
        }
        self.window.resume(consumer, now.mono);

        // A batch read needs sorted positions, so take only the longest ascending prefix. Retried and
        // replayed events can be out of order.
        let mut unsent: Vec<_> = self.window.unsent(consumer).take(256).collect();
        let ascending = unsent.chunk_by(|(one, _), (next, _)| one.position < next.position).next();
        unsent.truncate(ascending.map_or(0, <[_]>::len));
        let positions: Vec<u64> = unsent.iter().map(|(event, _)| event.position).collect();
        let events = view.events(archive, &positions, PAGE, false)?;

        let mut deliveries = Vec::new();
        let mut size = 0;
        for ((Unfinished { place, .. }, retries), event) in unsent.into_iter().zip(events) {
            let forbidden_stream = self.forbidden_stream_of(view, caller, &event);
            if forbidden_stream.is_some() {
                if self.cursor.is_computed() && delivery::skips_if_forbidden(view, &event, now.wall) {
                    self.skip(consumer);
                    continue;
                }
                // Deliver the events before the forbidden one first. The next call reports the error.
                if !deliveries.is_empty() {
                    break;
                }
                self.forbidden_stream = forbidden_stream;
                return Ok(Err(AccessError::Denied));
            }
            let item = match self.resolver.item(view, archive, (place, event), now.wall) {
                Ok(item) => item,
                Err(why) if deliveries.is_empty() => return Err(why),
                Err(_) => break,
            };
            let Some(item) = delivery::for_consumer(view, caller, item) else {
                self.skip(consumer);
                continue;
            };
            size += item.size();
            self.window.mark_sent(consumer, now.mono);
            deliveries.push(Delivery { item, retries });
            if size >= PAGE {
                break;
            }
        }
        Ok(Ok(deliveries))
    }

    /// Returns the name of the stream whose ACL prevents `caller` from receiving `event`, or `None` if the
    /// caller may receive it.
    fn forbidden_stream_of(&self, view: &View, caller: &Caller, event: &Event) -> Option<Bytes> {
        if !self.cursor.is_computed() {
            return (!view.may_see(caller, event)).then(|| event.stream.clone());
        }
        if view.may_see_link_to(caller, event) {
            return None;
        }
        let stream = deleted_stream(&event.stream, &event.sent).unwrap_or(&event.stream);
        Some(Bytes::copy_from_slice(stream))
    }

    fn skip(&mut self, consumer: ConsumerId) {
        self.window.skip_unsent(consumer);
        self.has_skipped = true;
    }

    /// Reads a page of events into the window, if it has room. Returns true if there may be more to read.
    fn read(
        &mut self,
        view: &View,
        archive: &Archive<impl Files>,
        group: &Group,
        now: Wall,
    ) -> Result<bool, Damaged> {
        if !self.window.wants_events() {
            return Ok(true);
        }
        if self.next_replayed < group.replay_until {
            self.read_parked(view, archive, group.replay_until, now)?;
            return Ok(true);
        }
        let (items, is_last) = self.cursor.items(view, archive, now)?;
        let is_of_all = *self.cursor.source() == Source::All;
        for item in items {
            // Groups on `$all` skip the links to parked events. Otherwise parking such a link would create
            // another, without end.
            if is_of_all && is_of_a_group(&item.event) {
                continue;
            }
            let place = if is_of_all { item.event.position } else { item.event.revision };
            self.add(view, Key::Source(place), place, &item);
        }
        Ok(!is_last)
    }

    /// Reads the next page of parked events into the window for replay. `until` is the exclusive end revision
    /// in the parked stream.
    fn read_parked(
        &mut self,
        view: &View,
        archive: &Archive<impl Files>,
        until: u64,
        now: Wall,
    ) -> Result<(), Damaged> {
        let source = Source::Stream(self.group.definition.id.parked_stream());
        let links = match Cursor::read(view, source, Begin::At(self.next_replayed), false, 256, None) {
            Ok(mut cursor) => {
                let page = cursor.page(view, archive, now)?;
                let end = if page.is_last && page.events.is_empty() { until } else { cursor.next() };
                Some((page.events, end))
            }
            // A client has deleted the parked stream, so there is nothing to replay.
            Err(_) => None,
        };
        let (links, end) = links.unwrap_or((Vec::new(), until));
        let is_of_stream = *self.cursor.source() != Source::All && !self.cursor.is_computed();
        for link in links.iter().filter(|link| link.revision < until) {
            // Skip a link that has no valid `ParkingNote` (clients can also append to the parked stream), or
            // whose event is gone.
            let note = serde_json::from_slice::<ParkingNote>(&link.sent.metadata);
            if let Ok(ParkingNote { subscription_event_number: place, position, .. }) = note
                && let Some(event) = view.stored_event(archive, position)?
                && (self.cursor.is_computed() || !view.is_erased(&event))
                && (!is_of_stream || links::is_visible(view, &event, now))
            {
                let item = self.resolver.item(view, archive, (place, event), now)?;
                self.add(view, Key::Replayed(link.revision), place, &item);
            }
            self.next_replayed = link.revision + 1;
        }
        self.next_replayed = end.min(until);
        Ok(())
    }

    fn add(&mut self, view: &View, key: Key, place: u64, item: &Item) {
        if delivery::skips_for_everyone(view, item) {
            return;
        }
        let Event { position, ref sent, .. } = item.event;
        let pin = pin(item, self.group.definition.settings.strategy);
        self.window.add(key, Unfinished { id: sent.id, place, position, pin });
    }

    /// Returns the smallest unfinished key at or after `from`, among the events read so far.
    fn first_unfinished(&self, from: Key) -> Option<Key> {
        let open = self.window.first_open(from);
        let parking = self.window.parking.range(from..).next().map(|(key, _)| *key);
        let parking = parking.filter(|_| !self.bugs.has(Bug::CheckpointBeforeParking));
        open.into_iter().chain(parking).min()
    }

    /// Returns the points at which a new dispatcher could resume in the source and in the stream of parked
    /// events.
    fn checkpoint(&self) -> (u64, u64) {
        let mut next = match self.first_unfinished(Key::Source(0)) {
            Some(Key::Source(place)) => place,
            _ => self.cursor.next(),
        };
        if self.bugs.has(Bug::CheckpointAtLastAck)
            && let Some(Key::Source(place)) = self.window.last_finished
        {
            next = next.max(place + 1);
        }
        let replayed = match self.first_unfinished(Key::Replayed(0)) {
            Some(Key::Replayed(revision)) => revision,
            _ => self.next_replayed,
        };
        (next, replayed)
    }

    /// Returns the time at which to write a parked event to the log. There is no delay unless the planted bug
    /// is enabled.
    fn parking_due(&self, parking: &Parking) -> Mono {
        let is_delayed = self.bugs.has(Bug::CheckpointBeforeParking);
        if is_delayed { parking.since.after(PARKING_DELAY) } else { parking.since }
    }

    /// Returns when the next log entry (a checkpoint, parked events or a retry) should be proposed, or `None`
    /// if there is nothing to write.
    fn write_due(&mut self, view: &View, group: &Group, now: Mono) -> Option<Mono> {
        if let Some(write) = &self.unconfirmed {
            return Some(write.sent.after(RESEND_AFTER));
        }
        let (next, replayed) = self.checkpoint();
        let parked = visible_revisions(view, &group.definition.id.parked_stream());
        let finished = self.window.finished - self.saved_finished;
        let settings = &group.definition.settings;
        // If a group on `$all` has only skipped events, wait for `min_checkpoint_count` of them before
        // writing a checkpoint. Otherwise, each unrelated append would cause a log entry for every filtered
        // group.
        let has_only_skipped = finished == 0 && *self.cursor.source() == Source::All;
        let min_distance = if has_only_skipped { settings.min_checkpoint_count.max(1) } else { 1 };
        let has_moved = next.saturating_sub(group.next) >= min_distance.into();
        let is_behind = has_moved || replayed.min(parked.end) > parked.start;
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(now));

        let is_many = finished >= settings.max_checkpoint_count.into();
        let delay = Duration::from_millis(if is_many { 0 } else { settings.checkpoint_after_ms.into() });
        let checkpoint = self.behind_since.map(|since| since.after(delay));
        self.window.parking.values().map(|parking| self.parking_due(parking)).chain(checkpoint).min()
    }

    /// Builds a log entry with the checkpoint and up to `MAX_PARKED` events to park. If the previous entry is
    /// still unconfirmed, returns that entry again.
    fn write(&mut self, view: &View, archive: &Archive<impl Files>, now: Now) -> Result<Bytes, Damaged> {
        if let Some(write) = &mut self.unconfirmed {
            write.sent = now.mono;
            return Ok(write.command.clone());
        }
        let mut keys = Vec::new();
        let mut parked = Vec::new();
        let due = self.window.parking.iter().filter(|(_, parking)| self.parking_due(parking) <= now.mono);
        for (key, Parking { event, reason, .. }) in due.take(MAX_PARKED) {
            let Unfinished { place, position, .. } = *event;
            let stored = view.stored_event(archive, position)?.expect("the event was read from this store");
            // If the event is itself a link, point to its target instead, because readers don't follow chains
            // of links.
            let address = match links::parse(&stored) {
                Some((revision, stream)) => format!("{revision}@{stream}"),
                None => links::address(&stored),
            };
            let number = match *key {
                Key::Source(place) => place,
                Key::Replayed(revision) => revision | 1 << 63,
            };
            let note = ParkingNote { reason: reason.clone(), subscription_event_number: place, position };
            parked.push(Parked { number, address, note });
            keys.push(*key);
        }

        // This checkpoint doesn't cover events that are still being parked, so count them toward the next
        // checkpoint.
        self.saved_finished = self.window.finished - self.window.parking.len() as u64;
        self.behind_since = None;
        self.last_write = self.last_write.wrapping_add(1);
        let (next, replayed) = self.checkpoint();
        let id = self.group.definition.id.clone();
        let version = self.group.version;
        let progress = Progress { id, version, write: self.last_write, next, replayed, parked };
        let command = Command::Progress(progress).encode();
        self.unconfirmed = Some(Write { command: command.clone(), sent: now.mono, parked: keys });
        Ok(command)
    }
}

/// Returns the hash that a pinning strategy uses to choose an item's consumer.
fn pin(item: &Item, strategy: Strategy) -> u64 {
    #[derive(Deserialize)]
    struct Metadata {
        #[serde(rename = "$correlationId")]
        correlation: serde_json::Value,
    }
    let event = item.resolved();
    if strategy == Strategy::PinnedByCorrelation
        && let Ok(Metadata { correlation }) = serde_json::from_slice(&event.sent.metadata)
    {
        return hash(correlation.to_string().as_bytes());
    }
    // For an unresolved link, use the stream that the link points to.
    let stream = links::parse(event).map_or(&event.stream[..], |(_, stream)| stream.as_bytes());
    // Hash `$$name` as `name`, so that a soft delete, which is a metadata event, goes to the same consumer as
    // the stream's other events.
    hash(described(stream).unwrap_or(stream))
}
