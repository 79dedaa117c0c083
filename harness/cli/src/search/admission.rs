//! Starts as many concurrent runs as the machine can handle.
//!
//! A cluster that is starved of CPU time keeps electing leaders and serves nothing, so more runs can mean
//! fewer findings. The next run therefore starts only if the cores are partly idle now, and the average CPU
//! usage of the runs so far leaves room for one more. The average matters because a run can be quiet for a
//! long time, for example while it waits for an election.
//!
//! If other programs keep the cores busy, the kernel still gives the search a share of them. Runs may then
//! start as long as they fit into that share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::cpu::{Sample, Ticks};

/// How long CPU usage is measured before another run is started. This gives the previous run time to get
/// busy.
const OBSERVATION: Duration = Duration::from_millis(400);
const POLL: Duration = Duration::from_millis(20);
/// The minimum CPU idle time, in percent, for starting another concurrent run. See also `FAIR_SHARE_PERCENT`.
const MIN_IDLE_PERCENT: u64 = 25;
/// The target for the average CPU utilization of all concurrent runs together, in percent.
const MAX_BUSY_PERCENT: u64 = 95;
/// The share of the CPU that the runs may use even if other programs keep all cores busy.
const FAIR_SHARE_PERCENT: u64 = 40;
/// The number of runs per core that may start before the first one has ended and shown how much CPU time it
/// needs.
const FIRST_RUNS_PER_CORE: u64 = 2;

/// Admission control for concurrent runs: lets them start in seed order, as CPU time becomes available.
pub(super) struct Admission {
    next_seed: AtomicU64,
    usage: Mutex<Usage>,
    /// False if the nodes are not descendants of this process, so that their CPU time is unknown.
    knows_cost: bool,
}

/// The permit for one run, which counts as running until the ticket is dropped.
pub(super) struct Ticket<'a> {
    admission: &'a Admission,
    is_exclusive: bool,
    /// The value of [`Usage::all_ticks`] when the run started.
    started: u64,
}

/// The number of active runs, and accumulated CPU statistics for estimating the cost of one run.
#[derive(Default)]
struct Usage {
    running: u64,
    /// The number of runs that are running alone, or waiting to. No other run starts in the meantime.
    exclusive: u64,
    has_finished_run: bool,
    busy_ticks: u64,
    /// The available CPU time, weighted by the number of active runs. `busy_ticks / run_ticks` is the average
    /// share of the CPU that one run uses.
    run_ticks: u64,
    /// The total CPU time, busy or idle, since admission control began.
    all_ticks: u64,
    /// The available CPU time, summed over the lifetimes of all finished runs. `finished_busy_ticks` is the
    /// part that they used.
    finished_run_ticks: u64,
    finished_busy_ticks: u64,
    updated: Sample,
}

impl Admission {
    pub(super) fn new(first_seed: u64, knows_cost: bool) -> Admission {
        let usage = Usage { updated: Sample::now(), ..Usage::default() };
        Admission { next_seed: first_seed.into(), usage: Mutex::new(usage), knows_cost }
    }

    /// The first seed that hasn't been admitted.
    pub(super) fn next_seed(&self) -> u64 {
        self.next_seed.load(Ordering::SeqCst)
    }

    /// Waits until the run with this seed may start. Returns `None` if `is_too_late` returns true first.
    pub(super) fn admit(&self, seed: u64, is_too_late: &dyn Fn() -> bool) -> Option<Ticket<'_>> {
        loop {
            let has_room = self.next_seed() == seed && self.has_room();
            if is_too_late() {
                return None;
            }
            if has_room {
                let mut usage = self.usage();
                if usage.exclusive == 0 {
                    usage.running += 1;
                    self.next_seed.fetch_add(1, Ordering::SeqCst);
                    return Some(Ticket { admission: self, is_exclusive: false, started: usage.all_ticks });
                }
            }
            thread::sleep(POLL);
        }
    }

    fn has_room(&self) -> bool {
        if self.usage().running == 0 {
            return true;
        }
        let before = Sample::now();
        thread::sleep(OBSERVATION);
        let now = Sample::now();
        let usage = self.usage();
        let has_idle_time = now.idle_percent_since(&before) >= MIN_IDLE_PERCENT;
        (has_idle_time && usage.fits_another_run(now.usable_cores()))
            || (self.knows_cost && !now.has_long_queue() && usage.fits_fair_share())
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Sample::now();
        let passed = now.ticks_since(&usage.updated);
        usage.add(passed);
        usage.finished_busy_ticks += now.child_ticks_since(&usage.updated);
        usage.updated = now;
        usage
    }
}

impl<'a> Ticket<'a> {
    /// Exchanges this ticket for the right to run alone, and waits until the other runs have ended. Returns
    /// `None` if `must_stop` returns true first.
    pub(super) fn make_exclusive(self, must_stop: &dyn Fn() -> bool) -> Option<Ticket<'a>> {
        let admission = self.admission;
        admission.usage().exclusive += 1;
        // Release this ticket before waiting. Otherwise, two runs that both want to run alone would deadlock.
        drop(self);
        loop {
            let mut usage = admission.usage();
            if must_stop() {
                usage.exclusive -= 1;
                return None;
            }
            if usage.running == 0 {
                usage.running = 1;
                return Some(Ticket { admission, is_exclusive: true, started: usage.all_ticks });
            }
            drop(usage);
            thread::sleep(POLL);
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut usage = self.admission.usage();
        usage.running -= 1;
        usage.exclusive -= u64::from(self.is_exclusive);
        usage.has_finished_run = true;
        usage.finished_run_ticks += usage.all_ticks - self.started;
    }
}

impl Usage {
    fn add(&mut self, passed: Ticks) {
        self.busy_ticks += passed.all.saturating_sub(passed.idle);
        self.run_ticks += self.running * passed.all;
        self.all_ticks += passed.all;
    }

    /// True if one more run would stay within `FAIR_SHARE_PERCENT`, based on the CPU usage of the finished
    /// runs.
    fn fits_fair_share(&self) -> bool {
        let needed = 100 * (self.running + 1) * self.finished_busy_ticks;
        self.finished_busy_ticks > 0 && needed <= FAIR_SHARE_PERCENT * self.finished_run_ticks
    }

    fn fits_another_run(&self, cores: u64) -> bool {
        if !self.has_finished_run {
            return self.running < FIRST_RUNS_PER_CORE * cores;
        }
        // Count the new run as half a run, which rounds the limit to the nearest integer. Otherwise, a run
        // that needs half of the cores would always run alone.
        let half_runs = 2 * self.running + 1;
        100 * half_runs * self.busy_ticks <= 2 * MAX_BUSY_PERCENT * self.run_ticks
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_as_many_runs_fit_as_their_time_allows() {
        let mut usage = Usage { running: 4, ..Usage::default() };
        usage.add(Ticks { idle: 900, all: 1000 });
        assert!(!usage.fits_another_run(2), "no run has ended yet");
        usage.has_finished_run = true;
        assert!(usage.fits_another_run(2));

        usage.add(Ticks { idle: 0, all: 9000 });
        assert!(!usage.fits_another_run(2), "the runs have become busy");
        usage.running = 2;
        assert!(usage.fits_another_run(2));
    }

    #[test]
    fn two_runs_fit_if_each_needs_half_of_the_cores() {
        let mut usage = Usage { running: 1, has_finished_run: true, ..Usage::default() };
        usage.add(Ticks { idle: 500, all: 1000 });
        assert!(usage.fits_another_run(2));
        usage.running = 2;
        assert!(!usage.fits_another_run(2));
    }

    #[test]
    fn light_runs_share_a_busy_machine() {
        let fits = |running, finished_busy_ticks| {
            Usage { running, finished_run_ticks: 1000, finished_busy_ticks, ..Usage::default() }
                .fits_fair_share()
        };
        assert_eq!([fits(3, 100), fits(4, 100)], [true, false]);
        assert!(!fits(1, 300), "the runs are heavy");
        assert!(!fits(1, 0), "the cost of a run is unknown");
    }

    /// Returns a condition that becomes true when it is checked for the third time.
    fn soon() -> impl Fn() -> bool {
        let checks = Cell::new(0);
        move || checks.replace(checks.get() + 1) >= 2
    }

    #[test]
    fn exclusive_run_waits_for_others_and_keeps_new_ones_out() {
        let admission = Admission::new(0, true);
        let first = admission.admit(0, &|| false).unwrap();
        admission.usage().running += 1;
        assert!(first.make_exclusive(&soon()).is_none(), "another run is in progress");
        admission.usage().running -= 1;

        let second = admission.admit(1, &|| false).unwrap();
        let alone = second.make_exclusive(&|| false).unwrap();
        assert!(admission.admit(2, &soon()).is_none());
        drop(alone);
        assert!(admission.admit(2, &soon()).is_some());
    }
}
