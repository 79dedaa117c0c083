//! What the commands of all engines share: flags, a series of seeds, and output. It knows no engine. Verdicts, findings
//! and the rule for a series are in the crate `engine`.
//!
//! - [`series`] runs the seeds of an engine, alone or in parts, and sums them up.
//! - [`Output`] has the flags for results. [`formats`] writes those for build servers, and [`page`] frames pages.
//! - [`recheck`] decides whether a saved finding is fixed.
//! - [`past_runs`] finds the runs in an output directory.
//! - A [`TerminalSummary`] ends the output of every command.
//! - [`render`] prints other results, the [`Board`] shows progress, and [`exit`] ends the program.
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
