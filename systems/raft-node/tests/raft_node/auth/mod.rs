//! Tests of authentication: users, roles and permissions.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod client;
mod differential;
mod etcdctl;
mod lifecycle;
mod methods;
mod permissions;
