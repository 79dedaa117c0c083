//! An op with a user-defined name, whose argument and result are arbitrary JSON.

use std::collections::BTreeMap;

use history::{Attempt, Completion, History, Invocation, Operation, Outcome, Plain, Unreadable};
use serde_json::Value;

use super::retries::merge_retries;

/// The extra argument that marks a retry in a history file. Its value is [`Call::retry_of`]. User-defined
/// arguments can't have this name.
pub const RETRY_OF: &str = "@retry-of";

/// A user-defined op.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Call {
    pub(super) f: String,
    pub(super) value: Value,
    pub(super) is_write: bool,
    /// True if the completion's `value` equals the argument, and could be either an echo or the real result.
    /// The result is then treated as null.
    pub(super) is_answer_unclear: bool,
    pub(super) retry_of: Option<u64>,
}

impl Call {
    /// The argument with this name.
    pub fn argument(&self, name: &str) -> Option<&Value> {
        self.value.get(name)
    }

    /// Returns all arguments, so that the caller can replace the secrets in them.
    pub fn arguments_mut(&mut self) -> &mut Value {
        &mut self.value
    }

    /// If this call is a retry, returns the history index of the first attempt's invocation.
    pub fn retry_of(&self) -> Option<u64> {
        self.retry_of
    }
}

/// Records whether a history file puts the results of one kind of op in the `value` field, the `result` field
/// or both.
#[derive(Clone, Copy, Default)]
struct ResultFields {
    value: bool,
    result: bool,
}

/// Converts a history file's ops to calls, and [merges](merge_retries) retries.
///
/// A completion is ambiguous if its `value` equals the argument and it has no `result`. Jepsen's clients put
/// the result in `value`, while other clients echo the argument there. The other completions of the same kind
/// of op show which convention applies. If they have results in both fields or in neither, the result is
/// marked as unclear.
pub fn calls_of(history: History<Plain, Completion>) -> History<Call, Value> {
    let mut fields: BTreeMap<String, ResultFields> = BTreeMap::new();
    for attempt in &history.attempts {
        let Plain(asked) = &attempt.op;
        let used = fields.entry(asked.f.clone()).or_default();
        match attempt.ret() {
            Some(Completion { result: Some(_), .. }) => used.result = true,
            Some(Completion { value, .. }) if *value != asked.value && !value.is_null() => used.value = true,
            _ => {}
        }
    }

    let History { attempts, nemesis, lines, torn } = history;
    let attempts = attempts.into_iter().map(|attempt| {
        let Attempt { process, node, key, op: Plain(asked), invoked, completed, outcome } = attempt;
        let mut op = Call::read_invocation(&asked).expect("a call accepts any op name");
        let used = fields[&op.f];
        let results_in_value = used.value && !used.result;
        let outcome = match outcome {
            Outcome::Ok(Completion { result: Some(answer), .. }) => Outcome::Ok(answer),
            Outcome::Ok(Completion { value, .. }) if value != asked.value || results_in_value => {
                Outcome::Ok(value)
            }
            Outcome::Ok(_) => {
                op.is_answer_unclear = used.value == used.result && !op.value.is_null();
                Outcome::Ok(Value::Null)
            }
            Outcome::Fail(why) => Outcome::Fail(why),
            Outcome::Info(why) => Outcome::Info(why),
        };
        Attempt { process, node, key, op, invoked, completed, outcome }
    });
    History { attempts: merge_retries(attempts.collect()), nemesis, lines, torn }
}

/// Returns a string's contents without quotes, or any other value as JSON.
pub fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl Operation for Call {
    type Ret = Value;

    const TIMES_MAY_DECREASE: bool = true;

    fn invocation(&self) -> Invocation {
        let mut value = self.value.clone();
        if let Some(index) = self.retry_of {
            value[RETRY_OF] = index.into();
        }
        Invocation { f: self.f.clone(), value }
    }

    fn read_invocation(Invocation { f, value }: &Invocation) -> Result<Call, Unreadable> {
        // A history doesn't record which ops are read-only, so guess from the name.
        let is_write = !matches!(f.as_str(), "read" | "get");
        let mut value = value.clone();
        let marker = value.as_object_mut().and_then(|arguments| arguments.shift_remove(RETRY_OF));
        let retry_of = marker.as_ref().and_then(Value::as_u64);
        Ok(Call { f: f.clone(), value, is_write, is_answer_unclear: false, retry_of })
    }

    fn completion(&self, ret: &Value) -> Completion {
        if self.value.is_null() {
            return Completion { value: ret.clone(), result: None };
        }
        Completion { value: self.invocation().value, result: Some(ret.clone()).filter(|ret| !ret.is_null()) }
    }

    fn read_completion(&self, Completion { value, result }: &Completion) -> Result<Value, Unreadable> {
        Ok(match result {
            Some(result) => result.clone(),
            None if *value == self.value || *value == self.invocation().value => Value::Null,
            None => value.clone(),
        })
    }

    fn is_write(&self) -> bool {
        self.is_write
    }

    /// Always false, because the harness can't tell whether a user-defined result is a rejection.
    fn is_rejected(&self, _: &Value) -> bool {
        false
    }
}
