//! Leases, which expire unless a client keeps renewing them. When a lease expires, its attached keys are
//! deleted.
//!
//! The store has no clock. Grants and renewals are log entries, and each gets a sequence number. Each node
//! starts a timer when it first sees a number ([`LeaseTimers`]). When the TTL has elapsed, the leader
//! proposes to expire the lease *if that number is still its last renewal*, so a renewal that enters the log
//! first cancels the expiry. By the leader's clock, a lease therefore lasts at least its TTL from when the
//! client sent the last acknowledged renewal.
//!
//! A client cannot renew while there is no leader. Each new leader therefore restarts all timers, and an
//! expiry is ignored if it enters the log in a later term.
//!
//! etcd keeps renewals in the leader's memory. That is cheaper, but a deposed leader can acknowledge them.

mod timers;

use std::ops::Bound;

use bytes::Bytes;
use raft::Term;
use raft::chunks::Map;
pub use timers::{Leadership, LeaseTimers};

use crate::bug::Bug;
use crate::command::{DeleteRange, Keys, LeaseId};
use crate::reply::{Answer, KvError};
use crate::store::Store;

/// The maximum lease TTL in seconds, as in etcd.
pub(crate) const MAX_LEASE_TTL: u64 = 9_000_000_000;

/// The sequence number of a grant or a renewal. All leases in a store share one counter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Renewal(pub u64);

/// A lease, whose attached keys are deleted unless it is renewed within its TTL.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Lease {
    /// The lease's ID.
    pub id: LeaseId,
    /// The TTL, which restarts with each renewal.
    pub seconds: u64,
    /// The sequence number of the lease's grant or latest renewal.
    pub renewal: Renewal,
}

/// A command that creates, renews or ends leases.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LeaseCommand {
    /// Create a lease with a TTL in seconds.
    Grant(LeaseId, u64),
    /// Restart a lease's TTL.
    Renew(LeaseId),
    /// Revoke a lease, and delete its keys in one revision.
    Revoke(LeaseId),
    /// Revoke each listed lease, unless it has been renewed after the listed renewal. The command is ignored
    /// unless it enters the log in the given term.
    Expire(Term, Vec<(LeaseId, Renewal)>),
}

/// The leases of a store. IDs and renewal numbers are encoded as big-endian map keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Leases {
    pub(crate) by_id: Map<Lease>,
    by_renewal: Map<Lease>,
    /// The attached keys, each prefixed with its lease ID.
    keys: Map<()>,
    pub(crate) last: Renewal,
}

impl Leases {
    pub(crate) fn get(&self, id: LeaseId) -> Result<Lease, KvError> {
        self.by_id.get(&id.0.to_be_bytes()).copied().ok_or(KvError::LeaseNotFound)
    }

    pub(crate) fn insert(&mut self, lease: Lease) {
        self.by_id.insert(Bytes::copy_from_slice(&lease.id.0.to_be_bytes()), lease);
        self.by_renewal.insert(Bytes::copy_from_slice(&lease.renewal.0.to_be_bytes()), lease);
    }

    fn remove(&mut self, lease: Lease) {
        self.by_id.remove(&lease.id.0.to_be_bytes());
        self.by_renewal.remove(&lease.renewal.0.to_be_bytes());
    }

    fn start(&mut self, id: LeaseId, seconds: u64) -> Answer {
        self.last.0 += 1;
        let lease = Lease { id, seconds, renewal: self.last };
        self.insert(lease);
        Answer::Lease(lease, Vec::new())
    }

    /// Returns the leases that were granted or renewed after `renewal`.
    fn renewed_after(&self, renewal: Renewal) -> Vec<Lease> {
        let after = renewal.0.to_be_bytes();
        self.by_renewal.range((Bound::Excluded(&after), Bound::Unbounded)).map(|(_, lease)| *lease).collect()
    }

    /// The keys of a lease, in order.
    pub(crate) fn keys_of(&self, id: LeaseId) -> Vec<Bytes> {
        let id = id.0.to_be_bytes();
        let from = self.keys.range((Bound::Included(&id), Bound::Unbounded));
        from.map_while(|(entry, ())| entry.starts_with(&id).then(|| entry.slice(id.len()..))).collect()
    }

    /// Returns the lowest key of a lease that is at least `start`.
    pub(crate) fn first_key_from(&self, id: LeaseId, start: &[u8]) -> Option<Bytes> {
        let id = id.0.to_be_bytes();
        let start = [&id, start].concat();
        let (entry, ()) = self.keys.range((Bound::Included(&start), Bound::Unbounded)).next()?;
        entry.starts_with(&id).then(|| entry.slice(id.len()..))
    }

    /// Moves a key from one lease to another. Either can be `LeaseId::NONE`.
    pub(crate) fn attach(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        let entry = |lease: LeaseId| [&lease.0.to_be_bytes(), key].concat();
        if from != to && from != LeaseId::NONE {
            self.keys.remove(&entry(from));
        }
        if from != to && to != LeaseId::NONE {
            self.keys.insert(entry(to).into(), ());
        }
    }
}

impl Store {
    pub(crate) fn change_leases(&mut self, command: &LeaseCommand) -> Result<Answer, KvError> {
        match *command {
            LeaseCommand::Grant(LeaseId::NONE, _) => Err(KvError::LeaseNotFound),
            LeaseCommand::Grant(_, seconds) if seconds > MAX_LEASE_TTL => Err(KvError::LeaseTooLong),
            LeaseCommand::Grant(id, _) if self.leases.get(id).is_ok() => Err(KvError::LeaseExists),
            LeaseCommand::Grant(id, seconds) => Ok(self.leases.start(id, seconds)),
            LeaseCommand::Renew(id) => {
                let lease = self.leases.get(id)?;
                self.leases.remove(lease);
                Ok(self.leases.start(id, lease.seconds))
            }
            LeaseCommand::Revoke(id) => Ok(Answer::Leases(vec![self.revoke(self.leases.get(id)?)])),
            LeaseCommand::Expire(_, ref leases) => {
                let expire = |(id, renewal): &(LeaseId, Renewal)| {
                    let lease = self.leases.get(*id).ok()?;
                    let is_over = lease.renewal == *renewal || self.has(Bug::ExpireRenewedLease);
                    is_over.then(|| self.revoke(lease))
                };
                Ok(Answer::Leases(leases.iter().filter_map(expire).collect()))
            }
        }
    }

    fn revoke(&mut self, lease: Lease) -> LeaseId {
        let keys = self.leases.keys_of(lease.id);
        let mut write = self.write();
        for key in keys {
            write.delete(&DeleteRange { keys: Keys::One(key), previous: false });
        }
        write.finish();
        self.leases.remove(lease);
        lease.id
    }

    /// Rebuilds the index from leases to keys. A snapshot stores only each key's lease ID.
    pub(crate) fn attach_keys(&mut self) {
        for (key, history) in self.keys.iter() {
            self.leases.attach(
                key,
                LeaseId::NONE,
                history.now().map_or(LeaseId::NONE, |(_, live)| live.lease),
            );
        }
    }
}
