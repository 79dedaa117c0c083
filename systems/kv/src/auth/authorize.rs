//! Decides whether a caller may make a request.
//!
//! A request is allowed only if the caller may access every key that it *could* touch. For example, reading
//! `[a, z)` needs permission for the whole range even if it contains no keys, and a transaction needs
//! permission for both branches. Otherwise, the decision would reveal data that the caller may not read.

use std::sync::Arc;

use bytes::Bytes;

use self::Operation::{Read, Write};
use super::access::{Access, ROOT, Role, User};
use super::ranges::{End, KeyRanges};
use super::request::{AuthError, Caller, Mode, Permission};
use crate::command::{Command, DeleteRange, Keys, LeaseId, Put, Query, Step, Txn};
use crate::lease::{LeaseCommand, Leases};

impl Access {
    /// Checks that the caller is a known user, and returns their name. Returns `None` for a caller who needs
    /// no name: the server itself, or anyone while authentication is off.
    pub fn require_user(&self, caller: &Caller) -> Result<Option<&Arc<str>>, AuthError> {
        Ok(self.identify(caller)?.map(|user| &user.name))
    }

    /// Checks that the caller has the role `root`.
    pub fn require_admin(&self, caller: &Caller) -> Result<(), AuthError> {
        self.check(caller, |_| false)
    }

    /// Checks that the caller may read these keys.
    pub fn authorize_read(&self, caller: &Caller, keys: &Keys) -> Result<(), AuthError> {
        self.check(caller, |rights| rights.covers(Read, keys))
    }

    /// Returns the roles of a user. Users who aren't admins can only ask about themselves.
    pub fn roles_of(&self, caller: &Caller, name: &str) -> Result<Vec<String>, AuthError> {
        self.check(caller, |rights| *rights.user.name == *name)?;
        Ok(self.user(name)?.roles.iter().cloned().collect())
    }

    /// Returns the permissions of a role. Users who aren't admins can only ask about their own roles.
    pub fn permissions_of(&self, caller: &Caller, name: &str) -> Result<Vec<Permission>, AuthError> {
        self.check(caller, |rights| rights.user.roles.contains(name))?;
        let role = self.role(name)?;
        if name == ROOT {
            return Ok(vec![Permission::new(Keys::From(Bytes::new()), Mode::ReadWrite)]);
        }
        Ok(role.permissions.clone())
    }

    pub(super) fn authorize_command(
        &self,
        caller: &Caller,
        command: &Command,
        leases: &Leases,
    ) -> Result<(), AuthError> {
        self.check(caller, |rights| match command {
            Command::Put(put) => rights.allows_put(put, leases),
            Command::DeleteRange(delete) => rights.allows_delete(delete),
            Command::Txn(txn) => rights.allows_txn(txn, leases),
            Command::Lease(LeaseCommand::Grant(..)) => true,
            // Renewing or revoking a lease decides when its keys are deleted, so both need write access to
            // all of those keys.
            Command::Lease(LeaseCommand::Renew(id) | LeaseCommand::Revoke(id)) => {
                rights.covers_lease(Write, *id, leases)
            }
            Command::Lease(LeaseCommand::Expire(..)) | Command::Compact(_) | Command::Alarm { .. } => false,
        })
    }

    pub(super) fn authorize_query(
        &self,
        caller: &Caller,
        query: &Query,
        leases: &Leases,
    ) -> Result<(), AuthError> {
        self.check(caller, |rights| match query {
            Query::Range(range) => rights.covers(Read, &range.keys),
            Query::Txn(txn) => rights.allows_txn(txn.txn(), leases),
            Query::Lease { id, with_keys: true } => rights.covers_lease(Read, *id, leases),
            Query::Leases => {
                leases.by_id.iter().all(|(_, lease)| rights.covers_lease(Read, lease.id, leases))
            }
            Query::Lease { with_keys: false, .. } | Query::Size | Query::Alarms => true,
            Query::Image => false,
        })
    }

    /// Returns the user behind a caller, or `None` if the caller isn't subject to checks.
    fn identify(&self, caller: &Caller) -> Result<Option<&User>, AuthError> {
        if !self.is_enabled {
            return Ok(None);
        }
        let name = match caller {
            Caller::System => return Ok(None),
            Caller::Anonymous => return Err(AuthError::UserEmpty),
            Caller::Token(digest) => &self.tokens.by_digest.get(digest).ok_or(AuthError::InvalidToken)?.user,
            Caller::User(name) => name,
        };
        self.user(name).map(Some).map_err(|_| AuthError::PermissionDenied)
    }

    /// Allows a request if the caller is an admin, or if their rights satisfy `rule`.
    fn check(&self, caller: &Caller, rule: impl FnOnce(Rights<'_>) -> bool) -> Result<(), AuthError> {
        let Some(user) = self.identify(caller)? else { return Ok(()) };
        if user.roles.contains(ROOT) || rule(Rights { access: self, user }) {
            return Ok(());
        }
        Err(AuthError::PermissionDenied)
    }
}

#[derive(Clone, Copy)]
enum Operation {
    Read,
    Write,
}

impl Operation {
    fn permitted_keys(self, role: &Role) -> &KeyRanges {
        match self {
            Read => &role.readable,
            Write => &role.writable,
        }
    }
}

/// The combined permissions of all roles of a user.
#[derive(Clone, Copy)]
struct Rights<'a> {
    access: &'a Access,
    user: &'a User,
}

impl<'a> Rights<'a> {
    fn allows_put(self, put: &Put, leases: &Leases) -> bool {
        if self.reach(Write, &put.key).is_none() {
            return false;
        }
        if put.previous && self.reach(Read, &put.key).is_none() {
            return false;
        }
        // Require write access to all keys of the lease. Otherwise, a user could attach a key to someone
        // else's lease, and the owner could no longer renew it without access to that key.
        match put.lease {
            None | Some(LeaseId::NONE) => true,
            Some(id) => self.covers_lease(Write, id, leases),
        }
    }

    fn allows_delete(self, delete: &DeleteRange) -> bool {
        self.covers(Write, &delete.keys) && (!delete.previous || self.covers(Read, &delete.keys))
    }

    fn allows_txn(self, txn: &Txn, leases: &Leases) -> bool {
        if !txn.conditions.iter().all(|condition| self.covers(Read, &condition.keys)) {
            return false;
        }
        txn.success.iter().chain(&txn.failure).all(|step| match step {
            Step::Range(range) => self.covers(Read, &range.keys),
            Step::Put(put) => self.allows_put(put, leases),
            Step::DeleteRange(delete) => self.allows_delete(delete),
            Step::Txn(nested) => self.allows_txn(nested, leases),
        })
    }

    /// True if the user can access all of these keys. Several roles may each cover a part of a range.
    fn covers(self, operation: Operation, keys: &Keys) -> bool {
        // Deny a reversed range. etcd's result for such a range is arbitrary, and we must never allow a
        // request that etcd denies.
        if matches!(keys, Keys::Between(start, end) if end < start) {
            return false;
        }

        let mut first_unchecked = keys.first();
        loop {
            let end = match self.reach(operation, first_unchecked) {
                None => return false,
                Some(End::Unbounded) => return true,
                Some(End::Before(end)) => end,
            };
            if !keys.contains(end) {
                return true;
            }
            first_unchecked = end;
        }
    }

    /// True if the user can access all keys of a lease. A lease may have many keys, so this skips from one
    /// permitted range to the next.
    fn covers_lease(self, operation: Operation, id: LeaseId, leases: &Leases) -> bool {
        let mut first_unchecked = &[][..];
        while let Some(key) = leases.first_key_from(id, first_unchecked) {
            match self.reach(operation, &key) {
                None => return false,
                Some(End::Unbounded) => return true,
                Some(End::Before(end)) => first_unchecked = end,
            }
        }
        true
    }

    /// Returns the furthest end of any permitted range that contains this key.
    fn reach(self, operation: Operation, key: &[u8]) -> Option<&'a End> {
        let roles = self.user.roles.iter().filter_map(|name| self.access.role(name).ok());
        roles.filter_map(|role| operation.permitted_keys(role).end_of_range_with(key)).max()
    }
}
