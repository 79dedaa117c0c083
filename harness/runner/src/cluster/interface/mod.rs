//! The traits that systems and clients implement, so that the runner doesn't depend on any particular system.
//!
//! They live in the `cluster` module because their public signatures refer to it. A
//! [`System`](system::System) has a [`Protocol`](protocol::Protocol), which replaces the members of a
//! [`Cluster`](super::Cluster).

pub(crate) mod client_entry;
pub(crate) mod invariant;
pub(crate) mod pagination;
pub(crate) mod pending_op;
pub(crate) mod protocol;
pub(crate) mod protocol_spec;
pub(crate) mod system;
pub(crate) mod system_spec;
