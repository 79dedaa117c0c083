//! Runs workloads and faults against real processes, and records the history.
//!
//! [`run`] carries out one [`Plan`]: it starts a cluster, lets clients invoke ops while faults are injected,
//! heals all faults, reads everything once more, and checks the history. It uses a system only through its
//! protocol and its processes, and links none of its code: every system under test is a black box.
//!
//! Where to read:
//!
//! * [`execute`](mod@execute) is the order of a run, from the first process to the verdict;
//! * [`drive`] gives ops to clients, [`recorder`] writes the history, [`play`] injects the faults; all that knows the
//!   types of a workload's ops is in `execution/ops.rs` and `open_op.rs`, since it is compiled again for each workload;
//! * [`protocol`] is the interface for a protocol: a client that sends each op once, with a closed table of the
//!   errors that mean `fail`; and probes that tell whether a node serves and which node leads. [`etcd`],
//!   [`redis`], [`kurrent`], `sql` and [`command`] implement it;
//! * [`registry`] finds workloads, clients and the places of nodes by name;
//! * [`cluster`] starts, kills and connects nodes; faults act on it;
//! * [`system`] says how the nodes of a system are started; `running` reaches one that the harness did not start, and
//!   [`heal`] undoes what a run has left there;
//! * [`report`] is the result of a run, [`folder`] its files.
//!
//! Three kinds of error are kept apart. What a system does wrong is in the history, and the checkers find it.
//! Wrong input of the user, and failures of the harness or the machine, are an [`Error`], which ends the run
//! without a verdict.
#![forbid(unsafe_code)]

mod application;
mod cleanup;
pub mod cluster;
pub mod command;
pub mod error;
pub mod etcd;
mod execution;
mod grpc;
pub mod kurrent;
mod login;
mod overrides;
pub mod plan;
pub mod protocol;
pub mod redis;
pub mod registry;
mod released;
pub mod report;
#[doc(hidden)]
pub mod run_log;
mod running;
mod sql;
pub mod system;
#[cfg(test)]
mod testing;

pub use cluster::probe;
pub use execution::{drive, execute, play, recorder, time_for_all};
pub use report::{again, folder, latency, progress};

pub use again::Commands;
pub use application::{ModelError, model_of};
pub use cleanup::heal;
pub use cluster::leaders::LeaderChange;
pub use error::Error;
#[cfg(feature = "bench")]
pub use etcd::bench;
pub use execute::{run, run_with};
pub use login::Password;
pub use overrides::Overrides;
pub use plan::{Disk, Keep, NetworkKind, Plan, Reads};
pub use progress::{Live, Phase, Progress, Silent};
pub use report::{
    Check, Failings, FaultReport, KeptData, OwnFaultReport, Program, Report, Results, Standing,
};
