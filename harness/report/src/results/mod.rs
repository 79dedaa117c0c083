//! Evaluates test results in the same way for all engines, so that a verdict means the same thing everywhere.
//!
//! - A [`RunRecord`](record::RunRecord) describes a run, including what was tested ([`coverage`]) and each
//!   [`finding`].
//! - [`totals`] adds up the outcomes of many runs, and the [`rule`] turns the totals into a [`verdict`].
//! - [`crash`] identifies a crash from the output and the exit status of a process.

pub(crate) mod coverage;
pub(crate) mod crash;
pub(crate) mod finding;
pub(crate) mod record;
pub(crate) mod requests;
pub(crate) mod rule;
pub(crate) mod setbacks;
pub(crate) mod totals;
pub(crate) mod verdict;
