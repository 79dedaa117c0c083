//! Authentication: checks passwords, and manages users.
//!
//! Every request passes the `gate`, which turns its Basic credentials (`login`) into a [`Caller`] and applies
//! the method's access rule (`rules`). That check mostly uses this node's own state, which may lag behind the
//! cluster. It is only an early filter, and the authoritative checks come later: a handler authorizes a read
//! against the view that it reads, and the store authorizes a write when it applies the entry. See
//! [`events::access`].
//!
//! `users` serves `KurrentDB`'s `Users` service. `switch` turns authentication on and off, and `setup`
//! creates the first admin. `etcd_login` lets `etcdctl` log in. `typos` finds mistyped access rules.

mod etcd_login;
mod gate;
mod login;
mod rules;
mod setup;
mod switch;
pub(crate) mod typos;
mod users;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use events::access::{AccessControl, AccessError, AuthStore, Caller, Change};
use events::{Reply, Store};
use node::credentials::{CredentialsError, PasswordHasher};
use node::{Handle, OpenPeerPortError};
use tokio::sync::watch;
use tonic::{Code, Status};
use wire::event_store::client::users::users_server::UsersServer;

use self::gate::FailedLogins;
pub(crate) use self::gate::REMOTE_CLIENTS_REJECTED;
pub(crate) use self::login::{Login, Secret};
pub(crate) use self::setup::AdminSetup;
pub(crate) use self::switch::{DisableAuth, EnableAuth, GetAuthStatus};
use crate::args::Plan;
use crate::catch_up::CatchUp;
use crate::errors::{Error, exception};
use crate::streams::Service;

/// The size limit for a request that contains a password. It is small because anyone can send a login, and
/// hundreds may be queued for hashing. The largest valid request, a user with 32 long group names, is about 5
/// KiB.
const MAX_PASSWORD_REQUEST_SIZE: usize = 16 << 10;

/// The users and default ACLs that this node has applied. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LocalAccess(watch::Sender<Arc<AccessControl>>);

impl LocalAccess {
    /// Copies the users and default ACLs from the store. Returns true if they have changed.
    pub(crate) fn update(&self, store: &Store) -> bool {
        if Arc::ptr_eq(&self.0.borrow(), store.access()) {
            return false;
        }
        self.0.send_replace(Arc::clone(store.access()));
        true
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.borrow().is_enabled()
    }

    fn get(&self) -> Arc<AccessControl> {
        Arc::clone(&self.0.borrow())
    }
}

/// The authentication services of one node.
pub(crate) struct Auth {
    handle: Handle<AuthStore>,
    streams: Service,
    local: LocalAccess,
    pub(crate) catch_up: CatchUp,
    /// An error if this node's peer port is unprotected, which would let clients bypass authentication.
    peer_port: Result<(), OpenPeerPortError>,
    /// True if clients on other hosts are rejected while authentication is off.
    is_protected: bool,
    hasher: PasswordHasher,
    failed_logins: FailedLogins,
    /// True until `--admin-password-file` has taken effect. Meanwhile, the node must not serve anonymous
    /// clients.
    is_setting_up: AtomicBool,
}

/// Returns the identity that [`Auth::admit`] attached to a request, or the anonymous caller.
pub(crate) fn caller<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get().cloned().unwrap_or_default()
}

impl Auth {
    /// Creates the services. With `--admin-password-file`, this also starts enabling authentication in the
    /// background.
    pub(crate) fn start(
        handle: Handle<AuthStore>,
        streams: Service,
        local: LocalAccess,
        plan: &Plan,
    ) -> Arc<Auth> {
        let setup = plan.admin_setup.clone();
        let auth = Arc::new(Auth {
            catch_up: CatchUp::new(handle.clone()),
            handle,
            streams,
            local,
            peer_port: plan.peer_port.clone(),
            is_protected: plan.is_protected,
            hasher: PasswordHasher::default(),
            failed_logins: FailedLogins::default(),
            is_setting_up: AtomicBool::new(setup.is_some()),
        });
        if let Some(setup) = setup {
            tokio::spawn(Arc::clone(&auth).set_up_admin(setup));
        }
        auth
    }

    /// True if this node knows that clients need no login.
    pub(crate) fn is_off(&self) -> bool {
        self.handle.has_caught_up() && !self.is_setting_up.load(Ordering::Relaxed) && !self.local.is_enabled()
    }

    /// Returns `KurrentDB`'s `Users` service.
    pub(crate) fn users_service(self: &Arc<Self>) -> UsersServer<Auth> {
        UsersServer::from_arc(Arc::clone(self)).max_decoding_message_size(MAX_PASSWORD_REQUEST_SIZE)
    }

    /// Returns the users and default ACLs, using a linearizable read.
    async fn latest(&self) -> Result<Arc<AccessControl>, Status> {
        match self.streams.reader.view(true).await {
            Ok(view) => Ok(Arc::clone(view.access())),
            Err(why) => Err(self.streams.redirect.apply(why.into()).await),
        }
    }

    /// Commits an access control change through Raft. `user` is the login name to put in error messages.
    async fn commit(&self, caller: &Caller, change: &Change, user: &str) -> Result<(), Status> {
        let command = change.encode().map_err(Error::from)?;
        match self.streams.writer.propose(caller, command).await {
            Ok(Reply::Done { .. }) => Ok(()),
            Ok(_) => Err(Status::internal("unexpected response to a change of users")),
            Err(Error::Access(AccessError::UserNotFound)) => Err(user_not_found(user)),
            Err(Error::Access(AccessError::UserExists)) => {
                let message = format!("User '{user}' already exists.");
                Err(exception(
                    Code::FailedPrecondition,
                    "user-conflict",
                    message,
                    [("login-name", user.to_owned())],
                ))
            }
            Err(why) => Err(self.streams.redirect.apply(why.into()).await),
        }
    }
}

fn user_not_found(user: &str) -> Status {
    let message = format!("User '{user}' was not found.");
    exception(Code::NotFound, "user-not-found", message, [("login-name", user.to_owned())])
}

/// Converts a password hashing or verification error to a gRPC status.
fn credentials_status(error: CredentialsError) -> Status {
    match error {
        CredentialsError::WrongPassword => Status::unauthenticated(error.to_string()),
        CredentialsError::Busy => Status::resource_exhausted(error.to_string()),
        CredentialsError::TooLong => Status::invalid_argument(error.to_string()),
    }
}
