//! Tests the event store's state machine directly, without a server or network.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod access;
mod bugs;
mod delete_guard;
mod deletions;
mod formats;
mod gaps;
mod groups;
mod links;
mod multi_appends;
mod reads;
mod scavenge;
mod store;
mod testing;
