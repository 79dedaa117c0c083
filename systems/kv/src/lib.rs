//! A replicated key-value store with etcd-style revisions, ranges, transactions, watches and leases. It does
//! no I/O.
//!
//! Clients use this store to coordinate, for example to take locks and elect leaders. That takes more than
//! reading a key's current value. Clients must be able to write *only if a key hasn't changed since they read
//! it*, and to read *an earlier state*.
//!
//! The store therefore uses multi-version concurrency control. Each command that changes keys gets the next
//! [`Revision`], and all changes in a transaction share that revision. Each key keeps its past versions
//! (`KeyHistory`), so a client can read the state at any revision that hasn't been compacted. A deletion is
//! stored as a special version, called a tombstone.
//!
//! ```text
//! revision   2        3        4          5
//!            put a=1  put b=1  txn        delete a
//!                              put a=2
//!                              put c=1
//! a          1        1        2          -          created 2, changed 2, then 4; versions 1, 2
//! ```
//!
//! All replicas agree because the state depends only on the commands. The store uses no clocks or randomness,
//! and all of its collections are ordered. Requests that can never be valid are rejected before they enter
//! the log ([`check`]). Requests that are invalid in the current state are rejected by every replica in
//! [`apply`](raft::StateMachine::apply), and change nothing. Use [`Store::digest`] to compare replicas.
//!
//! A [`watch`] streams changes to a client as events. Keys attached to a [`Lease`] are deleted when the lease
//! expires. An active [`Alarm`] blocks some requests, such as puts. The history stays in memory until a
//! client or a [`Compactor`] compacts it. The [`auth`] module adds users and permissions.
//!
//! In two cases, etcd's behavior differs from its documentation, and this store follows the documentation:
//!
//! - A transaction is rejected if it puts a key and also deletes an open-ended range that contains the key.
//! - A range is sorted before the limit is applied, even if the request names a sort target but no sort
//!   order.
#![forbid(unsafe_code)]

mod alarm;
pub mod auth;
pub mod check;
pub mod codec;
mod command;
mod history;
mod lease;
mod range;
mod reply;
mod retention;
mod snapshot;
mod store;
mod txn;
pub mod watch;

pub use alarm::{Alarm, AlarmCause};
pub use command::{
    Command, Comparison, Condition, DeleteRange, Keys, LeaseId, Operand, Order, Put, Query, Range, ReadOnly,
    Revision, Sort, SortBy, Step, Txn,
};
pub use hooks::bugs::kv::{self as bug, Bug};
pub use lease::{Leadership, Lease, LeaseCommand, LeaseTimers, Renewal};
pub use reply::{Answer, Deleted, Image, KeyValue, KvError, Kvs, Replaced, Reply, TxnAnswer};
pub use retention::{Compactor, Retention};
pub use snapshot::Frozen;
pub use store::{Change, Store};
