//! Evaluates test results in the same way for all engines.
//!
//! An *engine* executes tests. There are engines for real processes, the simulator, Maelstrom node programs
//! and `harness crash`. Each engine schedules its own runs, but they all use this crate to evaluate the
//! results. A verdict therefore means the same thing everywhere. Flags and output are in the `frontend`
//! crate.
//!
//! - A [`RunRecord`] describes a run, including what was tested ([`Coverage`]) and each [`Finding`]. An
//!   [`Outcome`] is the subset that is added up across runs.
//! - [`run_seeds`] runs many seeds, [`Totals`] adds up their outcomes, and the [`Rule`] turns the totals into
//!   a [`Verdict`].
//! - [`Crash`] identifies a crash from the output and the exit status of a process.
//! - The [`Reducer`] makes a failing case smaller.
//! - [`Folder`] is the directory that holds the files of a run.
#![forbid(unsafe_code)]

mod coverage;
mod crash;
mod finding;
mod record;
mod reducer;
mod requests;
mod rule;
mod run_directory;
pub mod run_log;
mod seeds;
mod totals;
mod verdict;
pub mod words;

pub use checker::Synopsis;

pub use crate::coverage::{Coverage, Fact};
pub use crate::crash::Crash;
pub use crate::finding::{Finding, Kind, Known, Naming, Outcome};
pub use crate::record::{RecordError, RecordedFault, RecordedNode, RunRecord, SavedEngine, Targets};
pub use crate::reducer::{Reducer, Reducible};
pub use crate::requests::{RequestTable, RequestTotals};
pub use crate::rule::{Doubt, ENOUGH_RUNS, ENOUGH_RUNS_FOR_NAMED_KINDS, Rule};
pub use crate::run_directory::{Folder, FolderError, stamp};
pub use crate::seeds::run_seeds;
pub use crate::totals::{Example, Group, Inconclusive, Note, Tally, Totals};
pub use crate::verdict::Verdict;
