//! Decides when a step becomes due: at its time, after a number of ops, or on an event such as a failover.

use std::time::Duration;

use super::{Due, DueEnd, Nemesis, Obstacle, Seen, Turn};
use crate::ids::Time;
use crate::schedule::cue::Trigger;
use crate::schedule::{End, Happening, Start};

/// The minimum time that a blocked step waits to start before it is skipped. Doesn't apply to steps with a
/// fixed end time.
const MIN_WAIT: Duration = Duration::from_secs(1);

impl Nemesis {
    /// Schedules the step starts and heals whose awaited event, such as a failover, has now occurred.
    pub(super) fn follow_cues(&mut self, now: Time, seen: &Seen) {
        for index in &self.active {
            let applied = &mut self.applied[*index];
            let reaction =
                applied.reaction.take_if(|awaited| awaited.has_occurred(seen.leader_changes, self.writes));
            if let Some(reaction) = reaction {
                applied.until = applied.until.min(now.after(reaction.cue.linger.duration()));
            }
        }
        for index in std::mem::take(&mut self.watched) {
            match self.steps[index].step.start_cue {
                Some(cue) if self.has_occurred(cue.trigger, index, now) => {
                    self.timed.insert((now.after(cue.delay.duration()), index));
                }
                _ => self.watched.push(index),
            }
        }
    }

    /// True if this step's trigger has fired. A skipped step counts as begun and healed.
    pub(super) fn has_occurred(&self, trigger: Trigger, step: usize, now: Time) -> bool {
        if step > 0 && self.steps[step - 1].settled.is_none() {
            return false;
        }
        let mut active = self.active.iter().map(|index| &self.applied[*index]);
        let (healed, writes_by_then) = self.latest_heal;
        match trigger {
            Trigger::PreviousBegan => true,
            Trigger::PreviousReacted => {
                !active.any(|fault| fault.step + 1 == step && fault.reaction.is_some())
            }
            Trigger::PreviousHealed => !active.any(|fault| fault.step + 1 == step),
            // Stop waiting after `recovery_wait`. A system that never recovers is reported at the end of the
            // run.
            Trigger::Serving => {
                let has_served = self.writes > writes_by_then || now >= healed.after(self.recovery_wait);
                has_served && !active.any(|fault| fault.step < step)
            }
            Trigger::Recovered => self.has_recovered && self.has_occurred(Trigger::Serving, step, now),
        }
    }

    /// Marks steps as due once their start condition holds. If a repeating step's previous occurrence is
    /// still waiting, skips that occurrence.
    pub(super) fn start(&mut self, now: Time, seen: &Seen) -> Option<Turn> {
        loop {
            let (at, index) = match self.timed.first() {
                Some((at, _)) if *at <= now => self.timed.pop_first()?,
                _ => {
                    let turn = self.watched.iter().position(|index| self.is_triggered(*index, seen))?;
                    (now, self.watched.remove(turn))
                }
            };
            let earlier = self.due.iter().position(|due| due.index == index);
            // If the step's previous occurrence is still waiting for a matching request, let it wait, and
            // only schedule the next repetition.
            if earlier.is_some() && self.is_request_step(index) {
                self.repeat(index, at, now);
                continue;
            }
            let skip = earlier.map(|turn| self.skip(turn, seen));
            self.make_due(index, at, now);
            if skip.is_some() {
                return skip;
            }
        }
    }

    fn is_triggered(&self, index: usize, seen: &Seen) -> bool {
        match self.steps[index].step.start {
            _ if self.steps[index].step.start_cue.is_some() => false,
            Start::At(_) => false,
            Start::After(ops) => seen.ops >= ops,
            Start::When(Happening::LeaderChanged) => {
                let since = if index == 0 { self.baseline } else { self.steps[index - 1].settled };
                since.is_some_and(|since| seen.leader_changes > since)
            }
        }
    }

    /// Marks a step that was scheduled for `at` as due, and schedules its next repetition. Missed repetitions
    /// are dropped.
    pub(super) fn make_due(&mut self, index: usize, at: Time, now: Time) {
        let planned = &mut self.steps[index];
        planned.started = true;
        let rng = &mut planned.rng;
        let (end, deadline) = match planned.step.end {
            End::Until(until) => (DueEnd::Until(until), until),
            End::Lasting(wait) => {
                let lasting = wait.draw(rng).duration();
                let max_wait =
                    planned.step.moment.as_ref().map_or(Some(Duration::ZERO), |moment| moment.max_wait);
                let wait = max_wait.map_or(Duration::MAX, |more| lasting.max(MIN_WAIT) + more);
                // Give an event-triggered step at least `recovery_wait`, because an election can be slow.
                // Keep the wait finite, because later steps depend on this step.
                let wait = if planned.step.start_cue.is_some() {
                    lasting.max(self.recovery_wait) + max_wait.unwrap_or_default()
                } else {
                    wait
                };
                (DueEnd::Lasting(lasting), now.after(wait))
            }
        };
        self.due.push_back(Due {
            index,
            since: now,
            end,
            deadline,
            why: Obstacle::Late,
            is_extended: false,
            failed_in: None,
            watch: None,
        });
        self.repeat(index, at, now);
    }

    fn repeat(&mut self, index: usize, at: Time, now: Time) {
        let planned = &mut self.steps[index];
        if let Some(every) = planned.step.every {
            let every = every.draw(&mut planned.rng).duration();
            let again = Some(at.after(every)).filter(|again| *again > now).unwrap_or(now.after(every));
            if again < self.horizon {
                self.timed.insert((again, index));
            }
        }
    }
}
