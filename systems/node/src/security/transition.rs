//! Changes the peer password, or turns on TLS between nodes, in one rolling restart.
//!
//! A restarted node gets both the new credentials and the previous ones. It accepts either, and connects with
//! the previous ones only to a peer that has rejected the new ones. The cluster therefore never splits.
//!
//! The previous credentials may have leaked, or may be none at all, so a forgotten flag must not keep them
//! valid. A node ends its transition as soon as its links with every member use the new credentials in both
//! directions. That cuts off no member, because each has shown that it has them. The node records the end in
//! its data directory, so that a restart with the same flags doesn't accept the previous credentials again.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft::{Membership, NodeId};
use replica::CallOutcome;
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

use super::PeerCredentials;
use crate::handle::{Handle, Machine};
use crate::levels::display_name;

/// The file in the data directory that holds the fingerprint of a finished transition.
const FILE: &str = "finished-transition";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between warnings about the members that still use the previous credentials.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A change of the cluster's peer credentials.
#[derive(Debug)]
pub struct Transition {
    previous: PeerCredentials,
    /// Identifies the pair of credentials. A peer can't be impersonated with it.
    fingerprint: [u8; 32],
    has_ended: AtomicBool,
}

impl Transition {
    pub(super) fn new(previous: PeerCredentials, current: &PeerCredentials) -> Transition {
        let mut hash = Sha256::new_with_prefix(FILE);
        for credentials in [&previous, current] {
            hash.update(credentials.password.digest().unwrap_or_default());
            hash.update([u8::from(credentials.tls.is_some())]);
        }
        Transition { previous, fingerprint: hash.finalize().into(), has_ended: AtomicBool::new(false) }
    }

    /// Returns the previous credentials, or `None` once the transition has ended.
    pub(crate) fn previous(&self) -> Option<&PeerCredentials> {
        (!self.has_ended.load(Ordering::Relaxed)).then_some(&self.previous)
    }

    fn end(&self, directory: &Path) {
        self.has_ended.store(true, Ordering::Relaxed);
        if let Err(error) = self.record_end(directory) {
            tracing::warn!(%error, "cannot record the end of the credential transition; remove its flags");
        }
    }

    fn record_end(&self, directory: &Path) -> io::Result<()> {
        // Keep the file private, because it allows testing guesses at the password.
        let mut options = OpenOptions::new();
        let mut file =
            options.write(true).create(true).truncate(true).mode(0o600).open(directory.join(FILE))?;
        file.write_all(&self.fingerprint)?;
        file.sync_all()
    }
}

/// Ends `transition` if this node finished it before its restart. Otherwise deletes the record of any earlier
/// transition, which the operator may want to repeat one day.
///
/// A node that `is_new` has no transition either. Members aren't added during a transition, so its flags must
/// be left over from an earlier one.
pub(crate) fn resume(transition: Option<&Transition>, directory: &Path, is_new: bool) {
    if is_new && let Some(transition) = transition {
        tracing::info!("this node is new, so the flags for a credential transition have no effect");
        return transition.end(directory);
    }
    let path = directory.join(FILE);
    let Ok(saved) = fs::read(&path) else { return };
    match transition {
        Some(transition) if saved == transition.fingerprint => {
            transition.has_ended.store(true, Ordering::Relaxed);
            tracing::info!("the credential transition finished earlier, so its flags have no effect");
        }
        // Ignore an error. A remaining record can only make this node reject credentials.
        _ => drop(fs::remove_file(path)),
    }
}

/// Waits until all members use the new credentials, and then ends the transition.
pub(crate) async fn finish<M: Machine>(
    transition: Arc<Transition>,
    handle: Handle<M>,
    own: NodeId,
    directory: PathBuf,
) {
    let pending = |members: &Membership| -> Vec<String> {
        let is_pending = |node: &NodeId| *node != own && !handle.shared.links.has_current_credentials(*node);
        members.nodes().into_iter().filter(is_pending).map(|node| display_name(members, node)).collect()
    };
    let mut next_warning = Instant::now() + WARNING_INTERVAL;
    while transition.previous().is_some() {
        sleep(POLL_INTERVAL).await;
        let names = pending(&handle.shared.latest_members());
        if names.is_empty() {
            // Confirm with a linearizable read, because this node's log may lack the newest members.
            if let CallOutcome::Members(members) = handle.members().await
                && pending(&members).is_empty()
            {
                transition.end(&directory);
                tracing::info!(
                    "the credential transition has finished: the previous credentials are now rejected"
                );
            }
        } else if Instant::now() >= next_warning {
            next_warning = Instant::now() + WARNING_INTERVAL;
            tracing::warn!(
                waiting_for = names.join(", "),
                "the peer port accepts the previous credentials until all members are running with the new ones"
            );
        }
    }
}
