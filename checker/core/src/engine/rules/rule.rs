//! The interface for rules, which check one data type without a search when their assumptions hold.
//!
//! Most histories don't need a general search. For example, if every value is written only once, each read
//! identifies its write, and it is enough to compare intervals. A rule takes the ops of one key, and declines
//! if its assumptions don't hold. Rules are not trusted: their linearizations are verified, and their
//! contradictions consist of a few ops that the WGL search can check.

use std::fmt;

use crate::engine::meter::{Meter, Stop};
use crate::interface::Model;
use crate::span::Span;
use crate::testing::Mutant;
use crate::verdict::By;

/// A rule's decision about one key's spans. The spans are in invocation order and exclude failed ops.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ruling {
    /// The assumptions of the rule do not hold.
    Declined,
    /// A linearization, as indexes into the spans. Open ops may be omitted.
    Order(Vec<u32>),
    /// There is no linearization.
    Contradiction(Clash),
}

/// A few ops that contradict each other by themselves, whatever the others did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Clash {
    /// Indexes into the spans, in the order of the invocations.
    pub(crate) ops: Vec<u32>,
    /// The last line that the contradiction depends on. Later results are not needed.
    pub(crate) bad: u64,
    /// True if the history is known to be linearizable before line `bad`.
    pub(crate) earliest: bool,
}

impl<M: Model> Rule<M> {
    pub(crate) fn by(&self) -> By {
        By { engine: self.name.into(), since: self.assumes.into() }
    }
}

impl<M: Model> fmt::Debug for Rule<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// A fast linearizability check for histories that satisfy an assumption, such as unique written values.
pub(crate) struct Rule<M: Model> {
    /// The name shown in reports.
    pub(crate) name: &'static str,
    /// The assumption, as a clause for reports, such as "every value is written once".
    pub(crate) assumes: &'static str,
    /// The function that implements the rule.
    pub(crate) decide: Decide<M>,
}

/// A search specialized for one data type. It runs after the rules and before the general search, and may
/// decline.
///
/// Unlike a [`Rule`], it accepts any initial state. It may be slow, so it isn't used for the repeated checks
/// that reduce a witness.
#[derive(Debug)]
pub(crate) struct OwnSearch<M: Model> {
    pub(crate) by: By,
    pub(crate) decide: DecideFrom<M>,
}

/// The function behind an [`OwnSearch`]. It takes the model, the initial state, one key's ops and the
/// remaining budget.
type DecideFrom<M> = fn(&M, &<M as Model>::State, &[Span<'_, <M as Model>::Op>], &Meter) -> Ruling;

/// The function behind a [`Rule`]. It takes the model, one key's ops, the remaining budget, and the bug to
/// inject in tests.
type Decide<M> = fn(&M, &[Span<'_, <M as Model>::Op>], &Meter, Mutant) -> Result<Ruling, Stop>;
