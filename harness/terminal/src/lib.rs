//! What the subcommands of `harness` share, such as exit codes, output and checks of flags; what only one of them needs
//! is in its own crate or module.
#![forbid(unsafe_code)]

pub mod bugs;
pub mod crash_model;
pub mod exit;
pub mod flags;
pub mod memory;
mod output;
mod released;
pub mod signals;
#[cfg(feature = "simulated")]
pub mod simulated;
pub mod source;
pub mod threads;

pub use output::{build_server, live, overwrite, render};
