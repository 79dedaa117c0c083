//! What the servers share: event loop, timers, peer links, admin port, shutdown.
//!
//! A [`Replica`](replica::Replica) is deterministic and does no I/O of its own; this crate does it. [`start`]
//! opens the log, connects the replica to a clock, a disk and its peers, and returns a [`Handle`], through
//! which an API server (etcd's, Redis's, Kurrent's) writes and reads. Nothing here interprets a command.
//!
//! # One event loop
//! Each replica belongs to one task. In each turn, the task takes the events that are ready, up to a bound,
//! and *then* reads the clock: if the process was paused before, an expired lease must not look valid. It
//! passes the events to the replica, flushes once, and sends messages and replies. Under load, the hundreds
//! of calls of one turn share one write, one sync and one message per peer. A busy leader also lets writes
//! wait briefly for each other (`batching`). Without load, no call waits for others.
//!
//! Everything runs on the runtime that [`start`] is called in. Our servers use a runtime with a single
//! thread: on small machines it is up to 1.7 times faster than one with two threads, since handing a request
//! from one thread to another costs more than serving it. Only the disk has a thread of its own, so that a
//! slow sync does not delay heartbeats.
//!
//! # Bounded queues
//! Calls and messages of peers share one bounded queue. A call that finds it full fails at once. A link waits
//! instead, so that the queue on the peer's side fills up, which drops its oldest messages and counts them.
//! Nothing else queues.
//!
//! # Members
//! The addresses of members are part of the membership in the log, and the links follow it (`peers`). A
//! member publishes its own name and client addresses (`publish`), and finds out its number when it joins a
//! running cluster ([`roster`]). Members of different versions work together (`levels`), and a folder of
//! another cluster is refused (`cluster_id`).
//!
//! # Commands
//! `local` is the `cluster` command of all three servers, and `status` shows the members of a running cluster.
//!
//! # Security
//! Each port can have [`tls`] with client certificates, and the peer port a [`Password`]. There are no users or roles.
#![forbid(unsafe_code)]

mod accept;
mod admin;
mod batching;
mod clock;
pub mod cluster;
mod cluster_id;
mod config;
mod etcd_metrics;
mod event_loop;
mod extension;
mod founding;
mod handle;
mod http;
mod joining;
mod levels;
#[cfg(feature = "commands")]
pub mod local;
pub mod logs;
pub mod members;
mod memory;
mod metrics;
pub mod operators;
mod password;
mod peers;
pub mod place;
mod publish;
mod roster;
mod security;
mod service_manager;
pub mod settings;
mod shared;
mod shutdown;
mod signals;
mod size;
mod start;
#[cfg(feature = "commands")]
mod status;
mod steady;
mod table;
mod timers;
pub mod tls;
mod unserved;
pub mod urls;

pub use accept::{
    Accept, Accepted, Other, Permit, Share, clients_of, keep_files_private, listen, raise_descriptor_limit,
};
pub use admin::{Figure, More, serve_figures};
pub use clock::Clock;
pub use config::{Config, DiskKind, Listeners, Retry};
pub use extension::Extension;
pub use founding::DraftFolder;
pub use handle::{Handle, Machine, ReclaimError};
pub use http::{Connections, Http};
pub use memory::memory;
pub use metrics::MetricsPage;
pub use password::{Password, WrongPassword};
pub use peers::{URL, URLS};
pub use roster::{Answers, Roster, Silence, roster, rosters};
pub use security::{Security, warn_if_exposed};
pub use service_manager::notify_ready;
pub use shared::Status;
pub use shutdown::{End, NO_ROOM, asked_to_stop};
pub use size::size;
pub use start::{Hooks, StartError, start, start_secured, start_with};
#[cfg(feature = "commands")]
pub use status::{ClusterStatus, StatusError};
pub use table::table;

/// The name of earlier releases.
#[doc(hidden)]
pub use config::Listeners as Doors;
pub use unserved::{Named, Names};
pub use wire::peer::About;
