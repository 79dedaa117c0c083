//! Probes an event store node for its status, readiness and cluster identity.

use std::io;
use std::net::SocketAddr;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use history::Key;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;
use wire::etcdserverpb::StatusRequest;
use wire::event_store::client::gossip::gossip_client::GossipClient;
use wire::event_store::client::gossip::member_info::VNodeState;
use wire::event_store::client::gossip::{ClusterInfo, MemberInfo};
use wire::event_store::client::server_features::server_features_client::ServerFeaturesClient;
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::{Empty, uuid};

use super::login::Credentials;
use crate::clients::etcd::channel;
use crate::clients::grpc::{STATUS, describe, probe_call};
use crate::cluster::interface::client_entry::Identity;
use crate::cluster::interface::protocol::{self, NodeStatus};
use crate::connection::PROBE_TIMEOUT;

/// Checks the status and readiness of one event store node.
pub(super) struct Probe {
    channel: Channel,
    credentials: Credentials,
    port: u16,
}

impl Probe {
    pub(super) fn new(address: SocketAddr, credentials: Credentials) -> Probe {
        Probe { channel: channel(address), credentials, port: address.port() }
    }

    /// Reads the node's status with etcd's `Status` call, which `event-store` implements. Falls back to the
    /// gossip API for other servers.
    async fn read_status(&self) -> Option<NodeStatus> {
        match STATUS.call(&self.channel, StatusRequest {}).await {
            Ok(response) => Some(response.into()),
            Err(status) if status.code() == Code::Unimplemented => self.status_from_gossip().await,
            Err(_) => None,
        }
    }

    async fn status_from_gossip(&self) -> Option<NodeStatus> {
        let ClusterInfo { members } =
            GossipClient::new(self.channel.clone()).read(Empty {}).await.ok()?.into_inner();
        let features = ServerFeaturesClient::new(self.channel.clone()).get_supported_methods(Empty {}).await;
        let own = members.iter().find(|member| {
            member.http_end_point.as_ref().is_some_and(|place| place.port == u32::from(self.port))
        });
        let leader = members.iter().find(|member| member.state() == VNodeState::Leader && member.is_alive);
        Some(NodeStatus {
            member: number(own.or(members.first())?),
            // Report term 0, because the gossip API has no equivalent of a term.
            term: 0,
            leader: leader.map_or(0, number),
            version: features.ok()?.into_inner().event_store_server_version,
        })
    }
}

fn number(member: &MemberInfo) -> u64 {
    match member.instance_id.as_ref().and_then(|id| id.value.as_ref()) {
        Some(uuid::Value::Structured(id)) => {
            id.least_significant_bits.cast_unsigned() ^ id.most_significant_bits.cast_unsigned()
        }
        Some(uuid::Value::String(text)) => {
            text.bytes().fold(7, |sum, byte| sum * 31 % 0xffff_ffff + u64::from(byte))
        }
        None => 0,
    }
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        async move { timeout(PROBE_TIMEOUT, self.read_status()).await.ok()? }.boxed()
    }

    /// True if the node serves a linearizable read.
    fn serves(&self) -> BoxFuture<'_, bool> {
        self.rejection().map(|rejection| rejection.is_none()).boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        let mut streams = StreamsClient::new(self.credentials.authorize(self.channel.clone()));
        let request = super::read(&Key::new("health"), Some(1));
        async move {
            let read = async { streams.read(request).await?.into_inner().message().await };
            probe_call(read).await.err().as_ref().map(describe)
        }
        .boxed()
    }
}

/// Asks a node which cluster it belongs to. The API has no cluster ID, so the lowest ID of a live member
/// identifies the cluster.
pub(super) async fn identify(address: SocketAddr) -> io::Result<Identity> {
    let mut gossip = GossipClient::new(channel(address));
    let members = match probe_call(gossip.read(Empty {})).await {
        Ok(response) => response.into_inner().members,
        Err(status)
            if matches!(
                status.code(),
                Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated
            ) =>
        {
            Vec::new()
        }
        Err(status) => return Err(io::Error::other(describe(&status))),
    };
    // Add the address of a single member. Some servers number their members, so unrelated ones share that ID.
    if let [member @ MemberInfo { http_end_point: Some(end_point), .. }] = members.as_slice() {
        let (host, port) = (&end_point.address, end_point.port);
        return Ok(Identity::Cluster(format!("only the member {:x} at {host}:{port}", number(member))));
    }
    let lowest = members.iter().filter(|member| member.is_alive).map(number).min();
    Ok(lowest.map_or(Identity::Unknown, |id| Identity::Cluster(format!("a cluster with the member {id:x}"))))
}
