//! Input and output helpers for individual `harness` subcommands. The helpers that all test engines share are
//! in the `frontend` crate.
//!
//! - [`source`] opens a history from a file, a run directory or standard input.
//! - [`live`] shows the progress of a run with real processes.
//! - [`memory`] measures the memory and CPU time of a task.
//! - `simulated` formats the results of simulator runs as text.
#![forbid(unsafe_code)]

pub mod live;
pub mod memory;
#[cfg(feature = "simulated")]
pub mod simulated;
pub mod source;
