//! Adds steps that crash a node while it replays its log, repairs its files, catches up or runs maintenance.
//!
//! These steps work on a single node and without knowing the leader, so any chain with `kill` or `power`
//! faults can get them by default. They only use the fault kinds that the user requested for the node's role.

use std::time::Duration;

use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng, RngExt as _};

use super::recoveries::builds_on_previous;
use super::{lasting, lasting_for, pick};
use crate::aim::random::magnitude;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge, NodeFault, Sever};
use crate::ids::Nodes;
use crate::request::Faults;
use crate::roles::{Role, Roles};
use crate::schedule::cue::{StartCue, Trigger};
use crate::schedule::moment::{Activity, Moment};
use crate::schedule::{Start, Step};
use crate::span::Span;

/// The time that a recovery is assumed to take, unless a longer one was measured.
const MIN_RECOVERY: Duration = Duration::from_secs(1);
/// The maximum number of extra crashes while one node catches up. The node is crashed at each kind of rare
/// file operation, and some systems have many kinds.
const MAX_REPEATED_CRASHES: u32 = 15;

pub(super) struct Patterns<'a> {
    pub(super) faults: &'a Faults,
    pub(super) roles: &'a Roles,
}

impl Patterns<'_> {
    /// After randomly chosen steps, inserts a step that crashes the affected nodes during their recovery or
    /// maintenance.
    pub(super) fn add_crashes(&self, steps: Vec<Step>, rng: &mut impl Rng) -> Vec<Step> {
        let percent = pick(rng, &[25, 50, 75]);
        let mut extended = Vec::new();
        let mut steps = steps.into_iter().peekable();
        while let Some(step) = steps.next() {
            let is_in_pattern = step.hits_previous
                || steps.peek().is_some_and(|next| next.hits_previous || builds_on_previous(next));
            let adds_crash = !is_in_pattern
                && rng.random_ratio(if step.aim.kind() == Kind::Maintenance { 75 } else { percent }, 100);
            let crash = if adds_crash { self.crash_after(&step, rng) } else { None };
            extended.push(step);
            extended.extend(crash);
        }
        extended
    }

    fn crash_after(&self, step: &Step, rng: &mut impl Rng) -> Option<Step> {
        let role = self.roles.role_for(step.aim.kind(), step.scope.as_ref());
        if step.aim.kind() == Kind::Maintenance {
            let aim = Aim::NodeFault { who: Who::One, node_fault: self.crashes(&role).choose(rng)?.clone() };
            let crash = self.interruption(aim, Trigger::PreviousBegan, rng);
            return Some(Step { hits_previous: true, scope: step.scope.clone(), ..crash });
        }
        if self.faults.style.omits_recovery_crashes {
            return None;
        }
        let who = match &step.aim {
            Aim::NodeFault { node_fault, .. } if !node_fault.kind().only_stops_nodes() => return None,
            Aim::NodeFault { who: Who::All, .. } => Who::All,
            Aim::NodeFault { who, .. }
                if matches!(who, Who::Leader | Who::One) || role.nodes().len() == 1 =>
            {
                Who::One
            }
            // With `steers_elections`, `recoveries::test_recoveries` adds the crashes after partitions
            // instead.
            Aim::Partition { shape: Shape::IsolateLeader | Shape::One, .. }
                if !self.faults.style.steers_elections =>
            {
                Who::One
            }
            _ => return None,
        };
        let hits_previous = who == Who::One;
        let node_fault = self.crashes(&role).choose(rng)?.clone();
        let crash = self.interruption(Aim::NodeFault { who, node_fault }, Trigger::PreviousHealed, rng);
        Some(Step { hits_previous, scope: step.scope.clone(), ..crash })
    }

    /// Returns a step that crashes a node during the recovery or maintenance that starts at `trigger`. The
    /// crash is timed by a file operation, a line of output or a delay.
    fn interruption(&self, aim: Aim, trigger: Trigger, rng: &mut impl Rng) -> Step {
        // File operations are only guaranteed to be observable if the run includes `power` faults.
        let sees_files = self.faults.generates(Kind::Power);
        let moment = if sees_files && rng.random_ratio(2, 3) {
            Moment::random_rare(rng)
        } else if rng.random() {
            // Crash at a line of output, which tracks the node's progress even on a busy machine. Prefer the
            // first line, because some programs print only one.
            let nth = if rng.random() { 1 } else { magnitude(2, 32, rng) };
            Moment { nth, ..Moment::random_line(rng) }
        } else {
            let longest = u64::try_from(self.recovery().as_millis()).unwrap_or(u64::MAX);
            // Mix mostly short delays with uniform ones. A short delay suits a fast node, but would kill a
            // slow node before it opens a file.
            let delay =
                if rng.random() { magnitude(10, longest, rng) } else { rng.random_range(10..=longest) };
            return brief_step(aim, trigger, delay, rng);
        };
        let moment = Moment { max_wait: Some(2 * self.recovery()), ..moment };
        Step { moment: Some(moment), ..brief_step(aim, trigger, 0, rng) }
    }

    /// Inserts steps that keep one node down or isolated while the others restart, and may then crash it
    /// while it catches up.
    ///
    /// If all nodes go down together, this is a staggered restart. If the others first run for a few seconds,
    /// they may discard log entries that the absent node needs, which forces it to install a snapshot.
    pub(super) fn add_absence(&self, steps: &mut Vec<Step>, rng: &mut impl Rng) {
        // Insert the new steps before a step that waits for a healthy cluster. They take over its start
        // condition, and that step then waits until they are healed.
        let cues = steps.iter().enumerate().filter_map(|(index, step)| Some((index, step.start_cue?)));
        let calm = cues.filter(|(_, cue)| matches!(cue.trigger, Trigger::Serving | Trigger::Recovered));
        if let Some((index, cue)) = calm.choose(rng)
            && let Some(absence) = self.absence(cue, rng)
        {
            steps.splice(index..index, absence);
        }
    }

    fn absence(&self, cue: StartCue, rng: &mut impl Rng) -> Option<Vec<Step>> {
        let is_suitable = |role: &&Role| role.nodes().len() > 1 && !self.crashes(role).is_empty();
        let role = self.roles.as_slice().iter().filter(is_suitable).choose(rng)?;
        let node_fault = self.crashes(role).choose(rng)?.clone();
        let node = *role.nodes().iter().choose(rng)?;
        let absent = Nodes::from([node]);
        let lag = if rng.random_ratio(1, 3) { 0 } else { magnitude(1_500, 6_000, rng) };
        let head_start = self.recovery() + Duration::from_millis(magnitude(500, 2_000, rng));

        let is_cut_off = lag > 0 && self.faults.may_hit_role(Kind::Partition, role, self.roles);
        let fault = if is_cut_off {
            Fault::Partition { grudge: Grudge::apart(node, role.nodes()), sever: Sever::Cut }
        } else {
            node_fault.on(absent.clone())
        };
        let end = lasting_for(Duration::from_millis(lag) + head_start);
        let leave = Step {
            start_cue: Some(cue),
            keeps_target: true,
            ..Step::once(Start::After(0), end, Aim::Exactly(fault))
        };
        let others = Aim::Exactly(node_fault.on(role.nodes() - &absent));
        let mut steps = vec![leave, brief_step(others, Trigger::PreviousBegan, lag, rng)];

        // It takes seconds to make a node fall behind, so crash it repeatedly during the same catch-up. Each
        // crash waits for a kind of rare file operation that hasn't been hit yet, so the node gets further
        // each time.
        let max_wait = Some(head_start + 2 * self.recovery());
        if lag > 0 && self.crashes(role).contains(&NodeFault::Power) {
            let moment = Some(Moment { nth: 1, max_wait, ..Moment::random_rare(rng) });
            let crash =
                brief_step(Aim::Exactly(NodeFault::Power.on(absent)), Trigger::PreviousHealed, 0, rng);
            steps.push(Step { moment, repeats_at_moment: MAX_REPEATED_CRASHES, ..crash });
            return Some(steps);
        }

        // The absent node is still away when this crash step starts, so add the step only if it waits for an
        // event in that node. An isolated node keeps printing output, so in that case only a rare file
        // operation shows that it has returned.
        let mut crash = self.interruption(Aim::Exactly(node_fault.on(absent)), Trigger::PreviousHealed, rng);
        if let Some(moment) = &mut crash.moment
            && (!is_cut_off || moment.activity == Activity::Rare)
        {
            moment.max_wait = max_wait;
            steps.push(crash);
        }
        Some(steps)
    }

    fn crashes(&self, role: &Role) -> Vec<NodeFault> {
        let mut crashes = vec![NodeFault::Power, NodeFault::Kill];
        crashes.retain(|node_fault| self.faults.may_hit_role(node_fault.kind(), role, self.roles));
        crashes
    }

    fn recovery(&self) -> Duration {
        self.faults.style.recovery.unwrap_or_default().max(MIN_RECOVERY)
    }
}

fn brief_step(aim: Aim, trigger: Trigger, delay_millis: u64, rng: &mut impl Rng) -> Step {
    Step {
        start_cue: Some(StartCue { trigger, delay: Span::millis(delay_millis) }),
        keeps_target: true,
        ..Step::once(Start::After(0), lasting(magnitude(20, 200, rng)), aim)
    }
}
