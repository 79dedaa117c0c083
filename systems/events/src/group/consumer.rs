//! The events that one consumer holds, and when they time out.
//!
//! Clients buffer events, so an event that was sent may not have reached the application yet. If its timeout
//! ran from the moment it was sent, a slow worker would use up the retries of events that it has never seen.
//! So the timeout restarts whenever the consumer responds to an event that was sent earlier.
//!
//! For example, a worker receives 100 events and takes 10 s for each. With a timeout of 30 s, none of them
//! times out. If it skips the third event, that event times out 30 s after the response to the second.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft::Mono;

use super::statistics::ConsumerStatistics;
use super::window::Key;

/// The maximum number of events that one consumer can hold.
const MAX_CAPACITY: usize = 2000;
/// The number of response times that are kept.
const MAX_TIMES: usize = 1000;

/// An event that was sent and has no response yet.
#[derive(Debug)]
struct Delivery {
    key: Key,
    sent_at: Mono,
    /// The time from which the timeout runs. Only the oldest delivery's value is up to date, because
    /// `release` carries it forward to the next delivery.
    timer_start: Mono,
}

/// A connected consumer.
#[derive(Debug, Default)]
pub(super) struct Consumer {
    capacity: usize,
    /// The events assigned to this consumer. The value is the event's key in `sent`, or `None` if it wasn't
    /// sent yet.
    held: BTreeMap<Key, Option<u64>>,
    /// The events that were not sent yet, each with the time of its assignment, oldest first.
    unsent: VecDeque<(Key, Mono)>,
    /// The events that were sent and await an ack or nack, keyed by delivery sequence number.
    sent: BTreeMap<u64, Delivery>,
    /// True if an event timed out before it could be sent. The consumer then gets no events until it reads
    /// again.
    pub(super) is_stalled: bool,
    /// The first event that timed out since the consumer's last response. The application is presumably stuck
    /// on it.
    stuck_on: Option<Key>,
    delivered: u64,
    times: VecDeque<Duration>,
}

impl Consumer {
    pub(super) fn new(capacity: usize) -> Consumer {
        Consumer { capacity: capacity.clamp(1, MAX_CAPACITY), ..Consumer::default() }
    }

    pub(super) fn has_room(&self) -> bool {
        self.held.len() < self.capacity && !self.is_stalled
    }

    pub(super) fn held(&self) -> impl Iterator<Item = Key> {
        self.held.keys().copied()
    }

    pub(super) fn unsent(&self) -> impl Iterator<Item = Key> {
        self.unsent.iter().map(|(key, _)| *key)
    }

    /// True if the consumer holds this event, and the event was sent.
    pub(super) fn was_sent(&self, key: Key) -> bool {
        matches!(self.held.get(&key), Some(Some(_)))
    }

    pub(super) fn assign(&mut self, key: Key, now: Mono) {
        self.held.insert(key, None);
        self.unsent.push_back((key, now));
    }

    /// Records that the first unsent event was sent, and returns its key.
    pub(super) fn mark_sent(&mut self, now: Mono) -> Option<Key> {
        let (key, _) = self.unsent.pop_front()?;
        self.delivered += 1;
        self.held.insert(key, Some(self.delivered));
        self.sent.insert(self.delivered, Delivery { key, sent_at: now, timer_start: now });
        Some(key)
    }

    /// Records that the consumer has acked or nacked an event. The caller must then
    /// [release](Consumer::release) the event.
    pub(super) fn mark_answered(&mut self, key: Key, now: Mono, measures_times: bool) {
        self.stuck_on = None;
        let Some(Some(number)) = self.held.get(&key) else { return };
        let delivery = self.sent.get_mut(number).expect("a sent event has a delivery");
        delivery.timer_start = now;
        if measures_times {
            if self.times.len() == MAX_TIMES {
                self.times.pop_front();
            }
            self.times.push_back(now.since(delivery.sent_at));
        }
    }

    /// Records that a sent event timed out. Returns true if the consumer is already stuck on a different
    /// event, so that this event was probably still in the client's buffer.
    pub(super) fn mark_timed_out(&mut self, key: Key) -> bool {
        *self.stuck_on.get_or_insert(key) != key
    }

    /// Unassigns an event from the consumer. If the event was sent, the next sent event inherits its timer
    /// start, unless its own is later.
    pub(super) fn release(&mut self, key: Key) {
        let Some(Some(number)) = self.held.remove(&key) else {
            self.unsent.retain(|(unsent, _)| *unsent != key);
            return;
        };
        let ended = self.sent.remove(&number).expect("a sent event has a delivery");
        if let Some((_, next)) = self.sent.range_mut(number..).next() {
            next.timer_start = next.timer_start.max(ended.timer_start);
        }
    }

    /// The event that times out first, and the start of its timeout.
    pub(super) fn first_timer(&self) -> Option<(Mono, Key)> {
        let sent = self.sent.values().next().map(|delivery| (delivery.timer_start, delivery.key));
        let unsent = self.unsent.front().map(|(key, assigned_at)| (*assigned_at, *key));
        sent.into_iter().chain(unsent).min()
    }

    pub(super) fn statistics(&self) -> ConsumerStatistics {
        ConsumerStatistics {
            delivered: self.delivered,
            in_flight: self.held.len(),
            available_slots: self.capacity - self.held.len(),
            times: self.times.iter().copied().collect(),
        }
    }
}
