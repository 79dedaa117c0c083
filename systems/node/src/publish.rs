//! Publishes a member's name, client addresses, level (`levels`) and the cluster's ID (`cluster_id`), and asks for its vote.
//!
//! A member is added by its peer address alone. Only the member itself knows its name and where clients reach
//! it, and only after it has started. So each node compares its entry in the membership with its own
//! settings, and requests a change (`Change::Describe`) where they differ. Such a change adds no member and
//! affects no majority. Peer addresses are not changed this way: a node that no peer can reach might publish
//! a wrong one.
//!
//! A new voter starts as a learner. If its vote counted from the start, it would be missing until the node
//! has started and caught up; a cluster of one that adds a second could commit nothing. So the node asks for
//! its vote itself. The leader refuses while the node's log is too far behind.

use std::time::Duration;

use prost::Message;
use raft::{Change, Membership, NodeId};
use replica::Outcome;
use wire::peer::About;

use crate::cluster_id::{Claim, ClusterId};
use crate::handle::{Handle, Machine};
use crate::levels::{self, Published};

/// How often the membership is compared while a change is needed.
const SHORT_WAIT: Duration = Duration::from_millis(100);
/// The longest wait between two comparisons: when nothing is to change, or when the change was refused.
const LONG_WAIT: Duration = Duration::from_secs(2);

/// Keeps this node's entry in the membership up to date, for as long as the node runs.
pub(crate) async fn publish<M: Machine>(handle: Handle<M>, own: NodeId, about: About, level: u32) {
    let mut wait = SHORT_WAIT;
    let mut last = String::new();
    // A change takes effect only if the members are still the same, so only one drawn ID is ever committed.
    let drawn = ClusterId(rand::random());
    let decide = |members: &Membership| {
        let cluster_id = match handle.shared.links.claims().own() {
            Claim::Settled(id, _) => id,
            Claim::Proposed(_) | Claim::Unknown => ClusterId::of(members).unwrap_or(drawn),
        };
        let mut published = Published::new(level, cluster_id);
        published.has_open_peer_port = handle.peer_port.is_err();
        needed_change(members, own, &about, &published)
    };
    loop {
        tokio::time::sleep(wait).await;
        let needed_change = decide(&handle.known_members());
        if handle.status().replica.leader.is_none() || needed_change.is_err() {
            // A node that has just become a member, or has a leader again, publishes soon.
            wait = if needed_change == Err(NoChange::UpToDate) { LONG_WAIT } else { SHORT_WAIT };
            continue;
        }
        let outcome = handle.change(decide).await;
        wait = (wait * 2).min(LONG_WAIT);
        let why = match outcome {
            Ok(Outcome::Failed(why)) => why.to_string(),
            Ok(Outcome::Unknown(why)) => why.to_string(),
            Ok(_) | Err(_) => {
                wait = SHORT_WAIT;
                continue;
            }
        };
        // Log each reason once.
        if why != last {
            tracing::info!(node = %own, why, "cannot publish this node's name and addresses, or become a voter, yet; retrying");
            last = why;
        }
    }
}

/// Why no change is requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NoChange {
    UpToDate,
    NotAMember,
}

/// The change that this node's entry in the membership needs.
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
