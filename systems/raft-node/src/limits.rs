//! The limits on the size of the store and of requests.

/// etcd's default storage quota, in bytes.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// The limits that a node applies to the requests of its own clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    /// The store size at which writes are rejected.
    pub(crate) quota: Quota,
    /// The maximum size of a command, in bytes.
    pub(crate) request_bytes: usize,
    /// The maximum number of conditions in a transaction, and of steps in each branch.
    pub(crate) txn_ops: usize,
}

impl Limits {
    /// The maximum size of an incoming message. As in etcd, it is 512 KiB above the command limit, so that
    /// most oversized requests get etcd's error instead of the gRPC library's.
    pub(crate) fn message_bytes(self) -> usize {
        self.request_bytes + 512 * 1024
    }

    /// The maximum size of a JSON request. It fits the largest message, with base64 and field names.
    pub(crate) fn json_bytes(self) -> usize {
        2 * self.message_bytes()
    }
}

/// The setting of `--quota-backend-bytes`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Quota {
    /// 2 GiB if the cluster has a [default quota](node::default_quota), and otherwise unlimited.
    Default,
    /// No limit.
    Unlimited,
    /// This many bytes.
    Bytes(u64),
}

impl Quota {
    /// Interprets the flag's value as etcd does.
    pub(crate) fn from_flag(bytes: i64) -> Quota {
        match bytes {
            0 => Quota::Default,
            ..0 => Quota::Unlimited,
            _ => Quota::Bytes(bytes.unsigned_abs()),
        }
    }

    /// Returns the quota in bytes, or `None` if there is no limit.
    pub(crate) fn bytes(self, has_default_quota: bool) -> Option<u64> {
        match self {
            Quota::Default => has_default_quota.then_some(DEFAULT_QUOTA),
            Quota::Unlimited => None,
            Quota::Bytes(bytes) => Some(bytes),
        }
    }
}
