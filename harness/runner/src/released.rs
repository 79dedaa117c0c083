//! Backward-compatibility adapters for programs that were written against an earlier release of this crate.
//! See `docs/contributing/compatibility.md`.

pub mod again;
pub(crate) mod results;
pub mod system_file;
pub(crate) mod systems;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use history::{Answered, Attempt, History, Operation, Outcome, Plain, Process, Unreadable};
use nemesis::NodeId;
use workload::registry::Translations;
use workload::store::InvalidResponse;
use workload::{Askable, Generator};

use crate::clients::{etcd, redis};
use crate::cluster::Cluster;
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::Client;
use crate::cluster::membership::{DefaultMembership, Membership};
use crate::error::Error;
use crate::execution::drive::Drive;
use crate::execution::ops::{Ops, OpsOf, invalid_outcome};
use crate::execution::recorder::{PlainLine, Recorder, Tally};

#[doc(hidden)]
impl<'a> Drive<'a> {
    /// Creates a driver with `concurrency` client slots, spread over the nodes.
    pub fn new<W, G>(
        workload: &'a W,
        connect: impl Fn(NodeId, &Endpoints) -> Box<dyn Client> + Send + Sync + 'a,
        recorder: &'a Recorder,
        nodes: BTreeMap<NodeId, Endpoints>,
        concurrency: usize,
        generator: G,
    ) -> Drive<'a>
    where
        W: Askable,
        G: Generator<Op = W::Op, Ret = W::Ret> + 'a,
    {
        let ids = nodes.keys().copied().collect();
        let ops = OpsOf::new(
            workload.clone(),
            Translations::of_askable(),
            recorder,
            ids,
            concurrency,
            Box::new(generator),
        );
        let ops: Box<dyn Ops + 'a> = Box::new(ops);
        Drive::holding(Box::new(ops), connect, recorder, nodes)
    }
}

#[doc(hidden)]
impl Recorder {
    /// Records that the open op of `process` got an invalid response.
    pub fn complete_invalid(&self, process: Process, what: &str) -> Result<PlainLine, Error> {
        let response = InvalidResponse(what.to_owned());
        self.complete(process, invalid_outcome(&response), Some(response))
    }

    /// Returns the whole history and its statistics. Nothing may be recorded afterwards.
    ///
    /// # Panics
    /// The recorded ops are not of type `O`.
    pub fn finish<O: Operation>(&self) -> (History<O, O::Ret>, Tally) {
        let History { attempts, nemesis, lines, torn } = self.take_copy().finish();
        let attempts = attempts.into_iter().map(typed).collect::<Result<_, _>>();
        let attempts = attempts.expect("the recorded ops are of the type that `finish` is asked for");
        (History { attempts, nemesis, lines, torn }, self.tally())
    }
}

/// Parses an untyped operation and its result into the workload's operation type `O`.
fn typed<O: Operation>(attempt: Attempt<Plain, Answered>) -> Result<Attempt<O, O::Ret>, Unreadable> {
    let Attempt { process, node, key, op, invoked, completed, outcome } = attempt;
    let op = O::read_ask(&op.0)?;
    let outcome = match outcome {
        Outcome::Ok(answer) => Outcome::Ok(op.read_answer(&answer)?),
        Outcome::Fail(why) => Outcome::Fail(why),
        Outcome::Info(why) => Outcome::Info(why),
    };
    Ok(Attempt { process, node, key, op, invoked, completed, outcome })
}

/// In release 0.1.2, a system's name determined how its members were replaced, regardless of its protocol.
/// This is still the fallback for a protocol that doesn't implement membership changes.
impl DefaultMembership for Cluster {
    fn default_membership(&self) -> Option<&'static dyn Membership> {
        match self.system.name() {
            // A user-defined system may have the same name as a built-in one.
            _ if self.system.is_user_defined() => None,
            "raft" | "event-store" | "etcd" => Some(&etcd::membership::Members),
            "cache" => Some(&redis::cache::membership::Members),
            _ => None,
        }
    }
}
