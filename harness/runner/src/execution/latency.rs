//! A latency histogram in bounded memory.
//!
//! The histogram counts microseconds with two significant digits, so a quantile is at most 1 % too high, and
//! never too low. It grows with the logarithm of the longest latency: an hour needs about 26 KiB.

use std::time::Duration;

use hdrhistogram::Histogram;

const SIGNIFICANT_DIGITS: u8 = 2;

/// A latency histogram.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies(Histogram::new(SIGNIFICANT_DIGITS).expect("the precision is valid"))
    }
}

impl Latencies {
    /// Adds one latency.
    pub fn add(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.0.record(micros).expect("the histogram grows as needed");
    }

    /// Adds all latencies of another histogram.
    pub fn merge(&mut self, other: &Latencies) {
        self.0.add(&other.0).expect("the histogram grows as needed");
    }

    /// Returns a quantile, such as 0.99 for p99. Returns `None` if the histogram is empty.
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        (!self.0.is_empty()).then(|| Duration::from_micros(self.0.value_at_quantile(quantile)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_histogram_has_no_quantile() {
        assert_eq!(Latencies::default().quantile(0.5), None);
    }

    #[test]
    fn quantiles_include_merged_latencies_and_are_never_too_low() {
        let mut short = Latencies::default();
        for micros in 1..100 {
            short.add(Duration::from_micros(micros));
        }
        let mut long = Latencies::default();
        long.add(Duration::from_secs(100));

        short.merge(&long);

        assert_eq!(short.quantile(0.5), Some(Duration::from_micros(50)));
        let longest = short.quantile(1.0).unwrap();
        assert!((Duration::from_secs(100)..=Duration::from_secs(101)).contains(&longest), "{longest:?}");
    }
}
