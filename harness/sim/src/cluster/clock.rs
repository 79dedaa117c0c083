//! The clocks of a node, which may run fast, run slow or jump.
//!
//! True time is known to the simulator only. A node has a monotonic clock, which counts from the start of its
//! process and runs at a rate of its own, and a wall clock, which may be wrong by any amount and go back.

use raft::{Mono, Now, Wall};

/// The clocks of one node.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// The true (simulator) time at which the monotonic clock read `self.mono`.
    since: u64,
    mono: u64,
    /// How much faster than true time the monotonic clock runs, in percent. `usual_drift` is the value when
    /// no fault is active.
    drift: i8,
    pub(crate) usual_drift: i8,
    /// How far the wall clock is ahead of true (simulator) time, in nanoseconds.
    pub(crate) offset: i64,
    /// The wall clock's offset when no fault is active.
    usual: i64,
    /// The number of wall clock jumps since the last reset.
    pub(crate) jumps: u64,
    /// When the current process began, in true time.
    began: u64,
}

/// The wall clock reading at true time 0. Any constant after 1970 would do.
const EPOCH: u64 = 1_700_000_000_000_000_000;

impl Clock {
    /// Creates clocks that start at true time `now`, with the wall clock `offset` nanoseconds ahead.
    pub(crate) fn starting(now: u64, offset: i64) -> Clock {
        Clock { since: now, mono: 0, drift: 0, usual_drift: 0, offset, usual: offset, jumps: 0, began: now }
    }

    /// The clocks for a new process on the same machine: the monotonic clock starts again at zero.
    pub(crate) fn restarted(&self, now: u64) -> Clock {
        Clock { since: now, mono: 0, began: now, ..self.clone() }
    }

    /// Sets the drift, in percent, that applies when no fault is active.
    #[must_use]
    pub(crate) fn running(self, percent: i8) -> Clock {
        Clock { drift: percent, usual_drift: percent, ..self }
    }

    /// Returns the node's clock readings at the given true time.
    pub(crate) fn read(&self, now: u64) -> Now {
        let wall = (EPOCH + now).saturating_add_signed(self.offset);
        Now { mono: Mono(self.mono_at(now)), wall: Wall(wall) }
    }

    /// The first true time at which the monotonic clock shows `mono` or more.
    pub(crate) fn when(&self, mono: Mono) -> u64 {
        let ahead = mono.0.saturating_sub(self.mono);
        self.since.saturating_add(ahead.saturating_mul(100).div_ceil(self.rate()))
    }

    /// Makes the monotonic clock run `percent` percent too fast from `now` on, or too slow if `percent` is
    /// negative.
    pub(crate) fn drift(&mut self, now: u64, percent: i8) {
        self.mono = self.mono_at(now);
        self.since = now;
        self.drift = percent;
    }

    /// Sets the wall clock forward or back.
    pub(crate) fn jump(&mut self, by: i64) {
        self.offset = self.offset.saturating_add(by);
        self.jumps += 1;
    }

    /// Resets the wall clock to its usual offset.
    pub(crate) fn reset(&mut self) {
        self.offset = self.usual;
        self.jumps = 0;
    }

    /// Returns how many nanoseconds the monotonic clock has gained on true (simulator) time since the process
    /// started.
    pub(crate) fn ahead(&self, now: u64) -> i64 {
        let (shown, true_time) = (self.mono_at(now), now.saturating_sub(self.began));
        i64::try_from(shown).unwrap_or(i64::MAX) - i64::try_from(true_time).unwrap_or(i64::MAX)
    }

    fn mono_at(&self, now: u64) -> u64 {
        self.mono + now.saturating_sub(self.since).saturating_mul(self.rate()) / 100
    }

    fn rate(&self) -> u64 {
        u64::try_from(100 + i64::from(self.drift.max(-90))).expect("the rate is positive")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_is_exact_at_any_drift() {
        for percent in [-50_i8, -7, 0, 13, 50] {
            let mut clock = Clock::starting(1_000, 0);
            clock.drift(5_003, percent);
            for ahead in [1, 99, 100, 101, 12_345] {
                let deadline = Mono(clock.read(5_003).mono.0 + ahead);
                let when = clock.when(deadline);
                assert!(clock.read(when).mono >= deadline, "{percent} % and {ahead} ahead");
                assert!(clock.read(when - 1).mono < deadline, "{percent} % and {ahead} ahead");
            }
        }
    }

    #[test]
    fn drift_and_jumps_are_independent() {
        let mut clock = Clock::starting(0, 0);
        clock.drift(1_000, 50);
        assert_eq!(clock.read(1_000).mono, Mono(1_000));
        assert_eq!(clock.read(2_000).mono, Mono(2_500));
        clock.drift(2_000, 0);
        assert_eq!(clock.read(3_000).mono, Mono(3_500));
        let wall = clock.read(3_000).wall;
        clock.jump(-500);
        assert_eq!(clock.read(3_000).wall, Wall(wall.0 - 500));
        assert_eq!(clock.read(3_000).mono, Mono(3_500));
    }
}
