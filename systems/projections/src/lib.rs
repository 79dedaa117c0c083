//! Projections: state that is computed from all events, one after the other.
//!
//! An event store answers "what happened?". A projection answers "what holds now?", such as the balance of an account.
//! It has a *record* for each key, and each event can change some records. The state depends on the events alone, so it
//! is the same on every node, and can always be computed again.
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
//! A [`Fold`] applies events to the state. If an event lacks what a rule needs, the fold [fails](Failure): it keeps the
//! state before that event, and does not continue.
//!
//! A fold need not begin at the first event: [`state_file`] stores a state, and a fold continues from there.
//!
//! Definitions can change while the event store runs: the [`Registry`] says which projections exist. The [`Runner`] applies
//! new events to all of them. [`past`] answers questions about earlier states, and [`verify`] checks all stored data.
//!
//! A projection can also *emit* events, each exactly once, into an output stream of its own. And it can be written in Rust:
//! see [`Projection`].
//!
//! A node can limit how much memory a state takes, see [`Runner::with_most_memory`].
//!
//! The API of this crate may still change.
#![forbid(unsafe_code)]

mod changes;
mod code;
mod codec;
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
pub mod runner;
mod scope;
mod selection;
pub mod state_file;
pub mod storage;
mod value;
pub mod verify;
mod version;

pub use changes::Changes;
pub use code::{Codes, Projection};
pub use definition::{BadDefinition, Definition};
pub use fold::{Failure, Fold, Record};
pub use rebuild::{RebuildError, RebuildState};
pub use registry::Registry;
pub use runner::{Options, Runner};
pub use scope::Scope;
pub use state_file::StateFile;
pub use storage::{SnapshotError, Storage};
pub use value::Value;
pub use version::{Id, Version};
