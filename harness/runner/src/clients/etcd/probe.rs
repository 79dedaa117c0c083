//! Probes an etcd node for its status, readiness and cluster ID.

use std::io;
use std::net::SocketAddr;

use connection::PROBE_TIMEOUT;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;
use wire::etcdserverpb::{MemberListRequest, RangeRequest, StatusRequest, StatusResponse};

use crate::clients::grpc::{MEMBER_LIST, RANGE, STATUS, describe, probe_call};
use crate::cluster::interface::client_entry::Identity;
use crate::cluster::interface::protocol::{self, NodeStatus};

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
        self.refusal().map(|refusal| refusal.is_none()).boxed()
    }

    fn refusal(&self) -> BoxFuture<'_, Option<String>> {
        let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
        async move { probe_call(RANGE.call(&self.0, request)).await.err().as_ref().map(describe) }.boxed()
    }
}

/// Asks a node which cluster it belongs to.
pub(super) async fn identify(address: SocketAddr) -> io::Result<Identity> {
    let channel = super::channel(address);
    let list = match probe_call(MEMBER_LIST.call(&channel, MemberListRequest::default())).await {
        Ok(list) => list,
        Err(status) if status.code() == Code::Unimplemented => return Ok(Identity::Unknown),
        Err(status) => return Err(io::Error::other(describe(&status))),
    };
    Ok(match list.header.map_or(0, |header| header.cluster_id) {
        0 => Identity::Unknown,
        // Ignore the cluster ID of a single server. The ID is a hash of the configuration, so unrelated
        // servers with default settings share it.
        _ if list.members.len() == 1 => Identity::Independent,
        id => Identity::Cluster(format!("the cluster ID {id:x}")),
    })
}
