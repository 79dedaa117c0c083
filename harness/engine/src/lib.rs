//! The two loops that all test engines share.
//!
//! An *engine* executes tests. There are engines for real processes, the simulator, Maelstrom node programs
//! and `harness crash`. Each schedules its own runs, and evaluates them with the `report` crate.
//!
//! - [`run_seeds`] runs many seeds on several threads.
//! - The [`Reducer`] makes a failing case smaller.
#![forbid(unsafe_code)]

mod delta_debugging;
mod reducer;
mod seeds;

pub use crate::reducer::{Reducer, Reducible};
pub use crate::seeds::run_seeds;
