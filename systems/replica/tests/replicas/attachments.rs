//! Tests that attachments are stored before their snapshot is taken, and fetched before it is installed.

use std::time::Duration;

use raft::machine::Attachment;
use raft::{Message, NodeId};
use replica::{Event, Timer};

use crate::cluster::{Cluster, HEARTBEAT, N1, N2, N3, NODES};

/// Creates a cluster that stores an attachment for every ten writes, and takes a snapshot every ten entries.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_snapshots(10);
    cluster.attachment_lines = 10;
    cluster.restart_all();
    cluster.led_by(N1)
}

fn stored(cluster: &Cluster, id: NodeId) -> &[Attachment] {
    &cluster.replica(id).machine().attachments
}

/// Returns the name and contents of each attachment file on a node's disk.
fn attachment_files(cluster: &Cluster, id: NodeId) -> Vec<(String, Vec<u8>)> {
    cluster.disks[&id].image().into_iter().filter(|(name, _)| name.ends_with(".events")).collect()
}

/// Asserts that a node's disk has at least as many attachment files as its latest snapshot refers to.
fn check_snapshot(cluster: &Cluster, id: NodeId) {
    let disk = cluster.disks[&id].copy();
    let Some(snapshot) = disk.image().into_iter().rfind(|(name, _)| name.contains(".snap")) else { return };
    let files = disk.image().into_keys().filter(|name| name.ends_with(".events")).count();
    // Find the snapshot's references to attachments. `Journal::freeze` encodes each as a 41-byte piece that
    // starts with `@`, and the file precedes each piece with its length and checksum.
    let wanted =
        snapshot.1.windows(9).filter(|window| window[..4] == 41_u32.to_le_bytes() && window[8] == b'@');
    assert!(wanted.count() <= files, "{id}: {} depends on more than {files} files", snapshot.0);
}

#[test]
fn attachments_are_identical_on_all_nodes() {
    let mut cluster = cluster();
    cluster.write_lines(N1, 0, 45);
    cluster.heartbeat(N1);
    let files = attachment_files(&cluster, N1);
    assert_eq!(files.len(), 4);
    assert!(files[1].1.starts_with(b"line 10\nline 11\n"));
    for id in NODES {
        assert_eq!((attachment_files(&cluster, id), stored(&cluster, id).len()), (files.clone(), 4), "{id}");
    }
    cluster.restart_all();
    cluster.elect(N2);
    cluster.write_lines(N2, 45, 65);
    cluster.heartbeat(N2);
    assert_eq!((attachment_files(&cluster, N1).len(), stored(&cluster, N1)), (6, stored(&cluster, N2)));
    assert_eq!(attachment_files(&cluster, N1)[..4], files);
}

#[test]
fn attachments_are_fetched_before_the_snapshot() {
    // Cut N3's power after `cut_after` disk operations. The first iteration runs uninterrupted to count the
    // operations, and later iterations try every smaller number.
    let mut cut_after = usize::MAX;
    loop {
        let mut cluster = cluster();
        cluster.write_lines(N1, 0, 15);
        cluster.isolate(N3);
        cluster.write_lines(N1, 15, 80);
        cluster.cut.clear();
        let mut changes = 0;
        'run: for _ in 0..60 {
            cluster.advance(Duration::from_millis(200));
            cluster.expire(N1, HEARTBEAT);
            cluster.expire(N3, Timer::Fetch);
            loop {
                let mut moved = false;
                for id in NODES {
                    if id == N3 && changes == cut_after {
                        break 'run;
                    }
                    if cluster.run_disk(id) {
                        changes += usize::from(id == N3);
                        moved = true;
                    }
                }
                if !cluster.deliver(0) && !moved {
                    break;
                }
            }
        }
        if cut_after == usize::MAX {
            assert_eq!(
                (stored(&cluster, N3), attachment_files(&cluster, N3)),
                (stored(&cluster, N1), attachment_files(&cluster, N1))
            );
            let is_fetch = |message: &Message| matches!(message, Message::FetchAttachment { .. });
            assert!(cluster.sent.iter().any(|envelope| is_fetch(&envelope.message)));
            assert!(changes > 50, "{changes}");
            cut_after = changes;
        }
        cluster.mail.clear();
        cluster.crash(N3);
        check_snapshot(&cluster, N3);
        cluster.start(N3);
        cluster.catch_up(N1);
        assert_eq!(cluster.journal(N3).len(), 80, "power failure after {cut_after} changes");
        assert_eq!(
            (stored(&cluster, N3), attachment_files(&cluster, N3)),
            (stored(&cluster, N1), attachment_files(&cluster, N1))
        );
        let Some(less) = cut_after.checked_sub(1) else { break };
        cut_after = less;
    }
}

#[test]
fn damaged_attachment_is_fetched_from_another_member() {
    let mut cluster = cluster();
    cluster.isolate(N3);
    cluster.write_lines(N1, 0, 80);
    cluster.heartbeat(N1);
    let sound = attachment_files(&cluster, N2);
    cluster.disks[&N1].flip("000000000002.events", 100);
    cluster.disks[&N1].put("000000000004.events", None);
    cluster.cut.clear();
    let mut offer = None;
    for _ in 0..200 {
        cluster.advance(Duration::from_millis(50));
        cluster.expire(N1, HEARTBEAT);
        cluster.expire(N3, Timer::Fetch);
        while let Some(envelope) = cluster.mail.pop_front() {
            // Repeat the leader's snapshot offer before each piece from N2 arrives. The offer must not switch
            // the fetch back to the leader, whose files are damaged.
            match &envelope.message {
                Message::Snapshot { .. } => offer = Some(envelope.clone()),
                Message::AttachmentPiece { .. } if envelope.from == N2 => {
                    cluster.step(N3, Event::Peer(offer.clone().unwrap()));
                }
                _ => {}
            }
            cluster.step(envelope.to, Event::Peer(envelope));
        }
        cluster.run_disks();
    }
    assert_eq!(cluster.journal(N3).len(), 80);
    assert_eq!(attachment_files(&cluster, N3), sound);
}

#[test]
fn full_disk_delays_an_attachment_only() {
    let mut cluster = cluster();
    cluster.write_lines(N1, 0, 9);
    let used: usize = cluster.disks[&N2].image().values().map(Vec::len).sum();
    cluster.disks[&N2].set_capacity(used as u64 + 40);
    cluster.write_lines(N1, 9, 12);
    assert_eq!((stored(&cluster, N1).len(), stored(&cluster, N2).len()), (1, 0));
    cluster.disks[&N2].set_capacity(u64::MAX);
    cluster.write_lines(N1, 12, 35);
    cluster.heartbeat(N1);
    assert_eq!(stored(&cluster, N1), stored(&cluster, N2));
    assert!(cluster.halts.is_empty());
}
