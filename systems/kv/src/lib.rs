//! A replicated key-value map with etcd's semantics: revisions, ranges, transactions, watches and leases. It does no I/O.
//!
//! **Problem.** Clients coordinate through this map: they take locks, elect leaders, watch keys. The current
//! value of a key is not enough for that. They must be able to write *only if the key has not changed since
//! it was read*, and to read *the state at an earlier change*.
//!
//! **Idea.** The store counts its changes. Each command that changes something gets the next [`Revision`],
//! and so do all of its changes: a transaction is one revision. Each key keeps its versions ([`KeyHistory`]),
//! so a read can name any revision that has not been compacted, and gets the state at that revision
//! (multi-version concurrency control). A deletion is a version, too (a tombstone).
//!
//! ```text
//! revision   2        3        4          5
//!            put a=1  put b=1  txn        delete a
//!                              put a=2
//!                              put c=1
//! a          1        1        2          -          created 2, changed 2, then 4; versions 1, 2
//! ```
//!
//! **Why all replicas agree.** The state is a function of the commands: there is no clock, no randomness, and
//! all collections are ordered. Requests that are invalid whatever the state ([`check`]) are refused before
//! they enter the log. Others are refused in [`apply`](raft::StateMachine::apply), on each replica alike, and
//! change nothing. Replicas can be compared by [`Store::digest`].
//!
//! **Beside the keys.** A [`watch`] reads the history as events. A [`Lease`] deletes its keys when it is not renewed. An
//! [`Alarm`] stops writes. The history stays in memory until it is compacted, by a client or by a [`Compactor`].
//!
//! In two cases the store follows etcd's documentation where etcd itself does not: within one transaction, a put collides
//! also with a delete that has no end; and a sort target without an order is applied before the limit.
#![forbid(unsafe_code)]

mod alarm;
pub mod bug;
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

pub use alarm::{Alarm, Trouble};
pub use command::{
    Command, Comparison, Condition, DeleteRange, Keys, LeaseId, Operand, Order, Put, Query, Range, ReadOnly,
    Revision, Sort, SortBy, Step, Txn,
};
pub use history::KeyHistory;
pub use lease::{LONGEST_LEASE, Leadership, Lease, LeaseCommand, LeaseTimers, Renewal};
pub use reply::{Answer, Deleted, Image, KeyValue, Kvs, Refusal, Replaced, Reply, TxnAnswer};
pub use retention::{Compactor, Retention};
pub use snapshot::Frozen;
pub use store::{Change, Store};
