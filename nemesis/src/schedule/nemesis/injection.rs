//! Turns a due step into an active fault on specific nodes, unless the step has to wait or be skipped.

use std::time::Duration;

use itertools::Itertools as _;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::{BegunStep, DueEnd, Nemesis, Obstacle, Seen, State, Turn, Watch};
use crate::aim::Aim;
use crate::aim::shape::Impossible;
use crate::fault::Fault;
use crate::fault::kind::Kind;
use crate::ids::Time;
use crate::schedule::Step;
use crate::schedule::cue::AwaitedReaction;
use crate::schedule::steering::{Favorite, steer};

/// The number of attempts to pick random nodes that no other fault has claimed, before the step has to wait.
const RESOLVE_ATTEMPTS: usize = 8;

impl Nemesis {
    /// Starts the step at position `turn` of the `due` queue if possible. Skips the step if its deadline has
    /// passed or it can never start. Returns `None` if it has to keep waiting.
    pub(super) fn try_begin(
        &mut self,
        turn: usize,
        now: Time,
        seen: &Seen,
        may_begin: &mut dyn FnMut(&Fault) -> bool,
    ) -> Option<Turn> {
        let due = &self.due[turn];
        let until = match due.end {
            DueEnd::Until(until) => until,
            DueEnd::Lasting(lasting) => now.after(lasting).min(self.horizon),
        };
        if now >= due.deadline.min(until) {
            return Some(self.skip(turn, seen));
        }
        let state = State { begun: self.applied.len(), lasting: self.active.len(), leader: seen.leader };
        if due.failed_in == Some(state) {
            return None;
        }
        let why = match self.resolve(&self.steps[due.index].step, seen) {
            Ok(fault) if !may_begin(&fault) => Obstacle::NotRecovered,
            Ok(fault) if self.waits_for_moment(turn, now, &fault) => return None,
            Ok(fault) => {
                self.begin(turn, now, until, fault.clone(), seen);
                self.settle(turn, seen);
                self.repeat_if_moment_came();
                return Some(Turn::Inject(fault));
            }
            Err(why) => why,
        };

        // Keep waiting, unless the obstacle is permanent.
        let due = &mut self.due[turn];
        let is_hopeless = matches!(why, Obstacle::Impossible(why) if why != Impossible::NoLeader);
        let has_recovered = why != Obstacle::NotRecovered;
        if !has_recovered && !due.is_extended && matches!(due.end, DueEnd::Lasting(_)) {
            due.deadline = due.deadline.max(now.after(self.recovery_wait));
            due.is_extended = true;
        }
        due.why = why;
        due.failed_in = has_recovered.then_some(state);
        due.watch = None;
        is_hopeless.then(|| self.skip(turn, seen))
    }

    /// Requeues the latest fault's step if the event that it waited for occurred and it has repetitions left.
    /// Clearing `settled` keeps the next step waiting.
    fn repeat_if_moment_came(&mut self) {
        let Some(latest) = self.applied.last() else { return };
        let planned = &mut self.steps[latest.step];
        if latest.waited.is_some() && planned.step.repeats_at_moment > 0 {
            planned.step.repeats_at_moment -= 1;
            planned.settled = None;
            self.watched.push(latest.step);
        }
    }

    /// Records `fault` as active, for the step at position `turn` of the `due` queue.
    fn begin(&mut self, turn: usize, at: Time, until: Time, fault: Fault, seen: &Seen) {
        let due = &self.due[turn];
        let step = &self.steps[due.index].step;
        let waited = due.watch.as_ref().and_then(|watch| Some((watch.since, watch.come.clone()?)));
        let has_missed_moment = step.moment.is_some() && waited.is_none();
        let missed_moment_wait = if has_missed_moment { at.since(due.since) } else { Duration::ZERO };
        let aim = self.aim_to_repeat(step, &fault);
        let reaction = step.heal_cue.map(|cue| AwaitedReaction::new(cue, seen.leader_changes));

        // Remember which node this fault hits, so that the next step can target it. A partition with a
        // `favorite` also cuts links between followers, but its victim is the leader.
        self.latest_victim = if step.favorite.is_some() {
            seen.leader
        } else if fault.kind() == Kind::Maintenance {
            fault.nodes().into_iter().exactly_one().ok()
        } else {
            fault.victim()
        };

        let mut overlaps_leader_fault = false;
        for index in &self.active {
            let other = &mut self.applied[*index];
            if other.fault.name() == fault.name() {
                other.overlaps_leader_fault |= aim.follows_leader();
                overlaps_leader_fault |= other.aim.follows_leader();
            }
        }

        let step = due.index;
        self.activate(BegunStep {
            at,
            until,
            fault,
            step,
            reaction,
            aim,
            waited,
            missed_moment_wait,
            overlaps_leader_fault,
        });
    }

    pub(super) fn activate(&mut self, applied: BegunStep) {
        let index = self.applied.len();
        self.active.push(index);
        self.claimed.extend(applied.fault.claims().into_iter().map(|claim| (claim, index)));
        self.applied.push(applied);
    }

    /// True if a step that is otherwise ready must keep waiting for its [`Moment`], an event inside a node.
    /// The wait restarts if the nodes to watch have changed.
    pub(super) fn waits_for_moment(&mut self, turn: usize, now: Time, fault: &Fault) -> bool {
        let due = &mut self.due[turn];
        let Some(moment) = &self.steps[due.index].step.moment else { return false };
        let nodes = moment.node.map_or_else(|| fault.nodes(), |node| [node].into());
        due.watch.take_if(|watch| watch.nodes != nodes);
        let watch = due.watch.get_or_insert(Watch { nodes, since: now, come: None });
        due.why = Obstacle::Late;
        due.failed_in = None;
        watch.come.is_none() && moment.max_wait.is_none_or(|wait| now < watch.since.after(wait))
    }

    /// Chooses specific nodes or links for a step's fault, avoiding those that active faults have claimed.
    pub(super) fn resolve(&self, step: &Step, seen: &Seen) -> Result<Fault, Obstacle> {
        let Step { aim, scope, favorite, .. } = step;
        let role = self.roles.role_for(aim.kind(), scope.as_ref());
        let is_default = *role == *self.roles.default_role();
        let mut leader = if is_default { seen.leader } else { self.leaders.get(role.name()).copied() };
        // Treat a role's only node as its leader. It isn't reported as the leader during startup, and the
        // step may be waiting for an event in that phase.
        if step.moment.is_some() && role.nodes().len() == 1 {
            leader = role.nodes().first().copied();
        }
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        rng.set_stream(self.applied.len() as u64 + 1); // stream 0 may have drawn the schedule
        let mut clash = None;
        for _ in 0..RESOLVE_ATTEMPTS {
            let mut fault =
                self.roles.resolve(aim, scope.as_ref(), leader, &mut rng).map_err(Obstacle::Impossible)?;
            if let Some(favorite) = favorite {
                let node = if *favorite == Favorite::Previous { self.latest_victim } else { None };
                fault = steer(&fault, node, &mut rng).unwrap_or(fault);
            }
            if step.hits_previous
                && let Aim::NodeFault { node_fault, .. } = aim
                && let Some(node) = self.latest_victim.filter(|node| role.nodes().contains(node))
            {
                fault = node_fault.on([node].into());
            }
            self.roles.choose_command(&mut fault, self.applied.iter().map(|done| &done.fault), &mut rng);
            match fault.claims().iter().find_map(|claim| self.claimed.get(claim)) {
                None => return Ok(fault),
                Some(other) => clash = Some(self.applied[*other].fault.clone()),
            }
        }
        Err(clash.map_or(Obstacle::Late, Obstacle::Clash))
    }
}
