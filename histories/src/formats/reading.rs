//! The interpretation of ambiguous lines.
//!
//! The same line can mean different things depending on the client. Jepsen's `:fail` only says that an op did
//! not happen. But if a client fails a compare-and-set only on a value mismatch, the failure also tells us
//! something about the register. Similarly, a read of `nil` may mean either no value or no response.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::formats::line::LineFields;
use crate::json::{RawLine, Type, shortened};
use crate::modifiers::AMBIGUOUS;
use crate::ops::{Completion, Invocation, Operation};

/// The interpretation of failed compare-and-sets and reads of `nil`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reading {
    /// A failed compare-and-set means that the register held a different value at some point during the op. A
    /// read of `nil` means that the register had no value.
    ///
    /// This is correct for the logs of Jepsen's 2014 etcd test. It causes false positives if the client also
    /// fails for other reasons.
    Literal,
    /// Follows Knossos: a failed compare-and-set only means that the op did not happen. A register read of
    /// `nil` matches any value, so it is ignored like a failed read.
    ///
    /// This never causes false positives, but it misses incorrect rejections and lost values that read as
    /// `nil`.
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

/// Substrings of error messages which show that a compare-and-set failed for a reason other than a value
/// mismatch. We can't list the mismatch errors instead, because clients word them in too many ways.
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

/// True if this compare-and-set error could mean a value mismatch.
pub(crate) fn may_be_mismatch(error: Option<&str>) -> bool {
    let error = error.unwrap_or_default().to_lowercase();
    !OTHER_CAUSES.iter().any(|cause| error.contains(cause))
}

/// Interprets a failed compare-and-set that may have been a value mismatch.
pub(crate) fn mismatched_cas(found: LineFields, reading: Reading) -> LineFields {
    let found = LineFields { is_ambiguous: true, ..found };
    match reading {
        Reading::Literal => LineFields { kind: Type::Ok, result: Some(Value::Bool(false)), ..found },
        Reading::Knossos => {
            let error = found.error.or_else(|| Some("refused".to_owned()));
            LineFields { kind: Type::Fail, error, ..found }
        }
    }
}

/// Interprets a read that returned `nil`.
pub(crate) fn read_nil(found: LineFields, reading: Reading) -> LineFields {
    let found = LineFields { is_ambiguous: true, ..found };
    match reading {
        Reading::Literal => found,
        Reading::Knossos => LineFields { kind: Type::Fail, error: Some(IGNORED_NIL.to_owned()), ..found },
    }
}

/// The reason that a read of `nil` gets when it is ignored.
const IGNORED_NIL: &str = "read nil, which may stand for any value";

/// Decides which of the reads of `nil` that [`Reading::Knossos`] marked as failed are successful after all.
///
/// Knossos ignores such reads only for registers. For a set or counter, `nil` may mean that the data was
/// lost. For a register, the caller may ask to see the reads, in order to check both interpretations.
#[derive(Debug, Default)]
pub(crate) struct NilReads {
    /// True once the history has an op other than `read`, `write`, `cas` or `txn`. A model that accepts
    /// `write` isn't necessarily a register, because some models accept any op.
    has_other_ops: bool,
    /// True if a register's reads of `nil` are kept instead of ignored.
    pub(crate) keeps_all: bool,
    /// True if the last line is such a kept read.
    pub(crate) has_kept_last: bool,
}

impl NilReads {
    /// Interprets a client line. `chosen` is the reading that the user asked for, if any.
    pub(crate) fn interpret<O: Operation>(&mut self, raw: &mut RawLine, chosen: Option<Reading>) {
        self.has_kept_last = false;
        self.has_other_ops = self.has_other_ops || !matches!(&*raw.f, "read" | "write" | "cas" | "txn");
        if raw.f != "read" {
            return;
        }
        apply_marker(raw, chosen);
        if !raw.is_ambiguous || O::TXN.is_some() {
            return;
        }
        let op = |f: &str, value| O::read_invocation(&Invocation { f: f.to_owned(), value });
        if !self.has_other_ops && op("write", 0.into()).is_ok() {
            if self.keeps_all && raw.kind == Type::Fail {
                self.has_kept_last = true;
                raw.kind = Type::Ok;
                raw.error = None;
            }
            return;
        }
        raw.is_ambiguous = false;
        raw.kind = Type::Ok;
        raw.error = None;

        // Use the first of null, `[]` and 0 that the model accepts as a read result. If it accepts none, the
        // reader rejects the line.
        let Ok(read) = op("read", Value::Null) else { return };
        let is_accepted = |value: &Value| {
            read.read_completion(&Completion { value: value.clone(), result: raw.result.clone() }).is_ok()
        };
        raw.value = [Value::Null, Value::Array(Vec::new()), 0.into()]
            .into_iter()
            .find(is_accepted)
            .unwrap_or_default();
    }
}

/// Makes a read that a conversion marked as ambiguous look as it did in the original format.
fn apply_marker(raw: &mut RawLine, chosen: Option<Reading>) {
    if raw.kind != Type::Ok || !raw.value.is_null() {
        return;
    }
    let Some(marker) = raw.extras.modifiers.iter().position(|name| name == AMBIGUOUS) else { return };
    raw.extras.modifiers.remove(marker);
    raw.is_ambiguous = true;
    if chosen != Some(Reading::Literal) {
        raw.kind = Type::Fail;
        raw.error = Some(IGNORED_NIL.to_owned());
    }
}

/// The maximum number of distinct errors that `CasErrors` lists in each category.
const MAX_LISTED_ERRORS: usize = 8;

/// Collects compare-and-set errors under the [literal](Reading::Literal) reading. Only the error message
/// distinguishes a value mismatch from other failures, so we show the user how each error was classified.
#[derive(Debug, Default)]
pub(crate) struct CasErrors {
    mismatches: BTreeSet<String>,
    others: BTreeSet<String>,
}

impl CasErrors {
    pub(crate) fn add(&mut self, raw: &RawLine) {
        let errors = match raw.kind {
            Type::Ok if raw.is_ambiguous => &mut self.mismatches,
            Type::Fail => &mut self.others,
            _ => return,
        };
        if raw.f == "cas" && errors.len() < MAX_LISTED_ERRORS {
            errors.extend(raw.error.as_deref().map(shortened));
        }
    }

    pub(crate) fn remarks(&self) -> Vec<String> {
        let meanings = [
            (&self.mismatches, "are assumed to have found a different value"),
            (&self.others, "are assumed to have failed for another reason, and are not checked"),
        ];
        let remark = |(errors, meaning): (&BTreeSet<String>, &str)| {
            let errors: Vec<&str> = errors.iter().map(String::as_str).collect();
            format!("compare-and-sets with these errors {meaning}: {}", errors.join(", "))
        };
        meanings.into_iter().filter(|(errors, _)| !errors.is_empty()).map(remark).collect()
    }
}
