//! What systems and clients implement, so that the cluster and the course of a run need not know any of them.
//!
//! These interfaces are part of the cluster because their released signatures name it: a
//! [`System`](system::System) has a [`Protocol`](protocol::Protocol), which replaces the members of a
//! [`Cluster`](super::Cluster).

pub(crate) mod client_entry;
pub(crate) mod invariant;
pub(crate) mod pagination;
pub(crate) mod protocol;
pub(crate) mod system;
