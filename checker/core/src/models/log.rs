//! A log: values are appended, each gets the next offset, and reads go from an offset to the end.
//!
//! Entries are immutable, so responses reveal a lot. An append returns its offset, and a read shows both the
//! offsets of its values and where the log ended.
//!
//! As JSON:
//!
//! - `"f":"append","value":7` completes with `"value":7,"result":3`. The result is the offset, counted
//!   from 0.
//! - `"f":"read","value":2` completes with `"value":2,"result":[9,7]`. The result lists all values from
//!   offset 2 on, and is `[]` if there are none yet.
//!
//! Reads with a limit, which reveal less, and log truncation are out of scope.

use std::sync::Arc;

use history::{Completion, Invocation, Operation, Unreadable};
use serde_json::{Value, json};

use crate::engine::rules;
use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::interned::{self, Shown};
use crate::models::set::is_list;
use crate::models::{bad, fields};

/// An op on a log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Adds a value to the end.
    Append(u64),
    /// Returns the values from an offset to the end.
    Read {
        /// The offset of the first value to return, counted from 0.
        from: u64,
    },
}

/// The result of a log op.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The offset of the appended value.
    Offset(u64),
    /// The values that were read.
    Values(Arc<[u64]>),
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match *self {
            Op::Append(value) => ("append", interned::value(value)),
            Op::Read { from } => ("read", json!(from)),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        let number = || match invocation.value.as_u64() {
            Some(number) => Ok(number),
            None => Err(bad("value", &invocation.f, "a number from 0", &invocation.value)),
        };
        match invocation.f.as_str() {
            "append" => match interned::number(&invocation.value) {
                Some(value) => Ok(Op::Append(value)),
                None => Err(bad("value", "append", "one value, such as 7 or \"a\"", &invocation.value)),
            },
            "read" => Ok(Op::Read { from: number()? }),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "append, read" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let result = match ret {
            Ret::Offset(offset) => json!(offset),
            Ret::Values(values) => values.iter().copied().map(interned::value).collect(),
        };
        Completion { value: self.invocation().value, result: Some(result) }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let Completion { value, result } = completion;
        let Invocation { f, value: invocation } = self.invocation();
        if !value.is_null() && interned::number(value) != interned::number(&invocation) {
            return Err(bad("value", &f, "the same as in its invocation, or null", value));
        }
        let found = result.as_ref().unwrap_or(&Value::Null);
        let (ret, expected) = match self {
            Op::Append(_) => (found.as_u64().map(Ret::Offset), "an offset"),
            Op::Read { .. } => {
                let values = found.as_array().and_then(|all| all.iter().map(interned::number).collect());
                (values.map(Ret::Values), "a list of values")
            }
        };
        ret.ok_or_else(|| bad("result", &f, expected, found))
    }

    fn is_impossible(&self, completion: &Completion) -> bool {
        let has_expected_type = completion.result.as_ref().is_some_and(|result| match self {
            Op::Append(_) => result.is_i64(),
            Op::Read { .. } => is_list(result),
        });
        has_expected_type && fields::same_argument(self, completion).is_ok()
    }
}

/// The model of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Log;

impl Log {
    /// Returns the result of `op` on a log that contains `values`.
    fn answer(values: &[u64], op: Op) -> Ret {
        match op {
            Op::Append(_) => Ret::Offset(values.len() as u64),
            Op::Read { from } => {
                let from = usize::try_from(from).unwrap_or(usize::MAX).min(values.len());
                Ret::Values(values[from..].into())
            }
        }
    }
}

impl Model for Log {
    type Op = Op;
    type State = Arc<Vec<u64>>;

    fn init(&self) -> Arc<Vec<u64>> {
        Arc::default()
    }

    fn advance(&self, state: &mut Arc<Vec<u64>>, op: &Op, ret: Option<&Ret>, _: Interval) -> Option<bool> {
        let fits = ret.is_none_or(|given| *given == Log::answer(state, *op));
        if fits && let Op::Append(value) = *op {
            Arc::make_mut(state).push(value);
        }
        Some(fits)
    }

    fn only_looks(&self, op: &Op, _: Option<&Ret>) -> bool {
        matches!(op, Op::Read { .. })
    }

    fn heap(&self, state: &Arc<Vec<u64>>) -> usize {
        size_of_val(state.as_slice())
    }

    fn show(&self, state: &Arc<Vec<u64>>) -> String {
        let last = state.len().saturating_sub(SHOWN);
        let shown: Vec<String> = state[last..].iter().map(|&value| Shown(value).to_string()).collect();
        let before = if last == 0 { String::new() } else { format!("{last} values, then ") };
        format!("{before}[{}]", shown.join(", "))
    }
}

/// The number of values at the end of a log that an explanation lists.
const SHOWN: usize = 8;

/// Creates a linearizability checker for append-only logs.
pub fn log() -> Linearizable<Log> {
    Linearizable::new("log", Log)
        .read_as(|state| state.iter().copied().map(interned::value).collect())
        .ruled_by(&rules::LOG)
}
