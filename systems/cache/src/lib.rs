//! A Redis-compatible in-memory cache, as a deterministic library without I/O.
//!
//! This crate uses no clocks, sockets or threads. The caller passes the current Unix time in milliseconds to
//! the [`Store`] with every command. The same commands at the same times therefore produce the same results
//! in a server and in a test.
//!
//! * [`request`] parses client requests in RESP, the Redis protocol.
//! * [`command`] defines the commands, and rejects invalid requests with the same error messages as Redis.
//! * [`store`] executes commands, and [`reply`] encodes their results.
//! * [`mutation`] describes the changes that replicas apply, and [`events`] describes them for subscribers.
//! * [`slots`] maps keys to shards, and [`map`] maps shards to nodes.
//! * [`replication`] keeps a shard's copies in sync, and decides when replies can be sent.
//! * [`policy`] decides when to copy shards and when to replace primaries, and [`timers`] decides when the
//!   policy runs.
//! * [`tracking`] tells clients when their cached values are stale.
//! * [`watches`] detects when a watched key changes, so that the client's transaction can be aborted.
//! * [`placement`] assigns shards to nodes after nodes join or leave.
#![forbid(unsafe_code)]

pub mod command;
mod decode_error;
pub mod effect;
pub mod events;
mod float;
pub mod map;
pub mod mutation;
pub mod pattern;
pub mod placement;
pub mod policy;
pub mod replication;
pub mod reply;
pub mod request;
pub mod slots;
pub mod store;
pub mod timers;
pub mod tracking;
pub mod watches;

pub use command::Command;
pub use decode_error::DecodeError;
pub use hooks::bugs::cache::{self as bug, Bug};
pub use store::{Millis, Store};
