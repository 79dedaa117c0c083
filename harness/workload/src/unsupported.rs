//! Workloads that only event stores support. Stores of keys and values have no streams, and a protocol lists the
//! workloads that it supports, so none of this is ever called.

use history::Key;

use crate::generator::Workload;
use crate::redis::{Command, Commands, Dialect, Reply as RedisReply};
use crate::store::{Asked, Asking, InvalidResponse, Reply, Request};
use crate::{Events, Transfers};

const WHY: &str = "this workload is only for event stores";

macro_rules! only_for_event_stores {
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

only_for_event_stores!(Events);
only_for_event_stores!(Transfers);
