//! The replicated state machine of an event store: streams of events, in one total order. It does no I/O.
//!
//! Clients append events to streams. They can name the state in which they expect a stream, so if two clients decide on
//! the same state, only one append succeeds (optimistic concurrency). Each event has a *revision* in its stream and a
//! *position* in `$all`, the order of all events. Changes to a stream's metadata and deletions are events, too.
//!
//! The [`Store`] is a state machine of Raft, and its state depends on the log alone: events get their positions when an
//! append is applied, and a refused append uses up none. An append is a single log entry, so it is never visible in
//! part. Reads use a [`Cursor`] on a [`View`], which does not change while the store does.
//!
//! The latest events are in memory. When there are [many](Limits), they are written to an event [file](mod@file), which
//! is the same on every node. Categories and types are streams of [`links`], and a [`group`] shares events among consumers.
//!
//! The API of this crate may still change.
#![forbid(unsafe_code)]

pub mod append;
pub mod audit;
pub mod bug;
mod codec;
pub mod command;
pub mod cursor;
pub mod event;
pub mod expected;
pub mod file;
pub mod filter;
mod gaps;
pub mod group;
pub mod links;
mod metadata;
mod multi_append;
mod recent;
mod reply;
mod snapshot;
mod store;
mod tail;
mod view;

pub use append::{Append, Write};
pub use bug::{Bug, Bugs};
pub use codec::Malformed;
pub use command::{Command, Delete};
pub use cursor::Cursor;
pub use event::{Event, EventId, NewEvent};
pub use expected::{Expected, State};
pub use file::{Archive, Damaged, Files, NoFiles};
pub use filter::Filter;
pub use gaps::PositionOverflowError;
pub use multi_append::{Condition, MultiAppend};
pub use reply::{Refusal, Reply};
pub use snapshot::Frozen;
pub use store::Store;
pub use tail::Limits;
pub use view::View;
