//! Tests of memory limits, eviction and expiry in a replicated shard.

use super::*;
use crate::store::{Limit, Policy};

impl TestCluster {
    fn limit(&mut self, limits: [usize; 3], policy: Policy) {
        for (node, bytes) in self.nodes.values_mut().zip(limits) {
            node.set_limit(Limit { bytes, policy });
        }
    }

    /// Runs eviction and sends heartbeats on every process.
    fn tick(&mut self) {
        for node in 1..=3 {
            self.nodes.get_mut(&node).unwrap().evict(self.time);
            self.flush_with(node, true);
        }
        self.settle();
    }

    /// Writes this many keys. Returns the last reply.
    fn fill(&mut self, keys: u32) -> String {
        let mut reply = String::new();
        for key in 0..keys {
            reply = self.answer(1, &format!("SET key{key} {}", "x".repeat(100)));
            if key % 10 == 0 {
                self.tick();
            }
        }
        (0..8).for_each(|_| self.tick());
        reply
    }
}

#[test]
fn replica_above_its_limit_makes_the_primary_evict() {
    let mut cluster = TestCluster::new();
    cluster.limit([1 << 30, 50_000, 1 << 30], Policy::AllKeysLru);
    assert_eq!(cluster.fill(2_000), "+OK\r\n");
    let held = cluster.nodes.values().map(|node| (node.used_memory(), node.digest(0)));
    let held: Vec<_> = held.collect();
    assert!(
        held.iter().all(|(used, digest)| (25_000..=50_000).contains(used) && *digest == held[0].1),
        "{held:?}"
    );
    assert!(cluster.nodes[&1].evicted() > 1_000);
}

#[test]
fn writes_are_rejected_when_nothing_may_be_evicted() {
    let mut cluster = TestCluster::new();
    cluster.limit([1 << 30, 1 << 30, 50_000], Policy::NoEviction);
    let rejected = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    assert_eq!(cluster.fill(2_000), rejected);
    assert_eq!(cluster.answer(1, "GET key0").len(), 108);
    assert_eq!(cluster.answer(1, "FLUSHALL"), "+OK\r\n");
    (0..2).for_each(|_| cluster.tick());
    assert_eq!(cluster.answer(1, "SET key 1"), "+OK\r\n");
}

#[test]
fn eviction_request_of_a_silent_node_is_applied_once() {
    let mut cluster = TestCluster::new();
    cluster.limit([1 << 30, 50_000, 1 << 30], Policy::AllKeysLru);
    cluster.fill(400);
    let held = |cluster: &TestCluster| cluster.nodes[&1].used_memory();
    assert!((45_000..=50_000).contains(&held(&cluster)), "{}", held(&cluster));
    // Lower n2's limit, so that it requests an eviction and then goes silent. The primary must act on that
    // request only once.
    cluster.limit([1 << 30, 45_000, 1 << 30], Policy::AllKeysLru);
    for _ in 0..2 {
        cluster.flush_with(2, true);
        cluster.deliver(2, 1);
        cluster.deliver(1, 2);
    }
    for _ in 0..100 {
        cluster.nodes.get_mut(&1).unwrap().evict(Millis(0));
        cluster.flush_with(1, true);
    }
    assert!((35_000..=46_000).contains(&held(&cluster)), "{}", held(&cluster));
}

#[test]
fn write_is_accepted_as_soon_as_enough_keys_have_expired() {
    for limits in [[50_000; 3], [1 << 30, 1 << 30, 50_000]] {
        let mut cluster = TestCluster::new();
        cluster.limit(limits, Policy::NoEviction);
        cluster.answer(1, &format!("SET small {} PX 5", "x".repeat(1_000)));
        cluster.answer(1, &format!("SET large {} PX 10", "x".repeat(60_000)));
        (0..4).for_each(|_| cluster.tick());
        cluster.time = Millis(5);
        assert!(cluster.answer(1, "SET key 1").starts_with("-OOM"));

        // Let the large key expire. A write must succeed immediately, before any node has removed the key or
        // reported its memory usage.
        cluster.time = Millis(10);
        assert_eq!(cluster.answer(1, "SET key 1"), "+OK\r\n");
        (0..4).for_each(|_| cluster.tick());
        assert_eq!(cluster.answer(1, "SET key 2"), "+OK\r\n");
    }
}

#[test]
fn expired_keys_cause_no_evictions() {
    let mut cluster = TestCluster::new();
    cluster.limit([50_000; 3], Policy::AllKeysRandom);
    cluster.fill(100);
    cluster.answer(1, &format!("SET large {} PX 10", "x".repeat(60_000)));
    cluster.time = Millis(10);
    (0..4).for_each(|_| cluster.tick());
    assert_eq!(cluster.nodes[&1].evicted(), 0);
}

#[test]
fn mass_expiry_is_limited_only_by_the_replicas() {
    let mut cluster = TestCluster::new();
    for key in 0..100_000 {
        cluster.answer(1, &format!("SET key{key} x PX 10"));
    }
    let mut remaining = Vec::new();
    for _ in 0..4 {
        while cluster.nodes.get_mut(&1).unwrap().expire_backlog(Millis(10), 64) {}
        remaining.push(cluster.nodes[&1].keys());
        cluster.settle();
    }
    assert!(remaining[0] > 50_000, "the primary didn't wait for acknowledgments: {remaining:?}");
    assert_eq!(cluster.answer(1, "DBSIZE"), ":0\r\n");
    assert_eq!(cluster.nodes[&2].digest(0), cluster.nodes[&1].digest(0));
}
