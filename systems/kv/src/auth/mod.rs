//! etcd's users, roles and key-range permissions, as part of the replicated state.
//!
//! A permission check must give the same result on every replica, and must respect every revocation that was
//! acknowledged before the request started. So the node that receives a write doesn't decide whether it is
//! allowed. It records the [`Caller`] in the log entry, and each replica checks the caller when it applies
//! that entry. A read is checked against the same state that it reads from.
//!
//! [`AuthStore`] is the state machine. It consists of a [`Store`](crate::Store) and the [`Access`] rules.
//! Until the first [`Change`] is applied, its log entries and snapshots are exactly those of a plain store.
//!
//! This module never sees a password or a token, only their hashes. The server verifies passwords and
//! generates tokens, because that is slow and needs randomness.

mod access;
mod authorize;
mod codec;
mod machine;
mod ranges;
mod request;
pub(crate) mod snapshot;
mod tokens;

pub use access::{Access, ROOT};
pub use codec::{encode_change, encode_command};
pub use machine::{AuthReply, AuthStore};
pub use request::{AuthError, Caller, Change, Mode, Permission};
pub use tokens::{TICKS_PER_TTL, TokenDigest};
