//! Runs and benchmarks of a small server, as real processes.
#![expect(clippy::unwrap_used, reason = "in a test, what must not fail may panic")]

#[cfg(feature = "bench")]
mod bench;
mod forgetful;
mod runs;
