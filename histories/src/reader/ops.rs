//! Decodes ops and results, rejecting lines whose information would be silently lost.
//!
//! The op comes from the invocation and the result from the `ok` line. Recorders may repeat data on both
//! lines. A conflict between them is an error, because we can't tell which line is right.

use std::mem::take;

use serde_json::Value;

use crate::json::{RawLine, Type, contradicts};
use crate::keys::Keys;
use crate::ops::plain::Plain;
use crate::ops::txn::{self, Steps, TxnRead};
use crate::ops::{Completion, Invocation, Operation, Unreadable};

/// The decoded contents of an invocation line.
#[derive(Clone, Debug)]
pub(super) struct DecodedInvocation<O> {
    op: O,
    /// The argument as it was written; null for a transaction.
    value: Value,
    /// Transaction read results that the recorder already filled in on the invocation.
    announced: TxnRead,
    has_result: bool,
}

impl<O: Operation> DecodedInvocation<O> {
    /// Decodes an invocation. Returns the op and the state needed to check its completion.
    pub(super) fn read(raw: &mut RawLine, keys: &mut Keys) -> Result<(O, DecodedInvocation<O>), Unreadable> {
        let (op, value, announced) = if let Some(as_txn) = O::TXN {
            let Steps { txn, reads } = if let Some(steps) = raw.steps.take() {
                steps
            } else {
                let mut steps = Steps::asked(&raw.f, &raw.value)?;
                steps.txn.share_keys(keys);
                steps
            };
            ((as_txn.op)(txn), Value::Null, reads)
        } else {
            let invocation = Invocation { f: take(&mut raw.f).into_owned(), value: raw.value.take() };
            let op = O::read_invocation(&invocation)?;
            raw.f = invocation.f.into();
            (op, invocation.value, TxnRead(Vec::new()))
        };
        let has_result = raw.result.as_ref().is_some_and(|result| !result.is_null());
        Ok((op.clone(), DecodedInvocation { op, value, announced, has_result }))
    }

    /// Returns the invocation's `value` if it is a string that decoding the op discarded.
    pub(super) fn ignored_string(&self) -> Option<&str> {
        self.value.as_str().filter(|_| self.op.invocation().value.is_null())
    }

    /// Applies a modifier and returns the new op, or `None` if the op does not support it.
    pub(super) fn modify(&mut self, name: &str) -> Option<O> {
        self.op = self.op.modified(name)?;
        Some(self.op.clone())
    }

    /// Returns the op and its result if it is a read that contains a null where a value is required.
    pub(super) fn impossible_result(&self, raw: &RawLine) -> Option<(Plain, Completion)> {
        let has_null = contains_null(raw.result.as_ref().unwrap_or(&raw.value));
        let answered =
            has_null.then(|| Completion { value: raw.value.clone(), result: raw.result.clone() })?;
        let is_impossible = self.op.is_read()
            && self.op.is_impossible(&answered)
            && self.op.read_completion(&answered).is_err();
        is_impossible.then(|| (Plain(self.op.invocation()), answered))
    }

    /// Decodes the result of an `ok` line.
    pub(super) fn read_completion(&self, raw: &mut RawLine) -> Result<O::Ret, Unreadable> {
        if self.has_result && raw.result.is_none() {
            return Err(bad(
                raw,
                "result",
                "on the line that ends the op, not only on its invocation",
                &Value::Null,
            ));
        }
        let Some(as_txn) = O::TXN else {
            let completion = Completion { value: raw.value.take(), result: raw.result.take() };
            return self
                .op
                .read_completion(&completion)
                .or_else(|why| self.op.read_impossible(&completion).ok_or(why));
        };
        let txn = (as_txn.txn)(&self.op);
        let reads = txn.answered_by(take_steps(raw), raw.result.as_ref())?;
        txn.check_announced(&self.announced, &reads)?;
        Ok((as_txn.ret)(reads))
    }

    /// Checks a `fail` or `info` line for contradictions, since only its type and error are kept.
    pub(super) fn check_unanswered(&self, raw: &mut RawLine) -> Result<(), Unreadable> {
        if raw.kind == Type::Fail && raw.result == Some(Value::Bool(true)) {
            return Err(bad(
                raw,
                "result",
                "absent on a `fail` line: the op did not happen",
                &Value::Bool(true),
            ));
        }
        if let Some(as_txn) = O::TXN {
            // Accept a value that doesn't parse as steps, because recorders may omit it or put the error
            // there.
            let Ok(repeated) = take_steps(raw) else { return Ok(()) };
            return (as_txn.txn)(&self.op).check_repeated(&repeated.txn);
        }
        if contradicts(&raw.value, &self.value) {
            return Err(bad(raw, "value", "the same as in its invocation, or null", &raw.value));
        }
        Ok(())
    }
}

/// Splits a Jepsen independent-key tuple, `[key, steps]`, into the line's `key` and `value`.
pub(super) fn split_tuple(raw: &mut RawLine) {
    if raw.key.is_none()
        && let Some(key) = txn::tuple_key(&raw.value)
    {
        raw.key = Some(key);
        raw.value = raw.value[1].take();
    }
}

/// Whether there is a null inside this value.
fn contains_null(value: &Value) -> bool {
    let has_null = |item: &Value| item.is_null() || contains_null(item);
    match value {
        Value::Array(all) => all.iter().any(has_null),
        Value::Object(all) => all.values().any(has_null),
        _ => false,
    }
}

fn take_steps(raw: &mut RawLine) -> Result<Steps, Unreadable> {
    raw.steps.take().map_or_else(|| Steps::from_value(&raw.value), Ok)
}

fn bad(raw: &RawLine, field: &'static str, expected: &'static str, found: &Value) -> Unreadable {
    Unreadable::BadValue { field, f: raw.f.to_string(), expected, found: found.to_string() }
}
