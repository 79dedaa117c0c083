//! Tests of the program `harness`, started as a user starts it.
#![expect(clippy::unwrap_used, reason = "a test may stop where it stands")]

mod commands;
mod crash;
mod runs;
mod tls;
mod transcripts;
