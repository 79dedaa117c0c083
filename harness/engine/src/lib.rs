//! What all engines share. Real processes, the simulator, node programs and `crash` each have their own scheduler; what
//! follows a run exists only here. Flags and output are in the crate `frontend`.
//!
//! - A run has an [`Outcome`], with its [`Coverage`]. Unless it is valid, it also has one [`Finding`] or more.
//! - [`run_seeds`] runs many seeds, [`Totals`] adds up their outcomes, and the [`Rule`] turns these into one [`Verdict`].
//! - A [`Crash`] is named from the output and the exit status of a process.
//! - The [`Reducer`] makes a failed case smaller.
//! - A run keeps its files in a [`Folder`].
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod coverage;
mod crash;
mod finding;
mod folder;
mod reducer;
mod rule;
#[doc(hidden)]
pub mod run_log;
mod seeds;
mod totals;
mod verdict;
pub mod words;

pub use checker::Synopsis;

pub use crate::coverage::{Coverage, Fact};
pub use crate::crash::Crash;
pub use crate::finding::{Finding, Kind, Known, Outcome};
pub use crate::folder::{Folder, FolderError, stamp};
pub use crate::reducer::{Reducer, Reducible};
pub use crate::rule::{Doubt, ENOUGH_RUNS, Rule};
pub use crate::seeds::run_seeds;
pub use crate::totals::{Example, Group, Inconclusive, Note, Tally, Totals};
pub use crate::verdict::Verdict;
