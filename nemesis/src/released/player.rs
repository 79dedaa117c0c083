//! The methods of [`Nemesis`] that use the exhaustive types from earlier releases. They are sufficient for a
//! cluster with one role.

use std::fmt;

use super::targets::Targets;
use super::{released_aim, released_fault, released_step};
use crate::aim::Aim;
use crate::aim::shape::Impossible;
use crate::fault::Fault;
use crate::fault::kind::Kind;
use crate::ids::{Nodes, Time};
use crate::roles::Roles;
use crate::schedule::any::AnySchedule;
use crate::schedule::player::{Nemesis, Obstacle, Seen};
use crate::schedule::turn::Turn;
use crate::schedule::{AppliedFault, Schedule, Step};

/// The next action for the caller to take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Inject this fault.
    Inject(Fault),
    /// Heal this fault, which was injected before.
    Heal(Fault),
    /// Report that this fault was skipped, and why.
    Skip(Aim, GivenUp),
    /// Wait until this time.
    Wait(Time),
    /// The schedule has finished.
    Done,
}

/// Why a fault was skipped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GivenUp {
    /// The fault's targets couldn't be chosen, for example because no leader was known or the cluster is too
    /// small.
    Impossible(Impossible),
    /// This other fault was still active on the same node or link.
    Clash(Fault),
    /// The fault's end time passed before it could start.
    Late,
    /// The fault's start deadline passed while the caller was still [delaying it](Nemesis::next_if) to let
    /// the cluster recover.
    NotRecovered,
}

impl fmt::Display for GivenUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let obstacle = match self.clone() {
            GivenUp::Impossible(why) => Obstacle::Impossible(why),
            GivenUp::Clash(other) => Obstacle::Clash(other.into()),
            GivenUp::Late => Obstacle::Late,
            GivenUp::NotRecovered => Obstacle::NotRecovered,
        };
        obstacle.fmt(f)
    }
}

/// A copy of the nemesis's steps and applied faults, converted to the old API's types. It exists because the
/// old methods return references.
#[derive(Clone, Debug)]
pub(crate) struct View {
    steps: Vec<Step>,
    applied: Vec<AppliedFault>,
}

impl Nemesis {
    /// Prepares to play this schedule on these nodes, in a run that ends at `limit`. The seed determines all
    /// random choices.
    pub fn new(schedule: Schedule, nodes: Nodes, seed: u64, limit: Time) -> Nemesis {
        Nemesis::playing(schedule.into(), Roles::single(nodes), seed, limit)
    }

    /// Returns the next action. The caller executes it and then calls this method again.
    pub fn next(&mut self, now: Time, seen: &Seen) -> Action {
        self.next_if(now, seen, &mut |_| true)
    }

    /// Like [`next`](Nemesis::next), but delays a fault while `may_begin` returns false for it.
    pub fn next_if(&mut self, now: Time, seen: &Seen, may_begin: &mut dyn FnMut(&Fault) -> bool) -> Action {
        match self.decide(now, seen, &mut |fault| may_begin(&released_fault(fault.clone()))) {
            Turn::Inject(fault) => Action::Inject(released_fault(fault)),
            Turn::Heal(fault) => Action::Heal(released_fault(fault)),
            Turn::Skip(aim, _) => {
                let why = match self.latest().expect("a step was skipped").1.clone() {
                    Obstacle::Impossible(why) => GivenUp::Impossible(why),
                    Obstacle::Clash(other) => GivenUp::Clash(released_fault(other)),
                    Obstacle::Late => GivenUp::Late,
                    Obstacle::NotRecovered => GivenUp::NotRecovered,
                };
                Action::Skip(released_aim(aim), why)
            }
            Turn::Wait(until) => Action::Wait(until),
            Turn::Done => Action::Done,
        }
    }

    /// Ends the schedule, and returns the faults that must still be healed.
    pub fn stop(&mut self, now: Time) -> Vec<Fault> {
        self.finish(now).into_iter().map(released_fault).collect()
    }

    /// Steps that have neither begun nor been skipped.
    pub fn waiting(&self) -> impl Iterator<Item = &Step> {
        self.waiting_with_names().map(|(step, _)| step)
    }

    /// All faults injected so far, in order.
    pub fn applied(&self) -> &[AppliedFault] {
        &self.view().applied
    }

    /// The faults that are not healed yet.
    pub fn active(&self) -> impl Iterator<Item = &Fault> {
        self.active.iter().map(|index| &self.applied()[*index].fault)
    }

    /// Returns a schedule that exactly repeats the faults injected so far.
    pub fn record(&self) -> Schedule {
        self.applied().iter().cloned().collect()
    }

    fn view(&self) -> &View {
        self.view.get_or_init(|| {
            let applied = self.applied.iter().map(|done| AppliedFault {
                at: done.at,
                until: done.until,
                fault: released_fault(done.fault.clone()),
            });
            let steps = self.steps.iter().map(|planned| released_step(&planned.step));
            View { steps: steps.collect(), applied: applied.collect() }
        })
    }
}

#[doc(hidden)]
impl Nemesis {
    pub fn with_roles(
        schedule: Schedule,
        roles: Roles,
        targets: &Targets,
        seed: u64,
        limit: Time,
    ) -> Nemesis {
        // Targets also apply to random steps, so generate those steps first.
        let Schedule { mut steps, random, until } = schedule;
        let horizon = until.map_or(limit, |until| until.min(limit));
        let nodes = roles.default_role().nodes().len();
        steps.extend(random.into_iter().flat_map(|random| random.draw(seed, nodes, horizon)));
        let schedule = AnySchedule { steps: targets.open_steps(steps), random: None, until };
        Nemesis::playing(schedule, roles, seed, limit)
    }

    pub fn kind_of_step(&self, step: usize) -> Kind {
        released_aim(self.aim_of_step(step)).kind()
    }

    pub fn own_fault_of_step(&self, step: usize) -> Option<&str> {
        let aim = &self.steps[step].step.aim;
        aim.kind().is_none().then(|| aim.name())
    }

    pub fn own_fault(&self) -> Option<&str> {
        self.own_fault_of_step(self.latest()?.0)
    }

    pub fn waiting_with_names(&self) -> impl Iterator<Item = (&Step, Option<&str>)> {
        self.waiting_steps().map(|index| (&self.view().steps[index], self.own_fault_of_step(index)))
    }

    pub fn deeds(&self) -> &[AppliedFault] {
        self.applied()
    }
}
