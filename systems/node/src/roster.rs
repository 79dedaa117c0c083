//! Asks running nodes for the members of their cluster.
//!
//! A member is added before it starts: the cluster assigns its ID and records its address. When the node
//! starts with an empty data directory, it fetches the member list from its configured peers and looks up its
//! own address. This read must be linearizable. A stale list could still show the previous member at that
//! address, and a node that took over that member's ID could vote a second time in the same term.
//!
//! A node that cannot reach a leader responds from its own log, which may be stale. That can still prove that
//! a member *has* run before and must not restart with an empty directory. So all nodes are asked, and one
//! such proof is enough.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use raft::NodeId;
use tokio::time::Instant;
use tonic::transport::Uri;
use tonic::{Code, Status};
use wire::peer::peer_client::PeerClient;
use wire::peer::{About, RosterRequest, RosterResponse};

use crate::peers::with_causes;
use crate::security::{PeerCredentials, REJECTED, Security};
use crate::tls::Route;

/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait before asking again.
const PAUSE: Duration = Duration::from_millis(100);

/// The members of a cluster.
#[derive(Clone, PartialEq, Debug)]
pub struct Roster {
    /// The cluster's name, including any suffix that was added when recovering from a loss of quorum.
    pub(crate) cluster: String,
    /// True if the list comes from a linearizable read.
    pub(crate) fresh: bool,
    /// All members with their descriptions.
    pub members: BTreeMap<NodeId, About>,
    /// The highest node ID ever assigned.
    pub(crate) last: NodeId,
}

impl Roster {
    /// The member with this address, if there is one.
    pub(crate) fn at(&self, peer_url: &str) -> Option<NodeId> {
        let here = |about: &About| about.peer_urls.iter().any(|url| url.trim_end_matches('/') == peer_url);
        self.members.iter().find(|(_, about)| here(about)).map(|(node, _)| *node)
    }
}

/// No node returned an up-to-date member list.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct RosterError {
    why: String,
    /// Whether all nodes that were asked belong to other clusters.
    pub strangers: bool,
}

/// Fails if no node returned a list and at least one rejected this node's password or TLS setup.
pub(crate) fn check_admitted((rosters, errors): &RosterResponses) -> Result<(), RosterError> {
    match errors.iter().find(|(code, _)| *code == REJECTED) {
        Some((_, why)) if rosters.is_empty() => Err(RosterError { why: why.clone(), strangers: false }),
        _ => Ok(()),
    }
}

/// Requests the member list from all `peers` concurrently, and retries until one returns an up-to-date list
/// or `timeout` expires. `detours` maps addresses to those to dial instead; see
/// [`Config::detours`](crate::Config::detours).
///
/// # Errors
/// No node returned an up-to-date list in time, or all belong to other clusters.
pub(crate) async fn ask_until(
    cluster: &str,
    peers: &[String],
    detours: &BTreeMap<String, Uri>,
    security: &Security,
    timeout: Duration,
) -> Result<Roster, RosterError> {
    let start = Instant::now();
    loop {
        let responses = ask_all(cluster, peers, detours, security).await;
        check_admitted(&responses)?;
        let (rosters, errors) = responses;
        let known = rosters.len();
        if let Some(fresh) = rosters.into_iter().find(|roster| roster.fresh) {
            return Ok(fresh);
        }
        let strangers = known == 0 && errors.iter().all(|(code, _)| *code == Code::PermissionDenied);
        if strangers || start.elapsed() >= timeout {
            let last = errors.into_iter().next_back().map_or("no leader is known".to_owned(), |(_, why)| why);
            let asked = peers.join(", ");
            let seconds = start.elapsed().as_secs();
            let why =
                format!("no up-to-date member list from {asked} within {seconds} s; last response: {last}");
            return Err(RosterError { why, strangers });
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The member lists that nodes returned, including stale lists, and the errors from the other nodes.
pub type RosterResponses = (Vec<Roster>, Vec<(Code, String)>);

/// Requests the member list from all `peers` concurrently, without retrying.
pub fn rosters<'a>(
    cluster: &'a str,
    peers: &'a [String],
    detours: &'a BTreeMap<String, Uri>,
) -> BoxFuture<'a, RosterResponses> {
    Box::pin(async { ask_all(cluster, peers, detours, &Security::default()).await })
}

pub(crate) async fn ask_all(
    cluster: &str,
    peers: &[String],
    detours: &BTreeMap<String, Uri>,
    security: &Security,
) -> RosterResponses {
    let responses: FuturesUnordered<_> =
        peers.iter().map(|url| ask(cluster, url, detours, security)).collect();
    let mut rosters = Vec::new();
    let mut errors = Vec::new();
    for response in responses.collect::<Vec<_>>().await {
        match response {
            Ok(response) => rosters.push(read(response)),
            Err(why) => errors.push(why),
        }
    }
    (rosters, errors)
}

/// Requests the member list from the node at `url`, with a timeout.
async fn ask(
    cluster: &str,
    url: &str,
    detours: &BTreeMap<String, Uri>,
    security: &Security,
) -> Result<RosterResponse, (Code, String)> {
    let Some(route) = Route::to(url, detours) else {
        return Err((Code::InvalidArgument, format!("{url}: invalid URL")));
    };
    let calling = security.dial(&route, |credentials| call(cluster, &route, security, credentials));
    match tokio::time::timeout(REQUEST_TIMEOUT, calling).await {
        Ok(response) => response.map_err(|status| (status.code(), format!("{url}: {}", status.message()))),
        Err(_) => Err((Code::DeadlineExceeded, format!("{url}: no response"))),
    }
}

async fn call(
    cluster: &str,
    route: &Route,
    security: &Security,
    credentials: PeerCredentials,
) -> Result<RosterResponse, Status> {
    let connected = route.connect(&credentials, |endpoint| endpoint).await;
    let channel = connected.map_err(Status::unavailable)?;
    let request = RosterRequest { cluster: cluster.to_owned() };
    Ok(PeerClient::new(channel)
        .roster(security.request(&credentials, request))
        .await
        .map_err(with_causes)?
        .into_inner())
}

fn read(response: RosterResponse) -> Roster {
    let member = |member: wire::peer::RosterMember| {
        Some((NodeId(u16::try_from(member.node).ok()?), member.about.unwrap_or_default()))
    };
    let members = response.members.into_iter().filter_map(member).collect();
    let last = NodeId(u16::try_from(response.last).unwrap_or(u16::MAX));
    Roster { cluster: response.cluster, fresh: !response.stale, members, last }
}
