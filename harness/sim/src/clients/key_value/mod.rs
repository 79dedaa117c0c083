//! Simulated clients of the key-value store.
//!
//! A [workload](workload::store) describes its requests independently of the protocol. Real clients send them
//! through a socket; simulated ones make a [`Call`] to the replica, and get an
//! [`replica::CallOutcome`]. Replies mean the same in both cases. Errors are classified here:
//! * The replica knows that the call had no effect: the op *failed*.
//! * The replica does not know: *info* if the call could change something, otherwise *failed*.
//! * The replica rejects a valid request, or its reply does not match the request: [`InvalidResponse`]. There
//!   is no network protocol in between that could have changed it.
//!
//! Clients with sessions repeat a request whose outcome they do not know. That happens in
//! [`request`](crate::clients::request), and ends with one outcome.

mod leases;
pub(crate) mod served;
pub(crate) mod server;
#[cfg(test)]
mod tests;
mod watches;

use bytes::Bytes;
use history::{Key, Outcome};
use kv::{Command, Comparison, LeaseCommand, LeaseId, Operand, Query, Range, ReadOnly};
use workload::store::{
    Answer, Condition, Expected, InvalidResponse, KeyValue, Keys, NextStep, Put, Reply, Request, Revision,
    Step, Txn, TxnAnswer, unanswered,
};

pub(crate) use workload::store::StoreOps;

/// A call to a replica.
pub(crate) type Call = replica::Call<Query>;

/// Translates a request into a replica call. Requests that may modify the store go through the log.
pub(crate) fn call(request: Request) -> Call {
    match request {
        Request::Range(keys) => Call::Read(Query::Range(Range::from_keys(run(keys)))),
        Request::Put(change) => write(&Command::Put(put(change))),
        Request::Txn(asked) => match ReadOnly::new(txn(asked)) {
            Ok(read) => Call::Read(Query::Txn(read)),
            Err(change) => write(&Command::Txn(change)),
        },
        Request::Grant(lease, seconds) => {
            write(&Command::Lease(LeaseCommand::Grant(LeaseId(lease.0), seconds)))
        }
        Request::Renew(lease) => write(&Command::Lease(LeaseCommand::Renew(LeaseId(lease.0)))),
        Request::Revoke(lease) => write(&Command::Lease(LeaseCommand::Revoke(LeaseId(lease.0)))),
        Request::Compact(revision) => write(&Command::Compact(kv::Revision(revision.0))),
        // For a watch, make a local read that only checks that the node is running. The `server` module
        // supplies the events.
        Request::Watch(_) => Call::Stale(Query::Size),
    }
}

/// Returns a write of `length` bytes to a key that no workload uses.
pub(crate) fn probe_write(length: usize) -> Call {
    call(Request::Put(Put { key: Bytes::from_static(b"\0proof"), value: vec![0; length].into() }))
}

/// Interprets the outcome of a call. `changes` is true if the call [could have changed
/// state](crate::system::Machine::changes).
pub(crate) fn answered<W: StoreOps>(
    workload: &W,
    op: &W::Op,
    key: Option<&Key>,
    open: W::Open,
    changes: bool,
    outcome: replica::CallOutcome<kv::Reply>,
) -> Result<NextStep<W>, InvalidResponse> {
    Ok(NextStep::Over(match outcome {
        replica::CallOutcome::Done(said) => return workload.advance(op, key, open, reply(said)?),
        // These two outcomes are for leadership transfers and membership calls, which workloads never make.
        replica::CallOutcome::Leads(node) => Outcome::Fail(format!("{node} leads")),
        replica::CallOutcome::Members(members) => Outcome::Fail(members.now.to_string()),
        replica::CallOutcome::Failed(why) => Outcome::Fail(why.to_string()),
        replica::CallOutcome::Unknown(why) => unanswered(changes, why.to_string()),
    }))
}

fn write(command: &Command) -> Call {
    Call::Write { request: None, command: kv::codec::encode(command) }
}

fn run(keys: Keys) -> kv::Keys {
    match keys {
        Keys::One(key) => kv::Keys::One(key),
        Keys::Between(from, to) => kv::Keys::new(from, to),
    }
}

/// Converts a workload put into a store put. Passes `LeaseId::NONE`, because `lease: None` would keep the
/// key's existing lease.
fn put(Put { key, value }: Put) -> kv::Put {
    kv::Put { key, value: Some(value), lease: Some(LeaseId::NONE), previous: false }
}

fn txn(Txn { conditions, steps }: Txn) -> kv::Txn {
    let step = |step| match step {
        Step::Range(keys) => kv::Step::Range(Range::from_keys(run(keys))),
        Step::Put(change) => kv::Step::Put(put(change)),
        Step::PutWith(change, lease) => {
            kv::Step::Put(kv::Put { lease: Some(LeaseId(lease.0)), ..put(change) })
        }
        Step::Delete(key) => {
            kv::Step::DeleteRange(kv::DeleteRange { keys: kv::Keys::One(key), previous: false })
        }
    };
    kv::Txn {
        conditions: conditions.into_iter().map(condition).collect(),
        success: steps.into_iter().map(step).collect(),
        failure: Vec::new(),
    }
}

fn condition(Condition { key, expected }: Condition) -> kv::Condition {
    let operand = match expected {
        Expected::Value(value) => Operand::Value(value),
        Expected::Modified(Revision(revision)) => Operand::Mod(kv::Revision(revision)),
    };
    kv::Condition { keys: kv::Keys::One(key), comparison: Comparison::Equal, operand }
}

fn reply(reply: kv::Reply) -> Result<Reply, InvalidResponse> {
    let answer = match reply.result {
        Ok(said) => answer(said)?,
        Err(kv::KvError::LeaseNotFound) => Answer::NoLease,
        Err(kv::KvError::Compacted) => Answer::Compacted,
        Err(rejection) => return Err(InvalidResponse(format!("a valid request was rejected: {rejection}"))),
    };
    Ok(Reply { revision: Revision(reply.revision.0), answer })
}

fn answer(said: kv::Answer) -> Result<Answer, InvalidResponse> {
    Ok(match said {
        kv::Answer::Range(found) => Answer::Range(found.kvs.into_iter().map(key_value).collect()),
        kv::Answer::Put(_) => Answer::Put,
        kv::Answer::DeleteRange(deleted) => Answer::Deleted(deleted.count),
        kv::Answer::Compacted | kv::Answer::Lease(..) | kv::Answer::Leases(_) => Answer::Done,
        kv::Answer::Txn(txn) => {
            let answers = txn.answers.into_iter().map(|(_, said)| answer(said));
            Answer::Txn(TxnAnswer { succeeded: txn.succeeded, answers: answers.collect::<Result<_, _>>()? })
        }
        other => return Err(InvalidResponse(format!("a reply that matches no request: {other:?}"))),
    })
}

fn key_value(found: kv::KeyValue) -> KeyValue {
    let kv::KeyValue { key, value, modified, version, .. } = found;
    KeyValue { key, value, modified: Revision(modified.0), version }
}
