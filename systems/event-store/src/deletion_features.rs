//! Enables two cluster-wide features on demand: deletion links, which show deletions in `$ce-` streams, and
//! the delete guard, which stops a metadata write from undoing a soft delete.
//!
//! Once a feature is enabled, no node can be downgraded to a release that lacks it. Each feature is therefore
//! enabled only when the first request needs it.
//!
//! The guard is enabled before a soft delete, so that it covers every metadata write that races with the
//! delete. An older release may also have deleted a stream. So while the guard is off, a metadata write that
//! would undo a delete enables the guard first.
//!
//! If a member doesn't support a feature, deletions succeed without the feature, but a write that would undo
//! a delete is rejected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use events::access::AuthStore;
use events::links::deletions;
use events::{Command, Reply, View, delete_guard};
use node::Handle;
use tokio::time::{Instant, sleep};

use crate::errors::{Error, answered, broken};

/// How long requests wait for a member to publish which features it supports. A node does that shortly after
/// it starts, so without this wait the first deletions in a new or just upgraded cluster could miss a
/// feature.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Tracks whether deletion links and the delete guard are enabled, and enables them on demand.
pub(crate) struct DeletionFeatures {
    handle: Handle<AuthStore>,
    links: Switch,
    guard: Switch,
}

impl DeletionFeatures {
    pub(crate) fn new(handle: Handle<AuthStore>) -> DeletionFeatures {
        let links = Switch::new(
            Command::EnableDeletionLinks.encode(None),
            deletions::are_enabled,
            "deletions don't appear in $ce- streams and $et-$deleted",
        );
        let guard = Switch::new(
            Command::EnableDeleteGuard.encode(None),
            delete_guard::is_enabled,
            "writing a deleted stream's metadata can make its events visible again",
        );
        DeletionFeatures { handle, links, guard }
    }

    /// Enables the features that deleting `stream` needs. Call this before proposing the delete. `is_final`
    /// is true for a tombstone, and false for a soft delete.
    pub(crate) async fn before_delete(&self, stream: &[u8], is_final: bool) -> Result<(), Error> {
        // Enable deletion links, except for system streams, which get none. If a member is too old for links,
        // it is also too old for the guard, so return instead of waiting for that member again.
        if !stream.starts_with(b"$") && self.links.enable(&self.handle).await?.is_err() {
            return Ok(());
        }
        if !is_final {
            // Ignore an outdated member, because the delete itself works without the guard.
            let _ = self.guard.enable(&self.handle).await?;
        } else if let Some(subject) = stream.strip_prefix(b"$$") {
            // Tombstoning a metadata stream removes all metadata, which could undo a soft delete. Treat it as
            // a write of empty metadata.
            self.prevent_undelete(&[(subject, &Bytes::new())]).await?;
        }
        Ok(())
    }

    /// Enables the features that metadata writes need. Call this before proposing them. Each item is a stream
    /// and its new metadata.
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

/// The error when a cluster member is too old to support a feature. The message names that member.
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
        // If the cached flag is unset, check the store. The feature may have been enabled through another
        // node, or before a restart.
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

    /// True if the request should keep waiting for the outdated member that `reason` names. After
    /// `GRACE_PERIOD`, logs one warning and returns false.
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

/// Marks an error from a preparatory step as a definite failure. Even if the step's outcome is unknown, the
/// client's request was never proposed.
fn not_proposed(error: Error) -> Error {
    match error {
        Error::Cluster { why, .. } => Error::Cluster { why, is_unknown: false },
        other => other,
    }
}
