//! Checks histories against a step function, for ops and results of any type. This is the search behind the
//! test kit.
//!
//! `steps` presents the function to the engines, and `problem` runs one engine on one key. `search` divides
//! the budget among the keys and the engines, and `reduce` reduces a violation to a few results.

mod problem;
mod reduce;
mod search;
mod steps;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use history::{Attempt, History};

use self::problem::Call;
pub use self::reduce::{Blame, Contradiction, Correction};
use self::search::Search;
use self::steps::KeyOps;
pub use self::steps::{Deterministic, Nondeterministic, Step};
use crate::interface::Budget;
use crate::verdict::Why;

/// Looks for a key whose ops are not linearizable. Every key starts in the state `initial`.
///
/// Returns `None` if all keys are linearizable, and otherwise a closure that reduces the contradiction.
/// Reducing is deferred because it can cost more than the search.
pub fn refute<'a, State, Op, Ret, F>(
    initial: &'a State,
    step: &'a F,
    history: &'a History<Op, Ret>,
    budget: Budget,
) -> Result<Option<impl FnOnce() -> Contradiction + 'a>, Why>
where
    State: Clone + Eq + Hash,
    Op: Eq + Hash,
    Ret: Eq + Hash + Debug,
    F: Step<State, Op, Ret>,
{
    let mut keys: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for attempt in history.attempts.iter().filter(|attempt| !attempt.failed()) {
        keys.entry(&attempt.key).or_default().push(attempt);
    }
    let keys: Vec<_> = keys.into_values().map(|ops| KeyOps::new(initial, step, ops)).collect();
    let calls = |ops: &[&Attempt<Op, Ret>]| ops.iter().copied().map(Call::from_attempt).collect();
    let searches = keys.iter().map(|key| Search::new(key, calls(&key.attempts))).collect();

    let Some(refuted) = search::refute_any(searches, budget)? else { return Ok(None) };
    Ok(Some(move || {
        let key = &keys[refuted.key];
        reduce::reduce(key, &calls(&key.attempts), &refuted, budget)
    }))
}
