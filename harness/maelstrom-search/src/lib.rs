//! Runs Maelstrom's node programs in virtual time, and minimizes a failed run. Flags and reports are in `maelstrom`.
//!
//! `maelstrom-core` is a function of a seed and of what the nodes write. `virtual-time` makes what a node writes a
//! function of a seed and of what it reads. `place` joins the two, so that a whole [`Run`] follows from its [`Case`].
//! That lets [`shrink`] find out which of a case's ops and faults a failure needs.
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod case;
mod place;
mod shrink;

pub use case::{Case, Run, Subject};
pub use shrink::{Shrunk, shrink, shrink_finding};
pub use virtual_time::{Program, check_machine};
