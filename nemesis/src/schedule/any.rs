//! [`AnySchedule`], the general form of a schedule. Its steps can target a role such as `db`, wait for an
//! event inside a node (a [`Moment`]), and inject user-defined faults.
//!
//! The simulator needs none of these features and uses the simpler [`Schedule`], which converts into an
//! [`AnySchedule`].

use rand::SeedableRng as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;

use crate::aim::{Aim, Who};
use crate::fault::Sever;
use crate::fault::at_request::RequestFault;
use crate::fault::kind::{Kind, Kinds};
use crate::ids::Time;
use crate::roles::{Roles, Scope};
use crate::schedule::cue::{HealCue, StartCue};
use crate::schedule::moment::Moment;
use crate::schedule::random::RandomFaults;
use crate::schedule::steering::Favorite;
use crate::schedule::turn::{Aimed, AnyAim};
use crate::schedule::{End, Rhythm, Schedule, Start, Step, aim_at_packets, known_end, last_heal};
use crate::span::Wait;

/// A planned fault, either built-in or user-defined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnyStep {
    /// The condition for injecting the fault.
    pub start: Start,
    /// The interval between starts, if the step repeats.
    pub every: Option<Wait>,
    /// The condition for healing the fault.
    pub end: End,
    /// The fault and its target.
    pub aim: AnyAim,
    /// An event inside a node, such as an fsync. If set, a step whose start condition holds also waits for
    /// this event.
    pub moment: Option<Moment>,
    /// For a lost request or response: whether the connection is reset immediately, or is silent until the
    /// heal.
    pub sever: Option<Sever>,
    /// If set, the step starts after an event such as the previous fault's heal, instead of at `start`.
    pub start_cue: Option<StartCue>,
    /// If set, the fault is healed once the system has reacted to it, or at `end` if that comes first.
    pub heal_cue: Option<HealCue>,
    /// For a partition that isolates the leader: the node that should win the election.
    pub favorite: Option<Favorite>,
    /// True if the fault targets the node that the previous fault stopped or isolated (`nodes = "previous"`).
    /// If there is no such node, `aim` selects the target.
    pub hits_previous: bool,
    /// The role to target, or `None` for the fault's default role.
    pub(crate) scope: Option<Scope>,
    /// True if the schedule generator has already chosen this step's nodes. `Faults::aim` skips the step when
    /// it assigns the targets from `--nemesis`.
    pub(crate) keeps_target: bool,
    /// The maximum number of extra times that the step runs. It stops repeating as soon as its wait for
    /// `moment` times out.
    pub(crate) repeats_at_moment: u32,
}

impl AnyStep {
    /// Creates a step that injects one fault into the default role and doesn't repeat.
    pub fn once(start: Start, end: End, aim: impl Into<AnyAim>) -> AnyStep {
        AnyStep {
            start,
            every: None,
            end,
            aim: aim.into(),
            moment: None,
            sever: None,
            start_cue: None,
            heal_cue: None,
            favorite: None,
            hits_previous: false,
            scope: None,
            keeps_target: false,
            repeats_at_moment: 0,
        }
    }

    /// Returns the fault if the step waits for a request or a response.
    pub fn request_fault(&self) -> Option<RequestFault> {
        if self.moment.as_ref()?.is_at_request() { RequestFault::find(self.aim.name()) } else { None }
    }

    /// True if the step uses a feature that is only available with real processes.
    pub fn needs_processes(&self) -> bool {
        self.moment.is_some()
            || self.start_cue.is_some()
            || self.heal_cue.is_some()
            || self.favorite.is_some()
            || self.hits_previous
    }

    /// Returns the name of the role that the step targets. For a partition that names the nodes to isolate
    /// instead of a shape, as in `nodes = "db.leader"`, the second value selects those nodes.
    pub fn target_in(&self, roles: &Roles) -> (String, Option<&Who>) {
        let role = roles.role_for(self.aim.kind(), self.scope.as_ref());
        (role.name().to_owned(), self.scope.as_ref().and_then(|scope| scope.isolated.as_ref()))
    }

    /// Returns the step's end time, if it is known in advance.
    pub fn until(&self) -> Option<Time> {
        known_end(self.start, self.every, self.end)
    }
}

impl From<Step> for AnyStep {
    fn from(Step { start, every, end, aim }: Step) -> AnyStep {
        AnyStep { every, ..AnyStep::once(start, end, aim) }
    }
}

/// A plan of built-in and user-defined faults, made up of explicit steps and optional random faults.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AnySchedule {
    /// The explicit steps, in the order they were listed.
    pub steps: Vec<AnyStep>,
    /// Random faults, generated when the schedule is played.
    pub random: Option<RandomFaults>,
    /// The schedule's end time. No fault repeats or is generated after it, and faults without a fixed end
    /// time are healed by then.
    pub until: Option<Time>,
}

impl From<Vec<AnyStep>> for AnySchedule {
    fn from(steps: Vec<AnyStep>) -> AnySchedule {
        AnySchedule { steps, ..AnySchedule::default() }
    }
}

impl From<Schedule> for AnySchedule {
    fn from(Schedule { steps, random, until }: Schedule) -> AnySchedule {
        AnySchedule { steps: steps.into_iter().map(AnyStep::from).collect(), random, until }
    }
}

impl AnySchedule {
    /// Deterministically generates a schedule that ends by `limit`, from the user-defined faults in `own` and
    /// the built-in `kinds`. Omits a final fault that would be cut short, since its effect would depend on
    /// the limit.
    pub fn draw(
        seed: u64,
        own: &[&str],
        kinds: &Kinds,
        nodes: usize,
        rhythm: Rhythm,
        limit: Time,
    ) -> AnySchedule {
        // Each fault occurs once per round. The first round keeps the requested order, and uses the form of
        // each fault that is most likely to expose a bug.
        let own = own.iter().map(|name| AnyAim::named(name, Who::Leader));
        let built_in = kinds.as_slice().iter().map(|kind| match kind {
            Kind::Packets => Aim::telling_on_connections().into(),
            kind => Aim::telling(*kind).into(),
        });
        let telling: Vec<AnyAim> = own.chain(built_in).collect();
        if telling.is_empty() || rhythm.on.is_zero() {
            return AnySchedule::default();
        }
        let mut round: Vec<AnyAim> = telling.iter().rev().cloned().collect();

        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut steps = Vec::new();
        let mut at = Time::default().after(rhythm.calm);
        while at.after(rhythm.on) <= limit {
            if round.is_empty() {
                round.clone_from(&telling);
                round.shuffle(&mut rng);
                for aim in round.iter_mut().filter_map(built_in_mut) {
                    *aim = match aim.kind() {
                        Kind::Packets => Aim::random_on_connections(&mut rng),
                        kind => Aim::random(kind, nodes, &mut rng),
                    };
                }
            }
            let aim = round.pop().expect("an empty round was refilled above");
            let until = at.after(rhythm.on);
            steps.push(AnyStep::once(Start::At(at), End::Until(until), aim));
            at = until.after(rhythm.off);
        }
        steps.into()
    }

    /// Returns the [`Aim`] (fault and target) of each step whose fault has a `Kind` variant.
    pub fn aims(&self) -> impl Iterator<Item = &Aim> {
        self.steps.iter().filter_map(|step| step.aim.built_in())
    }

    /// Returns mutable references to the aims of the steps whose fault has a `Kind` variant.
    pub fn aims_mut(&mut self) -> impl Iterator<Item = &mut Aim> {
        self.steps.iter_mut().filter_map(|step| built_in_mut(&mut step.aim))
    }

    /// Adapts the `packets` faults to a network that can drop or reorder individual packets. A fault with the
    /// default conditions for TCP gets the simulator's defaults instead. About half of the other `packets`
    /// faults are regenerated from `seed`.
    #[must_use]
    pub fn on_packets(mut self, seed: u64) -> AnySchedule {
        aim_at_packets(self.aims_mut(), seed);
        self
    }

    /// Returns `until` if it is set, and otherwise the time of the last heal, if that is known in advance.
    pub fn last(&self) -> Option<Time> {
        last_heal(self.until, self.random.as_ref(), self.steps.iter().map(AnyStep::until))
    }

    /// Converts to a plain [`Schedule`]. Steps whose fault has no `Kind` variant are dropped, and the other
    /// steps keep only `start`, `every`, `end` and `aim`.
    pub fn built_in(&self) -> Schedule {
        let steps = self.steps.iter().filter_map(|AnyStep { start, every, end, aim, .. }| {
            Some(Step { start: *start, every: *every, end: *end, aim: aim.built_in()?.clone() })
        });
        Schedule { steps: steps.collect(), random: self.random.clone(), until: self.until }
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

fn built_in_mut(aim: &mut AnyAim) -> Option<&mut Aim> {
    match &mut aim.0 {
        Aimed::BuiltIn(aim) => Some(aim),
        Aimed::Named { .. } => None,
    }
}
