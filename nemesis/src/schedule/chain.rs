//! Generates a *chain*: a schedule in which faults start and end on [events](super::cue), such as a failover,
//! instead of at fixed times.
//!
//! Replication bugs need many leader changes with operations in flight, so a chain has hardly any calm
//! periods. It mostly leaves a majority running, because a cluster that is down can't return anything wrong.
//!
//! Each chain samples its own probabilities, such as how often it interrupts a recovery. If all chains used
//! the average probabilities, they would rarely do the same thing five times in a row. A [`ChainStyle`]
//! adapts the durations to the system.

mod comebacks;
mod interruptions;
mod recoveries;

use std::time::Duration;

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::chain_style::ChainStyle;
use super::cue::{HealCue, Reaction, StartCue, Trigger};
use super::moment::Moment;
use super::{End, Start};
use crate::aim::random::magnitude;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{NodeFault, Pace, Sever};
use crate::request::Faults;
use crate::roles::Roles;
use crate::schedule::{Schedule, Step};
use crate::span::{Span, Wait};

/// The probabilities, in percent, that guide the random choices of one chain of faults.
struct Probabilities {
    /// The chance that a fault targets the leader.
    leader: u32,
    /// The chance that a kill or power failure hits all nodes.
    blackout: u32,
    /// The chance that a fault starts while the previous fault is still active.
    overlap: u32,
    /// The chance that a non-overlapping fault starts right after the previous heal, without waiting for the
    /// system to recover.
    rush: u32,
}

impl Faults {
    /// Generates a *chain*: a schedule of `length` faults, each of which starts relative to the previous
    /// fault. Extra steps may be added, such as a crash during a recovery.
    ///
    /// `failover` is the maximum time that a fault waits for a new leader, or `None` if the run can't observe
    /// the leader.
    pub fn draw_chain(&self, length: u32, seed: u64, roles: &Roles, failover: Option<Duration>) -> Schedule {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let probabilities = Probabilities {
            leader: pick(rng, &[50, 70, 90]),
            blackout: pick(rng, &[10, 30, 60]),
            overlap: pick(rng, &[0, 25, 50]),
            rush: pick(rng, &[10, 40, 70]),
        };

        // Choose the faults and their targets. Use at most one bit flip, because its damage is permanent and
        // several could corrupt a majority.
        let nodes = roles.default_role().nodes().len();
        let mut pool = self.aims.clone();
        // Saved cases depend on this order, in which the generic faults come first.
        pool.sort_by_key(|aim| !aim.kind().is_generic());
        let mut steps = Vec::new();
        let mut untried = pool.clone();
        for _ in 0..length {
            // Use every kind of fault once before repeating any, so that a short chain covers as many kinds
            // as possible.
            let choices = if untried.is_empty() { &pool } else { &untried };
            let Some(aim) = choices.choose(rng).cloned() else { break };
            untried.retain(|other| *other != aim);
            pool.retain(|other| *other != aim || aim.kind() != Kind::BitFlip);
            let aim = if aim.kind().is_generic() { probabilities.aim(aim.kind(), nodes, rng) } else { aim };
            steps.push(Step::once(Start::After(0), lasting(1), aim));
        }
        // Try to end with a power failure on all nodes if there was an earlier one, because only a second
        // restart reads back what the first recovery wrote to disk. Don't replace the last step if it is the
        // only one of its kind.
        if let [earlier @ .., last] = &mut steps[..]
            && earlier.iter().any(|step| step.aim.kind() == Kind::Power)
            && earlier.iter().any(|step| step.aim.name() == last.aim.name())
        {
            last.aim = Aim::NodeFault { who: Who::All, node_fault: NodeFault::Power };
        }
        let long_step = self.style.long_fault.and_then(|_| steps.iter().position(can_last_long));
        if let Some(step) = long_step.map(|index| &mut steps[index]) {
            step.aim = Aim::telling(step.aim.kind());
        }
        self.aim(&mut steps);

        // Decide when each step begins and ends.
        let mut previous: Option<&Step> = None;
        for step in &mut steps {
            let start = match previous {
                None => {
                    StartCue { trigger: Trigger::Serving, delay: Span::millis(magnitude(200, 1_500, rng)) }
                }
                // Run maintenance only after a write has succeeded, because it needs a running node and new
                // data.
                Some(_) if step.aim.kind() == Kind::Maintenance => {
                    StartCue { trigger: Trigger::Serving, delay: Span::millis(magnitude(100, 800, rng)) }
                }
                Some(previous) => probabilities.start(previous, rng),
            };
            let follows_background = previous.is_some_and(|previous| is_background(&previous.aim));
            // Don't wait for a failover if two faults overlap, because there may be no majority to elect a
            // leader.
            let may_lack_majority = start.trigger == Trigger::PreviousBegan && !follows_background;
            let is_watched = *roles.role_for(step.aim.kind(), step.scope.as_ref()) == *roles.default_role();
            let failover_wait = if is_watched && !may_lack_majority { failover } else { None };
            set_end(step, failover_wait, self.style, rng);
            if step.aim.kind() == Kind::Kill && rng.random_ratio(1, 6) {
                step.moment = Some(Moment::random_line(rng));
            }
            step.start_cue = Some(start);
            previous = Some(step);
        }
        let can_steer = self.style.steers_elections && self.may_hit_any_node(Kind::Partition, roles);
        let mut crashes = vec![NodeFault::Power, NodeFault::Kill];
        crashes.retain(|node_fault| self.may_hit_any_node(node_fault.kind(), roles));
        // A node that returns from a fault can be helped to win the next election or be crashed again, but
        // not both. If power failures are allowed, choose the crashes three times out of four.
        let prefers_crashes = crashes.contains(&NodeFault::Power) && rng.random_ratio(3, 4);
        if can_steer
            && !prefers_crashes
            && let Some(limit) = failover
        {
            comebacks::steer_elections(&mut steps, limit, rng);
        }
        if let Some((index, duration)) = long_step.zip(self.style.long_fault) {
            steps[index].end = lasting_for(duration);
            steps[index].heal_cue = None;
        }
        if can_steer && let Some(limit) = failover {
            steps = comebacks::isolate_frozen_leaders(steps, limit, rng);
            steps = recoveries::test_recoveries(steps, &crashes, self.style, limit, rng);
        }
        let patterns = interruptions::Patterns { faults: self, roles };
        steps = patterns.add_crashes(steps, rng);
        // Sometimes add steps that keep one node down while the others restart. Skip these steps if the chain
        // is short, or if a long fault already makes a node fall behind.
        if length >= 3 && long_step.is_none() && !self.style.omits_recovery_crashes && rng.random() {
            patterns.add_absence(&mut steps, rng);
        }
        steps.into()
    }
}

fn disables_one_node(step: &Step) -> bool {
    let is_in_default_role = step.scope.is_none();
    is_in_default_role
        && match &step.aim {
            Aim::Partition { shape, .. } => matches!(shape, Shape::IsolateLeader | Shape::One),
            Aim::NodeFault { who: Who::Leader | Who::One, node_fault } => {
                node_fault.kind().only_stops_nodes()
            }
            _ => false,
        }
}

fn can_last_long(step: &Step) -> bool {
    matches!(step.aim.kind(), Kind::Partition | Kind::Kill | Kind::Pause)
}

impl Probabilities {
    fn aim(&self, kind: Kind, nodes: usize, rng: &mut impl Rng) -> Aim {
        let ends_all = matches!(kind, Kind::Kill | Kind::Power) && rng.random_ratio(self.blackout, 100);
        let is_at_leader = rng.random_ratio(self.leader, 100);
        match Aim::telling(kind) {
            Aim::NodeFault { node_fault, .. } if ends_all => Aim::NodeFault { who: Who::All, node_fault },
            Aim::Packets { .. } => Aim::random_on_connections(rng),
            Aim::Partition { shape, .. } if is_at_leader => {
                // Sometimes isolate the leader only partly. A leader that keeps a follower, or still receives
                // messages, accumulates more ops that it can't commit.
                let shape = pick(rng, &[shape, shape, shape, Shape::Majority, Shape::OneWay]);
                Aim::Partition { shape, sever: pick(rng, &[Sever::Hold, Sever::Cut]) }
            }
            telling if is_at_leader && !matches!(kind, Kind::Clock | Kind::SlowDisk) => telling,
            _ => Aim::random(kind, nodes, rng),
        }
    }

    fn start(&self, previous: &Step, rng: &mut impl Rng) -> StartCue {
        let overlaps = is_background(&previous.aim) || rng.random_ratio(self.overlap, 100);
        let (trigger, longest_delay) = if overlaps && previous.heal_cue.is_some() && rng.random_ratio(3, 4) {
            (Trigger::PreviousReacted, 40)
        } else if overlaps {
            (Trigger::PreviousBegan, 500)
        } else if rng.random_ratio(self.rush, 100) {
            (Trigger::PreviousHealed, 200)
        } else {
            (Trigger::Serving, 800)
        };
        StartCue { trigger, delay: Span::millis(magnitude(longest_delay / 40, longest_delay, rng)) }
    }
}

/// Sets when a step's fault is healed. A fault that disables the leader usually lasts until there is a new
/// leader, with `failover` as the timeout. Other faults get a random duration.
fn set_end(step: &mut Step, failover: Option<Duration>, style: ChainStyle, rng: &mut impl Rng) {
    if step.aim.kind() == Kind::Maintenance {
        step.end = lasting(magnitude(300, 1_500, rng));
        return;
    }
    let is_background = is_background(&step.aim);
    let is_replacement = step.aim.kind() == Kind::Membership;
    let is_blackout = step.aim.kind().is_generic()
        && matches!(step.aim, Aim::NodeFault { who: Who::All | Who::Majority, .. });
    let takes_leader_away = step.aim.follows_leader() && !is_background && !is_replacement;

    // One time in six, don't wait for the failover, so that the old leader can also return in the middle of
    // an election.
    if let Some(limit) = failover
        && takes_leader_away
        && rng.random_ratio(5, 6)
    {
        let (reaction, linger) = if rng.random_ratio(2, 3) {
            (Reaction::Failover, magnitude(50, 1_500, rng))
        } else {
            (Reaction::LeaderChanged, magnitude(1, 50, rng))
        };
        step.heal_cue = Some(HealCue { reaction, linger: Span::millis(linger) });
        step.end = lasting_for(limit);
    } else if is_background {
        step.end = lasting_for(style.stretch(Duration::from_millis(magnitude(500, 3_000, rng))));
    } else if is_blackout || is_replacement {
        step.end = lasting(magnitude(20, 400, rng));
    } else {
        step.end = lasting_for(style.stretch(Duration::from_millis(magnitude(100, 2_000, rng))));
    }
}

/// True for mild faults (bad links, clock skew, slow syncs). They rarely expose a bug on their own, so the
/// next fault should overlap them.
fn is_background(aim: &Aim) -> bool {
    matches!(
        aim,
        Aim::Packets { .. }
            | Aim::NodeFault { node_fault: NodeFault::Clock(_) | NodeFault::SlowDisk(Pace::Sync(_)), .. }
    )
}

fn lasting_for(duration: Duration) -> End {
    lasting(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

fn lasting(millis: u64) -> End {
    End::Lasting(Wait::Exactly(Span::millis(millis)))
}

fn pick<T: Copy>(rng: &mut impl Rng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}
