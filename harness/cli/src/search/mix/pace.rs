//! Decides how many faults a run gets and how long they last, given the [measured
//! speed](crate::search::calibration) of the system.

use std::time::Duration;

use crate::args::RunFlags;
use crate::search::calibration::Calibration;

/// The defaults of `--failover-time` and `--recovery-time`. A case sets these flags only if the system is
/// slower.
const FAST_FAILOVER: Duration = Duration::from_secs(1);
const FAST_RECOVERY: Duration = Duration::from_secs(5);
/// The desired ratio of a run's time with faults to its overhead (startup and final recovery).
const FAULT_TIME_PER_OVERHEAD: u32 = 3;
/// A run should take at most `1 / RUNS_PER_SEARCH` of the search's time.
const RUNS_PER_SEARCH: u32 = 5;
/// The time that a run needs on top of its faults: a delay before the first fault, and the time for which
/// that fault stays active after the system has reacted.
const LEAD_TIME: Duration = Duration::from_secs(3);
const MIN_CHAIN: u32 = 2;
const MAX_CHAIN: u32 = 64;
/// The durations of long faults in seconds, with their weights. They vary, because the system's timeouts are
/// unknown.
const LONG_FAULTS: [(u32, u32); 4] = [(6, 4), (20, 3), (40, 1), (60, 1)];

/// The timing of the runs of a search.
#[derive(Clone, Copy)]
pub(in crate::search) struct Pace {
    pub(in crate::search) calibration: Calibration,
    /// The time budget of the whole search (`--for`).
    pub(in crate::search) budget: Duration,
}

impl Pace {
    /// Sets `--failover-time` and `--recovery-time` to the measured times, if those exceed the defaults.
    pub(super) fn store_times(&self, flags: &mut RunFlags) {
        let if_slow =
            |time: Option<Duration>, fast| time.filter(|time| *time > fast).map(|time| time.as_secs_f64());
        flags.failover_time = if_slow(self.calibration.failover_time(), FAST_FAILOVER);
        flags.recovery_time = if_slow(self.calibration.recovery, FAST_RECOVERY);
    }

    /// Adjusts the `usual` number of faults in a run. A slow startup raises it to amortize the overhead, and
    /// slow failovers or recoveries lower it.
    pub(super) fn chain_length(&self, usual: u32) -> u32 {
        let worth_the_overhead = self.faults_in(self.overhead() * FAULT_TIME_PER_OVERHEAD);
        let usual = usual.min(self.faults_in(FAST_FAILOVER * usual * 3).max(MIN_CHAIN + usual / 8));
        usual.max(worth_the_overhead).min(MAX_CHAIN)
    }

    /// Returns the number of faults that fit into a run in addition to a long fault of `long_fault` seconds.
    /// The result is at least 1.
    pub(super) fn max_faults(&self, long_fault: u32) -> u32 {
        self.faults_in(self.fault_time().saturating_sub(Duration::from_secs(long_fault.into()))).max(1)
    }

    /// Returns a run's time limit: its share of the search's time budget, or more if a single fault needs
    /// longer.
    pub(super) fn time_limit(&self, flags: &RunFlags) -> Duration {
        // Allow twice the time per fault, because a failover can take longer than it did during calibration.
        let mut needed = LEAD_TIME + self.time_per_fault() * 2;
        if let Some(seconds) = flags.long_fault {
            // Allow time for one fault of each kind, because they may all come before the long fault.
            let entries = u32::try_from(flags.common.nemesis().entries.len()).unwrap_or(MAX_CHAIN);
            needed = LEAD_TIME + self.time_per_fault() * entries + Duration::from_secs_f64(seconds);
        }
        needed += self.calibration.warmup;
        Duration::from_secs(self.fault_time().as_secs().max(needed.as_secs() + 1))
    }

    /// Returns the (seconds, weight) choices for a long fault, shortest first. If the harness can't identify
    /// the leader, they may take up to half of the search, because no other fault can then cause a slow
    /// failover.
    pub(super) fn long_faults(&self, is_leader_hidden: bool) -> Vec<(u32, u32)> {
        let limit = if is_leader_hidden { self.budget / 2 } else { self.fault_time() * 2 / 3 };
        let limit = u32::try_from(limit.as_secs()).unwrap_or(u32::MAX).max(LONG_FAULTS[0].0);
        LONG_FAULTS.map(|(seconds, weight)| (seconds.min(limit), weight)).into()
    }

    /// Returns the time that one run has for faults: its share of the search, minus startup and recovery.
    fn fault_time(&self) -> Duration {
        (self.budget / RUNS_PER_SEARCH).saturating_sub(self.overhead())
    }

    fn overhead(&self) -> Duration {
        self.calibration.startup + self.calibration.recovery.unwrap_or_default()
    }

    /// Estimates the time from one fault to the next. A fault usually waits for either a failover or a
    /// recovery.
    fn time_per_fault(&self) -> Duration {
        let failover = self.calibration.failover_time().unwrap_or_default().max(FAST_FAILOVER);
        failover.max(self.calibration.recovery.unwrap_or_default())
    }

    fn faults_in(&self, time: Duration) -> u32 {
        u32::try_from(time.as_millis() / self.time_per_fault().as_millis()).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::calibration::Failover;

    fn pace(startup: u64, failover: u64, budget: u64) -> Pace {
        let failover = Failover::After(Duration::from_secs(failover));
        let calibration =
            Calibration { startup: Duration::from_secs(startup), failover, ..Calibration::default() };
        Pace { calibration, budget: Duration::from_secs(budget) }
    }

    #[test]
    fn chain_fits_the_system_and_the_budget() {
        let lengths = |pace: Pace| [4, 8, 16].map(|usual| pace.chain_length(usual).min(pace.max_faults(0)));
        assert_eq!(lengths(pace(0, 1, 600)), [4, 8, 16], "a fast system");
        assert_eq!(lengths(pace(20, 1, 600)), [60, 60, 60], "a slow startup");
        assert_eq!(lengths(pace(20, 1, 200)), [20, 20, 20], "a slow startup, and a short search");
        assert_eq!(lengths(pace(3, 17, 600)), [2, 3, 4], "a slow failover");
    }

    #[test]
    fn long_faults_fit_the_budget() {
        let seconds = |budget, is_leader_hidden| {
            let faults = pace(0, 1, budget).long_faults(is_leader_hidden);
            faults.into_iter().map(|(seconds, _)| seconds).collect::<Vec<_>>()
        };
        assert_eq!(seconds(600, false), [6, 20, 40, 60]);
        assert_eq!(seconds(120, false), [6, 16, 16, 16]);
        assert_eq!(seconds(60, true), [6, 20, 30, 30]);
    }

    #[test]
    fn short_search_still_has_time_for_one_fault() {
        let mut slow = pace(20, 17, 60);
        assert_eq!(slow.max_faults(0), 1);
        slow.calibration.warmup = Duration::from_secs(30);
        assert!(slow.time_limit(&RunFlags::default()) > Duration::from_secs(30 + 17));
    }

    #[test]
    fn case_stores_only_slow_times() {
        let words = |pace: Pace| {
            let mut flags = RunFlags::default();
            pace.store_times(&mut flags);
            flags.words().join(" ")
        };
        assert_eq!(words(pace(0, 1, 600)), "");
        assert_eq!(words(pace(0, 17, 600)), "--failover-time 17");
    }
}
