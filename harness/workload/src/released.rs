//! Adapters that keep programs written for earlier releases compiling. See
//! `docs/contributing/compatibility.md`.

use std::ops::ControlFlow;

use history::Key;

use crate::generator::Workload;
use crate::redis::{Command, Commands, Dialect, Reply as RedisReply};
use crate::registry::{Choice, Definition, Visitor};
use crate::sql::Table;
use crate::store::{Advance, Asked, Asking, Call, InvalidResponse, Lease, Reply, Request};
use crate::{Events, Name, Transfers, Watches, lock, watch};

#[doc(hidden)]
impl Name {
    /// Returns the workload's SQL table, if it supports SQL.
    pub fn table(self, fencing: bool) -> Option<Table> {
        self.entry().visit(TableOf(Choice::of_plan_fields(self, fencing, true)))
    }
}

struct TableOf(Choice);

impl Visitor for TableOf {
    type Out = Option<Table>;

    fn visit<W: Workload>(self, definition: Definition<W>) -> Option<Table> {
        definition.translations().table(&definition.build(&self.0))
    }
}

#[doc(hidden)]
impl Choice {
    /// Builds a `Choice` from the fields in which older run plans stored the workload and its flags.
    pub fn of_plan_fields(name: Name, fencing: bool, requests_progress: bool) -> Choice {
        let progress = (!requests_progress).then_some(watch::NO_PROGRESS_REQUESTS);
        Choice::new(name.entry()).with_flags(progress.into_iter().chain(fencing.then_some(lock::FENCING)))
    }

    /// Returns the two workload flags that older run plans stored as fields, keyed by their names in
    /// `run.json`.
    pub fn plan_fields(&self) -> [(&'static str, bool); 2] {
        [("fencing", self.has(lock::FENCING)), ("requests_progress", !self.has(watch::NO_PROGRESS_REQUESTS))]
    }
}

/// [`Request`] has no variant for a renewal, so the old API encodes it as a grant with this TTL, which no
/// store accepts.
const RENEWAL: u64 = u64::MAX;

#[doc(hidden)]
impl Request {
    /// Creates a request that renews a lease.
    pub fn renew(lease: Lease) -> Request {
        Request::Grant(lease, RENEWAL)
    }

    /// Returns the lease if this request is a renewal.
    pub fn renewed(&self) -> Option<Lease> {
        match self {
            Request::Grant(lease, RENEWAL) => Some(*lease),
            _ => None,
        }
    }
}

impl From<Request> for Call {
    fn from(request: Request) -> Call {
        request.renewed().map_or(Call::Request(request), Call::Renew)
    }
}

impl From<Call> for Request {
    fn from(call: Call) -> Request {
        match call {
            Call::Request(request) => request,
            Call::Renew(lease) => Request::renew(lease),
        }
    }
}

impl<W: Asking> Asked<W> {
    pub(crate) fn of_advance(advance: Advance<W>) -> Asked<W> {
        match advance {
            ControlFlow::Break(outcome) => Asked::Over(outcome),
            ControlFlow::Continue((call, open)) => Asked::Again(call.into(), open),
        }
    }

    pub(crate) fn into_advance(self) -> Advance<W> {
        match self {
            Asked::Over(outcome) => ControlFlow::Break(outcome),
            Asked::Again(request, open) => ControlFlow::Continue((request.into(), open)),
        }
    }
}

// `Name::visit` requires every workload to be `Askable`. The following implementations are never called.
const WHY: &str = "this protocol does not support this workload";

macro_rules! not_for_etcd {
    ($workload:ty) => {
        impl Asking for $workload {
            type Open = ();

            fn begin(&self, _: &<Self as Workload>::Op, _: Option<&Key>) -> (Request, ()) {
                unreachable!("{WHY}")
            }

            fn replied(
                &self,
                _: &<Self as Workload>::Op,
                _: Option<&Key>,
                (): (),
                _: Reply,
            ) -> Result<Asked<Self>, InvalidResponse> {
                unreachable!("{WHY}")
            }
        }
    };
}

macro_rules! not_for_redis {
    ($workload:ty) => {
        impl Commands for $workload {
            fn command(&self, _: &<Self as Workload>::Op, _: Option<&Key>, _: Dialect) -> Command {
                unreachable!("{WHY}")
            }

            fn replied(
                &self,
                _: &<Self as Workload>::Op,
                _: RedisReply,
            ) -> Result<<Self as Workload>::Ret, InvalidResponse> {
                unreachable!("{WHY}")
            }
        }
    };
}

not_for_etcd!(Events);
not_for_etcd!(Transfers);
not_for_redis!(Events);
not_for_redis!(Transfers);
not_for_redis!(Watches);
