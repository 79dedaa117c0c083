//! Integration tests of `cache-server`. Most run it as a real process.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

mod acl;
mod against_redis;
mod alone;
mod async_mode;
mod blocking;
mod client;
mod cluster;
mod cluster_collections;
#[path = "../../../node/tests/fixtures/mod.rs"]
mod fixtures;
mod idle;
mod large_data;
mod local_cluster;
mod map_versions;
mod operators;
mod peer_password;
mod protected_mode;
mod pubsub;
mod random_commands;
mod relay;
mod replicated_collections;
mod ring;
mod running;
mod script_limits;
mod sentinel;
mod shutdown;
mod store_commands;
mod transactions;
mod unsharded;
