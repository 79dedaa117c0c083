//! The built-in clients, one for each protocol, and our own three servers as systems.
//!
//! Each implements the [interfaces](crate::cluster::interface) of the cluster. A run reaches them only
//! through the [registry](crate::registry).

mod bundled;
pub mod command;
pub(crate) mod etcd;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod kurrent;
pub(crate) mod redis;
pub(crate) mod sql;
