//! The gRPC methods that clients call with a single request and response.

use tokio::time::timeout;
use tonic::Status;
use wire::{etcdserverpb as etcd, read_models};

use crate::connection::{Method, PROBE_TIMEOUT};

macro_rules! methods {
    ($($name:ident: $request:ty => $response:ty, $path:literal;)*) => {
        $(#[doc = concat!("The method `", $path, "`.")] pub const $name: Method<$request, $response> = Method::new($path);)*
    };
}

methods! {
    RANGE: etcd::RangeRequest => etcd::RangeResponse, "/etcdserverpb.KV/Range";
    PUT: etcd::PutRequest => etcd::PutResponse, "/etcdserverpb.KV/Put";
    DELETE_RANGE: etcd::DeleteRangeRequest => etcd::DeleteRangeResponse, "/etcdserverpb.KV/DeleteRange";
    TXN: etcd::TxnRequest => etcd::TxnResponse, "/etcdserverpb.KV/Txn";
    COMPACT: etcd::CompactionRequest => etcd::CompactionResponse, "/etcdserverpb.KV/Compact";
    LEASE_GRANT: etcd::LeaseGrantRequest => etcd::LeaseGrantResponse, "/etcdserverpb.Lease/LeaseGrant";
    // This is a streaming method, but the node closes the stream after responding to our only request.
    LEASE_KEEP_ALIVE: etcd::LeaseKeepAliveRequest => etcd::LeaseKeepAliveResponse, "/etcdserverpb.Lease/LeaseKeepAlive";
    LEASE_REVOKE: etcd::LeaseRevokeRequest => etcd::LeaseRevokeResponse, "/etcdserverpb.Lease/LeaseRevoke";
    STATUS: etcd::StatusRequest => etcd::StatusResponse, "/etcdserverpb.Maintenance/Status";
    HASH_KV: etcd::HashKvRequest => etcd::HashKvResponse, "/etcdserverpb.Maintenance/HashKV";
    MEMBER_LIST: etcd::MemberListRequest => etcd::MemberListResponse, "/etcdserverpb.Cluster/MemberList";
    MEMBER_ADD: etcd::MemberAddRequest => etcd::MemberAddResponse, "/etcdserverpb.Cluster/MemberAdd";
    MEMBER_REMOVE: etcd::MemberRemoveRequest => etcd::MemberRemoveResponse, "/etcdserverpb.Cluster/MemberRemove";
    MEMBER_PROMOTE: etcd::MemberPromoteRequest => etcd::MemberPromoteResponse, "/etcdserverpb.Cluster/MemberPromote";
    CREATE: read_models::CreateRequest => read_models::CreateResponse, "/events.v1.Projections/Create";
    REPLACE: read_models::ReplaceRequest => read_models::ReplaceResponse, "/events.v1.Projections/Replace";
    LIST: read_models::ListRequest => read_models::ListResponse, "/events.v1.Projections/List";
}

/// Runs a gRPC call, and fails it if it takes longer than `PROBE_TIMEOUT`.
pub(super) async fn probe_call<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let response = timeout(PROBE_TIMEOUT, call).await;
    response.map_err(|_| Status::deadline_exceeded(format!("no response within {PROBE_TIMEOUT:?}")))?
}

pub(super) fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}
