//! The checks, outcome and coverage of a simulated run.

pub(crate) mod audit;
pub(crate) mod coverage;
pub(crate) mod digest;
pub(crate) mod executions;
pub(crate) mod failure;
pub(crate) mod observer;
pub(crate) mod outcome;
