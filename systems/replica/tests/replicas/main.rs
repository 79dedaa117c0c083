//! Tests with three replicas in one process. They check that the responses to clients match what happened,
//! especially across crashes, leader changes and duplicated messages.
//!
//! [`cluster`] provides the replicas, disks and network, and [`journal`] provides the state machine. Most
//! tests are scenarios, grouped by topic. [`random`] and [`bugs`] execute random runs, using the clients and
//! checks in [`clients`].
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
