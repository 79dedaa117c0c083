//! Deliberate bugs in the watches and leases of `raft-node`. The workloads `watch`, `lock` and `lease` find
//! them.
//!
//! More of these bugs are in [`kv_added`](crate::bugs::kv_added).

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
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 5] = BUGS;
}
