//! The ops of a mutex.
//!
//! | op | asked | answered |
//! |---|---|---|
//! | acquire | `"f":"acquire","value":null` | the same |
//! | release | `"f":"release","value":null` | the same |
//!
//! To acquire a held mutex is a `fail`, and so is a release by a process that does not hold it: neither
//! changes anything. An `ok` line that says `false` is therefore refused.

use serde_json::Value;

use crate::ops::{Answered, Asked, Operation, Unreadable};

/// An op of a mutex.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MutexOp {
    /// Takes the mutex.
    Acquire,
    /// Gives it back.
    Release,
}

/// The answer of a mutex: the op succeeded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct MutexDone;

impl Operation for MutexOp {
    type Ret = MutexDone;

    fn ask(&self) -> Asked {
        let f = match self {
            MutexOp::Acquire => "acquire",
            MutexOp::Release => "release",
        };
        Asked { f: f.to_owned(), value: Value::Null }
    }

    fn read_ask(asked: &Asked) -> Result<MutexOp, Unreadable> {
        match asked.f.as_str() {
            "acquire" => Ok(MutexOp::Acquire),
            "release" => Ok(MutexOp::Release),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "acquire, release" }),
        }
    }

    fn answer(&self, _: &MutexDone) -> Answered {
        Answered { value: Value::Null, result: None }
    }

    /// Other data in the value, such as a lease, is skipped, and so is a token in the result.
    fn read_answer(&self, Answered { value, result }: &Answered) -> Result<MutexDone, Unreadable> {
        let refusal = |field, expected, found: &Value| {
            Err(Unreadable::BadValue { field, f: self.ask().f, expected, found: found.to_string() })
        };
        if *value == false {
            return refusal(
                "value",
                "anything but false (an op that was turned down ends with `fail`)",
                value,
            );
        }
        match result {
            None | Some(Value::Bool(true)) => Ok(MutexDone),
            // From an acquire, null may mean that the mutex is held.
            Some(Value::Null) if *self == MutexOp::Release => Ok(MutexDone),
            Some(Value::String(word)) if word.eq_ignore_ascii_case("ok") => Ok(MutexDone),
            Some(token) if token.as_u64().is_some_and(|token| token > 0) => Ok(MutexDone),
            Some(other) => {
                refusal("result", "true or left out (an op that was turned down ends with `fail`)", other)
            }
        }
    }
}
