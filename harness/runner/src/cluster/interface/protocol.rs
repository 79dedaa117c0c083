//! The interface for a protocol: clients, probes, and changes of membership.
//!
//! A system names its protocol, so one implementation serves every system that speaks it. [`PendingOp`] stands
//! between the clients and the typed ops of a workload: a client is compiled once, not once for each workload.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use checker::WitnessOp;
use futures_util::future::{BoxFuture, FutureExt as _, ready};
use history::{Answered, Asked, Key};
use nemesis::{Joining, NodeId, ProcessExit, ProcessStart, Removal};
use workload::PATIENCE;
use workload::redis::{Command, Dialect, Reply as RedisReply};
use workload::registry::Entry;
use workload::sql::Terms;
use workload::store::{Call, InvalidResponse, Reply, Request};

use crate::cluster::Cluster;
use crate::cluster::addresses::Endpoints;
use crate::cluster::membership::DefaultMembership as _;
use crate::settings::layout::Ports;
use crate::settings::plan::{Plan, Reads};

/// A protocol of clients.
pub trait Protocol: Send + Sync {
    /// A client of this node. It connects when it gets its first op.
    fn client(&self, node: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn Client>;

    /// Whether its clients can carry out this workload.
    fn serves(&self, workload: &Entry) -> bool {
        self.workloads().iter().any(|name| name.as_str() == workload.name())
    }

    /// Why it does not serve this workload, if there is more to say than that.
    fn objection_to(&self, _workload: &Entry) -> Option<&'static str> {
        None
    }

    /// The workloads that it serves and that have a [`Name`](workload::Name). The first one is the default.
    fn workloads(&self) -> &'static [workload::Name] {
        &workload::Name::STORED
    }

    /// The ports at which its servers usually listen.
    fn ports(&self) -> Ports {
        Ports::starting_at(7000)
    }

    /// Whether clients can read a node's own state, which may be old.
    fn reads_locally(&self) -> bool {
        true
    }

    /// Whether this node reports that its own files are damaged, although it keeps running.
    fn reports_damage(&self, _address: SocketAddr) -> BoxFuture<'_, bool> {
        ready(false).boxed()
    }

    /// Says which requests the operations of a workload become, for a bug report.
    fn requests(&self, _workload: &Entry) -> Option<&'static str> {
        None
    }

    /// Whether clients can ask for an isolation level.
    fn isolates(&self) -> bool {
        false
    }

    /// Whether a client is a program, which needs time to start. Faults and the time limit wait for its first answer.
    fn starts_programs(&self) -> bool {
        false
    }

    /// The feature of this crate that it needs and that this build lacks.
    fn missing_feature(&self) -> Option<&'static str> {
        None
    }

    /// A probe of this node.
    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe>;

    /// Creates what clients need, such as tables, once all nodes serve.
    fn prepare<'a>(&'a self, _nodes: &'a BTreeMap<NodeId, SocketAddr>) -> BoxFuture<'a, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Why the prepared nodes cannot be tested with this plan, if so. Then the run ends as with wrong input.
    fn obstacle<'a>(
        &'a self,
        _nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _plan: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        ready(None).boxed()
    }

    /// Removes what [`prepare`](Protocol::prepare) has created outside the folder of the run, before the nodes stop. The
    /// error says what is left.
    fn clean_up<'a>(
        &'a self,
        _nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _run_folder: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// A remark for a history that is invalid, if the plan checks more than such servers promise.
    fn caveat(&self, _plan: &Plan) -> Option<String> {
        None
    }

    /// What a client has sent for this op, for people; empty if the op says it all.
    fn sent(&self, _op: &WitnessOp, _plan: &Plan) -> Vec<String> {
        Vec::new()
    }

    /// Whether the nodes agree at the moment, for systems whose copies catch up later. The final reads wait for it.
    fn agreement<'a>(
        &'a self,
        _nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        ready(Ok(())).boxed()
    }

    /// Compares the nodes' data at the end of a run, and describes the first difference, or what they have lost.
    /// Only for systems whose nodes must hold the same data by then.
    fn disagreement<'a>(
        &'a self,
        _addresses: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Option<String>> {
        ready(None).boxed()
    }

    /// Makes all nodes write to their disks, without an effect on clients. Only for systems that may not do so for
    /// minutes: a fault of their disks would have no effect.
    fn use_disks(&self, cluster: &Cluster) {
        if let Some(members) = cluster.default_membership() {
            members.use_disks(cluster);
        }
    }

    /// As [`Target::remove`](nemesis::Target::remove). Only for systems that support the fault `membership`.
    fn remove(&self, cluster: &mut Cluster, node: NodeId) -> io::Result<(Removal, Vec<ProcessExit>)> {
        let members = cluster.default_membership().ok_or(io::ErrorKind::Unsupported)?;
        cluster.remove_member(members, node)
    }

    /// As [`Target::join`](nemesis::Target::join). Only for systems that support the fault `membership`.
    fn join(&self, cluster: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        let members = cluster.default_membership().ok_or(io::ErrorKind::Unsupported)?;
        members.join(cluster, node)
    }
}

/// Why the nodes are not known to agree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NoAgreement {
    /// They differ in this.
    Difference(String),
    /// This node could not be read, for this reason.
    Unreadable(NodeId, String),
}

/// A client of one node, for one process, with a connection of its own.
pub trait Client: Send {
    /// Sends the op once, without any retry, and records its outcome in it.
    ///
    /// # Errors
    /// The response is not a possible outcome of the op.
    fn ask<'a>(&'a mut self, pending: &'a mut dyn PendingOp) -> BoxFuture<'a, Result<(), ClientError>>;

    /// Does nothing until the next op, not even in the background.
    fn stand_still(&mut self) {}
}

/// Why a client has no outcome for an op.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClientError {
    /// The node's response contains data that no client wrote: a violation.
    #[error(transparent)]
    InvalidResponse(#[from] InvalidResponse),
    /// The user's client program does not keep to the protocol. That says nothing about the node.
    #[error("{0}")]
    Program(String),
}

/// An op of any workload that is being carried out, in the terms of each protocol. A client uses those of its
/// own.
pub trait PendingOp: Send {
    /// The key and the op as the history records them.
    fn asked(&self) -> (Option<&Key>, Asked);

    /// It happened, with this result, in the terms of the history. If that is no answer to the op, the error says
    /// whose mistake it is.
    fn answered(&mut self, answer: &Answered) -> Result<(), ClientError>;

    /// It certainly did not happen.
    fn failed(&mut self, why: String);

    /// It did not happen, since it conflicted with ops of other clients. The node is fine.
    fn conflicted(&mut self, why: String) {
        self.failed(why);
    }

    /// It did not happen because of the data, as when a seat is taken. The system works.
    fn refused(&mut self, why: String) {
        self.failed(why);
    }

    /// It did not happen, since the system no longer accepts the client's login.
    fn logged_out(&mut self, why: String) {
        self.failed(why);
    }

    /// It may have happened, or may still happen.
    fn unknown(&mut self, why: String);

    /// Its outcome is unknown because a check in the client has failed. So the run cannot be valid.
    fn doubted(&mut self, why: String) {
        self.unknown(why);
    }

    /// How long the client waits for its outcome.
    fn timeout(&self) -> Duration {
        PATIENCE
    }

    /// The first call to a [store](workload::store).
    fn request(&mut self) -> Request;

    /// Takes the store's reply to the last call. Returns the next call, unless the op has ended.
    fn replied(&mut self, reply: Reply) -> Result<Option<Request>, InvalidResponse>;

    /// The same, but the next call may be of any kind.
    fn advance(&mut self, reply: Reply) -> Result<Option<Call>, InvalidResponse> {
        Ok(self.replied(reply)?.map(Call::from))
    }

    /// The command for [Redis](workload::redis), or for a server with the same protocol.
    fn command(&self, dialect: Dialect) -> Command;

    /// Takes the reply to that command.
    fn redis_replied(&mut self, reply: RedisReply) -> Result<(), InvalidResponse>;

    /// If that command is `WATCH`: the commands between `MULTI` and `EXEC`, for these values of the watched keys.
    fn transaction(&self, _watched: &RedisReply) -> Result<Vec<Command>, InvalidResponse> {
        Ok(Vec::new())
    }

    /// How a SQL database carries it out, if the workload has tables.
    fn sql(&self) -> Option<Terms> {
        None
    }

    /// Whether the client keeps the values that it has read, until the server says that these are outdated.
    fn keeps_values(&self) -> bool {
        false
    }
}

impl dyn PendingOp + '_ {
    /// There was no answer to a call. `changes` tells whether it could change something; if not, the op did
    /// nothing.
    pub fn unanswered(&mut self, changes: bool, why: String) {
        if changes { self.unknown(why) } else { self.failed(why) }
    }
}

/// Asks one node for its state.
pub trait Probe: Send + Sync {
    /// The node's status, if it answers.
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>>;

    /// Whether it serves clients, as it should when no fault is active.
    fn serves(&self) -> BoxFuture<'_, bool>;

    /// Why it does not serve clients, if it says so.
    fn refusal(&self) -> BoxFuture<'_, Option<String>> {
        ready(None).boxed()
    }
}

/// The status that a node reports.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// Its member id in the protocol.
    pub member: u64,
    /// Its term, or another number that is higher for later leaders.
    pub term: u64,
    /// The member id of the leader that it follows, or its own; 0 for none.
    pub leader: u64,
    /// The version of its program.
    pub version: String,
}
