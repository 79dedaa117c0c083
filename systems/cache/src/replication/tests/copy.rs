//! Tests copying a large shard over simulated network links. Time is simulated, so the results don't depend
//! on the machine's speed.

use super::*;
use crate::replication::copy::MAX_IN_FLIGHT;

/// The measurements of one copy. Times are in milliseconds.
#[derive(Debug, Default)]
struct Transfer {
    duration: usize,
    longest_round_trip: usize,
    max_bytes_in_flight: usize,
}

/// Copies values of 1 MiB from n1 to n3. `bandwidth` returns the link's bytes per millisecond at a given
/// time.
fn copy(mebibytes: usize, round_trip: usize, bandwidth: impl Fn(usize) -> usize) -> Transfer {
    let mut cluster = TestCluster::new();
    cluster.change(1, 1, &[1, 2], None);
    (1..=3).for_each(|node| cluster.learn(node));
    for number in 0..mebibytes {
        cluster.answer(1, &format!("SET key{number} {}", "v".repeat(1 << 20)));
    }
    let primary = cluster.nodes.get_mut(&1).unwrap();
    primary.piece = 1 << 20;
    primary.copy_to(0, NodeId(3));

    let mut transfer = Transfer::default();
    let mut link: VecDeque<(usize, usize, Frame)> = VecDeque::new();
    let mut link_free_at = 0;
    while !cluster.nodes.get_mut(&1).unwrap().propose_joining(0, &[]) {
        transfer.duration += 1;
        let now = transfer.duration;
        assert!(now < 100_000, "the copy is stuck");
        cluster.now = Duration::from_millis(now as u64);

        // Simulate the link from n1 to n3. It carries the whole round-trip delay, so acknowledgments return
        // immediately.
        for frame in cluster.in_transit.entry((1, 3)).or_default().drain(..) {
            let size = frame.encode().len();
            link_free_at = link_free_at.max(now) + size / bandwidth(now);
            transfer.longest_round_trip = transfer.longest_round_trip.max(link_free_at + round_trip - now);
            link.push_back((link_free_at + round_trip, size, frame));
        }
        let in_flight = link.iter().map(|(_, size, _)| size).sum();
        transfer.max_bytes_in_flight = transfer.max_bytes_in_flight.max(in_flight);
        while let Some((.., frame)) = link.pop_front_if(|(arrival, ..)| *arrival <= now) {
            cluster.in_transit.entry((1, 3)).or_default().push_back(frame);
        }
        for (from, to) in [(1, 3), (1, 2), (3, 1), (2, 1)] {
            cluster.deliver(from, to);
        }
    }
    assert_eq!(cluster.nodes[&3].digest(0), cluster.nodes[&1].digest(0));
    transfer
}

#[test]
fn copy_over_a_long_link_needs_few_round_trips_and_bounded_memory() {
    let transfer = copy(100, 80, |_| 1 << 20);
    assert!(transfer.duration < 20 * 80, "{transfer:?}");
    assert!(transfer.max_bytes_in_flight < MAX_IN_FLIGHT + (128 << 10), "{transfer:?}");
}

#[test]
fn copy_fills_a_slow_link_without_making_the_peer_look_silent() {
    // At 20 Mbit/s, the data alone takes 4.2 s.
    let transfer = copy(10, 20, |_| 2_500);
    assert!(transfer.duration < 5_000 && transfer.longest_round_trip < 300, "{transfer:?}");
}

#[test]
fn copy_backs_off_when_the_link_slows_down() {
    let transfer = copy(60, 20, |now| (50_000 >> (now / 500).min(4)).max(5_000));
    assert!(transfer.longest_round_trip < 300, "{transfer:?}");
}

#[test]
fn receiver_works_off_its_backlog_in_steps_before_it_is_proposed() {
    let mut cluster = TestCluster::new();
    cluster.change(1, 1, &[1, 2], None);
    (1..=3).for_each(|node| cluster.learn(node));
    for key in ["a", "b"] {
        cluster.answer(1, &format!("SET {key} 12345678"));
    }

    // Four megabytes of writes queue up behind the first piece.
    cluster.nodes.get_mut(&1).unwrap().copy_to(0, NodeId(3));
    cluster.flush(1);
    for number in 0..40 {
        cluster.ask(1, &format!("SET key{number} {}", "v".repeat(100 << 10)));
        cluster.deliver(1, 2);
        cluster.deliver(2, 1);
    }

    let applied = |cluster: &TestCluster| cluster.nodes[&3].keys_in(0);
    while !cluster.nodes.get_mut(&1).unwrap().propose_joining(0, &[]) {
        let before = applied(&cluster);
        let batches = cluster.deliver(1, 3);
        assert!(batches > 0, "the copy is stuck");
        assert!(applied(&cluster) - before <= 6 * batches, "the backlog was applied in one step");
        for (from, to) in [(1, 2), (3, 1), (2, 1)] {
            cluster.deliver(from, to);
        }
    }
    assert_eq!(cluster.nodes[&3].digest(0), cluster.nodes[&1].digest(0));
}

#[test]
fn writes_wait_when_they_outrun_a_copy() {
    let mut cluster = TestCluster::new();
    cluster.change(1, 1, &[1, 2], None);
    (1..=3).for_each(|node| cluster.learn(node));
    cluster.answer(1, "SET a 12345678");
    cluster.nodes.get_mut(&1).unwrap().copy_to(0, NodeId(3));
    cluster.flush(1);

    let write = format!("SET hot {}", "v".repeat(1 << 20));
    (0..32).for_each(|_| _ = cluster.ask(1, &write));
    assert_eq!(cluster.nodes[&1].admit(0, true), Err(AdmissionError::Later));
    assert_eq!(cluster.nodes[&1].admit(0, false), Ok(()));
    cluster.settle();
    assert_eq!(cluster.answer(1, &write), "+OK\r\n");
}
