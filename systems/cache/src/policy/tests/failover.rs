//! Tests of how evenly the shards of a failed or stopped node are spread.

use super::*;
use crate::policy::shards::spare_nodes;

impl TestCluster {
    /// Returns how many shards each running node leads.
    fn primaries(&self) -> Vec<usize> {
        let count = |node| self.map.shards.iter().filter(|shard| shard.primary == Some(node)).count();
        self.processes.keys().copied().map(count).collect()
    }
}

#[test]
fn failover_splits_the_shards_between_the_survivors() {
    for failed in 1..=3 {
        let mut cluster = TestCluster::new(0);
        cluster.processes.remove(&NodeId(failed));
        cluster.run(1_000);
        assert_eq!(cluster.primaries(), [3, 3], "after the failure of n{failed}");
    }
}

#[test]
fn stopping_node_splits_its_shards_between_the_others() {
    let mut cluster = TestCluster::new(0);
    cluster.processes.get_mut(&NodeId(1)).unwrap().policy.leave(Duration::from_millis(cluster.now));
    cluster.run(500);
    assert_eq!(cluster.primaries(), [0, 3, 3]);
}

/// When a restarted node registers, the map gives all shards that it led to a single successor. The policy
/// must even out this imbalance, and then stop moving shards.
#[test]
fn uneven_failover_is_rebalanced_once() {
    let mut cluster = TestCluster::new(0);
    cluster.restart(NodeId(1));
    cluster.step();
    while cluster.leader(0) == 1 {
        cluster.step();
    }
    cluster.processes.remove(&NodeId(1));
    cluster.run(1_000);
    assert_eq!(cluster.primaries(), [4, 2]);

    cluster.run(6_000);
    assert_eq!(cluster.primaries(), [3, 3]);
    let version = cluster.map.version;
    cluster.run(12_000);
    assert_eq!(cluster.map.version, version, "the shards keep moving");
}

/// At first, only two of the four survivors have copies of the shards that the failed node led. Leadership
/// can only be spread evenly once the lost copies have been replaced.
#[test]
fn larger_cluster_is_even_once_the_copies_are_replaced() {
    let mut map = Map::new(256);
    for number in 1..=5 {
        let (node, incarnation) = (NodeId(number), Incarnation(number.into()));
        let register =
            Proposal::Register { node, incarnation, replaces: None, address: String::new(), founders: 5 };
        map.apply(Index(number.into()), &register, Bugs::none());
    }
    for number in 0..256 {
        if map.shards[number].members.remove(&NodeId(1)) {
            let members = &map.shards[number].members;
            let spare =
                spare_nodes(&map, number).into_iter().find(|node| node.0 > 1 && !members.contains(node));
            map.shards[number].members.extend(spare);
        }
    }

    let survivors: BTreeSet<NodeId> = (2..=5).map(NodeId).collect();
    let preferred = primaries::preferred(&map, &survivors);
    for node in survivors {
        let count = preferred.iter().filter(|primary| **primary == Some(node)).count();
        assert!((62..=66).contains(&count), "{node} leads {count} shards");
    }
}

#[test]
fn cached_values_are_invalidated_again_when_a_late_acknowledgment_arrives() {
    let mut cluster = TestCluster::new(0);
    let mut timers = crate::timers::Timers::default();
    let mut doubts_during = |cluster: &mut TestCluster, millis| {
        let doubts = (0..millis).filter(|_| {
            cluster.step();
            let process = cluster.processes.get_mut(&NodeId(1)).unwrap();
            timers.begin_pass(&mut process.node, &process.policy, Duration::from_millis(cluster.now))
        });
        doubts.count()
    };
    // Ignore the first pass, which new timers mistake for the end of a process pause.
    doubts_during(&mut cluster, 1);
    assert_eq!(doubts_during(&mut cluster, 200), 0);

    // Hold back all messages to n1, and stop Raft so that no failover happens.
    cluster.leaderless = u64::MAX;
    cluster.deaf = Some(NodeId(1));
    assert!(doubts_during(&mut cluster, 500) > 0);
    assert_eq!(doubts_during(&mut cluster, 200), 0);

    cluster.deaf = None;
    assert_eq!(doubts_during(&mut cluster, 1), 1);
}
