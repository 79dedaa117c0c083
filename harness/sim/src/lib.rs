//! A deterministic simulator that runs a whole cluster in one thread, with a virtual clock, network and
//! disks.
//!
//! Tests with real processes are slow and can't be reproduced exactly. In the simulator, a node is a value
//! and a message is an entry in an event queue, so a minute of virtual time takes about a tenth of a second.
//! Every random choice comes from a seed, so a failure can be reproduced exactly on any machine.
//!
//! Each simulated node runs the production code: the `replica`, `raft` and `wal` crates, with `kv`, `events`
//! or `cache` as the state machine. The simulator replaces only the sockets and the event loop of the `node`
//! crate.
//!
//! * [`mod@run`] executes one run. It drives clients and faults, heals the faults, and checks progress and
//!   correctness.
//! * `cluster` simulates nodes, links, [disks](disk) and clocks, along with their faults and membership
//!   changes.
//! * `workloads` has the table of the workloads that each system can be simulated with.
//! * `clients` turns workload operations into requests to the nodes, and interprets the replies.
//! * `checks` verifies invariants after every step, and determines the outcome and coverage of a run.
//! * [`mod@sweep`] runs many seeds, and `shrink` reduces a failure.
//! * [`bug_search`] verifies that the simulator finds known bugs.
//!
//! # Limits
//! The simulator can only find bugs in behavior that it models. It doesn't cover real disks, sockets,
//! threads, the `node` crate's event loop or out-of-memory conditions.
#![forbid(unsafe_code)]

pub mod bug_search;
mod checks;
mod clients;
mod cluster;
mod durations;
// Share the model checker's source file by path, because neither crate depends on the other.
#[path = "../../model/src/panics.rs"]
mod panics;
mod random;
mod run;
mod shrink;
mod sweep;
mod system;
mod workloads;

pub use checks::coverage::{Coverage, CoverageTable, SITUATIONS};
pub use checks::failure::FailedCheck;
pub use checks::outcome::{Breach, Missing, OutcomeKind, SimOutcome};
pub use clients::Counts;
pub use clients::cache::CacheSettings;
pub use clients::event_store::EventStoreSettings;
pub use cluster::network::LinkDelay;
pub use cluster::{bit_flips, disk};
pub use run::options::RunOptions;
pub use run::plan::Plan;
pub use run::settings::{Limits, OperatorRequest, SimSettings};
pub use run::variant::{OptionError, Placement};
pub use run::{CheckedRun, MAX_OPS, PowerCut, RunConfig, RunResult};
pub use shrink::NotShrunk;
pub use shrink::recorded_ops::ReplayOp;
pub use shrink::replay_file::{RecordedRun, ReplayError, ReplayFile, Shrunk};
pub use shrink::script::NoScript;
pub use sweep::{NoVerdict, SweepResult, sweep};
pub use system::System;
