//! Tracks the number of offending rows while an invariant with `eventually` waits, to tell lost work from a
//! backlog.

use std::time::Duration;

/// How an invariant's number of offending rows changed during its `eventually` wait. Times are relative to
/// the start of the wait.
#[derive(Clone, Debug)]
pub(crate) struct Trend {
    first: usize,
    latest: usize,
    changed: Duration,
    checked: Duration,
    /// The query returns at most this many rows.
    limit: usize,
}

impl Trend {
    pub(super) fn new(rows: usize, at: Duration, limit: usize) -> Trend {
        Trend { first: rows, latest: rows, changed: at, checked: at, limit }
    }

    pub(super) fn observe(&mut self, rows: usize, at: Duration) {
        if rows != self.latest {
            self.changed = at;
        }
        self.latest = rows;
        self.checked = at;
    }

    /// Describes the trend for the report. Returns `None` after only one check, or if the latest result hit
    /// the row limit.
    pub(crate) fn describe(&self) -> Option<String> {
        let Trend { first, latest, limit, .. } = *self;
        let stable = self.checked.saturating_sub(self.changed);
        if latest >= limit || (first == latest && stable.is_zero()) {
            return None;
        }
        let seconds = stable.as_secs_f64();
        let opening =
            "While the harness waited for the invariant to hold (`eventually`), the number of offending rows";
        if first == latest {
            return Some(format!("{opening} stayed at {latest} for the last {seconds:.1} s."));
        }
        let at_least = if first >= limit { "at least " } else { "" };
        Some(format!(
            "{opening} went from {at_least}{first} at the first check to {latest}, and last changed {seconds:.1} s before the last check."
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(rows: &[usize]) -> Option<String> {
        let mut trend = Trend::new(rows[0], Duration::ZERO, 200);
        for (second, rows) in (0..).zip(rows) {
            trend.observe(*rows, Duration::from_secs(second));
        }
        trend.describe()
    }

    #[test]
    fn backlog_is_distinguished_from_lost_work() {
        assert!(describe(&[3, 3, 3]).unwrap().contains("stayed at 3 for the last 2.0 s"));
        assert!(
            describe(&[9, 3, 3, 3])
                .unwrap()
                .contains("from 9 at the first check to 3, and last changed 2.0 s")
        );
        assert!(
            describe(&[200, 90, 40])
                .unwrap()
                .contains("from at least 200 at the first check to 40, and last changed 0.0 s")
        );
        assert_eq!((describe(&[200, 200]), describe(&[3])), (None, None));
    }
}
