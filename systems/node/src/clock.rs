//! The time source for servers.
//!
//! The monotonic clock is `CLOCK_BOOTTIME`, which also counts the time while the machine is suspended. With
//! `CLOCK_MONOTONIC`, which [`std::time::Instant`] reads, a leader that resumes would consider its lease
//! valid and answer reads from its own state, although another leader may have been elected meanwhile.
//!
//! The harness can inject faults into a node's clocks ([`hooks::clock`]). So any time that users or other
//! nodes rely on comes from a [`Clock`]: elections, leases, expiry and event timestamps. Request timeouts are
//! exempt, because they only limit how long a caller waits.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hooks::clock::{Both, NodeClocks};
use nix::time::{ClockId, clock_gettime};
use raft::{Mono, Now, Wall};

use crate::steady::Steady;

/// How often a sleep polls a clock whose rate may change.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The monotonic and wall clocks of a node. Clones share the same clocks.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    /// The clocks that the harness controls, or `None` to use the system clocks.
    wrong: Option<Arc<NodeClocks>>,
    /// A filter that hides short-lived jumps of the wall clock, if enabled.
    steady: Option<Arc<Mutex<Steady>>>,
}

impl Clock {
    /// Opens the system clocks, or the clocks that the harness controls through `fault_dir`. Call this once
    /// per process, because the process also keeps its clock usage counts in that directory.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn open(fault_dir: Option<&Path>) -> io::Result<Clock> {
        let wrong = fault_dir.map(NodeClocks::open).transpose()?;
        Ok(Clock { wrong: wrong.map(Arc::new), steady: None })
    }

    /// Returns a clock that ignores jumps of the wall clock unless they persist.
    #[must_use]
    pub(crate) fn without_jumps(self) -> Clock {
        let steady = Steady::new(self.now());
        Clock { steady: Some(Arc::new(Mutex::new(steady))), ..self }
    }

    /// Reads the monotonic clock and the wall clock.
    pub fn now(&self) -> Now {
        let truth = truth();
        let read = self.wrong(|clocks| clocks.read(truth)).unwrap_or(truth);
        let now = Now { mono: Mono(read.mono), wall: Wall(read.wall) };
        match &self.steady {
            Some(steady) => {
                Now { wall: steady.lock().unwrap_or_else(PoisonError::into_inner).read(now), ..now }
            }
            None => now,
        }
    }

    /// Reports how many user-visible timestamps were taken and how many timers expired, so that the harness
    /// can tell whether a clock fault had any effect.
    pub fn used(&self, stamps: u64, timers: u64) {
        if stamps + timers > 0 {
            self.wrong(|clocks| clocks.count(stamps, timers));
        }
    }

    /// Returns the real time that the monotonic clock takes to advance by `wait`. The clock's rate can
    /// change, so callers must check again during a long wait.
    pub fn true_wait(&self, wait: Duration) -> Duration {
        self.wrong(|clocks| clocks.true_wait(wait)).unwrap_or(wait)
    }

    /// Sleeps until the monotonic clock reaches `moment`.
    pub(crate) async fn sleep_until(&self, moment: Mono) {
        if self.wrong.is_none() {
            return tokio::time::sleep_until(instant(moment)).await;
        }
        loop {
            let rest = Duration::from_nanos(moment.0.saturating_sub(self.now().mono.0));
            if rest.is_zero() {
                return;
            }
            tokio::time::sleep(self.true_wait(rest).min(POLL_INTERVAL)).await;
        }
    }

    /// Calls `ask` on the clocks that the harness controls. Returns `None` if the system clocks are in use.
    fn wrong<T>(&self, ask: impl FnOnce(&NodeClocks) -> io::Result<T>) -> Option<T> {
        // Panic on errors: falling back to the correct time would let a test pass without its fault.
        self.wrong.as_ref().map(|clocks| ask(clocks).expect("the clock fault files are accessible"))
    }
}

/// Converts a monotonic time to a Tokio instant. Tokio's clock stops while the machine is suspended, so after
/// a suspension a timer may fire late, by at most the time that it had left.
fn instant(moment: Mono) -> tokio::time::Instant {
    tokio::time::Instant::now() + Duration::from_nanos(moment.0.saturating_sub(mono()))
}

/// Reads the system clocks, without injected faults.
fn truth() -> Both<u64> {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Both { mono: mono(), wall: nanoseconds(wall) }
}

fn mono() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has this clock since 2.6.39");
    nanoseconds(time.into())
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Uses a time namespace to offset `CLOCK_BOOTTIME`, as if the machine had been suspended for a day.
    #[test]
    fn clock_counts_time_while_suspended() {
        const DAY: u64 = 86_400;
        const SUSPENDED: &str = "NODE_TEST_SUSPENDED";
        if std::env::var_os(SUSPENDED).is_some() {
            let running = clock_gettime(ClockId::CLOCK_MONOTONIC).unwrap();
            assert!(Clock::default().now().mono.0 - nanoseconds(running.into()) >= DAY * 1_000_000_000);
            return;
        }
        let namespace = |program: &Path| {
            let mut command = Command::new("unshare");
            command.args(["--user", "--map-root-user", "--time", "--boottime", &DAY.to_string(), "--fork"]);
            command.arg(program);
            command
        };
        if !namespace("true".as_ref()).status().is_ok_and(|status| status.success()) {
            println!("skipped: this user cannot make a time namespace");
            return;
        }
        let own_name = std::thread::current().name().expect("a test has a name").to_owned();
        let mut again = namespace(&std::env::current_exe().unwrap());
        let output = again.args(["--exact", &own_name]).env(SUSPENDED, "1").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("1 passed"), "{text}");
    }

    #[tokio::test(start_paused = true)]
    async fn timers_run_by_the_clock() {
        let later = Mono(mono() + 60_000_000_000);
        let wait = instant(later) - tokio::time::Instant::now();
        assert!(wait > Duration::from_secs(1) && wait <= Duration::from_mins(1), "{wait:?}");
        assert!(instant(Mono(0)) <= tokio::time::Instant::now(), "a past deadline is due immediately");
    }

    #[tokio::test]
    async fn wait_follows_a_clock_that_changes_its_speed() {
        let directory = tempfile::tempdir().unwrap();
        let clock = Clock::open(Some(directory.path())).unwrap();
        let files = hooks::clock::ClockFiles::open(directory.path()).unwrap();
        // Derive the wait from the uptime. The drift below advances the clock by a fraction of the uptime,
        // which must cover the wait.
        let begin = clock.now().mono;
        let long = Duration::from_nanos(mono() / 4);
        files.set_wrong(&files.wrong().unwrap().drift(mono(), -50)).unwrap();
        let wait = clock.sleep_until(begin.after(long));
        tokio::pin!(wait);
        let early = tokio::time::timeout(Duration::from_millis(50), &mut wait).await;
        assert!(early.is_err(), "the sleep ended early");
        // Act as if the clock had run fast since boot.
        files.set_wrong(&files.wrong().unwrap().drift(0, 50)).unwrap();
        wait.await;
        assert!(clock.now().mono >= begin.after(long));
    }
}
