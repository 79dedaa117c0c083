//! The unfinished events of a group, and the consumers that have them.
//!
//! An event waits, is assigned to a consumer, and is finished by an answer. After a timeout, a rejection or the end of its
//! consumer it waits again, or is parked. The window has only the positions of events, and a limited number of them. So its
//! memory depends neither on the size of events nor on how far consumers are behind.

use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use raft::Mono;

use super::settings::{Settings, Strategy};
use crate::event::EventId;

/// How many events one consumer can have, and how many all consumers of a group.
const MAX_PER_CONSUMER: usize = 2000;
const MAX_ASSIGNED: usize = 20_000;
/// No more events are read while so many wait for a consumer, or for being parked.
const MAX_BACKLOG: usize = 1000;
/// How many of a consumer's latest answers are timed.
const TIMED: usize = 1000;
/// How many recipients of an event are remembered.
const MAX_RECIPIENTS: usize = 4;
/// How much of the reason for parking an event is kept, in characters.
const MAX_REASON: usize = 500;

/// Names a consumer of one dispatcher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConsumerId(u64);

/// What a consumer says about an event.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Action {
    /// The event is done, or is to be skipped.
    Finish,
    /// The event is to be delivered again.
    Retry,
    /// The event is to be parked, for this reason.
    Park(String),
}

/// Where an event was read. Replayed events come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Key {
    /// At this revision of the stream of parked events.
    Replayed(u64),
    /// At this position or revision of the group's source.
    Source(u64),
}

/// What the window needs to know of an event.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unfinished {
    /// The id by which consumers name it.
    pub(super) id: EventId,
    /// Its position or revision in the group's source.
    pub(super) place: u64,
    pub(super) position: u64,
    /// With a pinning strategy, events with the same number go to the same consumer.
    pub(super) pin: u64,
}

#[derive(Debug)]
struct Entry {
    event: Unfinished,
    retries: u32,
    /// The consumer to which it is assigned, and since when.
    holder: Option<(ConsumerId, Mono)>,
    /// The last consumers to which it was sent. Only they can answer it.
    recipients: VecDeque<ConsumerId>,
}

/// An event whose link is not known to be stored yet.
#[derive(Debug)]
pub(super) struct Parking {
    pub(super) event: Unfinished,
    pub(super) reason: String,
    pub(super) since: Mono,
}

#[derive(Debug, Default)]
struct Consumer {
    capacity: usize,
    held: BTreeSet<Key>,
    /// The held events that were not sent to it yet, in the order in which they were assigned.
    unsent: VecDeque<Key>,
    /// Whether an event has timed out before it could be sent. The consumer then gets none until it reads again.
    is_stalled: bool,
    delivered: u64,
    times: VecDeque<Duration>,
}

impl Consumer {
    fn has_room(&self) -> bool {
        self.held.len() < self.capacity && !self.is_stalled
    }
}

/// Counts of a group since its dispatcher began.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Statistics {
    /// How many events were sent, including retries.
    pub delivered: u64,
    /// How many events wait for their first delivery.
    pub waiting: usize,
    /// How many events wait for a retry.
    pub retrying: usize,
    /// The connected consumers.
    pub consumers: BTreeMap<ConsumerId, ConsumerStatistics>,
}

/// Counts of one consumer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ConsumerStatistics {
    /// How many events it was sent.
    pub delivered: u64,
    /// How many events it has now.
    pub in_flight: usize,
    /// How many more it can take.
    pub available_slots: usize,
    /// How long its latest answers took, if the group measures that.
    pub times: Vec<Duration>,
}

/// The unfinished events that were read, and the consumers.
#[derive(Debug)]
pub(super) struct Window {
    settings: Settings,
    /// The events that wait or are assigned.
    entries: BTreeMap<Key, Entry>,
    waiting: BTreeSet<Key>,
    /// The assigned events, the longest-held first.
    assigned: BTreeSet<(Mono, Key)>,
    /// The entries that were sent at least once. Events of different streams may have the same id.
    sent: BTreeSet<(EventId, Key)>,
    pub(super) parking: BTreeMap<Key, Parking>,
    consumers: BTreeMap<ConsumerId, Consumer>,
    /// For each pin with assigned events: the consumer that has them, and their number.
    pins: BTreeMap<u64, (ConsumerId, usize)>,
    last_connected: u64,
    /// The consumer that got the last event.
    turn: ConsumerId,
    delivered: u64,
    /// How many events consumers have finished or parked.
    pub(super) finished: u64,
    /// The greatest key among them.
    pub(super) last_finished: Option<Key>,
}

impl Window {
    pub(super) fn new(settings: Settings) -> Window {
        Window {
            settings,
            entries: BTreeMap::new(),
            waiting: BTreeSet::new(),
            assigned: BTreeSet::new(),
            sent: BTreeSet::new(),
            parking: BTreeMap::new(),
            consumers: BTreeMap::new(),
            pins: BTreeMap::new(),
            last_connected: 0,
            turn: ConsumerId(0),
            delivered: 0,
            finished: 0,
            last_finished: None,
        }
    }

    /// Adds a consumer that can have so many events at once. None if the group has all consumers that it admits.
    pub(super) fn connect(&mut self, capacity: usize) -> Option<ConsumerId> {
        let most = self.settings.max_consumers as usize;
        if most > 0 && self.consumers.len() >= most {
            return None;
        }
        self.last_connected += 1;
        let id = ConsumerId(self.last_connected);
        let capacity = capacity.clamp(1, MAX_PER_CONSUMER);
        self.consumers.insert(id, Consumer { capacity, ..Consumer::default() });
        Some(id)
    }

    /// Removes a consumer. An event that it was sent may have made it crash, so that counts as a retry.
    pub(super) fn disconnect(&mut self, id: ConsumerId, now: Mono) {
        let Some(consumer) = self.consumers.remove(&id) else { return };
        for key in consumer.held {
            if consumer.unsent.contains(&key) {
                self.release(key);
            } else {
                self.retry(key, now);
            }
        }
    }

    /// Whether more events should be read.
    pub(super) fn wants_events(&self) -> bool {
        let has_room = self.assigned.len() < MAX_ASSIGNED && self.consumers.values().any(Consumer::has_room);
        has_room && self.waiting.len() + self.parking.len() < MAX_BACKLOG
    }

    pub(super) fn add(&mut self, key: Key, event: Unfinished) {
        self.entries.insert(key, Entry { event, retries: 0, holder: None, recipients: VecDeque::new() });
        self.waiting.insert(key);
    }

    /// Whether no event waits, and none is assigned.
    pub(super) fn is_idle(&self) -> bool {
        self.entries.is_empty()
    }

    /// The least key from this one on whose event waits or is assigned.
    pub(super) fn first_open(&self, from: Key) -> Option<Key> {
        self.entries.range(from..).next().map(|(key, _)| *key)
    }

    /// Takes a consumer's answer about an event. A late answer still finishes or parks it, since the work is done.
    pub(super) fn answer(&mut self, consumer: ConsumerId, id: EventId, action: &Action, now: Mono) {
        let with_id = self.sent.range((id, Key::Replayed(0))..=(id, Key::Source(u64::MAX)));
        let mut keys =
            with_id.map(|(_, key)| *key).filter(|key| self.entries[key].recipients.contains(&consumer));
        let is_own = |key: &Key| self.consumers.get(&consumer).is_some_and(|own| own.held.contains(key));
        let own = keys.clone().find(is_own);
        let Some(key) = own.or_else(|| keys.next()) else { return };
        if own.is_some() {
            self.note_time(key, now);
        }
        match action {
            Action::Finish => drop(self.remove(key)),
            Action::Park(reason) => self.park(key, reason, now),
            Action::Retry if own.is_some() => self.retry(key, now),
            // The event was already taken from this consumer.
            Action::Retry => {}
        }
    }

    /// When the next event times out.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let (since, _) = self.assigned.first().filter(|_| self.settings.timeout_ms > 0)?;
        Some(since.after(Duration::from_millis(self.settings.timeout_ms.into())))
    }

    /// Takes back the events that have timed out.
    pub(super) fn expire(&mut self, now: Mono) {
        while self.deadline().is_some_and(|deadline| deadline <= now)
            && let Some(&(_, key)) = self.assigned.first()
        {
            let holder = self.entries[&key].holder.and_then(|(id, _)| self.consumers.get_mut(&id));
            if let Some(consumer) = holder.filter(|consumer| consumer.unsent.contains(&key)) {
                // The event is not to blame, so this is no retry.
                consumer.is_stalled = true;
                self.release(key);
            } else {
                self.retry(key, now);
            }
        }
    }

    /// Notes that a consumer is ready for more events.
    pub(super) fn resume(&mut self, id: ConsumerId, now: Mono) {
        if self.consumers.get_mut(&id).is_some_and(|consumer| std::mem::take(&mut consumer.is_stalled)) {
            self.assign(now);
        }
    }

    /// Assigns the waiting events, in order, as far as consumers have free slots.
    pub(super) fn assign(&mut self, now: Mono) {
        let mut after = Unbounded;
        while self.assigned.len() < MAX_ASSIGNED
            && self.consumers.values().any(Consumer::has_room)
            && let Some(&key) = self.waiting.range((after, Unbounded)).next()
        {
            after = Excluded(key);
            let pin = self.entries[&key].event.pin;
            let Some(id) = self.choose(pin) else { continue };
            self.waiting.remove(&key);
            self.assigned.insert((now, key));
            self.entries.get_mut(&key).expect("a waiting event has an entry").holder = Some((id, now));
            self.pins.entry(pin).or_insert((id, 0)).1 += 1;
            let consumer = self.consumers.get_mut(&id).expect("a chosen consumer is connected");
            consumer.held.insert(key);
            consumer.unsent.push_back(key);
            self.turn = id;
        }
    }

    /// The consumer for an event, if it has a free slot.
    fn choose(&self, pin: u64) -> Option<ConsumerId> {
        let with_room = |(id, consumer): (&ConsumerId, &Consumer)| consumer.has_room().then_some(*id);
        match self.settings.strategy {
            Strategy::DispatchToSingle => self.consumers.iter().find_map(with_room),
            Strategy::RoundRobin => {
                let later = self.consumers.range((Excluded(self.turn), Unbounded));
                later.chain(&self.consumers).find_map(with_room)
            }
            Strategy::Pinned | Strategy::PinnedByCorrelation => {
                // A pin moves only when its consumer has none of its events, so two consumers never work on it at once.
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
        let keys = self.consumers.get(&id).into_iter().flat_map(|consumer| &consumer.unsent);
        keys.map(|key| (self.entries[key].event, self.entries[key].retries))
    }

    /// Notes that the first of those was sent. Its timeout begins anew.
    pub(super) fn mark_sent(&mut self, id: ConsumerId, now: Mono) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        let Some(key) = consumer.unsent.pop_front() else { return };
        consumer.delivered += 1;
        self.delivered += 1;

        let entry = self.entries.get_mut(&key).expect("an assigned event has an entry");
        self.sent.insert((entry.event.id, key));
        entry.recipients.truncate(MAX_RECIPIENTS - 1);
        entry.recipients.push_front(id);
        if let Some((_, since)) = entry.holder.replace((id, now)) {
            self.assigned.remove(&(since, key));
        }
        self.assigned.insert((now, key));
    }

    pub(super) fn statistics(&self) -> Statistics {
        let retrying = self.waiting.iter().filter(|key| self.entries[key].retries > 0).count();
        let of = |consumer: &Consumer| ConsumerStatistics {
            delivered: consumer.delivered,
            in_flight: consumer.held.len(),
            available_slots: consumer.capacity - consumer.held.len(),
            times: consumer.times.iter().copied().collect(),
        };
        let consumers = self.consumers.iter().map(|(id, consumer)| (*id, of(consumer))).collect();
        Statistics { delivered: self.delivered, waiting: self.waiting.len() - retrying, retrying, consumers }
    }

    fn note_time(&mut self, key: Key, now: Mono) {
        if self.settings.measures_times
            && let Some((id, since)) = self.entries[&key].holder
            && let Some(consumer) = self.consumers.get_mut(&id)
        {
            if consumer.times.len() == TIMED {
                consumer.times.pop_front();
            }
            consumer.times.push_back(now.since(since));
        }
    }

    /// Takes an event from its consumer, if it has one. It then waits.
    fn release(&mut self, key: Key) {
        let entry = self.entries.get_mut(&key).expect("an open event has an entry");
        let Some((id, since)) = entry.holder.take() else { return };
        self.assigned.remove(&(since, key));
        self.waiting.insert(key);
        if let Some(consumer) = self.consumers.get_mut(&id) {
            consumer.held.remove(&key);
            consumer.unsent.retain(|unsent| *unsent != key);
        }
        if let MapEntry::Occupied(mut pin) = self.pins.entry(entry.event.pin) {
            pin.get_mut().1 -= 1;
            if pin.get().1 == 0 {
                pin.remove();
            }
        }
    }

    fn retry(&mut self, key: Key, now: Mono) {
        self.release(key);
        let entry = self.entries.get_mut(&key).expect("an open event has an entry");
        if entry.retries < self.settings.max_retries {
            entry.retries += 1;
        } else {
            let reason = format!("not acknowledged after {} retries", entry.retries);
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
