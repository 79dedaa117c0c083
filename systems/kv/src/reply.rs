//! The replies of the store.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use raft::Membership;

use crate::alarm::Alarm;
use crate::codec::Malformed;
use crate::command::{LeaseId, Revision};
use crate::lease::Lease;
use crate::store::Store;

/// A key at one revision.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision at which the key was created.
    pub create: Revision,
    /// The revision at which the key was last changed.
    pub modified: Revision,
    /// The number of puts since the key was created.
    pub version: i64,
    /// The lease that the key is attached to, or [`LeaseId::NONE`].
    pub lease: LeaseId,
}

/// The result of a request, and the store's revision.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Reply {
    /// The store's revision after the request.
    pub revision: Revision,
    /// The result, or the reason why the request was rejected.
    pub result: Result<Answer, KvError>,
}

/// The result of a successful request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Answer {
    /// The result of a range read.
    Range(Kvs),
    /// The result of a put.
    Put(Replaced),
    /// The result of a delete.
    DeleteRange(Deleted),
    /// The result of a transaction.
    Txn(TxnAnswer),
    /// The compaction succeeded.
    Compacted,
    /// The members after a membership change.
    Members(Arc<Membership>),
    /// The approximate size in bytes of keys, values and history.
    Size(usize),
    /// The whole store.
    Image(Image),
    /// The lease that was granted, renewed or queried, and its keys if they were requested.
    Lease(Lease, Vec<Bytes>),
    /// All leases for a query, or the leases that a command revoked.
    Leases(Vec<LeaseId>),
    /// All alarms for a query, or the alarm that a command raised or cleared.
    Alarms(Vec<Alarm>),
}

/// A copy of a store that does not change. It shares its data with the original, so it costs little memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Image(Arc<Store>);

impl Image {
    pub(crate) fn from_store(store: &Store) -> Image {
        Image(Arc::new(store.clone()))
    }

    /// The store at the time of the copy.
    pub fn store(&self) -> &Store {
        &self.0
    }
}

impl Hash for Image {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.revision().hash(state);
    }
}

/// The result of a range read.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Kvs {
    /// The keys, unless only their number was requested.
    pub kvs: Vec<KeyValue>,
    /// Whether there are more keys than the limit.
    pub more: bool,
    /// The number of all keys in the range, regardless of the limit and of bounds on revisions.
    pub count: i64,
}

/// The result of a put.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Replaced {
    /// The previous version, if there was one and it was requested.
    pub previous: Option<KeyValue>,
}

/// The result of a delete.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Deleted {
    /// The number of deleted keys.
    pub count: i64,
    /// The deleted versions, if they were requested.
    pub previous: Vec<KeyValue>,
}

/// The result of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct TxnAnswer {
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The result of each executed step, and the revision after that step.
    pub answers: Vec<(Revision, Answer)>,
}

/// The reason why a request was rejected. Except for `Malformed`, the messages match etcd's exactly, because
/// its clients compare them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum KvError {
    /// A key is empty.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// A put keeps the value or lease of a key that does not exist.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// A transaction has more steps or conditions than the [limit](crate::check::MAX_OPS).
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    /// A transaction would write one key twice.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// The revision is compacted.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The revision does not exist yet.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// The lease does not exist.
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    /// A lease with this id exists.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// The lease's TTL exceeds `MAX_LEASE_TTL`.
    #[error("etcdserver: too large lease TTL")]
    LeaseTooLong,
    /// There is an alarm for [`NoSpace`](crate::AlarmCause::NoSpace).
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    /// There is an alarm for [`Corrupt`](crate::AlarmCause::Corrupt).
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    /// An entry of the log is not a valid command. All replicas skip it.
    #[error("etcdserver: the command {0}")]
    Malformed(#[from] Malformed),
}
