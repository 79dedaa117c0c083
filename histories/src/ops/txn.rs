//! Transactions, as in Elle's histories.
//!
//! A transaction is a list of micro-ops that execute atomically. Its completion repeats them with the read
//! values filled in:
//!
//! | micro-op | invocation | completion |
//! |---|---|---|
//! | append to a list | `["append",9,1]` | the same |
//! | write a register | `["w",9,1]` | the same |
//! | delete a register | `["w",9,null]` | the same |
//! | read either | `["r",9,null]` | `["r",9,[1,2]]` (list), `["r",9,1]` (register), `["r",9,null]` (absent) |
//!
//! As JSON: `"f":"txn","value":[["append",9,1],["r",9,null]]`.
//!
//! The parser also accepts variants from other tools: steps named `read` and `write`, a read without its
//! `null`, steps under an `f` of `read` or `write`, and [non-numeric values](crate::value_number).

use serde_json::{Value, json};

use crate::keys::Keys;
use crate::names::Key;
use crate::ops::confirmation::only_confirms;
use crate::ops::values::{self, value_number};
use crate::ops::{Completion, Invocation, Operation, Unreadable};

/// A transaction: its micro-ops in order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Txn(pub Vec<MicroOp>);

/// A step of a transaction. Its value may be an interned string: see [`show_value`](crate::show_value).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum MicroOp {
    /// Appends this element to the list.
    Append(Key, i64),
    /// Writes this value to the register.
    Write(Key, i64),
    /// Reads a list or a register.
    Read(Key),
}

/// The result of a transaction: one value per [`MicroOp::Read`], in order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct TxnRead(pub Vec<Seen>);

/// The value that a read observed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Seen {
    /// The key was absent.
    Nothing,
    /// The value of a register.
    Value(i64),
    /// The elements of a list, in order.
    List(Vec<i64>),
}

/// Identity conversions that let a generic reader treat its op type `O` as `Txn`.
#[derive(Debug)]
pub struct AsTxn<O: Operation> {
    pub(crate) op: fn(Txn) -> O,
    pub(crate) txn: fn(&O) -> &Txn,
    pub(crate) ret: fn(TxnRead) -> O::Ret,
}

impl Operation for Txn {
    type Ret = TxnRead;

    const TXN: Option<AsTxn<Txn>> = Some(AsTxn { op: |txn| txn, txn: |txn| txn, ret: |reads| reads });

    fn is_write(&self) -> bool {
        self.0.iter().any(|step| !matches!(step, MicroOp::Read(_)))
    }

    fn is_read(&self) -> bool {
        self.0.iter().any(|step| matches!(step, MicroOp::Read(_)))
    }

    fn is_rejected(&self, _: &TxnRead) -> bool {
        false
    }

    fn invocation(&self) -> Invocation {
        let value = self.0.iter().map(|op| op.to_json(&Seen::Nothing)).collect();
        Invocation { f: "txn".to_owned(), value: Value::Array(value) }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Txn, Unreadable> {
        Steps::asked(&invocation.f, &invocation.value).map(|steps| steps.txn)
    }

    fn completion(&self, ret: &TxnRead) -> Completion {
        let mut seen = ret.0.iter();
        let answered = self.0.iter().map(|op| match op {
            MicroOp::Read(_) => op.to_json(seen.next().unwrap_or(&Seen::Nothing)),
            _ => op.to_json(&Seen::Nothing),
        });
        Completion { value: answered.collect(), result: None }
    }

    fn read_completion(&self, completion: &Completion) -> Result<TxnRead, Unreadable> {
        self.answered_by(Steps::from_value(&completion.value), completion.result.as_ref())
    }
}

impl Txn {
    /// Validates the steps and result of an `ok` line against this transaction, and returns its reads.
    pub(crate) fn answered_by(
        &self,
        steps: Result<Steps, Unreadable>,
        result: Option<&Value>,
    ) -> Result<TxnRead, Unreadable> {
        match result {
            None => {}
            Some(result) if only_confirms(result) => {}
            Some(rejection @ Value::Bool(false)) => {
                let expected = "absent or true (a transaction that did not commit ends with `fail`)";
                return Err(bad("result", expected, rejection));
            }
            Some(copy) if steps.is_ok() && Steps::from_value(copy) == steps => {}
            Some(other) => {
                return Err(bad("result", "absent or true (what was read belongs in `value`)", other));
            }
        }
        let Steps { txn, reads } = steps?;
        if txn != *self {
            return Err(bad(
                "value",
                "the steps of its invocation, with what was read",
                &txn.completion(&reads).value,
            ));
        }
        Ok(reads)
    }

    /// Checks that the steps of a `fail` or `info` line are a prefix of this transaction.
    pub(crate) fn check_repeated(&self, repeated: &Txn) -> Result<(), Unreadable> {
        if self.0.starts_with(&repeated.0) {
            return Ok(());
        }
        Err(bad("value", "the steps of its invocation", &repeated.invocation().value))
    }

    /// Checks that any read values filled in on the invocation match the completion.
    pub(crate) fn check_announced(&self, announced: &TxnRead, reads: &TxnRead) -> Result<(), Unreadable> {
        let is_blank = |seen: &Seen| *seen == Seen::Nothing || *seen == Seen::List(Vec::new());
        if announced.0.iter().zip(&reads.0).all(|(announced, seen)| is_blank(announced) || announced == seen)
        {
            return Ok(());
        }
        let expected = "the same as in its invocation, except that a read has its result instead of null";
        Err(bad("value", expected, &self.completion(reads).value))
    }

    /// Replaces each key with its interned copy.
    pub(crate) fn share_keys(&mut self, keys: &mut Keys) {
        for MicroOp::Append(key, _) | MicroOp::Write(key, _) | MicroOp::Read(key) in &mut self.0 {
            *key = keys.named(key.as_str());
        }
    }
}

/// The parsed `value` of a transaction line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Steps {
    pub(crate) txn: Txn,
    /// One value per read. May be empty if the line is not `ok` and no read has a value.
    pub(crate) reads: TxnRead,
}

impl Steps {
    /// Parses the steps of an invocation. Fails if the op is not a transaction.
    pub(crate) fn asked(f: &str, value: &Value) -> Result<Steps, Unreadable> {
        if !is_txn(f, value) {
            return Err(Unreadable::UnknownF { f: f.to_owned(), known: "txn" });
        }
        Steps::from_value(value)
    }

    pub(crate) fn from_value(value: &Value) -> Result<Steps, Unreadable> {
        let all = value.as_array().ok_or_else(|| malformed(value))?;
        let (mut ops, mut reads) = (Vec::with_capacity(all.len()), Vec::new());
        for whole in all {
            let (op, seen) = step(whole).ok_or_else(|| malformed(whole))?;
            ops.push(op);
            reads.extend(seen);
        }
        reads.shrink_to_fit();
        Ok(Steps { txn: Txn(ops), reads: TxnRead(reads) })
    }
}

impl MicroOp {
    fn to_json(&self, seen: &Seen) -> Value {
        match self {
            MicroOp::Append(key, element) => json!(["append", key_as_json(key), values::to_json(*element)]),
            MicroOp::Write(key, value) => json!(["w", key_as_json(key), values::to_json(*value)]),
            MicroOp::Read(key) => json!(["r", key_as_json(key), seen.to_json()]),
        }
    }
}

impl Seen {
    fn to_json(&self) -> Value {
        match self {
            Seen::Nothing => Value::Null,
            Seen::Value(value) => values::to_json(*value),
            Seen::List(all) => all.iter().copied().map(values::to_json).collect(),
        }
    }
}

/// Whether an op with this name and value is a transaction.
pub(crate) fn is_txn(f: &str, value: &Value) -> bool {
    f == "txn" || matches!(f, "read" | "write") && has_steps(value)
}

/// True if `value` is a non-empty list whose items all start with a micro-op name.
fn has_steps(value: &Value) -> bool {
    let is_step = |step: &Value| matches!(step[0].as_str(), Some("append" | "w" | "write" | "r" | "read"));
    value.as_array().is_some_and(|all| !all.is_empty() && all.iter().all(is_step))
}

/// Infers a missing `f` as `txn` if the value looks like micro-ops. Elle's histories may omit `f`.
pub(crate) fn implied(value: Option<&Value>) -> Option<String> {
    let value = value?;
    let is_list = value.as_array().is_some_and(|all| all.iter().all(|step| step[0].is_string()));
    (is_list || tuple_key(value).is_some()).then(|| "txn".to_owned())
}

/// Returns the key if `value` is a Jepsen independent-key tuple, `[key, steps]`.
pub(crate) fn tuple_key(value: &Value) -> Option<Key> {
    let [key, steps] = value.as_array()?.as_slice() else { return None };
    let is_empty = steps.as_array().is_some_and(Vec::is_empty);
    if is_empty || has_steps(steps) { key_of(key) } else { None }
}

/// Parses a step. For a read, also returns the observed value.
fn step(whole: &Value) -> Option<(MicroOp, Option<Seen>)> {
    let (name, key, value) = match whole.as_array()?.as_slice() {
        [name, key] => (name, key, &Value::Null),
        [name, key, Value::Null] if name == "w" || name == "write" => {
            return Some((MicroOp::Write(key_of(key)?, values::null_number()), None));
        }
        [name, key, value] => (name, key, value),
        _ => return None,
    };
    let key = key_of(key)?;
    match name.as_str()? {
        "append" => Some((MicroOp::Append(key, value_number(value)?), None)),
        "w" | "write" => Some((MicroOp::Write(key, value_number(value)?), None)),
        "r" | "read" => Some((MicroOp::Read(key), Some(seen(value)?))),
        _ => None,
    }
}

fn key_of(key: &Value) -> Option<Key> {
    match key {
        Value::String(name) => Some(Key::new(name.as_str())),
        Value::Number(number) => Some(Key::new(number.to_string())),
        _ => None,
    }
}

fn seen(value: &Value) -> Option<Seen> {
    match value {
        Value::Null => Some(Seen::Nothing),
        Value::Array(all) => {
            let mut elements = Vec::with_capacity(all.len());
            for element in all {
                // Keep a null element. No op can append null, so the checker will report a garbage read.
                elements.push(if element.is_null() { values::null_number() } else { value_number(element)? });
            }
            Some(Seen::List(elements))
        }
        other => value_number(other).map(Seen::Value),
    }
}

/// Encodes a key as a JSON number if it is an integer in canonical form, and otherwise as a string.
fn key_as_json(key: &Key) -> Value {
    let number = key.as_str().parse::<i64>().ok().filter(|number| number.to_string() == key.as_str());
    number.map_or_else(|| json!(key.as_str()), Value::from)
}

fn malformed(found: &Value) -> Unreadable {
    let expected = "micro-ops such as [\"append\",9,1], [\"w\",9,1] or [\"r\",9,null], and the same steps in the \
         completion";
    bad("value", expected, found)
}

fn bad(field: &'static str, expected: &'static str, found: &Value) -> Unreadable {
    Unreadable::BadValue { field, f: "txn".to_owned(), expected, found: found.to_string() }
}
