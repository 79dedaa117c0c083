//! The etcd v3 API: a request becomes a command or a query for the replica, and its outcome becomes the
//! response.
//!
//! Requests that only read are not written to the log. A read is linearizable unless the client allows this
//! node's own state, which may be old (`serializable`). Every other request becomes one command. Nothing is
//! retried here: only the client knows whether that is safe.

use std::sync::Arc;

use bytes::Bytes;
use kv::{Alarm, Answer, Command, Query, ReadOnly, Reply, Revision, Store, Trouble, check, codec};
use node::operators::Operators;
use raft::NodeId;
use replica::Outcome;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::kv_server::Kv;

use crate::ids::Ids;
use crate::metrics::Latest;
use crate::outgoing::{Budget, Unsent};
use crate::refusal::{self, MAX_REQUEST, Rejected};
use crate::request_id::Given;
use crate::services::VERSION;
use crate::{mapping, request_id};

/// The state that all services of a node share.
#[derive(Clone)]
pub struct EtcdApi {
    handle: node::Handle<Store>,
    operators: Operators<Store>,
    /// The two ids in the header of every response, hashed once.
    cluster_id: u64,
    member_id: u64,
    outgoing: Budget,
    latest: Arc<Latest>,
    /// The size of the store at which writes are refused; 0 for none.
    quota: u64,
}

impl EtcdApi {
    /// Creates the API for the replica behind `handle`, which is member `node` of the cluster with these ids.
    pub fn new(handle: node::Handle<Store>, node: NodeId, ids: Ids) -> EtcdApi {
        let (cluster_id, member_id) = (ids.cluster(), ids.member(node));
        let operators = Operators::new(handle.clone(), node, ids, VERSION);
        EtcdApi {
            handle,
            operators,
            cluster_id,
            member_id,
            outgoing: Budget::new(),
            latest: Arc::default(),
            quota: 0,
        }
    }

    /// The same for a node that notes the size of its store in `latest`, and has this quota.
    pub(crate) fn with_quota(self, latest: Arc<Latest>, quota: u64) -> EtcdApi {
        EtcdApi { latest, quota, ..self }
    }

    /// The state of the store after the last applied entry.
    pub(crate) fn latest(&self) -> &Latest {
        &self.latest
    }

    /// The most bytes that the store may have.
    pub(crate) fn quota(&self) -> u64 {
        self.quota
    }

    /// The revision of this node's store.
    pub(crate) fn revision(&self) -> Revision {
        self.latest.revision()
    }

    pub(crate) fn handle(&self) -> &node::Handle<Store> {
        &self.handle
    }

    /// The services for cluster administration.
    pub(crate) fn operators(&self) -> &Operators<Store> {
        &self.operators
    }

    /// Whether this node knows a leader.
    pub(crate) fn has_leader(&self) -> bool {
        self.handle.replica_status().leader.is_some()
    }

    /// The header of a response.
    pub(crate) fn header(&self, revision: Revision) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
            revision: revision.0,
            raft_term: self.handle.replica_status().term.0,
        }
    }

    pub(crate) async fn write(&self, metadata: &MetadataMap, command: Command) -> Result<Done, Status> {
        let request = request_id::read(metadata)?;
        check::command(&command).map_err(|why| refusal::refused(&why))?;
        let (grows, command) = (self.quota > 0 && command.grows(), bounded(codec::encode(&command))?);
        if grows && self.latest.bytes() + command.len() as u64 > self.quota {
            return Err(Box::pin(self.out_of_space()).await);
        }
        let written = match request {
            Given::Nothing => self.handle.write(command, None).await,
            Given::Id(id) => self.handle.write(command, Some(id)).await,
            Given::IdIfOpen(id) => Box::pin(self.handle.write_if_open(command, id)).await,
        };
        if let Some(advice) = self.handle.needs_upgrade(&written) {
            return Err(Status::failed_precondition(format!("raft-node: {advice}")));
        }
        self.done(written)
    }

    /// Raises the alarm, so that all nodes refuse to grow.
    async fn out_of_space(&self) -> Status {
        let alarm = Alarm { member: self.member_id, trouble: Trouble::NoSpace };
        let known = self.read(Query::Alarms, true).await;
        if !matches!(known, Ok(Done { answer: Answer::Alarms(alarms), .. }) if alarms.contains(&alarm)) {
            tracing::warn!(
                quota = self.quota,
                "the store has reached its quota; delete keys, compact, and disarm the alarm"
            );
            self.handle.write(codec::encode(&Command::Alarm { alarm, is_on: true }), None).await;
        }
        refusal::refused(&kv::Refusal::NoSpace)
    }

    pub(crate) async fn read(&self, query: Query, stale_allowed: bool) -> Result<Done, Status> {
        check::query(&query).map_err(|why| refusal::refused(&why))?;
        self.done(if stale_allowed { self.handle.stale(query).await } else { self.handle.read(query).await })
    }

    pub(crate) fn done(&self, outcome: Outcome<Reply>) -> Result<Done, Status> {
        match outcome {
            Outcome::Done(reply) => {
                let answer = reply.result.map_err(|why| refusal::refused(&why))?;
                Ok(Done { header: self.header(reply.revision), answer })
            }
            Outcome::Leads(_) | Outcome::Members(_) => {
                Err(Status::internal("the replica returned an unexpected outcome"))
            }
            Outcome::Failed(why) => Err(refusal::failed(why)),
            Outcome::Unknown(why) => Err(refusal::unknown(why)),
        }
    }
}

fn bounded(command: Bytes) -> Result<Bytes, Rejected> {
    if command.len() > MAX_REQUEST { Err(Rejected::TooLarge) } else { Ok(command) }
}

/// An answer of the store, and the header for the response.
pub(crate) struct Done {
    pub(crate) header: pb::ResponseHeader,
    pub(crate) answer: Answer,
}

impl Done {
    /// The error for an answer that does not match the request: a bug, but no reason to stop the node.
    pub(crate) fn mismatch(&self) -> Status {
        Status::internal(format!("the store returned an unexpected response: {:?}", self.answer))
    }
}

#[tonic::async_trait]
impl Kv for EtcdApi {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let unsent = Unsent::of(request.extensions());
        let request = request.into_inner();
        let stale_allowed = request.serializable;
        let done = self.read(Query::Range(mapping::range(request)?), stale_allowed).await?;
        match done.answer {
            Answer::Range(kvs) => self.outgoing.answer(&unsent, mapping::range_response(done.header, kvs)),
            _ => Err(done.mismatch()),
        }
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        let unsent = Unsent::of(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let done = self.write(&metadata, Command::Put(mapping::put(request)?)).await?;
        match done.answer {
            Answer::Put(replaced) => {
                self.outgoing.answer_always(&unsent, mapping::put_response(done.header, replaced))
            }
            _ => Err(done.mismatch()),
        }
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let unsent = Unsent::of(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let done = self.write(&metadata, Command::DeleteRange(mapping::delete_range(request))).await?;
        match done.answer {
            Answer::DeleteRange(deleted) => {
                self.outgoing.answer_always(&unsent, mapping::delete_range_response(done.header, deleted))
            }
            _ => Err(done.mismatch()),
        }
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let unsent = Unsent::of(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let stale_allowed = mapping::is_serializable(&request);
        let (done, executed) = match ReadOnly::new(mapping::txn(request)?) {
            Ok(txn) => (self.read(Query::Txn(txn), stale_allowed).await?, false),
            Err(txn) => (self.write(&metadata, Command::Txn(txn)).await?, true),
        };
        match done.answer {
            Answer::Txn(answer) => {
                let answer = mapping::txn_response(done.header, answer);
                if executed {
                    self.outgoing.answer_always(&unsent, answer)
                } else {
                    self.outgoing.answer(&unsent, answer)
                }
            }
            _ => Err(done.mismatch()),
        }
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        // `physical` asks to wait until the space is free. It always is: the store frees it at once.
        let (metadata, _, request) = request.into_parts();
        let done = self.write(&metadata, Command::Compact(Revision(request.revision))).await?;
        match done.answer {
            Answer::Compacted => Ok(Response::new(pb::CompactionResponse { header: Some(done.header) })),
            _ => Err(done.mismatch()),
        }
    }
}
