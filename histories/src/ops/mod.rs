//! Converts ops and their results to and from JSON.

pub(crate) mod confirmation;
pub(crate) mod mutex;
pub(crate) mod plain;
pub(crate) mod txn;
pub(crate) mod values;

use serde_json::Value;

use txn::AsTxn;

/// The op type of a workload, and its encoding in a history.
///
/// To keep histories readable without tools, an op is written as two plain fields: its name in `f` and its
/// argument in `value`. The completion repeats both, except that a successful read replaces the `null`
/// argument with the value that it read.
pub trait Operation: Sized + Clone {
    /// The result of a successful op.
    type Ret: Clone;

    /// Lets readers parse steps directly, without building JSON values. Only [`Txn`](crate::Txn) sets this.
    const TXN: Option<AsTxn<Self>> = None;

    /// True if the reader should move the top-level fields listed in `details::DETAILS`, such as
    /// `offset`, into the `result` of an `ok` line.
    const HAS_DETAILS: bool = false;

    /// Whether timestamps in a JSON history may decrease, as when several threads write to one file.
    /// Timestamps that contradict the order of two successful ops are still rejected.
    const TIMES_MAY_DECREASE: bool = false;

    /// Encodes this op as the fields of an invocation.
    fn invocation(&self) -> Invocation;

    /// Decodes an op from the fields of an invocation.
    fn read_invocation(invocation: &Invocation) -> Result<Self, Unreadable>;

    /// Returns this op with a modifier such as [`FINAL_READ`](crate::FINAL_READ) applied, or `None` if the op
    /// does not support the modifier.
    fn modified(&self, _name: &str) -> Option<Self> {
        None
    }

    /// True if the op applies to all keys, so it needs no key even when other ops have one.
    fn is_about_all_keys(&self) -> bool {
        false
    }

    /// Encodes a result as the fields of an `ok` line.
    ///
    /// If the op has an argument, repeat it in `value` and put the response in `result`. Diagrams then show
    /// both, as in `withdraw 2 → 4`.
    fn completion(&self, ret: &Self::Ret) -> Completion;

    /// Decodes this op's result from the fields of its `ok` line.
    fn read_completion(&self, completion: &Completion) -> Result<Self::Ret, Unreadable>;

    /// True if an undecodable result points to a bug in the system under test instead of the recorder.
    /// Examples are a set with a duplicate element, or a negative offset.
    fn is_impossible(&self, _: &Completion) -> bool {
        false
    }

    /// Maps an [impossible](Operation::is_impossible) result to a representable result that the checker will
    /// report as a violation. Returns `None` if the recorder could be at fault instead of the system, and the
    /// reader then rejects the file.
    fn read_impossible(&self, _: &Completion) -> Option<Self::Ret> {
        None
    }

    /// True if the op tries to change the state. By default, any op without a read-like name is a write.
    fn is_write(&self) -> bool {
        !matches!(self.invocation().f.as_str(), "read" | "get" | "query" | "losses" | "watch")
    }

    /// True if the op observes the state. A transaction can be both a read and a write.
    fn is_read(&self) -> bool {
        !self.is_write()
    }

    /// True if the result means that the system rejected the op, like a compare-and-set that found a
    /// different value. By default, this holds for a write that returned `false`.
    fn is_rejected(&self, ret: &Self::Ret) -> bool {
        self.is_write() && self.completion(ret).result == Some(Value::Bool(false))
    }
}

/// The name of an op and its argument.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Invocation {
    /// The name: `read`, `write`, `cas`, …
    pub f: String,
    /// The argument; `null` if there is none.
    pub value: Value,
}

/// The fields of an `ok` line, except for the name of the op.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Completion {
    /// The repeated argument, or the value that was read.
    pub value: Value,
    /// The result, for ops that have both an argument and a result, such as a compare-and-set.
    pub result: Option<Value>,
}

/// An error while decoding an op or its result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unreadable {
    /// There is no such op.
    #[error("unknown f `{f}`: this model supports {known}")]
    UnknownF {
        /// The unknown op name.
        f: String,
        /// The names of the supported ops.
        known: &'static str,
    },
    /// A value has the wrong type.
    #[error("the {field} of `{f}` must be {expected}, found {}", start_of(found))]
    BadValue {
        /// The field: `value` or `result`.
        field: &'static str,
        /// The name of the op.
        f: String,
        /// A description of the valid values.
        expected: &'static str,
        /// The actual value, as JSON.
        found: String,
    },
}

/// Truncates a value for use in an error message.
fn start_of(value: &str) -> String {
    const MAX_SHOWN_CHARS: usize = 200;
    match value.char_indices().nth(MAX_SHOWN_CHARS) {
        Some((end, _)) => format!("{} … ({} bytes)", &value[..end], value.len()),
        None => value.to_owned(),
    }
}
