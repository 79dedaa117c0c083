//! Decides how many faults a run gets and how long they last, given the [measured speed](crate::search::calibration) of the
//! system.

use std::time::Duration;

use crate::args::RunFlags;
use crate::search::calibration::Calibration;

/// The default timing of a chain already fits these times, so a case doesn't need to store shorter ones.
const FAST_FAILOVER: Duration = Duration::from_secs(1);
const FAST_RECOVERY: Duration = Duration::from_secs(5);
/// A run should spend this many times as long on faults as on its startup and its final recovery.
const FAULT_TIME_PER_OVERHEAD: u32 = 3;
/// The faults of one run should take at most this fraction of the search, so that there is time for several runs.
const RUNS_PER_SEARCH: u32 = 5;
/// However short the search is, the faults of a run may take this long.
const MIN_FAULT_TIME: Duration = Duration::from_secs(16);
const MIN_CHAIN: u32 = 2;
const MAX_CHAIN: u32 = 64;
/// The durations of successive long faults, in seconds. They grow, because the system's timeouts are unknown.
const LONG_FAULTS: [u64; 6] = [6, 20, 40, 6, 20, 60];
/// The durations if the leader isn't visible. The longest is among the five runs that a verdict needs.
const LONG_FAULTS_WITH_HIDDEN_LEADER: [u64; 6] = [6, 60, 20, 6, 40, 20];
/// One in this many runs has a long fault. If the leader isn't visible, these are the only runs that can cause a slow
/// failover, so there are more of them.
const RUNS_PER_LONG_FAULT: u64 = 8;
const RUNS_PER_LONG_FAULT_WITH_HIDDEN_LEADER: u64 = 2;
/// The position of a run with a long fault. It must be among the first five runs, which are enough for a verdict.
const FIRST_LONG_FAULT: u64 = 3;

/// The timing of the runs of a search.
#[derive(Clone, Copy)]
pub(in crate::search) struct Pace {
    pub(in crate::search) calibration: Calibration,
    /// The value of `--for`.
    pub(in crate::search) budget: Duration,
}

impl Pace {
    /// Adds the measured times to the flags of a run.
    pub(super) fn store_times(&self, flags: &mut RunFlags) {
        let if_slow =
            |time: Option<Duration>, fast| time.filter(|time| *time > fast).map(|time| time.as_secs_f64());
        flags.failover_time = if_slow(self.calibration.failover_time(), FAST_FAILOVER);
        flags.recovery_time = if_slow(self.calibration.recovery, FAST_RECOVERY);
    }

    /// Adjusts the `usual` length of a chain. A slow startup makes it longer, and a slow failover makes it shorter.
    pub(super) fn chain_length(&self, usual: u32) -> u32 {
        let per_fault = self.calibration.failover_time().unwrap_or_default().max(FAST_FAILOVER);
        let faults_in =
            |time: Duration| u32::try_from(time.as_millis() / per_fault.as_millis()).unwrap_or(u32::MAX);
        let overhead = self.calibration.startup + self.calibration.recovery.unwrap_or_default();

        let worth_the_overhead = faults_in(overhead * FAULT_TIME_PER_OVERHEAD);
        let affordable = faults_in((self.budget / RUNS_PER_SEARCH).max(MIN_FAULT_TIME));
        // Each fault takes longer on a system that fails over slowly, so such a system gets fewer of them.
        let usual = usual.min(faults_in(FAST_FAILOVER * usual * 2).max(MIN_CHAIN + usual / 8));
        usual.max(worth_the_overhead).min(affordable).clamp(MIN_CHAIN, MAX_CHAIN)
    }

    /// Returns the duration of the long fault in the run at this position of the search, if it has one.
    pub(super) fn long_fault(&self, position: u64, is_leader_hidden: bool) -> Option<Duration> {
        let period =
            if is_leader_hidden { RUNS_PER_LONG_FAULT_WITH_HIDDEN_LEADER } else { RUNS_PER_LONG_FAULT };
        if position % period != FIRST_LONG_FAULT % period {
            return None;
        }
        let turn = usize::try_from(position / period).unwrap_or_default();
        let durations = if is_leader_hidden { LONG_FAULTS_WITH_HIDDEN_LEADER } else { LONG_FAULTS };
        let seconds = durations[turn % durations.len()];
        Some(Duration::from_secs(seconds.min(self.budget.as_secs() / 2).max(LONG_FAULTS[0])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::calibration::Failover;

    fn pace(startup: u64, failover: u64, budget: u64) -> Pace {
        let failover = Failover::After(Duration::from_secs(failover));
        let calibration = Calibration { startup: Duration::from_secs(startup), failover, recovery: None };
        Pace { calibration, budget: Duration::from_secs(budget) }
    }

    #[test]
    fn chain_fits_the_system_and_the_budget() {
        let lengths = |pace: Pace| [4, 8, 16].map(|usual| pace.chain_length(usual));
        assert_eq!(lengths(pace(0, 1, 600)), [4, 8, 16], "a fast system");
        assert_eq!(lengths(pace(20, 1, 600)), [60, 60, 60], "a slow startup");
        assert_eq!(lengths(pace(20, 1, 100)), [20, 20, 20], "a slow startup, and a short search");
        assert_eq!(lengths(pace(3, 17, 600)), [2, 3, 4], "a slow failover");
    }

    #[test]
    fn long_faults_grow_within_the_budget() {
        let seconds = |budget, is_leader_hidden| {
            let faults =
                (0..16).filter_map(|position| pace(0, 1, budget).long_fault(position, is_leader_hidden));
            faults.map(|fault| fault.as_secs()).collect::<Vec<_>>()
        };
        assert_eq!(seconds(600, true), [6, 60, 20, 6, 40, 20, 6, 60]);
        assert_eq!(seconds(40, true), [6, 20, 20, 6, 20, 20, 6, 20]);
        assert_eq!(seconds(600, false), [6, 20]);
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
