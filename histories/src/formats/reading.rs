//! The interpretation of ambiguous lines.
//!
//! Clients differ, so the same line may mean different things. Jepsen's `:fail` says that an op did not
//! happen, and no more. But if a client is known to fail a compare-and-set for one reason only, namely that
//! the register held another value, then the line is evidence. And a `nil` that was read may mean that there
//! was no value, or that there was no answer.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::formats::line::LineFields;
use crate::json::{RawLine, Type, shortened};
use crate::ops::{Answered, Asked, Operation};

/// How to interpret a refused compare-and-set, and a `nil` that was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reading {
    /// A refused compare-and-set is an answer: the register held another value at some moment in between. A
    /// `nil` that was read means that there was no value.
    ///
    /// Right for the logs of Jepsen's test of etcd in 2014. Wrong for clients that fail for other reasons,
    /// too: then correct systems look broken.
    Literal,
    /// As in Knossos: a refused compare-and-set did not happen, and says no more than that. A `nil` that was
    /// read from a register may stand for any value, so the read is ignored, like a failed one.
    ///
    /// Always safe, but blind to wrong refusals and to lost values that were read as `nil`.
    Knossos,
}

impl Reading {
    /// The name used on command lines.
    pub fn name(self) -> &'static str {
        match self {
            Reading::Literal => "literal",
            Reading::Knossos => "knossos",
        }
    }
}

/// Parts of errors that name another cause than the value of the register. Clients have too many names for a refusal to
/// list those instead.
const OTHER_CAUSES: &[&str] = &[
    "abort",
    "busy",
    "closed",
    "conflict",
    "conn",
    "deadlock",
    "leader",
    "master",
    "network",
    "overload",
    "primary",
    "quorum",
    "read-only",
    "readonly",
    "retry",
    "rollback",
    "serializ",
    "shutdown",
    "socket",
    "throttl",
    "time-out",
    "timed",
    "timeout",
    "too-many",
    "unavailable",
    "unreachable",
];

/// Whether a compare-and-set that failed with this error may have found another value.
pub(crate) fn may_be_refusal(error: Option<&str>) -> bool {
    let error = error.unwrap_or_default().to_lowercase();
    !OTHER_CAUSES.iter().any(|cause| error.contains(cause))
}

/// A compare-and-set that was refused, without another reason.
pub(crate) fn refused_cas(found: LineFields, reading: Reading) -> LineFields {
    let found = LineFields { is_ambiguous: true, ..found };
    match reading {
        Reading::Literal => LineFields { kind: Type::Ok, result: Some(Value::Bool(false)), ..found },
        Reading::Knossos => {
            let error = found.error.or_else(|| Some("refused".to_owned()));
            LineFields { kind: Type::Fail, error, ..found }
        }
    }
}

/// A read that was answered with `nil`.
pub(crate) fn read_nil(found: LineFields, reading: Reading) -> LineFields {
    let found = LineFields { is_ambiguous: true, ..found };
    match reading {
        Reading::Literal => found,
        Reading::Knossos => LineFields {
            kind: Type::Fail,
            error: Some("read nil, which may stand for any value".to_owned()),
            ..found
        },
    }
}

/// Restores the reads of `nil` in models other than registers. Knossos ignores those reads only for registers, and a
/// Clojure client naturally returns `nil` for a set or counter that is gone.
#[derive(Debug, Default)]
pub(crate) struct NilReads {
    /// True once the history had an op that no register has. Some models accept any op, so we need this to tell.
    has_other_ops: bool,
}

impl NilReads {
    pub(crate) fn restore<O: Operation>(&mut self, raw: &mut RawLine) {
        self.has_other_ops = self.has_other_ops || !matches!(&*raw.f, "read" | "write" | "cas" | "txn");
        if !raw.is_ambiguous || raw.f != "read" || O::TXN.is_some() {
            return;
        }
        let op = |f: &str, value| O::read_ask(&Asked { f: f.to_owned(), value });
        if !self.has_other_ops && op("write", 0.into()).is_ok() {
            return;
        }
        raw.is_ambiguous = false;
        raw.kind = Type::Ok;
        raw.error = None;

        // Use the model's own form of an empty result. If it has none, the reader rejects the line.
        let Ok(read) = op("read", Value::Null) else { return };
        let is_accepted = |value: &Value| {
            read.read_answer(&Answered { value: value.clone(), result: raw.result.clone() }).is_ok()
        };
        raw.value = [Value::Null, Value::Array(Vec::new()), 0.into()]
            .into_iter()
            .find(is_accepted)
            .unwrap_or_default();
    }
}

/// How many different errors are named in a remark.
const MOST_NAMED: usize = 8;

/// The errors of failed compare-and-sets under the [literal](Reading::Literal) reading. Their names are all that tells a
/// refusal from another failure, so the user has to see how they were sorted.
#[derive(Debug, Default)]
pub(crate) struct CasErrors {
    refusals: BTreeSet<String>,
    others: BTreeSet<String>,
}

impl CasErrors {
    pub(crate) fn add(&mut self, raw: &RawLine) {
        let errors = match raw.kind {
            Type::Ok if raw.is_ambiguous => &mut self.refusals,
            Type::Fail => &mut self.others,
            _ => return,
        };
        if raw.f == "cas" && errors.len() < MOST_NAMED {
            errors.extend(raw.error.as_deref().map(shortened));
        }
    }

    pub(crate) fn remarks(&self) -> Vec<String> {
        let meanings = [
            (&self.refusals, "are assumed to have found a different value"),
            (&self.others, "are assumed to have failed for another reason, and are not checked"),
        ];
        let remark = |(errors, meaning): (&BTreeSet<String>, &str)| {
            let errors: Vec<&str> = errors.iter().map(String::as_str).collect();
            format!("compare-and-sets with these errors {meaning}: {}", errors.join(", "))
        };
        meanings.into_iter().filter(|(errors, _)| !errors.is_empty()).map(remark).collect()
    }
}
