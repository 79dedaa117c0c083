//! Writes metrics in the text format of Prometheus.

use std::fmt::{Display, Write as _};

use wal::Histogram;

use crate::admin::Figure;

/// A builder for the body of `/metrics`.
#[derive(Debug, Default)]
pub struct MetricsPage(String);

impl MetricsPage {
    /// The HTTP content type of the Prometheus text format.
    pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4";

    /// Adds a metric's `HELP` and `TYPE` lines. Its samples must follow.
    pub fn head(&mut self, name: &str, help: &str, kind: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds one sample line. `name` may include labels, as in `requests{code="200"}`.
    pub fn line(&mut self, name: &str, value: impl Display) {
        let _ = writeln!(self.0, "{name} {value}");
    }

    pub(crate) fn gauge(&mut self, name: &str, help: &str, value: u64) {
        self.head(name, help, "gauge");
        self.line(name, value);
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.head(name, help, "counter");
        self.line(name, value);
    }

    /// Adds the lines of a histogram with these labels, such as `To="7"`.
    pub fn histogram(&mut self, name: &str, labels: &str, histogram: &Histogram) {
        let separator = if labels.is_empty() { "" } else { "," };
        let mut count = 0;
        for (bound, within) in histogram.buckets() {
            count += within;
            let bound = bound.map_or_else(|| "+Inf".to_owned(), |bound| bound.as_secs_f64().to_string());
            self.line(&format!("{name}_bucket{{{labels}{separator}le=\"{bound}\"}}"), count);
        }
        let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
        self.line(&format!("{name}_sum{labels}"), histogram.total().as_secs_f64());
        self.line(&format!("{name}_count{labels}"), count);
    }

    /// Adds the server's metrics and the resident memory of the process.
    pub(crate) fn figures(&mut self, figures: &[Figure]) {
        for Figure { name, help, value } in figures {
            if name.ends_with("_total") {
                self.counter(name, help, *value);
            } else {
                self.gauge(name, help, *value);
            }
        }
        if let Some(bytes) = resident_memory() {
            self.gauge("process_resident_memory_bytes", "Resident memory of this process", bytes);
        }
    }

    /// Returns the finished response body.
    pub fn into_text(self) -> String {
        self.0
    }
}

fn resident_memory() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes << 10)
}

#[cfg(test)]
#[test]
fn buckets_of_a_histogram_are_cumulative() {
    let histogram = Histogram::default();
    for micros in [1_000, 1_001, 60_000_000] {
        histogram.add(std::time::Duration::from_micros(micros));
    }
    let mut page = MetricsPage::default();
    page.histogram("t", "To=\"7\"", &histogram);
    for line in
        ["le=\"0.001\"} 1\n", "le=\"0.002\"} 2\n", "le=\"8.192\"} 2\n", "t_bucket{To=\"7\",le=\"+Inf\"} 3\n"]
    {
        assert!(page.0.contains(line), "{line} in {}", page.0);
    }
}
