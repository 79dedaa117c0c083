//! The runtime shared by `raft-node`, `cache-server` and `event-store`. It provides the event loop, timers,
//! peer connections, the admin port and shutdown handling.
//!
//! A [`Replica`](replica::Replica) is deterministic and leaves its I/O to this crate. [`start`] opens the
//! log, and connects the replica to a clock, a disk and its peers. It returns a [`Handle`], which an API
//! server uses to read and write. This crate treats commands as opaque bytes.
//!
//! # Event loop
//! A single task owns each replica. In each iteration, the task collects a limited number of ready events,
//! and only *then* reads the clock. If it read the clock first and the process were then paused, it would
//! handle new requests with an outdated time, and an expired lease could look valid.
//!
//! The task passes the events to the replica, flushes once, and sends the resulting messages and replies.
//! Under load, hundreds of calls share one write, one sync and one message per peer. A busy leader also
//! delays writes briefly to form larger batches (`batching`).
//!
//! All tasks run on the async runtime that calls [`start`]. Our servers use a single-threaded runtime. On
//! small machines, one thread is up to 1.7 times faster than two, because passing a request between threads
//! costs more than serving it. Disk writes run on their own thread, so that a slow sync doesn't delay
//! heartbeats.
//!
//! # Bounded queues
//! Client calls and peer messages share one bounded queue. When that queue is full, a new client call fails
//! immediately, and the node stops reading from its peers. Each peer's send queue then fills up, and the peer
//! drops its oldest messages.
//!
//! # Members
//! The membership, including each member's address, is stored in the log.
//!
//! - `peers` updates the connections when the membership changes.
//! - `publish` adds this node's name and client addresses to the membership.
//! - `roster` looks up this node's member ID when it joins a running cluster.
//! - `levels` lets members run different versions during an upgrade.
//! - `cluster_id` rejects a data directory that belongs to another cluster.
//!
//! # Commands
//! The `local` module implements the `cluster` command for all three servers. The `status` module prints the
//! members of a running cluster.
//!
//! # Security
//! Each port can use [`tls`] with client certificates, and the peer port can require a [`Password`]. Each
//! server has its own users and permissions, and uses [`credentials`] to check their passwords. A
//! [`Transition`] changes the peer credentials while the cluster keeps serving.
#![forbid(unsafe_code)]

mod accept;
mod admin;
mod batching;
mod catch_up;
mod clock;
pub mod cluster;
mod cluster_id;
mod config;
pub mod credentials;
pub mod default_quota;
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
    Accept, Accepted, ConnectionInfo, Other, Permit, Share, clients_of, keep_files_private, listen,
    raise_descriptor_limit,
};
pub use admin::{Figure, More, serve_figures};
pub use clock::Clock;
pub use config::{Config, DiskKind, Listeners};
pub use extension::Extension;
pub use founding::DraftDirectory;
pub use handle::{Handle, Machine, ReclaimError};
pub use http::{Connections, Http};
pub use memory::memory;
pub use metrics::MetricsPage;
pub use roster::{Roster, RosterError, RosterResponses, rosters};
pub use security::{
    Admission, CallerError, Generation, OpenPeerPortError, Password, PeerCredentials, RejectedError,
    Security, Transition, TransitionFlags, TransitionFlagsError, warn_if_exposed,
};
pub use service_manager::notify_ready;
pub use shared::Status;
pub use shutdown::{End, NO_ROOM, asked_to_stop};
pub use size::size;
pub use start::{Hooks, StartError, start};
#[cfg(feature = "commands")]
pub use status::{BasicLogin, ClusterStatus, StatusError};
pub use table::table;

pub use unserved::{Named, Names};
pub use wire::peer::About;
