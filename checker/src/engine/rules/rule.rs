//! What a rule is: a way to decide for one data type without a search, while its assumptions hold.
//!
//! A general search must be ready for everything, but most histories are simple. Where every value is written
//! once, a read says which write it saw, and only intervals remain to be compared. A rule looks at the ops of
//! one key, declines if its assumptions do not hold, and decides otherwise. It is not trusted: its orders are
//! verified, and its contradictions are a few ops that the plain search can check.

use std::fmt;

use crate::engine::meter::{Meter, Stop};
use crate::interface::Model;
use crate::span::Span;
use crate::testing::Mutant;
use crate::verdict::By;

/// The decision of a rule about one key's ops, which are in the order of their invocations and without failed
/// ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ruling {
    /// The assumptions of the rule do not hold.
    Declined,
    /// An order that explains the ops: indexes into the spans. Open ops may be missing.
    Order(Vec<u32>),
    /// No order explains them.
    Contradiction(Clash),
}

/// A few ops that contradict each other by themselves, whatever the others did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Clash {
    /// Indexes into the spans, in the order of the invocations.
    pub ops: Vec<u32>,
    /// The line up to which they contradict each other already. The answers of ops that end later are not
    /// needed.
    pub bad: u64,
    /// Whether everything up to the line before can be explained.
    pub earliest: bool,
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

/// A rule, with its name and its assumption for reports: "checked by zones, since …".
pub(crate) struct Rule<M: Model> {
    /// Its name.
    pub name: &'static str,
    /// The assumption, as the end of a sentence: "every value is written once".
    pub assumes: &'static str,
    /// The rule itself.
    pub decide: Decide<M>,
}

/// A search that knows its data type. It comes after the rules and before the general search, and may decline.
///
/// Unlike a rule, it starts from any state, and may take long. So it is not used to reduce a contradiction.
#[derive(Debug)]
pub(crate) struct OwnSearch<M: Model> {
    pub by: By,
    pub decide: DecideFrom<M>,
}

/// Takes the model, the first state, one key's ops, and the remaining budget.
type DecideFrom<M> = fn(&M, &<M as Model>::State, &[Span<'_, <M as Model>::Op>], &Meter) -> Ruling;

/// Takes the model, one key's ops, and the remaining budget.
type Decide<M> = fn(&M, &[Span<'_, <M as Model>::Op>], &Meter, Mutant) -> Result<Ruling, Stop>;
