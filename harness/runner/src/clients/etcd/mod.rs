//! A client for the etcd v3 API. It also decides which errors prove that an op had no effect.
//!
//! The workload [decides](workload::store) which calls an op makes: up to three, all to the same node.
//! Neither this code nor its gRPC library retries a call, because the first attempt could take effect even if
//! the second is rejected. Workloads treat a missing lease or a compacted revision as a result. Every other
//! error maps to one of two outcomes:
//!
//! * *fail*: the op definitely did not happen. Either there was no connection, so the request was never sent,
//!   or the error is listed in [`DEFINITE`]. Both the code and the message must match, so that a transport
//!   error isn't mistaken for the node's response.
//! * *info*: all other errors. An unnecessary `info` only weakens the check, but a wrong `fail` makes it
//!   unsound.
//!
//! A read-only call changes nothing. If it gets no response, the op is `fail`, and its process can continue.

mod members;
pub(crate) mod membership;
mod messages;
mod probe;
mod running;
mod stores;
pub(crate) mod system;
mod watch;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, ConnectError, Status};
use wire::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, RangeRequest,
};
use workload::OP_TIMEOUT;
use workload::registry::Via;
use workload::store::{Answer, InvalidResponse, Reply, Request, Revision, Watch};

use crate::clients::grpc::{COMPACT, LEASE_GRANT, LEASE_KEEP_ALIVE, LEASE_REVOKE, PUT, RANGE, TXN};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::client_entry::{ClientEntry, ForRunning};
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{self, ClientError, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::membership::Membership;
use crate::settings::layout::Ports;
use crate::settings::options::Reads;

/// The etcd errors that prove that an op did not happen. The node rejected the request, or had no leader,
/// before anything could take effect.
///
/// The table must hold for `raft-node` and for etcd 3.4 and later. It omits two errors that sound definite:
/// * `etcdserver: mvcc: database space exceeded`. etcd checks its quota twice. If only the second check
///   fails, it executes the put *and* returns this error.
/// * `etcdserver: rpc not supported for learner`. Versions differ in which requests a learner rejects, and a
///   run's clients don't talk to learners.
///
/// `etcdserver: too many requests` is listed with two codes. etcd raises it before proposing anything, but
/// sends `Unknown` instead of the right code.
pub(crate) const DEFINITE: [(Code, &str); 11] = [
    (Code::InvalidArgument, "etcdserver: key is not provided"),
    (Code::InvalidArgument, "etcdserver: key not found"),
    (Code::InvalidArgument, "etcdserver: value is provided"),
    (Code::InvalidArgument, "etcdserver: lease is provided"),
    (Code::InvalidArgument, "etcdserver: too many operations in txn request"),
    (Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
    (Code::InvalidArgument, "etcdserver: request is too large"),
    (Code::NotFound, "etcdserver: requested lease not found"),
    (Code::ResourceExhausted, "etcdserver: too many requests"),
    (Code::Unknown, "etcdserver: too many requests"),
    (Code::Unavailable, "etcdserver: no leader"),
];

/// The properties that every store with etcd's API has, even an external one.
const STORE: ProtocolSpec =
    ProtocolSpec::new(Ports::starting_at(2379), |workload| workload.offers(Via::Store));

const REQUESTS: &[(&str, &str)] = &[
    ("register", "write: Put\nread: Range"),
    ("cas-register", "write: Put\nread: Range\ncas: Txn that compares the value, and then puts"),
    ("set", "add: Put of a key for the element\nread: Range over the keys of the set"),
    ("counter", "add: Put of a key for the number, whose version counts\nread: Range over those keys"),
    ("unique-ids", "generate: Put, whose revision is the ID"),
    ("bank", "transfer: Range, and then Txn that compares the revisions\nread: Range over all accounts"),
    ("list-append", "txn: a Range for each key, and then Txn that compares their revisions"),
];

/// The etcd v3 protocol, which `raft-node` and etcd speak.
pub(crate) struct Etcd;

pub(crate) const CLIENT: ClientEntry = ClientEntry {
    name: "etcd",
    description: "the etcd v3 gRPC API",
    login: None,
    create: |_| Box::new(Etcd),
    identify: |login, address| running::identify(login, address).boxed(),
    marker: Some(|login, address, key, request| running::marker(login, address, key, request).boxed()),
    compose_probe: None,
    for_running: Some(ForRunning {
        create: |login, prefix| Box::new(running::RunningEtcd::new(login, prefix)),
        survey: |login, node| running::survey(login, node).boxed(),
    }),
    for_sql: None,
};

impl Protocol for Etcd {
    fn spec(&self) -> ProtocolSpec {
        ProtocolSpec { requests: REQUESTS, elects_leaders: true, ..STORE }
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client { node: channel(endpoints.client), reads, watches: Vec::new(), namespace: None })
    }

    fn probe(&self, _: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(probe::Probe::new(endpoints.client))
    }

    fn disagreement<'a>(
        &'a self,
        addresses: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Option<String>> {
        stores::disagreement(addresses).boxed()
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(&membership::Members)
    }
}

/// An etcd client that sends ops to one node over its own connection.
#[derive(Debug)]
struct Client {
    node: Channel,
    reads: Reads,
    /// The open watch streams, at most one per key range.
    watches: Vec<watch::Stream>,
    /// The run's key prefix and credentials. Only set for an external cluster, which may hold other users'
    /// keys.
    namespace: Option<Arc<running::Namespace>>,
}

/// A channel that connects when it is first used, and again after the connection was lost.
pub fn channel(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    let endpoint = endpoint.expect("an address with a port makes a valid URL");
    endpoint.connect_timeout(OP_TIMEOUT).tcp_nodelay(true).connect_lazy()
}

impl protocol::Client for Client {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.execute(pending).boxed()
    }
}

impl Client {
    async fn execute(&mut self, pending: &mut PendingOp) -> Result<(), ClientError> {
        let limit = pending.timeout;
        let deadline = Instant::now() + limit;
        // Only `read` ops may use local reads. A write must be based on a linearizable read, or the client
        // could reject an op because of stale data.
        let serializable = self.reads == Reads::Local && pending.invocation().1.f == "read";
        let token = match timeout_at(deadline, self.token()).await {
            Ok(Ok(token)) => token,
            rejected => {
                let why = rejected.ok().and_then(Result::err).map(|status| root(&status));
                pending.failed(format!("not logged in: {}", why.as_deref().unwrap_or("no response in time")));
                return Ok(());
            }
        };
        let mut next = Some(pending.typed.store().request());
        while let Some(request) = next.take() {
            let changes = request.changes();
            match timeout_at(deadline, self.call_in_namespace(request, serializable, token.clone())).await {
                Ok(Ok(reply)) => next = pending.typed.store().advance(reply?)?,
                Ok(Err(status)) => match answer_in(&status) {
                    Some(answer) => {
                        next = pending.typed.store().advance(Reply { revision: Revision(0), answer })?;
                    }
                    None => classify(pending, changes, &status),
                },
                Err(_elapsed) => pending.unanswered(changes, format!("no response within {limit:?}")),
            }
        }
        Ok(())
    }

    async fn token(&self) -> Result<Option<AsciiMetadataValue>, Status> {
        match &self.namespace {
            Some(namespace) => namespace.token(&self.node).await,
            None => Ok(None),
        }
    }

    async fn call_in_namespace(
        &mut self,
        request: Request,
        serializable: bool,
        token: Option<AsciiMetadataValue>,
    ) -> Result<Result<Reply, InvalidResponse>, Status> {
        let Some(namespace) = self.namespace.clone() else {
            return self.call(request, serializable, token).await;
        };
        let request = namespace.confine(request).expect("workloads that need the whole store are rejected");
        let mut result = self.call(request, serializable, token).await;
        match &mut result {
            Ok(Ok(reply)) => namespace.strip(&mut reply.answer),
            Ok(Err(_)) => {}
            Err(status) => namespace.notice(status),
        }
        result
    }

    /// Makes one call. The outer error is a gRPC failure, and the inner error is an invalid response.
    async fn call(
        &mut self,
        request: Request,
        serializable: bool,
        token: Option<AsciiMetadataValue>,
    ) -> Result<Result<Reply, InvalidResponse>, Status> {
        match request {
            Request::Range(keys) => {
                let request = RangeRequest { serializable, ..messages::range_request(keys) };
                let response = RANGE.call_with(&self.node, token, request).await?;
                Ok(Ok(messages::range_reply(response)))
            }
            Request::Put(put) => {
                let response = PUT.call_with(&self.node, token, messages::put_request(put)).await?;
                Ok(Ok(messages::put_reply(&response)))
            }
            Request::Txn(txn) => {
                let response = TXN.call_with(&self.node, token, messages::txn_request(txn)).await?;
                Ok(messages::txn_reply(response))
            }
            Request::Grant(lease, seconds) => {
                let request = LeaseGrantRequest { id: lease.0, ttl: seconds.cast_signed() };
                Ok(Ok(done(LEASE_GRANT.call_with(&self.node, token, request).await?.header)))
            }
            Request::Renew(lease) => {
                let request = LeaseKeepAliveRequest { id: lease.0 };
                let response = LEASE_KEEP_ALIVE.call_with(&self.node, token, request).await?;
                let answer = if response.ttl > 0 { Answer::Done } else { Answer::NoLease };
                Ok(Ok(Reply { answer, ..done(response.header) }))
            }
            Request::Revoke(lease) => Ok(Ok(done(
                LEASE_REVOKE.call_with(&self.node, token, LeaseRevokeRequest { id: lease.0 }).await?.header,
            ))),
            Request::Compact(Revision(revision)) => Ok(Ok(done(
                COMPACT
                    .call_with(&self.node, token, CompactionRequest { revision, physical: false })
                    .await?
                    .header,
            ))),
            Request::Watch(watch) => self.watch(&watch).await.map(Ok),
        }
    }

    /// Receives a watch's next events, reusing its stream if that is at the right revision. An error closes
    /// the stream.
    async fn watch(&mut self, watch: &Watch) -> Result<Reply, Status> {
        let known = self.watches.extract_if(.., |stream| stream.keys == watch.keys).next();
        let stream = match known.filter(|stream| Some(stream.next) == watch.from) {
            Some(stream) => stream,
            None => watch::Stream::open(self.node.clone(), watch).await?,
        };
        let (reply, stream) = stream.receive(watch.requests_progress).await?;
        self.watches.extend(stream);
        Ok(reply)
    }
}

fn done(header: Option<wire::etcdserverpb::ResponseHeader>) -> Reply {
    Reply { revision: messages::revision(header.as_ref()), answer: Answer::Done }
}

/// Converts a gRPC error into a regular result if workloads expect that error, such as a missing lease.
fn answer_in(status: &Status) -> Option<Answer> {
    match (status.code(), status.message()) {
        (Code::NotFound, "etcdserver: requested lease not found") => Some(Answer::NoLease),
        (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted") => {
            Some(Answer::Compacted)
        }
        _ => None,
    }
}

/// Records the op as `fail` or `info` after one of its calls returned `status`. `changes` is true if that
/// call was a write.
fn classify(pending: &mut PendingOp, changes: bool, status: &Status) {
    if !was_sent(status) {
        pending.failed(format!("not sent: {}", root(status)));
    } else if DEFINITE.contains(&(status.code(), status.message())) {
        pending.failed(status.message().to_owned());
    } else {
        pending.unanswered(changes, format!("{:?}: {}", status.code(), status.message()));
    }
}

/// True if the request may have been sent. Only a failure to connect rules that out.
pub(crate) fn was_sent(status: &Status) -> bool {
    !causes(status).any(<dyn std::error::Error>::is::<ConnectError>)
}

/// The innermost cause, which is the most precise: `Connection refused`, not `transport error`.
pub(crate) fn root(status: &Status) -> String {
    causes(status).last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(status.source(), |cause: &&(dyn std::error::Error + 'static)| (*cause).source())
}

#[cfg(test)]
mod tests;
