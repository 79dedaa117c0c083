//! The ops of a mutex.
//!
//! | op | invocation | completion |
//! |---|---|---|
//! | acquire | `"f":"acquire","value":null` | the same |
//! | release | `"f":"release","value":null` | the same |
//!
//! A number or a string in `value`, such as a request ID, is ignored.
//!
//! Acquiring a held mutex, or releasing a mutex that the process does not hold, has no effect and must be
//! recorded as `fail`. An `ok` line with `false` is therefore rejected.

use serde_json::Value;

use crate::ops::confirmation::denies;
use crate::ops::{Completion, Invocation, Operation, Unreadable};

/// An op of a mutex.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MutexOp {
    /// Takes the mutex.
    Acquire,
    /// Releases the mutex.
    Release,
}

/// The result of a successful mutex op.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct MutexDone;

impl Operation for MutexOp {
    type Ret = MutexDone;

    fn invocation(&self) -> Invocation {
        let f = match self {
            MutexOp::Acquire => "acquire",
            MutexOp::Release => "release",
        };
        Invocation { f: f.to_owned(), value: Value::Null }
    }

    fn read_invocation(invocation: &Invocation) -> Result<MutexOp, Unreadable> {
        let op = match invocation.f.as_str() {
            "acquire" => MutexOp::Acquire,
            "release" => MutexOp::Release,
            other => return Err(Unreadable::UnknownF { f: other.to_owned(), known: "acquire, release" }),
        };
        // The value is ignored, so reject types that could carry meaning. For example, `["door", 1]` might
        // select one of several mutexes.
        if invocation.value.is_array() || invocation.value.is_object() || invocation.value.is_boolean() {
            let expected = "null, a number or a string (the name of a mutex has a field of its own: \"key\")";
            return Err(op.bad("value", expected, &invocation.value));
        }
        Ok(op)
    }

    fn completion(&self, _: &MutexDone) -> Completion {
        Completion { value: Value::Null, result: None }
    }

    /// Ignores extra data in the result, such as a lease or token.
    fn read_completion(&self, Completion { value, result }: &Completion) -> Result<MutexDone, Unreadable> {
        if *value == false {
            return Err(self.bad("value", "anything but false (a rejected op ends with `fail`)", value));
        }
        match result {
            None | Some(Value::Bool(true)) => Ok(MutexDone),
            // Accept null only for a release. For an acquire, it could mean that the mutex was already held.
            Some(Value::Null) if *self == MutexOp::Release => Ok(MutexDone),
            Some(Value::String(word)) if word.eq_ignore_ascii_case("ok") => Ok(MutexDone),
            Some(token) if token.as_u64().is_some_and(|token| token > 0) => Ok(MutexDone),
            Some(Value::Object(lease)) if !lease.iter().any(|(name, field)| denies(name, field)) => {
                Ok(MutexDone)
            }
            Some(other) => Err(self.bad("result", "true or absent (a rejected op ends with `fail`)", other)),
        }
    }
}

impl MutexOp {
    fn bad(self, field: &'static str, expected: &'static str, found: &Value) -> Unreadable {
        Unreadable::BadValue { field, f: self.invocation().f, expected, found: found.to_string() }
    }
}
