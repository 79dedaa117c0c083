//! The errors of access control.

use super::acl::{MAX_PREFIXES, MAX_SETTINGS_SIZE};
use super::users::{MAX_GROUPS, MAX_NAME_LENGTH, MAX_USERS};

/// The reason why access control rejected a request. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum AccessError {
    /// Authentication is on, and the client hasn't logged in.
    #[error("access denied: log in with a user name and a password")]
    NotLoggedIn,
    /// The login is no longer valid: the password has since changed, or the user was disabled or deleted.
    #[error("the user was disabled or deleted, or has a new password")]
    LoginRevoked,
    /// The user lacks a permission.
    #[error("access denied: this user doesn't have the required permission")]
    Denied,
    /// A write has an invalid `$acl` or invalid `$settings`.
    #[error(
        "invalid ACL: an ACL maps $r, $w, $d, $mr and $mw to a role or a list of roles. $settings can have \
         $userStreamAcl, $systemStreamAcl and $streamPrefixAcls, with up to {MAX_PREFIXES} non-empty prefixes and \
         {MAX_SETTINGS_SIZE} bytes"
    )]
    InvalidAcl,
    /// A user has an invalid name, or invalid groups.
    #[error(
        "invalid user: names and groups must have 1 to {MAX_NAME_LENGTH} bytes and no control characters, a login \
         name can't start with `$` or contain `:`, and a user can be in up to {MAX_GROUPS} groups"
    )]
    InvalidUser,
    /// The user doesn't exist.
    #[error("the user does not exist")]
    UserNotFound,
    /// The login name is taken.
    #[error("the user already exists")]
    UserExists,
    /// The store already has the maximum number of users.
    #[error("a store is limited to {MAX_USERS} users")]
    TooManyUsers,
    /// The change would leave nobody who can manage users.
    #[error("at least one enabled user must remain in $admins while authentication is on")]
    LastAdmin,
    /// `$settings` was written while authentication was being enabled.
    #[error("$settings was changed concurrently; try again")]
    SettingsChanged,
}

/// All errors. Snapshots store an index into this table, so only append to it.
const CODES: [AccessError; 10] = [
    AccessError::NotLoggedIn,
    AccessError::LoginRevoked,
    AccessError::Denied,
    AccessError::InvalidAcl,
    AccessError::InvalidUser,
    AccessError::UserNotFound,
    AccessError::UserExists,
    AccessError::TooManyUsers,
    AccessError::LastAdmin,
    AccessError::SettingsChanged,
];

impl AccessError {
    /// The number that represents this error in an encoded reply.
    pub(super) fn code(self) -> u8 {
        let (code, _) = (0..).zip(CODES).find(|(_, error)| *error == self).expect("every error has a code");
        code
    }

    pub(super) fn from_code(code: u8) -> Option<AccessError> {
        CODES.get(usize::from(code)).copied()
    }
}
