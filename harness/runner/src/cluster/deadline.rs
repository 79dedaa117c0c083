//! A deadline for startup or recovery that pauses while the harness waits for a container's next health
//! check.
//!
//! A container may be ready long before its next scheduled check. Each container can extend the deadline only
//! by a limited total, so the wait still ends if a check never passes or a container keeps crashing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nemesis::NodeId;

pub(super) struct Deadline {
    remaining: Duration,
    last_poll: Instant,
    /// The time spent waiting for each container's health check that didn't count toward the deadline.
    exempted: BTreeMap<NodeId, Duration>,
}

impl Deadline {
    pub(super) fn new(timeout: Duration, now: Instant) -> Deadline {
        Deadline { remaining: timeout, last_poll: now, exempted: BTreeMap::new() }
    }

    /// Deducts the time since the last call, and returns true if no time is left. `waits` lists the
    /// containers with pending health checks, each with the maximum total by which it may extend the
    /// deadline.
    pub(super) fn has_expired(&mut self, waits: &[(NodeId, Duration)], now: Instant) -> bool {
        let elapsed = now.duration_since(self.last_poll);
        self.last_poll = now;
        let mut charged = elapsed;
        for (node, limit) in waits {
            let exempted = self.exempted.entry(*node).or_default();
            let exemption = elapsed.min(limit.saturating_sub(*exempted));
            *exempted += exemption;
            charged = charged.min(elapsed.saturating_sub(exemption));
        }
        self.remaining = self.remaining.saturating_sub(charged);
        self.remaining.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a 10 s deadline expires, if each container can extend it by 30 s.
    /// `awaited` gives the containers with pending health checks in each second.
    fn expiry(awaited: impl Fn(u64) -> Vec<u16>) -> Option<u64> {
        let began = Instant::now();
        let mut deadline = Deadline::new(Duration::from_secs(10), began);
        (1..100).find(|second| {
            let waits: Vec<_> =
                awaited(*second).into_iter().map(|id| (NodeId(id), Duration::from_secs(30))).collect();
            deadline.has_expired(&waits, began + Duration::from_secs(*second))
        })
    }

    #[test]
    fn waits_for_health_checks_are_exempt_up_to_their_limit() {
        assert_eq!(expiry(|_| vec![]), Some(10));
        assert_eq!(expiry(|second| if second <= 5 { vec![1] } else { vec![] }), Some(15));
        assert_eq!(expiry(|_| vec![1, 2]), Some(40));
        assert_eq!(expiry(|second| if second <= 30 { vec![1] } else { vec![2] }), Some(70));
    }
}
