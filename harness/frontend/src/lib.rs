//! The command-line code that all engines share: common flags, running a series of seeds, and output.
//!
//! This crate doesn't depend on any particular engine. Verdicts, findings and the rule that combines them are in the
//! `engine` crate.
//!
//! - [`series`] runs an engine on many seeds, optionally split into parts, and summarizes the results.
//! - [`Output`] holds the output flags. [`formats`] writes report files for CI, and [`page`] provides the common
//!   layout of HTML reports.
//! - [`recheck`] decides whether a saved finding is fixed.
//! - [`past_runs`] finds the runs in an output directory.
//! - [`TerminalSummary`] is the summary that a command prints last.
//! - [`render`] prints other results, [`Board`] shows progress, and [`exit`] defines errors and exit codes.
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

pub mod bugs;
pub mod crash_model;
pub mod exit;
pub mod flags;
mod output;
pub mod past_runs;
pub mod recheck;
mod released;
mod scratch;
pub mod series;
pub mod signals;
pub mod threads;

pub use crate::output::board::Board;
pub use crate::output::summary::TerminalSummary;
pub use crate::output::{Output, formats, overwrite, page, render};
pub use crate::scratch::Scratch;
