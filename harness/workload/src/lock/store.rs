//! Locks on an etcd-like store. A lock is a key whose value is the hold ID, attached to a lease with the same
//! ID. A holder releases the lock by revoking the lease, and never renews it.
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
    Answer, Asked, Asking, InvalidResponse, KeyValue, Keys, Lease, OVERTAKEN, Put, Reply, Request, Revision,
    Step, Txn,
};

/// The step of an op whose request is in flight.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    /// Reading the lock or the register.
    Reading,
    /// Testing the lease of another holder.
    Probing(Lease),
    /// Granting a lease.
    Granting,
    /// Changing the lock or the register.
    Changing,
}

/// The key that an op reads and changes.
fn place(op: &Op, key: Option<&Key>) -> Bytes {
    match op {
        Op::Write(_) => whole(&register(object(key))),
        Op::Acquire(_) | Op::Release(_) => whole(object(key)),
    }
}

impl Asking for Locks {
    type Open = Stage;

    fn begin(&self, op: &Op, key: Option<&Key>) -> (Request, Stage) {
        match op {
            Op::Acquire(_) | Op::Write(_) => (Request::Range(Keys::One(place(op, key))), Stage::Reading),
            Op::Release(hold) => (Request::Revoke(Lease(hold.cast_signed())), Stage::Changing),
        }
    }

    fn replied(
        &self,
        op: &Op,
        key: Option<&Key>,
        stage: Stage,
        reply: Reply,
    ) -> Result<Asked<Self>, InvalidResponse> {
        let (Op::Acquire(number) | Op::Write(number) | Op::Release(number)) = *op;
        let (name, key, lease) = (object(key), place(op, key), Lease(number.cast_signed()));
        let put = Put { key: key.clone(), value: text(number) };
        let unless_changed = |since, step| {
            Request::Txn(Txn { conditions: vec![unchanged(key.clone(), since)], steps: vec![step] })
        };
        let (over, has_lease) = (|ret| Asked::Over(Outcome::Ok(ret)), reply.answer != Answer::NoLease);
        Ok(match (op, stage) {
            (Op::Release(_), _) => over(Ret::of(has_lease)),
            (_, Stage::Reading) => {
                let found = only(reply.range()?, &String::from_utf8_lossy(&key))?;
                let known: u64 = found.as_ref().map_or(Ok(0), KeyValue::number)?;
                match (op, found.map(|known| known.modified)) {
                    (Op::Write(_), _) if known > number => over(Ret::Refused),
                    (Op::Write(_), since) => Asked::Again(
                        unless_changed(since.unwrap_or(Revision(0)), Step::Put(put)),
                        Stage::Changing,
                    ),
                    (_, None) => {
                        Asked::Again(Request::Grant(lease, self.expiry_ms.div_ceil(1000)), Stage::Granting)
                    }
                    (_, Some(since)) => {
                        let (probe, holder) =
                            (Put { key: part(name, "probe"), ..put }, Lease(known.cast_signed()));
                        Asked::Again(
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
                Asked::Again(unless_changed(Revision(0), Step::PutWith(put, lease)), Stage::Changing)
            }
            (_, Stage::Changing) if !has_lease => {
                Asked::Over(Outcome::Fail("the lease ended before it was used".to_owned()))
            }
            (_, Stage::Changing) => {
                // Revisions only increase, so they work as fencing tokens.
                let token = reply.revision.0.unsigned_abs();
                let done =
                    if matches!(op, Op::Acquire(_)) && self.fencing { Ret::Token(token) } else { Ret::Done };
                if reply.txn()?.succeeded {
                    over(done)
                } else {
                    Asked::Over(Outcome::Fail(OVERTAKEN.to_owned()))
                }
            }
        })
    }
}
