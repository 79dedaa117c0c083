//! The evidence for a verdict: a verifiable linearization, or a small set of ops that contradict each other.

pub(crate) mod certificate;
pub(crate) mod explain;
pub(crate) mod explain_states;
pub(crate) mod isolation;
pub(crate) mod names;
pub mod proof;
pub(crate) mod shrink;
