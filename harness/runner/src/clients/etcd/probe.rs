//! Probes an etcd node for its status and readiness.

use std::net::SocketAddr;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tonic::transport::Channel;
use wire::etcdserverpb::{RangeRequest, StatusRequest, StatusResponse};

use crate::clients::grpc::{RANGE, STATUS, describe, probe_call};
use crate::cluster::interface::protocol::{self, NodeStatus};
use crate::connection::PROBE_TIMEOUT;

/// Checks the status and readiness of one etcd node.
pub(super) struct Probe(Channel);

impl Probe {
    /// A probe of the node with this client address.
    pub(super) fn new(address: SocketAddr) -> Probe {
        Probe(super::channel(address))
    }
}

impl From<StatusResponse> for NodeStatus {
    fn from(answer: StatusResponse) -> NodeStatus {
        let StatusResponse { header, raft_term: term, leader, version, .. } = answer;
        NodeStatus { member: header.map_or(0, |header| header.member_id), term, leader, version }
    }
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        let answer = timeout(PROBE_TIMEOUT, STATUS.call(&self.0, StatusRequest {}));
        answer.map(|answer| Some(answer.ok()?.ok()?.into())).boxed()
    }

    /// True if the node serves a linearizable read, which requires a leader with a quorum.
    fn serves(&self) -> BoxFuture<'_, bool> {
        self.rejection().map(|rejection| rejection.is_none()).boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
        async move { probe_call(RANGE.call(&self.0, request)).await.err().as_ref().map(describe) }.boxed()
    }
}
