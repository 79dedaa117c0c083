//! Injects faults into real processes.
//!
//! The `nemesis` crate decides which faults to inject. This crate injects them, on a single machine and
//! without privileges:
//!
//! * [`proxy`] runs two proxies between each pair of nodes, one per direction. A proxy can hold back traffic
//!   or cut the connection.
//! * [`process`] starts, kills, pauses and stops nodes, and ensures that no node outlives the harness.
//! * [`ports`] reserves ports, so that concurrent runs don't collide.
//! * [`open_files`] raises the harness's limit on open files, and keeps nodes from inheriting it.
//! * [`cores`] pins threads and nodes to CPU cores, for benchmarks.
//!
//! `unsafe` is only used for code that runs between `fork` and `exec`. Packet-level faults are in the
//! `private-net` crate.

mod cores;
mod group;
mod guard;
pub mod open_files;
mod ports;
pub mod process;
pub mod proxy;

pub use cores::Cores;
pub use ports::Port;
pub use process::{Launch, LaunchError, Process, Supervisor};
pub use proxy::{Network, NetworkError};
