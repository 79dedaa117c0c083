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

use history::{Answered, Asked, Operation, Unreadable};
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

    fn ask(&self) -> Asked {
        let (f, value) = match *self {
            Op::Append(value) => ("append", interned::value(value)),
            Op::Read { from } => ("read", json!(from)),
        };
        Asked { f: f.to_owned(), value }
    }

    fn read_ask(asked: &Asked) -> Result<Op, Unreadable> {
        let number = || match asked.value.as_u64() {
            Some(number) => Ok(number),
            None => Err(bad("value", &asked.f, "a number from 0", &asked.value)),
        };
        match asked.f.as_str() {
            "append" => match interned::number(&asked.value) {
                Some(value) => Ok(Op::Append(value)),
                None => Err(bad("value", "append", "one value, such as 7 or \"a\"", &asked.value)),
            },
            "read" => Ok(Op::Read { from: number()? }),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "append, read" }),
        }
    }

    fn answer(&self, ret: &Ret) -> Answered {
        let result = match ret {
            Ret::Offset(offset) => json!(offset),
            Ret::Values(values) => values.iter().copied().map(interned::value).collect(),
        };
        Answered { value: self.ask().value, result: Some(result) }
    }

    fn read_answer(&self, answered: &Answered) -> Result<Ret, Unreadable> {
        let Answered { value, result } = answered;
        let Asked { f, value: asked } = self.ask();
        if !value.is_null() && interned::number(value) != interned::number(&asked) {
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

    fn is_impossible(&self, answered: &Answered) -> bool {
        let has_expected_type = answered.result.as_ref().is_some_and(|result| match self {
            Op::Append(_) => result.is_i64(),
            Op::Read { .. } => is_list(result),
        });
        has_expected_type && fields::same_argument(self, answered).is_ok()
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
