//! Decides whether a caller may read a stream, see an event or execute a command.
//!
//! `$all`, categories and links contain events from other streams. Permission to read such a source isn't
//! enough to see those events: the caller also needs permission to read each event's own stream. Otherwise,
//! anyone who can write to one stream could read every stream by appending links.

use std::sync::Arc;

use bytes::Bytes;

use super::acl::{DefaultAcls, Operation, SETTINGS};
use super::{AccessControl, AccessError, Caller, Role, User};
use crate::append::Append;
use crate::command::Command;
use crate::cursor::Source;
use crate::event::{Event, NewEvent};
use crate::links::deletions::deleted_stream;
use crate::links::{Item, Target};
use crate::metadata::{Rules, StreamAcl, described};
use crate::multi_append::MultiAppend;
use crate::view::View;

impl View {
    /// Returns the users and default ACLs. Every change replaces a shared `Arc`, so holders of a clone can
    /// detect changes with `Arc::ptr_eq`.
    pub fn access(&self) -> &Arc<AccessControl> {
        &self.access
    }

    /// Checks that a caller may read a source.
    ///
    /// # Errors
    /// The caller isn't logged in, or no ACL allows the read.
    pub fn authorize_read(&self, caller: &Caller, source: &Source) -> Result<(), AccessError> {
        let stream = match source {
            Source::All => &b"$all"[..],
            Source::Stream(name) => name,
        };
        self.authorize_stream(caller, Operation::Read, stream)
    }

    /// True if a caller may see an event that it has found in `$all`, in a category or behind a link.
    pub(crate) fn may_see(&self, caller: &Caller, event: &Event) -> bool {
        self.authorize_stream(caller, Operation::Read, &event.stream).is_ok()
    }

    /// True if a caller may see the link to `event` in a computed stream such as `$ce-order`. For a soft
    /// delete, this needs read access to the deleted stream, not to the metadata stream that holds the event.
    pub(crate) fn may_see_link_to(&self, caller: &Caller, event: &Event) -> bool {
        if !self.access.is_enabled {
            return true;
        }
        let stream = deleted_stream(&event.stream, &event.sent).unwrap_or(&event.stream);
        self.authorize_stream(caller, Operation::Read, stream).is_ok()
    }

    /// Removes a link's target if the caller may not see it. The link then looks like a link to a deleted
    /// event.
    pub(crate) fn hide_forbidden_target(&self, caller: &Caller, item: &mut Item) {
        if matches!(&item.target, Target::Found(target) if !self.may_see(caller, target)) {
            item.target = Target::Gone;
        }
    }

    /// Checks that a caller may execute a command. This runs before any other check, so that a rejection
    /// reveals nothing about a stream.
    pub(crate) fn authorize_command(&self, caller: &Caller, command: &Command) -> Result<(), AccessError> {
        match command {
            Command::Access(change) => change.authorize(&self.access, caller),
            // Enabling these features needs no permission. Nodes propose them automatically before a
            // deletion, and they neither reveal nor change an event.
            Command::EnableDeletionLinks | Command::EnableDeleteGuard => Ok(()),
            _ if !self.access.is_enabled => Ok(()),
            Command::Append(append) => self.authorize_append(caller, append),
            Command::Delete(delete) => self.authorize_stream(caller, Operation::Delete, &delete.stream),
            Command::MultiAppend(append) => self.authorize_multi_append(caller, append),
            Command::Group(_) => self.access.require(caller, Role::Ops),
        }
    }

    fn authorize_append(&self, caller: &Caller, append: &Append) -> Result<(), AccessError> {
        self.access.require(caller, Role::User)?;
        for write in &append.writes {
            self.authorize_stream(caller, Operation::Write, &write.stream)?;
            for event in &write.events {
                check_acl_format(&write.stream, event)?;
            }
        }
        for (stream, _) in &append.checks {
            // Checking a stream's expected state needs read permission, unless the append writes to that
            // stream. The metadata of a written stream is exempt too, because the server adds that check
            // itself when a client expects the stream to exist.
            let subject = described(stream).unwrap_or(stream);
            if !append.writes.iter().any(|write| write.stream == subject) {
                self.authorize_stream(caller, Operation::Read, stream)?;
            }
        }
        Ok(())
    }

    fn authorize_multi_append(&self, caller: &Caller, append: &MultiAppend) -> Result<(), AccessError> {
        self.access.require(caller, Role::User)?;
        let mut written: Vec<Bytes> = append.streams();
        written.sort_unstable();
        for stream in &written {
            self.authorize_stream(caller, Operation::Write, stream)?;
        }
        // A failed condition reveals the stream's revision, so a condition on any other stream counts as a
        // read.
        for (stream, _) in &append.conditions {
            if written.binary_search(stream).is_err() {
                self.authorize_stream(caller, Operation::Read, stream)?;
            }
        }
        append.events.iter().try_for_each(|(stream, event)| check_acl_format(stream, event))
    }

    fn authorize_stream(
        &self,
        caller: &Caller,
        operation: Operation,
        stream: &[u8],
    ) -> Result<(), AccessError> {
        let Some(user) = self.access.restricted_user(caller)? else { return Ok(()) };
        let is_allowed = match (described(stream), operation) {
            (None, _) => self.acls_allow(user, operation, stream),
            (Some(subject), Operation::Read) => self.acls_allow(user, Operation::ReadMetadata, subject),
            (Some(subject), Operation::Write) => self.acls_allow(user, Operation::WriteMetadata, subject),
            // Deleting a metadata stream would remove an ACL, possibly for good, so only admins may do that.
            (Some(_), _) => false,
        };
        if is_allowed { Ok(()) } else { Err(AccessError::Denied) }
    }

    fn acls_allow(&self, user: &User, operation: Operation, stream: &[u8]) -> bool {
        let own = match self.rules(stream).map(|rules| &rules.acl) {
            None | Some(StreamAcl::Missing) => None,
            Some(StreamAcl::Valid(acl)) => acl.roles(operation),
            // An invalid ACL can be stored while authentication is off. Deny access, because its author
            // intended some restriction.
            Some(StreamAcl::Invalid) => return false,
        };
        let roles = own.or_else(|| self.access.defaults.roles(operation, stream));
        roles.is_some_and(|roles| roles.include(user))
    }
}

/// Rejects an event that would replace an ACL with an invalid one.
fn check_acl_format(stream: &[u8], event: &NewEvent) -> Result<(), AccessError> {
    let is_invalid = if stream == SETTINGS {
        DefaultAcls::parse(&event.data).is_none()
    } else {
        described(stream).is_some() && Rules::from_metadata(&event.data).acl == StreamAcl::Invalid
    };
    if is_invalid { Err(AccessError::InvalidAcl) } else { Ok(()) }
}
