//! One step of a schedule: a fault, its target, and the conditions for injecting and healing it.

use std::fmt;

use strum::{IntoStaticStr, VariantArray};

use crate::aim::{Aim, Who};
use crate::fault::Sever;
use crate::fault::at_request::RequestFault;
use crate::ids::Time;
use crate::roles::{Roles, Scope};
use crate::schedule::cue::{HealCue, StartCue};
use crate::schedule::moment::Moment;
use crate::schedule::steering::Favorite;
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

impl Step {
    /// Creates a step that injects one fault into the default role and doesn't repeat.
    pub fn once(start: Start, end: End, aim: Aim) -> Step {
        Step {
            start,
            every: None,
            end,
            aim,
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

    /// Creates a step that injects one fault from `at` to `until`.
    pub fn at(at: Time, until: Time, aim: Aim) -> Step {
        Step::once(Start::At(at), End::Until(until), aim)
    }

    /// Returns the fault if the step waits for a request or a response.
    pub fn request_fault(&self) -> Option<RequestFault> {
        if self.moment.as_ref()?.is_at_request() { RequestFault::from_kind(self.aim.kind()) } else { None }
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
        match (self.every, self.start, self.end) {
            (None, _, End::Until(until)) => Some(until),
            (None, Start::At(at), End::Lasting(Wait::Exactly(span))) => Some(at.after(span.duration())),
            _ => None,
        }
    }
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
