//! Write availability and durability: the longest outage and the number of lost writes.

use std::time::Duration;

use checker_core::Fates;
use checker_core::scan::{Loss, unsettled_keys};
use history::{History, Key, Untyped};
use serde::{Deserialize, Serialize};

use crate::draw::html::Totals;
use crate::draw::impact::Outage;

/// Statistics about the writes in a history. The HTML report shows the same numbers.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Writes {
    acknowledged: usize,
    lost: Option<usize>,
    lost_is_exact: bool,
    longest_outage_s: Option<f64>,
}

impl Writes {
    /// Measures the writes in a history. `is_invalid` is true if the run is invalid. In other runs, a missing
    /// write may be due to a stale read that the model allows.
    ///
    /// Uses the checker's own counts if `fates` is given.
    pub fn with_fates(history: &History<Untyped<'_>, ()>, is_invalid: bool, fates: Option<&Fates>) -> Writes {
        Writes::new(
            &Loss::assessed(history, is_invalid, fates, &serde_json::Value::Null),
            Outage::longest(history),
            is_invalid,
        )
    }

    /// Measures the writes of a long run that kept only some keys in memory. `history` has the ops of those
    /// keys, and `totals` has the counts for the rest.
    pub fn with_totals(history: &History<Untyped<'_>, ()>, is_invalid: bool, totals: &Totals) -> Writes {
        Writes::new(
            &totals.complete(Loss::from_history(history, is_invalid)),
            totals.longest_outage(),
            is_invalid,
        )
    }

    fn new(loss: &Loss, outage: Option<Outage>, is_invalid: bool) -> Writes {
        // An invalid run without final reads has no exact count. Its last reads may have gone to a node whose
        // writes were about to be discarded.
        let is_unproven = is_invalid && loss.lacks_final_reads;
        let is_exact = loss.is_exact() && loss.acknowledged > 0 && !is_unproven;
        let outage = outage.map(|outage| Duration::from_nanos(outage.duration()));
        Writes {
            acknowledged: loss.acknowledged,
            lost: (is_exact || loss.lost > 0).then_some(loss.lost),
            lost_is_exact: is_exact,
            longest_outage_s: outage.map(|outage| outage.as_secs_f64()),
        }
    }

    /// Returns the keys that a run should read again before it counts a write as lost. The final reads of
    /// these keys miss a write, disagree with each other, or got no result.
    ///
    /// Each key comes with the time at which its newest unconfirmed write was acknowledged.
    pub fn unsettled_keys(history: &History<Untyped<'_>, ()>) -> Vec<(Key, Duration)> {
        unsettled_keys(history).into_iter().map(|(key, time)| (key, Duration::from_nanos(time))).collect()
    }

    /// How many writes were acknowledged.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged
    }

    /// The number of acknowledged writes that the final reads miss, or `None` if the history can't tell.
    pub fn lost(&self) -> Option<usize> {
        self.lost
    }

    /// True if every acknowledged write is known to be either kept or lost. Otherwise, `lost` is only a lower
    /// bound.
    pub fn is_exact(&self) -> bool {
        self.lost_is_exact
    }

    /// The longest period in which clients tried to write and no write succeeded, or `None` if there were no
    /// writes other than rejected ones.
    pub fn longest_outage(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.longest_outage_s?).ok()
    }
}

#[cfg(test)]
mod tests;
