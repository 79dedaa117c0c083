//! Stores each list as a key whose value is the space-separated elements. A list without a key is empty.
//!
//! The store cannot append, so a transaction of appends and reads takes two calls:
//! 1. Atomically read all lists that the transaction appends to.
//! 2. In one store transaction, check that *these* lists are unchanged, write them, and read the other lists.
//!
//! The other lists need no condition, because they are read atomically with the writes. A read of a list that
//! is also appended to is computed locally, from the first call's result and the transaction's own earlier
//! appends. A read-only transaction takes one call.
//!
//! If a condition does not hold, the transaction has no effect and *fails*.

use std::collections::BTreeMap;

use bytes::Bytes;
use history::{Key, MicroOp, Outcome, Seen, Txn, TxnRead};

use super::reply::only;
use super::request::{read_step, unchanged, whole};
use super::{
    Answer, InvalidResponse, KeyValue, NextStep, OVERTAKEN, Put, Reply, Request, Revision, Step, StoreOps,
};
use crate::ListAppend;

/// The contents of lists, by key.
type Lists = BTreeMap<Key, Vec<i64>>;

/// The store call that a list-append transaction is waiting for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Open {
    /// Reads all lists of a transaction that appends nothing.
    Reading,
    /// Reads the lists that are appended to.
    Looking,
    /// Writes the appended lists and reads the others. Holds the lists that the first call returned.
    Appending(Lists),
}

impl StoreOps for ListAppend {
    type Open = Open;

    fn begin(&self, op: &Txn, _: Option<&Key>) -> (Request, Open) {
        let appended = appended(op);
        let (keys, open) =
            if appended.is_empty() { (only_read(op), Open::Reading) } else { (appended, Open::Looking) };
        (Request::read_each(keys.into_iter().map(|key| whole(key.as_str()))), open)
    }

    fn advance(
        &self,
        op: &Txn,
        _: Option<&Key>,
        open: Open,
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        let txn = reply.txn()?;
        let mut lists = match open {
            Open::Reading => lists(&only_read(op), txn.answers)?.0,
            Open::Looking => {
                let (lists, revisions) = lists(&appended(op), txn.answers)?;
                return Ok(NextStep::Again(append(op, &lists, &revisions), Open::Appending(lists)));
            }
            Open::Appending(_) if !txn.succeeded => {
                return Ok(NextStep::Over(Outcome::Fail(OVERTAKEN.to_owned())));
            }
            Open::Appending(mut seen) => {
                let read = answers_after_puts(seen.len(), txn.answers)?;
                seen.append(&mut lists(&only_read(op), read)?.0);
                seen
            }
        };
        Ok(NextStep::Over(Outcome::Ok(execute(op, &mut lists))))
    }
}

/// Returns the distinct keys that `txn` appends to.
fn appended(txn: &Txn) -> Vec<&Key> {
    let mut keys = Vec::new();
    for step in &txn.0 {
        match step {
            MicroOp::Append(key, _) if !keys.contains(&key) => keys.push(key),
            MicroOp::Append(..) | MicroOp::Read(_) => {}
            MicroOp::Write(..) => unreachable!("lists are appended to, and never written"),
        }
    }
    keys
}

/// Returns the distinct keys that `txn` reads but does not append to.
fn only_read(txn: &Txn) -> Vec<&Key> {
    let appended = appended(txn);
    let mut keys = Vec::new();
    for step in &txn.0 {
        match step {
            MicroOp::Read(key) if !appended.contains(&key) && !keys.contains(&key) => keys.push(key),
            _ => {}
        }
    }
    keys
}

/// Parses the results of reading `keys`. Returns the lists, and each key's last-modified revision in the
/// order of `keys`.
fn lists(keys: &[&Key], answers: Vec<Answer>) -> Result<(Lists, Vec<Revision>), InvalidResponse> {
    if answers.len() != keys.len() {
        return Err(InvalidResponse(format!(
            "{} keys were read, but there are {} results",
            keys.len(),
            answers.len()
        )));
    }
    let (mut lists, mut revisions) = (Lists::new(), Vec::with_capacity(keys.len()));
    for (&key, answer) in keys.iter().zip(answers) {
        let found = only(answer.range()?, key.as_str())?;
        revisions.push(found.as_ref().map_or(Revision(0), |kv| kv.modified));
        let list = found.as_ref().map(KeyValue::numbers).transpose()?;
        lists.insert(key.clone(), list.unwrap_or_default());
    }
    Ok((lists, revisions))
}

/// Checks that the first `puts` results belong to puts, and returns the remaining results.
fn answers_after_puts(puts: usize, mut answers: Vec<Answer>) -> Result<Vec<Answer>, InvalidResponse> {
    let reads = answers.split_off(puts.min(answers.len()));
    answers.iter().try_for_each(Answer::put)?;
    Ok(reads)
}

/// Builds the store transaction that commits `txn`. If the appended lists are still at `revisions`, it writes
/// their new contents and reads the remaining lists.
fn append(txn: &Txn, lists: &Lists, revisions: &[Revision]) -> Request {
    let mut after = lists.clone();
    execute(txn, &mut after);
    let appended = appended(txn);
    let guards = appended.iter().zip(revisions).map(|(key, &since)| unchanged(whole(key.as_str()), since));
    let put = |key: &Key| Put { key: whole(key.as_str()), value: encode(&after[key]) };
    let puts = appended.iter().map(|&key| Step::Put(put(key)));
    let reads = only_read(txn).into_iter().map(|key| read_step(whole(key.as_str())));
    Request::Txn(super::Txn { conditions: guards.collect(), steps: puts.chain(reads).collect() })
}

/// Applies the transaction to the lists, and returns the results of its reads.
fn execute(txn: &Txn, lists: &mut Lists) -> TxnRead {
    let mut read = Vec::new();
    for step in &txn.0 {
        match step {
            MicroOp::Append(key, element) => lists.entry(key.clone()).or_default().push(*element),
            MicroOp::Read(key) => read.push(match lists.get(key) {
                Some(list) if !list.is_empty() => Seen::List(list.clone()),
                _ => Seen::Nothing,
            }),
            MicroOp::Write(..) => unreachable!("lists are appended to, and never written"),
        }
    }
    TxnRead(read)
}

fn encode(list: &[i64]) -> Bytes {
    let strings: Vec<String> = list.iter().map(i64::to_string).collect();
    Bytes::from(strings.join(" "))
}
