//! A latency histogram in bounded memory.
//!
//! Sixteen buckets for each doubling distinguish latencies that differ by about 5 %, from a microsecond to
//! half a million years, in 8 KiB. A quantile is the upper edge of its bucket, so it is never too low.

use std::time::Duration;

/// The base-2 logarithm of the number of buckets per doubling.
const FINE: u32 = 4;
const BUCKETS: usize = (64 - FINE as usize + 1) << FINE;

/// A latency histogram.
#[derive(Clone, Debug)]
pub struct Latencies {
    buckets: Box<[u64]>,
    count: u64,
}

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies { buckets: vec![0; BUCKETS].into(), count: 0 }
    }
}

impl Latencies {
    /// Adds one latency.
    pub fn add(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.buckets[bucket(micros)] += 1;
        self.count += 1;
    }

    /// Adds all latencies of another histogram.
    pub fn merge(&mut self, other: &Latencies) {
        for (bucket, more) in self.buckets.iter_mut().zip(&other.buckets) {
            *bucket += more;
        }
        self.count += other.count;
    }

    /// Returns a quantile given in thousandths, such as 990 for p99. Returns `None` if the histogram is
    /// empty.
    pub fn permille(&self, share: u64) -> Option<Duration> {
        let rank = (self.count * share).div_ceil(1000).max(1);
        let mut seen = 0;
        let found = self.buckets.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        found.map(|bucket| Duration::from_micros(edge(bucket)))
    }
}

/// Returns a latency's bucket index. Small values get a bucket each, and larger ones are grouped by their
/// highest bits.
fn bucket(micros: u64) -> usize {
    let doublings = (64 - micros.leading_zeros()).saturating_sub(FINE + 1);
    let index = (u64::from(doublings) << FINE) + (micros >> doublings);
    usize::try_from(index).expect("a bucket number fits into usize")
}

/// Returns the largest latency that falls into this bucket, in microseconds.
fn edge(bucket: usize) -> u64 {
    let doublings = (bucket >> FINE).saturating_sub(1);
    let top = (bucket - (doublings << FINE)) as u64;
    (u128::from(top + 1) << doublings).saturating_sub(1).try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_contain_their_numbers_and_are_narrow() {
        for micros in (0..5000).chain([1 << 20, u64::MAX >> 1, u64::MAX]) {
            let edge = edge(bucket(micros));
            assert!(edge >= micros, "{micros} is above the edge {edge}");
            assert!(edge - micros <= micros / 16, "{micros} is far below the edge {edge}");
        }
        assert!(bucket(u64::MAX) < BUCKETS);
    }

    #[test]
    fn quantiles_match_the_numbers() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.permille(500), None);
        for micros in 1..=100 {
            latencies.add(Duration::from_micros(micros));
        }
        let near = |share, expected: u64| {
            let found = latencies.permille(share).unwrap().as_micros();
            assert!((expected..=expected + expected / 16 + 1).contains(&u64::try_from(found).unwrap()));
        };
        near(500, 50);
        near(990, 99);
        near(1000, 100);
    }
}
