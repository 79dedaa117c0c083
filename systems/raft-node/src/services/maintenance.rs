//! etcd's `Maintenance` service: status, alarms, defragmentation, hashes, snapshots and the transfer of
//! leadership.

use std::pin::Pin;

use futures_util::{Stream, StreamExt as _};
use kv::auth::Caller;
use kv::{Alarm, AlarmCause, Answer, Command, Image, Query, Revision};
use node::ReclaimError;
use raft::StateMachine as _;
use replica::Reclaim;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::alarm_request::AlarmAction;
use wire::etcdserverpb::maintenance_server::Maintenance;

use crate::api::{Api, Done};
use crate::auth;
use crate::rejection;
use crate::saved;
use crate::space;

/// The etcd version reported to clients, which use it for feature detection. For example, Kubernetes only
/// relies on watch progress requests with 3.5.13 or later.
pub(crate) const VERSION: &str = "3.6.0";

impl Api {
    /// Returns a point-in-time copy of this node's store, which may be stale.
    async fn image(&self, caller: Caller) -> Result<(pb::ResponseHeader, Image), Status> {
        let done = self.read(&caller, Query::Image, true).await?;
        match done.answer {
            Answer::Image(image) => Ok((done.header, image)),
            _ => Err(done.mismatch()),
        }
    }
}

/// Hashes a copy of the store up to revision `at`. Uses a blocking thread, because hashing a large store is
/// slow.
async fn hashed(image: &Image, at: Revision) -> Result<u32, Status> {
    let image = image.clone();
    let hash = tokio::task::spawn_blocking(move || image.store().hash(at)).await;
    hash.map_err(|_| rejection::stopped())?.map_err(|why| rejection::rejected(&why))
}

fn alarms(done: &Done) -> Result<Vec<pb::AlarmMember>, Status> {
    let Answer::Alarms(alarms) = &done.answer else { return Err(done.mismatch()) };
    let kind =
        |cause| if cause == AlarmCause::NoSpace { pb::AlarmType::Nospace } else { pb::AlarmType::Corrupt };
    Ok(alarms
        .iter()
        .map(|one| pb::AlarmMember { member_id: one.member, alarm: kind(one.cause).into() })
        .collect())
}

#[tonic::async_trait]
impl Maintenance for Api {
    async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let done = self.read(&caller, Query::Size, true).await?;
        let Answer::Size(bytes) = done.answer else { return Err(done.mismatch()) };
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let alarms = alarms(&self.read(&caller, Query::Alarms, true).await?)?;
        let text = |one: &pb::AlarmMember| {
            format!("memberID:{} alarm:{} ", one.member_id, one.alarm().as_str_name())
        };
        let errors = alarms.iter().map(text).collect();
        let db_size_quota = self.quota().unwrap_or(0).cast_signed();
        Ok(Response::new(pb::StatusResponse {
            errors,
            db_size_quota,
            storage_version: VERSION.to_owned(),
            ..self.operators().standing(done.header, bytes)
        }))
    }

    /// Lists, raises or clears alarms. As in etcd, even listing needs a quorum, which
    /// `etcdctl endpoint health` relies on.
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        if request.action() != AlarmAction::Get {
            self.authorize(&caller, |access| access.require_admin(&caller)).await?;
        }
        let cause = match request.alarm() {
            pb::AlarmType::None => None,
            pb::AlarmType::Nospace => Some(AlarmCause::NoSpace),
            pb::AlarmType::Corrupt => Some(AlarmCause::Corrupt),
        };
        let done = match (request.action(), cause) {
            (AlarmAction::Get, _) | (_, None) => self.read(&caller, Query::Alarms, false).await?,
            (action, Some(cause)) => {
                let alarm = Alarm { member: request.member_id, cause };
                let is_on = action == AlarmAction::Activate;
                self.write(&caller, &metadata, Command::Alarm { alarm, is_on }).await?
            }
        };
        let mut alarms = alarms(&done)?;
        let wants_all = cause.is_none() && request.action() == AlarmAction::Get;
        alarms.retain(|one| wants_all || one.alarm == request.alarm);
        Ok(Response::new(pb::AlarmResponse { header: Some(done.header), alarms }))
    }

    async fn defragment(
        &self,
        _request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        space::reclaim(self.handle(), Reclaim::All).await.map_err(|error| match error {
            ReclaimError::Stopped => rejection::stopped(),
            error @ ReclaimError::Disk(_) => Status::internal(error.to_string()),
        })?;
        tracing::info!("defragmented");
        Ok(Response::new(pb::DefragmentResponse { header: Some(self.header(self.revision())) }))
    }

    async fn hash(&self, request: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        let (header, image) = self.image(auth::caller(request.extensions())).await?;
        let hash = hashed(&image, Revision(0)).await?;
        Ok(Response::new(pb::HashResponse { header: Some(header), hash }))
    }

    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        let (header, image) = self.image(auth::caller(request.extensions())).await?;
        let asked = Revision(request.into_inner().revision);
        let at = if asked.0 <= 0 { image.store().revision() } else { asked };
        let compact_revision = image.store().compacted().0;
        let hash = hashed(&image, at).await?;
        let header = Some(header);
        Ok(Response::new(pb::HashKvResponse { header, hash, compact_revision, hash_revision: at.0 }))
    }

    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<pb::SnapshotResponse, Status>> + Send>>;

    async fn snapshot(
        &self,
        _request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        // Freeze the whole state machine and not only the store, because a backup includes the users.
        let frozen = self.handle().inspect(|state| (state.freeze(), state.store().revision())).await;
        let (frozen, revision) = frozen.ok_or_else(rejection::stopped)?;
        let header = self.header(revision);
        let image =
            saved::Image::new(self.operators().ids().name(), frozen, self.handle().has_default_quota());
        let pieces = futures_util::stream::iter(image).map(move |piece| {
            let saved::Piece { blob, remaining_bytes } = piece;
            let version = VERSION.to_owned();
            Ok(pb::SnapshotResponse { header: Some(header), remaining_bytes, blob, version })
        });
        Ok(Response::new(Box::pin(pieces)))
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        self.operators().transfer(request.into_inner().target_id).await
    }
}
