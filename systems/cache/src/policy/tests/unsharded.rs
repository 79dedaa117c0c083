//! Tests of an unsharded cluster, which has a single shard and therefore a single primary.

use super::*;
use crate::map::Feature;

fn unsharded(nodes: u16) -> TestCluster {
    let mut map = Map::new(SHARDS);
    assert!(map.enable(Index(1), Feature::Unsharded));
    TestCluster::from_map(map, nodes, 0)
}

#[test]
fn node_that_requires_the_mode_does_not_register_without_it() {
    for is_required in [false, true] {
        let mut node = Node::new(NodeId(1), Incarnation(1), SHARDS, Bugs::none());
        let mut policy = Policy::new(String::new(), 1).with_unsharded(is_required);
        assert_eq!(policy.tick(&mut node, Duration::ZERO).is_empty(), is_required);
    }
}

#[test]
fn primary_does_not_move_back_after_a_failover() {
    for nodes in [3, 5] {
        let mut cluster = unsharded(nodes);
        cluster.processes.remove(&NodeId(1));
        cluster.run(1_000);
        assert!(cluster.longest < 700, "{nodes} nodes: {} ms", cluster.longest);
        let term = cluster.map.shards[0].since;

        cluster.restart(NodeId(1));
        cluster.run(8_000);
        assert_eq!((cluster.leader(0), cluster.map.shards[0].since), (2, term));
        assert_eq!(cluster.map.shards[0].members, BTreeSet::from([1, 2, 3].map(NodeId)));
    }
}

#[test]
fn primary_stays_while_the_cluster_grows() {
    let mut cluster = unsharded(1);
    let term = cluster.map.shards[0].since;
    for node in 2..=5 {
        cluster.start(NodeId(node));
        cluster.run(7_000);
        assert_eq!((cluster.map.shards[0].since, cluster.smallest()), (term, usize::from(node.min(3))));
    }
}

#[test]
fn home_node_is_promoted_before_a_spare_node() {
    let mut map = unsharded(5).map;
    map.placement.homes = vec![[1, 3, 4].map(NodeId).to_vec()];
    let available = BTreeSet::from([2, 3].map(NodeId));
    assert_eq!(primaries::preferred(&map, &available), [Some(NodeId(3))]);
}

#[test]
fn rolling_restart_loses_nothing() {
    for nodes in [2, 3, 5] {
        let mut cluster = unsharded(nodes);
        cluster.fill_slow_shard(200);
        cluster.only_reads = nodes == 2;
        for node in 1..=nodes {
            let (_, status) = cluster.stop(node);
            assert!(status.last_copies.is_empty(), "n{node} of {nodes}");
            cluster.restart(NodeId(node));
        }
        cluster.run(1_000);
        assert_eq!((cluster.keys_in_shard(), cluster.map.losses), (201, 0), "{nodes} nodes");
    }
}
