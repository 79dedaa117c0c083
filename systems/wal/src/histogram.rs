//! A histogram of durations, with bucket bounds that double from 1 ms.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The number of buckets with an upper bound.
const BOUNDED: usize = 14;

/// A histogram with the same buckets as etcd's fsync metrics: up to 1 ms, 2 ms, 4 ms … 8.192 s, and longer.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDED + 1],
    nanoseconds: AtomicU64,
}

fn bound(bucket: usize) -> Option<Duration> {
    (bucket < BOUNDED).then(|| Duration::from_millis(1 << bucket))
}

impl Histogram {
    /// Counts a duration.
    pub fn add(&self, took: Duration) {
        let bucket = (0..BOUNDED).find(|bucket| Some(took) <= bound(*bucket)).unwrap_or(BOUNDED);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.nanoseconds.fetch_add(nanoseconds, Ordering::Relaxed);
    }

    /// Returns each bucket's upper bound and count. The last bucket is unbounded (`None`).
    pub fn buckets(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        self.buckets.iter().enumerate().map(|(bucket, count)| (bound(bucket), count.load(Ordering::Relaxed)))
    }

    /// The sum of all durations.
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.nanoseconds.load(Ordering::Relaxed))
    }
}
