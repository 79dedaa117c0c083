//! What clients do, and which checker checks it: ops, generators, and the calls that carry ops out. No I/O.
//!
//! A workload is a [`Generator`], which decides the next op, and the checkers for the history that results. It
//! knows no processes, sockets or clocks, so the runner (real nodes) and the simulator use the same one.
//!
//! The [`registry`] finds workloads by name.
//!
//! Generators are built from small ones. Most begin with [`per_key`], which invokes the ops of a [`Subject`] on
//! [`Keys`] that rotate; [`FinalReads`] read everything at the end of a run. Combinators wrap them: [`stagger`]
//! sets the rate, [`until`] the end, and [`mix`], [`phases`] and [`reserve`] join several generators. Each
//! states the rule that it keeps.
//!
//! [`store`] and [`redis`] say which calls of a server carry an op out, in values that the runner and the
//! simulator translate into their own messages.
//!
//! [`ClientSlots`] hold the client processes of a run: which of them is free, which node it talks to, how long it
//! backs off, and which process replaces it.
#![forbid(unsafe_code)]

pub mod application;
mod async_sets;
mod banks;
mod cached_reads;
mod combine;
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
mod name;
mod pace;
mod per_key;
mod queue;
pub mod redis;
mod registers;
pub mod registry;
mod released;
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
pub use combine::{Mix, Phases, Reserve, mix, phases, reserve};
pub use counters::Counters;
pub use events::Events;
pub use final_reads::FinalReads;
pub use generator::{Generator, Next, Now, Remark, Workload};
pub use keys::{Keys, Share, Spread};
pub use lease::Leases;
pub use list_append::ListAppend;
pub use lock::Locks;
pub use name::{Askable, Name, UnknownWorkload, Visitor};
pub use pace::{Stagger, Until, stagger, until};
pub use per_key::{PerKey, Subject, per_key};
pub use queue::queue;
pub use registers::{Registers, Values};
pub use sets::Sets;
pub use slots::{ClientSlots, FIRST_REST, LONGEST_REST, PATIENCE, Slots, Turn};
pub use transactions::Isolation;
pub use transfers::Transfers;
pub use unique_ids::UniqueIds;
pub use watch::Watches;

/// The name of earlier releases.
#[doc(hidden)]
pub use slots::ClientSlots as Seats;

/// How many seeds a sweep has: this many in `.ci/nightly`, and a tenth in the gate.
#[cfg(test)]
fn seeds(at_night: u64) -> u64 {
    if std::env::var_os("HARNESS_NIGHT").is_some() { at_night } else { at_night / 10 }
}
