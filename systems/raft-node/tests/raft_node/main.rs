//! Tests of the program: processes, ports, signals, exit codes, and etcd's API, called through our own client
//! stubs.

mod api;
mod auth;
mod cluster;
mod descriptors;
#[path = "../../../node/tests/fixtures/mod.rs"]
mod fixtures;
mod full_disk;
mod gateway;
mod leases;
mod lifecycle;
mod local_cluster;
mod membership;
mod output;
mod raw;
mod recovery;
mod service;
mod space;
mod watches;
