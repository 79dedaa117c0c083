//! etcd's `Lease` service. Any node serves it: grants, renewals and revocations are commands like any other.
//!
//! Only the leader knows a lease's remaining TTL, because leases expire by its clock. Other nodes query the
//! leader.

use std::sync::PoisonError;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use kv::auth::Caller;
use kv::{Answer, Command, Lease, LeaseCommand, LeaseId, Query};
use prost::Message as _;
use replica::Failed;
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status, Streaming};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::lease_server;

use super::{Responses, Services};
use crate::api::Done;
use crate::{auth, rejection};

/// The name of the peer request with which a follower asks the leader for a lease's remaining TTL. The
/// request uses the messages of the gRPC method of the same name.
pub(super) const TIME_TO_LIVE: &str = "LeaseTimeToLive";

/// The maximum number of concurrent renewals per stream.
const RENEWALS: usize = 256;

/// The header of a response, and a lease with its keys if it exists.
type Found = (Option<pb::ResponseHeader>, Option<(Lease, Vec<Bytes>)>);

impl Services {
    /// Creates a lease, with a random ID if `id` is 0. The TTL is raised to at least the maximum election
    /// timeout.
    pub(super) async fn grant(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        id: i64,
        seconds: i64,
    ) -> Result<Found, Status> {
        let id = LeaseId(if id == 0 { rand::random_range(1..=i64::MAX) } else { id });
        let min_ttl = self.election.as_secs() + u64::from(self.election.subsec_nanos() > 0);
        let grant = LeaseCommand::Grant(id, seconds.try_into().unwrap_or(0).max(min_ttl));
        self.found(self.api.write(caller, metadata, Command::Lease(grant)).await)
    }

    fn found(&self, done: Result<Done, Status>) -> Result<Found, Status> {
        match done {
            Ok(Done { header, answer: Answer::Lease(lease, keys) }) => {
                Ok((Some(header), Some((lease, keys))))
            }
            Ok(done) => Err(done.mismatch()),
            Err(error) if error.code() == Code::NotFound => {
                Ok((Some(self.api.header(self.api.revision())), None))
            }
            Err(error) => Err(error),
        }
    }

    /// Renews a lease. An error would end the stream and make the client abandon its leases. Renewals are
    /// safe to repeat, so this retries during an election, as etcd does.
    async fn renew(self, caller: Caller, id: i64) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let renew = || async {
            let renewal = Command::Lease(LeaseCommand::Renew(LeaseId(id)));
            self.found(self.api.write(&caller, &MetadataMap::new(), renewal).await)
        };
        let (header, lease) = self.retry(3 * self.election, renew).await?;
        Ok(pb::LeaseKeepAliveResponse {
            header,
            id,
            ttl: lease.map_or(0, |(lease, _)| lease.seconds.cast_signed()),
        })
    }

    /// Looks up a lease, and computes its remaining TTL from this node's timer. A follower that restarted or
    /// lagged overestimates the TTL.
    async fn own_time_to_live(
        &self,
        caller: &Caller,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let pb::LeaseTimeToLiveRequest { id, keys: with_keys } = request;
        let (header, lease) =
            self.found(self.api.read(caller, Query::Lease { id: LeaseId(id), with_keys }, false).await)?;
        let timers = self.timers.lock().unwrap_or_else(PoisonError::into_inner);
        let (ttl, granted_ttl, keys) = lease.map_or((-1, 0, Vec::new()), |(lease, keys)| {
            let left = timers.seconds_left(lease, self.api.handle().clock().now().mono);
            (left.cast_signed(), lease.seconds.cast_signed(), keys)
        });
        Ok(pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys })
    }

    /// Handles a follower's TTL request. Fails if this node isn't the leader.
    pub(super) async fn answer_time_to_live(&self, question: Bytes) -> Result<Bytes, Status> {
        let request = pb::LeaseTimeToLiveRequest::decode(question).map_err(|why| invalid(&why))?;
        // Read as the system user, because the follower has already authorized the client.
        let response = self.own_time_to_live(&Caller::System, request).await?;
        let status = self.api.handle().status().replica;
        if status.leader != Some(status.id) {
            return Err(rejection::failed(Failed::LeaderChanged));
        }
        Ok(response.encode_to_vec().into())
    }
}

fn invalid(why: &prost::DecodeError) -> Status {
    Status::internal(format!("invalid message from another node: {why}"))
}

#[tonic::async_trait]
impl lease_server::Lease for Services {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let (header, lease) = self.grant(&caller, &metadata, request.id, request.ttl).await?;
        let (id, ttl) = lease.map_or((0, 0), |(lease, _)| (lease.id.0, lease.seconds.cast_signed()));
        Ok(Response::new(pb::LeaseGrantResponse { header, id, ttl, error: String::new() }))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let revoke = Command::Lease(LeaseCommand::Revoke(LeaseId(request.get_ref().id)));
        let caller = auth::caller(request.extensions());
        let done = self.api.write(&caller, request.metadata(), revoke).await?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: Some(done.header) }))
    }

    type LeaseKeepAliveStream = Responses<pb::LeaseKeepAliveResponse>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (metadata, extensions, requests) = request.into_parts();
        let services = self.clone();
        let caller = auth::caller(&extensions);
        // Resolve the token to its user now, so that the stream outlives the token. A password change would
        // otherwise release locks that are still in use. Each renewal is still checked against the user's
        // current permissions.
        let user = self.api.auth().resolve(&caller);
        let renewals = requests.map_ok(move |request| {
            // Refresh the token on each renewal, because the authentication layer only sees the start of the
            // stream.
            services.api.auth().keep_alive(&caller);
            services.clone().renew(user.clone(), request.id)
        });
        self.respond(&metadata, &extensions, renewals.try_buffered(RENEWALS))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let request = request.into_inner();
        let mut response = self.own_time_to_live(&caller, request).await?;
        let status = self.api.handle().status().replica;
        let leader = status.leader.ok_or_else(|| rejection::failed(Failed::NoLeader))?;
        if leader == status.id || response.ttl < 0 {
            return Ok(Response::new(response));
        }
        let question = pb::LeaseTimeToLiveRequest { keys: false, ..request }.encode_to_vec().into();
        let asking = timeout(3 * self.election, self.api.handle().ask_peer(leader, TIME_TO_LIVE, question));
        match asking.await.map_err(|_| rejection::failed(Failed::ReadTimeout))? {
            Ok(answer) => {
                let answer = pb::LeaseTimeToLiveResponse::decode(answer).map_err(|why| invalid(&why))?;
                response.ttl = answer.ttl;
                response.granted_ttl = answer.granted_ttl;
                if answer.ttl < 0 {
                    response.keys.clear();
                }
            }
            // During an upgrade, an older leader may not support this request. Keep the local estimate.
            Err(error) if error.code() == Code::Unimplemented => {}
            Err(_) => return Err(rejection::unknown(replica::Unknown::LeaderChanged)),
        }
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let done = self.api.read(&auth::caller(request.extensions()), Query::Leases, false).await?;
        let Answer::Leases(ids) = &done.answer else { return Err(done.mismatch()) };
        let leases = ids.iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
        Ok(Response::new(pb::LeaseLeasesResponse { header: Some(done.header), leases }))
    }
}
