//! Measures a run's impact on clients: the longest outage, and locks with two holders.
//!
//! These are pure functions of a history, and don't decide the verdict. They recognize ops by their JSON
//! fields, so they accept any workload, and make no claim where its ops give too little information.

mod holds;
mod outage;

pub(crate) use holds::{Hold, Holds};
pub(crate) use outage::Outage;
