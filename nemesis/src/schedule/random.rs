//! Random schedules with overlapping faults, for the simulator.
//!
//! Injecting every fault all the time would only ever test a cluster that can't work. Bugs need rare
//! combinations, such as a slow disk followed by a power failure while clocks and links are healthy. Each
//! schedule therefore picks its own fault kinds, weights, fault rate and phase lengths ("swarm testing",
//! Groce et al.).
//!
//! In a calm phase, all faults are healed, which shows whether the cluster recovers. In a fault phase,
//! several faults overlap. Each lasts from 50 ms to several seconds, and most target the leader.
//!
//! **A majority stays available.** Without a majority, the system makes no progress and nothing is tested.
//! Concurrent faults therefore take down at most a minority of the nodes. The exception is an occasional
//! short blackout, which a cluster must also recover from. Targets are only resolved during the run, so the
//! generator assumes the worst case, in which no two faults hit the same node.
//!
//! **Some combinations are too rare to leave to chance:**
//! - About 19 in 20 power failures find all data already synced. If a schedule includes slow disks, it
//!   therefore slows the disks before most power failures.
//! - A leader that fails right after its election holds entries from earlier terms, but hasn't replicated any
//!   of its own. To reach that state, a schedule that kills the leader sometimes also kills up to three
//!   successors as soon as they are elected.
//!
//! A bit flip may take a node down permanently. Bit flips therefore occur only in the second half of a
//! schedule, and only on a minority of the nodes.

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::aim::random::magnitude;
use crate::aim::route::Route;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{LinkConditions, NodeFault, Pace};
use crate::ids::Time;
use crate::schedule::{Start, Step};
use crate::span::{Span, Wait};

/// The relative frequency of each fault kind. Unlisted kinds get a random weight.
pub type Weights = BTreeMap<Kind, u32>;

/// The parameters of random schedules.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RandomFaults {
    /// The distinct generic kinds that may occur.
    pub kinds: Vec<Kind>,
    /// Fixed weights; a kind with weight 0 does not occur.
    pub weights: Weights,
    /// The duration of the fault-free phases. If `None`, each schedule picks a random mean.
    pub calm: Option<Wait>,
    /// The duration of the phases with faults. If `None`, each schedule picks a random mean.
    pub faulty: Option<Wait>,
}

/// The minimum duration of a fault, in milliseconds.
const MIN_FAULT_MILLIS: u64 = 50;
/// The maximum duration of a fault that may leave the cluster without a majority, in milliseconds.
const MAX_BLACKOUT: u64 = 1_500;
/// The range of durations, in milliseconds, for a step that kills the next leader. The duration includes the
/// wait for the election. The node is restarted when the step ends.
const SUCCESSOR_KILL: (u64, u64) = (700, 1_500);
/// The time that a node is assumed to need to recover after a fault is healed.
const RECOVERY: Span = Span::millis(300);

impl RandomFaults {
    /// Uses these fault kinds, with random weights and phase lengths.
    pub fn from_kinds(kinds: Vec<Kind>) -> RandomFaults {
        RandomFaults { kinds, ..RandomFaults::default() }
    }

    /// Generates a schedule that ends by `limit`, for a cluster of this size.
    pub fn draw(&self, seed: u64, nodes: usize, limit: Time) -> Vec<Step> {
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let generator = Generator { rng, nodes, limit, steps: Vec::new(), outages: Vec::new() };
        generator.generate(self)
    }
}

/// The state of a schedule that is being generated.
struct Generator {
    rng: ChaCha8Rng,
    nodes: usize,
    limit: Time,
    steps: Vec<Step>,
    outages: Vec<Outage>,
}

/// An interval during which a planned fault makes up to `count` nodes unavailable.
struct Outage {
    from: Time,
    until: Time,
    count: usize,
}

impl Generator {
    fn generate(mut self, random: &RandomFaults) -> Vec<Step> {
        let weights = self.weights(random);
        if weights.is_empty() {
            return self.steps;
        }
        let about = |min, max, rng: &mut ChaCha8Rng| Wait::About(Span::millis(magnitude(min, max, rng)));
        let calm = random.calm.unwrap_or_else(|| about(1_000, 6_000, &mut self.rng));
        let faulty = random.faulty.unwrap_or_else(|| about(4_000, 16_000, &mut self.rng));
        let gap = about(100, 1_000, &mut self.rng);
        // Use each kind once before sampling by weight, so that short schedules include all of their kinds.
        let mut pending: Vec<Kind> = weights.iter().map(|(kind, _)| *kind).collect();
        pending.shuffle(&mut self.rng);
        let mut phase_end = Time::default();
        while phase_end < self.limit {
            let phase_start = phase_end.after(calm.draw(&mut self.rng).duration());
            phase_end = phase_start.after(faulty.draw(&mut self.rng).duration()).min(self.limit);
            let mut now = phase_start;
            while now < phase_end {
                // Faults are added in chronological order, so past outages can be dropped. Otherwise,
                // generating a long schedule takes hours.
                self.outages.retain(|outage| outage.until > now);
                let ready = pending.iter().rposition(|kind| self.is_allowed(*kind, now));
                let kind = match ready {
                    Some(turn) => pending.remove(turn),
                    None => {
                        weights.choose_weighted(&mut self.rng, |(_, weight)| *weight).expect("weight > 0").0
                    }
                };
                if self.is_allowed(kind, now) {
                    let has_slow_disks =
                        kind == Kind::Power && weights.iter().any(|(kind, _)| *kind == Kind::SlowDisk);
                    let at = if has_slow_disks {
                        self.slow_disks_before_power_failure(now, phase_end)
                    } else {
                        now
                    };
                    self.add_fault(kind, at, phase_end);
                }
                now = now.after(gap.draw(&mut self.rng).duration());
            }
        }
        self.steps.sort_by_key(|step| match step.start {
            Start::At(at) => at,
            Start::After(_) | Start::When(_) => Time::default(),
        });
        self.steps
    }

    /// Usually adds a step that slows all disks, so that a power failure finds unsynced data. Returns the
    /// time at which to cut the power.
    fn slow_disks_before_power_failure(&mut self, now: Time, phase_end: Time) -> Time {
        let [sync, wait, length] = [(20, 90), (100, 500), (600, 1_200)]
            .map(|(min, max)| Span::millis(self.rng.random_range(min..=max)));
        let until = now.after(length.duration());
        if until > phase_end || self.rng.random_ratio(1, 8) {
            return now;
        }
        let node_fault = NodeFault::SlowDisk(Pace::Sync(sync));
        self.steps.push(Step::at(now, until, Aim::NodeFault { who: Who::All, node_fault }));
        now.after(wait.duration())
    }

    /// Chooses the fault kinds for this schedule, and their weights.
    fn weights(&mut self, random: &RandomFaults) -> Vec<(Kind, u32)> {
        let mut left_out = Vec::new();
        let mut weights = Vec::new();
        for kind in &random.kinds {
            let chance_in_ten = if *kind == Kind::Power { 9 } else { 7 };
            let present = self.rng.random_ratio(chance_in_ten, 10);
            let weight = self.rng.random_range(1..=6);
            match random.weights.get(kind) {
                Some(0) => {}
                Some(weight) => weights.push((*kind, *weight)),
                None if present => weights.push((*kind, weight)),
                None => left_out.push((*kind, weight)),
            }
        }
        if weights.is_empty() {
            weights.extend(left_out.choose(&mut self.rng).copied());
        }
        weights
    }

    /// True if this kind may start at `now`. A bit flip can disable a node permanently, so it must wait for
    /// the second half of the schedule.
    fn is_allowed(&self, kind: Kind, now: Time) -> bool {
        kind != Kind::BitFlip || now.0 >= self.limit.0 / 2
    }

    /// Adds a fault of this kind that ends before the fault phase does, unless too many nodes would be
    /// unavailable.
    fn add_fault(&mut self, kind: Kind, at: Time, phase_end: Time) {
        let aim = self.aim(kind);
        let count = unavailable_by(&aim, self.nodes);
        let (min, max) = kind.properties().millis;
        let mut length = magnitude(min, max, &mut self.rng);
        let is_permanent = kind == Kind::BitFlip;
        let blackout = self.rng.random_ratio(1, 8);
        let end = |length| at.after(Span::millis(length).duration()).min(phase_end);
        if count > 0 && count + self.unavailable_during(at, end(length)) > self.nodes.saturating_sub(1) / 2 {
            if !blackout || is_permanent {
                return;
            }
            length = length.min(MAX_BLACKOUT);
        }
        let until = end(length);
        if until < at.after(Span::millis(MIN_FAULT_MILLIS).duration()) {
            return;
        }
        let free = if is_permanent { Time(u64::MAX) } else { until.after(RECOVERY.duration()) };
        self.outages.push(Outage { from: at, until: free, count });
        if let Aim::NodeFault {
            who: Who::Leader,
            node_fault: node_fault @ (NodeFault::Kill | NodeFault::Power),
        } = &aim
            && self.rng.random_ratio(1, 4)
        {
            self.kill_successors(node_fault, at, phase_end);
        }
        self.steps.push(Step::at(at, until, aim));
    }

    /// Adds steps that kill the next few leaders. They can share a start time, because each waits until a
    /// leader is known.
    fn kill_successors(&mut self, node_fault: &NodeFault, at: Time, phase_end: Time) {
        let at = at.after(Span::millis(1).duration());
        for _ in 0..self.rng.random_range(1..=3) {
            let length = self.rng.random_range(SUCCESSOR_KILL.0..=SUCCESSOR_KILL.1);
            let until = at.after(Span::millis(length).duration()).min(phase_end);
            if until < at.after(Span::millis(SUCCESSOR_KILL.0).duration()) {
                return;
            }
            self.outages.push(Outage { from: at, until: until.after(RECOVERY.duration()), count: 1 });
            self.steps.push(Step::at(
                at,
                until,
                Aim::NodeFault { who: Who::Leader, node_fault: node_fault.clone() },
            ));
        }
    }

    /// Returns an upper bound on the number of nodes that are unavailable at the same time during this
    /// interval.
    fn unavailable_during(&self, from: Time, until: Time) -> usize {
        let meanwhile = self.outages.iter().filter(|outage| outage.from < until && from < outage.until);
        meanwhile.map(|outage| outage.count).sum()
    }

    /// Generates a random fault of this kind and its target, biased towards the leader.
    fn aim(&mut self, kind: Kind) -> Aim {
        let rng = &mut self.rng;
        let to_leader = rng.random_ratio(1, 2);
        match Aim::random(kind, self.nodes, rng) {
            Aim::Partition { sever, .. } if to_leader && self.nodes > 1 => {
                Aim::Partition { shape: Shape::IsolateLeader, sever }
            }
            Aim::Packets { conditions, route } => {
                Aim::Packets { route: if to_leader { Route::Leader } else { route }, conditions }
            }
            // A leadership transfer always targets the leader.
            Aim::NodeFault { node_fault: NodeFault::Transfer, .. } => {
                Aim::NodeFault { who: Who::Leader, node_fault: NodeFault::Transfer }
            }
            Aim::NodeFault { node_fault, .. } if to_leader => Aim::NodeFault { who: Who::Leader, node_fault },
            Aim::NodeFault { node_fault, .. } => {
                let several = rng.random_ratio(1, 4);
                let who = if several { [Who::Minority, Who::Majority, Who::All].choose(rng) } else { None };
                Aim::NodeFault { who: who.cloned().unwrap_or(Who::One), node_fault }
            }
            Aim::Membership { .. } if to_leader => Aim::Membership { who: Who::Leader },
            aim => aim,
        }
    }
}

/// Returns the number of nodes that a fault makes unavailable in the worst case.
fn unavailable_by(aim: &Aim, nodes: usize) -> usize {
    let minority = nodes.saturating_sub(1) / 2;
    match aim {
        Aim::Partition { shape, .. } => match shape {
            Shape::IsolateLeader | Shape::One | Shape::OneWay | Shape::Ring | Shape::Bridge => 1,
            Shape::Majority => minority,
            Shape::Halves => nodes / 2,
        },
        Aim::Packets { route, conditions } if looks_like_a_failure(conditions) => match route {
            Route::All => nodes,
            Route::Leader | Route::OneNode => 1,
            Route::OneLink => 0,
        },
        Aim::NodeFault { node_fault: NodeFault::Clock(_) | NodeFault::Transfer, .. }
        | Aim::Packets { .. } => 0,
        Aim::NodeFault { node_fault: NodeFault::SlowDisk(Pace::Sync(span)), .. }
            if *span < Span::millis(100) =>
        {
            0
        }
        Aim::Membership { .. } => 1,
        Aim::NodeFault { who, .. } => match who {
            Who::Leader | Who::One => 1,
            Who::Minority => minority.max(1),
            Who::Majority => minority + 1,
            Who::All => nodes,
            Who::These(these) => these.len(),
        },
        Aim::Exactly(fault) => fault.nodes().len(),
    }
}

/// True if these conditions can lose or delay enough heartbeats to make a node appear dead.
fn looks_like_a_failure(conditions: &LinkConditions) -> bool {
    conditions.loss > 25 || conditions.delay.0.saturating_add(conditions.jitter.0) > Span::millis(150).0
}
