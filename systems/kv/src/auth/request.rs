//! The types for auth requests: callers, permissions, changes to users and roles, and errors.

use std::sync::Arc;

use super::tokens::TokenDigest;
use crate::command::Keys;

/// The sender of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    /// A client without credentials.
    Anonymous,
    /// A client that sent a token, which may be invalid.
    Token(TokenDigest),
    /// A user whose identity the server has verified, for example with a client certificate.
    User(Arc<str>),
    /// The server itself, for example when it expires a lease. It has every permission.
    System,
}

/// The operations that a permission allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Reading, comparing and watching keys.
    Read,
    /// Putting and deleting keys.
    Write,
    /// Both reading and writing.
    ReadWrite,
}

/// The right to read or write some keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    /// The key or key range that the permission covers.
    pub keys: Keys,
    /// The allowed operations.
    pub mode: Mode,
}

impl Permission {
    /// Creates a permission.
    pub fn new(keys: Keys, mode: Mode) -> Permission {
        Permission { keys, mode }
    }
}

/// A change to the [`Access`](super::Access) rules. Where a variant names a user and a role, the user comes
/// first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Turns authentication on. The user `root` must have the role `root`.
    Enable,
    /// Turns authentication off, and invalidates all tokens.
    Disable,
    /// Adds a user with this password hash. A user without a hash needs a client certificate.
    AddUser(String, Option<String>),
    /// Deletes a user and their tokens.
    DeleteUser(String),
    /// Replaces a user's password hash, and invalidates their tokens.
    SetPassword(String, String),
    /// Gives a user a role.
    GrantRole(String, String),
    /// Takes a role away from a user.
    RevokeRole(String, String),
    /// Adds a role without permissions.
    AddRole(String),
    /// Deletes a role, and takes it away from all users.
    DeleteRole(String),
    /// Gives a role a permission, which replaces any earlier permission for exactly the same keys.
    GrantPermission(String, Permission),
    /// Removes a role's permission for exactly these keys.
    RevokePermission(String, Keys),
    /// Issues a token. The fields are the user, the password hash that the login was verified against, and
    /// the token's digest. Fails if the user's hash has changed since the verification.
    Login(String, String, TokenDigest),
    /// Records that these tokens were used, which postpones their expiry.
    RenewTokens(Vec<TokenDigest>),
    /// Ends the [tick](super::Access::token_tick) with this number, and removes the tokens that have been
    /// idle too long.
    EndTick(u64),
}

/// The reason why a request was rejected without any effect. Messages that start with `etcdserver` must not
/// change, because etcd clients match on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AuthError {
    /// The caller has no credentials, or a new user has no name.
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    /// The token was never issued, has expired, or was invalidated.
    #[error("etcdserver: invalid auth token")]
    InvalidToken,
    /// The caller lacks a permission.
    #[error("etcdserver: permission denied")]
    PermissionDenied,
    /// The user doesn't exist, or the password is wrong.
    #[error("etcdserver: authentication failed, invalid user ID or password")]
    LoginFailed,
    /// A client tried to log in while authentication is off.
    #[error("etcdserver: authentication is not enabled")]
    NotEnabled,
    /// Authentication can't be enabled without the user `root`.
    #[error("etcdserver: root user does not exist")]
    NoRootUser,
    /// Authentication can't be enabled unless the user `root` is an admin.
    #[error("etcdserver: root user does not have root role")]
    NoRootRole,
    /// The user already exists.
    #[error("etcdserver: user name already exists")]
    UserExists,
    /// The user doesn't exist.
    #[error("etcdserver: user name not found")]
    UserNotFound,
    /// A new role has no name.
    #[error("etcdserver: role name is empty")]
    RoleEmpty,
    /// The role already exists.
    #[error("etcdserver: role name already exists")]
    RoleExists,
    /// The role doesn't exist.
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    /// The user doesn't have the role that is being revoked.
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    /// The role doesn't have the permission that is being revoked.
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would lock out `root`, or a permission has an empty range.
    #[error("etcdserver: invalid auth management")]
    InvalidChange,
    /// The user was created without a password, so there is none to change.
    #[error("raft-node: this user was added with --no-password; delete the user and add it with a password")]
    NoPasswordUser,
    /// A name or a key is too long.
    #[error("raft-node: names can have at most 256 bytes, and the keys in a permission at most 1024")]
    TooLong,
    /// The limit on the number of users, roles or permissions has been reached.
    #[error(
        "raft-node: there can be at most 10000 users, 10000 roles, 128 roles per user and 512 permissions per role"
    )]
    TooMany,
}
