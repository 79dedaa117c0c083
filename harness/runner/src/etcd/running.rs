//! etcd that already runs, with data of others in it.
//!
//! Every key gets the prefix of the run, and every lease an id of the run. Nothing is sent that concerns the whole store:
//! no compaction, no change of members, and no comparison of hashes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use hyper_util::rt::TokioIo;
use itertools::Itertools as _;
use nemesis::NodeId;
use prost::Message;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use wire::etcdserverpb::{DeleteRangeRequest, RangeRequest, StatusRequest};
use workload::registry::Entry;
use workload::store::{Answer, Keys, Lease, Put, Request, Step};

use super::{Client, Etcd, root};
use crate::grpc::{AUTHENTICATE, DELETE_RANGE, Method, RANGE, STATUS};
use crate::login::Login;
use crate::plan::{Plan, Reads};
use crate::protocol::{self, NodeStatus, Protocol};
use crate::system::addresses::{Endpoints, Ports};

/// The request of `Auth/Authenticate`, which `raft-node` does not serve.
#[derive(Message)]
pub(crate) struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

/// Its response.
#[derive(Message)]
pub(crate) struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    token: String,
}

/// The part of a store that belongs to one run, and the login for it.
#[derive(Debug)]
pub(super) struct Namespace {
    login: Login,
    prefix: Bytes,
    /// Workloads count their leases from 1.
    lease_offset: i64,
    /// None until a node was asked. It is empty if the store has no users. All clients share it: a login takes 0.1 s.
    token: Mutex<Option<String>>,
}

impl Namespace {
    /// The same request on the keys and leases of the run. None if it concerns the whole store.
    pub(super) fn confine(&self, mut request: Request) -> Option<Request> {
        let key = |key: &mut Bytes| *key = [&self.prefix[..], key].concat().into();
        let keys = |keys: &mut Keys| match keys {
            Keys::One(one) => key(one),
            Keys::Between(from, to) => [from, to].into_iter().for_each(key),
        };
        let lease = |lease: &mut Lease| lease.0 = lease.0.wrapping_add(self.lease_offset);
        match &mut request {
            Request::Range(range) => keys(range),
            Request::Put(put) => key(&mut put.key),
            Request::Grant(id, _) | Request::Revoke(id) => lease(id),
            Request::Compact(_) | Request::Watch(_) => return None,
            Request::Txn(txn) => {
                txn.conditions.iter_mut().for_each(|condition| key(&mut condition.key));
                for step in &mut txn.steps {
                    match step {
                        Step::Range(range) => keys(range),
                        Step::Put(Put { key: one, .. }) | Step::Delete(one) => key(one),
                        Step::PutWith(put, id) => {
                            key(&mut put.key);
                            lease(id);
                        }
                    }
                }
            }
        }
        Some(request)
    }

    /// Takes the prefix off the keys of an answer. The workload notices a key that does not have it.
    pub(super) fn strip(&self, answer: &mut Answer) {
        match answer {
            Answer::Range(found) => {
                for found in found.iter_mut().filter(|found| found.key.starts_with(&self.prefix)) {
                    found.key = found.key.slice(self.prefix.len()..);
                }
            }
            Answer::Txn(txn) => txn.answers.iter_mut().for_each(|answer| self.strip(answer)),
            _ => {}
        }
    }

    /// The token for requests, if they need one. The first call logs in at this node.
    pub(super) async fn token(&self, node: &Channel) -> Result<Option<AsciiMetadataValue>, Status> {
        let Login { user, password, .. } = &self.login;
        if user.is_empty() || password.is_empty() {
            return Ok(None);
        }
        // The lock is not held during the call, or one node that is cut off would hold up the clients of all nodes.
        let known = self.known_token().clone();
        let token = if let Some(token) = known {
            token
        } else {
            let request = AuthenticateRequest { name: user.clone(), password: password.expose().to_owned() };
            let token = match AUTHENTICATE.call(node, request).await {
                Ok(response) => response.token,
                Err(status) if status.message().ends_with("authentication is not enabled") => String::new(),
                Err(status) => return Err(status),
            };
            self.known_token().insert(token).clone()
        };
        Ok(token.parse().ok().filter(|_| !token.is_empty()))
    }

    /// Tokens expire, and a node that restarts forgets them. Then the next request logs in again.
    pub(super) fn notice(&self, status: &Status) {
        if status.code() == Code::Unauthenticated
            || status.message().ends_with("revision of auth store is old")
        {
            *self.known_token() = None;
        }
    }

    fn known_token(&self) -> MutexGuard<'_, Option<String>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A call that is no op. The error is a sentence.
    async fn call<Q: Message, R: Message + Default>(
        &self,
        method: &Method<Q, R>,
        node: &Channel,
        request: Q,
    ) -> Result<R, String> {
        let limit = self.login.transport.probe_timeout();
        let call = async { method.call_with(node, self.token(node).await?, request).await };
        match timeout(limit, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => {
                self.notice(&status);
                Err(root(&status))
            }
            Err(_elapsed) => Err(format!("no answer within {limit:?}")),
        }
    }

    /// A channel that connects when it is first used, and again after the connection was lost.
    fn channel(&self, address: SocketAddr) -> Channel {
        let transport = self.login.transport.clone();
        let endpoint = Endpoint::from_shared(format!("http://{}", transport.host(address)));
        let endpoint = endpoint
            .expect("a host with a port makes a valid URL")
            .connect_timeout(transport.probe_timeout());
        endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
            let transport = transport.clone();
            async move {
                transport.secure(transport.tcp(address).await?, address, Some("h2")).await.map(TokioIo::new)
            }
        }))
    }
}

pub(super) struct RunningEtcd(Arc<Namespace>);

impl RunningEtcd {
    pub(super) fn new(login: Login, prefix: &str) -> RunningEtcd {
        // Positive, and a multiple of 2^24, so that the leases of two runs do not overlap.
        let lease_offset = (RandomState::new().hash_one(()) >> 26 << 24).cast_signed();
        let prefix = Bytes::copy_from_slice(prefix.as_bytes());
        RunningEtcd(Arc::new(Namespace { login, prefix, lease_offset, token: Mutex::default() }))
    }

    /// One node is enough, but all are asked, in case they are not one cluster. The leases of the run end by themselves within seconds.
    async fn delete_keys(&self, nodes: &BTreeMap<NodeId, SocketAddr>) -> Result<(), String> {
        let Namespace { prefix, login, .. } = &*self.0;
        let mut end = prefix.to_vec();
        *end.last_mut().expect("a prefix is not empty") += 1;
        let request = DeleteRangeRequest { key: prefix.clone(), range_end: end.into(), ..Default::default() };

        let deletions = nodes.values().map(async |address| {
            let deleted = self.0.call(&DELETE_RANGE, &self.0.channel(*address), request.clone()).await;
            deleted.map(drop).map_err(|why| format!("{}: {why}", login.transport.host(*address)))
        });
        join_all(deletions).await.into_iter().reduce(Result::or).unwrap_or(Ok(()))
    }

    /// Nodes of two clusters would look like one cluster that loses writes.
    async fn find_stranger(&self, nodes: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
        let ids = nodes.values().map(async |address| {
            let status = self.0.call(&STATUS, &self.0.channel(*address), StatusRequest {}).await.ok()?;
            Some((self.0.login.transport.host(*address), status.header?.cluster_id))
        });
        let mut pairs = join_all(ids).await.into_iter().flatten().tuple_windows();
        let ((one, _), (other, _)) = pairs.find(|((_, one), (_, other))| one != other)?;
        Some(format!("{one} and {other} belong to different clusters"))
    }
}

impl Protocol for RunningEtcd {
    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        let node = self.0.channel(endpoints.client);
        Box::new(Client { node, reads, watches: Vec::new(), namespace: Some(Arc::clone(&self.0)) })
    }

    fn serves(&self, workload: &Entry) -> bool {
        Etcd.serves(workload) && self.objection_to(workload).is_none()
    }

    fn objection_to(&self, workload: &Entry) -> Option<&'static str> {
        (workload.name() == "watch").then_some("it compacts the history of the whole store")
    }

    fn ports(&self) -> Ports {
        Etcd.ports()
    }

    fn probe(&self, _: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(Probe { node: self.0.channel(endpoints.client), namespace: Arc::clone(&self.0) })
    }

    fn obstacle<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        self.find_stranger(nodes).boxed()
    }

    fn clean_up<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        self.delete_keys(nodes).boxed()
    }
}

struct Probe {
    node: Channel,
    namespace: Arc<Namespace>,
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.namespace
            .call(&STATUS, &self.node, StatusRequest {})
            .map(|answer| Some(answer.ok()?.into()))
            .boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.refusal().map(|refusal| refusal.is_none()).boxed()
    }

    /// A linearizable read needs a login, the permission for the prefix, a leader, and a quorum.
    fn refusal(&self) -> BoxFuture<'_, Option<String>> {
        let request = RangeRequest { key: self.namespace.prefix.clone(), ..RangeRequest::default() };
        self.namespace.call(&RANGE, &self.node, request).map(Result::err).boxed()
    }
}
