//! Extends a schedule while it is being played, so that a fault that had no effect can be tried again.
//!
//! Nothing here changes the random choices of the existing steps. A step samples its durations from a stream
//! that depends only on its index, and new steps get new indexes.

use std::time::Duration;

use super::{Nemesis, Planned};
use crate::ids::Time;
use crate::schedule::{End, Start, Step};
use crate::span::{Span, Wait};

impl Nemesis {
    /// Returns the time after which no step repeats, and by which faults without a fixed end are healed.
    pub fn horizon(&self) -> Time {
        self.horizon
    }

    /// Moves the [horizon](Nemesis::horizon) to `time`, unless it is already later.
    pub fn extend_to(&mut self, time: Time) {
        self.horizon = self.horizon.max(time);
    }

    /// Adds a copy of `step` that starts at `at`, and whose fault lasts for `length`.
    pub fn add_step(&mut self, step: &Step, at: Time, length: Duration) {
        let step = Step { start: Start::At(at), end: lasting(length), ..step.clone() };
        let index = self.steps.len();
        self.steps.push(Planned::new(step, index, self.seed));
        self.timed.insert((at, index));
    }

    /// Starts the step with this index again at `at`. If the step had a fixed end time, its fault now lasts
    /// for `length`.
    pub fn restart_step(&mut self, index: usize, at: Time, length: Duration) {
        let end = &mut self.steps[index].step.end;
        if matches!(end, End::Until(_)) {
            *end = lasting(length);
        }
        self.timed.insert((at, index));
    }

    /// Abandons all steps that haven't begun. The active faults are still healed as planned.
    pub fn abandon_waiting_steps(&mut self) {
        self.timed.clear();
        self.watched.clear();
        self.due.clear();
    }

    /// True if the step with this index has yet to begin or be skipped.
    pub fn is_waiting(&self, index: usize) -> bool {
        self.waiting_steps().any(|waiting| waiting == index)
    }

    /// Returns the index of the step that most recently began or was skipped.
    pub fn latest_step(&self) -> Option<usize> {
        self.latest.as_ref().map(|due| due.index)
    }
}

fn lasting(length: Duration) -> End {
    End::Lasting(Wait::Exactly(Span(Time::default().after(length).0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Roles, Schedule, Seen, Turn, cluster};

    /// Plays the schedule from `now` until it is done. Returns the times of its injections and heals.
    fn play(nemesis: &mut Nemesis, mut now: Time) -> Vec<String> {
        let mut times = Vec::new();
        loop {
            match nemesis.next_turn(now, &Seen::default(), &mut |_| true) {
                Turn::Inject(_) | Turn::Heal(_) => times.push(now.to_string()),
                Turn::Wait(until) => now = until,
                Turn::Skip(_, why) => panic!("{why}"),
                Turn::Done => return times,
            }
        }
    }

    #[test]
    fn steps_after_the_limit_are_played_and_recorded() {
        let roles = Roles::single(cluster(3));
        let text = "[[step]]\nat = '1s'\nuntil = '3s'\nfault = 'kill'\nnodes = 'one'";
        let schedule = Schedule::parse(text, &roles).unwrap();
        let mut nemesis = Nemesis::playing(schedule.clone(), roles.clone(), 1, Time::seconds(4));
        assert_eq!(play(&mut nemesis, Time(0)), ["1s", "3s"]);

        nemesis.extend_to(Time::seconds(20));
        nemesis.restart_step(0, Time::seconds(5), Duration::from_secs(2));
        nemesis.add_step(&schedule.steps[0], Time::seconds(10), Duration::from_secs(3));
        assert_eq!(play(&mut nemesis, Time::seconds(4)), ["5s", "7s", "10s", "13s"]);

        let recorded = Schedule::parse(&nemesis.replay(Time::default()), &roles).unwrap();
        let mut replay = Nemesis::playing(recorded, roles, 2, Time::seconds(20));
        assert_eq!(play(&mut replay, Time(0)), ["1s", "3s", "5s", "7s", "10s", "13s"]);
    }
}
