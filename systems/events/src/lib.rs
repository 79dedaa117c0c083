//! The replicated state machine for an event store. It keeps the events from all streams in one total order,
//! and does no I/O.
//!
//! Clients append events to streams. An append can specify the state that it expects the stream to be in. If
//! two clients act on the same state, only one of their appends succeeds (optimistic concurrency control).
//! Each event has a *revision* in its stream and a *position* in `$all`, the sequence of all events. Metadata
//! changes and deletions are events too.
//!
//! The [`Store`] is a Raft state machine, so its state depends only on the log. Events get their positions
//! when an append is applied, and a rejected append consumes no positions. Each append is a single log entry,
//! which makes it atomic. Reads use a [`Cursor`] on a [`View`], an immutable snapshot of the store.
//!
//! Recent events are kept in memory. Once they reach a [size limit](Limits), they are written to an event
//! [file](mod@file), which is identical on every node. Each stream category and each event type has an index
//! stream, which holds [`links`] to the matching events. A [`group`] distributes events among competing
//! consumers. [`access`] has the users, and decides which streams they may read and change. A [`Scavenge`]
//! erases deleted events.
//!
//! This crate's API is not stable yet.
#![forbid(unsafe_code)]

pub mod access;
pub mod append;
pub mod audit;
pub mod bug;
mod codec;
mod command;
pub mod cursor;
pub mod delete_guard;
mod event;
mod expected;
mod file;
pub mod filter;
mod gaps;
pub mod group;
pub mod links;
mod metadata;
mod multi_append;
mod recent;
mod reply;
mod scavenge;
mod snapshot;
mod store;
mod tail;
mod view;

pub use append::{Append, Write};
pub use bug::Bug;
pub use codec::Malformed;
pub use command::{Command, Delete};
pub use cursor::Cursor;
pub use event::{Event, EventId, NewEvent};
pub use expected::{Expected, State};
pub use file::{Archive, Damaged, Files, NoFiles};
pub use filter::Filter;
pub use gaps::PositionOverflowError;
pub use multi_append::{Condition, MultiAppend};
pub use reply::{Reply, StoreError};
pub use scavenge::Scavenge;
pub use snapshot::Frozen;
pub use store::Store;
pub use tail::Limits;
pub use view::View;
