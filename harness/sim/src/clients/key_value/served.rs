//! The workloads that need more of a node than its store: `watch` and `lock`.

use std::time::Duration;

use checker::lock::{self, Leased};
use checker::{Checker, watch};
use history::{Key, Outcome};
use kv::Store;
use raft::Bugs;
use workload::store::{Asked, Asking, InvalidResponse, Request};
use workload::{Generator, Locks, Watches, Workload};

use super::Call;
use crate::system::{Next, Responder, Simulated, StoreWorkload};

pub(crate) fn next<W: Asking, S: Simulated<Machine = Store, Ret = W::Ret, Open = W::Open>>(
    asked: Asked<W>,
) -> Next<S> {
    match asked {
        Asked::Over(outcome) => Next::Over(outcome),
        Asked::Again(request, open) => Next::Again(super::call(request), open),
    }
}

impl Simulated for Watches {
    type Machine = Store;
    type Open = ();
    const HAS_BACKGROUND: bool = true;

    fn begin(&self, op: &watch::Op, key: Option<&Key>, _: Bugs) -> (Call, ()) {
        (super::call(Asking::begin(self, op, key).0), ())
    }

    fn answered(
        &self,
        op: &watch::Op,
        key: Option<&Key>,
        (): (),
        changes: bool,
        outcome: replica::Outcome<kv::Reply>,
        responder: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        match (Asking::begin(self, op, key).0, responder.and_then(|responder| responder.background)) {
            (Request::Watch(watch), Some(server)) => self.replied(op, key, (), server.watch(watch)).map(next),
            (Request::Watch(_), None) => Ok(Next::Over(Outcome::Fail("the connection broke".to_owned()))),
            _ => super::answered(self, op, key, (), changes, outcome).map(next),
        }
    }
}

/// Locks whose clients rely on a lease for half of its time, since the clock of a node can run fast.
#[derive(Clone)]
pub(crate) struct LeasedLocks(Locks);

impl Default for LeasedLocks {
    fn default() -> LeasedLocks {
        LeasedLocks(Locks { expiry_ms: 3000, ..Locks::default() })
    }
}

impl Workload for LeasedLocks {
    type Op = lock::Op;
    type Ret = lock::Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = lock::Op, Ret = lock::Ret>> {
        self.0.generator(seed)
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<lock::Op, lock::Ret>>> {
        vec![Box::new(Leased(Duration::from_millis(self.0.expiry_ms / 2)))]
    }
}

impl Simulated for LeasedLocks {
    type Machine = Store;
    type Open = <Locks as Asking>::Open;
    const HAS_BACKGROUND: bool = true;

    fn begin(&self, op: &lock::Op, key: Option<&Key>, bugs: Bugs) -> (Call, Self::Open) {
        StoreWorkload(self.0).begin(op, key, bugs)
    }

    fn answered(
        &self,
        op: &lock::Op,
        key: Option<&Key>,
        open: Self::Open,
        changes: bool,
        outcome: replica::Outcome<kv::Reply>,
        _: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        super::answered(&self.0, op, key, open, changes, outcome).map(next)
    }
}
