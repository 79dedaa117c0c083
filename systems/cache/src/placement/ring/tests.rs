//! Tests of the properties of the ring. `tests/cache/ring.rs` compares it with an independent implementation.

use std::collections::BTreeSet;

use super::*;
use crate::placement::{Move, loads, moves};

fn nodes(count: u16) -> BTreeMap<NodeId, NodeSpec> {
    (1..=count).map(|node| (NodeId(node), NodeSpec::default())).collect()
}

fn assign(nodes: &BTreeMap<NodeId, NodeSpec>) -> Assignment {
    place(nodes, 256, 3, VIRTUAL_NODES)
}

#[test]
fn join_moves_a_fair_share_of_the_copies_to_the_new_node_only() {
    for count in 4..=12 {
        let mut moved = 0_usize;
        for step in moves(&assign(&nodes(count - 1)), &assign(&nodes(count))) {
            let (Move::Copy { to, .. } | Move::Lead { to, .. }) = step else { panic!("{step}") };
            assert_eq!(to, NodeId(count), "{step}");
            moved += usize::from(matches!(step, Move::Copy { .. }));
        }
        let share = 768 / usize::from(count);
        assert!(moved.abs_diff(share) <= share / 3, "{moved} copies moved to node {count}");
    }
}

#[test]
fn removal_moves_only_the_copies_of_the_removed_node() {
    let mut remaining = nodes(6);
    remaining.remove(&NodeId(3));
    for step in moves(&assign(&nodes(6)), &assign(&remaining)) {
        let (Move::Copy { from, .. } | Move::Lead { from, .. }) = step else { panic!("{step}") };
        assert_eq!(from, Some(NodeId(3)), "{step}");
    }
}

#[test]
fn primaries_follow_the_weights() {
    let mut nodes = nodes(6);
    nodes.insert(NodeId(1), NodeSpec { weight: 4, zone: None });
    nodes.insert(NodeId(2), NodeSpec { weight: 0, zone: None });
    let loads = loads(&[], &assign(&nodes));
    let [_, heavy] = loads[&NodeId(1)];
    assert!((108..=148).contains(&heavy.primaries), "half of the total weight leads {heavy:?}");
    assert!(!loads.contains_key(&NodeId(2)));
}

#[test]
fn copies_use_as_many_zones_as_possible() {
    for zones in 1..=4 {
        let mut nodes = nodes(8);
        for (node, spec) in &mut nodes {
            spec.zone = Some(format!("zone {}", usize::from(node.0) % zones));
        }
        for homes in assign(&nodes) {
            let used: BTreeSet<_> = homes.iter().map(|node| &nodes[node].zone).collect();
            let distinct: BTreeSet<_> = homes.iter().collect();
            assert_eq!((distinct.len(), used.len()), (3, zones.min(3)), "{homes:?}");
        }
    }
}

#[test]
fn small_cluster_has_one_copy_on_each_node() {
    for count in 0..=3 {
        assert!(assign(&nodes(count)).iter().all(|homes| homes.len() == usize::from(count)));
    }
}
