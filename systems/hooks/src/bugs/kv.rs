//! Deliberate bugs in the watches and leases of `raft-node`. The workloads `watch`, `lock` and `lease` find
//! them.
//!
//! Most of the bugs need a specific situation to trigger them, and the simulator counts how often those
//! situations occur.

use crate::bugs::{BugId, KnownBug, raft};

crate::bugs::bugs! {
    /// A deliberate bug that can be enabled in the key-value store.
    pub enum Bug;

    SkipEventsAtFailover "skip-events-at-failover":
        "watches miss the first changes that are applied in a new term"
        => "an event that a watcher never gets";
    IgnoreFutureStart "ignore-future-start":
        "a node that has not reached the start revision of a watch starts at its own revision"
        => "an event that is sent twice after reconnecting";
    StartWatchLate "start-watch-late":
        "a watch starts after the requested revision"
        => "an event that a watcher never gets";
    ExpireAtFailover "expire-at-failover":
        "a new leader expires leases immediately, because it has not tracked their time"
        => "a lock with two holders";
    ForgetLeasedKeys "forget-leased-keys":
        "after loading a snapshot, a node does not know which keys belong to a lease"
        => "a key that outlives its lease";
    IgnoreRenewal "ignore-renewal":
        "a renewal is acknowledged, but does not restart the timer of its lease"
        => "a lock with two holders";
    ExpireRenewedLease "expire-renewed-lease":
        "a lease expires although a renewal entered the log before the expiry"
        => "a lock with two holders";
    ExpireInLaterTerm "expire-in-later-term":
        "an expiry that an earlier leader proposed still counts in the term of the next"
        => "a lease that gets less than its time after a failover";
    KeepKeyInOldLease "keep-key-in-old-lease":
        "a key that moves to another lease is still deleted with the first"
        => "a lock with two holders";
    SkipInheritedLeases "skip-inherited-leases":
        "a new leader starts no timers for the leases of earlier terms"
        => "a lease that never expires";
    WatchRangeAsPrefix "watch-range-as-prefix":
        "a watch of a range gets only the keys that begin with its first key"
        => "an event that a watcher never gets";
    WatchRangeEnd "watch-range-end":
        "a watch of a range also gets the key at which the range ends"
        => "an event of a key that is not watched";
    SkipChangeOfOneKey "skip-change-of-one-key":
        "a watch of a single key looks for changes only after its next revision"
        => "an event that a watcher never gets";
    EarlyPeriodicProgress "early-periodic-progress":
        "a periodic progress notification does not wait for the events that it covers"
        => "an event that a watcher never gets";
    DropCompactedDeletion "drop-compacted-deletion":
        "a compaction removes the deletions of its own revision, at which a watch may still begin"
        => "a deletion that a watcher never gets";
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 15] = BUGS;

    const fn id(self) -> BugId {
        BugId::Server(self as u8)
    }
}

/// Returns the bugs that `raft-node` can enable: the store's bugs, and then the Raft bugs.
pub fn supported() -> Vec<KnownBug> {
    KNOWN.into_iter().chain(raft::Bug::ALL.map(|bug| *bug.known())).collect()
}
