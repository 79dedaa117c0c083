//! Redis's access control lists (ACLs): users, their passwords, and the commands, keys and channels that they
//! may use.
//!
//! Users come from `user` directives or from an ACL file. They aren't replicated: as in Redis Cluster, each
//! node reads its own copy. `requirepass` is the password of the user `default`, so there is only one way to
//! log in.
//!
//! A [`User`] has passwords and selectors. A selector is one set of permissions, and a request is allowed if
//! a single selector allows all of it. The `catalog` says which permissions each command needs, and a
//! restricted user can't run a command that it doesn't list. Each connection has a [`Login`], which the
//! server checks before every command, including the commands of transactions and scripts.
//!
//! Redis only checks the keys that a request names. We also protect the keys that a command reaches in other
//! ways: for example, `FLUSHALL` needs write access to all keys, and `SCAN` skips the keys that the user may
//! not read.

pub(crate) mod catalog;
mod error;
mod file;
mod login;
mod selector;
#[cfg(test)]
mod tests;
mod user;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) use self::error::{LoadError, UserError};
pub(crate) use self::login::Login;
pub(crate) use self::selector::Denied;
pub(crate) use self::user::{HASH_DIGITS, Password, User};

/// The user that a connection has until it logs in, if that user needs no password.
pub(crate) const DEFAULT_USER: &str = "default";
const MAX_USERS: usize = 10_000;

/// A set of users with distinct names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Users(BTreeMap<String, Arc<User>>);

impl Users {
    /// Adds a user. `words` are its name and its rules.
    pub(crate) fn define(&mut self, words: &[impl AsRef<str>]) -> Result<(), UserError> {
        let user = User::parse(words)?;
        if self.0.contains_key(user.name()) {
            return Err(UserError::Duplicate);
        }
        if self.0.len() == MAX_USERS {
            return Err(UserError::TooManyUsers);
        }
        self.insert(user);
        Ok(())
    }

    fn insert(&mut self, user: User) {
        self.0.insert(user.name().to_owned(), Arc::new(user));
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.0.get(str::from_utf8(name).ok()?)
    }

    pub(crate) fn default_user(&self) -> Option<&Arc<User>> {
        self.0.get(DEFAULT_USER)
    }

    /// Returns all users, sorted by name.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.0.values()
    }

    /// True if clients can connect without a password.
    fn admit_anonymous(&self) -> bool {
        self.default_user().is_some_and(|user| user.accepts(None))
    }
}

/// The authentication settings from startup, which `ACL LOAD` doesn't change.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) file: Option<PathBuf>,
    pub(crate) requirepass: Option<Password>,
    /// The password that cluster nodes use to authenticate to each other.
    pub(crate) peer_password: Option<Password>,
}

/// The users of this node. They always include the default user.
#[derive(Debug)]
pub(crate) struct Acl {
    users: Users,
    options: Options,
}

impl Default for Acl {
    fn default() -> Acl {
        let mut users = Users::default();
        users.insert(User::implicit_default(None));
        Acl { users, options: Options::default() }
    }
}

impl Acl {
    /// Reads the ACL file if there is one. Otherwise, the users come from the `user` directives.
    pub(crate) fn new(directives: Users, options: Options) -> Result<Acl, LoadError> {
        let defined = match &options.file {
            Some(path) => file::read(path)?,
            None => directives,
        };
        let acl = Acl { users: complete(defined, &options)?, options };
        acl.warn_if_default_is_open();
        Ok(acl)
    }

    /// Reloads the ACL file. On error, the current users are unchanged.
    pub(crate) fn reload(&mut self) -> Result<(), LoadError> {
        let defined = file::read(self.options.file.as_ref().ok_or(LoadError::NoFile)?)?;
        let defines_default = defined.default_user().is_some();
        let users = complete(defined, &self.options)?;

        // Reject a reload that would open the server to everyone by omitting the `default` user. The file may
        // just be empty because an editor is still saving it.
        if !defines_default && users.admit_anonymous() && !self.is_open() {
            return Err(LoadError::DefaultUserRemoved);
        }
        self.users = users;
        self.warn_if_default_is_open();
        Ok(())
    }

    pub(crate) fn users(&self) -> &Users {
        &self.users
    }

    pub(crate) fn file(&self) -> Option<&PathBuf> {
        self.options.file.as_ref()
    }

    /// True if clients can connect without a password.
    pub(crate) fn admits_anonymous(&self) -> bool {
        self.users.admit_anonymous()
    }

    /// True if clients can do everything without a password.
    pub(crate) fn is_open(&self) -> bool {
        self.users.default_user().is_some_and(|user| user.accepts(None) && user.is_unrestricted())
    }

    /// True if the operator has set up any kind of authentication, or can add it with `ACL LOAD`.
    pub(crate) fn is_enabled(&self) -> bool {
        self.options.file.is_some() || self.users.0.len() > 1 || !self.is_open()
    }

    fn warn_if_default_is_open(&self) {
        if self.is_enabled() && self.is_open() {
            tracing::warn!(
                "clients that don't log in can still do everything as the user `default`; add the line \
                 `user default off`, or give that user a password"
            );
        }
    }
}

/// Adds the `default` user if it is missing, and applies `requirepass` to it. Fails if the users conflict
/// with `requirepass` or the peer password.
fn complete(mut users: Users, options: &Options) -> Result<Users, LoadError> {
    match (users.default_user(), options.requirepass) {
        (None, password) => users.insert(User::implicit_default(password)),
        // Let `requirepass` override `nopass`, unlike Redis. The `nopass` line probably comes from
        // `CONFIG REWRITE`, and whoever set `requirepass` wants a password.
        (Some(user), Some(password)) if user.accepts(None) => {
            tracing::warn!(
                "`nopass` is ignored for the user `default` because `requirepass` is set; Redis would not \
                 require the password"
            );
            users.insert(user.with_password(password));
        }
        (Some(user), Some(password)) if user.is_enabled() && !user.accepts(Some(password)) => {
            return Err(LoadError::TwoPasswords);
        }
        (Some(_), _) => {}
    }

    // Reject a restricted user that has the peer password. It could join the cluster as a node and get a copy
    // of all data.
    if let Some(password) = options.peer_password {
        let can_escalate = |user: &&Arc<User>| user.has_password(password) && !user.is_unrestricted();
        if let Some(user) = users.iter().filter(|user| user.is_enabled()).find(can_escalate) {
            return Err(LoadError::SharesPeerPassword(user.name().to_owned()));
        }
    }
    Ok(users)
}
