//! This node's copy of the users and roles, and the checks that use it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kv::auth::{Access, AuthError, Caller, TokenDigest};
use node::credentials::{CredentialsError, PasswordHasher};
use replica::Failed;
use tokio::sync::watch;
use tonic::{Code, Status};

use crate::rejection;

/// The delay before a login is rejected when the password hasher's queue is full.
const BUSY_DELAY: Duration = Duration::from_millis(500);

/// Checks callers against the last state that this node has applied, without a round trip to the event loop.
#[derive(Default)]
pub(crate) struct Authenticator {
    access: watch::Sender<Access>,
    /// The valid tokens that clients have used, and that this node hasn't proposed to renew yet.
    used_tokens: Mutex<BTreeSet<TokenDigest>>,
    hasher: PasswordHasher,
}

impl Authenticator {
    /// Updates this node's copy of the users and roles. The event loop calls this before it responds to the
    /// requests that it has applied.
    pub(crate) fn update(&self, access: &Access) {
        if self.access().version() != access.version() {
            self.access.send_replace(access.clone());
        }
    }

    pub(crate) fn access(&self) -> watch::Ref<'_, Access> {
        self.access.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Access> {
        self.access.subscribe()
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.access().is_enabled()
    }

    pub(crate) fn hasher(&self) -> &PasswordHasher {
        &self.hasher
    }

    /// Records that a caller is active, so that their token doesn't expire.
    pub(crate) fn keep_alive(&self, caller: &Caller) {
        if let Caller::Token(digest) = caller
            && self.access().needs_renewal(digest)
        {
            self.used_tokens.lock().unwrap_or_else(PoisonError::into_inner).insert(*digest);
        }
    }

    pub(super) fn take_used_tokens(&self) -> Vec<TokenDigest> {
        let mut used = self.used_tokens.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *used).into_iter().collect()
    }

    /// Resolves a token to its user, so that a long-running call such as a watch survives the token's expiry.
    /// An invalid token is returned unchanged.
    pub(crate) fn resolve(&self, caller: &Caller) -> Caller {
        match self.access().require_user(caller) {
            Ok(Some(name)) => Caller::User(name.clone()),
            Ok(None) | Err(_) => caller.clone(),
        }
    }

    /// Verifies a user's password, and returns the hash that it matches.
    pub(crate) async fn verify(
        &self,
        user: &str,
        password: &str,
        address: Option<IpAddr>,
    ) -> Result<String, Status> {
        let hash = self.access().password_hash(user).map(str::to_owned);
        let verified = self.hasher.verify(password, hash.as_deref(), address).await;
        // Delay the error, so that a client that retries in a tight loop can't keep the event loop busy.
        if verified == Err(CredentialsError::Busy) {
            tokio::time::sleep(BUSY_DELAY).await;
        }
        verified.map_err(credentials_error)?;
        hash.ok_or_else(|| auth_error(AuthError::LoginFailed))
    }
}

/// Converts an error to the gRPC status that etcd uses for it.
pub(crate) fn auth_error(error: AuthError) -> Status {
    let code = match error {
        AuthError::PermissionDenied => Code::PermissionDenied,
        AuthError::InvalidToken => Code::Unauthenticated,
        AuthError::UserEmpty
        | AuthError::RoleEmpty
        | AuthError::LoginFailed
        | AuthError::InvalidChange
        | AuthError::TooLong => Code::InvalidArgument,
        _ => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

pub(crate) fn credentials_error(error: CredentialsError) -> Status {
    match error {
        CredentialsError::Busy => rejection::failed(Failed::Busy),
        CredentialsError::TooLong => Status::invalid_argument(format!("raft-node: {error}")),
        CredentialsError::WrongPassword => auth_error(AuthError::LoginFailed),
    }
}
