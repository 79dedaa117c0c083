//! The built-in clients for each protocol, and the code that launches the three bundled servers.
//!
//! They implement the traits in [`interface`](crate::cluster::interface). The rest of the runner finds them
//! through the [registry](crate::registry).

pub(crate) mod bundled;
pub(crate) mod command;
pub mod etcd;
pub mod grpc;
pub(crate) mod http;
pub mod kurrent;
pub mod redis;
pub(crate) mod sql;
