//! What the types of earlier releases need: their names, and a way to hold the faults of users.
#![expect(missing_docs, reason = "the documentation is at the current names")]

use itertools::Itertools as _;

use crate::aim::{Aim, Who};
use crate::fault::effect::{Effect, Met, effect_of};
use crate::fault::evidence::{Evidence, LinkCounts};
use crate::fault::kind::{Kind, Kinds};
use crate::fault::{Fault, Harm};
use crate::ids::Time;
use crate::roles::Targets;
use crate::schedule::player::Nemesis;
use crate::schedule::{AppliedFault, Schedule};

/// [`Kind`], [`Aim`] and [`Fault`] are closed, and so are the [`Kinds`] and the [`Schedule`] that a released plan hands to a
/// run. There, a fault of the user has this kind, and [`Targets`] have its name. No run of real processes injects this
/// kind, and it acts on nodes and has no parameters. [`Nemesis::next_turn`] and [`Targets::split`] never return it.
pub(crate) const STAND_IN: Kind = Kind::Transfer;

/// The stand-in for a fault of the user at these nodes.
pub(crate) fn stand_in_at(who: &Who) -> Aim {
    match who {
        Who::These(nodes) => Aim::Exactly(Harm::Transfer.on(nodes.clone())),
        who => Aim::Harm { who: who.clone(), harm: Harm::Transfer },
    }
}

impl Targets {
    /// These kinds, and the stand-in for the user's faults if the list named any.
    pub fn with_own_faults(&self, kinds: &Kinds) -> Kinds {
        let stand_in = self.own_names().next().map(|_| STAND_IN);
        Kinds::of(stand_in.into_iter().chain(kinds.as_slice().iter().copied()))
    }

    /// Splits the kinds of a run into the built-in ones and the names of the user's faults.
    pub fn split(&self, kinds: &Kinds) -> (Kinds, Vec<&str>) {
        let has_stand_in = kinds.as_slice().contains(&STAND_IN);
        let own = self.own_names().filter(|_| has_stand_in).collect_vec();
        let built_in = kinds.as_slice().iter().copied().filter(|kind| *kind != STAND_IN || own.is_empty());
        (Kinds::of(built_in), own)
    }
}

pub mod bite {
    pub use super::{Bite, bite};
    pub use crate::fault::effect::Met;
}

/// Earlier, [`Effect`].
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

/// Earlier, [`effect_of`].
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

#[doc(hidden)]
impl Nemesis {
    pub fn deeds(&self) -> &[AppliedFault] {
        self.applied()
    }
}
