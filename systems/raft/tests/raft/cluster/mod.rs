//! Random events for test clusters.
#![cfg(feature = "script")]
#![allow(unreachable_pub, clippy::unwrap_used, reason = "a test may panic")]

pub mod events;
