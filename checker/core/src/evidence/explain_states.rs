//! Explains a contradiction that involves many ops by listing the possible states.
//!
//! For example, a stale balance is wrong only because of all the transfers before it, and a list of forty ops
//! is unreadable. It is shorter to list the states that were possible where the search got stuck.

use crate::evidence::explain::{Explanation, Refuted, by_listing_ops};
use crate::interface::Model;
use crate::span::Span;

/// A contradiction of at most this many ops is explained by listing the ops.
const FEW_OPS: usize = 5;
/// The maximum number of possible states that an explanation lists instead of the ops.
const FEW_STATES: usize = 4;

/// Lists the contradicting ops, unless there are many ops and only a few possible states to list instead.
pub(crate) fn few_ops_or_states<M: Model>(
    refuted: &Refuted<'_, M>,
    statement: impl Fn(&Span<'_, M::Op>) -> String,
) -> Option<Explanation> {
    let few = refuted.contradiction.as_ref().is_some_and(|found| found.needed.len() <= FEW_OPS);
    let by_ops = || by_listing_ops(refuted, &statement);
    if few {
        return by_ops();
    }
    let last = refuted.last_before(|_| true);
    let (true, Some(states), Some(other)) =
        (refuted.states.len() <= FEW_STATES, refuted.possible_states(), last)
    else {
        return by_ops();
    };
    Some(Explanation {
        sentence: format!(
            "{}, but after all ops acknowledged before, the state can only be {states}; last known before: {}",
            statement(refuted.culprit()),
            statement(&refuted.spans[other])
        ),
        named: vec![refuted.culprit, other],
    })
}
