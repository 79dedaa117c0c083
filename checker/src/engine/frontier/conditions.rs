//! The correctness conditions of a sweep, each with the deliberate bugs that break it.
//!
//! Outside of tests, [`Mutant::is`] is false for every bug, and only the conditions are left.

use super::sweep::Precision;
use crate::testing::Mutant;

/// Only a read-only op may take effect as soon as its result matches the state, because it can't affect the
/// ops that follow.
pub(super) fn is_eager(only_looks: bool, mutant: Mutant) -> bool {
    only_looks || mutant.is(Mutant::GreedyForAll)
}

/// Each unanswered op can be used once.
pub(super) fn is_left(used: u32, invoked: u32, mutant: Mutant) -> bool {
    used < if mutant.is(Mutant::UsesOpsTwice) { 2 * invoked } else { invoked }
}

/// True if the sweep tracks which unanswered ops were used.
pub(super) fn counts_used(precision: Precision, mutant: Mutant) -> bool {
    precision != Precision::Relaxed && !mutant.is(Mutant::ForgetsUsedOps)
}

/// One unanswered op may enable the next one, so a route can have any number of steps.
pub(super) fn continues_route(mutant: Mutant) -> bool {
    !mutant.is(Mutant::UsesOpsOneByOne)
}

/// An acknowledged op must have taken effect. Returns `word` with the op's bit cleared for reuse, or `None`
/// if the bit wasn't set.
pub(super) fn acknowledge(word: u64, bit: u64, mutant: Mutant) -> Option<u64> {
    let took_effect = word & bit != 0 || mutant.is(Mutant::IgnoresAcknowledgements);
    took_effect.then_some(if mutant.is(Mutant::KeepsBitSet) { word } else { word & !bit })
}

/// A configuration dominates another if it used a subset of the other's unanswered ops, because it then
/// allows every continuation that the other allows. `within(a, b)` tests whether `a` is a subset of `b`.
pub(super) fn dominates(one: u32, two: u32, within: impl Fn(u32, u32) -> bool, mutant: Mutant) -> bool {
    if mutant.is(Mutant::DominanceInverted) { within(two, one) } else { within(one, two) }
}
