//! Tests of when a node that is shutting down exits.

use super::*;

const HOUR: u64 = 3_600_000;

impl TestCluster {
    fn signal(&mut self, node: u16) {
        self.processes.get_mut(&NodeId(node)).unwrap().policy.leave(Duration::from_millis(self.now));
    }

    fn may_exit(&self, node: u16) -> bool {
        let process = &self.processes[&NodeId(node)];
        process.policy.may_end(&process.node, Duration::from_millis(self.now))
    }

    fn status(&self, node: u16) -> ShutdownStatus {
        let process = &self.processes[&NodeId(node)];
        process.policy.shutdown_status(&process.node, Duration::from_millis(self.now)).unwrap()
    }

    /// Runs until a node may exit, and returns how many milliseconds that took. Returns `None` after `limit`.
    fn wait_for_exit(&mut self, node: u16, limit: u64) -> Option<u64> {
        let start = self.now;
        while !self.may_exit(node) {
            if self.now - start >= limit {
                return None;
            }
            self.step();
        }
        Some(self.now - start)
    }

    /// Stops a node gracefully. Returns the duration of the shutdown in whole seconds, and its final status.
    pub(super) fn stop(&mut self, node: u16) -> (u64, ShutdownStatus) {
        self.signal(node);
        let millis = self.wait_for_exit(node, HOUR).expect("the node exits");
        let status = self.status(node);
        self.processes.remove(&NodeId(node));
        ((millis + 500) / 1_000, status)
    }

    /// Adds keys to shard 0. From now on, a copy advances by 20 keys per second.
    pub(super) fn fill_slow_shard(&mut self, keys: usize) {
        self.fill_shard(keys, 1);
        self.step_millis = 50;
    }

    pub(super) fn keys_in_shard(&self) -> usize {
        self.processes[&NodeId(self.leader(0))].node.keys_in(0)
    }
}

#[test]
fn node_with_the_last_copy_still_serves_after_an_hour_of_handover() {
    let mut cluster = TestCluster::new(0);
    // Only send reads, because the shard will be down to one copy and reject writes.
    cluster.only_reads = true;
    cluster.fill_slow_shard(75_000);
    cluster.restart(NodeId(2));
    cluster.restart(NodeId(3));
    cluster.signal(1);

    assert_eq!(cluster.wait_for_exit(1, HOUR), None);
    let status = cluster.status(1);
    assert_eq!(status.phase, ShutdownPhase::HandingOver);
    assert_eq!((status.last_copies, status.last_keys), (vec![0], 75_001));
    assert!(cluster.longest < 1_000, "a shard was not served for {} ms", cluster.longest);

    cluster.wait_for_exit(1, 2 * HOUR).expect("the handover finishes");
    assert_eq!((cluster.keys_in_shard(), cluster.smallest(), cluster.map.losses), (75_001, 2, 0));
}

#[test]
fn rolling_restart_waits_for_slow_copies() {
    for nodes in 2..=5 {
        let mut cluster = TestCluster::with_nodes(nodes, 0);
        cluster.fill_slow_shard(800);
        for node in (1..=nodes).chain((1..=nodes).rev()) {
            cluster.only_reads = nodes == 2;
            let (_, status) = cluster.stop(node);
            assert_eq!(status.last_copies, [], "n{node} of {nodes}");
            cluster.restart(NodeId(node));
        }
        cluster.run(1_000);
        assert_eq!((cluster.keys_in_shard(), cluster.map.losses), (801, 0), "{nodes} nodes");
        assert!(cluster.longest < 1_000, "{nodes} nodes: {} ms without a response", cluster.longest);
    }
}

#[test]
fn cluster_stops_promptly_even_without_raft() {
    for nodes in 1..=5 {
        let mut cluster = TestCluster::with_nodes(nodes, 0);
        cluster.leaderless = u64::MAX;
        (1..=nodes).for_each(|node| cluster.signal(node));
        cluster.run(100);
        for node in 1..=nodes {
            assert!(cluster.may_exit(node), "n{node} of {nodes}");
            assert_eq!(cluster.status(node).phase, ShutdownPhase::ClusterStopping);
        }
    }
}

#[test]
fn cluster_stops_although_a_node_is_already_down() {
    for has_crashed in [false, true] {
        let mut cluster = TestCluster::new(0);
        if has_crashed {
            cluster.processes.remove(&NodeId(1));
            cluster.run(11_000);
        } else {
            cluster.stop(1);
        }
        cluster.signal(2);
        let (seconds, status) = cluster.stop(3);
        assert_eq!((seconds, status.phase), (3, ShutdownPhase::ClusterStopping));
        assert_eq!(cluster.stop(2).0, 0);
    }
}

#[test]
fn nodes_can_be_stopped_one_after_another() {
    let mut cluster = TestCluster::new(0);
    let outcomes = [1, 2, 3].map(|node| {
        let (seconds, status) = cluster.stop(node);
        assert!(node == 3 || (0..SHARDS).all(|shard| cluster.leader(shard) != node), "n{node} still leads");
        (seconds, status.phase, status.last_copies.len())
    });
    let expected = [
        (0, ShutdownPhase::Done, 0),
        (10, ShutdownPhase::NoSpareNode, 0),
        (10, ShutdownPhase::Isolated, SHARDS),
    ];
    assert_eq!(outcomes, expected);
}

/// n2's only peer announced a shutdown and exited before n2 got its signal. n2 must wait for that peer to
/// restart, instead of concluding that the whole cluster is stopping.
#[test]
fn node_waits_for_a_peer_that_is_slow_to_restart() {
    let mut cluster = TestCluster::with_nodes(2, 0);
    cluster.stop(1);
    cluster.signal(2);
    assert_eq!(cluster.wait_for_exit(2, 8_000), None);
    cluster.restart(NodeId(1));
    assert_eq!(cluster.stop(2).1.last_copies, []);
}

#[test]
fn members_that_stop_together_copy_their_shard_to_the_other_nodes() {
    for primary_crashes in [false, true] {
        let mut cluster = TestCluster::with_nodes(5, 0);
        cluster.fill_slow_shard(400);
        (1..=3).for_each(|node| cluster.signal(node));
        if primary_crashes {
            cluster.processes.remove(&NodeId(1));
        }
        for node in [2, 3] {
            assert_eq!(cluster.stop(node).1.phase, ShutdownPhase::Done);
        }
        cluster.run(60_000);
        assert_eq!(cluster.map.shards[0].members, [NodeId(4), NodeId(5)].into());
        assert_eq!(cluster.keys_in_shard(), 401);
    }
}

#[test]
fn without_a_raft_leader_only_the_last_copy_waits() {
    let mut cluster = TestCluster::with_nodes(5, 0);
    cluster.leaderless = u64::MAX;
    cluster.processes.values_mut().for_each(|process| process.policy.set_has_leader(false));
    for node in [1, 2] {
        let (seconds, status) = cluster.stop(node);
        assert_eq!((seconds, status.phase), (10, ShutdownPhase::NoLeader));
    }
    cluster.signal(3);
    assert_eq!(cluster.wait_for_exit(3, 25_000), None);
    assert_eq!(cluster.status(3).last_copies, [0, 5]);
}

#[test]
fn own_pause_does_not_count_as_silence_of_the_peers() {
    let mut cluster = TestCluster::new(0);
    cluster.processes.retain(|node, _| *node == NodeId(1));
    cluster.signal(1);
    cluster.run(100);
    cluster.now += 30_000;
    assert_eq!(cluster.wait_for_exit(1, 9_000), None);
    assert!(cluster.wait_for_exit(1, 1_000).is_some());
}

#[test]
fn long_copy_does_not_delay_the_removal_of_a_failed_member() {
    let mut cluster = TestCluster::with_nodes(4, 0);
    cluster.fill_slow_shard(400);
    cluster.processes.get_mut(&NodeId(1)).unwrap().node.copy_to(0, NodeId(4));
    cluster.run(1_000);
    cluster.processes.remove(&NodeId(2));
    cluster.run(3_000);
    assert!(cluster.longest < 1_000, "{} ms", cluster.longest);
    assert!(cluster.processes[&NodeId(1)].node.is_mid_copy(0));
}
