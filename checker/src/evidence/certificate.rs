//! Verifies the proof of a *valid*, without trusting the search that found it.
//!
//! A linearization is an order of ops for each key. One walk along it is enough: every op that is known to
//! have taken effect is in it exactly once, and no failed one is; no op comes after another that was invoked
//! only after the first had ended; and the model, applied op by op, gives every known answer. This takes
//! linear time and a page of code, however clever the search is.

use history::{Attempt, History};
use smallvec::{SmallVec, smallvec};

use crate::interface::{Model, RetOf};
use crate::span::{Span, by_key, spans};
use crate::testing::Mutant;
use crate::verdict::{KeyOrder, Linearization};

/// Why an order does not explain a history.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotALinearization {
    /// Its keys are not those of the history.
    #[error("the keys are not those of the history")]
    Keys,
    /// It lists something that is not an op of this key, or failed, or was listed before.
    #[error("index {0} is not an op of this key, or failed, or is listed twice")]
    Unknown(u64),
    /// It lacks an op that took effect.
    #[error("the op of index {0} took effect, but is missing")]
    Missing(u64),
    /// It lists an op after one that began only when the first had ended.
    #[error("the op of index {0} is listed after one that began only when it had ended")]
    OutOfOrder(u64),
    /// The model gives another answer.
    #[error("the op of index {0} cannot have returned its result there")]
    WrongAnswer(u64),
}

/// Verifies that a linearization explains a history.
pub fn verify_linearization<M: Model>(
    model: &M,
    history: &History<M::Op, RetOf<M>>,
    linearization: &Linearization,
) -> Result<(), NotALinearization> {
    let keys = by_key(history);
    if !linearization.keys.iter().map(|order| order.key.as_ref()).eq(keys.iter().map(|(key, _)| *key)) {
        return Err(NotALinearization::Keys);
    }
    let mut orders = linearization.keys.iter().zip(&keys);
    orders.try_for_each(|(KeyOrder { order, .. }, (_, attempts))| verify_key(model, attempts, order))
}

/// Verifies the order of one key's ops, given by the lines of their invocations.
fn verify_key<M: Model>(
    model: &M,
    attempts: &[&Attempt<M::Op, RetOf<M>>],
    order: &[u64],
) -> Result<(), NotALinearization> {
    let spans = spans(attempts, u64::MAX, Mutant::None);
    let number = |&index: &u64| {
        let found = spans.binary_search_by_key(&index, Span::from);
        found.map(small).map_err(|_| NotALinearization::Unknown(index))
    };
    verify_order(model, model.init(), &spans, &order.iter().map(number).collect::<Result<Vec<u32>, _>>()?)
}

/// Verifies the order of one key's ops, given as indexes into `spans`.
pub(crate) fn verify_order<M: Model>(
    model: &M,
    initial: M::State,
    spans: &[Span<'_, M::Op>],
    order: &[u32],
) -> Result<(), NotALinearization> {
    let mut placed = vec![false; spans.len()];
    let mut states: SmallVec<[M::State; 1]> = smallvec![initial];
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
            return Err(NotALinearization::WrongAnswer(span.from()));
        }
    }
    match spans.iter().zip(placed).find(|(span, placed)| !span.is_open() && !placed) {
        Some((span, _)) => Err(NotALinearization::Missing(span.from())),
        None => Ok(()),
    }
}

/// Applies the op to these states; returns false if it fits none of them.
fn apply<M: Model>(model: &M, states: &mut SmallVec<[M::State; 1]>, span: &Span<'_, M::Op>) -> bool {
    if let [state] = &mut states[..]
        && let Some(fits) = model.advance(state, &span.attempt.op, span.ret(), span.when())
    {
        return fits;
    }
    *states = after(model, states, span);
    !states.is_empty()
}

/// All states that an op may leave, starting from any of these.
fn after<M: Model>(model: &M, states: &[M::State], span: &Span<'_, M::Op>) -> SmallVec<[M::State; 1]> {
    let mut left = SmallVec::new();
    for state in states {
        let mut next = SmallVec::new();
        model.step(state, &span.attempt.op, span.ret(), span.when(), &mut next);
        for state in next {
            if !left.contains(&state) {
                left.push(state);
            }
        }
    }
    left
}

/// An index into spans, as 32 bits.
pub(crate) fn small(number: usize) -> u32 {
    u32::try_from(number).expect("a history in memory has fewer than four billion ops")
}
