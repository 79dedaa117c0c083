//! Store requests and key names.
//!
//! An object with a single key uses its own name as the key. An object with several keys names them
//! `name/part`, so that one range covers them all. Object names never contain a slash.

use std::fmt::Display;

use bytes::Bytes;
use history::Key;

/// A request to a store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Read keys, linearizably.
    Range(Keys),
    /// Write one key.
    Put(Put),
    /// Several steps in one transaction.
    Txn(Txn),
    /// Create a lease with the given TTL in seconds.
    Grant(Lease, u64),
    /// Renew a lease, which restarts its TTL.
    Renew(Lease),
    /// Revoke a lease.
    Revoke(Lease),
    /// Compact the store, discarding old versions from before this revision.
    Compact(Revision),
    /// Watch keys, and receive the next batch of change events.
    Watch(Watch),
}

/// The id of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease(pub i64);

/// A request for the events that are pending or arrive shortly. The client keeps the stream open, and reuses
/// it for a later call that starts [where this call ends](super::Events::next).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The keys to watch.
    pub keys: Keys,
    /// The revision to start at, or `None` for the store's next revision.
    pub from: Option<Revision>,
    /// Whether to request a progress notification. If false, the watch subscribes to periodic notifications.
    pub requests_progress: bool,
}

/// One key or a range of keys, in byte order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Keys {
    /// A single key.
    One(Bytes),
    /// A half-open range from the first key to the second. As in etcd, a single zero byte as the second key
    /// makes the range unbounded.
    Between(Bytes, Bytes),
}

/// Write one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// The key to write.
    pub key: Bytes,
    /// The value to write.
    pub value: Bytes,
}

/// A transaction. If all conditions hold, all steps execute atomically in one revision. Otherwise, no step
/// executes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Txn {
    /// The conditions that must all hold for the steps to execute.
    pub conditions: Vec<Condition>,
    /// The reads and writes to execute, in order.
    pub steps: Vec<Step>,
}

/// A condition on a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Condition {
    /// The key to test.
    pub key: Bytes,
    /// The state that the key must have.
    pub expected: Expected,
}

/// The state that a condition requires of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expected {
    /// The key has this value.
    Value(Bytes),
    /// The key was last modified at this revision. Revision 0 means that the key does not exist.
    Modified(Revision),
}

/// One step of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Read keys.
    Range(Keys),
    /// Write one key.
    Put(Put),
    /// Write one key and attach it to a lease.
    PutWith(Put, Lease),
    /// Delete one key.
    Delete(Bytes),
}

/// A counter that the store increments with each change. Revision 0 precedes the first change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Revision(pub i64);

impl Request {
    /// Returns true if the request may modify the store.
    pub fn changes(&self) -> bool {
        match self {
            Request::Range(_) | Request::Watch(_) => false,
            Request::Put(_)
            | Request::Grant(..)
            | Request::Renew(_)
            | Request::Revoke(_)
            | Request::Compact(_) => true,
            Request::Txn(txn) => txn.steps.iter().any(|step| !matches!(step, Step::Range(_))),
        }
    }

    /// Reads several keys in one transaction.
    pub(crate) fn read_each(keys: impl Iterator<Item = Bytes>) -> Request {
        Request::Txn(Txn { conditions: Vec::new(), steps: keys.map(read_step).collect() })
    }
}

/// Returns the name of the object that an op targets. Workloads without keys have a single object.
pub(crate) fn object(key: Option<&Key>) -> &str {
    key.map_or("object", Key::as_str)
}

/// Returns the key of a single-key object.
pub(crate) fn whole(object: &str) -> Bytes {
    Bytes::copy_from_slice(object.as_bytes())
}

/// Returns the store key `object/part`, for an object that is stored under several keys.
pub(crate) fn part(object: &str, part: impl Display) -> Bytes {
    Bytes::from(format!("{object}/{part}"))
}

/// Returns the range of all keys that start with `object/`. The range ends at `object0`, because `0` is the
/// byte after `/`.
pub(crate) fn parts(object: &str) -> Keys {
    Keys::Between(Bytes::from(format!("{object}/")), Bytes::from(format!("{object}0")))
}

/// Encodes a number as a decimal string.
pub(crate) fn text(number: impl Display) -> Bytes {
    Bytes::from(number.to_string())
}

/// A step that reads a key.
pub(crate) fn read_step(key: Bytes) -> Step {
    Step::Range(Keys::One(key))
}

/// Returns the condition that `key` was last modified at revision `since`.
pub(crate) fn unchanged(key: Bytes, since: Revision) -> Condition {
    Condition { key, expected: Expected::Modified(since) }
}
