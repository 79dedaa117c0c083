//! The course of a test of Maelstrom's node programs, as a function of a seed and of what the nodes write. Processes,
//! files and the command line are in the crate `maelstrom`.
//!
//! A node is any program that reads messages on its standard input and writes messages on its standard output, one
//! JSON object per line. [`run`] connects the nodes, which are at some [`Place`], to each other, to clients and to
//! services. It has no clock of its own, so the same code runs in real and in virtual time. [`check`] then gives the
//! verdict on the [`Record`].
//!
//! - `settings` and `script`: what a run is made from. The ops and faults of a record can be edited and played again.
//! - `schedule` draws the faults, `variation` the settings, and `workloads` the ops. Each has a random stream of its own.
//! - `activity` tells from the messages where and when a fault should strike.
//! - `message` parses what nodes write, `router` delays and drops it, and `journal` records it.
//! - `clients` and `services`: the other ends of the network.
//! - `run`: the phases of a run. `check`: Maelstrom's rules, and the stricter ones.
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod activity;
mod check;
mod clients;
mod journal;
mod json;
mod message;
mod place;
mod random;
mod record;
mod router;
mod run;
mod schedule;
mod script;
mod services;
mod settings;
mod variation;
mod workloads;

pub use check::{Counts, Results, SetFigures, Stall, Verdict, check, is_write};
pub use journal::{Entry, Fate, Journal, LogLine, Sent, Traffic};
pub use place::{Event, Notice, Observer, Place};
pub use record::{Complaint, Ending, Finding, PlainHistory, Record, lines};
pub use run::run;
pub use script::{Fault, PlannedFault, PlannedOp, Script};
pub use settings::{Distribution, FaultKind, Settings};
pub use variation::{Choice, Variation};
pub use workloads::{Topology, Workload};

/// Nanoseconds in a millisecond. All times of this crate are nanoseconds.
pub const MILLISECOND: u64 = 1_000_000;

/// Nanoseconds in a second.
pub const SECOND: u64 = 1_000 * MILLISECOND;
