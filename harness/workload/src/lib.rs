//! Workloads, which define the operations that clients perform and the checkers that verify the results.
//!
//! A workload consists of a [`Generator`], which chooses the next operation, and the checkers for the
//! resulting history. It does no I/O and has no clock, so the runner and the simulator can share the same
//! workloads. The [`registry`] finds a workload by name.
//!
//! Generators are composed from smaller generators. Most are built on [`per_key`], which takes operations
//! from a [`Subject`] and spreads them over a rotating set of [`Keys`]. [`FinalReads`] reads the data back at
//! the end of a run. Combinators wrap other generators: [`stagger`] sets the rate, and [`until`] sets the end
//! time.
//!
//! [`store`] and [`redis`] map each operation to server calls. The calls are plain values, which the runner
//! and the simulator translate into their own messages.
//!
//! [`ClientSlots`] tracks the client processes of a run. It knows which processes are free, which node each
//! process uses, and how long a process backs off after an error. It also replaces a process whose operation
//! ended with `info`.
#![forbid(unsafe_code)]

pub mod application;
mod async_sets;
mod banks;
mod cached_reads;
mod counters;
mod events;
mod eventual;
mod final_reads;
mod generator;
mod keys;
mod lease;
mod list_append;
mod lock;
mod long_transactions;
mod messages;
mod pace;
mod per_key;
mod queue;
pub mod redis;
mod registers;
pub mod registry;
mod sets;
mod slots;
pub mod sql;
pub mod store;
mod topic;
mod transfers;
mod unique_ids;
mod watch;

pub use async_sets::AsyncSets;
pub use banks::Banks;
pub use cached_reads::CachedReads;
pub use counters::Counters;
pub use events::Events;
pub use final_reads::FinalReads;
pub use generator::{Generator, Next, Now, Remark, Workload};
pub use keys::{Keys, Share, Spread};
pub use lease::Leases;
pub use list_append::ListAppend;
pub use lock::Locks;
pub use pace::{Stagger, Until, stagger, until};
pub use per_key::{PerKey, Subject, per_key};
pub use queue::{GROUP_REDELIVERY, queue};
pub use registers::{Registers, Values};
pub use sets::Sets;
pub use slots::{ClientSlots, FIRST_BACKOFF, OP_TIMEOUT, Slots, Turn};
pub use transactions::Isolation;
pub use transfers::Transfers;
pub use unique_ids::UniqueIds;
pub use watch::Watches;

/// Returns the number of seeds to test: `nightly` in nightly CI, and a tenth of that otherwise.
#[cfg(test)]
fn seeds(nightly: u64) -> u64 {
    if std::env::var_os("HARNESS_NIGHT").is_some() { nightly } else { nightly / 10 }
}
