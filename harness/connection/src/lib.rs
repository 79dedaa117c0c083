//! Connects clients to nodes: logins, name lookup, TLS, and calls of gRPC.
//!
//! A built-in client gets a [`Login`], whose [`Transport`] opens its connections. For nodes that the harness has started,
//! that is plain TCP to an address on this machine. A [`Remote`] is a system that already runs: its transport also knows
//! the names of the hosts, their certificates, and the proxies that stand in front of them.
//!
//! Not here: reading URLs, which the crate `system-url` does, and the protocols of clients.
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod error;
mod grpc;
mod login;
mod remote;
#[cfg_attr(not(feature = "tls"), path = "without_tls.rs")]
mod tls;
mod transport;

pub use error::OpenError;
pub use grpc::Method;
pub use login::{Login, process_environment};
pub use remote::Remote;
pub use transport::{PROBE_TIMEOUT, Secured, Stream, Transport};
