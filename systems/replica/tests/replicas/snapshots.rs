//! Tests snapshots: log compaction, lagging followers, full and corrupt disks, and recovery from quorum loss.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{Envelope, Index, Membership, Message, NodeId};
use replica::recover::PlantError;
use replica::{Config, Event, Salvaged, Timer};
use wal::{Identity, MemoryDisk};

use crate::cluster::{Cluster, HEARTBEAT, N1, N2, N3, NODES, config, identity, lines, open};
use crate::journal::Journal;
use crate::sessions::request;

#[test]
fn log_with_snapshots_is_bounded_and_loses_nothing() {
    let mut cluster = Cluster::with_snapshots(10).led_by(N1);
    cluster.write_lines(N1, 0, 60);
    cluster.heartbeat(N1);
    for id in NODES {
        let status = cluster.replica(id).status();
        assert!(status.snapshot > Index(45) && status.base > Index(40), "{id}: {status:?}");
        assert_eq!(cluster.files(id, ".snap").len(), 1, "{id}");
        assert!(cluster.files(id, ".part").is_empty(), "{id}");
        assert!(!cluster.files(id, ".seg").contains(&"00000001.seg".to_owned()), "{id}");
    }
    cluster.restart_all();
    assert!(cluster.journal(N2).len() > 40, "the state is loaded before there is a leader");
    cluster.elect(N2);
    cluster.write_lines(N2, 60, 61);
    cluster.heartbeat(N2);
    for id in NODES {
        assert_eq!(cluster.journal(id), lines(0, 61), "{id}");
    }
}

#[test]
fn follower_behind_compacted_log_gets_a_snapshot() {
    let mut cluster = Cluster::with_snapshots(10).led_by(N1);
    cluster.write_lines(N1, 0, 5);
    cluster.isolate(N3);
    cluster.write_lines(N1, 5, 80);
    cluster.catch_up(N1);
    assert!(cluster.sent.iter().any(|envelope| matches!(envelope.message, Message::Piece { .. })));
    assert_eq!(cluster.journal(N3), lines(0, 80));
    assert!(cluster.replica(N3).status().base > Index(50));
    cluster.write_lines(N1, 80, 85);
    cluster.restart_all();
    cluster.elect(N3);
    assert_eq!(cluster.journal(N3), lines(0, 85), "the node still has what it acknowledged");
}

#[test]
fn snapshot_fetch_survives_unreliable_network() {
    let mut cluster = Cluster::with_snapshots(10).led_by(N1);
    cluster.isolate(N3);
    cluster.write_lines(N1, 0, 80);
    cluster.cut.clear();
    cluster.mail.clear();
    let mut pieces: Vec<Envelope> = Vec::new();
    for _ in 0..400 {
        cluster.advance(Duration::from_millis(50));
        cluster.expire(N1, HEARTBEAT);
        cluster.expire(N3, Timer::Fetch);
        while let Some(envelope) = cluster.mail.pop_front() {
            if matches!(envelope.message, Message::Piece { .. }) {
                pieces.push(envelope.clone());
                // Drop every third piece. Before each remaining piece, deliver duplicates of earlier pieces
                // in reverse order.
                if pieces.len().is_multiple_of(3) {
                    continue;
                }
                for old in pieces.iter().rev().skip(1).take(5) {
                    cluster.step(old.to, Event::Peer(old.clone()));
                }
            }
            cluster.step(envelope.to, Event::Peer(envelope));
            cluster.run_disks();
        }
    }
    cluster.catch_up(N1);
    assert!(pieces.len() > 3, "{} pieces", pieces.len());
    assert_eq!(cluster.journal(N3), lines(0, 80));
    assert!(cluster.halts.is_empty());
}

/// Snapshots include the session table. A retried request therefore isn't executed again, even by a node that
/// has restarted from another node's snapshot.
#[test]
fn exactly_once_survives_a_snapshot() {
    let mut cluster = Cluster::with_snapshots(10).led_by(N1);
    cluster.isolate(N3);
    cluster.commit_as(N1, request(77, 1), "opens");
    assert_eq!(cluster.commit_as(N1, request(77, 2), "once"), ["opens", "once"]);
    cluster.write_lines(N1, 0, 40);
    cluster.catch_up(N1);
    cluster.restart_all();
    cluster.elect(N3);
    let again = cluster.commit_as(N3, request(77, 2), "once");
    assert_eq!(again, ["opens", "once"], "the answer must be the same");
    let once = cluster.journal(N3).iter().filter(|line| **line == "once").count();
    assert_eq!(once, 1);
    assert_eq!(cluster.journal(N1), cluster.journal(N3));
}

#[test]
fn full_disk_delays_a_snapshot_only() {
    let mut config = config(10);
    config.log.segment_size = 64 << 10;
    let mut cluster = Cluster::with(config).led_by(N1);
    cluster.write_lines(N1, 0, 4);
    let used: usize = cluster.disks[&N2].image().values().map(Vec::len).sum();
    // Leave space for only a few bytes of a snapshot. Log writes still succeed, because the segment is
    // preallocated.
    cluster.disks[&N2].set_capacity(used as u64 + 40);
    let before = cluster.replica(N2).status().snapshot;
    cluster.write_lines(N1, 4, 9);
    cluster.heartbeat(N1);
    cluster.disks[&N2].set_capacity(u64::MAX);
    assert!(cluster.halts.is_empty(), "{:?}", cluster.halts);
    assert_eq!((before, cluster.replica(N2).status().snapshot), (Index(0), Index(0)));
    assert!(cluster.replica(N1).status().snapshot > Index(0), "a snapshot was due");
    cluster.write_lines(N1, 9, 30);
    cluster.heartbeat(N1);
    assert!(cluster.replica(N2).status().snapshot > Index(0), "the snapshot must be tried again");
    assert_eq!(cluster.journal(N2), lines(0, 30));
}

/// A running leader's snapshot is corrupted on disk. Its in-memory state is intact, so it takes a new
/// snapshot for the follower.
#[test]
fn damaged_snapshot_of_running_leader_is_replaced() {
    let mut behind = BTreeSet::new();
    for count in 78..88 {
        let mut cluster = Cluster::with_snapshots(10);
        cluster.elect(N1);
        cluster.isolate(N3);
        cluster.write_lines(N1, 0, count);
        let status = cluster.replica(N1).status();
        behind.insert(status.applied.0 - status.snapshot.0);
        let snapshot = cluster.files(N1, ".snap").pop().unwrap();
        let middle = cluster.disks[&N1].contents(&snapshot).unwrap().len() / 2;
        cluster.disks[&N1].flip(&snapshot, 8 * middle);
        cluster.catch_up(N1);
        assert_eq!(cluster.journal(N3), lines(0, count));
        assert_eq!(cluster.files(N1, ".snap").len(), 1);
        assert!(cluster.halts.is_empty(), "{:?}", cluster.halts);
        cluster.restart_all();
        cluster.elect(N3);
        assert_eq!(cluster.journal(N1), lines(0, count), "the data on every disk must be undamaged");
    }
    assert!(behind.contains(&0), "in one case, the new snapshot must have the name of the old one");
}

/// The leader crashes while a follower is fetching its snapshot. The follower must switch to the new leader's
/// snapshot, even though that snapshot is older.
#[test]
fn stuck_fetch_gives_way_to_an_older_snapshot() {
    let mut cluster = Cluster::with_snapshots(10).led_by(N1);
    cluster.isolate(N3);
    cluster.write_lines(N1, 0, 80);
    // Restart N2 with a higher snapshot threshold, so that its snapshot stays older than N1's.
    cluster.crash(N2);
    cluster.config.snapshots.entries = 1000;
    cluster.start(N2);
    cluster.heartbeat(N1);
    cluster.write_lines(N1, 80, 95);
    let newest = |id| cluster.replica(id).status().snapshot;
    assert!(newest(N2) < newest(N1) && newest(N2) > Index(50));
    // Crash N1 as soon as it has sent the first piece of its snapshot to N3.
    cluster.cut.clear();
    cluster.expire(N1, HEARTBEAT);
    let has_piece =
        |cluster: &Cluster| cluster.sent.iter().any(|sent| matches!(sent.message, Message::Piece { .. }));
    while !has_piece(&cluster) {
        assert!(cluster.deliver(0), "an offer, a request and a piece are sent");
        cluster.run_disks();
    }
    cluster.crash(N1);
    cluster.settle();
    cluster.elect(N2);
    cluster.catch_up(N2);
    assert_eq!(cluster.journal(N3), lines(0, 95));
}

#[test]
fn new_cluster_has_the_whole_state_of_a_survivor() {
    let mut cluster = Cluster::with_snapshots(4).led_by(N1);
    cluster.write_lines(N1, 0, 9);
    // Append an entry that no other node receives. Recovery must apply it anyway, because a survivor can't
    // tell whether its last entries were committed.
    cluster.cut.extend([(N1, N2), (N1, N3)]);
    cluster.write(N1, "alone");
    cluster.settle();
    let known = cluster.journal(N1).to_vec();
    assert!(known.iter().all(|line| line != "alone"));
    let session = cluster.replica(N1).sessions().len();
    cluster.crash(N1);
    let disk = cluster.disks[&N1].clone();
    let left =
        Salvaged::from_disk(identity(N1), Membership::from_voters(NODES), Journal::default(), disk).unwrap();
    assert_eq!(left.machine.lines[..known.len()], known);
    assert_eq!(left.machine.lines[known.len()..], ["alone"]);

    let fourth = NodeId(4);
    let new = Identity { cluster: identity(N1).recovered(7), ..identity(fourth) };
    let disk = MemoryDisk::new();
    left.plant(&new, Membership::from_voters([fourth]), disk.clone()).unwrap();
    disk.cut_power(|| false);
    let twice = left.plant(&new, Membership::from_voters([fourth]), disk.clone()).unwrap_err();
    assert!(matches!(twice, PlantError::NotBlank(_)), "{twice}");

    let config = Config { identity: new, membership: Membership::default(), ..config(u64::MAX) };
    let (replica, _) = open(config, disk);
    assert_eq!(replica.machine().lines, left.machine.lines);
    assert_eq!(replica.members().to_string(), "n4");
    assert_eq!(replica.status().last, left.last, "its log begins after the state's last entry");
    assert_eq!(replica.sessions().len(), session, "the sessions are kept");
}
