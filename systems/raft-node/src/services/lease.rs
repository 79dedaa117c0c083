//! etcd's `Lease` service. Any node serves it: grants, renewals and revocations are commands like any other.

use std::sync::PoisonError;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use kv::{Answer, Command, Lease, LeaseCommand, LeaseId, Query};
use tokio::time::{Instant, sleep};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status, Streaming};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::lease_server;

use super::{Responses, Services};
use crate::api::Done;

/// How many renewals of one stream are under way at a time.
const RENEWALS: usize = 256;

/// The header of a response, and a lease with its keys if it exists.
type Found = (Option<pb::ResponseHeader>, Option<(Lease, Vec<Bytes>)>);

impl Services {
    /// Creates a lease. It lasts at least as long as an election may take.
    pub(super) async fn grant(&self, metadata: &MetadataMap, id: i64, seconds: i64) -> Result<Found, Status> {
        let id = LeaseId(if id == 0 { rand::random_range(1..=i64::MAX) } else { id });
        let least = self.election.as_secs() + u64::from(self.election.subsec_nanos() > 0);
        let grant = LeaseCommand::Grant(id, seconds.try_into().unwrap_or(0).max(least));
        self.found(self.api.write(metadata, Command::Lease(grant)).await)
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

    /// An error would end the stream, and clients give up its leases. So a renewal, which is safe to repeat, waits for an
    /// election, as in etcd.
    async fn renew(self, id: i64) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let deadline = Instant::now() + 3 * self.election;
        let (header, lease) = loop {
            let renewal = Command::Lease(LeaseCommand::Renew(LeaseId(id)));
            let is_passing =
                |error: &Status| matches!(error.code(), Code::Unavailable | Code::ResourceExhausted);
            match self.found(self.api.write(&MetadataMap::new(), renewal).await) {
                Err(error) if is_passing(&error) && Instant::now() < deadline => {
                    sleep(self.election / 10).await;
                }
                renewed => break renewed?,
            }
        };
        Ok(pb::LeaseKeepAliveResponse {
            header,
            id,
            ttl: lease.map_or(0, |(lease, _)| lease.seconds.cast_signed()),
        })
    }
}

#[tonic::async_trait]
impl lease_server::Lease for Services {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let (header, lease) = self.grant(&metadata, request.id, request.ttl).await?;
        let (id, ttl) = lease.map_or((0, 0), |(lease, _)| (lease.id.0, lease.seconds.cast_signed()));
        Ok(Response::new(pb::LeaseGrantResponse { header, id, ttl, error: String::new() }))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let revoke = Command::Lease(LeaseCommand::Revoke(LeaseId(request.get_ref().id)));
        let done = self.api.write(request.metadata(), revoke).await?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: Some(done.header) }))
    }

    type LeaseKeepAliveStream = Responses<pb::LeaseKeepAliveResponse>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let ((metadata, _, requests), services) = (request.into_parts(), self.clone());
        let renewals = requests.map_ok(move |request| services.clone().renew(request.id));
        self.respond(&metadata, renewals.try_buffered(RENEWALS)).await
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let pb::LeaseTimeToLiveRequest { id, keys: with_keys } = request.into_inner();
        let (header, lease) =
            self.found(self.api.read(Query::Lease { id: LeaseId(id), with_keys }, false).await)?;
        let timers = self.timers.lock().unwrap_or_else(PoisonError::into_inner);
        let (ttl, granted_ttl, keys) = lease.map_or((-1, 0, Vec::new()), |(lease, keys)| {
            let left = timers.seconds_left(lease, self.api.handle().clock().now().mono);
            (left.cast_signed(), lease.seconds.cast_signed(), keys)
        });
        Ok(Response::new(pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }))
    }

    async fn lease_leases(
        &self,
        _: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let done = self.api.read(Query::Leases, false).await?;
        let Answer::Leases(ids) = &done.answer else { return Err(done.mismatch()) };
        let leases = ids.iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
        Ok(Response::new(pb::LeaseLeasesResponse { header: Some(done.header), leases }))
    }
}
