//! The interface between the runner and a client protocol, such as etcd's API or SQL.
//!
//! Each system declares which [`Protocol`] it speaks, so systems that speak the same protocol share one
//! implementation. A protocol provides a [`Client`], which executes operations, and a [`Probe`], which
//! queries the state of a node.
//!
//! A client never retries an operation that may have taken effect. It records `fail` only if the operation
//! definitely didn't happen, and `info` if it can't tell. A hidden retry or a wrong `fail` could make a
//! correct system look broken.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use checker::WitnessOp;
use futures_util::future::{BoxFuture, FutureExt as _, ready};
use nemesis::NodeId;
use workload::Isolation;
use workload::store::InvalidResponse;

use super::pending_op::PendingOp;
use super::protocol_spec::ProtocolSpec;
use crate::cluster::addresses::Endpoints;
use crate::cluster::membership::Membership;
use crate::cluster::plan::Plan;
use crate::settings::options::Reads;

/// The default number of clients for a database with transactions. With fewer clients, transactions rarely
/// overlap.
const TRANSACTION_CLIENTS: usize = 12;

/// A protocol that clients use to talk to a system.
pub trait Protocol: Send + Sync {
    /// Returns the protocol's constant properties.
    fn spec(&self) -> ProtocolSpec;

    /// Creates a client for this node. The client connects when it receives its first operation.
    fn client(&self, node: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn Client>;

    /// True if the node is still running but reports that its files are corrupted.
    fn reports_damage(&self, _address: SocketAddr) -> BoxFuture<'_, bool> {
        ready(false).boxed()
    }

    /// Creates a probe for this node.
    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe>;

    /// Creates anything that clients need, such as tables. Called after all nodes have started serving.
    fn prepare<'a>(&'a self, _nodes: &'a BTreeMap<NodeId, SocketAddr>) -> BoxFuture<'a, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Checks whether these nodes support the run's [`Plan`]. If they don't, returns the reason, and the run
    /// ends with a usage error. Called after [`prepare`](Protocol::prepare).
    fn obstacle<'a>(
        &'a self,
        _nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _plan: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        ready(None).boxed()
    }

    /// Removes anything that [`prepare`](Protocol::prepare) created outside the run directory. Called before
    /// the nodes stop. The error describes what could not be removed.
    fn clean_up<'a>(
        &'a self,
        _nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _run_directory: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Checks that the nodes currently hold the same data. In a system with asynchronous replication, the
    /// final reads wait for this check to pass.
    fn agreement<'a>(
        &'a self,
        _nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        ready(Ok(())).boxed()
    }

    /// Compares the nodes' data at the end of a run, and describes the first difference or any lost data.
    /// Implement this only if the system guarantees that its nodes have converged by then.
    fn disagreement<'a>(
        &'a self,
        _addresses: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Option<String>> {
        ready(None).boxed()
    }

    /// Returns the means to replace members, if the protocol supports the `membership` fault.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    /// Returns the protocol's knowledge of transactions, if clients can request an isolation level.
    fn transactions(&self) -> Option<&dyn Transactions> {
        None
    }
}

impl dyn Protocol + '_ {
    /// True if clients can request an isolation level.
    pub fn isolates(&self) -> bool {
        self.transactions().is_some()
    }

    /// Returns the default for `--concurrency`. `None` means twice the number of nodes.
    pub fn default_clients(&self) -> Option<usize> {
        self.isolates().then_some(TRANSACTION_CLIENTS)
    }
}

/// The part of a [`Protocol`] whose clients run transactions at an isolation level of the user's choice.
pub trait Transactions {
    /// Returns the isolation level that these servers provide, if it is weaker than the level that clients
    /// request. Called after [`prepare`](Protocol::prepare).
    fn weaker_level(&self, requested: Isolation) -> Option<WeakerLevel>;

    /// Returns a warning if the `checked` level is stronger than what these servers promise for the
    /// `requested` level. The warning is shown if the history turns out to be invalid.
    fn caveat(&self, requested: Isolation, checked: Isolation) -> Option<String>;

    /// Returns the statements that a client sent for this operation. The list is empty if they are obvious
    /// from the operation.
    fn sent(&self, op: &WitnessOp, plan: &Plan) -> Vec<String>;
}

/// An isolation level that a database provides in place of the requested level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WeakerLevel {
    /// The strongest level that the database promises.
    pub(crate) level: Isolation,
    /// A sentence that explains the difference.
    pub(crate) why: &'static str,
}

/// The reason why [`Protocol::agreement`] could not confirm that the nodes hold the same data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NoAgreement {
    /// The nodes hold different data. The string describes the difference.
    Difference(String),
    /// The node could not be read. The string explains why.
    Unreadable(NodeId, String),
}

/// A client that sends the operations of one logical process to one node. Each client has its own connection.
pub trait Client: Send {
    /// Sends the operation once, without retrying, and records the outcome in `pending`.
    ///
    /// # Errors
    /// Returns an error if the response is impossible for this operation, or if a client program violates its
    /// protocol.
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>>;

    /// Pauses the client until its next operation. Its background work, such as renewing a lease, is paused
    /// too.
    fn stand_still(&mut self) {}
}

/// The reason why a client could not record an outcome for an operation.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClientError {
    /// The node returned data that no client wrote, which counts as a bug in the system under test.
    #[error(transparent)]
    InvalidResponse(#[from] InvalidResponse),
    /// The user's client program violated the client protocol. The node is not at fault.
    #[error("{0}")]
    Program(String),
}

/// Queries the state of one node.
pub trait Probe: Send + Sync {
    /// Returns the node's status, or `None` if the node doesn't respond.
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>>;

    /// True if the node's current process responds. Override this if [`Probe::status`] doesn't always ask the
    /// node.
    fn responds(&self) -> BoxFuture<'_, bool> {
        self.status().map(|status| status.is_some()).boxed()
    }

    /// True if the node is serving clients, as it should be when no fault is active.
    fn serves(&self) -> BoxFuture<'_, bool>;

    /// Returns the reason that the node gives for not serving clients, if it gives one.
    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        ready(None).boxed()
    }
}

/// The status that a node reports.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// The node's member ID in the protocol.
    pub(crate) member: u64,
    /// The node's current term, or any other number that increases with each new leader.
    pub(crate) term: u64,
    /// The member ID of the leader according to this node, or 0 if it knows of no leader.
    pub(crate) leader: u64,
    /// The version of the node's software.
    pub(crate) version: String,
}
