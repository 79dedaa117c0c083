//! The status and counters that the event loop shares with the rest of the node.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};

use raft::{Membership, NodeId};
use replica::{CallOutcome, Halt};
use tokio::sync::SetOnce;
use wal::SyncTimes;

use crate::clock::Clock;
use crate::extension::Extension;
use crate::peers::Links;

/// The state of a node at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The replica's own status.
    pub replica: replica::Status,
    /// The peers to which this node's outgoing link is up. The state of the reverse links is unknown.
    pub reachable: BTreeSet<NodeId>,
    /// The reason why the node has halted, or `None` if it hasn't.
    pub halted: Option<Halt>,
}

/// Counters for the metrics. They only grow.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) turns: Counter,
    pub(crate) events: Counter,
    pub(crate) writes: Counter,
    pub(crate) reads: Counter,
    pub(crate) stale_reads: Counter,
    pub(crate) done: Counter,
    pub(crate) failed: Counter,
    pub(crate) unknown: Counter,
    pub(crate) rejected_calls: Counter,
    pub(crate) rejected_links: Counter,
    pub(crate) received: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) failed_writes: Counter,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, more: usize) {
        self.0.fetch_add(more as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Counters {
    pub(crate) fn count_outcome<R>(&self, outcome: &CallOutcome<R>) {
        match outcome {
            CallOutcome::Done(_) | CallOutcome::Leads(_) | CallOutcome::Members(_) => self.done.add(1),
            CallOutcome::Failed(_) => self.failed.add(1),
            CallOutcome::Unknown(_) => self.unknown.add(1),
        }
    }
}

/// Disk statistics for the metrics.
pub(crate) struct DiskMetrics {
    pub(crate) syncs: Arc<SyncTimes>,
    /// The number of unsynced bytes that killing the process would lose. Only `DiskKind::Lossy` tracks this.
    pub(crate) unsynced: Option<Arc<AtomicU64>>,
}

/// The node state that the event loop shares with handles, peer connections and the admin port.
pub(crate) struct Shared {
    standing: RwLock<(replica::Status, Option<Halt>)>,
    /// The applied membership, and the latest membership in the log.
    members: RwLock<[Arc<Membership>; 2]>,
    /// Set once the node has applied everything that was committed when it started.
    pub(crate) caught_up: SetOnce<()>,
    /// True if the cluster has a [default quota](crate::default_quota).
    pub(crate) has_default_quota: AtomicBool,
    pub(crate) links: Arc<Links>,
    pub(crate) counters: Counters,
    pub(crate) disk: DiskMetrics,
    pub(crate) clock: Clock,
    /// The server's request handlers. The reference is weak to avoid a cycle, because the server holds a
    /// handle to this node.
    pub(crate) extension: OnceLock<Weak<dyn Extension>>,
}

impl Shared {
    pub(crate) fn new(
        status: replica::Status,
        members: Arc<Membership>,
        links: Arc<Links>,
        disk: DiskMetrics,
        clock: Clock,
    ) -> Shared {
        let standing = RwLock::new((status, None));
        let members = RwLock::new([Arc::clone(&members), members]);
        Shared {
            standing,
            members,
            caught_up: SetOnce::new(),
            has_default_quota: AtomicBool::new(false),
            links,
            counters: Counters::default(),
            disk,
            clock,
            extension: OnceLock::new(),
        }
    }

    /// The server's extension, while the server runs.
    pub(crate) fn extension(&self) -> Option<Arc<dyn Extension>> {
        self.extension.get()?.upgrade()
    }

    /// Returns the membership that this node has applied.
    pub(crate) fn members(&self) -> Arc<Membership> {
        Arc::clone(&self.members.read().unwrap_or_else(PoisonError::into_inner)[0])
    }

    /// Returns the latest membership in this node's log, applied or not. This is for callers that prefer a
    /// possibly stale result to none.
    pub(crate) fn latest_members(&self) -> Arc<Membership> {
        Arc::clone(&self.members.read().unwrap_or_else(PoisonError::into_inner)[1])
    }

    pub(crate) fn publish_members(&self, executed: Arc<Membership>, latest: Arc<Membership>) {
        *self.members.write().unwrap_or_else(PoisonError::into_inner) = [executed, latest];
    }

    /// Publishes the replica's status, and returns the previous one.
    pub(crate) fn publish(&self, status: replica::Status, halted: Option<Halt>) -> replica::Status {
        let mut standing = self.standing.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *standing, (status, halted)).0
    }

    pub(crate) fn replica_status(&self) -> replica::Status {
        self.standing.read().unwrap_or_else(PoisonError::into_inner).0
    }

    pub(crate) fn status(&self) -> Status {
        let (replica, halted) = self.standing.read().unwrap_or_else(PoisonError::into_inner).clone();
        Status { replica, reachable: self.links.reachable(), halted }
    }
}
