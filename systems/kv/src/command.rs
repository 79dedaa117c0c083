//! Requests to the store: commands, which go through the log, and queries, which do not.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Bound;

use bytes::Bytes;

use crate::alarm::Alarm;
use crate::lease::LeaseCommand;

/// A number that counts the changes to the store's keys. A new store has revision 1; 0 or less in a request
/// means the latest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Revision(pub i64);

impl Revision {
    /// The revision of the next change.
    #[must_use]
    pub fn next(self) -> Revision {
        Revision(self.0 + 1)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The id of a lease; 0 means no lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct LeaseId(pub i64);

impl LeaseId {
    /// No lease.
    pub const NONE: LeaseId = LeaseId(0);
}

/// Bounds for a range of an ordered map.
pub(crate) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// One key, or a range of keys in byte order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Keys {
    /// A single key.
    One(Bytes),
    /// From the first key up to, but excluding, the second. Empty if the second is not greater.
    Between(Bytes, Bytes),
    /// This key and all greater ones.
    From(Bytes),
}

impl Keys {
    /// Converts from etcd's notation: an empty `end` means a single key, and a zero byte means no upper
    /// bound.
    pub fn new(key: Bytes, end: Bytes) -> Keys {
        match end[..] {
            [] => Keys::One(key),
            [0] => Keys::From(key),
            _ => Keys::Between(key, end),
        }
    }

    /// The first key.
    pub fn first(&self) -> &Bytes {
        match self {
            Keys::One(key) | Keys::Between(key, _) | Keys::From(key) => key,
        }
    }

    /// All keys that begin with this prefix.
    pub fn with_prefix(prefix: Bytes) -> Keys {
        match prefix.iter().rposition(|byte| *byte < u8::MAX) {
            Some(last) => {
                let end = [&prefix[..last], &[prefix[last] + 1]].concat();
                Keys::Between(prefix, end.into())
            }
            None => Keys::From(prefix),
        }
    }

    /// True if the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Keys::One(one) => **one == *key,
            Keys::Between(from, to) => **from <= *key && *key < **to,
            Keys::From(from) => **from <= *key,
        }
    }

    /// Returns the bounds for a range query on a map, or `None` if the range is empty. `BTreeMap::range`
    /// would panic on a reversed range.
    pub(crate) fn bounds(&self) -> Option<Bounds<'_>> {
        match self {
            Keys::One(key) => Some((Bound::Included(key), Bound::Included(key))),
            Keys::Between(from, to) if from < to => Some((Bound::Included(from), Bound::Excluded(to))),
            Keys::Between(..) => None,
            Keys::From(from) => Some((Bound::Included(from), Bound::Unbounded)),
        }
    }
}

/// A request that may change the store. It is an entry of the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Command {
    /// Write one key.
    Put(Put),
    /// Delete keys.
    DeleteRange(DeleteRange),
    /// Execute one of two lists of steps, depending on conditions, atomically.
    Txn(Txn),
    /// Remove the history before this revision.
    Compact(Revision),
    /// Grant, renew, revoke or expire leases.
    Lease(LeaseCommand),
    /// Raise or remove an alarm.
    Alarm {
        /// The alarm to raise or clear.
        alarm: Alarm,
        /// True to raise the alarm, or false to clear it.
        is_on: bool,
    },
}

impl Command {
    /// True if the command may add a value or a lease.
    pub fn grows(&self) -> bool {
        match self {
            Command::Put(_) | Command::Lease(LeaseCommand::Grant(..)) => true,
            Command::Txn(txn) => txn.puts(),
            Command::DeleteRange(_) | Command::Compact(_) | Command::Lease(_) | Command::Alarm { .. } => {
                false
            }
        }
    }
}

/// A request that only reads.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Query {
    /// Read keys.
    Range(Range),
    /// Like [`Command::Txn`], with steps that only read.
    Txn(ReadOnly),
    /// Return the size of the store's data.
    Size,
    /// Return the whole store as it is now.
    Image,
    /// Return a lease.
    Lease {
        /// The lease's ID.
        id: LeaseId,
        /// Whether to also return the keys that are attached to the lease.
        with_keys: bool,
    },
    /// Return the ids of all leases.
    Leases,
    /// Return the alarms.
    Alarms,
}

/// Write one key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Put {
    /// The key to write.
    pub key: Bytes,
    /// The new value. `None` keeps the current value, and is rejected if the key does not exist.
    pub value: Option<Bytes>,
    /// The new lease. `None` keeps the current lease, and is rejected if the key does not exist.
    pub lease: Option<LeaseId>,
    /// Whether to return the previous value.
    pub previous: bool,
}

/// Delete keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct DeleteRange {
    /// The key or key range to delete.
    pub keys: Keys,
    /// Whether to return the deleted values.
    pub previous: bool,
}

/// Read keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Range {
    /// The key or key range to read.
    pub keys: Keys,
    /// The revision to read at; 0 or less for the latest.
    pub revision: Revision,
    /// The largest number of keys to return; 0 or less for all.
    pub limit: i64,
    /// The sort order, which is applied before the limit. `None` sorts by key.
    pub sort: Option<Sort>,
    /// Whether to omit the values.
    pub keys_only: bool,
    /// Whether to return only the number of keys.
    pub count_only: bool,
    /// Only keys last changed at this revision or later; 0 for no bound.
    pub min_mod: Revision,
    /// Only keys last changed at this revision or earlier; 0 for no bound.
    pub max_mod: Revision,
    /// Only keys created at this revision or later; 0 for no bound.
    pub min_create: Revision,
    /// Only keys created at this revision or earlier; 0 for no bound.
    pub max_create: Revision,
}

impl Range {
    /// Creates a request to read all of `keys` at the latest revision.
    pub fn from_keys(keys: Keys) -> Range {
        Range {
            keys,
            revision: Revision(0),
            limit: 0,
            sort: None,
            keys_only: false,
            count_only: false,
            min_mod: Revision(0),
            max_mod: Revision(0),
            min_create: Revision(0),
            max_create: Revision(0),
        }
    }
}

/// The order of returned keys. Keys that compare equal stay in key order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Sort {
    /// The sort criterion.
    pub by: SortBy,
    /// Whether to sort in ascending or descending order.
    pub order: Order,
}

/// The field to sort by.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SortBy {
    /// The key.
    Key,
    /// The number of puts since the key was created.
    Version,
    /// The revision at which the key was created.
    Create,
    /// The revision at which the key was last changed.
    Mod,
    /// The value.
    Value,
}

/// A sort direction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Order {
    /// Smallest first.
    Ascending,
    /// Largest first.
    Descending,
}

/// A transaction, which executes `success` if all conditions hold and `failure` otherwise, in one revision.
/// All conditions, including nested ones, are evaluated before the first step. Steps see the writes of
/// earlier steps.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Txn {
    /// The conditions that decide whether `success` or `failure` is executed.
    pub conditions: Vec<Condition>,
    /// The steps to execute if all conditions hold.
    pub success: Vec<Step>,
    /// The steps to execute if any condition fails.
    pub failure: Vec<Step>,
}

impl Txn {
    fn puts(&self) -> bool {
        let puts =
            |step: &Step| matches!(step, Step::Put(_)) || matches!(step, Step::Txn(inner) if inner.puts());
        self.success.iter().chain(&self.failure).any(puts)
    }

    /// True if neither branch contains a write, even in a nested transaction.
    pub(crate) fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|step| match step {
            Step::Range(_) => true,
            Step::Put(_) | Step::DeleteRange(_) => false,
            Step::Txn(inner) => inner.is_read_only(),
        })
    }
}

/// A transaction that cannot write, and so does not need the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ReadOnly(Txn);

impl ReadOnly {
    /// Wraps a read-only transaction. If the transaction could write, returns it unchanged in `Err`.
    pub fn new(txn: Txn) -> Result<ReadOnly, Txn> {
        if txn.is_read_only() { Ok(ReadOnly(txn)) } else { Err(txn) }
    }

    /// Returns the wrapped transaction.
    pub fn txn(&self) -> &Txn {
        &self.0
    }
}

/// One step of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// Read keys.
    Range(Range),
    /// Write one key.
    Put(Put),
    /// Delete keys.
    DeleteRange(DeleteRange),
    /// A nested transaction.
    Txn(Txn),
}

/// A condition that must hold for every existing key in a range.
///
/// If the range has no keys, the version, revisions and lease are all compared as 0, and any condition on the
/// value is false.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Condition {
    /// The key or key range to test.
    pub keys: Keys,
    /// How the key's property must compare to the operand.
    pub comparison: Comparison,
    /// The property to compare, with the value to compare it against.
    pub operand: Operand,
}

/// The comparison operator in a transaction's condition.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Comparison {
    /// The key's property equals the operand.
    Equal,
    /// The key's property differs from the operand.
    NotEqual,
    /// The key's property is greater than the operand.
    Greater,
    /// The key's property is less than the operand.
    Less,
}

impl Comparison {
    /// True if the comparison holds, given that `found` is `property.cmp(operand)`.
    pub(crate) fn holds(self, found: Ordering) -> bool {
        match self {
            Comparison::Equal => found == Ordering::Equal,
            Comparison::NotEqual => found != Ordering::Equal,
            Comparison::Greater => found == Ordering::Greater,
            Comparison::Less => found == Ordering::Less,
        }
    }
}

/// The property of a key that is compared, and the operand.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Operand {
    /// The number of puts since the key was created.
    Version(i64),
    /// The revision at which the key was created.
    Create(Revision),
    /// The revision at which the key was last changed.
    Mod(Revision),
    /// The key's value, compared byte by byte.
    Value(Bytes),
    /// The ID of the lease that the key is attached to.
    Lease(LeaseId),
}
