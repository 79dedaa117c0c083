//! Runs workloads and faults against real processes, and records the history.
//!
//! [`execute()`] runs one [`Plan`]. It starts a cluster, and injects faults while clients invoke operations.
//! It then heals all faults, performs the final reads, and checks the history. Every system under test is a
//! black box: the runner uses only its protocol and its processes, and links none of its code.
//!
//! The modules form layers, which `docs/contributing/crates.md` lists and a test enforces. From the
//! bottom up:
//!
//! * `capture` receives the output of programs and redacts it. `settings` holds the options of a run,
//!   [`directory`] manages its files, and `logs` merges and searches the nodes' output.
//! * [`cluster`] starts, kills and connects nodes. Faults act on the cluster through this module. It also
//!   defines the [`Plan`], and the interfaces for a system and a protocol. A protocol's client sends each
//!   operation once, and records `fail` only if the error proves that the operation had no effect.
//! * `execution` runs the phases of a test. `drive` hands operations to clients, `recorder` writes the
//!   history, and `play` injects the faults. Code that is generic over the workload is confined to `ops.rs`
//!   and `open_op.rs`, because it is compiled once per workload.
//! * [`clients`] implements each protocol, and the [`registry`] finds clients by name.
//! * [`results`] derives a verdict from what was observed during the run.
//! * [`systems`] finds a system by its name, file or URL, and validates a plan against it.
//! * [`execute()`] ties these parts together, and [`heal()`] cleans up after a run that was
//!   killed.
//!
//! If the system under test misbehaves after its first startup, this crate doesn't return an error. It
//! records the behavior in the history, where the checkers find it. An [`Error`] means that the user's input
//! is invalid, that the cluster didn't start, or that the harness or the machine failed. The run then ends
//! without a verdict.
#![forbid(unsafe_code)]

mod capture;
mod classifier;
pub mod clients;
pub mod cluster;
mod connection;
mod containers;
pub mod directory;
mod error;
mod execute;
mod execution;
mod heal;
mod logs;
mod paths;
pub mod registry;
pub mod results;
mod settings;
pub mod systems;
#[cfg(test)]
mod testing;
pub mod virtual_time;

pub use capture::is_disk_nearly_full;
pub use classifier::Classifier;
pub use cluster::places::Capabilities;
pub use cluster::plan::Plan;
pub use containers::{ComposeVariable, ComposeVariables};
pub use error::Error;
pub use execute::execute;
pub use execution::progress::{Live, Phase, Progress, Silent};
pub use execution::record::{Observed, RealRun};
pub use execution::{ModelError, model_of, time_for_faults};
pub use heal::{heal, helper};
pub use settings::options::{
    CheckOptions, Disk, DiskOptions, InjectionOptions, Keep, LoadOptions, MAX_CLIENTS, MAX_NODES,
    NetworkKind, NetworkOptions, NodeOptions, OutputOptions, Reads, ScriptedOp,
};
pub use system_file::url::Password;
pub use system_file::{Timeouts, Variation};
