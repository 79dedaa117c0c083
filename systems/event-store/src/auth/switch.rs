//! Turns authentication on and off, for the whole cluster.
//!
//! There are two ways to turn it on. An admin can call [`EnableAuth`], or a node can start with
//! `--admin-password-file`. The flag needs no login, because whoever can start a member can also read its
//! data directory. That makes it the way to recover from a lost password too. See `setup`.
//!
//! A peer can propose any log entry, including one from the server's own identity. Passwords would therefore
//! be useless with an open peer port, so the two are never allowed together.

use std::sync::Arc;

use axum::Router;
use events::access::{Change, StoredSettings};
use events::{Archive, Damaged, Files, View};
use node::OpenPeerPortError;
use replica::Reclaim;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::Auth;
use crate::admin::{self, Call};
use crate::files::Job;

/// Turns authentication on. The caller must log in as an admin.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EnableAuth {}

impl Call for EnableAuth {
    const NAME: &'static str = "EnableAuth";
    type Response = ();
}

/// Turns authentication off.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DisableAuth {}

impl Call for DisableAuth {
    const NAME: &'static str = "DisableAuth";
    type Response = ();
}

/// Asks whether authentication is on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GetAuthStatus {}

impl Call for GetAuthStatus {
    const NAME: &'static str = "GetAuthStatus";
    type Response = bool;
}

/// A job that reads the default ACLs from the `$settings` stream.
#[derive(Clone)]
struct ReadSettings(View);

impl Job for ReadSettings {
    type Found = StoredSettings;

    fn read(&mut self, archive: &Archive<impl Files>) -> Result<StoredSettings, Damaged> {
        StoredSettings::read(&self.0, archive)
    }
}

impl Auth {
    /// Adds the routes of `event-store auth`.
    pub(crate) fn add_routes(self: &Arc<Self>, router: Router) -> Router {
        let router = admin::route(router, self, |auth, caller, EnableAuth {}| async move {
            let settings = auth.prepare_to_enable().await?;
            auth.commit(&caller, &Change::Enable(settings), "").await
        });
        let router = admin::route(router, self, |auth, caller, DisableAuth {}| async move {
            // Do nothing if authentication is already off. The log entry needs feature level 3, which older
            // nodes don't support, so avoid writing it needlessly.
            if !auth.latest().await?.is_enabled() {
                return Ok(());
            }
            auth.commit(&caller, &Change::Disable, "").await
        });
        admin::route(router, self, |auth, _, GetAuthStatus {}| async move {
            Ok(auth.latest().await?.is_enabled())
        })
    }

    /// Checks that no member has an unprotected peer port, and reads the default ACLs that are about to take
    /// effect.
    pub(super) async fn prepare_to_enable(&self) -> Result<StoredSettings, Status> {
        // Do the linearizable read first, so that `check_peer_ports` sees up-to-date information about each
        // member.
        let view = self.streams.reader.view(true).await?;
        self.handle.check_peer_ports().map_err(|why| Status::failed_precondition(why.to_string()))?;

        let settings = self.streams.reader.event_files().read(&mut ReadSettings(view)).await?;
        if !settings.is_valid() {
            tracing::warn!("the last event in $settings is invalid, so it grants no permissions");
        }
        Ok(settings)
    }

    /// Watches for authentication being turned on or off, and takes a Raft snapshot after each change.
    /// Returns only if authentication is on while this node's peer port is unprotected, in which case the
    /// node must stop.
    pub(crate) async fn supervise(&self, was_enabled: bool) -> OpenPeerPortError {
        let mut changes = self.local.0.subscribe();
        let mut was_enabled = was_enabled;
        loop {
            let is_enabled = changes.borrow_and_update().is_enabled();
            if is_enabled && let Err(why) = &self.peer_port {
                return why.clone();
            }
            if is_enabled != was_enabled {
                was_enabled = is_enabled;
                tracing::info!("authentication is {}", if is_enabled { "on" } else { "off" });
                // Take a snapshot now. Until a restarted node has caught up, only its snapshot tells it
                // whether its peer port and its member list need protection.
                if let Err(why) = self.handle.reclaim(Reclaim::Shrunk).await {
                    tracing::warn!(%why, "cannot save the new state of authentication in a snapshot");
                }
            }
            changes.changed().await.expect("this object owns a sender");
        }
    }
}
