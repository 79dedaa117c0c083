//! Decides when to retry a proposal that has not appeared in the cluster map yet.

use std::time::Duration;

use super::Policy;
use crate::map::{Change, Proposal};
use crate::replication::Node;

/// The minimum and maximum delay before an uncommitted proposal is retried. The delay doubles on each retry
/// and halves when the map changes, so that retries don't flood a slow Raft log.
pub(super) const RETRY_BACKOFF: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

impl Policy {
    /// True if a change is new or due for a retry. In that case, records that it is being proposed now.
    pub(super) fn is_due(&mut self, change: &Change, is_forced: bool, now: Duration) -> bool {
        let proposed = self.proposed.entry((change.shard, is_forced)).or_default();
        proposed.retain(|(last, _)| last.epoch == change.epoch);
        match proposed.iter_mut().find(|(last, _)| last == change) {
            Some((_, at)) if now.saturating_sub(*at) < self.repeat => return false,
            Some((_, at)) => {
                *at = now;
                self.is_repeating = true;
            }
            None => proposed.push((change.clone(), now)),
        }
        true
    }

    /// Returns the reports to propose after a failover in async mode. A new primary reports the last record
    /// that all members have, and the old primary reports how many acknowledged writes were lost. Each report
    /// is retried until it appears in the map.
    pub(super) fn async_reports(&mut self, node: &Node, now: Duration) -> Vec<Proposal> {
        let found = [node.reports(), node.lost_writes()];
        if found.iter().all(Vec::is_empty) {
            return Vec::new();
        }
        if let Some((_, at)) = self.reported.as_ref().filter(|(last, _)| *last == found) {
            if now.saturating_sub(*at) < self.repeat {
                return Vec::new();
            }
            self.back_off();
        }
        self.reported = Some((found.clone(), now));
        let by = node.incarnation();
        let [reports, lost] = found;
        let reports = Some(reports).filter(|shards| !shards.is_empty());
        let lost = Some(lost).filter(|shards| !shards.is_empty());
        let reports = reports.map(|shards| Proposal::Report { by, shards });
        reports.into_iter().chain(lost.map(|shards| Proposal::Lost { by, shards })).collect()
    }

    /// Doubles the retry delay, up to its maximum.
    pub(super) fn back_off(&mut self) {
        self.repeat = (self.repeat * 2).min(RETRY_BACKOFF[1]);
    }
}
