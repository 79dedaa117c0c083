//! The Raft consensus algorithm, as a deterministic state machine without I/O.
//!
//! Raft replicates a log across several nodes. An elected leader orders the entries, and commits them once a
//! majority has stored them. A committed entry is never lost.
//!
//! This crate contains only the protocol. It uses no clock, disk, sockets or random numbers. Instead,
//! [`Raft::step`] takes an event ([`Input`]) and produces the actions that the caller must perform
//! ([`Output`]). The same inputs always produce the same outputs, so the same code runs in a server, in the
//! simulator and in the model checker.
//!
//! Read the files in this order:
//!
//! | File | About |
//! |---|---|
//! | `rules.rs` | most of the safety rules, each as a small function |
//! | [`interface`] | inputs and outputs, and which outputs have to wait for the disk |
//! | `raft.rs` | the state of a node (Figure 2), and `step`: terms, roles, writes |
//! | `election.rs` | elections, pre-votes, check-quorum (§5.2, §5.4.1) |
//! | `leader.rs`, [`progress`] | replication and commit on the leader (§5.3, §5.4.2) |
//! | `follower.rs`, [`log`] | the consistency check on the follower (§5.3) |
//! | `read.rs`, [`lease`] | linearizable reads without a log entry (dissertation §6.4) |
//! | [`membership`], `change.rs` | membership changes (§6, dissertation §4) |
//! | [`snapshot`], [`checkpoint`] | log compaction (§7) |
//! | `transfer.rs` | leadership transfer (dissertation §3.10) |
//!
//! [`invariants`] checks the safety properties of Figure 3, and [`bug`] can switch on deliberate bugs that
//! violate them. References such as `§5.2` are to the extended version of the Raft paper. "Dissertation"
//! refers to Diego Ongaro's dissertation.
#![forbid(unsafe_code)]

mod bug;
mod checkpoint;
pub mod codec;
mod entry;
mod ids;
mod interface;
mod invariants;
mod lease;
mod log;
pub mod machine;
mod membership;
mod message;
mod progress;
mod quorum;
#[cfg(feature = "script")]
pub mod script;
mod snapshot;

mod change;
pub mod chunks;
mod election;
mod follower;
mod leader;
mod mutants;
mod raft;
mod read;
mod rules;
mod transfer;
mod uncompared;

pub use bug::{Bug, Bugs, KnownBug, UnknownBug};
pub use checkpoint::Checkpoint;
pub use entry::{Command, Entry, Payload, Proposal, Request, Suffix, Wanted};
pub use ids::{EntryId, Index, Mono, NodeId, Now, RequestId, SessionId, Term, Wall};
pub use interface::{
    ClientResponse, Diverged, HardState, Input, Offer, Output, Persist, PersistId, RequestError, Role, Timer,
    Timers, Unchanged,
};
pub use invariants::{Invariants, Property, Violation};
pub use lease::Lease;
pub use log::Log;
pub use machine::StateMachine;
pub use membership::{Change, ChangeError, Membership};
pub use message::{Envelope, Message};
pub use progress::Window;
pub use quorum::Voters;
pub use raft::{Config, Raft, Restored};
pub use snapshot::Tail;
