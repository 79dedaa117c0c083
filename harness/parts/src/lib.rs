//! A compatibility crate for programs that were written against an earlier release. New code should use
//! `frontend::series`, as the harness itself does.
#![forbid(unsafe_code)]

mod released;

pub use engine::ENOUGH_RUNS;
pub use frontend::series::{MergeArgs, Part, PartArgs, merge, seeds};

pub use crate::released::{Case, Finding, OVERWHELMED, Progress, Results, Search, Tally};
