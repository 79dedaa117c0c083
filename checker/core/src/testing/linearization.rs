//! Verifies a whole [`Linearization`], in the form in which a verdict reports it.
//!
//! The checker itself verifies each key's order before it converts the order to line indexes. Tests use this
//! module to cover that conversion too. It is public because the integration tests need it.

use history::{Attempt, History};

use crate::evidence::certificate::{NotALinearization, small, verify_order};
use crate::interface::{Model, RetOf};
use crate::span::{Span, by_key, spans};
use crate::testing::Mutant;
use crate::verdict::{KeyOrder, Linearization};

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
