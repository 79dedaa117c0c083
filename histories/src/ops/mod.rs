//! Ops and their answers, as JSON.

pub(crate) mod confirmation;
pub(crate) mod mutex;
pub(crate) mod plain;
pub(crate) mod txn;
pub(crate) mod values;

use serde_json::Value;

use txn::AsTxn;

/// The ops of a workload, and their answers.
///
/// To be readable without tools, an op is written as two plain fields: `f`, its name, and `value`, its
/// argument. The line that ends it repeats both; the `ok` line of a read has the value that was read instead
/// of the `null` in its invocation.
pub trait Operation: Sized + Clone {
    /// The answer to an op that happened.
    type Ret: Clone;

    /// Set only by [`Txn`](crate::Txn): readers parse its steps without the detour through JSON values.
    #[doc(hidden)]
    const TXN: Option<AsTxn<Self>> = None;

    /// Whether the [details](crate::DETAILS) of an `ok` line belong to its `result`.
    const HAS_DETAILS: bool = false;

    /// Whether a line of JSON may have an earlier time than the line before it, as when several threads write one
    /// file. Times that contradict the order of two ops are refused in any case.
    const TIMES_MAY_DECREASE: bool = false;

    /// The fields of this op.
    fn ask(&self) -> Asked;

    /// The op with these fields.
    fn read_ask(asked: &Asked) -> Result<Self, Unreadable>;

    /// The same op with a field that changes what was asked, such as [`FINAL_READ`](crate::FINAL_READ). `None` if it does
    /// not know that modifier.
    fn modified(&self, _name: &str) -> Option<Self> {
        None
    }

    /// Whether the op concerns all keys, so that it needs none even if the other ops have keys.
    fn is_about_all_keys(&self) -> bool {
        false
    }

    /// The fields of an `ok` line with this answer.
    ///
    /// If the op has an argument, repeat it in `value` and put the response in `result`. Diagrams then show both, as in
    /// `withdraw 2 → 4`.
    fn answer(&self, ret: &Self::Ret) -> Answered;

    /// The answer to this op, from the fields of its `ok` line.
    fn read_answer(&self, answered: &Answered) -> Result<Self::Ret, Unreadable>;

    /// Whether an answer that cannot be read still is one, from a system that is broken: a list with one element
    /// of a set twice, a negative offset. Otherwise the recorder has a bug.
    fn is_impossible(&self, _: &Answered) -> bool {
        false
    }

    /// For an [impossible](Operation::is_impossible) answer in a file: an answer that the checker will find wrong.
    /// `None` if the mistake may as well be the recorder's. Then the file is refused.
    fn read_impossible(&self, _: &Answered) -> Option<Self::Ret> {
        None
    }

    /// Whether the op asks for a change of the state. By default, every op does that is not named like a read.
    fn is_write(&self) -> bool {
        !matches!(self.ask().f.as_str(), "read" | "get" | "query" | "losses" | "watch")
    }

    /// Whether the op asks to be shown the state. A transaction can be both a read and a write.
    fn is_read(&self) -> bool {
        !self.is_write()
    }

    /// Whether this answer says that the op was turned down: it has neither changed nor shown what it asked for.
    /// By default, that is a write with the result `false`.
    fn is_refused(&self, ret: &Self::Ret) -> bool {
        self.is_write() && self.answer(ret).result == Some(Value::Bool(false))
    }
}

/// The name of an op and its argument.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Asked {
    /// The name: `read`, `write`, `cas`, …
    pub f: String,
    /// The argument; `null` if there is none.
    pub value: Value,
}

/// The fields of an `ok` line, except for the name of the op.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answered {
    /// The argument again, or what was read.
    pub value: Value,
    /// The answer, for ops that have both an argument and an answer, such as a compare-and-set.
    pub result: Option<Value>,
}

/// Fields that are no op of this workload, or no answer to the op.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unreadable {
    /// There is no such op.
    #[error("unknown f `{f}`: this model supports {known}")]
    UnknownF {
        /// Its name.
        f: String,
        /// The names of all ops.
        known: &'static str,
    },
    /// A value has the wrong type.
    #[error("the {field} of `{f}` must be {expected}, found {}", start_of(found))]
    BadValue {
        /// The field: `value` or `result`.
        field: &'static str,
        /// The name of the op.
        f: String,
        /// What the field must be.
        expected: &'static str,
        /// What it is, as JSON.
        found: String,
    },
}

/// As much of a value as a message can hold.
fn start_of(value: &str) -> String {
    const SHOWN: usize = 200;
    match value.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{} … ({} bytes)", &value[..end], value.len()),
        None => value.to_owned(),
    }
}
