//! Tests of the program `harness`, started as a user starts it.
//!
//! `cargo smoke` builds them without the `full` feature, which leaves only the `smoke` module.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

#[cfg(feature = "full")]
mod commands;
#[cfg(feature = "full")]
mod crash;
#[cfg(feature = "full")]
#[path = "../../../../systems/node/tests/fixtures/http.rs"]
mod http_client;
#[cfg(feature = "full")]
mod runs;
mod smoke;
#[cfg(feature = "full")]
mod tls;
#[cfg(feature = "full")]
mod transcripts;
