//! Access control lists (ACLs), in the JSON format of `KurrentDB`.
//!
//! An ACL has up to five fields, each of which lists the roles that may perform one operation. For each
//! operation, the first of these ACLs that has the field decides:
//!
//! 1. `$acl` in the stream's metadata.
//! 2. The entries of `$streamPrefixAcls` in `$settings` that match the stream, from the longest prefix to the
//!    shortest.
//! 3. `$userStreamAcl` or `$systemStreamAcl` in `$settings`.
//!
//! If none has the field, only admins may perform the operation.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::User;
use crate::delete_guard;
use crate::event::Event;
use crate::expected::State;
use crate::file::{Archive, Damaged, Files};
use crate::metadata::{Rules, described};
use crate::view::View;

/// The stream whose last event has the default ACLs.
pub(crate) const SETTINGS: &[u8] = b"$settings";
/// The maximum number of entries in `$streamPrefixAcls`. A permission check may scan all of them.
pub(super) const MAX_PREFIXES: usize = 1000;
pub(super) const MAX_SETTINGS_SIZE: usize = 256 << 10;

/// An operation on a stream that an ACL can allow.
#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    Read,
    Write,
    Delete,
    ReadMetadata,
    WriteMetadata,
}

/// The roles that an ACL allows to perform one operation. In JSON, this is a string or an array of strings.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Roles {
    One(String),
    Many(Vec<String>),
}

impl Roles {
    pub(super) fn include(&self, user: &User) -> bool {
        match self {
            Roles::One(role) => user.matches(role),
            Roles::Many(roles) => roles.iter().any(|role| user.matches(role)),
        }
    }
}

/// The roles that may perform each operation. Unknown keys are errors, because a typo must not leave a stream
/// open.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Acl {
    #[serde(rename = "$r")]
    read: Option<Roles>,
    #[serde(rename = "$w")]
    write: Option<Roles>,
    #[serde(rename = "$d")]
    delete: Option<Roles>,
    #[serde(rename = "$mr")]
    read_metadata: Option<Roles>,
    #[serde(rename = "$mw")]
    write_metadata: Option<Roles>,
}

impl Acl {
    /// Parses the value of `$acl`. Returns `None` if it is invalid.
    pub(crate) fn parse(json: &str) -> Option<Acl> {
        let acl: Option<Acl> = serde_json::from_str(json).ok()?;
        Some(acl.unwrap_or_default())
    }

    pub(super) fn roles(&self, operation: Operation) -> Option<&Roles> {
        match operation {
            Operation::Read => self.read.as_ref(),
            Operation::Write => self.write.as_ref(),
            Operation::Delete => self.delete.as_ref(),
            Operation::ReadMetadata => self.read_metadata.as_ref(),
            Operation::WriteMetadata => self.write_metadata.as_ref(),
        }
    }
}

/// The ACLs in `$settings`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DefaultAcls {
    #[serde(rename = "$userStreamAcl")]
    user_streams: Option<Acl>,
    #[serde(rename = "$systemStreamAcl")]
    system_streams: Option<Acl>,
    #[serde(rename = "$streamPrefixAcls", default)]
    prefixes: BTreeMap<String, Acl>,
}

impl DefaultAcls {
    /// Parses the data of an event in `$settings`. Returns `None` if it is invalid.
    pub(super) fn parse(json: &[u8]) -> Option<DefaultAcls> {
        if json.len() > MAX_SETTINGS_SIZE {
            return None;
        }
        let defaults: DefaultAcls = serde_json::from_slice(json).ok()?;
        let is_valid = defaults.prefixes.len() <= MAX_PREFIXES && !defaults.prefixes.contains_key("");
        is_valid.then_some(defaults)
    }

    /// Returns the default roles for an operation on a stream. They apply if the stream's own ACL doesn't
    /// cover the operation.
    pub(super) fn roles(&self, operation: Operation, stream: &[u8]) -> Option<&Roles> {
        let is_system = is_system_stream(stream);
        // A prefix sorts before its extensions, so the reverse order finds the longest match first.
        for (prefix, acl) in self.prefixes.iter().rev() {
            let prefix = prefix.as_bytes();
            // Only a system prefix can match a system stream. For example, the prefix `e` must not grant
            // access to `emitted-` streams.
            let matches = stream.starts_with(prefix) && is_system_stream(prefix) == is_system;
            if matches && let Some(roles) = acl.roles(operation) {
                return Some(roles);
            }
        }
        let acl = if is_system { &self.system_streams } else { &self.user_streams };
        acl.as_ref()?.roles(operation)
    }
}

/// True if `$systemStreamAcl` applies to a stream. That includes the output of projections, which can contain
/// data from any stream.
fn is_system_stream(stream: &[u8]) -> bool {
    stream.starts_with(b"$") || stream.starts_with(b"emitted-")
}

/// The content of `$settings` at one revision, for the command that enables authentication.
///
/// The last event of `$settings` may be in an event file, which the state machine can't read. The server
/// therefore reads the event, and the command is rejected if the stream has changed since.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredSettings {
    revision: Option<u64>,
    /// `None` if the event is invalid.
    pub(super) defaults: Option<DefaultAcls>,
}

impl StoredSettings {
    /// Reads the last event of `$settings`.
    ///
    /// # Errors
    /// The event can't be read.
    pub fn read(view: &View, archive: &Archive<impl Files>) -> Result<StoredSettings, Damaged> {
        let Some(revision) = settings_revision(view) else {
            return Ok(StoredSettings { revision: None, defaults: Some(DefaultAcls::default()) });
        };
        let events = view.events_from(archive, SETTINGS, revision)?;
        let defaults = events.first().and_then(|event| DefaultAcls::parse(&event.sent.data));
        Ok(StoredSettings { revision: Some(revision), defaults })
    }

    /// False if the last event in `$settings` doesn't parse as default ACLs. It then grants no permissions.
    pub fn is_valid(&self) -> bool {
        self.defaults.is_some()
    }

    pub(super) fn is_current(&self, view: &View) -> bool {
        self.revision == settings_revision(view)
    }
}

/// Returns the revision of the last event in `$settings`, which holds the default ACLs. Returns `None` if the
/// stream is missing or deleted.
pub(crate) fn settings_revision(view: &View) -> Option<u64> {
    match view.state(SETTINGS) {
        // Treat `$settings` as missing if its last event was deleted. A metadata write makes a deleted stream
        // `Present` again, but doesn't restore its events.
        State::Present(revision)
            if delete_guard::is_enabled(view) && revision < view.hidden_by_delete(SETTINGS) =>
        {
            None
        }
        State::Present(revision) => Some(revision),
        _ => None,
    }
}

impl View {
    /// Updates the default ACLs if a new event replaces or deletes `$settings`.
    pub(crate) fn update_default_acls(&mut self, event: &Event) {
        if !self.access.is_enabled {
            return;
        }
        if event.stream == SETTINGS {
            // A tombstone has no data, so it removes the defaults.
            let defaults = DefaultAcls::parse(&event.sent.data).unwrap_or_default();
            Arc::make_mut(&mut self.access).defaults = defaults;
        } else if described(&event.stream) == Some(SETTINGS)
            && self.rules(SETTINGS).is_some_and(Rules::is_deleted)
        {
            Arc::make_mut(&mut self.access).defaults = DefaultAcls::default();
        }
    }
}
