//! Tests with three replicas in one process. They compare what clients are told with what happened, above all
//! where the two could differ: crashes, changes of leader, repeated messages.
//!
//! [`cluster`] has the replicas with their disks and network, and [`journal`] their state machine. Most tests
//! are scenarios, in the module of their topic. [`random`] and [`bugs`] make random runs, with the clients
//! and checks of [`clients`].
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod attachments;
#[cfg(feature = "bugs")]
mod bugs;
mod calls;
mod changes;
mod clients;
mod cluster;
mod disks;
mod journal;
mod large_states;
mod random;
mod reclaim;
mod sessions;
mod snapshots;
