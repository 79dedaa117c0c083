//! Runs and benchmarks of a small server, as real processes.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

#[cfg(feature = "bench")]
mod bench;
mod forgetful;
mod runs;
