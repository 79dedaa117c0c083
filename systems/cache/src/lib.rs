//! An in-memory cache as a pure library: requests in, replies out.
//!
//! There is no clock, socket or thread here. The caller of a [`Store`] passes the time, in milliseconds since 1970,
//! with every command. So the same commands at the same times have the same results, in a server and in a test.
//!
//! * [`request`] reads client requests from the received bytes (RESP, the protocol of Redis);
//! * [`command`] has the table of all commands, and refuses invalid requests with the error texts of Redis;
//! * [`store`] executes commands, and [`reply`] encodes their results;
//! * [`slots`] says to which shard a key belongs, and [`map`] which nodes hold a shard;
//! * [`replication`] keeps the copies of a shard equal, and says which replies may be sent;
//! * [`policy`] decides when shards are copied and primaries replaced, and [`timers`] when it is asked;
//! * [`tracking`] tells clients which of the values that they keep are outdated, and [`watches`] which transactions must fail;
//! * [`placement`] computes which nodes should hold which shard after nodes join or leave.
#![forbid(unsafe_code)]

pub mod bug;
pub mod command;
pub mod effect;
pub mod map;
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

pub use bug::{Bug, Bugs};
pub use command::Command;
pub use request::Requests;
pub use store::{Millis, Store};
