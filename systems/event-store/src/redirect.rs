//! Redirects clients from a partitioned node to the leader.
//!
//! A node without a leader fails most requests as *unavailable*, so that clients try another node. Some
//! clients, however, switch only when a `KurrentDB` error names the node to use. The other members' client
//! addresses may still be reachable during a partition, for example if peer traffic has its own network. A
//! node without a leader therefore queries those addresses, and names the leader in its errors if it finds
//! one.

use std::sync::Arc;
use std::time::Duration;

use events::access::AuthStore;
use futures_util::future::select_ok;
use futures_util::{FutureExt as _, TryFutureExt as _};
use node::operators::Ids;
use node::tls::{self, Tls};
use node::{About, Handle};
use prost::Message as _;
use raft::NodeId;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use wire::etcdserverpb::StatusRequest;
use wire::etcdserverpb::maintenance_client::MaintenanceClient;
use wire::event_store::client::gossip::EndPoint;

use crate::errors::not_leader;
use crate::gossip::end_point;

/// The timeout for querying the other members.
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long the result of a search for the leader is cached.
const CACHE_TTL: Duration = Duration::from_millis(500);

/// The last search for a leader.
struct Search {
    ended: Instant,
    leader: Option<EndPoint>,
}

/// Finds the leader when this node doesn't know it. Clones share the cached result.
#[derive(Clone)]
pub(crate) struct Redirect {
    handle: Handle<AuthStore>,
    ids: Ids,
    tls: Option<Tls>,
    last: Arc<Mutex<Option<Search>>>,
}

impl Redirect {
    pub(crate) fn new(handle: Handle<AuthStore>, ids: Ids, tls: Option<Tls>) -> Redirect {
        Redirect { handle, ids, tls, last: Arc::default() }
    }

    /// Turns an *unavailable* error into a redirect if this node has no leader but another member claims to
    /// be the leader. Other errors are returned unchanged.
    pub(crate) async fn apply(&self, status: Status) -> Status {
        if status.code() != Code::Unavailable || self.handle.status().replica.leader.is_some() {
            return status;
        }
        let mut last = self.last.lock().await;
        let leader = match &*last {
            Some(search) if search.ended.elapsed() < CACHE_TTL => search.leader.clone(),
            _ => {
                let leader = self.find().await;
                *last = Some(Search { ended: Instant::now(), leader: leader.clone() });
                leader
            }
        };
        leader.map_or(status, |leader| not_leader(&leader))
    }

    /// Asks all other members concurrently whether they are the leader, and returns the address of the first
    /// that is.
    async fn find(&self) -> Option<EndPoint> {
        let (members, own) = (self.handle.known_members(), self.handle.status().replica.id);
        let ask = |node: NodeId| {
            let about = About::decode(&members.context(node)?[..]).ok()?;
            let url = about.client_urls.into_iter().next()?;
            Some(self.leads(node, url).map(|leader| leader.ok_or(())).boxed())
        };
        let asked: Vec<_> = members.nodes().into_iter().filter(|node| *node != own).filter_map(ask).collect();
        if asked.is_empty() {
            return None;
        }
        timeout(TIMEOUT, select_ok(asked).map_ok(|(leader, _)| leader)).await.ok()?.ok()
    }

    /// Returns the member's address if it reports itself as the leader.
    async fn leads(&self, node: NodeId, url: String) -> Option<EndPoint> {
        let endpoint = Endpoint::from(node::urls::uri(&url).ok()?);
        let channel = tls::channel(endpoint, self.tls.as_ref()).await.ok()?;
        let response = MaintenanceClient::new(channel).status(StatusRequest {}).await.ok()?.into_inner();
        let is_it = response.header.is_some_and(|header| header.member_id == self.ids.member(node));
        (is_it && response.leader == self.ids.member(node)).then(|| end_point(&url))?
    }
}
