//! Planted checker bugs, for mutation testing.
//!
//! A property test that compares a checker with brute force proves something only if it would notice a broken
//! checker. Outside of tests the value is always [`Mutant::None`], which changes nothing.

use history::Operation;

use crate::span::Span;

/// A deliberate bug in the checker, which tests enable to verify that they would catch it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Mutant {
    /// No bug.
    #[default]
    None,
    /// Ops may take effect before their invocation and after their end.
    DropsRealTime,
    /// An op without a known outcome is required to have happened.
    TakesInfoAsOk,
    /// A failed op is required to have happened.
    TakesFailAsOk,
    /// The WGL search's set of visited configurations ignores the model state.
    MemoIgnoresState,
    /// The WGL search's set of visited configurations ignores which ops with unknown outcomes took effect.
    MemoIgnoresOpenOps,
    /// The frontier engine prunes the dominating configurations instead of the dominated ones.
    DominanceInverted,
    /// The frontier doesn't track which indeterminate ops were used.
    ForgetsUsedOps,
    /// An indeterminate op may take effect twice.
    UsesOpsTwice,
    /// Indeterminate ops are applied only if a single one is enough to explain a result.
    UsesOpsOneByOne,
    /// Mutating ops are linearized greedily, as if they were read-only.
    GreedyForAll,
    /// The frontier engine doesn't clear a completed op's slot in its bit set before another op reuses the
    /// slot.
    KeepsBitSet,
    /// An op need not have taken effect when it is acknowledged.
    IgnoresAcknowledgements,
    /// Online checking doesn't wait for ops to complete.
    ChecksTooSoon,
    /// Witness reduction removes ops instead of only ignoring their results.
    ShrinkDropsOps,
    /// Reducing a witness to a suffix of the history drops the ops that are in flight where the suffix
    /// starts.
    ShrinkDropsOpsInFlight,
    /// Reducing a witness to a suffix of the history assumes that the suffix starts in the initial state.
    ShrinkStartsEmpty,
    /// Two forward zones (intervals during which a value must be current) may overlap by one line.
    OverlapOffByOne,
    /// A value may be written and read (its backward zone) entirely while another value must be current (a
    /// forward zone).
    AllowsBackwardInForward,
    /// An indeterminate write is treated as completing immediately after its invocation.
    EndsOpenWrites,
    /// Two compare-and-sets may replace the same value.
    TakesValueTwice,
    /// The order within a block (a write and the ops that depend on it) isn't checked against real time.
    TrustsBlockOrder,
    /// The prefix test for strings compares only their lengths.
    ComparesOnlyLengths,
    /// The order of log offsets isn't checked against real time.
    IgnoresRealTime,
}

impl Mutant {
    /// True if `bug` is enabled. Outside tests, this compiles to `false`.
    pub(crate) fn is(self, bug: Mutant) -> bool {
        cfg!(test) && self == bug
    }

    /// Marks an indeterminate or failed op as acknowledged, if this bug calls for it.
    pub(crate) fn apply<O: Operation>(self, span: Span<'_, O>) -> Span<'_, O> {
        let takes_as_ok = (self.is(Mutant::TakesInfoAsOk) && span.attempt.is_open())
            || (self.is(Mutant::TakesFailAsOk) && span.attempt.failed());
        if takes_as_ok { Span::new(span.attempt, span.attempt.completed.map(|at| at.index)) } else { span }
    }
}
