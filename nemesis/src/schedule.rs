//! Schedules say which faults to inject and when. They are handwritten, generated from a seed, or recorded
//! from a run.
//!
//! A [`Step`] has a start (a time, a number of ops, or an event), optionally a repetition, an end, and an
//! [`Aim`]. A run records its faults as [`AppliedFault`]s, with exact nodes and times, so that they can be
//! replayed.
//!
//! There are two ways to generate a random schedule:
//! - [`Schedule::draw`] is for real processes, where time is expensive. Single faults alternate with calm
//!   phases. Each kind first appears in the form most likely to expose a bug, so that short runs cover that
//!   form. The first calm phase provides a baseline, and the later ones show whether the system recovers.
//! - [`Schedule::overlapping`] is for the simulator, where time is cheap and thousands of runs are possible.
//!   Faults overlap, and each run has a different mix. See [`random`].

mod chain;
pub(crate) mod chain_style;
pub(crate) mod cue;
pub(crate) mod file;
pub(crate) mod moment;
pub(crate) mod nemesis;
pub(crate) mod random;
pub(crate) mod steering;
mod step;

use std::time::Duration;

use itertools::Itertools as _;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::aim::Aim;
use crate::fault::kind::Kind;
use crate::fault::{Fault, LinkConditions};
use crate::ids::{NodeId, Time};
use crate::request::Faults;
use crate::schedule::random::RandomFaults;

pub use step::{End, Happening, Start, Step};

/// A fault with exact nodes and times, as recorded from a run or used in a replay.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct AppliedFault {
    /// The time at which the fault is injected.
    pub at: Time,
    /// The time at which the fault is healed.
    pub until: Time,
    /// The fault.
    pub fault: Fault,
}

impl AppliedFault {
    /// True if both faults claim the same resource at the same time.
    pub fn clashes_with(&self, other: &AppliedFault) -> bool {
        self.at < other.until && other.at < self.until && self.fault.clashes_with(&other.fault)
    }
}

impl From<AppliedFault> for Step {
    fn from(done: AppliedFault) -> Step {
        Step::at(done.at, done.until, Aim::Exactly(done.fault))
    }
}

/// The durations of alternating faults and fault-free periods in a generated schedule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rhythm {
    /// The fault-free period before the first fault.
    pub calm: Duration,
    /// The duration of each fault.
    pub on: Duration,
    /// The fault-free period after each fault.
    pub off: Duration,
}

impl Default for Rhythm {
    fn default() -> Rhythm {
        let seconds = Duration::from_secs;
        Rhythm { calm: seconds(2), on: seconds(5), off: seconds(5) }
    }
}

/// A plan of faults, made up of explicit steps and optional random faults.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Schedule {
    /// The explicit steps, in the order they were listed.
    pub steps: Vec<Step>,
    /// Random faults, generated when the schedule is played.
    pub random: Option<RandomFaults>,
    /// The schedule's end time. No fault repeats or is generated after it, and faults without a fixed end
    /// time are healed by then.
    pub until: Option<Time>,
}

impl From<Vec<Step>> for Schedule {
    fn from(steps: Vec<Step>) -> Schedule {
        Schedule { steps, ..Schedule::default() }
    }
}

impl FromIterator<AppliedFault> for Schedule {
    fn from_iter<T: IntoIterator<Item = AppliedFault>>(applied: T) -> Schedule {
        applied.into_iter().map(Step::from).collect::<Vec<Step>>().into()
    }
}

impl Schedule {
    /// Deterministically generates a schedule that ends by `limit`, for a cluster of this size. Omits a final
    /// fault that would be cut short, since its effect would depend on the limit.
    pub fn draw(seed: u64, faults: &Faults, nodes: usize, rhythm: Rhythm, limit: Time) -> Schedule {
        // Each fault occurs once per round. The first round keeps the requested order, and uses the form of
        // each fault that is most likely to expose a bug.
        let mut telling = faults.aims.clone();
        for aim in telling.iter_mut().filter(|aim| aim.kind() == Kind::Packets) {
            *aim = Aim::telling_on_connections();
        }
        if telling.is_empty() || rhythm.on.is_zero() {
            return Schedule::default();
        }
        let mut round: Vec<Aim> = telling.iter().rev().cloned().collect();

        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut steps = Vec::new();
        let mut at = Time::default().after(rhythm.calm);
        while at.after(rhythm.on) <= limit {
            if round.is_empty() {
                round.clone_from(&telling);
                round.shuffle(&mut rng);
                for aim in round.iter_mut().filter(|aim| aim.kind().is_generic()) {
                    *aim = match aim.kind() {
                        Kind::Packets => Aim::random_on_connections(&mut rng),
                        kind => Aim::random(kind, nodes, &mut rng),
                    };
                }
            }
            let aim = round.pop().expect("an empty round was refilled above");
            let until = at.after(rhythm.on);
            steps.push(Step::once(Start::At(at), End::Until(until), aim));
            at = until.after(rhythm.off);
        }
        steps.into()
    }

    /// Deterministically generates a schedule of overlapping faults that ends by `limit`, for a cluster of
    /// this size.
    pub fn overlapping(seed: u64, kinds: &[Kind], nodes: usize, limit: Time) -> Schedule {
        RandomFaults::from_kinds(kinds.to_vec()).draw(seed, nodes, limit).into()
    }

    /// Returns the fault and target of each explicit step.
    pub fn aims(&self) -> impl Iterator<Item = &Aim> {
        self.steps.iter().map(|step| &step.aim)
    }

    /// Returns mutable references to the aims of the explicit steps.
    pub fn aims_mut(&mut self) -> impl Iterator<Item = &mut Aim> {
        self.steps.iter_mut().map(|step| &mut step.aim)
    }

    /// Returns the distinct fault kinds in the schedule.
    pub fn kinds(&self) -> Vec<Kind> {
        let listed = self.aims().map(Aim::kind);
        let drawn = self.random.iter().flat_map(|random| random.kinds.iter().copied());
        listed.chain(drawn).unique().collect()
    }

    /// Deterministically replaces each `packets` fault with a random one that works on TCP connections
    /// between real processes.
    #[must_use]
    pub fn on_connections(mut self, seed: u64) -> Schedule {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        for step in &mut self.steps {
            if step.aim.kind() == Kind::Packets {
                step.aim = Aim::random_on_connections(&mut rng);
            }
        }
        self
    }

    /// Adapts the `packets` faults to a network that can drop or reorder individual packets. A fault with the
    /// default conditions for TCP gets the simulator's defaults instead. About half of the other `packets`
    /// faults are regenerated from `seed`.
    #[must_use]
    pub fn on_packets(mut self, seed: u64) -> Schedule {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        for aim in self.aims_mut().filter(|aim| aim.kind() == Kind::Packets) {
            if *aim == Aim::telling_on_connections() {
                *aim = Aim::telling(Kind::Packets);
            } else if rng.random() {
                *aim = Aim::random(Kind::Packets, Kind::Packets.needs_nodes(), &mut rng);
            }
        }
        self
    }

    /// True if a step affects a link between the [clients](NodeId::CLIENTS) and a node.
    pub fn names_clients(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(&step.aim, Aim::Exactly(fault) if fault.nodes().contains(&NodeId::CLIENTS)))
    }

    /// Returns the link conditions of the explicit steps.
    pub fn link_conditions(&self) -> impl Iterator<Item = &LinkConditions> {
        self.steps.iter().filter_map(|step| match &step.aim {
            Aim::Packets { conditions, .. } | Aim::Exactly(Fault::Packets { conditions, .. }) => {
                Some(conditions)
            }
            _ => None,
        })
    }

    /// Returns the faults if all their times and targets are fixed, as in a recorded or reduced schedule.
    pub fn exact_faults(&self) -> Option<Vec<AppliedFault>> {
        let done = |step: &Step| match (step.start, step.every, step.end, &step.aim) {
            (Start::At(at), None, End::Until(until), Aim::Exactly(fault)) => {
                Some(AppliedFault { at, until, fault: fault.clone() })
            }
            _ => None,
        };
        if self.random.is_some() {
            return None;
        }
        self.steps.iter().map(done).collect()
    }

    /// Returns `until` if it is set, and otherwise the time of the last heal, if that is known in advance.
    pub fn last(&self) -> Option<Time> {
        if self.until.is_some() || self.random.is_some() {
            return self.until;
        }
        let ends: Vec<Time> = self.steps.iter().map(Step::until).collect::<Option<_>>()?;
        ends.into_iter().max()
    }

    /// Applies `convert` to every absolute time in the schedule.
    pub(crate) fn convert_times(&mut self, convert: impl Fn(Time) -> Time) {
        self.until = self.until.map(&convert);
        for step in &mut self.steps {
            if let Start::At(at) = &mut step.start {
                *at = convert(*at);
            }
            if let End::Until(until) = &mut step.end {
                *until = convert(*until);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn draw(seed: u64, kinds: &[Kind], limit: u64) -> Schedule {
        Schedule::draw(seed, &kinds.to_vec().into(), 5, Rhythm::default(), Time::seconds(limit))
    }

    fn start_of(step: &Step) -> Time {
        match step.start {
            Start::At(at) => at,
            other => panic!("{other}"),
        }
    }

    #[test]
    fn draw_depends_on_the_seed() {
        assert_eq!(draw(7, &Kind::GENERIC, 600), draw(7, &Kind::GENERIC, 600));
        assert_ne!(draw(7, &Kind::GENERIC, 600), draw(8, &Kind::GENERIC, 600));
    }

    #[test]
    fn draw_begins_with_the_default_form_of_each_kind() {
        let schedule = draw(7, &[Kind::Kill, Kind::Partition], 30);
        let steps: Vec<String> = schedule
            .steps
            .iter()
            .map(|step| format!("{} {} {}", start_of(step), step.until().unwrap(), step.aim))
            .collect();
        assert_eq!(steps[..2], ["2s 7s kill leader", "12s 17s partition isolate-leader (hold)"]);
        assert_eq!(schedule.steps.len(), 3);
    }

    #[test]
    fn draw_without_kinds_or_time_is_empty() {
        assert_eq!(draw(7, &[], 30), Schedule::default());
        assert_eq!(draw(7, &Kind::GENERIC, 2), Schedule::default());
    }

    #[test]
    fn draw_omits_a_fault_that_the_limit_would_shorten() {
        let ends = |limit| {
            draw(7, &Kind::GENERIC, limit).steps.iter().map(|step| step.until().unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(ends(16), [Time::seconds(7)]);
        assert_eq!(ends(17), [7, 17].map(Time::seconds));
    }

    proptest! {
        #[test]
        fn draw_alternates_calm_and_faults_within_the_limit(seed: u64, limit in 0_u64..200) {
            let schedule = draw(seed, &Kind::GENERIC, limit);
            let mut calm_since = Time::default();
            for step in &schedule.steps {
                let (at, until) = (start_of(step), step.until().unwrap());
                let calm = at.since(calm_since).as_secs();
                prop_assert_eq!(calm, if calm_since == Time::default() { 2 } else { 5 });
                prop_assert_eq!(until.since(at).as_secs(), 5);
                prop_assert!(until <= Time::seconds(limit));
                calm_since = until;
            }
            for round in schedule.steps.as_chunks::<{ Kind::GENERIC.len() }>().0 {
                let kinds = round.iter().map(|step| step.aim.kind());
                prop_assert!(kinds.clone().all_unique(), "each kind once in a round");
            }
        }
    }
}
