//! The `watch` and `lock` workloads, which need a node's background tasks as well as its store.

use checker::{lock, watch};
use history::{Key, Line, Outcome};
use kv::Store;
use raft::Bugs;
use workload::store::{InvalidResponse, NextStep, Request, StoreOps};
use workload::{Leases, Watches};

use super::{Call, leases, watches};
use crate::checks::audit::Audit;
use crate::system::{Next, Responder, Simulated, StoreWorkload};

pub(crate) fn next<W: StoreOps, S: Simulated<Machine = Store, Ret = W::Ret, Open = W::Open>>(
    invocation: NextStep<W>,
) -> Next<S> {
    match invocation {
        NextStep::Over(outcome) => Next::Over(outcome),
        NextStep::Again(request, open) => Next::Again(super::call(request), open),
    }
}

impl Simulated for Watches {
    type Machine = Store;
    type Open = ();
    const HAS_BACKGROUND: bool = true;
    const SITUATIONS: &[&str] = watches::SITUATIONS;

    fn situations(lines: &[Line<watch::Op, watch::Ret>]) -> Vec<&'static str> {
        watches::situations(lines)
    }

    fn begin(&self, op: &watch::Op, key: Option<&Key>, _: Bugs) -> (Call, ()) {
        (super::call(StoreOps::begin(self, op, key).0), ())
    }

    fn answered(
        &self,
        op: &watch::Op,
        key: Option<&Key>,
        (): (),
        changes: bool,
        outcome: replica::CallOutcome<kv::Reply>,
        responder: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        match (StoreOps::begin(self, op, key).0, responder.and_then(|responder| responder.background)) {
            (Request::Watch(watch), Some(server)) => {
                self.advance(op, key, (), server.watch(&watch)).map(next)
            }
            (Request::Watch(_), None) => Ok(Next::Over(Outcome::Fail("the connection broke".to_owned()))),
            _ => super::answered(self, op, key, (), changes, outcome).map(next),
        }
    }
}

/// The simulator's `lock` workload, which is called `lease` in real runs.
impl Simulated for Leases {
    type Machine = Store;
    type Open = <Leases as StoreOps>::Open;
    const HAS_BACKGROUND: bool = true;
    const SITUATIONS: &[&str] = leases::SITUATIONS;
    const AUDIT: Option<Audit> = Some(leases::audit);

    fn begin(&self, op: &lock::Op, key: Option<&Key>, bugs: Bugs) -> (Call, Self::Open) {
        StoreWorkload(*self).begin(op, key, bugs)
    }

    fn answered(
        &self,
        op: &lock::Op,
        key: Option<&Key>,
        open: Self::Open,
        changes: bool,
        outcome: replica::CallOutcome<kv::Reply>,
        _: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        super::answered(self, op, key, open, changes, outcome).map(next)
    }
}
