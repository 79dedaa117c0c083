//! A register: a single value with read, write and compare-and-set.
//!
//! The register starts empty, and a read then returns `null`. A compare-and-set that reports a mismatch is
//! checked too: `ok` with the result `false` means that at some point during the op, the register did *not*
//! hold the expected value. Knossos discards these results, so it misses the bugs that only they reveal.
//!
//! As JSON:
//!
//! | op | invocation | completion |
//! |---|---|---|
//! | read | `"f":"read","value":null` | `"value":7`, or `"value":null` when absent |
//! | write | `"f":"write","value":7` | `"value":7` |
//! | cas | `"f":"cas","value":[7,8]` | `"value":[7,8],"result":true` or `false`; without a result, true |
//!
//! Values are numbers, strings or booleans. Ops store them as integer IDs (see `interned`), and a
//! non-negative integer is its own ID.

mod explain;
mod precheck;
mod unanswered;

use history::{Completion, Invocation, Operation, Unreadable};
use serde_json::{Value, json};

use crate::engine::rules;
use crate::evidence::explain::{Explanation, Refuted};
use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::interned::{self, Shown};
use crate::models::{bad, fields};
use crate::span::Span;

/// An op on a register.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Returns the value.
    Read,
    /// Sets the value.
    Write(u64),
    /// Sets the value to `to` if it is `from`.
    Cas {
        /// The expected value.
        from: u64,
        /// The new value.
        to: u64,
    },
}

/// The result of a register op.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The value that was read, or `None` if the register was empty.
    Value(Option<u64>),
    /// The write was applied.
    Written,
    /// Whether a compare-and-set found the expected value, and set the new one.
    Swapped(bool),
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match *self {
            Op::Read => ("read", Value::Null),
            Op::Write(value) => ("write", interned::value(value)),
            Op::Cas { from, to } => ("cas", json!([interned::value(from), interned::value(to)])),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        match invocation.f.as_str() {
            "read" if invocation.value.is_null() => Ok(Op::Read),
            "read" => Err(bad("value", "read", "null in its invocation", &invocation.value)),
            "write" => match interned::number(&invocation.value) {
                Some(value) => Ok(Op::Write(value)),
                None => Err(bad("value", "write", ONE_VALUE, &invocation.value)),
            },
            "cas" => match pair(&invocation.value) {
                Some((from, to)) => Ok(Op::Cas { from, to }),
                None => Err(bad("value", "cas", "two values, [from, to]", &invocation.value)),
            },
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "read, write, cas" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        match *ret {
            Ret::Value(value) => {
                Completion { value: value.map_or(Value::Null, interned::value), result: None }
            }
            Ret::Written => Completion { value: self.invocation().value, result: None },
            Ret::Swapped(swapped) => {
                Completion { value: self.invocation().value, result: Some(json!(swapped)) }
            }
        }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let Completion { value, result } = completion;
        if *self == Op::Read {
            fields::result_in_value("read", completion)?;
        }
        match self {
            Op::Read if value.is_null() => Ok(Ret::Value(None)),
            Op::Read => match interned::number(value) {
                Some(value) => Ok(Ret::Value(Some(value))),
                None => Err(bad("value", "read", ONE_VALUE, value)),
            },
            _ if !self.repeats(value) => {
                Err(bad("value", &self.invocation().f, "the same as in its invocation, or null", value))
            }
            Op::Write(_) => fields::no_result(self, completion).map(|()| Ret::Written),
            Op::Cas { .. } => match result {
                Some(Value::Bool(swapped)) => Ok(Ret::Swapped(*swapped)),
                None | Some(Value::Null) => Ok(Ret::Swapped(true)),
                other => Err(bad("result", "cas", "true or false", &json!(other))),
            },
        }
    }

    fn is_write(&self) -> bool {
        match *self {
            Op::Read => false,
            Op::Write(_) => true,
            Op::Cas { from, to } => from != to,
        }
    }

    fn is_read(&self) -> bool {
        *self == Op::Read
    }

    fn is_rejected(&self, ret: &Ret) -> bool {
        *ret == Ret::Swapped(false)
    }
}

impl Op {
    /// True if the response's `value` is null or echoes the op's argument.
    fn repeats(&self, value: &Value) -> bool {
        match *self {
            _ if value.is_null() => true,
            Op::Read => false,
            Op::Write(asked) => interned::number(value) == Some(asked),
            Op::Cas { from, to } => pair(value) == Some((from, to)),
        }
    }
}

/// Describes a valid value in error messages. The hint is for histories that put `[key, value]` in `value`.
const ONE_VALUE: &str = "one value, such as 7 or \"a\" (a key has a field of its own: \"key\")";

fn pair(value: &Value) -> Option<(u64, u64)> {
    match value.as_array()?.as_slice() {
        [from, to] => Some((interned::number(from)?, interned::number(to)?)),
        _ => None,
    }
}

/// The model of a register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Register;

impl Model for Register {
    type Op = Op;
    type State = Option<u64>;

    fn init(&self) -> Option<u64> {
        None
    }

    fn advance(&self, state: &mut Option<u64>, op: &Op, ret: Option<&Ret>, _: Interval) -> Option<bool> {
        let (answer, after) = match *op {
            Op::Read => (Ret::Value(*state), *state),
            Op::Write(value) => (Ret::Written, Some(value)),
            Op::Cas { from, to } if *state == Some(from) => (Ret::Swapped(true), Some(to)),
            Op::Cas { .. } => (Ret::Swapped(false), *state),
        };
        *state = after;
        Some(ret.is_none_or(|given| *given == answer))
    }

    fn only_looks(&self, op: &Op, ret: Option<&Ret>) -> bool {
        matches!((op, ret), (Op::Read, _) | (Op::Cas { .. }, Some(Ret::Swapped(false))))
    }

    fn thin(&self, ops: &mut Vec<Span<'_, Op>>) {
        unanswered::thin(ops);
    }

    fn left_by(&self, earlier: &[Span<'_, Op>], later: &[Span<'_, Op>]) -> Option<Vec<Option<u64>>> {
        Some(unanswered::left_by(earlier, later))
    }

    fn show(&self, state: &Option<u64>) -> String {
        state.map_or_else(|| "nothing".to_owned(), |value| Shown(value).to_string())
    }

    fn explain(&self, refuted: &Refuted<'_, Register>) -> Explanation {
        explain::explain(refuted)
    }
}

/// Creates a linearizability checker for read/write registers.
pub fn register() -> Linearizable<Register> {
    named("register")
}

/// Creates a linearizability checker for registers with compare-and-set. It differs from `register` only in
/// its name, which matches the workload.
pub fn cas_register() -> Linearizable<Register> {
    named("cas-register")
}

fn named(name: &'static str) -> Linearizable<Register> {
    Linearizable::new(name, Register)
        .read_as(|state| state.map_or(Value::Null, interned::value))
        .ruled_by(&rules::REGISTER)
        .prechecked_by(&precheck::PRECHECK)
}
