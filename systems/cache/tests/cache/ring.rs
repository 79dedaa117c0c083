//! Tests of a cluster map that uses the hash ring, through its log entries and snapshots.

use std::collections::BTreeMap;

use bytes::Bytes;
use cache::map::{Incarnation, Machine, Map, Proposal, Reply, Traits};
use cache::placement::Strategy;
use proptest::prelude::*;
use raft::{Bugs, Entry, EntryId, NodeId, Payload, StateMachine as _, Wall};

/// Computes the nodes of each shard with a naive hash ring, which sorts all points and walks along them. It
/// follows the manual, and shares no code with the cache.
fn expected_homes(weights: &BTreeMap<u16, u32>, shards: usize) -> Vec<Vec<NodeId>> {
    let mut ring = Vec::new();
    for (node, weight) in weights {
        for number in 0..100 * u64::from(*weight) {
            ring.push((split_mix((u64::from(*node) << 32) + number), NodeId(*node)));
        }
    }
    ring.sort_unstable();

    let mut homes = vec![Vec::new(); shards];
    for (shard, homes) in homes.iter_mut().enumerate() {
        let start =
            ring.partition_point(|(point, _)| u128::from(*point) * (shards as u128) < (shard as u128) << 64);
        for (_, node) in ring[start..].iter().chain(&ring[..start]) {
            if homes.len() < 3 && !homes.contains(node) {
                homes.push(*node);
            }
        }
    }
    homes
}

fn split_mix(seed: u64) -> u64 {
    let mut state = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    for (shift, factor) in [(30, 0xbf58_476d_1ce4_e5b9), (27, 0x94d0_49bb_1331_11eb), (31, 1)] {
        state = (state ^ (state >> shift)).wrapping_mul(factor);
    }
    state
}

struct Cluster(Machine);

impl Cluster {
    fn new(strategy: Strategy, founders: u16, shards: usize) -> Cluster {
        let mut cluster = Cluster(Machine::new(shards, Bugs::none()));
        if strategy == Strategy::Ring {
            assert!(cluster.apply(&Machine::select_ring()));
        }
        for node in 1..=founders {
            assert!(cluster.propose(&register(node, founders)));
        }
        cluster
    }

    fn map(&self) -> &Map {
        self.0.map()
    }

    fn apply(&mut self, command: &Bytes) -> bool {
        let id = EntryId::new(self.map().version.0 + 1, 1);
        let entry = Entry { id, stamp: Wall(0), request: None, payload: Payload::Noop };
        assert_eq!(self.0.check(command), Ok(()));
        self.0.apply(&entry, command) == Reply::Changed(true)
    }

    fn propose(&mut self, proposal: &Proposal) -> bool {
        self.apply(&self.map().encode(proposal))
    }

    fn rebalance(&mut self) {
        self.propose(&Proposal::Place { of: self.map().placement.changed, homes: self.map().next_homes() });
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.freeze().flatten().collect()
    }
}

fn register(node: u16, founders: u16) -> Proposal {
    Proposal::Register {
        node: NodeId(node),
        incarnation: Incarnation(node.into()),
        replaces: None,
        address: String::new(),
        founders: founders.into(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Each change sets a node's weight, and adds the node if it is new. A weight of 0 removes the node.
    #[test]
    fn homes_depend_only_on_the_member_list(
        founders in 1..=5_u16,
        shards in prop::sample::select(vec![6, 256]),
        changes in prop::collection::vec((1..=9_u16, 0..=3_u32), 0..8),
    ) {
        let mut cluster = Cluster::new(Strategy::Ring, founders, shards);
        let mut weights: BTreeMap<u16, u32> = (1..=founders).map(|node| (node, 1)).collect();
        prop_assert_eq!(&cluster.map().placement.homes, &expected_homes(&weights, shards));

        for (node, weight) in changes {
            if weight == 0 && cluster.propose(&Proposal::Leave { node: NodeId(node) }) {
                weights.remove(&node);
            } else if weight > 0 && !cluster.map().leaving.contains(&NodeId(node)) {
                cluster.propose(&register(node, founders));
                let traits = Traits { weight, zone: String::new() };
                cluster.propose(&Proposal::Describe { by: Incarnation(node.into()), traits });
                weights.insert(node, weight);
            }
            cluster.rebalance();
            prop_assert_eq!(&cluster.map().placement.homes, &expected_homes(&weights, shards));
        }
    }
}

#[test]
fn fifth_node_gets_a_fifth_of_the_copies() {
    let mut cluster = Cluster::new(Strategy::Ring, 4, 256);
    assert_eq!(cluster.map().last_rebalance(), None);
    cluster.propose(&register(5, 4));
    cluster.rebalance();
    let moved = cluster.map().last_rebalance().unwrap();
    assert_eq!((moved.shards, moved.copies, moved.total_copies, moved.primaries), (155, 155, 768, 56));
}

#[test]
fn existing_cluster_cannot_switch_to_the_ring() {
    let mut cluster = Cluster::new(Strategy::Balanced, 3, 8);
    assert!(!cluster.apply(&Machine::select_ring()));
    assert_eq!(cluster.map().strategy(), Strategy::Balanced);
}

#[test]
fn earlier_release_cannot_register_in_a_ring_cluster() {
    let mut cluster = Cluster::new(Strategy::Ring, 3, 8);
    assert!(!cluster.apply(&register(4, 3).encode()));
    assert!(cluster.propose(&register(4, 3)));
}

/// Registering a node must not require that all Raft members support a newer feature level. A node with an
/// older release halts in a ring cluster but stays a Raft member, so it would block every restarted node from
/// registering.
#[test]
fn only_selecting_the_ring_needs_level_1() {
    let cluster = Cluster::new(Strategy::Ring, 3, 8);
    let registration = cluster.map().encode(&register(4, 3));
    assert_eq!(cluster.0.level_of(&registration), 0);

    let empty = Machine::new(8, Bugs::none());
    assert_eq!(empty.level_of(&Machine::select_ring()), 1);
    assert_eq!(empty.level_of(&empty.map().encode(&register(4, 3))), 0);
}

#[test]
fn ring_entries_have_a_stable_format() {
    assert_eq!(Machine::select_ring(), [2, 0][..]);
    let registration = Cluster::new(Strategy::Ring, 3, 8).map().encode(&register(4, 3));
    assert_eq!(registration, [2, 1, 0, 4, 4, 0, 0, 3][..]);
}

#[test]
fn snapshot_keeps_the_strategy_and_the_last_rebalance() {
    for (strategy, version) in [(Strategy::Balanced, 3), (Strategy::Ring, 4)] {
        let mut cluster = Cluster::new(strategy, 3, 8);
        for node in 4..=5 {
            let snapshot = cluster.snapshot();
            let mut restored = Machine::new(8, Bugs::none());
            restored.restore(&mut [Bytes::from(snapshot.clone())].into_iter()).unwrap();
            assert_eq!((snapshot[0], &restored), (version, &cluster.0));

            cluster.propose(&register(node, 3));
            cluster.rebalance();
        }
    }
}
