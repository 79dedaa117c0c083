//! A case in the form in which the reducer makes it smaller.

use std::time::Duration;

use nemesis::{AnySchedule, AnyStep, End, Roles, Start, Time, Trigger};
use runner::ScriptedOp;

use crate::case::Case;

/// The longest time without a fault that a reduced schedule keeps.
pub(super) const MAX_GAP: Duration = Duration::from_secs(1);
pub(super) const SCHEDULE: &str = "schedule.toml";

/// A case whose faults are a list of steps.
#[derive(Clone)]
pub(super) struct Candidate {
    /// Everything but the faults and the time limit. The reducer changes only its generated flags and its operations.
    pub(super) base: Case,
    pub(super) steps: Vec<AnyStep>,
    /// The roles that give the node numbers in `steps` their meaning, even after the cluster was made smaller.
    pub(super) roles: Roles,
    pub(super) time_limit: Duration,
}

impl Candidate {
    /// Returns the case to run.
    pub(super) fn to_case(&self) -> Case {
        let mut case = self.base.clone();
        case.generated.common.time_limit = Some(self.time_limit.as_secs_f64());
        if !self.steps.is_empty() {
            case.schedule = Some(AnySchedule::from(self.steps.clone()).to_toml_by_role(&self.roles));
        }
        case
    }

    pub(super) fn set_ops(&mut self, ops: &[ScriptedOp]) {
        self.base.ops = Some(ops.to_vec());
        let op_times = ops.iter().map(|op| Duration::from_nanos(op.time));
        let fault_ends = self.steps.iter().filter_map(|step| match step.end {
            End::Until(until) => Some(until.since(Time::default())),
            End::Lasting(_) => None,
        });
        self.time_limit = op_times.chain(fault_ends).max().unwrap_or_default() + MAX_GAP;
    }

    /// Keeps these steps, with their times.
    pub(super) fn replace_steps(&mut self, steps: &[AnyStep]) {
        self.steps = steps.to_vec();
        // The first step has no previous one to refer to.
        if let Some(first) = self.steps.first_mut() {
            first.hits_previous = false;
            if let Some(cue) = &mut first.start_cue
                && cue.trigger != Trigger::Recovered
            {
                cue.trigger = Trigger::Serving;
            }
        }
    }

    /// Keeps these steps. If they go by the clock, it closes the gaps between them, and ends the run after them.
    pub(super) fn set_steps(&mut self, steps: &[AnyStep]) {
        self.replace_steps(steps);
        let time_of = |step: &AnyStep| if let Start::At(at) = step.start { Some(at) } else { None };
        if steps.iter().any(|step| time_of(step).is_none()) {
            return;
        }
        self.steps.sort_by_key(time_of);
        let mut healed = Time::default();
        let mut shift = 0;
        for step in &mut self.steps {
            let (Start::At(at), End::Until(until)) = (&mut step.start, &mut step.end) else { return };
            shift += (at.0 - shift).saturating_sub(healed.after(MAX_GAP).0);
            at.0 -= shift;
            until.0 -= shift;
            healed = healed.max(*until);
        }
        if !self.steps.is_empty() {
            self.time_limit = healed.after(MAX_GAP).since(Time::default());
        }
    }
}

#[cfg(test)]
mod tests {
    use nemesis::{Aim, Kind};

    use super::*;

    #[test]
    fn gaps_are_closed_and_overlaps_stay() {
        let step = |at, until| {
            AnyStep::once(
                Start::At(Time::seconds(at)),
                End::Until(Time::seconds(until)),
                Aim::telling(Kind::Kill),
            )
        };
        let mut case = Candidate {
            base: Case::default(),
            steps: Vec::new(),
            roles: Roles::single(nemesis::cluster(3)),
            time_limit: Duration::ZERO,
        };
        case.set_steps(&[step(12, 13), step(10, 15), step(30, 32)]);
        assert_eq!(case.steps, [step(1, 6), step(3, 4), step(7, 9)]);
        assert_eq!(case.time_limit, Duration::from_secs(10));
    }
}
