//! Lease expiry timers, which run on one node's clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Mono, NodeId, Term};

use super::{Lease, LeaseCommand, Renewal};
use crate::bug::Bug;
use crate::command::{Command, LeaseId};
use crate::store::Store;

/// The interval at which a lease's expiry is proposed again until it is applied. Each retry moves the
/// deadline, so the interval must be under a second for the reported TTL to stay at 0.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of leases that one command expires.
const BATCH: usize = 10_000;

/// A node's view of the current leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The ID of the local node.
    pub node: NodeId,
    /// The node's current term.
    pub term: Term,
    /// The leader of that term, if the node knows it.
    pub leader: Option<NodeId>,
}

/// The deadlines of all leases. Followers track them too, so that they can report the remaining TTL to
/// clients.
#[derive(Clone, Debug, Default)]
pub struct LeaseTimers {
    leadership: Option<Leadership>,
    /// The highest renewal number that `tick` has processed.
    seen: Renewal,
    timers: BTreeMap<LeaseId, (Renewal, Mono)>,
    by_end: BTreeSet<(Mono, LeaseId)>,
}

impl LeaseTimers {
    /// Starts timers for new renewals. On the leader, returns a command that expires the overdue leases. Read
    /// `now` after the store's last change, or a timer could start before its renewal.
    pub fn tick(&mut self, store: &Store, leadership: Leadership, now: Mono) -> Option<Command> {
        let is_new = self.leadership != Some(leadership);
        if is_new {
            *self = LeaseTimers { leadership: Some(leadership), ..LeaseTimers::default() };
            if store.has(Bug::SkipInheritedLeases) {
                self.seen = store.leases.last;
            }
        }
        let gives_time = !(is_new && store.has(Bug::ExpireAtFailover));
        for Lease { id, seconds, renewal } in store.leases.renewed_after(self.seen) {
            if store.has(Bug::IgnoreRenewal) && self.timers.contains_key(&id) {
                continue;
            }
            self.set(id, renewal, now.after(Duration::from_secs(if gives_time { seconds } else { 0 })));
        }
        self.seen = store.leases.last;
        self.forget_revoked(store);
        if leadership.leader != Some(leadership.node) {
            return None;
        }
        let mut expired = Vec::new();
        while expired.len() < BATCH
            && let Some(&(end, id)) = self.by_end.first().filter(|(end, _)| *end <= now)
        {
            if let Ok(lease) = store.leases.get(id) {
                self.set(id, lease.renewal, now.after(RETRY_INTERVAL));
                expired.push((id, lease.renewal));
            } else {
                self.timers.remove(&id);
                self.by_end.remove(&(end, id));
            }
        }
        (!expired.is_empty()).then_some(Command::Lease(LeaseCommand::Expire(leadership.term, expired)))
    }

    /// How many whole seconds a lease has left.
    pub fn seconds_left(&self, lease: Lease, now: Mono) -> u64 {
        let timer = self.timers.get(&lease.id).filter(|(renewal, _)| *renewal == lease.renewal);
        timer.map_or(lease.seconds.saturating_sub(1), |(_, end)| end.since(now).as_secs())
    }

    fn set(&mut self, id: LeaseId, renewal: Renewal, end: Mono) {
        if let Some((_, earlier)) = self.timers.insert(id, (renewal, end)) {
            self.by_end.remove(&(earlier, id));
        }
        self.by_end.insert((end, id));
    }

    /// Removes the timers of revoked leases. To amortize the scan, this waits until they make up more than
    /// half of all timers.
    fn forget_revoked(&mut self, store: &Store) {
        if self.timers.len() > 2 * store.leases.by_id.len() {
            self.timers.retain(|id, _| store.leases.get(*id).is_ok());
            self.by_end.retain(|(_, id)| self.timers.contains_key(id));
        }
    }
}
