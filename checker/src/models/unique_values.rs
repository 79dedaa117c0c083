//! For checkers that know a write by its value, and so need each value to be written once.
//!
//! A write that failed did not happen, so a client may try its value again.

use std::hash::Hash;

use history::{Attempt, History, Operation};
use rustc_hash::FxHashMap;

use crate::interface::Caveat;

/// Whether the checker must know the value by this write, given the earlier write with the same value.
pub(super) fn replaces<O, R>(write: &Attempt<O, R>, earlier: Option<&Attempt<O, R>>) -> bool {
    earlier.is_none() || !write.failed()
}

/// Objects to two writes with the same `value` that both may have happened. `what` names the value.
pub(super) fn repeated<'a, O: Operation, V: Eq + Hash>(
    history: &'a History<O, O::Ret>,
    what: &str,
    value: impl Fn(&'a Attempt<O, O::Ret>) -> Option<V>,
) -> Option<Caveat> {
    let mut first_lines = FxHashMap::default();
    history.attempts.iter().filter(|attempt| !attempt.failed()).find_map(|attempt| {
        let second = attempt.invoked.index;
        let first = first_lines.insert(value(attempt)?, second)?;
        Some(Caveat::Unfit(format!(
            "each `{}` needs {what} of its own, and those at index {first} and {second} have the same",
            attempt.op.ask().f
        )))
    })
}
