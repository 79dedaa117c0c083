//! The calls to a store, and the names of keys.
//!
//! An object with one key uses the object's own name. One with several keys uses `name/part` for each, so that
//! one range covers them. No object's name contains a slash.

use std::fmt::Display;

use bytes::Bytes;
use history::Key;

/// Any call to a store. [`Request`] is released, so later kinds of call stand beside it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Call {
    /// One of the released kinds.
    Request(Request),
    /// Start the time of a lease anew.
    Renew(Lease),
}

impl Call {
    /// Whether it could change something.
    pub fn changes(&self) -> bool {
        match self {
            Call::Request(request) => request.changes(),
            Call::Renew(_) => true,
        }
    }
}

/// One call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Read keys, linearizably.
    Range(Keys),
    /// Write one key.
    Put(Put),
    /// Several steps in one transaction.
    Txn(Txn),
    /// Create a lease that lasts so many seconds.
    Grant(Lease, u64),
    /// End a lease.
    Revoke(Lease),
    /// Remove the history before a revision.
    Compact(Revision),
    /// Receive events.
    Watch(Watch),
}

/// The id of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease(pub i64);

/// Receive the events that are there or arrive soon. The client keeps the stream open, and uses it for a later call that
/// begins [where this one ends](super::Events::next).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The keys.
    pub keys: Keys,
    /// The first revision; `None` for the next one.
    pub from: Option<Revision>,
    /// Whether to ask for a progress note. If not, the watch subscribes to periodic ones.
    pub requests_progress: bool,
}

/// One key or a range of keys, in byte order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Keys {
    /// This key.
    One(Bytes),
    /// From the first up to, but not including, the second. As in etcd, a second key of one zero byte means no end.
    Between(Bytes, Bytes),
}

/// Write one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// The key.
    pub key: Bytes,
    /// Its new value.
    pub value: Bytes,
}

/// Executes all steps in one revision if all conditions hold; otherwise none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Txn {
    /// The conditions.
    pub conditions: Vec<Condition>,
    /// The steps.
    pub steps: Vec<Step>,
}

/// A condition on a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Condition {
    /// The key.
    pub key: Bytes,
    /// What must hold for it.
    pub expected: Expected,
}

/// What must hold for a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expected {
    /// It has this value.
    Value(Bytes),
    /// Its last change was at this revision; 0 if it does not exist.
    Modified(Revision),
}

/// One step of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Read keys.
    Range(Keys),
    /// Write one key.
    Put(Put),
    /// Write one key, which then belongs to a lease.
    PutWith(Put, Lease),
    /// Delete one key.
    Delete(Bytes),
}

/// A store's count of its own changes. 0 means before the first one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Revision(pub i64);

impl Request {
    /// Whether it could change something.
    pub fn changes(&self) -> bool {
        match self {
            Request::Range(_) | Request::Watch(_) => false,
            Request::Put(_) | Request::Grant(..) | Request::Revoke(_) | Request::Compact(_) => true,
            Request::Txn(txn) => txn.steps.iter().any(|step| !matches!(step, Step::Range(_))),
        }
    }

    /// Reads several keys in one transaction.
    pub(crate) fn look_at_each(keys: impl Iterator<Item = Bytes>) -> Request {
        Request::Txn(Txn { conditions: Vec::new(), steps: keys.map(look).collect() })
    }
}

/// The name of the object that an op is about. Workloads without keys have a single object.
pub(crate) fn object(key: Option<&Key>) -> &str {
    key.map_or("object", Key::as_str)
}

/// The key of an object that has only one.
pub(crate) fn whole(object: &str) -> Bytes {
    Bytes::copy_from_slice(object.as_bytes())
}

/// The key of one part of an object.
pub(crate) fn part(object: &str, part: impl Display) -> Bytes {
    Bytes::from(format!("{object}/{part}"))
}

/// All parts of an object. The byte after `/` is `0`, so `name0` is the end of the range.
pub(crate) fn parts(object: &str) -> Keys {
    Keys::Between(Bytes::from(format!("{object}/")), Bytes::from(format!("{object}0")))
}

/// A number as text.
pub(crate) fn text(number: impl Display) -> Bytes {
    Bytes::from(number.to_string())
}

/// A step that reads a key.
pub(crate) fn look(key: Bytes) -> Step {
    Step::Range(Keys::One(key))
}

/// The condition that the key has not changed since that revision.
pub(crate) fn unchanged(key: Bytes, since: Revision) -> Condition {
    Condition { key, expected: Expected::Modified(since) }
}
