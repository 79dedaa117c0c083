//! Measures events per second over a sliding window of a few seconds.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The time over which the rate is averaged.
const WINDOW: Duration = Duration::from_secs(5);
/// Events within this time share a bucket, which limits the number of buckets.
const BUCKET: Duration = Duration::from_millis(100);

pub(super) struct Rate {
    started: Instant,
    /// The time of each bucket's first event, and its number of events, oldest first.
    buckets: VecDeque<(Instant, usize)>,
}

impl Rate {
    pub(super) fn new(now: Instant) -> Rate {
        Rate { started: now, buckets: VecDeque::new() }
    }

    pub(super) fn add(&mut self, events: usize, now: Instant) {
        while self.buckets.front().is_some_and(|(start, _)| now - *start >= WINDOW) {
            self.buckets.pop_front();
        }
        match self.buckets.back_mut() {
            Some((start, count)) if now - *start < BUCKET => *count += events,
            _ => self.buckets.push_back((now, events)),
        }
    }

    /// Events per second, rounded up so that only an idle group shows 0.
    pub(super) fn per_second(&self, now: Instant) -> u64 {
        let recent = self.buckets.iter().filter(|(start, _)| now - *start < WINDOW);
        let events: u128 = recent.map(|(_, count)| *count as u128).sum();
        let period = (now - self.started).clamp(Duration::from_secs(1), WINDOW);
        u64::try_from((events * 1000).div_ceil(period.as_millis())).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
#[test]
fn rate_covers_only_recent_events() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let mut rate = Rate::new(start);
    rate.add(1000, at(1));
    assert_eq!([2, 5, 6].map(|seconds| rate.per_second(at(seconds))), [500, 200, 0]);

    // An hour of idleness does not dilute a new burst.
    rate.add(50, at(3600));
    assert_eq!(rate.per_second(at(3601)), 10);
}
