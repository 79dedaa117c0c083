//! Carries out faults on real processes.
//!
//! The crate `nemesis` decides what to break. This crate breaks it, on one machine and without privileges:
//!
//! * [`proxy`] runs a proxy for each direction between two nodes, which can hold or cut the traffic;
//! * [`process`] starts, kills, pauses and stops the nodes, and ensures that none outlives the harness;
//! * [`ports`] reserves ports, so that concurrent runs do not collide;
//! * [`cores`] restricts threads and nodes to some cores, for benchmarks.
//!
//! It uses `unsafe` only for code between `fork` and `exec`. Faults of single packets are in the crate `private-net`.

pub mod cores;
mod group;
mod guard;
pub mod ports;
pub mod process;
pub mod proxy;

pub use cores::Cores;
pub use ports::Port;
pub use process::{Launch, LaunchError, Process, Supervisor};
pub use proxy::{Network, NetworkError};
