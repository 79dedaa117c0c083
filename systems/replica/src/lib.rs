//! A replica that combines Raft, the write-ahead log and a state machine. It uses no sockets or timers.
//!
//! The Raft core returns a list of actions ([`raft::Output`]), and this crate executes them in the right
//! order. A [`Replica`] persists state, holds back the messages that depend on that state, applies committed
//! entries and responds to clients.
//!
//! A replica is deterministic. Peer messages, timeouts, client calls and disk results come in as [`Event`]s,
//! and all output goes out as [`Effects`]. A server and the simulator can therefore run the same code,
//! including crash recovery and the logic that reports a write as *failed* or *unknown*. See
//! `examples/three_replicas.rs` for a minimal cluster.
//!
//! # Persist, then send
//! A message that depends on durable state, such as a vote or an acknowledgment, waits until all earlier
//! writes are on disk. Writes that arrive while the disk is busy are merged into one write and one sync
//! (group commit). The caller passes each event to [`Replica::step`], and then calls [`Replica::flush`].
//! Flushing submits all new client requests to the Raft core as one batch, and starts the next disk write.
//!
//! # Exactly once
//! Every write has a request ID, so that a retried write is applied only once. The ID comes from the client
//! or from this node's session ([`sessions`]). A node opens its session when it first learns of a leader,
//! using a random session ID that the caller provides. Writes wait until the session is open.
//!
//! # Snapshots
//! The replica periodically saves the state and the session table as a snapshot, and discards older log
//! entries ([`snapshots`]). On startup, it loads the latest snapshot, and applies later entries once the
//! leader reports that they are committed. [`Replica::reclaim`] frees disk space after the state has shrunk.
//!
//! # Loss of a quorum
//! If a majority of the nodes is permanently lost, [`recover`] starts a new cluster from one surviving node's
//! state.
#![forbid(unsafe_code)]

mod attachments;
mod fetch_window;
mod fetching;
mod interface;
mod reclaim;
pub mod recover;
mod replica;
pub mod sessions;
mod snapshots;
mod timers;
mod waiting;

pub use interface::{
    Call, CallId, CallOutcome, Discarded, Effects, Event, Failed, Fate, Halt, Members, Noted, Status, Timer,
    Unknown, Wait,
};
pub use reclaim::Reclaim;
pub use recover::Salvaged;
pub use replica::{Config, OpenError, Replica, Wanted};
pub use sessions::Sessions;
pub use snapshots::Rule;
