//! Compatibility with earlier releases: old names, and conversions between the old exhaustive types and the
//! extensible types that replace them.
#![expect(missing_docs, reason = "the documentation is at the current names")]

pub(crate) mod player;
pub(crate) mod targets;

use crate::aim::{Aim, Who};
use crate::fault::effect::{Effect, Met, effect_of};
use crate::fault::evidence::{Evidence, LinkCounts};
use crate::fault::kind::{Kind, Kinds};
use crate::fault::{Fault, Harm};
use crate::ids::Time;
use crate::schedule::any::AnyStep;
use crate::schedule::turn::{Aimed, AnyAim, AnyFault, Resolved};
use crate::schedule::{AppliedFault, Schedule, Step};

/// The placeholder for a user-defined fault in the old API, because [`Kind`], [`Aim`] and [`Fault`] can't
/// gain variants. The fault's real name is stored in [`Targets`](targets::Targets).
const PLACEHOLDER_KIND: Kind = Kind::Transfer;

fn released_fault(fault: AnyFault) -> Fault {
    match fault.0 {
        Resolved::BuiltIn(fault) => fault,
        Resolved::Named { nodes, .. } => Harm::Transfer.on(nodes),
    }
}

fn released_aim(aim: AnyAim) -> Aim {
    match aim.0 {
        Aimed::BuiltIn(aim) => aim,
        Aimed::Named { who: Who::These(nodes), .. } => Aim::Exactly(Harm::Transfer.on(nodes)),
        Aimed::Named { who, .. } => Aim::Harm { who, harm: Harm::Transfer },
    }
}

fn released_step(step: &AnyStep) -> Step {
    Step { start: step.start, every: step.every, end: step.end, aim: released_aim(step.aim.clone()) }
}

pub mod bite {
    pub use super::{Bite, bite};
    pub use crate::fault::effect::Met;
}

/// The predecessor of [`Effect`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Bite {
    Bit(String),
    Missed(String),
}

impl Bite {
    pub fn bit(&self) -> bool {
        matches!(self, Bite::Bit(_))
    }
}

/// Reports whether a fault had an observable effect. Kept for compatibility: use [`effect_of`] instead.
pub fn bite(fault: &Fault, injected: &Evidence, healed: &Evidence, met: Met) -> Bite {
    match effect_of(fault, injected, healed, met) {
        Effect::Observed(because) => Bite::Bit(because),
        Effect::NotObserved(because) => Bite::Missed(because),
    }
}

#[doc(hidden)]
impl LinkCounts {
    pub fn bit(&self) -> bool {
        self.had_effect()
    }
}

#[doc(hidden)]
impl Schedule {
    pub fn storm(seed: u64, kinds: &Kinds, nodes: usize, limit: Time) -> Schedule {
        Schedule::overlapping(seed, kinds, nodes, limit)
    }

    pub fn deeds(&self) -> Option<Vec<AppliedFault>> {
        self.exact_faults()
    }
}
