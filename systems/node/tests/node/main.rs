//! Tests of nodes in one process, with real sockets and real disks.

mod cluster;
#[cfg(feature = "tls")]
mod peer_port;
mod upgrades;
