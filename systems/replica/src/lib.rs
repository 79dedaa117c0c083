//! A replica of a state machine: Raft, its log on disk and the state machine in one type, without sockets or
//! timers.
//!
//! The core returns the required actions ([`raft::Output`]); this crate executes them in the right order. A
//! [`Replica`] writes what must be durable, holds back messages that depend on it, executes committed
//! entries, and answers the clients' calls. It is still a deterministic function of its inputs: messages of
//! peers, timers, calls and results of the disk come in as [`Event`]s, and everything for the outside goes
//! out as [`Effects`]. So a server runs it with sockets and a clock, and a simulator runs the same code,
//! including recovery and the decision between *failed* and *unknown*. The smallest cluster that works is in
//! `examples/three_replicas.rs`.
//!
//! # Persist, then send
//! A message that depends on durable state (a vote, an acknowledgement) waits until all writes so far are on
//! disk. Writes that come while another one is under way are merged: one write and one sync for all of them,
//! as soon as the disk is free. The caller passes each event to [`Replica::step`], then calls
//! [`Replica::flush`]. That passes all calls to the core together, and begins the next write.
//!
//! # Exactly once
//! Every write has a request id, either the client's own or one from this node's session ([`sessions`]). A
//! node opens its session when it first knows a leader, with the random id that its caller has chosen. Until
//! the session is open, writes wait.
//!
//! # Snapshots
//! From time to time, the state and the session table are saved as a snapshot, and the log keeps only its
//! last entries ([`snapshots`]). A replica that starts loads its latest snapshot, and executes the entries
//! after it as the leader reports them as committed. [`Replica::reclaim`] frees the space of a state that has shrunk.
//!
//! # Loss of a quorum
//! A new cluster can be started with the state of one node: [`recover`].
#![forbid(unsafe_code)]

mod attachments;
mod fetching;
pub mod interface;
mod reclaim;
pub mod recover;
mod replica;
pub mod sessions;
pub mod snapshots;
mod timers;
mod waiting;

pub use interface::{
    Call, CallId, Discarded, Effects, Event, Failed, Fate, Halt, Members, Noted, Outcome, Status, Timer,
    Unknown, Wait,
};
pub use reclaim::Reclaim;
pub use recover::Salvaged;
pub use replica::{Config, OpenError, Replica, Wanted};
pub use sessions::Sessions;
pub use snapshots::Rule;

/// The name of earlier releases.
#[doc(hidden)]
pub use interface as seam;
