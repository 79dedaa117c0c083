//! Tests of nodes in one process, with real sockets and real disks.

mod cluster;
mod upgrades;
