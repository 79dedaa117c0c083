//! Runs workloads and faults against real processes, and records the history.
//!
//! [`run`] carries out one [`Plan`]: it starts a cluster, lets clients invoke ops while faults are injected,
//! heals all faults, reads everything once more, and checks the history. It uses a system only through its
//! protocol and its processes, and links none of its code: every system under test is a black box.
//!
//! The modules form layers, which `docs/contributing/architecture.md` lists and a test enforces. From the bottom:
//!
//! * `settings` has all that decides a run, [`folder`] its files, and `logs` the output of its nodes;
//! * [`cluster`] starts, kills and connects nodes; faults act on it. It also has the interfaces for a [`system`] and
//!   for a [`protocol`]: a client that sends each op once, with a closed table of the errors that mean `fail`;
//! * `execution` is the course of a run: [`drive`] gives ops to clients, [`recorder`] writes the history, [`play`]
//!   injects the faults. All that knows the types of a workload's ops is in its `ops.rs` and `open_op.rs`, since it is
//!   compiled again for each workload;
//! * `clients` implement the interface for each protocol, and the [`registry`] finds them by name;
//! * [`report`] makes a verdict of what the course has observed;
//! * `systems` finds a system by its name, file or URL, and checks a plan against it;
//! * [`execute`](mod@execute) joins these parts, and [`heal()`] undoes what a killed run has left.
//!
//! Three kinds of error are kept apart. What a system does wrong is in the history, and the checkers find it.
//! Wrong input of the user, and failures of the harness or the machine, are an [`Error`], which ends the run
//! without a verdict.
#![forbid(unsafe_code)]

#[cfg(feature = "bench")]
mod benchmarks;
mod clients;
pub mod cluster;
pub mod error;
pub mod execute;
mod execution;
mod exports;
pub mod folder;
mod heal;
mod logs;
mod paths;
pub mod registry;
mod released;
pub mod report;
mod settings;
mod systems;
#[cfg(test)]
mod testing;
#[cfg(feature = "virtual-time")]
pub mod virtual_time;

#[cfg(feature = "bench")]
pub use benchmarks::etcd as bench;
pub use clients::command;
pub use cluster::probe;
pub use execution::{drive, latency, play, progress, recorder};
pub use exports::{etcd, kurrent, protocol, redis, system};
pub use report::again;
pub use settings::plan;

pub use cluster::leaders::LeaderChange;
pub use cluster::places::Capabilities;
pub use cluster::places::traced::VIRTUAL_FAULTS;
pub use error::Error;
pub use execute::{run, run_with};
pub use execution::findings::{Check, Failings, FaultReport, OwnFaultReport, Program, Standing};
pub use execution::progress::{Live, Phase, Progress, Silent};
pub use execution::{ModelError, model_of, time_for_all, time_for_faults};
pub use folder::KeptData;
pub use heal::heal;
pub use logs::{LogReport, ReportedLine};
pub use report::again::Commands;
pub use report::{Report, Results};
pub use settings::overrides::{Overrides, ScriptedOp};
pub use settings::plan::{Disk, Keep, NetworkKind, Plan, Reads};
pub use system_file::Variation;
pub use system_url::Password;
