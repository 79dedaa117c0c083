//! Integration tests that run benchmarks against real processes of a small test server.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod bench;
#[path = "../../../runner/tests/runner/forgetful.rs"]
mod forgetful;

/// The name under which this package builds the test server.
const EXAMPLE: &str = "forgetful-contender";
