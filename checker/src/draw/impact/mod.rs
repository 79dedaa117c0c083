//! Measures a run's impact on clients: lost writes, the longest outage, and locks with two holders.
//!
//! These are pure functions of a history, and don't decide the verdict. They recognize ops by their JSON
//! fields, so they accept any workload, and make no claim where its ops give too little information.

mod accesses;
mod final_reads;
mod holds;
mod loss;
mod outage;

use history::{Attempt, Moment, Operation};

pub(crate) use accesses::{Change, Place, changes, contents_read, element, key_of, places_read};
pub(crate) use final_reads::{MAX_UNNAMED_FINAL_READS, final_reads_start};
pub(crate) use holds::{Hold, Holds};
pub(crate) use loss::{Loss, LostWrite, lost_writes, unsettled_keys};
pub(crate) use outage::Outage;

/// Returns the moment at which an op succeeded. `None` if it failed, was rejected, or has an unknown outcome.
pub(crate) fn succeeded<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Option<Moment> {
    attempt.ret().filter(|ret| !attempt.op.is_refused(ret)).and(attempt.completed)
}
