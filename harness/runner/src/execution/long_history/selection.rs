//! Chooses the keys of a long history whose ops stay in memory for the final check and the report.

use std::collections::HashSet;

use checker::{AnomalyReport, Assessment, Verdict};
use history::Key;

/// The maximum number of keys to keep for each [`Reason`].
pub(super) const MAX_KEYS: usize = 200;

/// The reason to keep a key's ops for the final check. Each reason has its own quota, so that many lost
/// writes can't displace one stale read.
#[derive(Clone, Copy)]
enum Reason {
    Violation,
    ViolationInFinalRead,
    Undecided,
    /// The key may have lost a write, so the run will read it again.
    Unsettled,
}

/// The results of checking keys one at a time.
#[derive(Default)]
pub(super) struct Selection {
    kept: HashSet<Option<Key>>,
    /// The number of keys for each [`Reason`], whether they were kept or not.
    counts: [usize; 4],
    valid: usize,
    /// The names of the anomalies that were found so far.
    anomalies: HashSet<Option<String>>,
}

/// The result of checking one key's ops.
pub(super) struct KeyResult<'a> {
    pub(super) key: &'a Option<Key>,
    pub(super) assessment: &'a Assessment,
    pub(super) anomalies: &'a [AnomalyReport],
    pub(super) is_unsettled: bool,
    /// True if the report needs the key whatever its verdict.
    pub(super) is_shown: bool,
}

impl Selection {
    /// Counts a checked key, and returns true if its ops should be kept for the final check. `final_reads` is
    /// the history index at which the final reads begin.
    pub(super) fn add(&mut self, result: &KeyResult<'_>, final_reads: u64) -> bool {
        let reason = match &result.assessment.verdict {
            Verdict::Invalid { witness } if witness.prefix_ends < final_reads => Some(Reason::Violation),
            Verdict::Invalid { .. } => Some(Reason::ViolationInFinalRead),
            Verdict::Valid { .. } if result.assessment.caveat.is_none() => {
                self.valid += 1;
                result.is_unsettled.then_some(Reason::Unsettled)
            }
            Verdict::Valid { .. } | Verdict::Unknown { .. } => Some(Reason::Undecided),
        };
        let mut is_kept = result.is_shown;
        if let Some(reason) = reason {
            self.counts[reason as usize] += 1;
            is_kept |= self.counts[reason as usize] <= MAX_KEYS;
        }
        // Always keep the first key with each kind of anomaly, even if a more frequent anomaly has filled the
        // quota.
        for anomaly in result.anomalies {
            is_kept |= self.anomalies.insert(anomaly.name().map(str::to_owned));
        }
        if is_kept {
            self.kept.insert(result.key.clone());
        }
        is_kept
    }

    #[expect(clippy::ref_option, reason = "the set is looked up by reference")]
    pub(super) fn contains(&self, key: &Option<Key>) -> bool {
        self.kept.contains(key)
    }

    /// Tells the user how the history was checked.
    pub(super) fn remark(&self) -> String {
        let failed =
            self.counts[Reason::Violation as usize] + self.counts[Reason::ViolationInFinalRead as usize];
        let retried = match self.counts[Reason::Undecided as usize] {
            0 => String::new(),
            keys => format!(", {keys} needed a longer search"),
        };
        format!(
            "the history was too long to keep in memory, so its keys were checked one at a time: {} passed, {failed} \
             failed{retried}",
            self.valid
        )
    }

    /// Returns a warning if there were too many undecided keys to pass them all to the final check.
    pub(super) fn caveat(&self) -> Option<String> {
        let undecided = self.counts[Reason::Undecided as usize];
        (undecided > MAX_KEYS).then(|| format!("the checker could not decide {undecided} keys in time"))
    }
}
