//! Suggests installing a release build when a command runs slowly in the debug build.
//!
//! `cargo harness` optimizes only a few crates, so that it builds quickly. That hardly matters for a single
//! run, but a long check takes about twice as long, and a search executes fewer operations.

use std::io::{self, IsTerminal as _, Write as _};
use std::thread;
use std::time::{Duration, Instant};

use nix::time::{ClockId, clock_gettime};

/// True in Cargo's `dev` profile, which enables debug assertions for this crate.
pub(crate) const IS_QUICK_BUILD: bool = cfg!(debug_assertions);

const HINT: &str = "note: this is a quick build; for a faster one: cargo install --locked --path harness/cli";
const POLL: Duration = Duration::from_millis(200);

/// The point at which a command counts as slow.
#[derive(Clone, Copy)]
pub(crate) enum Threshold {
    /// The CPU time of this process. Time spent waiting for input, as in `check --online`, doesn't count.
    CpuTime(Duration),
    /// Wall-clock time, for a command that does its work in child processes.
    Elapsed(Duration),
}

impl Threshold {
    fn is_reached(self, started: Instant) -> bool {
        match self {
            Threshold::CpuTime(limit) => clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID)
                .is_ok_and(|used| Duration::from(used) >= limit),
            Threshold::Elapsed(limit) => started.elapsed() >= limit,
        }
    }
}

/// In the quick build, prints one line on standard error as soon as the command turns out to be slow.
pub(crate) fn hint_if_slow(threshold: Threshold) {
    if !IS_QUICK_BUILD {
        return;
    }
    let started = Instant::now();
    // The hint is optional, so the command continues even if the thread can't start.
    let _ = thread::Builder::new().spawn(move || {
        while !threshold.is_reached(started) {
            thread::sleep(POLL);
        }
        // On a terminal, erase the progress line first. It is redrawn below the hint at its next update.
        let clear_line = if io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
        let _ = writeln!(io::stderr(), "{clear_line}{HINT}");
    });
}
