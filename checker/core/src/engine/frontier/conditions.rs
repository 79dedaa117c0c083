//! The correctness conditions of the frontier search, each with deliberate bugs (mutants) that tests can
//! enable to break it.
//!
//! Outside of tests, [`Mutant::is`] is false for every bug, and only the conditions are left.

use super::sweep::Precision;
use crate::testing::Mutant;

/// True if the search may apply an op as soon as its result matches the state. That is safe only for a
/// read-only op, which can't affect later ops.
pub(super) fn is_eager(only_looks: bool, mutant: Mutant) -> bool {
    only_looks || mutant.is(Mutant::GreedyForAll)
}

/// True if any of `invoked` identical ops with unknown outcomes is still unused. Each may take effect at most
/// once.
pub(super) fn is_left(used: u32, invoked: u32, mutant: Mutant) -> bool {
    used < if mutant.is(Mutant::UsesOpsTwice) { 2 * invoked } else { invoked }
}

/// True if the search tracks which ops with unknown outcomes it has already applied.
pub(super) fn counts_used(precision: Precision, mutant: Mutant) -> bool {
    precision != Precision::Relaxed && !mutant.is(Mutant::ForgetsUsedOps)
}

/// True if the search may apply several ops with unknown outcomes in a row. This is necessary because one op
/// can enable the next, as with cas 0→1 and cas 1→2.
pub(super) fn continues_route(mutant: Mutant) -> bool {
    !mutant.is(Mutant::UsesOpsOneByOne)
}

/// Checks that a configuration has applied the acknowledged op. Returns `word` with the op's `bit` cleared
/// for reuse, or `None` if the bit wasn't set.
pub(super) fn acknowledge(word: u64, bit: u64, mutant: Mutant) -> Option<u64> {
    let took_effect = word & bit != 0 || mutant.is(Mutant::IgnoresAcknowledgements);
    took_effect.then_some(if mutant.is(Mutant::KeepsBitSet) { word } else { word & !bit })
}

/// True if a configuration that used the set `one` of unanswered ops makes a configuration that used `two`
/// redundant. That holds if `one` is a subset of `two`, which leaves at least the same ops available.
/// `within(a, b)` tests whether `a` is a subset of `b`.
pub(super) fn dominates(one: u32, two: u32, within: impl Fn(u32, u32) -> bool, mutant: Mutant) -> bool {
    if mutant.is(Mutant::DominanceInverted) { within(two, one) } else { within(one, two) }
}

/// Returns the bitset of open read-only ops, given the ops that `is_eager` accepted. The two sets are equal
/// unless a test enables a mutant.
pub(super) fn read_only<const W: usize>(eager: [u64; W], mutant: Mutant) -> [u64; W] {
    if mutant.is(Mutant::GreedyForAll) { [0; W] } else { eager }
}
