//! Command-line code shared by all test engines. It defines the common flags, runs a series of seeds and
//! prints the results.
//!
//! This crate doesn't depend on any particular engine. Verdicts, findings and the rule that combines them are
//! in the `engine` crate.
//!
//! - [`series`] runs an engine on many seeds and summarizes the results. The seeds can be split across
//!   processes or machines.
//! - [`Output`] holds the output flags. [`formats`] writes report files for CI, and [`page`] provides the
//!   common layout of HTML reports.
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
mod scratch;
pub mod series;
pub mod signals;
pub mod threads;

pub use crate::output::board::Board;
pub use crate::output::summary::TerminalSummary;
pub use crate::output::{Output, formats, overwrite, page, render};
pub use crate::scratch::Scratch;
