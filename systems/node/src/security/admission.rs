//! Stops a starting node that its cluster rejects, so that a rolling restart ends at the first wrong node.
//!
//! The evidence is the state of the node's outgoing links. A peer that is down or unreachable counts neither
//! way, so an operator can still start a stopped cluster one node at a time.
//!
//! * Before it serves clients, the node waits briefly for its peers' first responses. It fails to start if
//!   most of its peers reject it, or if more admitted peers reject it than peers accept it. A lone node that
//!   is starting too doesn't decide, because it may be the one with the wrong credentials.
//! * If its peers were unreachable then, the node stops later when most of them keep rejecting it.
//! * A node that has worked with a leader never stops for this reason. Otherwise, misconfigured nodes could
//!   take down the correct ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft::NodeId;
use tokio::time::{Instant, sleep};

use crate::levels::display_name;
use crate::peers::LinkState;
use crate::shared::Shared;

/// How long a starting node waits for the first responses of its peers.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long later rejections must last. A peer that is itself rejected exits sooner than this.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(3);
const LATER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The running members of the cluster don't accept this node's credentials.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the cluster rejects this node, so don't restart another node yet. Connecting to {peer} failed: {reason}\n  \
     hint: start this node with its earlier flags. To change the peer password or to add TLS, also pass \
     --previous-peer-password-file or --transition-from"
)]
pub struct RejectedError {
    peer: String,
    reason: String,
}

/// The facts that decide whether the cluster admits this node, besides its credentials.
#[derive(Debug, Default)]
pub struct Admission {
    /// True once the cluster has accepted this node.
    is_admitted: AtomicBool,
    has_users: AtomicBool,
    lacks_users: AtomicBool,
}

impl Admission {
    /// Sets whether clients need a login for full access to this node, for a server that doesn't replicate
    /// its users. A node with users rejects a starting node without users, which would serve the data to
    /// anyone. Nodes that are already running stay in the cluster, so users can be added one node at a time.
    pub fn set_has_users(&self, has_users: bool) {
        self.has_users.store(has_users, Ordering::Relaxed);
        self.lacks_users.store(!has_users, Ordering::Relaxed);
    }

    pub(super) fn has_users(&self) -> bool {
        self.has_users.load(Ordering::Relaxed)
    }

    pub(super) fn is_starting(&self) -> bool {
        !self.is_admitted.load(Ordering::Relaxed)
    }

    pub(super) fn is_starting_without_users(&self) -> bool {
        self.is_starting() && self.lacks_users.load(Ordering::Relaxed)
    }
}

/// The responses of the other members to this node's links.
#[derive(Default)]
struct Responses {
    peers: usize,
    /// The number of peers that haven't responded to the first connection attempt.
    pending: usize,
    accepted: Vec<NodeId>,
    rejected: Vec<RejectedError>,
    /// The number of rejections from peers that the cluster has admitted.
    rejected_by_admitted: usize,
}

impl Responses {
    fn collect(shared: &Shared) -> Responses {
        let mut responses = Responses::default();
        for (node, state) in shared.links.member_states() {
            responses.peers += 1;
            match state {
                LinkState::New => responses.pending += 1,
                LinkState::Up(_) => responses.accepted.push(node),
                LinkState::Rejected { reason, is_by_admitted_peer } => {
                    responses.rejected_by_admitted += usize::from(is_by_admitted_peer);
                    let peer = display_name(&shared.latest_members(), node);
                    responses.rejected.push(RejectedError { peer, reason });
                }
                LinkState::Down => {}
            }
        }
        responses
    }

    /// True if this node and the peers that accept it are a majority of the members.
    fn has_majority(&self) -> bool {
        2 * self.accepted.len() >= self.peers
    }

    fn is_rejected_by_most(&self) -> bool {
        2 * self.rejected.len() > self.peers
    }
}

/// Waits for the peers' first responses, and fails if they show that the cluster rejects this node.
pub(crate) async fn check_first_responses(
    shared: &Shared,
    admission: &Admission,
) -> Result<(), RejectedError> {
    let deadline = Instant::now() + FIRST_RESPONSE_TIMEOUT;
    loop {
        let mut responses = Responses::collect(shared);
        if responses.has_majority() {
            admission.is_admitted.store(true, Ordering::Relaxed);
            return Ok(());
        }
        if responses.pending == 0 || Instant::now() >= deadline {
            let is_rejected =
                responses.is_rejected_by_most() || responses.rejected_by_admitted > responses.accepted.len();
            return if is_rejected { Err(responses.rejected.swap_remove(0)) } else { Ok(()) };
        }
        sleep(FIRST_POLL_INTERVAL).await;
    }
}

/// Waits until the cluster has accepted this node. Fails if most peers keep rejecting it before it has
/// served.
pub(crate) async fn watch(
    shared: Arc<Shared>,
    admission: Arc<Admission>,
    own: NodeId,
) -> Result<(), RejectedError> {
    let mut has_led = false;
    let mut last_chance = Instant::now();
    while admission.is_starting() {
        sleep(LATER_POLL_INTERVAL).await;
        let mut responses = Responses::collect(&shared);
        let leader = shared.replica_status().leader;
        // A sole voter serves without any peer's consent.
        has_led |= leader == Some(own);
        if responses.has_majority() || leader.is_some_and(|leader| responses.accepted.contains(&leader)) {
            admission.is_admitted.store(true, Ordering::Relaxed);
        } else if has_led || !responses.is_rejected_by_most() {
            last_chance = Instant::now();
        } else if last_chance.elapsed() >= REJECTION_TIMEOUT {
            return Err(responses.rejected.swap_remove(0));
        }
    }
    Ok(())
}
