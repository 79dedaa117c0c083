//! The replicated authentication state (users, roles and tokens), and the code that applies changes to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use raft::chunks::Map;

use super::ranges::KeyRanges;
use super::request::{AuthError, Caller, Change, Mode, Permission};
use super::tokens::{TokenDigest, Tokens};
use crate::command::Keys;

/// The name of the first admin, and of the role that makes a user an admin.
pub const ROOT: &str = "root";

// Keep these limits in sync with the messages of `AuthError::TooLong` and `AuthError::TooMany`.
const MAX_NAME_BYTES: usize = 256;
const MAX_KEY_BYTES: usize = 1024;
const MAX_USERS: usize = 10_000;
const MAX_ROLES: usize = 10_000;
const MAX_ROLES_PER_USER: usize = 128;
const MAX_PERMISSIONS_PER_ROLE: usize = 512;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct User {
    pub(super) name: Arc<str>,
    pub(super) password_hash: Option<String>,
    pub(super) roles: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Role {
    /// The permissions as they were granted, sorted by their first key.
    pub(super) permissions: Vec<Permission>,
    pub(super) readable: KeyRanges,
    pub(super) writable: KeyRanges,
}

impl Role {
    pub(super) fn new(mut permissions: Vec<Permission>) -> Role {
        permissions.sort_by(|a, b| a.keys.first().cmp(b.keys.first()));
        let merge_all_except = |excluded: Mode| {
            let included = permissions.iter().filter(|permission| permission.mode != excluded);
            KeyRanges::merge(included.map(|permission| &permission.keys))
        };
        let readable = merge_all_except(Mode::Write);
        let writable = merge_all_except(Mode::Read);
        Role { permissions, readable, writable }
    }
}

/// The users, roles and tokens of a cluster. Clones share their data, so cloning is cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Access {
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
    pub(super) version: u64,
    pub(super) users: Map<Arc<User>>,
    pub(super) roles: Map<Arc<Role>>,
    pub(super) tokens: Tokens,
}

impl Access {
    /// True if authentication is on.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the auth revision, which increases when users or roles change, or when authentication is
    /// turned on or off. Changes to tokens don't affect it.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the number of calls to [`apply`](Access::apply), including those that rejected their change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The names of all users, in order.
    pub fn user_names(&self) -> Vec<String> {
        self.users.iter().map(|(_, user)| user.name.to_string()).collect()
    }

    /// The names of all roles, in order.
    pub fn role_names(&self) -> Vec<String> {
        self.roles.iter().map(|(name, _)| String::from_utf8_lossy(name).into_owned()).collect()
    }

    /// The password hash of a user, if the user exists and has a password.
    pub fn password_hash(&self, user: &str) -> Option<&str> {
        self.users.get(user.as_bytes())?.password_hash.as_deref()
    }

    /// Returns the current tick of the logical clock that expires tokens, or `None` if there are no tokens.
    pub fn token_tick(&self) -> Option<u64> {
        (!self.tokens.by_digest.is_empty()).then_some(self.tokens.tick)
    }

    /// True if this token is valid, and hasn't been renewed in the current tick.
    pub fn needs_renewal(&self, digest: &TokenDigest) -> bool {
        self.tokens.by_digest.get(digest).is_some_and(|token| token.renewed < self.tokens.tick)
    }

    /// Applies a change if the caller is an admin. A rejected change affects only the
    /// [version](Access::version).
    pub fn apply(&mut self, caller: &Caller, change: &Change) -> Result<(), AuthError> {
        self.version += 1;
        self.require_admin(caller)?;
        match change {
            Change::Enable => self.enable(),
            Change::Disable => {
                self.revision += u64::from(self.is_enabled);
                self.is_enabled = false;
                self.tokens.by_digest = Map::default();
                Ok(())
            }
            Change::AddUser(name, hash) => self.add_user(name, hash.clone()),
            Change::DeleteUser(name) => self.delete_user(name),
            Change::SetPassword(name, hash) => self.set_password(caller, name, hash),
            Change::GrantRole(user, role) => self.grant_role(user, role),
            Change::RevokeRole(user, role) => self.revoke_role(user, role),
            Change::AddRole(name) => self.add_role(name),
            Change::DeleteRole(name) => self.delete_role(name),
            Change::GrantPermission(role, permission) => self.grant_permission(role, permission),
            Change::RevokePermission(role, keys) => self.revoke_permission(role, keys),
            Change::Login(name, hash, digest) => self.log_in(name, hash, digest),
            Change::RenewTokens(digests) => {
                for digest in digests {
                    self.tokens.renew(digest);
                }
                Ok(())
            }
            Change::EndTick(tick) => {
                self.tokens.end_tick(*tick);
                Ok(())
            }
        }
    }

    pub(super) fn user(&self, name: &str) -> Result<&User, AuthError> {
        self.users.get(name.as_bytes()).map(Arc::as_ref).ok_or(AuthError::UserNotFound)
    }

    pub(super) fn role(&self, name: &str) -> Result<&Role, AuthError> {
        self.roles.get(name.as_bytes()).map(Arc::as_ref).ok_or(AuthError::RoleNotFound)
    }

    pub(super) fn save_user(&mut self, user: User) {
        self.users.insert(Bytes::copy_from_slice(user.name.as_bytes()), Arc::new(user));
        self.revision += 1;
    }

    pub(super) fn save_role(&mut self, name: &str, permissions: Vec<Permission>) {
        self.roles.insert(Bytes::copy_from_slice(name.as_bytes()), Arc::new(Role::new(permissions)));
        self.revision += 1;
    }

    fn enable(&mut self) -> Result<(), AuthError> {
        let root = self.user(ROOT).map_err(|_| AuthError::NoRootUser)?;
        if !root.roles.contains(ROOT) {
            return Err(AuthError::NoRootRole);
        }
        self.revision += u64::from(!self.is_enabled);
        self.is_enabled = true;
        Ok(())
    }

    fn add_user(&mut self, name: &str, password_hash: Option<String>) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        if self.user(name).is_ok() {
            return Err(AuthError::UserExists);
        }
        check_limits(name, self.users.len(), MAX_USERS)?;
        self.save_user(User { name: name.into(), password_hash, roles: BTreeSet::new() });
        Ok(())
    }

    fn delete_user(&mut self, name: &str) -> Result<(), AuthError> {
        if self.is_enabled && name == ROOT {
            return Err(AuthError::InvalidChange);
        }
        self.user(name)?;
        self.users.remove(name.as_bytes());
        self.revision += 1;
        // Remove the user's tokens, so that they don't become valid for a later user with the same name.
        self.tokens.remove_where(|token| *token.user == *name);
        Ok(())
    }

    fn set_password(&mut self, caller: &Caller, name: &str, hash: &str) -> Result<(), AuthError> {
        let mut user = self.user(name)?.clone();
        // A certificate-only user can't be given a password. The server itself is exempt, so that an operator
        // can reset a `root` user whose certificate is lost.
        if user.password_hash.is_none() && *caller != Caller::System {
            return Err(AuthError::NoPasswordUser);
        }
        user.password_hash = Some(hash.to_owned());
        self.save_user(user);
        self.tokens.remove_where(|token| *token.user == *name);
        Ok(())
    }

    fn grant_role(&mut self, name: &str, role: &str) -> Result<(), AuthError> {
        let mut user = self.user(name)?.clone();
        // As in etcd, the role `root` can be granted without being added first.
        if role != ROOT {
            self.role(role)?;
        }
        if user.roles.contains(role) {
            return Ok(());
        }
        check_limits(role, user.roles.len(), MAX_ROLES_PER_USER)?;
        user.roles.insert(role.to_owned());
        self.save_user(user);
        Ok(())
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<(), AuthError> {
        if self.is_enabled && name == ROOT && role == ROOT {
            return Err(AuthError::InvalidChange);
        }
        let mut user = self.user(name)?.clone();
        if !user.roles.remove(role) {
            return Err(AuthError::RoleNotGranted);
        }
        self.save_user(user);
        Ok(())
    }

    fn add_role(&mut self, name: &str) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::RoleEmpty);
        }
        if self.role(name).is_ok() {
            return Err(AuthError::RoleExists);
        }
        check_limits(name, self.roles.len(), MAX_ROLES)?;
        self.save_role(name, Vec::new());
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result<(), AuthError> {
        if self.is_enabled && name == ROOT {
            return Err(AuthError::InvalidChange);
        }
        self.role(name)?;
        self.roles.remove(name.as_bytes());
        self.revision += 1;

        // Revoke the role from its users, so that they don't get the permissions of a later role with the
        // same name.
        let holders = self.users.iter().filter(|(_, user)| user.roles.contains(name));
        let holders: Vec<User> = holders.map(|(_, user)| User::clone(user)).collect();
        for mut user in holders {
            user.roles.remove(name);
            self.save_user(user);
        }
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, permission: &Permission) -> Result<(), AuthError> {
        let keys = owned_keys(&permission.keys)?;
        let mut permissions = self.role(role)?.permissions.clone();
        permissions.retain(|earlier| earlier.keys != keys);
        check_limits(role, permissions.len(), MAX_PERMISSIONS_PER_ROLE)?;
        permissions.push(Permission::new(keys, permission.mode));
        self.save_role(role, permissions);
        Ok(())
    }

    fn revoke_permission(&mut self, role: &str, keys: &Keys) -> Result<(), AuthError> {
        let mut permissions = self.role(role)?.permissions.clone();
        let position = permissions.iter().position(|permission| permission.keys == *keys);
        permissions.remove(position.ok_or(AuthError::PermissionNotGranted)?);
        self.save_role(role, permissions);
        Ok(())
    }

    fn log_in(&mut self, name: &str, verified_hash: &str, digest: &TokenDigest) -> Result<(), AuthError> {
        if !self.is_enabled {
            return Err(AuthError::NotEnabled);
        }
        // Reject the login if the password changed while the server was verifying it.
        if self.password_hash(name) != Some(verified_hash) {
            return Err(AuthError::LoginFailed);
        }
        let name = Arc::clone(&self.user(name)?.name);
        self.tokens.issue(digest, name);
        Ok(())
    }
}

/// Checks that a name isn't too long, and that a table has room for another item.
fn check_limits(name: &str, count: usize, max_count: usize) -> Result<(), AuthError> {
    if name.len() > MAX_NAME_BYTES {
        return Err(AuthError::TooLong);
    }
    if count >= max_count {
        return Err(AuthError::TooMany);
    }
    Ok(())
}

/// Validates the keys of a permission, and copies them. A slice would keep the whole received message in
/// memory.
fn owned_keys(keys: &Keys) -> Result<Keys, AuthError> {
    if keys.first().is_empty() || keys.bounds().is_none() {
        return Err(AuthError::InvalidChange);
    }
    let copy = |key: &Bytes| {
        if key.len() > MAX_KEY_BYTES { Err(AuthError::TooLong) } else { Ok(Bytes::copy_from_slice(key)) }
    };
    Ok(match keys {
        Keys::One(key) => Keys::One(copy(key)?),
        Keys::Between(start, end) => Keys::Between(copy(start)?, copy(end)?),
        Keys::From(start) => Keys::From(copy(start)?),
    })
}
