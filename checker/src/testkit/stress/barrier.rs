//! A barrier that releases its threads within nanoseconds of each other, if each has a core.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a thread spins at the barrier before it sleeps. This must exceed a thread's wake-up latency, or
/// each thread would fall asleep while waiting for another to wake up.
const MAX_SPIN: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct Barrier {
    threads: u64,
    arrivals: AtomicU64,
    has_sleepers: AtomicBool,
    is_closed: Mutex<bool>,
    wake: Condvar,
}

impl Barrier {
    pub(super) fn new(threads: usize) -> Barrier {
        Barrier { threads: threads as u64, ..Barrier::default() }
    }

    /// Waits for all threads. Returns `None` if the barrier was closed instead.
    pub(super) fn wait(&self) -> Option<()> {
        let started = Instant::now();
        let arrival = self.arrivals.fetch_add(1, SeqCst) + 1;
        let target = arrival.next_multiple_of(self.threads);
        if arrival == target && self.has_sleepers.load(SeqCst) {
            let _guard = lock(&self.is_closed);
            self.has_sleepers.store(false, SeqCst);
            self.wake.notify_all();
        }
        while self.arrivals.load(SeqCst) < target {
            if started.elapsed() > MAX_SPIN {
                return self.sleep_until(target);
            }
        }
        Some(())
    }

    /// Sleeps until `arrivals` reaches `target`, which frees the core for a late thread. Returns `None` if
    /// the barrier is closed. Unlike yielding, sleeping lets the scheduler move this thread to an idle core.
    fn sleep_until(&self, target: u64) -> Option<()> {
        let mut is_closed = lock(&self.is_closed);
        while !*is_closed {
            // Set the flag before checking `arrivals`, to avoid a lost wakeup: either the last thread sees
            // the flag, or we see that thread's arrival.
            self.has_sleepers.store(true, SeqCst);
            if self.arrivals.load(SeqCst) >= target {
                return Some(());
            }
            is_closed = self.wake.wait(is_closed).unwrap_or_else(PoisonError::into_inner);
        }
        None
    }

    pub(super) fn arrivals(&self) -> u64 {
        self.arrivals.load(SeqCst)
    }

    /// Releases the threads that are waiting for a hung thread.
    pub(super) fn close(&self) {
        *lock(&self.is_closed) = true;
        self.wake.notify_all();
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the code under test never runs under our locks")
}
