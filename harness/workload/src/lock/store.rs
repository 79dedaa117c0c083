//! Locks on an etcd-like store. A lock is a key whose value is the unique ID of the `acquire` op that took
//! it. The key is attached to a lease with the same ID. A holder releases the lock by revoking the lease, and
//! never renews it.
//!
//! A client that finds a lock taken tests the holder's lease by attaching a probe key to it, on the condition
//! that the lock is unchanged. If the store doesn't know the lease, the lock has wrongly outlived it.

use bytes::Bytes;
use checker::lock::{Op, Ret};
use history::{Key, Outcome};

use super::{Locks, register};
use crate::store::reply::only;
use crate::store::request::{object, part, text, unchanged, whole};
use crate::store::{
    Answer, InvalidResponse, KeyValue, Keys, Lease, NextStep, OVERTAKEN, Put, Reply, Request, Revision, Step,
    StoreOps, Txn,
};

/// The current step of a lock op, which can take several requests.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    /// Reading the lock or the register.
    Reading,
    /// Checking that the lease of the lock's current holder still exists.
    Probing(Lease),
    /// Granting a lease.
    Granting,
    /// Changing the lock or the register.
    Changing,
}

/// Returns the store key that an op uses: the protected register for a write, and otherwise the lock.
fn place(op: &Op, key: Option<&Key>) -> Bytes {
    match op {
        Op::Write(_) => whole(&register(object(key))),
        Op::Acquire(_) | Op::Release(_) => whole(object(key)),
    }
}

impl StoreOps for Locks {
    type Open = Stage;

    fn begin(&self, op: &Op, key: Option<&Key>) -> (Request, Stage) {
        match op {
            Op::Acquire(_) | Op::Write(_) => (Request::Range(Keys::One(place(op, key))), Stage::Reading),
            Op::Release(hold) => (Request::Revoke(Lease(hold.cast_signed())), Stage::Changing),
        }
    }

    fn advance(
        &self,
        op: &Op,
        key: Option<&Key>,
        stage: Stage,
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        let (Op::Acquire(number) | Op::Write(number) | Op::Release(number)) = *op;
        let name = object(key);
        let key = place(op, key);
        let lease = Lease(number.cast_signed());
        let put = Put { key: key.clone(), value: text(number) };
        let unless_changed = |since, step| {
            Request::Txn(Txn { conditions: vec![unchanged(key.clone(), since)], steps: vec![step] })
        };
        let over = |ret| NextStep::Over(Outcome::Ok(ret));
        let has_lease = reply.answer != Answer::NoLease;
        Ok(match (op, stage) {
            (Op::Release(_), _) => over(Ret::from_done(has_lease)),
            (_, Stage::Reading) => {
                let found = only(reply.range()?, &String::from_utf8_lossy(&key))?;
                let known: u64 = found.as_ref().map_or(Ok(0), KeyValue::number)?;
                match (op, found.map(|known| known.modified)) {
                    (Op::Write(_), _) if known > number => over(Ret::Refused),
                    (Op::Write(_), since) => NextStep::Again(
                        unless_changed(since.unwrap_or(Revision(0)), Step::Put(put)),
                        Stage::Changing,
                    ),
                    (_, None) => {
                        NextStep::Again(Request::Grant(lease, self.expiry_ms.div_ceil(1000)), Stage::Granting)
                    }
                    (_, Some(since)) => {
                        let probe = Put { key: part(name, "probe"), ..put };
                        let holder = Lease(known.cast_signed());
                        NextStep::Again(
                            unless_changed(since, Step::PutWith(probe, holder)),
                            Stage::Probing(holder),
                        )
                    }
                }
            }
            (_, Stage::Probing(_)) if has_lease => over(Ret::Refused),
            (_, Stage::Probing(Lease(id))) => {
                return Err(InvalidResponse(format!("the key `{name}`, which has outlived its lease {id}")));
            }
            (_, Stage::Granting) => {
                NextStep::Again(unless_changed(Revision(0), Step::PutWith(put, lease)), Stage::Changing)
            }
            (_, Stage::Changing) if !has_lease => {
                NextStep::Over(Outcome::Fail("the lease ended before it was used".to_owned()))
            }
            (_, Stage::Changing) => {
                // Use the store's revision as the fencing token, because revisions only increase.
                let token = reply.revision.0.unsigned_abs();
                let done =
                    if matches!(op, Op::Acquire(_)) && self.fencing { Ret::Token(token) } else { Ret::Done };
                if reply.txn()?.succeeded {
                    over(done)
                } else {
                    NextStep::Over(Outcome::Fail(OVERTAKEN.to_owned()))
                }
            }
        })
    }
}
