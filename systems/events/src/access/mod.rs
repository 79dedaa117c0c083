//! Users, and the rules that decide which streams they may read and change.
//!
//! A server checks a client's password, and turns it into a [`Caller`]. The password goes no further.
//! Permissions are checked later, against the same state that the request operates on:
//!
//! - A log entry records its caller, and is authorized when it is applied. A write that follows a revocation
//!   in the log therefore fails on every node, even if a lagging node accepted the request.
//! - A read is authorized against the [`View`](crate::View) that it reads. A linearizable read therefore sees
//!   every acknowledged revocation.
//!
//! Users are replicated state, but they aren't events, so password hashes never appear in `$all`. Entries
//! that record a caller or change users need feature level 3. A store that has neither keeps writing the
//! older formats.
//!
//! `users` has the accounts, and `change` has the commands that manage them. `acl` parses access control
//! lists (ACLs), and `authorize` applies them. [`AuthStore`] is the state machine that enforces them.

mod acl;
mod authorize;
mod change;
mod error;
mod machine;
mod users;

use bytes::{Buf as _, BufMut as _, Bytes};
use serde::{Deserialize, Serialize};

pub use self::acl::StoredSettings;
pub(crate) use self::acl::{Acl, SETTINGS, settings_revision};
pub use self::change::Change;
pub use self::error::AccessError;
pub use self::machine::AuthStore;
pub use self::users::{AccessControl, Role, User};
use crate::codec::{Malformed, get_short, put_short};
use crate::command::WITH_CALLER;

/// The feature level of log entries that record a caller or change users.
pub(crate) const LEVEL: u32 = 3;
/// The feature level of [`Change::RecordReset`].
pub(crate) const RESETS_LEVEL: u32 = 5;

const SYSTEM: u8 = 0;
const USER: u8 = 1;

/// The identity behind a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Caller {
    /// A client that hasn't logged in. It may access every stream while authentication is off, and none while
    /// it is on.
    #[default]
    Anonymous,
    /// The server itself, for example when it stores a group's checkpoint.
    System,
    /// A client whose password was correct. See [`User::caller`].
    User {
        /// The login name.
        name: String,
        /// Identifies the password that was checked. A new password invalidates the caller.
        password_version: u64,
    },
}

impl Caller {
    /// Records this caller in an encoded command. An anonymous command stays as it is, so older releases can
    /// read it.
    pub fn attach(&self, command: Bytes) -> Bytes {
        if *self == Caller::Anonymous {
            return command;
        }
        let mut out = Vec::with_capacity(64 + command.len());
        out.put_u8(WITH_CALLER);
        if let Caller::User { name, password_version } = self {
            out.put_u8(USER);
            put_short(name.as_bytes(), &mut out);
            out.put_u64_le(*password_version);
        } else {
            out.put_u8(SYSTEM);
        }
        out.put_slice(&command);
        out.into()
    }

    /// Removes the caller from the start of an encoded command.
    pub(crate) fn detach(command: &mut Bytes) -> Result<Caller, Malformed> {
        if command.first() != Some(&WITH_CALLER) {
            return Ok(Caller::Anonymous);
        }
        command.advance(1);
        match command.try_get_u8()? {
            SYSTEM => Ok(Caller::System),
            USER => {
                let name = get_short(command)?;
                let name = str::from_utf8(&name).map_err(|_| Malformed::Unknown("user name"))?.to_owned();
                Ok(Caller::User { name, password_version: command.try_get_u64_le()? })
            }
            _ => Err(Malformed::Unknown("kind of caller")),
        }
    }
}
