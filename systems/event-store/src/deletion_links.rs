//! Enables links to deletions just before the first deletion.
//!
//! Once they are enabled, no node can return to a level 1 release. Waiting for a deletion keeps that option open for as
//! long as possible. While a member still runs an older release, deletions succeed but get no link.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use events::Reply;
use events::access::AuthStore;
use events::links::deletions;
use node::Handle;
use tokio::time::{Instant, sleep};

use crate::errors::{Error, answered};

/// How long deletions wait for a member to publish its level. A node does that shortly after it starts, so without this wait
/// the first deletions in a new or just upgraded cluster could miss their links.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The state of the switch, as this node knows it. Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct DeletionLinks {
    are_enabled: Arc<AtomicBool>,
    blocker: Arc<Mutex<Option<Blocker>>>,
}

/// The member that most recently prevented enabling the links.
struct Blocker {
    /// The explanation, which names the member.
    reason: String,
    grace_ends: Instant,
    is_logged: bool,
}

impl DeletionLinks {
    /// Enables the links if all members support them. Call this before proposing a deletion.
    pub(crate) async fn enable(&self, handle: &Handle<AuthStore>) -> Result<(), Error> {
        while !self.are_enabled.load(Ordering::Relaxed) {
            // The links may have been enabled by another node, or before a restart.
            let Reply::View(view) = answered(handle.stale(()).await)? else { return Ok(()) };
            if !deletions::are_enabled(&view) {
                drop(view);
                let written = handle.write(deletions::enable_command(), None).await;
                if let Some(reason) = handle.needs_upgrade(&written) {
                    if !self.should_wait(reason) {
                        return Ok(());
                    }
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                // The deletion hasn't been proposed, so it has definitely failed even if this outcome is unknown.
                answered(written).map_err(|error| match error {
                    Error::Cluster { why, .. } => Error::Cluster { why, is_unknown: false },
                    other => other,
                })?;
            }
            self.are_enabled.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// True during the grace period of the member that `reason` names. Logs a warning once the period has ended.
    fn should_wait(&self, reason: String) -> bool {
        let mut blocker = self.blocker.lock().unwrap_or_else(PoisonError::into_inner);
        blocker.take_if(|known| known.reason != reason);
        let blocker = blocker.get_or_insert_with(|| Blocker {
            reason,
            grace_ends: Instant::now() + GRACE_PERIOD,
            is_logged: false,
        });
        if Instant::now() < blocker.grace_ends {
            return true;
        }
        if !blocker.is_logged {
            blocker.is_logged = true;
            let reason = &blocker.reason;
            tracing::warn!(
                ?reason,
                "deletions don't appear in $ce- streams and $et-$deleted until all members are upgraded"
            );
        }
        false
    }
}
