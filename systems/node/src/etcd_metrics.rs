//! Exports disk and peer metrics under etcd's names, so that etcd's alerts and dashboards work.

use std::sync::Arc;

use raft::NodeId;

use crate::metrics::MetricsPage;
use crate::peers::Link;
use crate::shared::Shared;

/// A per-peer counter: its name, its help text, and the function that reads it.
type PeerCounter = (&'static str, &'static str, fn(&Link) -> u64);

const PEER_COUNTERS: [PeerCounter; 2] = [
    ("etcd_network_peer_sent_bytes_total", "Bytes sent to a peer", Link::sent_bytes),
    ("etcd_network_peer_sent_failures_total", "Failed connections and dropped messages", Link::failures),
];

/// Adds the etcd-compatible metrics to `page`. `member_id` maps a node ID to its etcd member ID, for labels.
pub(crate) fn add(page: &mut MetricsPage, shared: &Shared, member_id: &dyn Fn(NodeId) -> u64) {
    let counters = &shared.counters;
    page.counter("etcd_server_proposals_failed_total", "Failed writes", counters.failed_writes.get());
    let syncs = "etcd_disk_wal_fsync_duration_seconds";
    page.head(syncs, "Sync latency", "histogram");
    page.histogram(syncs, "", shared.disk.syncs.histogram());

    let with_label = |(peer, link)| (format!("To=\"{:x}\"", member_id(peer)), link);
    let links: Vec<(String, Arc<Link>)> = shared.links.all().into_iter().map(with_label).collect();
    let received = counters.received_bytes.get();
    page.counter("etcd_network_peer_received_bytes_total", "Bytes received from peers", received);
    for (name, help, value) in PEER_COUNTERS {
        page.head(name, help, "counter");
        for (label, link) in &links {
            page.line(&format!("{name}{{{label}}}"), value(link));
        }
    }
    let round_trips = "etcd_network_peer_round_trip_time_seconds";
    page.head(round_trips, "Round-trip time to a peer", "histogram");
    for (label, link) in &links {
        page.histogram(round_trips, label, &link.round_trips);
    }
}
