//! The player for a run that may have faults of users. It converts each [stand-in](STAND_IN) into the fault with its name.

use super::{Action, GivenUp, Nemesis, Seen};
use crate::fault::Fault;
use crate::ids::Time;
use crate::released::STAND_IN;
use crate::schedule::Start;
use crate::schedule::turn::{Aimed, AnyAim, AnyFault, Resolved, Turn};

impl Nemesis {
    /// What to do now. The caller does it, and calls again. A built-in fault waits as long as `may_begin` refuses it.
    pub fn next_turn(&mut self, now: Time, seen: &Seen, may_begin: &mut dyn FnMut(&Fault) -> bool) -> Turn {
        let has_own_faults = self.roles.own_faults().next().is_some();
        let mut may_begin = |fault: &Fault| (has_own_faults && fault.kind() == STAND_IN) || may_begin(fault);
        match self.next_if(now, seen, &mut may_begin) {
            Action::Inject(fault) => Turn::Inject(self.named(fault)),
            Action::Heal(fault) => Turn::Heal(self.named(fault)),
            Action::Skip(_, why) => {
                let step = self.latest.expect("a step was skipped");
                Turn::Skip(self.aim_of_step(step), self.explain(&why))
            }
            Action::Wait(until) => Turn::Wait(until),
            Action::Done => Turn::Done,
        }
    }

    /// Ends the schedule, and returns the faults that must still be healed.
    pub fn finish(&mut self, now: Time) -> Vec<AnyFault> {
        let active = self.stop(now);
        active.into_iter().map(|fault| self.named(fault)).collect()
    }

    /// The start and the fault of each step that has neither begun nor been skipped.
    pub fn waiting_aims(&self) -> impl Iterator<Item = (Start, AnyAim)> {
        self.waiting_steps().map(|step| (self.steps[step].step.start, self.aim_of_step(step)))
    }

    /// The fault of a step with an [awaited moment](Nemesis::awaited_moments).
    pub fn aim_of_step(&self, step: usize) -> AnyAim {
        let planned = &self.steps[step];
        AnyAim(match planned.own_fault() {
            Some(name) => Aimed::Own { name: name.to_owned() },
            None => Aimed::BuiltIn(planned.step.aim.clone()),
        })
    }

    /// Equal faults clash, so the last one that has begun is the one that is meant.
    fn named(&self, fault: Fault) -> AnyFault {
        let index = self.applied.iter().rposition(|applied| applied.fault == fault);
        AnyFault(match index.and_then(|index| self.own.get(&index)) {
            Some(name) => Resolved::Own { name: name.clone(), nodes: fault.nodes() },
            None => Resolved::BuiltIn(fault),
        })
    }

    fn explain(&self, why: &GivenUp) -> String {
        if let GivenUp::Clash(other) = why {
            let other = self.named(other.clone());
            if other.built_in().is_none() {
                return format!("`{other}` was active on the same node");
            }
        }
        why.to_string()
    }
}
