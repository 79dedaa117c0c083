//! Checks that a consumer group parks (gives up on) an event only after consumers have failed to process it.
//!
//! The simulated consumers never request a retry, so only timeouts can use up an event's retries. This module
//! counts the deliveries that time out. For example, with a limit of two retries, the group may park an event
//! once for every three timeouts. A disconnect must not use up a retry.

use std::collections::BTreeMap;
use std::time::Duration;

use events::EventId;
use events::group::{ConsumerId, GroupSettings};
use raft::Mono;
use workload::store::InvalidResponse;

/// Counts delivery timeouts per event, to bound how many events one dispatcher may park.
pub(super) struct RetryBudget {
    timeout: Duration,
    max_retries: u64,
    /// The deliveries without a response that have not timed out, oldest first.
    open: Vec<(ConsumerId, EventId, Mono)>,
    timeouts: BTreeMap<EventId, u64>,
}

impl RetryBudget {
    pub(super) fn new(settings: &GroupSettings) -> RetryBudget {
        RetryBudget {
            timeout: Duration::from_millis(settings.timeout_ms.into()),
            max_retries: settings.max_retries.into(),
            open: Vec::new(),
            timeouts: BTreeMap::new(),
        }
    }

    pub(super) fn delivered(&mut self, consumer: ConsumerId, event: EventId, now: Mono) {
        self.open.push((consumer, event, now));
    }

    pub(super) fn answered(&mut self, consumer: ConsumerId, event: EventId) {
        // A consumer can hold the same event twice after parked events are replayed. Remove the newer
        // delivery, so that timeouts are never undercounted.
        if let Some(index) = self.open.iter().rposition(|open| (open.0, open.1) == (consumer, event)) {
            self.open.remove(index);
        }
    }

    pub(super) fn disconnected(&mut self, consumer: ConsumerId) {
        self.open.retain(|(holder, ..)| *holder != consumer);
    }

    pub(super) fn count_timeouts(&mut self, now: Mono) {
        let timeout = self.timeout;
        for (_, event, _) in self.open.extract_if(.., |(_, _, sent_at)| now.since(*sent_at) >= timeout) {
            *self.timeouts.entry(event).or_default() += 1;
        }
    }

    /// Checks the number of events that the group has parked because they had no retries left.
    pub(super) fn check(&self, parked: u64) -> Result<(), InvalidResponse> {
        let allowed: u64 = self.timeouts.values().map(|timeouts| timeouts / (self.max_retries + 1)).sum();
        if parked <= allowed {
            return Ok(());
        }
        Err(InvalidResponse(format!(
            "{parked} events parked for lack of retries, although {allowed} had timed out often enough"
        )))
    }
}
