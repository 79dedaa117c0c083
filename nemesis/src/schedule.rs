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

pub(crate) mod any;
mod chain;
pub(crate) mod chain_style;
pub(crate) mod cue;
pub(crate) mod file;
pub(crate) mod moment;
pub(crate) mod player;
pub(crate) mod random;
pub(crate) mod steering;
pub(crate) mod turn;

use std::fmt;
use std::time::Duration;

use strum::{IntoStaticStr, VariantArray};

use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::aim::Aim;
use crate::fault::kind::{Kind, Kinds};
use crate::fault::{Fault, LinkConditions};
use crate::ids::{NodeId, Time};
use crate::schedule::any::AnySchedule;
use crate::schedule::random::RandomFaults;
use crate::span::Wait;

/// A planned fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The condition for injecting the fault.
    pub start: Start,
    /// The interval between starts, if the step repeats.
    pub every: Option<Wait>,
    /// The condition for healing the fault.
    pub end: End,
    /// The fault and its target.
    pub aim: Aim,
}

/// The condition for injecting a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// Start at this time.
    At(Time),
    /// Start once this many ops have been invoked in the run.
    After(u64),
    /// Start when this event first occurs after the previous step has begun. The first step waits from the
    /// start of the run.
    When(Happening),
}

/// Events that can start a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Happening {
    /// A different node becomes the leader, or the same node is re-elected.
    LeaderChanged,
}

/// The condition for healing a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// Heal at this time.
    Until(Time),
    /// Heal this long after the fault was injected.
    Lasting(Wait),
}

impl Step {
    /// A single fault, from `at` to `until`.
    pub fn at(at: Time, until: Time, aim: Aim) -> Step {
        Step { start: Start::At(at), every: None, end: End::Until(until), aim }
    }

    /// Returns the step's end time, if it is known in advance.
    pub fn until(&self) -> Option<Time> {
        known_end(self.start, self.every, self.end)
    }
}

fn known_end(start: Start, every: Option<Wait>, end: End) -> Option<Time> {
    match (every, start, end) {
        (None, _, End::Until(until)) => Some(until),
        (None, Start::At(at), End::Lasting(Wait::Exactly(span))) => Some(at.after(span.duration())),
        _ => None,
    }
}

impl Happening {
    /// All events.
    pub(crate) const ALL: [Happening; 1] = *Happening::VARIANTS.as_array().unwrap();

    /// The name used in schedules.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl fmt::Display for Start {
    /// Formats the start as in `at 2s`, `after 1200 ops` or `when leader-changed`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Start::At(at) => write!(f, "at {at}"),
            Start::After(ops) => write!(f, "after {ops} ops"),
            Start::When(happening) => write!(f, "when {}", happening.name()),
        }
    }
}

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
    pub fn draw(seed: u64, kinds: &Kinds, nodes: usize, rhythm: Rhythm, limit: Time) -> Schedule {
        AnySchedule::draw(seed, &[], kinds, nodes, rhythm, limit).built_in()
    }

    /// Deterministically generates a schedule of overlapping faults that ends by `limit`, for a cluster of
    /// this size.
    pub fn overlapping(seed: u64, kinds: &Kinds, nodes: usize, limit: Time) -> Schedule {
        RandomFaults::of(kinds.clone()).draw(seed, nodes, limit).into()
    }

    /// Returns all fault kinds in the schedule.
    pub fn kinds(&self) -> Kinds {
        let listed = self.steps.iter().map(|step| step.aim.kind());
        let drawn = self.random.iter().flat_map(|random| random.kinds.as_slice().iter().copied());
        Kinds::of(listed.chain(drawn))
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

    /// True if a step affects a link between the [clients](NodeId::CLIENTS) and a node.
    pub fn names_clients(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(&step.aim, Aim::Exactly(fault) if fault.nodes().contains(&NodeId::CLIENTS)))
    }

    /// Returns the link conditions of the explicit steps.
    pub fn link_conditions(&self) -> impl Iterator<Item = &LinkConditions> {
        self.steps.iter().filter_map(|step| match &step.aim {
            Aim::Packets { weather, .. } | Aim::Exactly(Fault::Packets { weather, .. }) => Some(weather),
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
        last_heal(self.until, self.random.as_ref(), self.steps.iter().map(Step::until))
    }
}

fn aim_at_packets<'a>(aims: impl Iterator<Item = &'a mut Aim>, seed: u64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    for aim in aims.filter(|aim| aim.kind() == Kind::Packets) {
        if *aim == Aim::telling_on_connections() {
            *aim = Aim::telling(Kind::Packets);
        } else if rng.random() {
            *aim = Aim::random(Kind::Packets, Kind::Packets.needs_nodes(), &mut rng);
        }
    }
}

/// Returns `until` if it is set, and otherwise the time of the last heal, if known. `ends` yields each
/// explicit step's end time, if known.
fn last_heal(
    until: Option<Time>,
    random: Option<&RandomFaults>,
    ends: impl Iterator<Item = Option<Time>>,
) -> Option<Time> {
    if until.is_some() || random.is_some() {
        return until;
    }
    let ends: Vec<Time> = ends.collect::<Option<_>>()?;
    ends.into_iter().max()
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;
    use proptest::prelude::*;

    use super::*;

    fn draw(seed: u64, kinds: &[Kind], limit: u64) -> Schedule {
        let kinds = Kinds::of(kinds.iter().copied());
        Schedule::draw(seed, &kinds, 5, Rhythm::default(), Time::seconds(limit))
    }

    fn start_of(step: &Step) -> Time {
        match step.start {
            Start::At(at) => at,
            other => panic!("{other}"),
        }
    }

    #[test]
    fn draw_depends_on_the_seed() {
        assert_eq!(draw(7, &Kind::ALL, 600), draw(7, &Kind::ALL, 600));
        assert_ne!(draw(7, &Kind::ALL, 600), draw(8, &Kind::ALL, 600));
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
        assert_eq!(draw(7, &Kind::ALL, 2), Schedule::default());
    }

    #[test]
    fn draw_omits_a_fault_that_the_limit_would_shorten() {
        let ends = |limit| {
            draw(7, &Kind::ALL, limit).steps.iter().map(|step| step.until().unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(ends(16), [Time::seconds(7)]);
        assert_eq!(ends(17), [7, 17].map(Time::seconds));
    }

    proptest! {
        #[test]
        fn draw_alternates_calm_and_faults_within_the_limit(seed: u64, limit in 0_u64..200) {
            let schedule = draw(seed, &Kind::ALL, limit);
            let mut calm_since = Time::default();
            for step in &schedule.steps {
                let (at, until) = (start_of(step), step.until().unwrap());
                let calm = at.since(calm_since).as_secs();
                prop_assert_eq!(calm, if calm_since == Time::default() { 2 } else { 5 });
                prop_assert_eq!(until.since(at).as_secs(), 5);
                prop_assert!(until <= Time::seconds(limit));
                calm_since = until;
            }
            for round in schedule.steps.as_chunks::<{ Kind::ALL.len() }>().0 {
                let kinds = round.iter().map(|step| step.aim.kind());
                prop_assert!(kinds.clone().all_unique(), "each kind once in a round");
            }
        }
    }
}
