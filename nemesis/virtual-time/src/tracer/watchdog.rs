//! Interrupts a thread that doesn't return to the tracer, because it is CPU-bound or blocked in an untraced
//! call.
//!
//! The watchdog runs in real time. Computation is measured in CPU time, so machine load has no effect.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use nix::libc;

use crate::scheduler::ThreadId;
use crate::sys;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// One second, in the 10 ms ticks that the kernel uses to report CPU time.
const MAX_CPU_TICKS: u64 = 100;
/// A thread is interrupted once this many checks have found it blocked in the kernel.
const MAX_SLEEPING_CHECKS: u32 = 4;

/// The period from resuming a thread until its next stop.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stretch {
    number: u64,
    process: ThreadId,
    thread: ThreadId,
}

type Current = Arc<Mutex<Option<Stretch>>>;

pub(super) struct Watchdog {
    current: Current,
    stretches: u64,
    /// Dropping this sender stops the watchdog's thread.
    _alive: mpsc::Sender<()>,
}

/// A guard that keeps the watchdog monitoring the running thread until it is dropped.
pub(super) struct Watch(Current);

impl Watchdog {
    pub(super) fn start() -> io::Result<Watchdog> {
        let current = Current::default();
        let (alive, dropped) = mpsc::channel();
        let shared = Arc::clone(&current);
        thread::Builder::new().name("watchdog".to_owned()).spawn(move || patrol(&shared, &dropped))?;
        Ok(Watchdog { current, stretches: 0, _alive: alive })
    }

    pub(super) fn watch(&mut self, process: ThreadId, thread: ThreadId) -> Watch {
        self.stretches += 1;
        let stretch = Stretch { number: self.stretches, process, thread };
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Some(stretch);
        Watch(Arc::clone(&self.current))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

fn patrol(current: &Current, dropped: &mpsc::Receiver<()>) {
    let mut watched = None;
    let mut first_ticks = 0;
    let mut sleeping_checks = 0;
    while dropped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        // The lock is held until the signal is sent, so the tracer cannot go on to another thread meanwhile.
        let current = current.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(stretch) = *current else { continue };
        let Some((is_sleeping, ticks)) = activity(stretch) else { continue };
        if watched != Some(stretch) {
            watched = Some(stretch);
            first_ticks = ticks;
            sleeping_checks = 0;
        }
        sleeping_checks += u32::from(is_sleeping);
        if ticks.saturating_sub(first_ticks) >= MAX_CPU_TICKS || sleeping_checks >= MAX_SLEEPING_CHECKS {
            // Stop the thread. Ignore errors, which mean that it has just exited.
            let _ = sys::signal(stretch.process, Some(stretch.thread), libc::SIGSTOP);
        }
    }
}

/// Returns whether the thread is sleeping, and its user CPU time in ticks. System time is left out, because
/// it depends on whether the program's pages are cached.
fn activity(Stretch { process, thread, .. }: Stretch) -> Option<(bool, u64)> {
    let status = fs::read_to_string(format!("/proc/{process}/task/{thread}/stat")).ok()?;
    // Skip past the program's name, which may contain spaces and parentheses. See `proc_pid_stat(5)`.
    let fields: Vec<&str> = status.rsplit_once(')')?.1.split_whitespace().collect();
    Some((*fields.first()? == "S", fields.get(11)?.parse().ok()?))
}
