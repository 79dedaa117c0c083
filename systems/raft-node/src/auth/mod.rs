//! Authentication: finds out who sent a request, and rejects callers who may not use its method.
//!
//! There are two checks. The [`gate`] comes first, and applies the method's [rule](rules) to this node's copy
//! of the users and roles. It keeps anonymous requests out of the log, and protects the methods that don't
//! access keys. Key permissions are checked later by the state machine ([`kv::auth`]), because this node's
//! copy may be outdated.
//!
//! [`credentials`] reads the caller from a request, [`authenticator`] holds this node's copy of the users,
//! and [`upkeep`] runs the background tasks. The `Auth` service itself is in `services`.

mod authenticator;
mod credentials;
mod flags;
mod gate;
mod rules;
mod upkeep;

pub(crate) use authenticator::{Authenticator, auth_error, credentials_error};
pub(crate) use credentials::{Client, ViaGateway, caller, new_token};
pub(crate) use flags::{AuthFlags, AuthSettings};
pub(crate) use gate::Gate;
pub(crate) use upkeep::spawn_tasks;

/// The size limit for a request to the `Auth` service. It is low because unauthenticated clients can queue
/// hundreds of logins, which stay in memory until their passwords are hashed. The largest valid request is
/// under 3 KiB.
pub(crate) const MAX_MESSAGE: usize = 16 << 10;
