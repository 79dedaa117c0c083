//! The errors of access control, and their representation in a [`Reply`].
//!
//! [`Refusal`] is a released, exhaustive enum, so it can't get a variant for these errors. Its only open-ended case is
//! [`Malformed::Unknown`], so each error travels there under a reserved label. No other module knows the labels.

use super::acl::{MAX_PREFIXES, MAX_SETTINGS_SIZE};
use super::users::{MAX_GROUPS, MAX_NAME_LENGTH, MAX_USERS};
use crate::codec::Malformed;
use crate::reply::{Refusal, Reply};

/// The reason why access control rejected a request. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    /// Authentication is on, and the client hasn't logged in.
    #[error("access denied: log in with a user name and a password")]
    NotLoggedIn,
    /// Since the password was checked, it has changed, or the user was disabled or deleted.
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
    /// There is no room for another user.
    #[error("a store is limited to {MAX_USERS} users")]
    TooManyUsers,
    /// The change would leave nobody who can manage users.
    #[error("at least one enabled user must remain in $admins while authentication is on")]
    LastAdmin,
    /// `$settings` was written while authentication was being enabled.
    #[error("$settings was changed concurrently; try again")]
    SettingsChanged,
}

/// Each error and its label. Snapshots store an index into this table, so only append to it.
const LABELS: [(AccessError, &str); 10] = [
    (AccessError::NotLoggedIn, "caller (not logged in)"),
    (AccessError::LoginRevoked, "caller (login revoked)"),
    (AccessError::Denied, "permission"),
    (AccessError::InvalidAcl, "ACL format"),
    (AccessError::InvalidUser, "user format"),
    (AccessError::UserNotFound, "user"),
    (AccessError::UserExists, "user (name taken)"),
    (AccessError::TooManyUsers, "user (limit reached)"),
    (AccessError::LastAdmin, "successor for the last admin"),
    (AccessError::SettingsChanged, "revision of $settings"),
];

impl AccessError {
    /// Returns the error in a reply, if access control has rejected the command.
    pub fn from_reply(reply: &Reply) -> Option<AccessError> {
        let code = AccessError::code_in(reply)?;
        AccessError::from_code(code)
    }

    /// Returns the number under which the error in a reply is stored.
    pub(crate) fn code_in(reply: &Reply) -> Option<u8> {
        let Reply::Refused(Refusal::Malformed(Malformed::Unknown(label))) = reply else { return None };
        let index = LABELS.iter().position(|(_, known)| known == label)?;
        u8::try_from(index).ok()
    }

    pub(crate) fn from_code(code: u8) -> Option<AccessError> {
        LABELS.get(usize::from(code)).map(|(error, _)| *error)
    }

    pub(crate) fn into_refusal(self) -> Refusal {
        let (_, label) = LABELS.iter().find(|(error, _)| *error == self).expect("every error has a label");
        Refusal::Malformed(Malformed::Unknown(label))
    }
}
