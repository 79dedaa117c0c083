//! Tests `Replica::reclaim`, which frees disk space on request even if no snapshot is due.

use raft::Index;
use replica::Reclaim;

use crate::cluster::{Cluster, N1, N2, N3, NODES, config, lines};

#[test]
fn idle_node_removes_its_old_segments_and_loses_nothing() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.write_lines(N1, 0, 60);
    cluster.heartbeat(N1);
    for id in NODES {
        assert!(cluster.files(id, ".seg").len() > 5, "{id}");
        assert_eq!(cluster.reclaim(id, Reclaim::All), Some(Ok(())), "{id}");
        let status = cluster.replica(id).status();
        assert_eq!((status.snapshot, status.base), (status.applied, status.applied), "{id}");
        assert_eq!(cluster.files(id, ".seg").len(), 1, "{id}");
        assert_eq!(cluster.reclaim(id, Reclaim::All), Some(Ok(())), "{id} has nothing left to do");
    }

    cluster.restart_all();
    cluster.elect(N2);
    cluster.write_lines(N2, 60, 61);
    cluster.heartbeat(N2);
    for id in NODES {
        assert_eq!(cluster.journal(id), lines(0, 61), "{id}");
    }
}

#[test]
fn tail_is_kept_on_request() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.write_lines(N1, 0, 20);
    assert_eq!(cluster.reclaim(N1, Reclaim::Shrunk), Some(Ok(())));
    let status = cluster.replica(N1).status();
    assert_eq!(status.snapshot.0 - status.base.0, cluster.config.tail.usual);
}

#[test]
fn leader_keeps_the_entries_that_a_live_follower_needs() {
    let mut cluster = Cluster::new().led_by(N1);
    cluster.write_lines(N1, 0, 20);
    cluster.stuck.insert(N3);
    let acknowledged = cluster.replica(N3).status().last.index;
    cluster.write_lines(N1, 20, 24);
    assert_eq!(cluster.reclaim(N1, Reclaim::All), Some(Ok(())));
    assert_eq!(cluster.replica(N1).status().base, acknowledged);
}

#[test]
fn full_disk_fails_the_request_but_not_the_node() {
    let mut config = config(u64::MAX);
    config.log.segment_size = 64 << 10;
    let mut cluster = Cluster::with(config).led_by(N1);
    cluster.write_lines(N1, 0, 10);
    let used: usize = cluster.disks[&N1].image().values().map(Vec::len).sum();
    cluster.disks[&N1].set_capacity(used as u64 + 40);

    let failure = cluster.reclaim(N1, Reclaim::All).unwrap().unwrap_err();
    assert!(failure.is_for_lack_of_room(), "{failure}");
    assert_eq!(cluster.replica(N1).status().base, Index(0));

    cluster.disks[&N1].set_capacity(u64::MAX);
    cluster.write_lines(N1, 10, 11);
    assert_eq!(cluster.reclaim(N1, Reclaim::All), Some(Ok(())));
}

#[test]
fn shrinking_cancels_the_snapshot_of_the_old_state() {
    let mut cluster = Cluster::with_snapshots(20).led_by(N1);
    cluster.write_lines(N1, 0, 15);
    // Stall N2's disk, so that it starts a snapshot but can't write it.
    cluster.stuck.insert(N2);
    cluster.write_lines(N1, 15, 25);
    cluster.heartbeat(N1);
    assert_eq!(cluster.reclaim(N2, Reclaim::Shrunk), None);

    cluster.stuck.clear();
    while cluster.replica(N2).status().snapshot == Index(0) {
        assert!(cluster.run_disk(N2));
    }
    let status = cluster.replica(N2).status();
    assert_eq!(status.snapshot, status.applied, "the first snapshot to finish is the requested one");
    cluster.settle();
    cluster.restart_all();
    assert_eq!(cluster.journal(N2), lines(0, 25));
}
