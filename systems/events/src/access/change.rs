//! The commands that manage users and switch authentication on or off. In the log, they are JSON.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use raft::Wall;
use serde::{Deserialize, Serialize};

use super::acl::DefaultAcls;
use super::users::{ADMINS, MAX_GROUPS, MAX_NAME_LENGTH, MAX_USERS};
use super::{AccessControl, AccessError, Caller, LEVEL, RESETS_LEVEL, Role, StoredSettings, User};
use crate::codec::{Malformed, get_long, put_long};
use crate::command::Command;
use crate::reply::Reply;
use crate::store::Store;
use crate::view::View;

/// The user that [`Change::SetUpAdmin`] creates.
const FIRST_ADMIN: &str = "admin";

/// A command that changes a user account, or turns authentication on or off. The server hashes passwords
/// before it builds a change.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Change {
    /// Adds a user.
    CreateUser {
        /// The login name.
        name: String,
        /// The display name.
        full_name: String,
        /// The user's groups.
        groups: Vec<String>,
        /// The hash of the password.
        password_hash: String,
    },
    /// Replaces a user's full name and groups.
    UpdateUser {
        /// The login name.
        name: String,
        /// The new full name.
        full_name: String,
        /// The new groups.
        groups: Vec<String>,
    },
    /// Removes a user.
    DeleteUser {
        /// The login name.
        name: String,
    },
    /// Disables or enables a user.
    SetDisabled {
        /// The login name.
        name: String,
        /// True to prevent logins.
        is_disabled: bool,
    },
    /// Replaces a user's password, and invalidates the callers that used the old password.
    SetPassword {
        /// The login name.
        name: String,
        /// The hash of the new password.
        password_hash: String,
    },
    /// Switches authentication on. The caller must be an admin, which proves that someone can still log in
    /// afterwards.
    Enable(StoredSettings),
    /// Switches authentication off, and keeps the users.
    Disable,
    /// Makes `admin` an enabled member of `$admins` with this password, and switches authentication on. Only
    /// the server itself may do this.
    SetUpAdmin {
        /// The hash of the password.
        password_hash: String,
        /// The default ACLs to install if authentication is currently off.
        settings: StoredSettings,
        /// If false, the change has no effect while authentication is on.
        is_reset: bool,
    },
    /// Adds a password to [`AccessControl::resets`]. Only the server itself may do this.
    ///
    /// This is separate from [`Change::SetUpAdmin`] because it needs a higher feature level. An operator must
    /// be able to regain access even if a member can't be upgraded, because only an admin can remove that
    /// member.
    RecordReset {
        /// The hash of the password.
        password_hash: String,
    },
}

/// Omits the fields, because they can hold password hashes.
impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").finish_non_exhaustive()
    }
}

impl Change {
    /// Encodes the change for the log.
    ///
    /// # Errors
    /// A name is invalid, or there are too many groups.
    pub fn encode(&self) -> Result<Bytes, AccessError> {
        self.check()?;
        Ok(Command::Access(Box::new(self.clone())).encode(None))
    }

    /// Encodes the change as the body of a [`Command`].
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let json = serde_json::to_vec(self).expect("changes consist of strings and numbers");
        put_long(&json, out);
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<Change, Malformed> {
        serde_json::from_slice(&get_long(from)?).map_err(|_| Malformed::Unknown("change of a user"))
    }

    /// The feature level that a node needs to apply the change.
    pub(crate) fn level(&self) -> u32 {
        if matches!(self, Change::RecordReset { .. }) { RESETS_LEVEL } else { LEVEL }
    }

    fn check(&self) -> Result<(), AccessError> {
        let is_valid = match self {
            Change::CreateUser { name, full_name, groups, .. }
            | Change::UpdateUser { name, full_name, groups } => {
                is_login_name(name)
                    && (full_name.is_empty() || is_name(full_name))
                    && groups.len() <= MAX_GROUPS
                    && groups.iter().all(|group| is_name(group))
            }
            Change::DeleteUser { name }
            | Change::SetDisabled { name, .. }
            | Change::SetPassword { name, .. } => is_login_name(name),
            Change::Enable(_) | Change::Disable | Change::SetUpAdmin { .. } | Change::RecordReset { .. } => {
                true
            }
        };
        if is_valid { Ok(()) } else { Err(AccessError::InvalidUser) }
    }

    pub(super) fn authorize(&self, access: &AccessControl, caller: &Caller) -> Result<(), AccessError> {
        let is_allowed = match (self, caller) {
            (Change::SetUpAdmin { .. } | Change::RecordReset { .. }, _) => *caller == Caller::System,
            (Change::Enable(_), _) => access.logged_in_user(caller)?.is_admin(),
            (Change::SetPassword { name, .. }, Caller::User { name: own, .. }) if name == own => {
                return access.require(caller, Role::User);
            }
            _ => return access.require(caller, Role::Admin),
        };
        if is_allowed { Ok(()) } else { Err(AccessError::Denied) }
    }
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_LENGTH).contains(&name.len()) && !name.chars().any(char::is_control)
}

/// True if `name` is a valid login name. It can't start with `$`, because ACLs could confuse it with a role
/// such as `$admins`. It can't contain `:`, which is the separator in HTTP Basic credentials.
fn is_login_name(name: &str) -> bool {
    is_name(name) && !name.starts_with('$') && !name.contains(':')
}

impl Store {
    /// Applies a change that has been authorized.
    pub(crate) fn change_access(&mut self, now: Wall, change: Change) -> Result<Reply, AccessError> {
        // Work on a copy, so that a rejected change leaves no trace.
        let mut access = AccessControl::clone(&self.view.access);
        access.apply(&self.view, now, change)?;
        if access.is_enabled && access.any_admin().is_none() {
            return Err(AccessError::LastAdmin);
        }
        self.view.access = Arc::new(access);
        Ok(Reply::Done { revisions: Vec::new(), position: self.view.position() })
    }
}

impl AccessControl {
    fn apply(&mut self, view: &View, now: Wall, change: Change) -> Result<(), AccessError> {
        match change {
            Change::CreateUser { name, full_name, groups, password_hash } => {
                if self.users.contains_key(&name) {
                    return Err(AccessError::UserExists);
                }
                if self.users.len() >= MAX_USERS {
                    return Err(AccessError::TooManyUsers);
                }
                self.insert_user(name, full_name, groups, password_hash, now);
            }
            Change::UpdateUser { name, full_name, groups } => {
                let user = self.edit_user(&name, now)?;
                user.full_name = full_name;
                user.groups = groups;
            }
            Change::DeleteUser { name } => {
                self.users.remove(&name).ok_or(AccessError::UserNotFound)?;
            }
            Change::SetDisabled { name, is_disabled } => {
                self.edit_user(&name, now)?.is_disabled = is_disabled;
            }
            Change::SetPassword { name, password_hash } => {
                let version = self.next_password_version();
                let user = self.edit_user(&name, now)?;
                user.password_hash = password_hash;
                user.password_version = version;
            }
            Change::Enable(settings) => self.enable(view, settings)?,
            Change::Disable => {
                self.is_enabled = false;
                self.defaults = DefaultAcls::default();
            }
            Change::SetUpAdmin { is_reset: false, .. } if self.is_enabled => {}
            Change::SetUpAdmin { password_hash, settings, .. } => {
                // Don't check `MAX_USERS`, because it must always be possible to recover admin access.
                let groups = vec![ADMINS.to_owned()];
                self.insert_user(FIRST_ADMIN.to_owned(), String::new(), groups, password_hash, now);
                self.enable(view, settings)?;
            }
            Change::RecordReset { password_hash } => self.resets.push(password_hash),
        }
        Ok(())
    }

    fn enable(&mut self, view: &View, settings: StoredSettings) -> Result<(), AccessError> {
        if self.is_enabled {
            return Ok(());
        }
        if !settings.is_current(view) {
            return Err(AccessError::SettingsChanged);
        }
        self.is_enabled = true;
        self.defaults = settings.defaults.unwrap_or_default();
        Ok(())
    }

    fn insert_user(
        &mut self,
        name: String,
        full_name: String,
        groups: Vec<String>,
        password_hash: String,
        now: Wall,
    ) {
        let password_version = self.next_password_version();
        let user = User {
            name: name.clone(),
            full_name,
            groups,
            password_hash,
            is_disabled: false,
            password_version,
            updated: now.0,
        };
        self.users.insert(name, user);
    }

    fn edit_user(&mut self, name: &str, now: Wall) -> Result<&mut User, AccessError> {
        let user = self.users.get_mut(name).ok_or(AccessError::UserNotFound)?;
        user.updated = now.0;
        Ok(user)
    }

    fn next_password_version(&mut self) -> u64 {
        self.last_password_version += 1;
        self.last_password_version
    }
}
