//! Writes the faults that were injected as a schedule that repeats the run.

use super::Nemesis;
use crate::aim::Aim;
use crate::fault::Fault;
use crate::ids::Time;
use crate::schedule::{End, Schedule, Start, Step};
use crate::span::Span;

impl Nemesis {
    /// Returns a TOML schedule that replays the faults injected so far.
    ///
    /// Random choices are replaced by their results. However, a replay on real processes may elect a
    /// different leader, so some steps aren't fixed:
    /// - A fault that targeted the leader still targets `leader`, with the original nodes in a comment.
    /// - A fault of the same kind that overlapped it keeps its selector too, such as `minority`.
    /// - A step that started or ended on an event still waits for that event.
    ///
    /// Times use the run's clock, on which the schedule started at `begins`.
    pub fn replay(&self, begins: Time) -> String {
        let mut steps = Vec::new();
        let mut comments = Vec::new();
        for done in &self.applied {
            if let Some(step) = self.request_step_to_repeat(done) {
                steps.push(step);
                comments.push(None);
                continue;
            }
            let hits_previous = self.steps[done.step].step.hits_previous && done.aim.exact_fault().is_none();
            let keeps_aim = done.aim.follows_leader() || done.overlaps_leader_fault || hits_previous;
            let aim = if keeps_aim { done.aim.clone() } else { Aim::Exactly(done.fault.clone()) };
            let (since, moment) = done.waited.clone().unzip();
            let mut step = Step::once(Start::At(since.unwrap_or(done.at)), End::Until(done.until), aim);
            let Step { start, end, start_cue, heal_cue, favorite, .. } = self.steps[done.step].step;
            if step.aim.follows_leader() {
                step.favorite = favorite;
            }
            if start_cue.is_some() || heal_cue.is_some() {
                let start = if start_cue.is_some() { start } else { step.start };
                step = Step { start, end, start_cue, heal_cue, ..step };
            }
            // If the step waited for an event that never occurred, the replay doesn't wait for it. Add the
            // time spent waiting to the delay, so that the fault doesn't begin earlier.
            if let Some(cue) = &mut step.start_cue {
                let millis = u64::try_from(done.missed_moment_wait.as_millis()).unwrap_or(u64::MAX);
                cue.delay = Span(cue.delay.0.saturating_add(Span::millis(millis).0));
            }
            steps.push(Step { moment, hits_previous, ..step });
            comments.push(keeps_aim.then(|| done.fault.to_string()));
        }
        Schedule::from(steps).into_toml(begins, &comments, None)
    }

    /// Returns the fault and target to record for a replay. A recorded schedule names no roles, so a selector
    /// such as `leader` is only kept for the default role. Other roles get exact nodes.
    pub(super) fn aim_to_repeat(&self, step: &Step, fault: &Fault) -> Aim {
        let role = self.roles.role_for(step.aim.kind(), step.scope.as_ref());
        let definition = self.roles.definition(step.aim.name());
        let is_usual =
            *role == *self.roles.default_role() && definition.is_none_or(|fault| fault.role == role.name());
        if is_usual && role.has_leader() {
            step.aim.clone().with_command(fault.command())
        } else {
            Aim::Exactly(fault.clone())
        }
    }
}
