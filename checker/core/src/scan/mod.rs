//! Scans a whole history for lost writes, reads that miss a write, and other bad results.
//!
//! A checker stops at the first contradiction, and these scans supply the facts from which `checker` names
//! and counts the anomalies. They don't decide the verdict. They recognize ops by their JSON fields, so they
//! accept any workload, and make no claim where its ops give too little information.
//!
//! The scans visit every op. They take [untyped](history::Untyped) histories so that they are compiled in
//! this crate, with optimization.

mod accesses;
mod bad_results;
mod faults;
mod final_reads;
mod loss;
mod misses;

use history::{Attempt, Moment, Operation};

pub use self::accesses::{Change, Place, changes, contents_read, element, key_of, places_read};
pub use self::bad_results::{BadResult, Flaw, find_bad_results};
pub use self::faults::{FaultInterval, fault_intervals};
use self::final_reads::{MAX_UNNAMED_FINAL_READS, final_reads_start};
pub use self::loss::{Loss, LostWrite, lost_writes, unsettled_keys};
pub use self::misses::{Fate, Miss, find_misses};

/// Returns the moment at which an op succeeded. `None` if it failed, was rejected, or has an unknown outcome.
pub fn succeeded<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Option<Moment> {
    attempt.ret().filter(|ret| !attempt.op.is_rejected(ret)).and(attempt.completed)
}
