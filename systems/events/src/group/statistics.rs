//! Delivery statistics for a consumer group and each of its consumers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::window::ConsumerId;

/// The statistics of a group. Totals start at 0 when the dispatcher is created.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Statistics {
    /// How many events were sent, including retries.
    pub delivered: u64,
    /// How many events wait for their first delivery.
    pub waiting: usize,
    /// How many events wait for a retry.
    pub retrying: usize,
    /// How many events were parked at a consumer's request.
    pub parked_by_nack: u64,
    /// How many events were parked because they had no retries left.
    pub parked_after_retries: u64,
    /// The connected consumers.
    pub consumers: BTreeMap<ConsumerId, ConsumerStatistics>,
    pub(super) frontier: Frontier,
}

/// How far a dispatcher has read, and how many of the events that it has read are not finished.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Frontier {
    /// The position or revision of the next event to read from the source.
    pub(super) next: u64,
    /// The position or revision of the last event that was added to the window.
    pub(super) last_read: Option<u64>,
    /// The number of unfinished events of the source in the window.
    pub(super) open: u64,
    /// The revision of the next parked event to replay.
    pub(super) next_replayed: u64,
    /// The number of unfinished replayed events in the window.
    pub(super) open_replayed: u64,
}

/// The statistics of one consumer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerStatistics {
    /// The number of events sent to the consumer.
    pub delivered: u64,
    /// The number of unfinished events that are assigned to the consumer.
    pub in_flight: usize,
    /// The number of additional events that the consumer can take.
    pub available_slots: usize,
    /// The consumer's most recent response times. Empty unless the group has `measures_times` set.
    pub times: Vec<Duration>,
}
