//! Suggests `--initial` for a register that seems to have had a value before the first op.

use checker::Witness;
use history::{Attempt, History, Operation as _, Untyped};
use report::words::quote;
use serde_json::Value;

type Op<'a> = Attempt<Untyped<'a>, ()>;

/// Returns a hint to use `--initial` if an op saw a value that no write could have produced. Only ops invoked
/// before the first acknowledged write are considered.
pub(super) fn initial_value_hint(history: &History<Untyped<'_>, ()>, witness: &Witness) -> Option<String> {
    let has_effect = |op: &&Op<'_>| !op.failed() && !op.op.is_rejected(&());
    let of_key = history.attempts.iter().filter(|op| op.key == witness.key).filter(has_effect);
    let writes = of_key.clone().filter(|op| op.op.is_write());
    let first_acknowledgement = writes.clone().filter_map(acknowledged).min().unwrap_or(u64::MAX);

    let mut early = of_key.take_while(|op| op.invoked.index < first_acknowledgement);
    let value = early.find_map(|op| {
        let end = acknowledged(op).filter(|end| *end <= witness.prefix_ends)?;
        let seen = value_seen(op)?;
        let earlier = writes.clone().take_while(|write| write.invoked.index < end);
        let mut others = earlier.filter(|write| write.invoked != op.invoked);
        others.all(|write| value_written(write) != seen).then_some(seen)
    })?;
    let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Some(format!("if every key had the value {value} before the first op, add --initial {}", quote(&value)))
}

fn acknowledged(op: &Op<'_>) -> Option<u64> {
    Some(op.ret().and(op.completed)?.index)
}

/// Returns the value that a successful op found in the register, if there was one.
fn value_seen(op: &Op<'_>) -> Option<Value> {
    let mut invocation = op.op.invocation();
    let seen = match invocation.f.as_str() {
        "read" => op.op.completion(&()).value,
        "cas" => invocation.value[0].take(),
        _ => Value::Null,
    };
    (!seen.is_null()).then_some(seen)
}

fn value_written(write: &Op<'_>) -> Value {
    let mut invocation = write.op.invocation();
    if invocation.f == "cas" { invocation.value[1].take() } else { invocation.value }
}
