//! Helpers for checkers that identify a write by its value, and therefore need unique values.
//!
//! A write that failed did not happen, so a client may try its value again.

use std::hash::Hash;

use history::{Attempt, History, Operation};
use rustc_hash::FxHashMap;

use crate::interface::Caveat;

/// True if `write` should be recorded as the source of its value, given the `earlier` write of the same
/// value, if any. A failed write never replaces an earlier write.
pub(super) fn replaces<O, R>(write: &Attempt<O, R>, earlier: Option<&Attempt<O, R>>) -> bool {
    earlier.is_none() || !write.failed()
}

/// Reports two writes with the same `value` that may both have taken effect. `what` names the value in the
/// message.
pub(super) fn repeated<'a, O: Operation, V: Eq + Hash>(
    history: &'a History<O, O::Ret>,
    what: &str,
    value: impl Fn(&'a Attempt<O, O::Ret>) -> Option<V>,
) -> Option<Caveat> {
    let mut first_lines = FxHashMap::default();
    history.attempts.iter().filter(|attempt| !attempt.failed()).find_map(|attempt| {
        let second = attempt.invoked.index;
        let first = first_lines.insert(value(attempt)?, second)?;
        Some(Caveat::Uncheckable(format!(
            "each `{}` needs {what} of its own, and those at index {first} and {second} have the same",
            attempt.op.invocation().f
        )))
    })
}
