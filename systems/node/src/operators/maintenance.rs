//! etcd's `Maintenance` gRPC service, which reports this node's status and transfers leadership.

use std::pin::Pin;

use futures_util::Stream;
use replica::CallOutcome;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::alarm_request::AlarmAction;
use wire::etcdserverpb::maintenance_server::Maintenance;

use super::Operators;
use super::rejection::{self, Rejected};
use crate::handle::Machine;

impl<M: Machine> Operators<M> {
    /// The response to `etcdctl endpoint status`. `bytes` is the size of the node's data, as far as it is
    /// known.
    pub fn standing(&self, header: pb::ResponseHeader, bytes: i64) -> pb::StatusResponse {
        let status = self.handle.status().replica;
        let errors =
            if status.leader.is_none() { vec!["etcdserver: no leader".to_owned()] } else { Vec::new() };
        pb::StatusResponse {
            header: Some(header),
            version: self.version.to_owned(),
            db_size: bytes,
            db_size_in_use: bytes,
            leader: status.leader.map_or(0, |leader| self.ids.member(leader)),
            raft_index: status.commit.0,
            raft_term: status.term.0,
            raft_applied_index: status.applied.0,
            errors,
            is_learner: self.handle.known_members().learners().contains(&status.id),
            ..pb::StatusResponse::default()
        }
    }

    /// Transfers leadership to another member.
    ///
    /// # Errors
    /// This node is not the leader, or `target` cannot become the leader.
    pub async fn transfer(&self, target: u64) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let members = self.handle.known_members();
        let to = self.ids.node(target, &members).ok_or(Rejected::BadTransferee)?;
        let status = self.handle.status().replica;
        if status.leader != Some(status.id) {
            return Err(Rejected::NotLeader.into());
        }
        match self.handle.transfer(Some(to)).await {
            CallOutcome::Leads(_) => {
                Ok(Response::new(pb::MoveLeaderResponse { header: Some(self.header(0)) }))
            }
            CallOutcome::Failed(why) => Err(rejection::failed(why)),
            CallOutcome::Unknown(why) => Err(rejection::unknown(why)),
            CallOutcome::Done(_) | CallOutcome::Members(_) => {
                Err(Status::internal("the replica returned an unexpected outcome"))
            }
        }
    }
}

fn unserved<T>(what: &str) -> Result<T, Status> {
    Err(Status::unimplemented(format!("this server does not support Maintenance.{what}")))
}

#[tonic::async_trait]
impl<M: Machine> Maintenance for Operators<M> {
    async fn status(
        &self,
        _request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        Ok(Response::new(self.standing(self.header(0), 0)))
    }

    /// Returns an empty list of alarms, but only if the node can reach a quorum. `etcdctl endpoint health`
    /// relies on this.
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        if request.into_inner().action() == AlarmAction::Activate {
            return unserved("Alarm with the action ACTIVATE");
        }
        match self.handle.members().await {
            CallOutcome::Failed(why) => Err(rejection::failed(why)),
            _ => Ok(Response::new(pb::AlarmResponse { header: Some(self.header(0)), alarms: Vec::new() })),
        }
    }

    async fn defragment(
        &self,
        _: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        unserved("Defragment")
    }

    async fn hash(&self, _: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        unserved("Hash")
    }

    async fn hash_kv(&self, _: Request<pb::HashKvRequest>) -> Result<Response<pb::HashKvResponse>, Status> {
        unserved("HashKV")
    }

    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<pb::SnapshotResponse, Status>> + Send>>;

    async fn snapshot(
        &self,
        _: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        unserved("Snapshot")
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        self.transfer(request.into_inner().target_id).await
    }
}
