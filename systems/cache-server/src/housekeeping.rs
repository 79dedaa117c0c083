//! Keeps the Raft membership consistent with the cluster map.
//!
//! Nodes that the map has forgotten are removed from Raft, and nodes removed from Raft are removed from the
//! map. The first five nodes become voters. More voters would slow down every map change and add little fault
//! tolerance.

use std::sync::Arc;
use std::time::Duration;

use cache::map::{Machine, Map, Proposal};
use node::Handle;
use raft::{Change, Membership, NodeId};
use tokio::sync::watch;
use tokio::time::sleep;

/// The maximum number of voters.
const VOTERS: usize = 5;
/// The interval between checks.
const PAUSE: Duration = Duration::from_millis(300);

/// Periodically reconciles the Raft membership with the cluster map. Never returns.
pub(crate) async fn run(handle: Handle<Machine>, own: NodeId, map: watch::Receiver<Arc<Map>>) {
    loop {
        sleep(PAUSE).await;
        let members = handle.known_members();
        if handle.status().replica.leader == Some(own) {
            let map = Arc::clone(&map.borrow());
            if let Some(node) = map.removed_before(&members) {
                drop(handle.write(Proposal::Leave { node }.encode(), None).await);
            }
            // Remove forgotten nodes from Raft. Ignore failures, such as a concurrent membership change,
            // because the next iteration retries.
            for node in map.forgotten.iter().copied().filter(|node| members.contains(*node)) {
                let removes =
                    |members: &Membership| members.contains(node).then_some(Change::Remove(node)).ok_or(());
                drop(handle.change(removes).await);
            }
        }
        // Promote this node to voter only after it has registered. A node that exits while joining, for
        // example because of a wrong `--placement`, must not count toward the quorum.
        let is_registered = map.borrow().nodes.contains_key(&own);
        if is_registered && may_vote(&members, own) {
            let votes =
                |members: &Membership| may_vote(members, own).then_some(Change::Promote(own)).ok_or(());
            drop(handle.change(votes).await);
        }
    }
}

/// Polls until some member has an unprotected peer port, and then logs a warning. Clients could bypass this
/// node's ACLs by joining the cluster through that port.
pub(crate) async fn warn_of_open_peer_ports(handle: Handle<Machine>) {
    loop {
        sleep(PAUSE).await;
        if let Err(error) = handle.check_peer_ports() {
            return tracing::warn!("{error}");
        }
    }
}

/// True if this learner should be promoted. Avoids ending up with two voters, which is less available than
/// one because a quorum needs both.
fn may_vote(members: &Membership, own: NodeId) -> bool {
    let (voters, learners) = (members.voters().len(), members.learners());
    learners.contains(&own) && voters < VOTERS && (voters > 1 || learners.len() > 1)
}
