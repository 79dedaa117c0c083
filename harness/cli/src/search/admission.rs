//! Starts as many runs at once as the machine can take.
//!
//! A cluster that is starved elects leaders all the time and serves nothing, so more runs can mean fewer findings. How much
//! a run needs depends on the system and on the case. So the next run starts only when the cores have time to spare.

use std::fs;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// How long the cores are watched before each start. The previous run must get busy meanwhile.
const SAMPLE: Duration = Duration::from_millis(400);
const POLL: Duration = Duration::from_millis(20);
/// A run starts beside others only if the cores were idle for this share of the time.
const MIN_IDLE_PERCENT: u64 = 25;
/// With so many waiting threads for each core, a correct system may miss any deadline.
const OVERLOAD: f64 = 5.0;

/// Admits runs in the order of their seeds.
pub(super) struct Admission {
    next_seed: AtomicU64,
    running: AtomicUsize,
}

/// A run counts as running until this is dropped.
pub(super) struct Ticket<'a>(&'a AtomicUsize);

impl Admission {
    pub(super) fn new(first_seed: u64) -> Admission {
        Admission { next_seed: first_seed.into(), running: 0.into() }
    }

    /// Waits until the run of this seed may start. None if it `is_too_late` before that.
    pub(super) fn admit(&self, seed: u64, is_too_late: &dyn Fn() -> bool) -> Option<Ticket<'_>> {
        loop {
            let is_next = self.next_seed.load(Ordering::SeqCst) == seed;
            let has_room = is_next && (self.running.load(Ordering::SeqCst) == 0 || has_idle_cores());
            if is_too_late() {
                return None;
            }
            if has_room {
                self.running.fetch_add(1, Ordering::SeqCst);
                self.next_seed.fetch_add(1, Ordering::SeqCst);
                return Some(Ticket(&self.running));
            }
            thread::sleep(POLL);
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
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
    // The load is that of the whole machine, even in a container that may use only some of its cores.
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let cores = stat.lines().skip(1).take_while(|line| line.starts_with("cpu")).count().max(1);
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = text.split(' ').next().and_then(|load| load.parse::<f64>().ok()).unwrap_or_default();
    load > OVERLOAD * f64::from(u16::try_from(cores).unwrap_or(u16::MAX))
}
