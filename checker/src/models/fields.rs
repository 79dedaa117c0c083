//! Refuses the parts of an answer that a model would otherwise drop.
//!
//! A write is acknowledged by the type of its line, and a read has its answer in `value`. But recorders also put
//! answers into `result`. If that were skipped, a write that says `false` would count as done.

use history::{Answered, Operation, Unreadable, meant_by, only_confirms};
use serde_json::Value;

use super::{bad, bad_value};

/// For ops that either happen or fail. The result may repeat the argument.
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

/// For ops whose answer is their value. The result may repeat it.
pub(super) fn answer_in_value(f: &str, answered: &Answered) -> Result<(), Unreadable> {
    match &answered.result {
        Some(result) if !only_confirms(result) && *result != answered.value => {
            Err(bad("result", f, "true or absent (the result belongs in `value`)", result))
        }
        _ => Ok(()),
    }
}

/// For ops whose answer repeats their argument, or leaves it out.
pub(super) fn same_argument<O: Operation + PartialEq>(op: &O, answered: &Answered) -> Result<(), Unreadable> {
    if answered.value.is_null() {
        return Ok(());
    }
    let mut repeated = op.ask();
    if repeated.value == answered.value {
        return Ok(());
    }
    // The same op may be written in another way, or with descriptive fields.
    repeated.value = answered.value.clone();
    if O::read_ask(&repeated).is_ok_and(|repeated| repeated == *op) {
        return Ok(());
    }
    Err(bad_value(&repeated.f, "the same as in its invocation, or null", &answered.value))
}

/// Whether an object lacks one of the `known` fields, and has an unknown one that resembles it.
pub(super) fn is_misspelt(object: &Value, known: &[&str]) -> bool {
    let Some(fields) = object.as_object() else { return false };
    let mut unknown = fields.keys().filter(|name| !known.contains(&name.as_str()));
    unknown.any(|name| {
        let missing: Vec<&str> = known.iter().copied().filter(|name| !fields.contains_key(*name)).collect();
        meant_by(name, &missing).is_some()
    })
}
