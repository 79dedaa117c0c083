//! Starts as many runs at once as the machine can take.
//!
//! A cluster that is starved elects leaders all the time and serves nothing, so more runs can mean fewer findings. How much
//! a run needs depends on the system and on the case. So the next run starts only when the cores have time to spare. That
//! is not enough, since a run can be quiet for a long time, as when it waits for an election. So the time that runs have
//! needed so far must allow one more, too.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// How long the cores are watched before each start. The previous run must get busy meanwhile.
const SAMPLE: Duration = Duration::from_millis(400);
const POLL: Duration = Duration::from_millis(20);
/// A run starts beside others only if the cores were idle for this share of the time.
const MIN_IDLE_PERCENT: u64 = 25;
/// On average, the runs together should not keep the cores busier than this.
const MAX_BUSY_PERCENT: u64 = 95;
/// How many runs for each core may start before one has ended and shown what it needs.
const FIRST_RUNS: u64 = 2;
/// With so many waiting threads for each core, and no idle time, a correct system may miss any deadline.
const OVERLOAD: f64 = 5.0;

/// Admits runs in the order of their seeds.
pub(super) struct Admission {
    next_seed: AtomicU64,
    usage: Mutex<Usage>,
}

/// A run counts as running until this is dropped.
pub(super) struct Ticket<'a>(&'a Admission);

/// How busy the cores have been, and with how many runs.
#[derive(Default)]
struct Usage {
    running: u64,
    has_finished_run: bool,
    busy_ticks: u64,
    /// Each tick counts once for each run that was running.
    run_ticks: u64,
    updated: Ticks,
}

/// The time of all cores since the machine has started. If the kernel does not tell, it is 0, and runs take turns.
#[derive(Clone, Copy, Default)]
pub(super) struct Ticks {
    idle: u64,
    all: u64,
}

impl Admission {
    pub(super) fn new(first_seed: u64) -> Admission {
        let usage = Usage { updated: Ticks::now(), ..Usage::default() };
        Admission { next_seed: first_seed.into(), usage: Mutex::new(usage) }
    }

    /// Waits until the run of this seed may start. None if it `is_too_late` before that.
    pub(super) fn admit(&self, seed: u64, is_too_late: &dyn Fn() -> bool) -> Option<Ticket<'_>> {
        loop {
            let has_room = self.next_seed.load(Ordering::SeqCst) == seed && self.has_room();
            if is_too_late() {
                return None;
            }
            if has_room {
                self.usage().running += 1;
                self.next_seed.fetch_add(1, Ordering::SeqCst);
                return Some(Ticket(self));
            }
            thread::sleep(POLL);
        }
    }

    fn has_room(&self) -> bool {
        if self.usage().running == 0 {
            return true;
        }
        let before = Ticks::now();
        thread::sleep(SAMPLE);
        before.idle_percent_since() >= MIN_IDLE_PERCENT && self.usage().fits_another_run(cores().into())
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.advance(Ticks::now());
        usage
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut usage = self.0.usage();
        usage.running -= 1;
        usage.has_finished_run = true;
    }
}

impl Usage {
    fn advance(&mut self, now: Ticks) {
        let passed = now.since(self.updated);
        self.busy_ticks += passed.all.saturating_sub(passed.idle);
        self.run_ticks += self.running * passed.all;
        self.updated = now;
    }

    fn fits_another_run(&self, cores: u64) -> bool {
        let runs = self.running + 1;
        if self.has_finished_run {
            100 * runs * self.busy_ticks <= MAX_BUSY_PERCENT * self.run_ticks
        } else {
            runs <= FIRST_RUNS * cores
        }
    }
}

impl Ticks {
    pub(super) fn now() -> Ticks {
        let text = fs::read_to_string("/proc/stat").unwrap_or_default();
        // user, nice, system, idle, iowait, irq, softirq, steal
        let counts: Vec<u64> =
            text.split_whitespace().skip(1).take(8).map_while(|word| word.parse().ok()).collect();
        Ticks { idle: counts.get(3).copied().unwrap_or_default(), all: counts.iter().sum() }
    }

    fn since(self, earlier: Ticks) -> Ticks {
        Ticks { idle: self.idle.saturating_sub(earlier.idle), all: self.all.saturating_sub(earlier.all) }
    }

    fn idle_percent_since(self) -> u64 {
        let passed = Ticks::now().since(self);
        (100 * passed.idle).checked_div(passed.all).unwrap_or_default()
    }

    /// Whether the machine has been so busy since then that a slow system proves nothing. The load average alone does not
    /// tell: threads that wake at the same time make it high while the cores are often idle.
    pub(super) fn was_overloaded_since(self) -> bool {
        let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = text.split(' ').next().and_then(|load| load.parse::<f64>().ok()).unwrap_or_default();
        load > OVERLOAD * f64::from(cores()) && self.idle_percent_since() < 100 - MAX_BUSY_PERCENT
    }
}

/// The cores of the whole machine, which its ticks and its load refer to. A container may use only some of them.
fn cores() -> u16 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let cores = stat.lines().skip(1).take_while(|line| line.starts_with("cpu")).count().max(1);
    u16::try_from(cores).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_as_many_runs_fit_as_their_time_allows() {
        let mut usage = Usage { running: 4, ..Usage::default() };
        usage.advance(Ticks { idle: 900, all: 1000 });
        assert!(!usage.fits_another_run(2), "no run has ended yet");
        usage.has_finished_run = true;
        assert!(usage.fits_another_run(2));

        usage.advance(Ticks { idle: 900, all: 10_000 });
        assert!(!usage.fits_another_run(2), "the runs have become busy");
        usage.running = 2;
        assert!(usage.fits_another_run(2));
    }
}
