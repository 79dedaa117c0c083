//! The replica's timers: their deadlines, and the random numbers for timeouts that are sampled from a range.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::Mono;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use replica::{Timer, Wait};

/// The deadlines of the armed timers. Arming a timer again replaces its deadline.
pub(crate) struct Timers {
    deadlines: BTreeMap<Timer, Mono>,
    random: StdRng,
}

impl Timers {
    pub(crate) fn new(seed: u64) -> Timers {
        Timers { deadlines: BTreeMap::new(), random: StdRng::seed_from_u64(seed) }
    }

    pub(crate) fn arm(&mut self, timer: Timer, wait: Wait, now: Mono) {
        let wait = match wait {
            Wait::Exactly(wait) => wait,
            Wait::Between(min, max) if min < max => self.sample(min, max),
            Wait::Between(min, _) => min,
        };
        self.deadlines.insert(timer, now.after(wait));
    }

    fn sample(&mut self, min: Duration, max: Duration) -> Duration {
        self.random.random_range(min..max)
    }

    /// Removes and returns the timers that have expired.
    pub(crate) fn due(&mut self, now: Mono) -> Vec<Timer> {
        let due: Vec<Timer> = self
            .deadlines
            .iter()
            .filter(|(_, deadline)| **deadline <= now)
            .map(|(timer, _)| *timer)
            .collect();
        for timer in &due {
            self.deadlines.remove(timer);
        }
        due
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.deadlines.values().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Timer = Timer::Raft(raft::Timer::Election);
    const MS: u64 = 1_000_000;

    fn between(min: u64, max: u64) -> Wait {
        Wait::Between(Duration::from_millis(min), Duration::from_millis(max))
    }

    #[test]
    fn election_timeouts_cover_their_range() {
        let mut timers = Timers::new(7);
        let mut sampled: Vec<u64> = (0..1000)
            .map(|_| {
                timers.arm(ELECTION, between(300, 600), Mono(0));
                timers.next().unwrap().0 / MS
            })
            .collect();
        sampled.sort_unstable();
        assert!(sampled[0] >= 300 && sampled[999] < 600, "{} to {}", sampled[0], sampled[999]);
        assert!(sampled[0] < 310 && sampled[999] > 590, "{} to {}", sampled[0], sampled[999]);
    }

    #[test]
    fn arming_again_replaces_the_deadline() {
        let mut timers = Timers::new(7);
        timers.arm(ELECTION, Wait::Exactly(Duration::from_millis(10)), Mono(0));
        timers.arm(ELECTION, Wait::Exactly(Duration::from_millis(10)), Mono(5 * MS));
        assert!(timers.due(Mono(10 * MS)).is_empty());
        assert_eq!(timers.due(Mono(15 * MS)), vec![ELECTION]);
        assert!(timers.due(Mono(20 * MS)).is_empty(), "a timer expires once");
    }
}
