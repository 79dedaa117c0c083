//! Checks whether a history of transactions satisfies an isolation level.
//!
//! The definitions come from Adya, Liskov and O'Neil (2000). The values that clients read reveal dependencies
//! between transactions. T1 must precede T2 if T2 overwrote T1's write, read T1's write, or overwrote a value
//! that T1 read. A cycle of these dependencies is an *anomaly*, and its edge types determine which levels it
//! violates. Cycle detection follows Elle (Kingsbury and Alvaro, 2020).
//!
//! Finding no cycle doesn't prove that a history is valid. Reads of a register reveal only part of the order
//! of its writes, so some dependencies stay hidden. A *valid* verdict therefore needs a witness: an order of
//! the transactions that explains every read. A search either finds such an order or proves that none exists.
//!
//! `check` uses the modules in this order:
//! - `greedy` tries to build a witness for a list-append history without searching. It uses the compact
//!   history representation from `packed`.
//! - `inferred`, `lists`, `registers` and `time` infer dependencies, and find reads that no write explains.
//! - `graph` and `cycles` find dependency cycles.
//! - `search` looks for a witness if the earlier steps reached no verdict, and `uncommitted` checks the
//!   weakest isolation level. `decide` chooses which searches to run.
//! - `replay` verifies a witness, and `explain` describes an anomaly in a sentence.
//! - `durability` finds committed writes that are missing at the end of the history. Callers run it
//!   separately through `lost_commit`, for any isolation level.
//!
//! The `checker` crate checks linearizability, and the `history` crate reads history files.
#![forbid(unsafe_code)]

mod anomaly;
mod check;
mod cycles;
mod decide;
mod deletions;
mod durability;
mod explain;
mod graph;
mod greedy;
mod inferred;
mod isolation;
mod level;
mod lists;
mod meter;
mod packed;
mod registers;
mod replay;
mod search;
mod time;
mod uncommitted;
mod watch;

#[cfg(test)]
mod tests;

use checker_core::Verdict;
use history::{Attempt, Txn, TxnRead};

pub use anomaly::{Cycle, Kind};
pub use check::Check;
pub use durability::lost_commit;
pub use isolation::{Isolation, UnknownIsolation};
pub use level::{Level, UnknownLevel};
pub use packed::Packed;

/// A transaction of a client, and its outcome.
type Transaction = Attempt<Txn, TxnRead>;

/// The results of checking a history.
#[derive(Clone, Debug)]
pub struct Findings {
    /// The verdict for the isolation level that was checked.
    pub verdict: Verdict,
    /// All kinds of anomalies that were found, including those that the expected level allows.
    pub anomalies: Vec<Kind>,
    /// The strongest isolation level that allows all the anomalies found. `None` if even read committed is
    /// violated.
    pub strongest: Option<Isolation>,
    /// The number of values read that have more than one possible writer. Such values slow down the check.
    pub ambiguous: usize,
}
