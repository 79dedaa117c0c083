//! Publishes a member's name, client addresses, level (`levels`) and cluster ID (`cluster_id`), and requests
//! its promotion to voter.
//!
//! A member is added by its peer address alone. Only the member itself knows its name and where clients reach
//! it, and only after it has started. So each node compares its entry in the membership with its own
//! settings, and requests a change (`Change::Describe`) where they differ. Such a change adds no member and
//! affects no majority. Peer addresses are not changed this way: a node that no peer can reach might publish
//! a wrong one.
//!
//! A new voter starts as a learner. Otherwise it would count towards the quorum before it could participate,
//! and a single-node cluster that adds a second member could commit nothing. So the node requests its own
//! promotion, which the leader rejects while the node's log is too far behind.

use std::time::Duration;

use prost::Message;
use raft::{Change, Membership, NodeId};
use replica::CallOutcome;
use wire::peer::About;

use crate::cluster_id::{Claim, ClusterId};
use crate::handle::{Handle, Machine};
use crate::levels::{self, Published};

/// The initial interval between checks of whether this node's entry in the membership needs updating.
const SHORT_WAIT: Duration = Duration::from_millis(100);
/// The maximum interval between checks, used when the entry is up to date or the change keeps failing.
const LONG_WAIT: Duration = Duration::from_secs(2);

/// Keeps this node's entry in the membership up to date, for as long as the node runs.
pub(crate) async fn publish<M: Machine>(handle: Handle<M>, own: NodeId, about: About, level: u32) {
    let mut wait = SHORT_WAIT;
    let mut last = String::new();
    // Generate a cluster ID to propose if no member has published one. Every node does this, but only the
    // first proposal commits, because a membership change is a compare-and-swap.
    let candidate_id = ClusterId(rand::random());
    let decide = |members: &Membership| {
        let cluster_id = match handle.shared.links.claims().own() {
            Claim::Settled(id, _) => id,
            Claim::Proposed(_) | Claim::Unknown => ClusterId::from_members(members).unwrap_or(candidate_id),
        };
        let mut published = Published::new(level, cluster_id);
        published.has_open_peer_port = handle.peer_port.is_err();
        published.has_default_quota = handle.has_default_quota();
        needed_change(members, own, &about, &published)
    };
    loop {
        tokio::time::sleep(wait).await;
        let needed_change = decide(&handle.known_members());
        if handle.status().replica.leader.is_none() || needed_change.is_err() {
            // Poll often, so that the node publishes soon after it becomes a member or finds a leader.
            wait = if needed_change == Err(NoChange::UpToDate) { LONG_WAIT } else { SHORT_WAIT };
            continue;
        }
        let outcome = handle.change(decide).await;
        wait = (wait * 2).min(LONG_WAIT);
        let why = match outcome {
            Ok(CallOutcome::Failed(why)) => why.to_string(),
            Ok(CallOutcome::Unknown(why)) => why.to_string(),
            Ok(_) | Err(_) => {
                wait = SHORT_WAIT;
                continue;
            }
        };
        // Log a failure only if it differs from the previous failure.
        if why != last {
            tracing::info!(node = %own, why, "cannot publish this node's name and addresses, or become a voter, yet; retrying");
            last = why;
        }
    }
}

/// The reason why this node doesn't request an update of its membership entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NoChange {
    UpToDate,
    NotAMember,
}

/// Returns the next change that this node should request: an update of its published details, or its
/// promotion to voter.
fn needed_change(
    members: &Membership,
    own: NodeId,
    about: &About,
    published: &Published,
) -> Result<Change, NoChange> {
    if !members.contains(own) {
        return Err(NoChange::NotAMember);
    }
    let written =
        members.context(own).and_then(|context| About::decode(&context[..]).ok()).unwrap_or_default();
    let peer_urls = if written.peer_urls.is_empty() { &about.peer_urls } else { &written.peer_urls };
    let wanted = About { peer_urls: peer_urls.clone(), to_vote: written.to_vote, ..about.clone() };
    if wanted != written || *published != levels::published(members, own) {
        Ok(Change::Describe { node: own, context: levels::describe(&wanted, published) })
    } else if wanted.to_vote && members.learners().contains(&own) {
        Ok(Change::Promote(own))
    } else {
        Err(NoChange::UpToDate)
    }
}
