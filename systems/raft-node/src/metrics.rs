//! Store and node metrics, exported under etcd's metric names.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize};

use kv::{Revision, Store};
use node::{Figure, MetricsPage};

use crate::services::Services;

/// Store statistics as of the last applied entry.
#[derive(Debug, Default)]
pub(crate) struct Latest {
    revision: AtomicI64,
    compacted: AtomicI64,
    bytes: AtomicUsize,
    has_alarms: AtomicBool,
}

impl Latest {
    pub(crate) fn note(&self, store: &Store) {
        self.revision.store(store.revision().0, Relaxed);
        self.compacted.store(store.compacted().0, Relaxed);
        self.bytes.store(store.bytes(), Relaxed);
        self.has_alarms.store(store.has_alarms(), Relaxed);
    }

    /// Returns a message if the store has an active alarm, which makes the node unhealthy.
    pub(crate) fn alarm_notice(&self) -> Option<String> {
        self.has_alarms.load(Relaxed).then(|| "ALARM: see `etcdctl alarm list`".to_owned())
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision(self.revision.load(Relaxed))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed) as u64
    }
}

/// Renders the body of the `/metrics` response.
pub(crate) fn page(services: &Services) -> String {
    let mut more = MetricsPage::default();
    services.api.operators().add_metrics(&mut more);
    services.calls.add_to(&mut more);
    services.api.handle().metrics(&figures(services)) + &more.into_text()
}

fn figures(Services { api, watches, .. }: &Services) -> Vec<Figure> {
    let status = api.handle().status().replica;
    let latest = api.latest();
    // Alert rules divide by the quota, so don't report 0. Without a quota, the limit is the memory size.
    let quota = api.quota().unwrap_or_else(node::memory);
    let (streams, watches) = watches.counts();
    let [revision, compacted] =
        [&latest.revision, &latest.compacted].map(|one| one.load(Relaxed).max(0).unsigned_abs());
    let figures = [
        ("etcd_server_has_leader", "Whether this node knows a leader", status.leader.is_some().into()),
        (
            "etcd_server_is_leader",
            "Whether this node is the leader",
            (status.leader == Some(status.id)).into(),
        ),
        (
            "etcd_server_leader_changes_seen_total",
            "Current Raft term, which increases with each election",
            status.term.0,
        ),
        ("etcd_server_proposals_committed_total", "Committed entries", status.commit.0),
        ("etcd_server_proposals_applied_total", "Applied entries", status.applied.0),
        ("etcd_server_proposals_pending", "Pending requests", status.waiting as u64),
        ("etcd_server_quota_backend_bytes", "Storage quota, or the memory size if there is no quota", quota),
        ("etcd_mvcc_db_total_size_in_bytes", "Size of the store", latest.bytes()),
        (
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Size of the store that is in use, which is all of it",
            latest.bytes(),
        ),
        ("etcd_debugging_mvcc_current_revision", "Current revision", revision),
        ("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction", compacted),
        ("etcd_debugging_mvcc_watch_stream_total", "Open watch streams", streams as u64),
        ("etcd_debugging_mvcc_watcher_total", "Watches", watches as u64),
    ];
    figures.map(|(name, help, value)| Figure { name, help, value }).into()
}
