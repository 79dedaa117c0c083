//! Tests of the program: processes, ports, signals, exit codes, and etcd's API, called through our own client
//! stubs.

mod api;
mod auth;
mod cluster;
mod descriptors;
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
