//! Enables links to deletions and the delete guard, just before the first request that needs them.
//!
//! Once a feature is enabled, no node can return to a release that lacks it. Waiting for a request keeps that
//! option open for as long as possible.
//!
//! The guard is enabled before a soft delete, so that it covers every metadata write that races with the
//! delete. A stream may also have been deleted by an older release. While the guard is off, each metadata
//! write is therefore compared with the latest state, and enables the guard if it would undo a delete.
//!
//! While a member lacks a feature, deletions succeed without it, but a write that would undo a delete is
//! rejected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use events::access::AuthStore;
use events::links::deletions;
use events::{Reply, View, delete_guard};
use node::Handle;
use tokio::time::{Instant, sleep};

use crate::errors::{Error, answered, broken};

/// How long requests wait for a member to publish its level. A node does that shortly after it starts, so
/// without this wait the first deletions in a new or just upgraded cluster could miss a feature.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The state of both features, as this node knows it.
pub(crate) struct DeletionFeatures {
    handle: Handle<AuthStore>,
    links: Switch,
    guard: Switch,
}

impl DeletionFeatures {
    pub(crate) fn new(handle: Handle<AuthStore>) -> DeletionFeatures {
        let links = Switch::new(
            deletions::enable_command(),
            deletions::are_enabled,
            "deletions don't appear in $ce- streams and $et-$deleted",
        );
        let guard = Switch::new(
            delete_guard::enable_command(),
            delete_guard::is_enabled,
            "writing a deleted stream's metadata can make its events visible again",
        );
        DeletionFeatures { handle, links, guard }
    }

    /// Call this before proposing a soft delete of `stream`, or a tombstone if `is_final`.
    pub(crate) async fn before_delete(&self, stream: &[u8], is_final: bool) -> Result<(), Error> {
        // System streams have no links. A member that lacks links lacks the guard too, so don't wait for it
        // twice.
        if !stream.starts_with(b"$") && self.links.enable(&self.handle).await?.is_err() {
            return Ok(());
        }
        if !is_final {
            // The delete itself works without the guard.
            let _ = self.guard.enable(&self.handle).await?;
        } else if let Some(subject) = stream.strip_prefix(b"$$") {
            // Tombstoning a metadata stream removes all metadata.
            self.prevent_undelete(&[(subject, &Bytes::new())]).await?;
        }
        Ok(())
    }

    /// Call this before proposing metadata. Each item is a stream and its new metadata.
    pub(crate) async fn before_metadata(&self, writes: &[(&[u8], &Bytes)]) -> Result<(), Error> {
        // A client can also delete a stream by writing its metadata.
        for (stream, metadata) in writes {
            if delete_guard::is_soft_delete(metadata) {
                self.before_delete(stream, false).await?;
            }
        }
        self.prevent_undelete(writes).await
    }

    async fn prevent_undelete(&self, writes: &[(&[u8], &Bytes)]) -> Result<(), Error> {
        if self.guard.is_on(&self.handle).await? {
            return Ok(());
        }
        let reply = answered(self.handle.read(()).await).map_err(not_proposed)?;
        let Reply::View(view) = reply else { return Err(broken(&"the store returned no view")) };
        if !writes.iter().any(|(stream, metadata)| delete_guard::would_undelete(&view, stream, metadata)) {
            return Ok(());
        }
        drop(view);
        self.guard.enable(&self.handle).await?.map_err(|OutdatedMemberError(reason)| broken(&reason))
    }
}

/// A member doesn't support a feature. The explanation names the member.
struct OutdatedMemberError(String);

/// A feature that one log entry enables permanently.
struct Switch {
    command: Bytes,
    is_enabled_in: fn(&View) -> bool,
    /// Describes the effect of running without the feature, for the log.
    consequence: &'static str,
    is_enabled: AtomicBool,
    blocker: Mutex<Option<Blocker>>,
}

/// The member that most recently prevented enabling a feature.
struct Blocker {
    /// The explanation, which names the member.
    reason: String,
    grace_ends: Instant,
    is_logged: bool,
}

impl Switch {
    fn new(command: Bytes, is_enabled_in: fn(&View) -> bool, consequence: &'static str) -> Switch {
        Switch {
            command,
            is_enabled_in,
            consequence,
            is_enabled: AtomicBool::new(false),
            blocker: Mutex::default(),
        }
    }

    /// True if this node knows that the feature is enabled.
    async fn is_on(&self, handle: &Handle<AuthStore>) -> Result<bool, Error> {
        // The feature may have been enabled by another node, or before a restart.
        if !self.is_enabled.load(Ordering::Relaxed)
            && let Reply::View(view) = answered(handle.stale(()).await)?
            && (self.is_enabled_in)(&view)
        {
            self.is_enabled.store(true, Ordering::Relaxed);
        }
        Ok(self.is_enabled.load(Ordering::Relaxed))
    }

    /// Enables the feature. The inner result is an error if a member doesn't support it.
    async fn enable(&self, handle: &Handle<AuthStore>) -> Result<Result<(), OutdatedMemberError>, Error> {
        while !self.is_on(handle).await? {
            let written = handle.write(self.command.clone(), None).await;
            if let Some(reason) = handle.needs_upgrade(&written) {
                if !self.should_wait(&reason) {
                    return Ok(Err(OutdatedMemberError(reason)));
                }
                sleep(POLL_INTERVAL).await;
                continue;
            }
            answered(written).map_err(not_proposed)?;
            self.is_enabled.store(true, Ordering::Relaxed);
        }
        Ok(Ok(()))
    }

    /// True during the grace period of the member that `reason` names. Logs a warning once the period has
    /// ended.
    fn should_wait(&self, reason: &str) -> bool {
        let mut blocker = self.blocker.lock().unwrap_or_else(PoisonError::into_inner);
        blocker.take_if(|known| known.reason != reason);
        let blocker = blocker.get_or_insert_with(|| Blocker {
            reason: reason.to_owned(),
            grace_ends: Instant::now() + GRACE_PERIOD,
            is_logged: false,
        });
        if Instant::now() < blocker.grace_ends {
            return true;
        }
        if !blocker.is_logged {
            blocker.is_logged = true;
            tracing::warn!(?reason, "{} until all members are upgraded", self.consequence);
        }
        false
    }
}

/// The client's request hasn't been proposed, so it has definitely failed even if the outcome of this step is
/// unknown.
fn not_proposed(error: Error) -> Error {
    match error {
        Error::Cluster { why, .. } => Error::Cluster { why, is_unknown: false },
        other => other,
    }
}
