//! The counters that a dispatcher reports.

use std::collections::BTreeMap;
use std::time::Duration;

use super::window::ConsumerId;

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
    /// How many events were parked at a consumer's request.
    pub parked_by_nack: u64,
    /// How many events were parked because they had no retries left.
    pub parked_after_retries: u64,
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
