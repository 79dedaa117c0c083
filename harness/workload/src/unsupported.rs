//! Workloads that the protocols of etcd or Redis cannot carry out. A protocol lists the workloads that it supports,
//! so none of this is ever called.

use history::Key;

use crate::generator::Workload;
use crate::redis::{Command, Commands, Dialect, Reply as RedisReply};
use crate::store::{Asked, Asking, InvalidResponse, Reply, Request};
use crate::{Events, Transfers, Watches};

const WHY: &str = "this workload is not for this protocol";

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
