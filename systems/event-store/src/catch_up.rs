//! Holds back requests until a node that has just started has caught up with a leader.
//!
//! The state on a node's disk can be arbitrarily old, and a new member has none. For example, the cluster may
//! have enabled authentication or revoked a password while the node was down. Until the node has caught up,
//! it must neither show that state nor check logins against it.

use std::time::Duration;

use events::access::AuthStore;
use node::Handle;
use tokio::time::{Instant, timeout};
use tonic::Status;

/// The maximum time that a request waits for the node to catch up.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time after a start in which a node is expected to find a leader.
const STARTUP_TIME: Duration = Duration::from_secs(5);

/// The reason that errors and `/health` give.
pub(crate) const NOT_CAUGHT_UP: &str = "this node has not caught up with a leader since it started";

/// Tells requests whether this node may serve them.
pub(crate) struct CatchUp {
    handle: Handle<AuthStore>,
    started: Instant,
}

impl CatchUp {
    pub(crate) fn new(handle: Handle<AuthStore>) -> CatchUp {
        CatchUp { handle, started: Instant::now() }
    }

    /// Waits briefly for the node to catch up.
    ///
    /// # Errors
    /// Returns *unavailable*, so that the client tries another node.
    pub(crate) async fn wait(&self) -> Result<(), Status> {
        if self.handle.has_caught_up() {
            return Ok(());
        }
        // Don't wait at a node that is probably cut off, because that would only delay the client's failover.
        let has_leader = || self.handle.replica_status().leader.is_some();
        let is_cut_off = self.started.elapsed() > STARTUP_TIME && !has_leader();
        if !is_cut_off && timeout(TIMEOUT, self.handle.caught_up()).await.is_ok() {
            return Ok(());
        }
        // Without a leader, use the usual message, from which clients know that the request had no effect.
        Err(Status::unavailable(if has_leader() { NOT_CAUGHT_UP } else { "no leader" }))
    }
}
