//! Integration tests that run workloads and benchmarks against real processes of a small test server.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

#[cfg(feature = "bench")]
mod bench;
mod forgetful;
mod runs;
