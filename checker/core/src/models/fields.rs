//! Rejects response fields that a model would otherwise silently ignore.
//!
//! A write is acknowledged by its line's type, and a read returns its data in `value`. However, some
//! recorders put the outcome in `result`. If that field were ignored, a write with `"result":false` would
//! count as successful.

use history::{Completion, Operation, Unreadable, meant_by, only_confirms};
use serde_json::Value;

use super::{bad, bad_value};

/// Checks that `result`, if present, only confirms success or echoes the argument.
pub(super) fn no_result(op: &impl Operation, completion: &Completion) -> Result<(), Unreadable> {
    let Some(result) = completion.result.as_ref().filter(|result| !only_confirms(result)) else {
        return Ok(());
    };
    let invocation = op.invocation();
    if *result == invocation.value && *result != false {
        return Ok(());
    }
    Err(bad("result", &invocation.f, "true or absent (a rejected op ends with `fail`)", result))
}

/// Checks that `result`, if present, only confirms success or repeats `value`.
pub(super) fn result_in_value(f: &str, completion: &Completion) -> Result<(), Unreadable> {
    match &completion.result {
        Some(result) if !only_confirms(result) && *result != completion.value => {
            Err(bad("result", f, "true or absent (the result belongs in `value`)", result))
        }
        _ => Ok(()),
    }
}

/// Checks that the response's `value` is null or echoes the op's argument.
pub(super) fn same_argument<O: Operation + PartialEq>(
    op: &O,
    completion: &Completion,
) -> Result<(), Unreadable> {
    if completion.value.is_null() {
        return Ok(());
    }
    let mut repeated = op.invocation();
    if repeated.value == completion.value {
        return Ok(());
    }
    // Compare the parsed ops, because the response may encode the same op differently or add descriptive
    // fields.
    repeated.value = completion.value.clone();
    if O::read_invocation(&repeated).is_ok_and(|repeated| repeated == *op) {
        return Ok(());
    }
    Err(bad_value(&repeated.f, "the same as in its invocation, or null", &completion.value))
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
