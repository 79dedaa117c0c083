//! Everything that the test engines report through: results, series of runs, rechecks and output.
//!
//! An *engine* executes tests. There are engines for real processes, the simulator, Maelstrom node programs
//! and `harness crash`. This crate doesn't depend on any of them.
//!
//! - A [`RunRecord`] describes a run, and a [`RunDirectory`] holds its files. The [`Rule`] turns the outcomes
//!   of many runs into a [`RunVerdict`].
//! - [`flags`] defines the flags that all engines share.
//! - [`series`] runs an engine on many seeds and summarizes the results. The seeds can be split across
//!   processes or machines.
//! - [`Output`] holds the output flags. [`formats`] writes report files for CI, and [`page`] renders
//!   HTML reports.
//! - [`recheck`] decides whether a failure saved by an earlier run has been fixed.
//! - [`past_runs`] finds the runs in an output directory.
//! - [`TerminalSummary`] is the summary that a command prints last.
//! - [`render`] prints other results, [`Board`] shows progress, and [`exit`] defines errors and exit codes.
#![forbid(unsafe_code)]

pub mod bugs;
pub mod crash_model;
pub mod exit;
pub mod flag_words;
pub mod flags;
pub mod memory;
mod output;
pub mod past_runs;
pub mod recheck;
pub mod references;
mod results;
mod run_directory;
pub mod run_log;
mod scratch;
pub mod series;
pub mod signals;
pub mod threads;
pub mod words;

pub use checker::Synopsis;

pub use crate::output::board::Board;
pub use crate::output::summary::TerminalSummary;
pub use crate::output::{Output, formats, overwrite, page, render};
pub use crate::results::coverage::{Coverage, Fact};
pub use crate::results::crash::Crash;
pub use crate::results::finding::{Finding, Kind, Known, Naming, RunOutcome, Severity, Source};
pub use crate::results::record::{
    Commands, InjectedFault, InterceptedRequest, RecordError, RecordedNode, RunRecord, SavedEngine, Targets,
};
pub use crate::results::requests::{RequestTable, RequestTotals};
pub use crate::results::rule::{Doubt, ENOUGH_RUNS_FOR_NAMED_KINDS, Rule};
pub use crate::results::totals::{Example, Group, Inconclusive, Tally, Totals};
pub use crate::results::verdict::RunVerdict;
pub use crate::run_directory::{DirectoryError, RunDirectory, stamp};
pub use crate::scratch::Scratch;
