//! The `Gossip` gRPC service, through which clients discover the cluster's members and its leader.

use std::time::Duration;

use events::EventId;
use events::access::AuthStore;
use node::{About, Handle};
use prost::Message as _;
use raft::{Membership, NodeId};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};
use wire::event_store::client::Empty;
use wire::event_store::client::gossip::gossip_server::Gossip;
use wire::event_store::client::gossip::member_info::VNodeState;
use wire::event_store::client::gossip::{ClusterInfo, EndPoint, MemberInfo};

use crate::convert;

/// How long a gossip request waits for a leader election. It waits instead of failing immediately, because
/// some clients stop retrying after a few errors.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Implements the `Gossip` gRPC service, which lists the cluster's members for clients.
pub(crate) struct Members(pub(crate) Handle<AuthStore>);

/// Returns a member's stable instance ID.
fn instance(node: NodeId) -> EventId {
    EventId((u128::from(node.0) + 1).to_be_bytes())
}

/// The address at which clients reach a member, from the URL that it advertises.
pub(crate) fn end_point(url: &str) -> Option<EndPoint> {
    let (address, port) = node::urls::host_and_port(url).ok()?.rsplit_once(':')?;
    Some(EndPoint { address: address.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}

/// The address at which clients reach a member, if it has published one.
pub(crate) fn member_end_point(members: &Membership, node: NodeId) -> Option<EndPoint> {
    let about = About::decode(&members.context(node)?[..]).ok()?;
    end_point(about.client_urls.first()?)
}

impl Members {
    /// Waits until this node knows a leader.
    ///
    /// # Errors
    /// Fails if no leader is known in time. An error makes the Python client try the next node, whereas a
    /// response without a leader makes it keep asking this node.
    async fn await_leader(&self) -> Result<(), Status> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        while self.0.status().replica.leader.is_none() {
            if Instant::now() > deadline {
                return Err(Status::unavailable("no leader"));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl Gossip for Members {
    async fn read(&self, _: Request<Empty>) -> Result<Response<ClusterInfo>, Status> {
        self.await_leader().await?;
        let (status, members) = (self.0.status(), self.0.known_members());
        let time_stamp = i64::try_from(self.0.clock().now().wall.0 / 100).unwrap_or(i64::MAX);
        let members = members.nodes().into_iter().filter_map(|node| {
            let state = match status.replica.leader {
                Some(leader) if leader == node => VNodeState::Leader,
                _ if members.learners().contains(&node) => VNodeState::ReadOnlyReplica,
                Some(_) => VNodeState::Follower,
                None => VNodeState::Unknown,
            };
            Some(MemberInfo {
                instance_id: Some(convert::shown(instance(node), true)),
                time_stamp,
                state: state.into(),
                is_alive: node == status.replica.id || status.reachable.contains(&node),
                http_end_point: Some(member_end_point(&members, node)?),
            })
        });
        Ok(Response::new(ClusterInfo { members: members.collect() }))
    }
}
