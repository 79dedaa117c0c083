//! Adapters that only programs written against an earlier release need (`docs/contributing/compatibility.md`).

pub(crate) mod systems;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;

use history::{Answered, Attempt, History, Operation, Outcome, Plain, Process, Unreadable};
use nemesis::{Joining, NodeId, ProcessExit, ProcessStart, Removal};
use workload::registry::{Choice, Translations};
use workload::store::InvalidResponse;
use workload::{Askable, Generator};

use crate::cluster::Cluster;
use crate::cluster::membership::Membership;
use crate::drive::Drive;
use crate::error::Error;
use crate::execution::ops::{Ops, OpsOf, invalid_outcome};
use crate::plan::Plan;
use crate::protocol::Client;
use crate::recorder::{PlainLine, Recorder, Tally};
use crate::system::Endpoints;
use crate::{etcd, redis};

#[doc(hidden)]
impl<'a> Drive<'a> {
    /// Clients with `concurrency` slots, spread over the nodes.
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

/// The workload that a plan names by itself.
pub(crate) fn workload_of(plan: &Plan) -> Choice {
    Choice::of_plan_fields(plan.workload, plan.fencing, plan.requests_progress)
}

#[doc(hidden)]
impl Recorder {
    /// Records that the open op of `process` got an invalid response.
    pub fn complete_invalid(&self, process: Process, what: &str) -> Result<PlainLine, Error> {
        let response = InvalidResponse(what.to_owned());
        self.complete(process, invalid_outcome(&response), Some(response))
    }

    /// The whole history and its figures. Nothing may be recorded afterwards.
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

/// The same attempt with the types of its workload.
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

/// In release 1358362, the name of a system decides how its members are replaced, whatever its protocol. That still
/// holds for a protocol that does not replace members itself.
fn membership_by_name(cluster: &Cluster) -> Option<&'static dyn Membership> {
    match cluster.system.name() {
        // It can have any name.
        _ if cluster.system.is_user_defined() => None,
        "raft" | "event-store" | "etcd" => Some(&etcd::membership::Members),
        "cache" => Some(&redis::cache::membership::Members),
        _ => None,
    }
}

/// The default of [`Protocol::use_disks`](crate::protocol::Protocol::use_disks).
pub(crate) fn use_disks(cluster: &Cluster) {
    if let Some(members) = membership_by_name(cluster) {
        members.use_disks(cluster);
    }
}

/// The default of [`Protocol::remove`](crate::protocol::Protocol::remove).
pub(crate) fn remove(cluster: &mut Cluster, node: NodeId) -> io::Result<(Removal, Vec<ProcessExit>)> {
    let members = membership_by_name(cluster).ok_or(io::ErrorKind::Unsupported)?;
    cluster.remove_member(members, node)
}

/// The default of [`Protocol::join`](crate::protocol::Protocol::join).
pub(crate) fn join(cluster: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
    let members = membership_by_name(cluster).ok_or(io::ErrorKind::Unsupported)?;
    members.join(cluster, node)
}
