//! Rejects response fields that a model would otherwise silently ignore.
//!
//! A write is acknowledged by its line's type, and a read returns its data in `value`. However, some
//! recorders put the outcome in `result`. If that field were ignored, a write with `"result":false` would
//! count as successful.

use history::{Answered, Operation, Unreadable, meant_by, only_confirms};
use serde_json::Value;

use super::{bad, bad_value};

/// Checks that `result`, if present, only confirms success or echoes the argument.
pub(super) fn no_result(op: &impl Operation, answered: &Answered) -> Result<(), Unreadable> {
    let Some(result) = answered.result.as_ref().filter(|result| !only_confirms(result)) else {
        return Ok(());
    };
    let asked = op.ask();
    if *result == asked.value && *result != false {
        return Ok(());
    }
    Err(bad("result", &asked.f, "true or absent (a rejected op ends with `fail`)", result))
}

/// Checks that `result`, if present, only confirms success or repeats `value`.
pub(super) fn answer_in_value(f: &str, answered: &Answered) -> Result<(), Unreadable> {
    match &answered.result {
        Some(result) if !only_confirms(result) && *result != answered.value => {
            Err(bad("result", f, "true or absent (the result belongs in `value`)", result))
        }
        _ => Ok(()),
    }
}

/// Checks that the response's `value` is null or echoes the op's argument.
pub(super) fn same_argument<O: Operation + PartialEq>(op: &O, answered: &Answered) -> Result<(), Unreadable> {
    if answered.value.is_null() {
        return Ok(());
    }
    let mut repeated = op.ask();
    if repeated.value == answered.value {
        return Ok(());
    }
    // Compare the parsed ops, because the response may encode the same op differently or add descriptive
    // fields.
    repeated.value = answered.value.clone();
    if O::read_ask(&repeated).is_ok_and(|repeated| repeated == *op) {
        return Ok(());
    }
    Err(bad_value(&repeated.f, "the same as in its invocation, or null", &answered.value))
}

/// True if `object` has an unknown field that looks like a misspelling of a `known` field that it lacks.
pub(super) fn is_misspelt(object: &Value, known: &[&str]) -> bool {
    let Some(fields) = object.as_object() else { return false };
    let mut unknown = fields.keys().filter(|name| !known.contains(&name.as_str()));
    unknown.any(|name| {
        let missing: Vec<&str> = known.iter().copied().filter(|name| !fields.contains_key(*name)).collect();
        meant_by(name, &missing).is_some()
    })
}
