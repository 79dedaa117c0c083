//! Integration tests that run workloads against real processes of a small test server.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod forgetful;
mod runs;

/// The name under which this package builds the test server.
const EXAMPLE: &str = "forgetful";
