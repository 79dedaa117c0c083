//! Projections, which compute state by processing all events in order.
//!
//! An event store records what happened. A projection derives the current state from those events, such as
//! the balance of each account. It keeps a *record* for each key, and each event can update some of the
//! records. The state depends only on the events, so it is the same on every node and can always be rebuilt.
//!
//! A [`Definition`] is a TOML document:
//!
//! ```toml
//! name = "balances"
//!
//! [[rule]]
//! type = "transferred"          # for events of this type; `stream` selects by stream
//! key = "data.from"             # the key of the record to change
//! sum.balance = "-data.amount"  # subtracts the amount from the record's field `balance`
//!
//! [[rule]]
//! type = "transferred"
//! key = "data.to"
//! sum.balance = "data.amount"
//! count = "received"
//! ```
//!
//! A [`Fold`] applies events to the state. If an event lacks data that a rule needs, the fold stops with a
//! [`FoldError`], and keeps the state from before that event.
//!
//! A fold doesn't have to start at the first event. It can resume from a state that [`state_file`] has saved.
//!
//! Definitions can change while the event store is running. The [`Registry`] tracks the current projections,
//! and the [`Runner`] applies new events to all of them. [`past`] serves queries about earlier states, and
//! [`verify`] checks the stored data.
//!
//! A projection can also *emit* events to its own output stream. Each event is emitted exactly once. To write
//! a projection in Rust, see [`Projection`].
//!
//! Use [`Runner::with_max_memory`] to limit how much memory a projection's state uses.
//!
//! This crate's API is not stable yet.
#![forbid(unsafe_code)]

mod changes;
mod code;
mod codec;
mod copies;
mod definition;
mod fold;
mod memory;
mod mutants;
mod outbox;
pub mod past;
mod path;
mod pattern;
mod rebuild;
pub mod registry;
mod rule;
mod runner;
mod scavenge;
mod scope;
mod selection;
pub mod state_file;
pub mod storage;
mod value;
pub mod verify;
mod version;

pub use changes::Changes;
pub use code::{Codes, Projection};
pub use copies::EmittedCopies;
pub use definition::{BadDefinition, Definition};
pub use fold::{Fold, FoldError, Record};
pub use rebuild::{RebuildError, RebuildState};
pub use registry::Registry;
pub use runner::{Options, Runner};
pub use scavenge::{ScavengeError, ScavengeImpact};
pub use scope::Scope;
pub use state_file::StateFile;
pub use storage::{SnapshotError, Storage};
pub use value::Value;
pub use version::{Id, Version};
