//! Verifies the linearization behind a *valid* verdict, without trusting the search that found it.
//!
//! A linearization is an order of ops for each key. One pass over each order checks that:
//!
//! - Every acknowledged op appears exactly once, and no failed op appears.
//! - No op completed before an earlier op in the order was invoked.
//! - Applying the ops to the model produces every recorded result.
//!
//! This takes linear time and little code, however complex the search is.

use smallvec::SmallVec;

use crate::interface::{Model, NextStates};
use crate::span::Span;

/// The reason why an order is not a linearization of a history.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotALinearization {
    /// The keys differ from the history's keys.
    #[error("the keys are not those of the history")]
    Keys,
    /// An entry is not an op of this key, is a failed op, or is a duplicate.
    #[error("index {0} is not an op of this key, or failed, or is listed twice")]
    Unknown(u64),
    /// An op that took effect is missing.
    #[error("the op of index {0} took effect, but is missing")]
    Missing(u64),
    /// An op completed before an earlier op in the order was invoked.
    #[error("the op of index {0} is listed after one that began only when it had ended")]
    OutOfOrder(u64),
    /// The model doesn't allow the op's result at this position.
    #[error("the op of index {0} cannot have returned its result there")]
    WrongResult(u64),
}

/// Verifies the order of one key's ops, given as indexes into `spans`.
pub(crate) fn verify_order<M: Model>(
    model: &M,
    initial: M::State,
    spans: &[Span<'_, M::Op>],
    order: &[u32],
) -> Result<(), NotALinearization> {
    let mut placed = vec![false; spans.len()];
    let mut states: SmallVec<M::State, 1> = SmallVec::from([initial]);
    let mut latest_start = 0;
    for &number in order {
        let span = &spans[number as usize];
        if std::mem::replace(&mut placed[number as usize], true) {
            return Err(NotALinearization::Unknown(span.from()));
        }
        if span.end() < latest_start {
            return Err(NotALinearization::OutOfOrder(span.from()));
        }
        latest_start = latest_start.max(span.from());
        if !apply(model, &mut states, span) {
            return Err(NotALinearization::WrongResult(span.from()));
        }
    }
    match spans.iter().zip(placed).find(|(span, placed)| !span.is_open() && !placed) {
        Some((span, _)) => Err(NotALinearization::Missing(span.from())),
        None => Ok(()),
    }
}

/// Applies the op to `states`. Returns false if its result is impossible in all of them.
fn apply<M: Model>(model: &M, states: &mut SmallVec<M::State, 1>, span: &Span<'_, M::Op>) -> bool {
    if let [state] = &mut states[..]
        && let Some(fits) = model.advance(state, &span.attempt.op, span.ret(), span.when())
    {
        return fits;
    }
    *states = after(model, states, span);
    !states.is_empty()
}

/// Returns all states that the op can lead to from any of `states`.
fn after<M: Model>(model: &M, states: &[M::State], span: &Span<'_, M::Op>) -> SmallVec<M::State, 1> {
    let mut left = SmallVec::new();
    for state in states {
        let mut next = NextStates::default();
        model.step(state, &span.attempt.op, span.ret(), span.when(), &mut next);
        for state in next.0 {
            if !left.contains(&state) {
                left.push(state);
            }
        }
    }
    left
}

/// Converts an index to `u32`. Panics if it doesn't fit.
pub(crate) fn small(number: usize) -> u32 {
    u32::try_from(number).expect("a history in memory has fewer than four billion ops")
}
