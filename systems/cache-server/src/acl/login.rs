//! The user that a connection is logged in as.

use std::sync::Arc;

use cache::command::table::{self, Spec};

use super::{DEFAULT_USER, Denied, Password, User, Users};

/// A connection's user. The default value isn't logged in, and may only run commands such as `AUTH`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Login {
    user: Option<Arc<User>>,
    /// The password that the client gave, if any. `ACL LOAD` checks it again.
    pub(crate) password: Option<Password>,
    /// A copy of [`User::is_unrestricted`], so that a server without users only tests one flag per command.
    is_unrestricted: bool,
}

impl Login {
    /// Returns the login of a new connection: the default user if it needs no password, and otherwise nobody.
    pub(crate) fn anonymous(users: &Users) -> Login {
        Login::authenticate(users, DEFAULT_USER.as_bytes(), None).unwrap_or_default()
    }

    /// Logs in as `name`. Returns `None` if the user doesn't exist, is disabled or has a different password.
    pub(crate) fn authenticate(users: &Users, name: &[u8], password: Option<Password>) -> Option<Login> {
        let user = users.get(name)?;
        if !user.accepts(password) {
            return None;
        }
        Some(Login { user: Some(Arc::clone(user)), password, is_unrestricted: user.is_unrestricted() })
    }

    /// Authenticates again after the users were reloaded. Returns `None` if the credentials are no longer
    /// valid.
    pub(crate) fn renew(&self, users: &Users) -> Option<Login> {
        match &self.user {
            Some(user) => Login::authenticate(users, user.name().as_bytes(), self.password),
            None => Some(Login::anonymous(users)),
        }
    }

    /// True if the client has yet to log in.
    pub(crate) fn is_missing(&self) -> bool {
        self.user.is_none()
    }

    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_unrestricted
    }

    /// Returns the user's name. As in Redis, it is `default` until the client logs in.
    pub(crate) fn name(&self) -> &str {
        self.user.as_ref().map_or(DEFAULT_USER, |user| user.name())
    }

    pub(crate) fn is_same_user(&self, other: &Login) -> bool {
        self.is_missing() == other.is_missing() && self.name() == other.name()
    }

    pub(crate) fn has_same_permissions(&self, other: &Login) -> bool {
        self.user
            .as_ref()
            .zip(other.user.as_ref())
            .is_some_and(|(own, other)| own.has_same_permissions(other))
    }

    /// Checks that the user may run a request. The caller must have validated the number of arguments.
    #[inline]
    pub(crate) fn check(&self, spec: &Spec, words: &[&[u8]]) -> Result<(), Denied> {
        if self.is_unrestricted {
            return Ok(());
        }
        match &self.user {
            Some(user) => user.check(spec, words),
            None if spec.has(table::NO_AUTH) => Ok(()),
            None => Err(Denied::NotLoggedIn),
        }
    }

    /// True if the user may read the key, and therefore learn its name.
    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        self.is_unrestricted || self.user.as_ref().is_some_and(|user| user.may_read(key))
    }

    pub(crate) fn may_use_channel(&self, channel: &[u8]) -> bool {
        self.is_unrestricted || self.user.as_ref().is_some_and(|user| user.may_use_channel(channel))
    }
}
