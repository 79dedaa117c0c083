//! Plays the schedule steps whose fault is triggered by a request between two nodes.
//!
//! `Nemesis::next_turn` never starts such a step. It stays due until [`RequestTraps`](crate::RequestTraps)
//! intercepts a matching request, and then affects only the node that sent the request.

use std::time::Duration;

use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::{BegunStep, Due, DueEnd, Nemesis, Planned, Seen};
use crate::traps::Origin;
use crate::{
    Aim, End, Fault, Moment, NodeFault, Nodes, RequestFault, RequestHit, Span, Start, Step, Time, Wait,
};

impl Nemesis {
    /// Starts the fault for an intercepted request, and returns it for the caller to inject.
    /// [`Nemesis::next_turn`] later returns its heal.
    ///
    /// Returns `None` if the step has expired, or if another fault has already stopped the node to be killed.
    pub fn begin_at_request(&mut self, hit: &RequestHit, now: Time, seen: &Seen) -> Option<Fault> {
        let nodes = Nodes::from([hit.link.from]);
        let fault = match hit.fault {
            RequestFault::Kill => Fault::Kill { nodes },
            kind => Fault::Request { kind, nodes, hit: Some(hit.id) },
        };
        self.expire_request_steps(now, seen);
        if now >= self.horizon || fault.claims().iter().any(|claim| self.claimed.contains_key(claim)) {
            return None;
        }

        let index = match &hit.origin {
            Origin::Step(index) => *index,
            Origin::Planner { pattern, lasting } => self.add_due_step(hit, pattern, *lasting, now)?,
        };
        let turn = self.due.iter().position(|due| due.index == index)?;
        let step = &self.steps[index].step;
        let until = match self.due[turn].end {
            DueEnd::Until(until) => until,
            DueEnd::Lasting(lasting) => now.after(lasting).min(self.horizon),
        };
        let applied = BegunStep {
            at: now,
            until,
            fault: fault.clone(),
            step: index,
            reaction: None,
            // Record all of the step's nodes, because a different node may send the request in a replay.
            aim: Aim::Exactly(step.example_fault(&self.roles)?),
            waited: Some((self.due[turn].since, step.moment.clone()?)),
            missed_moment_wait: Duration::ZERO,
            overlaps_leader_fault: false,
        };
        self.activate(applied);
        self.settle(turn, seen);
        Some(fault)
    }

    /// Returns the request steps that have never injected their fault, with their positions in the schedule.
    pub fn missed_request_steps(&self) -> impl Iterator<Item = (usize, &Step)> {
        let steps = self.steps.iter().map(|planned| &planned.step).enumerate();
        steps.filter(|(index, _)| {
            self.is_request_step(*index) && self.applied.iter().all(|done| done.step != *index)
        })
    }

    pub(crate) fn due_request_steps(&self) -> impl Iterator<Item = (usize, &Step)> {
        let due = self.due.iter().filter(|due| self.is_request_step(due.index));
        due.map(|due| (due.index, &self.steps[due.index].step))
    }

    /// True if a fault is active that no request has triggered.
    pub(crate) fn has_timed_fault(&self) -> bool {
        self.active.iter().any(|begun| !self.is_request_step(self.applied[*begun].step))
    }

    pub(super) fn is_request_step(&self, index: usize) -> bool {
        self.steps[index].step.request_fault().is_some()
    }

    pub(super) fn expire_request_steps(&mut self, now: Time, seen: &Seen) {
        for turn in (0..self.due.len()).rev() {
            let Due { index, deadline, .. } = self.due[turn];
            if self.is_request_step(index) && now >= deadline.min(self.horizon) {
                self.settle(turn, seen);
            }
        }
    }

    /// Returns the step that replays `done`, or `None` if no request triggered that fault. The step has a
    /// duration instead of an end time, because the request may come later in a replay.
    pub(super) fn request_step_to_repeat(&self, done: &BegunStep) -> Option<Step> {
        let step = &self.steps[done.step].step;
        step.request_fault()?;
        let (since, moment) = done.waited.clone()?;
        let end = match step.end {
            End::Lasting(Wait::Exactly(_)) => step.end,
            _ => End::Lasting(Wait::Exactly(Span(done.until.0 - done.at.0))),
        };
        Some(Step {
            moment: Some(moment),
            sever: step.sever,
            ..Step::once(Start::At(since), end, done.aim.clone())
        })
    }

    /// Adds a due step for a fault that `--nemesis requests` chose during the run, so that it is healed and
    /// recorded like a scheduled fault. Returns the step's index.
    fn add_due_step(&mut self, hit: &RequestHit, pattern: &str, lasting: Span, now: Time) -> Option<usize> {
        let nodes = self.roles.get(&hit.from)?.nodes().clone();
        let aim = Aim::Exactly(NodeFault::Request(hit.fault).on(nodes));
        let mut step = Step::once(Start::At(now), End::Lasting(Wait::Exactly(lasting)), aim);
        step.sever = hit.sever;
        step.moment = Some(Moment {
            activity: hit.fault.activity(),
            pattern: pattern.to_owned(),
            nth: 1,
            node: None,
            peer: Some(hit.to.clone()),
            is_empty: hit.is_at_empty(),
            max_wait: None,
        });
        let index = self.steps.len();
        self.steps.push(Planned {
            step,
            rng: ChaCha8Rng::seed_from_u64(self.seed),
            started: false,
            settled: None,
        });
        self.make_due(index, now, now);
        Some(index)
    }
}
