//! Adapters for programs that were written against earlier releases.

use std::pin::Pin;

use futures_util::Stream;
use kv::auth::{AuthError, AuthReply, Caller};
use kv::{Command, Query, Reply, Store};
use raft::NodeId;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::auth_server::Auth;
use wire::etcdserverpb::kv_server::Kv;
use wire::etcdserverpb::maintenance_server::Maintenance;

use crate::api::Api;
use crate::backend::Backend;
use crate::ids::Ids;
use crate::refusal::Rejected;

/// etcd's `KV` and `Maintenance` services for a plain [`Store`], which has no users.
#[derive(Clone)]
pub struct EtcdApi(Api<Store>);

impl EtcdApi {
    /// Creates the API for the replica behind `handle`. `node` is the replica's ID, and `ids` provides the
    /// cluster and member IDs that clients see.
    pub fn new(handle: node::Handle<Store>, node: NodeId, ids: Ids) -> EtcdApi {
        EtcdApi(Api::new(handle, node, ids))
    }
}

impl Backend for Store {
    fn store(&self) -> &Store {
        self
    }

    fn authorize(&self, _: &Caller, _: &Command) -> Result<(), AuthError> {
        Ok(())
    }

    fn wrap_query(_: &Caller, query: Query) -> Query {
        query
    }

    fn wrap_reply(reply: Reply) -> AuthReply {
        AuthReply::Store(reply)
    }
}

/// Implements a service by passing each call to the inner API.
macro_rules! forward {
    ($service:ident { $(type $stream:ident = $stream_type:ty;)? $(fn $method:ident($request:ty) -> $response:ty;)* }) => {
        #[tonic::async_trait]
        impl $service for EtcdApi {
            $(type $stream = $stream_type;)?
            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                self.0.$method(request).await
            })*
        }
    };
}

forward!(Kv {
    fn range(pb::RangeRequest) -> pb::RangeResponse;
    fn put(pb::PutRequest) -> pb::PutResponse;
    fn delete_range(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse;
    fn txn(pb::TxnRequest) -> pb::TxnResponse;
    fn compact(pb::CompactionRequest) -> pb::CompactionResponse;
});

forward!(Maintenance {
    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<pb::SnapshotResponse, Status>> + Send>>;
    fn alarm(pb::AlarmRequest) -> pb::AlarmResponse;
    fn status(pb::StatusRequest) -> pb::StatusResponse;
    fn defragment(pb::DefragmentRequest) -> pb::DefragmentResponse;
    fn hash(pb::HashRequest) -> pb::HashResponse;
    fn hash_kv(pb::HashKvRequest) -> pb::HashKvResponse;
    fn snapshot(pb::SnapshotRequest) -> Self::SnapshotStream;
    fn move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse;
});

#[tonic::async_trait]
impl Auth for EtcdApi {
    /// Always fails with "authentication is not enabled". A client that has a password needs exactly this
    /// error to continue without a token.
    async fn authenticate(
        &self,
        _: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        node::credentials::warn_ignored_password();
        Err(Rejected::NoUsers.into())
    }
}
