//! Prechecks: linear passes that look for simple contradictions before the search.
//!
//! Each timeout multiplies the configurations of a search, but most violations don't depend on timeouts at
//! all. For example, a register can't return 4 if every write of 4 was overwritten before the read began. A
//! precheck tests such a property, which every linearizable history has.
//!
//! Unlike a [`Rule`](super::Rule), a precheck works on any history and any initial state, and never finds an
//! order. It ignores the time limit, so its property can be reported as verified when the search doesn't
//! finish.

use std::fmt;

use crate::engine::meter::{Meter, Stop};
use crate::interface::Model;
use crate::span::Span;
use crate::verdict::By;

/// A linear-time test of a property that is weaker than linearizability.
pub(crate) struct Precheck<M: Model> {
    pub(crate) name: &'static str,
    /// The reason why the property must hold. Reports print it as "checked by NAME, since REASON".
    pub(crate) since: &'static str,
    /// A description of the property. Reports print it after "verified: ".
    pub(crate) property: &'static str,
    pub(crate) find: Find<M>,
}

/// Finds a violation, given the model, the initial state and one key's ops. Fails only if memory runs out.
type Find<M> =
    fn(&M, &<M as Model>::State, &[Span<'_, <M as Model>::Op>], &Meter) -> Result<Option<Violation>, Stop>;

/// An op (`culprit`) whose response violates the property of a precheck. Ops are identified by their indexes
/// in the checked slice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Violation {
    pub(crate) culprit: u32,
    /// The acknowledged ops that contradict the culprit, whatever the remaining ops did.
    pub(crate) others: Vec<u32>,
    /// The line before which the history is irrelevant to the violation. See
    /// [`Witness::since`](crate::Witness::since).
    pub(crate) since: Option<u64>,
}

impl<M: Model> Precheck<M> {
    pub(crate) fn by(&self) -> By {
        By { engine: self.name.into(), since: self.since.into() }
    }
}

impl<M: Model> fmt::Debug for Precheck<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
