//! What only some subcommands of `harness` share: reading a history by its flags, the progress of a real run, and the
//! words for a simulated one. What all engines share is in the crate `frontend`.
#![forbid(unsafe_code)]

pub mod live;
pub mod memory;
mod released;
#[cfg(feature = "simulated")]
pub mod simulated;
pub mod source;

#[doc(hidden)]
pub use frontend::{bugs, crash_model, exit, flags, overwrite, render, signals, threads};
#[doc(hidden)]
pub use released::build_server;
