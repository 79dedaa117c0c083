//! The replicated user accounts, and the checks that depend only on a user's groups.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use raft::Wall;
use serde::{Deserialize, Serialize};

use super::acl::DefaultAcls;
use super::{AccessError, Caller};
use crate::codec::{Malformed, get_long, put_long};

/// The maximum number of users. Every change copies the user table, so this also bounds the cost of a change.
pub(super) const MAX_USERS: usize = 1000;
pub(super) const MAX_GROUPS: usize = 32;
pub(super) const MAX_NAME_LENGTH: usize = 128;

/// The group whose members may do everything.
pub(super) const ADMINS: &str = "$admins";
/// The group whose members may manage consumer groups.
const OPS: &str = "$ops";
/// In an ACL, this role matches every user who has logged in.
const EVERYONE: &str = "$all";

/// The privilege that an operation requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Any user who has logged in.
    User,
    /// A member of `$ops` or `$admins`.
    Ops,
    /// A member of `$admins`.
    Admin,
}

/// A user account.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    /// The login name.
    pub name: String,
    /// The display name. It may be empty.
    pub full_name: String,
    /// The groups, which ACLs can list as roles.
    pub groups: Vec<String>,
    /// The password hash. Only the server interprets it.
    pub password_hash: String,
    /// True if the user can't log in.
    pub is_disabled: bool,
    pub(super) password_version: u64,
    pub(super) updated: u64,
}

impl User {
    /// Returns the caller for a client that has presented this user's current password.
    pub fn caller(&self) -> Caller {
        Caller::User { name: self.name.clone(), password_version: self.password_version }
    }

    /// The time of the last change to this account.
    pub fn last_updated(&self) -> Wall {
        Wall(self.updated)
    }

    pub(super) fn is_admin(&self) -> bool {
        self.is_in(ADMINS)
    }

    fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }

    /// True if this role from an ACL matches the user. As in `KurrentDB`, a login name is a role too.
    pub(super) fn matches(&self, role: &str) -> bool {
        role == EVERYONE || role == self.name || self.is_in(role)
    }
}

/// Omits the password hash, which would allow an offline search for the password.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).field("groups", &self.groups).finish_non_exhaustive()
    }
}

/// The users and the default ACLs of a store, and whether they are enforced.
#[derive(Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessControl {
    pub(super) is_enabled: bool,
    pub(super) users: BTreeMap<String, User>,
    /// The most recently assigned password version. Versions are never reused, so an old login stays invalid
    /// even if its user is deleted and created again.
    pub(super) last_password_version: u64,
    /// The content of `$settings`. It is only kept up to date while authentication is on.
    pub(super) defaults: DefaultAcls,
    /// See [`AccessControl::resets`]. Releases below feature level 5 reject this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) resets: Vec<String>,
}

/// Omits `resets`, which has password hashes.
impl fmt::Debug for AccessControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessControl")
            .field("is_enabled", &self.is_enabled)
            .field("users", &self.users)
            .field("defaults", &self.defaults)
            .finish_non_exhaustive()
    }
}

impl AccessControl {
    /// True if authentication is on.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Looks up a user by login name.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// Iterates over all users, ordered by login name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values()
    }

    /// Returns an enabled member of `$admins`, if there is one.
    pub fn any_admin(&self) -> Option<&User> {
        self.users().find(|user| user.is_admin() && !user.is_disabled)
    }

    /// The hashes of the passwords to which a server has reset the user `admin`, oldest first. Servers use
    /// them to apply each reset only once.
    pub fn resets(&self) -> &[String] {
        &self.resets
    }

    /// Checks that a caller has a role. While authentication is off, every caller has every role.
    ///
    /// # Errors
    /// The caller isn't logged in, or lacks the role.
    pub fn require(&self, caller: &Caller, role: Role) -> Result<(), AccessError> {
        let Some(user) = self.restricted_user(caller)? else { return Ok(()) };
        let has_role = match role {
            Role::User => true,
            Role::Ops => user.is_in(OPS),
            Role::Admin => false,
        };
        if has_role { Ok(()) } else { Err(AccessError::Denied) }
    }

    /// Returns the user whose permissions limit this caller, or `None` if the caller may do everything.
    pub(super) fn restricted_user(&self, caller: &Caller) -> Result<Option<&User>, AccessError> {
        if !self.is_enabled || *caller == Caller::System {
            return Ok(None);
        }
        let user = self.logged_in_user(caller)?;
        Ok(if user.is_admin() { None } else { Some(user) })
    }

    /// Returns the caller's account, if the login is still valid.
    pub(super) fn logged_in_user(&self, caller: &Caller) -> Result<&User, AccessError> {
        let Caller::User { name, password_version } = caller else { return Err(AccessError::NotLoggedIn) };
        match self.users.get(name) {
            Some(user) if user.password_version == *password_version && !user.is_disabled => Ok(user),
            _ => Err(AccessError::LoginRevoked),
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_long(&serde_json::to_vec(self).expect("users consist of strings and numbers"), out);
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<AccessControl, Malformed> {
        serde_json::from_slice(&get_long(from)?).map_err(|_| Malformed::Unknown("field in its users"))
    }
}
