//! The etcd v3 API: a request becomes a command or a query for the replica, and its outcome becomes the
//! response.
//!
//! Reads bypass the log. They are linearizable unless the client sets `serializable`, which allows a possibly
//! stale read of local state. Every other request becomes one command. The server never retries a request
//! that may have taken effect, because only the client knows whether that is safe.

use std::sync::Arc;

use bytes::Bytes;
use kv::auth::{Access, AuthError, AuthReply, AuthStore, Caller, encode_command};
use kv::{Alarm, AlarmCause, Answer, Command, Query, ReadOnly, Revision, check};
use node::operators::{Ids, Operators};
use raft::{NodeId, RequestId};
use replica::CallOutcome;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::kv_server::Kv;

use crate::auth::{self, Authenticator, auth_error};
use crate::limits::Limits;
use crate::metrics::Latest;
use crate::outgoing::{Budget, Unsent};
use crate::rejection::{self, Rejected};
use crate::services::VERSION;
use crate::{mapping, request_id};

/// The state that all services of a node share.
#[derive(Clone)]
pub(crate) struct Api {
    handle: node::Handle<AuthStore>,
    operators: Operators<AuthStore>,
    auth: Arc<Authenticator>,
    /// The cluster and member IDs for response headers, cached to avoid rehashing them.
    cluster_id: u64,
    member_id: u64,
    outgoing: Budget,
    latest: Arc<Latest>,
    limits: Limits,
}

impl Api {
    /// Creates the API for the replica behind `handle`. `node` is the replica's ID, and `ids` provides the
    /// cluster and member IDs that clients see.
    ///
    /// The node must keep `latest` and the authenticator's copy of the users and roles up to date.
    pub(crate) fn new(
        handle: node::Handle<AuthStore>,
        node: NodeId,
        ids: Ids,
        limits: Limits,
        latest: Arc<Latest>,
        auth: Arc<Authenticator>,
    ) -> Api {
        let (cluster_id, member_id) = (ids.cluster(), ids.member(node));
        let operators = Operators::new(handle.clone(), node, ids, VERSION);
        Api { handle, operators, auth, cluster_id, member_id, outgoing: Budget::new(), latest, limits }
    }

    pub(crate) fn auth(&self) -> &Authenticator {
        &self.auth
    }

    /// Returns the store's statistics, such as its size and revision, as of the last applied entry.
    pub(crate) fn latest(&self) -> &Latest {
        &self.latest
    }

    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    /// Returns the storage quota in bytes, or `None` if there is no limit.
    pub(crate) fn quota(&self) -> Option<u64> {
        self.limits.quota.bytes(self.handle.has_default_quota())
    }

    /// The revision of this node's store.
    pub(crate) fn revision(&self) -> Revision {
        self.latest.revision()
    }

    pub(crate) fn handle(&self) -> &node::Handle<AuthStore> {
        &self.handle
    }

    /// The services for cluster administration.
    pub(crate) fn operators(&self) -> &Operators<AuthStore> {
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

    /// Waits until this node has applied everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), Status> {
        match self.handle.members().await {
            CallOutcome::Members(_) => Ok(()),
            other => Self::reply(other).map(drop),
        }
    }

    /// Runs a check on this node's copy of the users and roles. The copy may lack a recent login or grant, so
    /// if the check fails, the node catches up with the leader and checks again.
    pub(crate) async fn authorize(
        &self,
        caller: &Caller,
        check: impl Fn(&Access) -> Result<(), AuthError>,
    ) -> Result<(), Status> {
        if check(&self.auth.access()).is_err() {
            let caught_up = self.catch_up().await;
            // If the node couldn't catch up, return that error instead of rejecting the token. The token may
            // be valid, so the client should try another node.
            if matches!(caller, Caller::Token(_)) {
                caught_up?;
            }
            check(&self.auth.access()).map_err(auth_error)?;
        }
        self.auth.keep_alive(caller);
        Ok(())
    }

    pub(crate) async fn write(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        command: Command,
    ) -> Result<Done, Status> {
        let given_id = request_id::read(metadata)?;
        check::command(&command, self.limits.txn_ops).map_err(|why| rejection::rejected(&why))?;
        let mut is_auth_enabled = self.auth.is_enabled();
        loop {
            // While authentication is off, leave the caller out of the log entry, so that older releases can
            // read the entry.
            let recorded = if is_auth_enabled { caller } else { &Caller::Anonymous };
            let entry = encode_command(recorded, &command);
            if entry.len() > self.limits.request_bytes {
                return Err(Rejected::TooLarge.into());
            }
            let size = self.latest.bytes() + entry.len() as u64;
            if command.grows() && self.quota().is_some_and(|quota| size > quota) {
                return Err(Box::pin(self.out_of_space(caller.clone(), command)).await);
            }
            let id = self.scoped_request_id(recorded, given_id)?;
            let reply = self.propose(entry, id).await?;

            // The anonymous entry was rejected, so authentication was turned on before this node noticed.
            // Retry with the real caller, which is safe because the entry had no effect.
            if recorded != caller && matches!(reply, AuthReply::Rejected(_)) {
                is_auth_enabled = true;
                continue;
            }
            return self.done(reply);
        }
    }

    /// Proposes a command on the server's own behalf, with full permissions. The result is ignored.
    pub(crate) async fn write_as_system(&self, command: &Command) {
        let caller = if self.auth.is_enabled() { Caller::System } else { Caller::Anonymous };
        self.handle.write(encode_command(&caller, command), None).await;
    }

    /// Scopes a request ID to the calling user. Otherwise, a user could get another user's cached response by
    /// repeating their request ID.
    fn scoped_request_id(&self, caller: &Caller, id: Option<RequestId>) -> Result<Option<RequestId>, Status> {
        if id.is_none() || *caller == Caller::Anonymous {
            return Ok(id);
        }
        let access = self.auth.access();
        let user = access.require_user(caller).map_err(auth_error)?;
        Ok(user.map_or(id, |user| id.map(|id| request_id::scoped_to(id, user))))
    }

    /// Appends an entry to the log, and returns the state machine's reply.
    pub(crate) async fn propose(&self, entry: Bytes, id: Option<RequestId>) -> Result<AuthReply, Status> {
        let written = self.handle.write(entry, id).await;
        if let Some(advice) = self.handle.needs_upgrade(&written) {
            return Err(Status::failed_precondition(format!("raft-node: {advice}")));
        }
        Self::reply(written)
    }

    /// Raises the `NOSPACE` alarm, so that all nodes reject writes that grow the store. Returns the client's
    /// error.
    async fn out_of_space(&self, caller: Caller, command: Command) -> Status {
        // Authorize the command first. The alarm blocks all writers, so an unauthorized command must not be
        // able to raise it.
        if let Some(Err(error)) = self.handle.inspect(move |state| state.authorize(&caller, &command)).await {
            return auth_error(error);
        }
        let alarm = Alarm { member: self.member_id, cause: AlarmCause::NoSpace };
        let known = self.read(&Caller::System, Query::Alarms, true).await;
        if !matches!(known, Ok(Done { answer: Answer::Alarms(alarms), .. }) if alarms.contains(&alarm)) {
            tracing::warn!(
                quota = self.quota(),
                "the store has reached its quota; delete keys, compact, and disarm the alarm"
            );
            self.write_as_system(&Command::Alarm { alarm, is_on: true }).await;
        }
        rejection::rejected(&kv::KvError::NoSpace)
    }

    pub(crate) async fn read(
        &self,
        caller: &Caller,
        query: Query,
        stale_allowed: bool,
    ) -> Result<Done, Status> {
        check::query(&query, self.limits.txn_ops).map_err(|why| rejection::rejected(&why))?;
        let query = (caller.clone(), query);
        let outcome =
            if stale_allowed { self.handle.stale(query).await } else { self.handle.read(query).await };
        self.done(Self::reply(outcome)?)
    }

    fn reply(outcome: CallOutcome<AuthReply>) -> Result<AuthReply, Status> {
        match outcome {
            CallOutcome::Done(reply) => Ok(reply),
            CallOutcome::Leads(_) | CallOutcome::Members(_) => {
                Err(Status::internal("the replica returned an unexpected outcome"))
            }
            CallOutcome::Failed(why) => Err(rejection::failed(why)),
            CallOutcome::Unknown(why) => Err(rejection::unknown(why)),
        }
    }

    fn done(&self, reply: AuthReply) -> Result<Done, Status> {
        match reply {
            AuthReply::Store(reply) => {
                let answer = reply.result.map_err(|why| rejection::rejected(&why))?;
                Ok(Done { header: self.header(reply.revision), answer })
            }
            AuthReply::Rejected(error) => Err(auth_error(error)),
            AuthReply::Changed => Err(Status::internal("the store returned an unexpected response")),
        }
    }
}

/// A result from the store, with its response header.
pub(crate) struct Done {
    pub(crate) header: pb::ResponseHeader,
    pub(crate) answer: Answer,
}

impl Done {
    /// Returns the error for a result of the wrong type. This is a bug, but doesn't justify stopping the
    /// node.
    pub(crate) fn mismatch(&self) -> Status {
        Status::internal(format!("the store returned an unexpected response: {:?}", self.answer))
    }
}

#[tonic::async_trait]
impl Kv for Api {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let unsent = Unsent::from_request(request.extensions());
        let caller = auth::caller(request.extensions());
        let request = request.into_inner();
        let stale_allowed = request.serializable;
        let done = self.read(&caller, Query::Range(mapping::range(request)?), stale_allowed).await?;
        match done.answer {
            Answer::Range(kvs) => self.outgoing.answer(&unsent, mapping::range_response(done.header, kvs)),
            _ => Err(done.mismatch()),
        }
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        let unsent = Unsent::from_request(request.extensions());
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let done = self.write(&caller, &metadata, Command::Put(mapping::put(request)?)).await?;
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
        let unsent = Unsent::from_request(request.extensions());
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let done =
            self.write(&caller, &metadata, Command::DeleteRange(mapping::delete_range(request))).await?;
        match done.answer {
            Answer::DeleteRange(deleted) => {
                self.outgoing.answer_always(&unsent, mapping::delete_range_response(done.header, deleted))
            }
            _ => Err(done.mismatch()),
        }
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let unsent = Unsent::from_request(request.extensions());
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let stale_allowed = mapping::is_serializable(&request);
        let (done, executed) = match ReadOnly::new(mapping::txn(request)?) {
            Ok(txn) => (self.read(&caller, Query::Txn(txn), stale_allowed).await?, false),
            Err(txn) => (self.write(&caller, &metadata, Command::Txn(txn)).await?, true),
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
        // Ignore `physical`, which asks to wait until the space is freed. The store always frees it
        // immediately.
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let done = self.write(&caller, &metadata, Command::Compact(Revision(request.revision))).await?;
        match done.answer {
            Answer::Compacted => Ok(Response::new(pb::CompactionResponse { header: Some(done.header) })),
            _ => Err(done.mismatch()),
        }
    }
}
