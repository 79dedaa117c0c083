//! The core logic for testing Maelstrom node programs. A run is a pure function of its seed and of the nodes'
//! output. Processes, files and the command line are outside this module.
//!
//! A node is any program that reads messages from standard input and writes messages to standard output, one
//! JSON object per line. [`run()`] connects the nodes to each other, to clients and to services. It gets both
//! the nodes and the clock through the [`Place`] trait, so the same code works in real time and in virtual
//! time. [`check()`] then computes the verdict from the resulting [`Record`].
//!
//! - `settings` and `script` are the inputs of a run. Recorded operations and faults can be edited and
//!   replayed.
//! - `schedule` generates the faults, `variation` generates the settings, and `workloads` generates the
//!   operations. Each uses its own random number generator.
//! - `activity` watches the messages to decide where and when to inject a fault.
//! - `message` parses the nodes' messages, `router` delays or drops them, and `journal` records them.
//! - `clients` and `services` implement the other participants in the network.
//! - `run` drives the phases of a run. `check` applies Maelstrom's checks, plus stricter checks of our own.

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
#[cfg(test)]
mod tests;
mod variation;
mod workloads;

pub(crate) use check::{Counts, DriverVerdict, Results, SetFigures, Stall, check, is_write};
pub(crate) use journal::{Entry, Fate, Sent, Traffic};
pub(crate) use place::{Event, Notice, Observer, Place};
pub(crate) use record::{Ending, Finding, PlainHistory, Record, lines};
pub(crate) use run::run;
pub(crate) use script::{Fault, PlannedFault, PlannedOp, Script};
pub(crate) use settings::{Distribution, DriverSettings, FaultKind};
pub(crate) use variation::{Choice, Variation};
pub(crate) use workloads::{Topology, Workload};

/// Nanoseconds in a millisecond. Times in this module are in nanoseconds, unless stated otherwise.
pub(crate) const MILLISECOND: u64 = 1_000_000;

/// Nanoseconds in a second.
pub(crate) const SECOND: u64 = 1_000 * MILLISECOND;
