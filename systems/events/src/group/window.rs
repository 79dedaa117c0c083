//! A consumer group's *window*: the events that it has read but that aren't acked or parked yet, and their
//! assignment to consumers.
//!
//! An event waits, is assigned to a consumer, and is finished by a response. After a timeout or a nack it
//! waits again, or is parked if it has no retries left. After a disconnect it always waits again. The window
//! stores only the positions of a limited number of events, so its memory depends neither on their size nor
//! on how far consumers are behind.

use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use raft::{Bugs, Mono};

use super::consumer::Consumer;
use super::settings::{GroupSettings, Strategy};
use super::statistics::{Frontier, Statistics};
use crate::bug::Bug;
use crate::event::EventId;

/// The maximum number of events that all consumers of a group can hold.
const MAX_ASSIGNED: usize = 20_000;
/// Reading pauses while this many events are waiting to be assigned or parked.
const MAX_BACKLOG: usize = 1000;
/// The number of recent recipients to remember for each event. Only those consumers can ack or nack it.
const MAX_RECIPIENTS: usize = 4;
/// How much of the reason for parking an event is kept, in characters.
const MAX_REASON: usize = 500;

/// Identifies a consumer within one dispatcher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConsumerId(u64);

/// A consumer's response to an event: an ack, or the action in a nack.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// The event is done, or is to be skipped.
    Finish,
    /// The event is to be delivered again.
    Retry,
    /// The event is to be parked, for this reason.
    Park(String),
}

/// Identifies an event in the window by where it was read. Replayed events sort first, so they are delivered
/// first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Key {
    /// A parked event that is being replayed, identified by its revision in the parked stream.
    Replayed(u64),
    /// An event from the group's source, identified by its position (in `$all`) or revision (in a stream).
    Source(u64),
}

/// The ID and location of an unfinished event. The window doesn't keep the event's data.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unfinished {
    /// The event ID that consumers use in acks and nacks.
    pub(super) id: EventId,
    /// The event's position (for a group on `$all`) or its revision in the group's stream.
    pub(super) place: u64,
    pub(super) position: u64,
    /// A hash of the event's stream or correlation ID. With a pinning strategy, events with the same hash go
    /// to the same consumer.
    pub(super) pin: u64,
}

#[derive(Debug)]
struct Entry {
    event: Unfinished,
    /// The number of deliveries that did not finish the event. Consumers see it as the retry count, as in
    /// `KurrentDB`.
    retries: u32,
    /// The number of deliveries that ended with a nack or a timeout. Unlike disconnects, these count toward
    /// the retry limit.
    failures: u32,
    /// For each consumer, how many of `failures` were timeouts while that consumer was stuck on a different
    /// event. They are subtracted from `failures` if the consumer disconnects.
    buffered_timeouts: BTreeMap<ConsumerId, u32>,
    /// The consumer that the event is assigned to, if any.
    holder: Option<ConsumerId>,
    /// The consumers that most recently received the event. Only they can ack or nack it.
    recipients: VecDeque<ConsumerId>,
}

/// An event that is being parked. Its link in the parked stream is not yet confirmed as committed.
#[derive(Debug)]
pub(super) struct Parking {
    pub(super) event: Unfinished,
    pub(super) reason: String,
    pub(super) since: Mono,
}

/// Tracks the events that a group has read but not finished, and assigns them to consumers.
#[derive(Debug)]
pub(super) struct Window {
    settings: GroupSettings,
    /// The events that wait or are assigned.
    entries: BTreeMap<Key, Entry>,
    waiting: BTreeSet<Key>,
    /// An index by event ID of the entries that were sent at least once. It includes the key, because events
    /// in different streams may share an ID.
    sent: BTreeSet<(EventId, Key)>,
    pub(super) parking: BTreeMap<Key, Parking>,
    consumers: BTreeMap<ConsumerId, Consumer>,
    /// For each `Unfinished::pin` hash, the consumer that holds events with that hash, and how many it holds.
    pins: BTreeMap<u64, (ConsumerId, usize)>,
    last_connected: u64,
    /// The consumer that was last assigned an event. Round-robin continues after it.
    last_assigned: ConsumerId,
    delivered: u64,
    parked_by_nack: u64,
    parked_after_retries: u64,
    /// How many events consumers have finished or parked.
    pub(super) finished: u64,
    /// The highest key of any finished or parked event.
    pub(super) last_finished: Option<Key>,
    /// The position or revision of the last event that was added from the source.
    last_read: Option<u64>,
    bugs: Bugs,
}

impl Window {
    pub(super) fn new(settings: GroupSettings, bugs: Bugs) -> Window {
        Window {
            settings,
            entries: BTreeMap::new(),
            waiting: BTreeSet::new(),
            sent: BTreeSet::new(),
            parking: BTreeMap::new(),
            consumers: BTreeMap::new(),
            pins: BTreeMap::new(),
            last_connected: 0,
            last_assigned: ConsumerId(0),
            delivered: 0,
            parked_by_nack: 0,
            parked_after_retries: 0,
            finished: 0,
            last_finished: None,
            last_read: None,
            bugs,
        }
    }

    /// Adds a consumer that can hold up to `capacity` events. Returns `None` if the group has reached
    /// `max_consumers`.
    pub(super) fn connect(&mut self, capacity: usize) -> Option<ConsumerId> {
        let max = self.settings.max_consumers as usize;
        if max > 0 && self.consumers.len() >= max {
            return None;
        }
        self.last_connected += 1;
        let id = ConsumerId(self.last_connected);
        self.consumers.insert(id, Consumer::new(capacity));
        Some(id)
    }

    /// Removes a consumer, and requeues its events.
    ///
    /// This doesn't count toward their retry limit, because most of them were only in the client's buffer and
    /// never reached the application. For the same reason, earlier timeouts in that buffer no longer count
    /// either.
    pub(super) fn disconnect(&mut self, id: ConsumerId, now: Mono) {
        let Some(consumer) = self.consumers.remove(&id) else { return };
        for entry in self.entries.values_mut() {
            entry.failures -= entry.buffered_timeouts.remove(&id).unwrap_or(0);
        }
        for key in consumer.held() {
            if !consumer.was_sent(key) {
                self.release(key);
            } else if self.bugs.has(Bug::ParkOnDisconnect) {
                self.fail(key, now);
            } else {
                self.retry(key);
            }
        }
    }

    /// True if a consumer can take another event.
    fn has_room(&self) -> bool {
        let assigned = self.entries.len() - self.waiting.len();
        assigned < MAX_ASSIGNED && self.consumers.values().any(Consumer::has_room)
    }

    /// Whether more events should be read.
    pub(super) fn wants_events(&self) -> bool {
        self.has_room() && self.waiting.len() + self.parking.len() < MAX_BACKLOG
    }

    pub(super) fn add(&mut self, key: Key, event: Unfinished) {
        let entry = Entry {
            event,
            retries: 0,
            failures: 0,
            buffered_timeouts: BTreeMap::new(),
            holder: None,
            recipients: VecDeque::new(),
        };
        self.entries.insert(key, entry);
        self.waiting.insert(key);
        if let Key::Source(place) = key {
            self.last_read = Some(place);
        }
    }

    /// Whether no event waits, and none is assigned.
    pub(super) fn is_idle(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the smallest key at or after `from` whose event is waiting or assigned.
    pub(super) fn first_open(&self, from: Key) -> Option<Key> {
        self.entries.range(from..).next().map(|(key, _)| *key)
    }

    /// Handles a consumer's ack or nack. Even if the event has timed out and been reassigned, a late response
    /// can still finish or park it.
    pub(super) fn answer(&mut self, consumer: ConsumerId, id: EventId, action: &Action, now: Mono) {
        let with_id = self.sent.range((id, Key::Replayed(0))..=(id, Key::Source(u64::MAX)));
        let mut keys =
            with_id.map(|(_, key)| *key).filter(|key| self.entries[key].recipients.contains(&consumer));
        let own = keys.clone().find(|key| self.entries[key].holder == Some(consumer));
        let Some(key) = own.or_else(|| keys.next()) else { return };
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.mark_answered(key, now, self.settings.measures_times);
        }
        match action {
            Action::Finish => drop(self.remove(key)),
            Action::Park(reason) => {
                self.parked_by_nack += 1;
                self.park(key, reason, now);
            }
            Action::Retry if own.is_some() => self.fail(key, now),
            // Ignore a late retry request, because the event has already been requeued.
            Action::Retry => {}
        }
    }

    /// Returns the earliest deadline among the consumer's events, and that event's key. Returns `None` if the
    /// consumer has no events or timeouts are disabled.
    fn first_timeout(&self, consumer: &Consumer) -> Option<(Mono, Key)> {
        if self.settings.timeout_ms == 0 {
            return None;
        }
        let (start, key) = consumer.first_timer()?;
        Some((start.after(Duration::from_millis(self.settings.timeout_ms.into())), key))
    }

    /// When the next event times out.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let timeouts = self.consumers.values().filter_map(|consumer| self.first_timeout(consumer));
        timeouts.map(|(deadline, _)| deadline).min()
    }

    /// Unassigns the events whose ack deadline has passed, and requeues or parks them.
    pub(super) fn expire(&mut self, now: Mono) {
        let ids: Vec<ConsumerId> = self.consumers.keys().copied().collect();
        for id in ids {
            while let Some((deadline, key)) = self.first_timeout(&self.consumers[&id])
                && deadline <= now
            {
                let consumer = self.consumers.get_mut(&id).expect("a timeout disconnects no consumer");
                if consumer.was_sent(key) {
                    let was_buffered = consumer.mark_timed_out(key);
                    self.fail(key, now);
                    if was_buffered && let Some(entry) = self.entries.get_mut(&key) {
                        *entry.buffered_timeouts.entry(id).or_default() += 1;
                    }
                } else {
                    // The event was never sent, because the consumer has stopped reading. Requeue it without
                    // counting a retry.
                    consumer.is_stalled = true;
                    self.release(key);
                }
            }
        }
    }

    /// Clears a consumer's stalled flag. If it was set, assigns waiting events again.
    pub(super) fn resume(&mut self, id: ConsumerId, now: Mono) {
        if self.consumers.get_mut(&id).is_some_and(|consumer| std::mem::take(&mut consumer.is_stalled)) {
            self.assign(now);
        }
    }

    /// Assigns the waiting events, in order, as far as consumers have free slots.
    pub(super) fn assign(&mut self, now: Mono) {
        let mut after = Unbounded;
        while self.has_room()
            && let Some(&key) = self.waiting.range((after, Unbounded)).next()
        {
            after = Excluded(key);
            let pin = self.entries[&key].event.pin;
            let Some(id) = self.choose(pin) else { continue };
            self.waiting.remove(&key);
            self.entries.get_mut(&key).expect("a waiting event has an entry").holder = Some(id);
            self.pins.entry(pin).or_insert((id, 0)).1 += 1;
            let consumer = self.consumers.get_mut(&id).expect("a chosen consumer is connected");
            consumer.assign(key, now);
            self.last_assigned = id;
        }
    }

    /// Chooses a consumer for an event with the hash `pin`. Returns `None` if no eligible consumer has a free
    /// slot.
    fn choose(&self, pin: u64) -> Option<ConsumerId> {
        let with_room = |(id, consumer): (&ConsumerId, &Consumer)| consumer.has_room().then_some(*id);
        match self.settings.strategy {
            Strategy::DispatchToSingle => self.consumers.iter().find_map(with_room),
            Strategy::RoundRobin => {
                let later = self.consumers.range((Excluded(self.last_assigned), Unbounded));
                later.chain(&self.consumers).find_map(with_room)
            }
            Strategy::Pinned | Strategy::PinnedByCorrelation => {
                // Use the consumer that already holds events with this hash, if any, so that two consumers
                // never process the same stream or correlation ID concurrently.
                let consumer = if let Some((id, _)) = self.pins.get(&pin) {
                    self.consumers.get_key_value(id)
                } else {
                    let share = pin.checked_rem(self.consumers.len() as u64)?;
                    self.consumers.iter().nth(usize::try_from(share).ok()?)
                };
                consumer.and_then(with_room)
            }
        }
    }

    /// The events to send to a consumer, and how often each was retried.
    pub(super) fn unsent(&self, id: ConsumerId) -> impl Iterator<Item = (Unfinished, u32)> {
        let keys = self.consumers.get(&id).into_iter().flat_map(Consumer::unsent);
        keys.map(|key| (self.entries[&key].event, self.entries[&key].retries))
    }

    /// Records that the consumer's first unsent event was sent, which restarts that event's timeout.
    pub(super) fn mark_sent(&mut self, id: ConsumerId, now: Mono) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        let Some(key) = consumer.mark_sent(now) else { return };
        self.delivered += 1;

        let entry = self.entries.get_mut(&key).expect("an assigned event has an entry");
        self.sent.insert((entry.event.id, key));
        entry.recipients.truncate(MAX_RECIPIENTS - 1);
        entry.recipients.push_front(id);
    }

    /// Marks the consumer's first unsent event as finished, without sending it.
    pub(super) fn skip_unsent(&mut self, id: ConsumerId) {
        let first = self.consumers.get(&id).and_then(|consumer| consumer.unsent().next());
        if let Some(key) = first {
            self.remove(key);
        }
    }

    /// Returns the group's statistics. `next` and `next_replayed` are the dispatcher's read positions in the
    /// source and in the parked stream.
    pub(super) fn statistics(&self, next: u64, next_replayed: u64) -> Statistics {
        let open_replayed = self.entries.range(..Key::Source(0)).count() as u64;
        let open = self.entries.len() as u64 - open_replayed;
        let retrying = self.waiting.iter().filter(|key| self.entries[key].retries > 0).count();
        Statistics {
            delivered: self.delivered,
            waiting: self.waiting.len() - retrying,
            retrying,
            parked_by_nack: self.parked_by_nack,
            parked_after_retries: self.parked_after_retries,
            consumers: self.consumers.iter().map(|(id, consumer)| (*id, consumer.statistics())).collect(),
            frontier: Frontier { next, last_read: self.last_read, open, next_replayed, open_replayed },
        }
    }

    /// Unassigns an event from its consumer, if it has one, and requeues it.
    fn release(&mut self, key: Key) {
        let entry = self.entries.get_mut(&key).expect("an open event has an entry");
        let Some(id) = entry.holder.take() else { return };
        self.waiting.insert(key);
        if let Some(consumer) = self.consumers.get_mut(&id) {
            consumer.release(key);
        }
        if let MapEntry::Occupied(mut pin) = self.pins.entry(entry.event.pin) {
            pin.get_mut().1 -= 1;
            if pin.get().1 == 0 {
                pin.remove();
            }
        }
    }

    /// Requeues a sent event, and increments its retry count.
    fn retry(&mut self, key: Key) {
        self.release(key);
        let entry = self.entries.get_mut(&key).expect("an open event has an entry");
        entry.retries = entry.retries.saturating_add(1);
    }

    /// Handles a nack or a timeout: retries the event, or parks it if it has no retries left.
    fn fail(&mut self, key: Key, now: Mono) {
        let entry = self.entries.get_mut(&key).expect("an open event has an entry");
        if entry.failures < self.settings.max_retries {
            entry.failures += 1;
            self.retry(key);
        } else {
            let reason = format!("not acknowledged after {} retries", entry.failures);
            self.parked_after_retries += 1;
            self.park(key, &reason, now);
        }
    }

    fn park(&mut self, key: Key, reason: &str, since: Mono) {
        let event = self.remove(key);
        let reason = reason.chars().take(MAX_REASON).collect();
        self.parking.insert(key, Parking { event, reason, since });
    }

    fn remove(&mut self, key: Key) -> Unfinished {
        self.release(key);
        let Entry { event, .. } = self.entries.remove(&key).expect("an open event has an entry");
        self.waiting.remove(&key);
        self.sent.remove(&(event.id, key));
        self.finished += 1;
        self.last_finished = self.last_finished.max(Some(key));
        event
    }
}
