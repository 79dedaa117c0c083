//! Tests snapshots of many megabytes on links with latency and limited bandwidth. Time is simulated, so the
//! measured durations and message counts are deterministic.

use std::time::Duration;

use raft::{Envelope, Index, Message};
use replica::{Event, Reclaim, Rule, Timer};

use crate::cluster::{Cluster, HEARTBEAT, N1, N2, N3, config, numbers};

const PIECE: usize = 256 << 10;
const ROUND_TRIP_MS: u64 = 80;
const LINES: usize = 100;

/// Returns a cluster in which N3 lacks a snapshot of 12 MB, and two attachments of 3 MB each.
fn cluster_with_lagging_node() -> Cluster {
    let mut config = config(u64::MAX);
    config.snapshots.piece = PIECE;
    let mut cluster = Cluster::with(config);
    cluster.attachment_lines = LINES / 2;
    cluster.restart_all();
    cluster.elect(N1);
    cluster.isolate(N3);
    for line in 0..LINES {
        cluster.commit(N1, &format!("{line:04}").repeat(15_000));
    }
    cluster.reclaim(N1, Reclaim::All).unwrap().unwrap();
    cluster.cut.clear();
    cluster
}

fn is_piece(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::Piece { .. } | Message::AttachmentPiece { .. })
}

#[derive(Debug, Default)]
struct Transfer {
    millis: u64,
    pieces: u64,
    max_in_flight: usize,
}

/// Runs until N3 has caught up. `link` gets each piece and the time in milliseconds, and returns the times at
/// which copies of the piece arrive. All other messages arrive immediately.
fn transfer(cluster: &mut Cluster, mut link: impl FnMut(u64, &mut Message) -> Vec<u64>) -> Transfer {
    let mut transfer = Transfer::default();
    let mut in_flight = Vec::new();
    while cluster.journal(N3).len() < LINES {
        assert!(transfer.millis < 120_000, "the transfer doesn't finish: {transfer:?}");
        transfer.millis += 10;
        cluster.advance(Duration::from_millis(10));
        for (_, piece) in in_flight.extract_if(.., |(due, _)| *due <= transfer.millis) {
            cluster.step(N3, Event::Peer(piece));
        }
        cluster.run_disks();
        cluster.expire_if_due(N1, HEARTBEAT);
        cluster.expire_if_due(N3, Timer::Fetch);
        while let Some(mut envelope) = cluster.mail.pop_front() {
            if is_piece(&envelope) {
                transfer.pieces += 1;
                let arrivals = link(transfer.millis, &mut envelope.message);
                in_flight.extend(arrivals.into_iter().map(|due| (due, envelope.clone())));
            } else {
                cluster.step(envelope.to, Event::Peer(envelope));
            }
        }
        transfer.max_in_flight = transfer.max_in_flight.max(in_flight.len());
    }
    assert!(cluster.journal(N3).iter().eq(cluster.journal(N1)));
    assert_eq!(cluster.replica(N3).machine().attachments, cluster.replica(N1).machine().attachments);
    transfer
}

#[test]
fn distant_follower_fetches_up_to_4_mib_per_round_trip() {
    let transfer = transfer(&mut cluster_with_lagging_node(), |now, _| vec![now + ROUND_TRIP_MS]);
    assert_eq!(transfer.pieces, 70);
    assert!(transfer.millis / ROUND_TRIP_MS <= 10, "{transfer:?}");
    assert_eq!(transfer.max_in_flight * PIECE, 4 << 20);
}

#[test]
fn slow_link_is_not_flooded() {
    for millis_per_piece in [100, 500] {
        let mut busy_until = 0;
        let transfer = transfer(&mut cluster_with_lagging_node(), |now, _| {
            busy_until = busy_until.max(now) + millis_per_piece;
            vec![busy_until + ROUND_TRIP_MS]
        });
        assert!(transfer.pieces <= 77, "{transfer:?}");
        assert!(transfer.max_in_flight <= 5, "{transfer:?}");
    }
}

#[test]
fn fetch_tolerates_lost_duplicated_reordered_and_resized_pieces() {
    for seed in 0..5 {
        let mut random = numbers(seed);
        let mut first_pieces = 0;
        transfer(&mut cluster_with_lagging_node(), |now, piece| {
            if let Message::Piece { offset: 0, .. } = piece {
                first_pieces += 1;
                return vec![now + ROUND_TRIP_MS];
            }
            if let Message::Piece { bytes, .. } | Message::AttachmentPiece { bytes, .. } = piece
                && random().is_multiple_of(20)
            {
                bytes.truncate(PIECE * 2 / 3);
            }
            let copies = match random() % 20 {
                0 => 0,
                1..=4 => 2,
                _ => 1,
            };
            (0..copies).map(|_| now + ROUND_TRIP_MS + random() % 100).collect()
        });
        assert_eq!(first_pieces, 1, "seed {seed}: the fetch had to start again");
    }
}

#[test]
fn attachment_is_assembled_from_copies_with_different_damage() {
    let mut cluster = cluster_with_lagging_node();
    cluster.disks[&N1].flip("000000000001.events", 8 * 5 * PIECE);
    cluster.disks[&N2].flip("000000000001.events", 8 * 6 * PIECE);
    let transfer = transfer(&mut cluster, |now, _| vec![now + ROUND_TRIP_MS]);
    assert!(transfer.millis / ROUND_TRIP_MS <= 20, "{transfer:?}");
}

#[test]
fn snapshot_keeps_up_with_large_writes() {
    let mut config = config(u64::MAX);
    config.log.segment_size = 16 << 20;
    config.snapshots = Rule { bytes: 100_000, ..config.snapshots };
    let mut cluster = Cluster::with(config).led_by(N1);
    // Build a state whose snapshot has 50 small pieces, at ten lines per piece.
    cluster.write_lines(N1, 0, 500);

    // Alternate between committing a large write and draining the leader's disk queue. If the leader wrote
    // only one snapshot piece per iteration, it would need at least 50 iterations.
    let mut writes = 0;
    while cluster.replica(N1).status().snapshot == Index(0) {
        cluster.stuck.insert(N1);
        cluster.commit(N1, &"x".repeat(50_000));
        writes += 1;
        cluster.stuck.clear();
        let results: Vec<_> = std::iter::from_fn(|| cluster.disks[&N1].run_one()).collect();
        for (ticket, result) in results {
            cluster.step(N1, Event::Disk(ticket, result));
        }
    }
    assert!(writes <= 15, "the snapshot took {writes} writes");
}
