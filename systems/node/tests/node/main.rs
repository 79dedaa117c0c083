//! Tests of nodes in one process, with real sockets and real disks.

mod cluster;
#[path = "../fixtures/mod.rs"]
mod fixtures;
#[cfg(feature = "tls")]
mod peer_port;
mod upgrades;
