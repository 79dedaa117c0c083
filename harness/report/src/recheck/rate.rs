//! The statistics of a recheck: how many runs must pass before a finding counts as fixed.
//!
//! If a case fails with probability p, an unfixed system passes n runs with probability (1 - p)^n. The true p
//! is unknown, and a few runs can overestimate it by luck, so we use its one-sided Clopper-Pearson lower
//! bound. For example, 3 failures in 5 runs give p ≥ 0.189, which requires 26 passing runs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The highest acceptable probability that an unfixed system passes every run, and is wrongly reported as
/// fixed.
const MAX_RISK: f64 = 0.005;
/// The chance that the true failure rate is below its lower bound.
const BOUND_RISK: f64 = 0.05;
/// The maximum run count that a saved finding may claim. It limits the time to compute the bound, which is
/// linear in the number of failures.
pub(super) const MAX_RUNS: u64 = 100_000;

/// How often the variations of a case have failed.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureRate {
    /// The number of runs that reproduced the bug.
    pub failed: u64,
    /// The number of runs that could have exposed the bug, including those that failed.
    pub runs: u64,
}

impl FailureRate {
    pub(super) fn add_run(&mut self, has_failed: bool) {
        self.runs += 1;
        self.failed += u64::from(has_failed);
    }

    /// Returns the one-sided 95% Clopper-Pearson lower bound on the failure probability.
    pub(super) fn lower_bound(self) -> f64 {
        if self.failed == 0 {
            return 0.0;
        }
        // Bisect for the failure probability at which the chance of at least `failed` failures is
        // `BOUND_RISK`. That chance increases monotonically.
        let mut low = 0.0;
        let mut high = 1.0;
        for _ in 0..50 {
            let middle = f64::midpoint(low, high);
            if self.chance_of_as_many_failures(middle) < BOUND_RISK {
                low = middle;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Returns the upper tail of the binomial distribution. It adds logarithms, because the terms can
    /// underflow.
    #[expect(clippy::cast_precision_loss, reason = "the counts are at most MAX_RUNS")]
    fn chance_of_as_many_failures(self, probability: f64) -> f64 {
        let runs = self.runs as f64;
        let log_odds = (probability / (1.0 - probability)).ln();
        let mut log_term = runs * (1.0 - probability).ln();
        let mut chance_of_fewer = 0.0;
        for failures in 0..self.failed {
            chance_of_fewer += log_term.exp();
            let failures = failures as f64;
            log_term += log_odds + ((runs - failures) / (failures + 1.0)).ln();
        }
        1.0 - chance_of_fewer
    }
}

/// Formats the rate as `3 of 5 runs`.
impl fmt::Display for FailureRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.failed, history::text::count(self.runs, "run"))
    }
}

/// Returns the number of passing runs needed to rule out this failure probability, or `None` if the
/// probability is 0.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the quotient is positive")]
pub(super) fn required_passes(probability: f64) -> Option<u64> {
    (probability > 0.0).then(|| (MAX_RISK.ln() / (1.0 - probability).ln()).floor() as u64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_bound_matches_the_beta_quantile() {
        for (failed, runs, expected) in
            [(5, 5, 0.5493), (3, 5, 0.1893), (1, 5, 0.0102), (3, 10, 0.0873), (5000, 10_000, 0.4917)]
        {
            let bound = FailureRate { failed, runs }.lower_bound();
            assert!((bound - expected).abs() < 0.0001, "{failed} of {runs}: {bound}");
        }
    }

    #[test]
    fn rarer_failure_requires_more_passes() {
        let passes = |failed, runs| required_passes(FailureRate { failed, runs }.lower_bound());
        assert_eq!([passes(5, 5), passes(3, 5), passes(3, 10)], [Some(7), Some(26), Some(59)]);
        assert_eq!(passes(0, 30), None);
    }
}
