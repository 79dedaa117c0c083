//! Translates lease ops into store requests.
//!
//! Locks are taken and released as in the `lock` workload. To extend its hold, a holder first reads its
//! current lease ID. It then either renews that lease, or grants a new lease and attaches the key to it.

use checker::lock::{Op, Ret};
use history::{Key, Outcome};

use super::{Claim, LOCKS, Leases, Purpose, TTL_SECONDS};
use crate::Locks;
use crate::store::reply::only;
use crate::store::request::{object, text, unchanged, whole};
use crate::store::{
    Answer, InvalidResponse, Keys, Lease, NextStep, OVERTAKEN, Put, Reply, Request, Revision, Step, StoreOps,
    Txn,
};

/// The current step of a lease op, which can take several requests.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    /// Taking or releasing the lock.
    Lock(<Locks as StoreOps>::Open),
    /// Reading the holder's current lease ID.
    Reading,
    /// Renewing the lease.
    Renewing,
    /// Granting the next lease. The key was last changed at this revision.
    Granting(Revision),
    /// Attaching the key to the new lease.
    Moving,
}

impl StoreOps for Leases {
    type Open = Stage;

    fn begin(&self, op: &Op, key: Option<&Key>) -> (Request, Stage) {
        if let Op::Acquire(number) = *op
            && matches!(Claim::from_number(number).purpose, Purpose::Renew | Purpose::Move(_))
        {
            return (Request::Range(Keys::One(whole(object(key)))), Stage::Reading);
        }
        let (request, stage) = LOCKS.begin(op, key);
        (request, Stage::Lock(stage))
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
        let new_lease = Lease(number.cast_signed());
        let has_lease = reply.answer != Answer::NoLease;
        let failed = |why: &str| NextStep::Over(Outcome::Fail(why.to_owned()));
        Ok(match stage {
            Stage::Lock(stage) => match LOCKS.advance(op, key, stage, reply)? {
                NextStep::Over(outcome) => NextStep::Over(outcome),
                NextStep::Again(request, stage) => NextStep::Again(request, Stage::Lock(stage)),
            },
            Stage::Reading => extend(Claim::from_number(number), name, reply)?,
            Stage::Renewing => NextStep::Over(Outcome::Ok(Ret::from_done(has_lease))),
            Stage::Granting(since) => {
                let conditions = vec![unchanged(whole(name), since)];
                let steps = vec![Step::PutWith(Put { key: whole(name), value: text(number) }, new_lease)];
                NextStep::Again(Request::Txn(Txn { conditions, steps }), Stage::Moving)
            }
            Stage::Moving if !has_lease => failed("the lease ended before it was used"),
            Stage::Moving => {
                if reply.txn()?.succeeded {
                    NextStep::Over(Outcome::Ok(Ret::Done))
                } else {
                    failed(OVERTAKEN)
                }
            }
        })
    }
}

/// Starts the renewal or move, if the read shows that the client still holds the lock.
fn extend(claim: Claim, name: &str, reply: Reply) -> Result<NextStep<Leases>, InvalidResponse> {
    let lost = NextStep::Over(Outcome::Ok(Ret::Refused));
    let Some(found) = only(reply.range()?, name)? else { return Ok(lost) };
    let lease: u64 = found.number()?;
    if Claim::from_number(lease).hold != claim.hold {
        return Ok(lost);
    }
    Ok(if claim.purpose == Purpose::Renew {
        NextStep::Again(Request::Renew(Lease(lease.cast_signed())), Stage::Renewing)
    } else {
        let grant = Request::Grant(Lease(claim.number().cast_signed()), TTL_SECONDS);
        NextStep::Again(grant, Stage::Granting(found.modified))
    })
}
