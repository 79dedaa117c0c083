//! Checks which isolation level transactions had, from what clients asked and were answered.
//!
//! The definitions are those of Adya, Liskov and O'Neil (2000). Reads show which writes came before which, so each
//! transaction must come before some others: because both wrote a key, because one read what the other wrote, or because
//! it read what the other replaced. A cycle of such edges is an *anomaly*, and its kind says which level is refuted. So
//! far, this is the method of Elle (Kingsbury and Alvaro, 2020).
//!
//! The absence of a cycle proves nothing, since reads of registers show only a part of the order of writes. *Valid* needs
//! a witness: an order of the transactions that explains every read. A search finds one, or proves that there is none.
//!
//! Here, in the order in which `check` uses them:
//! - `greedy`: tries to find a witness for lists at once, which is fast and needs little memory. It works on `packed`.
//! - `inferred`, with `lists`, `registers` and `time`: the edges that the history shows, and reads that nothing explains.
//! - `graph` and `cycles`: the cycles among these edges.
//! - `search`: decides what is left. `uncommitted` does so for the weakest level, and `decide` chooses the searches.
//! - `replay`: verifies a witness. `explain`: puts an anomaly into a sentence.
//! - `durability`: commits that are missing at the end, whatever the level.
//!
//! Not here: linearizability (crate `checker`), and reading files (crate `history`).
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
mod released;
mod replay;
mod search;
mod time;
mod uncommitted;
mod watch;

#[cfg(test)]
mod tests;

use checker::Verdict;
use history::{Attempt, Txn, TxnRead};

pub use anomaly::{Cycle, Kind};
pub use check::Check;
pub use durability::lost_commit;
pub use isolation::{Isolation, UnknownIsolation};
pub use level::{Level, UnknownLevel};
pub use packed::Packed;
#[doc(hidden)]
pub use released::Transactions;

/// A transaction of a client, and its outcome.
type Transaction = Attempt<Txn, TxnRead>;

/// What a history shows.
#[derive(Clone, Debug)]
pub struct Findings {
    /// Whether the expected level holds.
    pub verdict: Verdict,
    /// All kinds of anomalies that were found, also those that the expected level allows.
    pub anomalies: Vec<Kind>,
    /// The strongest level that is not refuted.
    pub strongest: Option<Isolation>,
    /// How many values were read that several transactions may have written. They make a check slower.
    pub ambiguous: usize,
}
