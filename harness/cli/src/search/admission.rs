//! Starts as many runs at once as the machine can take.
//!
//! A cluster that is starved elects leaders all the time and serves nothing, so more runs can mean fewer findings. How much
//! a run needs depends on the system and on the case. So the next run starts only when the cores have time to spare.
//! That is not enough, since a run can be quiet for a long time, as when it waits for an election. So the load that the
//! runs have caused so far must leave room for one more, too.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// How long the cores are watched before each start. The previous run must get busy meanwhile.
const SAMPLE: Duration = Duration::from_millis(400);
const POLL: Duration = Duration::from_millis(20);
/// A run starts beside others only if the cores were idle for this share of the time.
const MIN_IDLE_PERCENT: u64 = 25;
/// With so many waiting threads for each core, a correct system may miss any deadline.
const OVERLOAD: f64 = 5.0;
/// The load average for each core that the runs together should stay below.
const TARGET_LOAD: f64 = 3.0;
/// The time in which the kernel's load average forgets by a factor of e.
const LOAD_PERIOD: Duration = Duration::from_mins(1);
/// How many runs for each core may start before one has ended and shown what it needs.
const FIRST_RUNS: f64 = 2.0;

/// Admits runs in the order of their seeds.
pub(super) struct Admission {
    next_seed: AtomicU64,
    usage: Mutex<Usage>,
}

/// A run counts as running until this is dropped.
pub(super) struct Ticket<'a>(&'a Admission);

/// The number of runs, averaged in the same way as the load.
struct Usage {
    running: u32,
    average: f64,
    /// What is left in the load average from before the search.
    earlier_load: f64,
    has_finished_run: bool,
    updated: Instant,
}

impl Admission {
    pub(super) fn new(first_seed: u64) -> Admission {
        Admission { next_seed: first_seed.into(), usage: Mutex::new(Usage::new(load(), Instant::now())) }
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
        let usage = self.usage();
        let (is_first, fits) = (usage.running == 0, usage.fits_another_run(load(), cores()));
        drop(usage);
        is_first || (fits && has_idle_cores())
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.advance(Instant::now());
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
    fn new(earlier_load: f64, now: Instant) -> Usage {
        Usage { running: 0, average: 0.0, earlier_load, has_finished_run: false, updated: now }
    }

    fn advance(&mut self, now: Instant) {
        let kept = (-(now - self.updated).div_duration_f64(LOAD_PERIOD)).exp();
        self.average = kept * self.average + (1.0 - kept) * f64::from(self.running);
        self.earlier_load *= kept;
        self.updated = now;
    }

    fn fits_another_run(&self, load: f64, cores: f64) -> bool {
        let runs = f64::from(self.running + 1);
        // One more in the divisor keeps the first few samples of the load from deciding.
        let load_per_run = (load - self.earlier_load) / (self.average + 1.0);
        runs * load_per_run <= TARGET_LOAD * cores && (self.has_finished_run || runs <= FIRST_RUNS * cores)
    }
}

/// Watches the cores for a moment. If the kernel does not tell, runs take turns.
fn has_idle_cores() -> bool {
    let before = ticks();
    thread::sleep(SAMPLE);
    before.zip(ticks()).is_some_and(|((idle_before, all_before), (idle, all))| {
        100 * idle.saturating_sub(idle_before) >= MIN_IDLE_PERCENT * all.saturating_sub(all_before)
    })
}

/// The idle ticks and all ticks of all cores so far.
fn ticks() -> Option<(u64, u64)> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    // user, nice, system, idle, iowait, irq, softirq, steal
    let counts: Vec<u64> =
        text.split_whitespace().skip(1).take(8).map_while(|word| word.parse().ok()).collect();
    Some((*counts.get(3)?, counts.iter().sum()))
}

/// Whether the machine was so busy in the last minute that a slow system proves nothing.
pub(super) fn is_overloaded() -> bool {
    load() > OVERLOAD * cores()
}

/// The load average of the last minute.
fn load() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().and_then(|load| load.parse().ok()).unwrap_or_default()
}

/// The cores of the whole machine, which the load refers to. A container may use only some of them.
fn cores() -> f64 {
    static CORES: LazyLock<f64> = LazyLock::new(|| {
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        let cores = stat.lines().skip(1).take_while(|line| line.starts_with("cpu")).count().max(1);
        f64::from(u16::try_from(cores).unwrap_or(u16::MAX))
    });
    *CORES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_as_many_runs_fit_as_their_load_allows() {
        let start = Instant::now();
        let mut usage = Usage::new(30.0, start);
        usage.running = 3;
        assert!(usage.fits_another_run(30.0, 2.0), "the load is from before the search");
        usage.running = 4;
        assert!(!usage.fits_another_run(30.0, 2.0), "no run has ended yet");

        usage.has_finished_run = true;
        usage.advance(start + 10 * LOAD_PERIOD);
        assert!(usage.fits_another_run(4.0, 2.0));
        assert!(!usage.fits_another_run(12.0, 2.0));
        usage.running = 1;
        assert!(usage.fits_another_run(12.0, 2.0));
    }
}
