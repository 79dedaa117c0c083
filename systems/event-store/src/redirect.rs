//! Sends clients away from a node that is cut off from the others.
//!
//! A node that knows no leader fails most requests as *unavailable*, and clients look for another node. Some of them only
//! go where an error of `KurrentDB` sends them. Nodes may reach each other at the addresses for clients even if the
//! connections between them are cut, for example if these have a network of their own. So a node without a leader asks
//! the other members there, and its errors name the leader if one of them leads.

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

/// How long another member may take to answer.
const PATIENCE: Duration = Duration::from_millis(500);
/// How long an answer is used for further requests.
const FRESH: Duration = Duration::from_millis(500);

/// The last search for a leader.
struct Search {
    ended: Instant,
    leader: Option<EndPoint>,
}

/// Finds the leader that this node does not know. Clones share what they have found.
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

    /// The error for a client whose request had no effect. If this node knows no leader, but another member leads, the
    /// error names that member.
    pub(crate) async fn apply(&self, status: Status) -> Status {
        if status.code() != Code::Unavailable || self.handle.status().replica.leader.is_some() {
            return status;
        }
        let mut last = self.last.lock().await;
        let leader = match &*last {
            Some(search) if search.ended.elapsed() < FRESH => search.leader.clone(),
            _ => {
                let leader = self.find().await;
                *last = Some(Search { ended: Instant::now(), leader: leader.clone() });
                leader
            }
        };
        leader.map_or(status, |leader| not_leader(&leader))
    }

    /// Asks all other members at once.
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
        timeout(PATIENCE, select_ok(asked).map_ok(|(leader, _)| leader)).await.ok()?.ok()
    }

    /// The address of this member, if it says that it leads.
    async fn leads(&self, node: NodeId, url: String) -> Option<EndPoint> {
        let endpoint = Endpoint::from(node::urls::uri(&url).ok()?);
        let channel = tls::channel(endpoint, self.tls.as_ref()).await.ok()?;
        let answer = MaintenanceClient::new(channel).status(StatusRequest {}).await.ok()?.into_inner();
        let is_it = answer.header.is_some_and(|header| header.member_id == self.ids.member(node));
        (is_it && answer.leader == self.ids.member(node)).then(|| end_point(&url))?
    }
}
