//! Tests of an unsharded cluster: routing, databases, and limits on the work in one pass.

use super::*;
use crate::command::table;
use crate::map::Feature;
use crate::store::{Context, Limit, Policy};

impl TestCluster {
    fn unsharded() -> TestCluster {
        let mut map = Map::new(4);
        assert!(map.enable(Index(0), Feature::Unsharded));
        TestCluster::from_map(map, 4, None)
    }

    /// Executes a command in a database, without ending the pass.
    fn call(&mut self, node: u16, database: usize, command: &str) -> Result<String, AdmissionError> {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let node = self.nodes.get_mut(&node).unwrap();
        let mut reply = Vec::new();
        Context::plain(self.time, &mut reply, |context| {
            context.database = database;
            node.call(table::find(&words).unwrap(), &words, context)
        })?;
        Ok(String::from_utf8(reply).unwrap())
    }

    /// Executes a command on n1, which must succeed.
    fn run(&mut self, database: usize, command: &str) -> String {
        let reply = self.call(1, database, command).unwrap();
        assert!(!reply.starts_with('-'), "{command}: {reply}");
        reply
    }

    fn set_keys(&mut self, database: usize, keys: std::ops::Range<u32>, options: &str) {
        for key in keys {
            self.run(database, &format!("SET key{key:06} {key:030}{options}"));
        }
    }

    fn first_node(&mut self) -> &mut Node {
        self.nodes.get_mut(&1).unwrap()
    }

    #[track_caller]
    fn assert_replicated(&mut self) {
        self.settle();
        // The heartbeat confirms the last record, so that the replicas apply it.
        self.flush_with(1, true);
        self.settle();
        for node in [2, 3] {
            assert_eq!(self.nodes[&node].store(0), self.nodes[&1].store(0));
            assert_eq!(self.nodes[&node].digest(0), self.nodes[&1].digest(0));
        }
    }
}

#[test]
fn replica_rejects_every_command_that_uses_data() {
    let mut cluster = TestCluster::unsharded();
    let read_only = Err(AdmissionError::Error("READONLY This node is not the primary".to_owned()));
    for command in
        ["MGET a b", "DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY", "FLUSHDB", "FLUSHALL", "SWAPDB 0 1"]
    {
        assert_eq!(cluster.call(2, 0, command), read_only, "{command}");
        cluster.run(0, command);
    }
    assert_eq!(cluster.call(2, 3, "PING").unwrap(), "+PONG\r\n");

    cluster.first_node().stall(|_| true);
    assert!(
        matches!(cluster.call(1, 0, "GET a"), Err(AdmissionError::Error(error)) if error.starts_with("MASTERDOWN"))
    );
}

#[test]
fn sharded_cluster_rejects_other_databases() {
    let mut cluster = TestCluster::new();
    assert!(cluster.call(1, 1, "SET a 1").is_err());
    for command in ["MOVE a 1", "COPY a a DB 1", "SWAPDB 0 1"] {
        assert!(cluster.call(1, 0, command).unwrap().contains("not allowed in cluster mode"), "{command}");
    }
}

#[test]
fn all_databases_are_replicated() {
    // Each case is `(database, command, total number of keys afterwards)`.
    let commands = [
        (0, "MSET a 0 b 0", 2),
        (3, "SET a 3", 3),
        (15, "RPUSH list x y", 4),
        (0, "APPEND a 0", 4),
        (15, "MOVE list 0", 4),
        (0, "COPY list a DB 3 REPLACE", 4),
        (3, "COPY a c DB 7", 5),
        (7, "RENAME c d", 5),
        (3, "SWAPDB 0 7", 5),
        (7, "FLUSHDB", 2),
        (5, "FLUSHALL", 0),
        (3, "HSET hash field 1", 1),
    ];
    for commands_per_pass in [1, 3, 9] {
        let mut cluster = TestCluster::unsharded();
        for pass in commands.chunks(commands_per_pass) {
            for (database, command, keys) in pass {
                cluster.run(*database, command);
                assert_eq!(cluster.first_node().keys(), *keys, "{command}");
            }
            cluster.assert_replicated();
        }
    }
}

#[test]
fn only_changes_outside_database_0_select_a_database() {
    let mut cluster = TestCluster::unsharded();
    for (database, command) in
        [(0, "FLUSHALL"), (3, "GET a"), (3, "DBSIZE"), (3, "FLUSHDB"), (0, "SWAPDB 1 2")]
    {
        cluster.run(database, command);
    }
    let record = &cluster.first_node().shards[0].lead.as_ref().unwrap().effects;
    let encoded: Vec<Vec<u8>> = record.iter().map(|mutation| postcard::to_vec(mutation).unwrap()).collect();
    assert_eq!(encoded, [vec![5], vec![12, 0, 3], vec![5], vec![12, 0, 0], vec![12, 1, 1, 2]]);
    let decoded: Vec<Mutation> = encoded.iter().map(|bytes| postcard::from_bytes(bytes).unwrap()).collect();
    assert_eq!(decoded, *record);
}

#[test]
fn tracking_and_digests_notice_a_move() {
    let mut cluster = TestCluster::unsharded();
    cluster.run(1, "SET a 1");
    let digest = cluster.first_node().digest(0);
    cluster.first_node().watch(true);
    cluster.run(1, "MOVE a 2");
    assert_ne!(cluster.first_node().digest(0), digest);
    let changes = cluster.first_node().take_changes();
    assert!(changes.keys.contains(&Bytes::from("a")) && !changes.is_all);
    cluster.run(1, "SWAPDB 1 2");
    assert!(cluster.first_node().take_changes().is_all);
}

#[test]
fn expiry_is_replicated_in_the_right_database() {
    let mut cluster = TestCluster::unsharded();
    cluster.set_keys(0, 0..3, " PX 5");
    cluster.set_keys(1, 0..3, "");
    cluster.set_keys(2, 0..3, " PX 5");
    cluster.time = Millis(10);
    cluster.run(2, "GET key000000");
    cluster.first_node().expire(Millis(10), 1);
    assert_eq!(cluster.run(1, "DBSIZE"), ":3\r\n");
    assert_eq!(cluster.first_node().keys(), 3);
    cluster.assert_replicated();
}

#[test]
fn copy_has_all_databases_although_they_are_swapped_meanwhile() {
    let mut cluster = TestCluster::unsharded();
    cluster.change(1, 1, &[1, 2], None);
    (1..=3).for_each(|node| cluster.learn(node));
    cluster.set_keys(0, 0..3, "");
    cluster.set_keys(4, 1..5, "");
    cluster.set_keys(15, 2..7, "");
    cluster.first_node().copy_to(0, NodeId(3));
    cluster.flush(1);
    assert!(cluster.first_node().is_mid_copy(0));
    cluster.run(0, "SWAPDB 0 15");
    assert!(cluster.first_node().changed() >= 32 << 10, "writes during a copy end a pass sooner");
    cluster.assert_replicated();
}

#[test]
fn scan_is_incremental_and_restarts_with_a_foreign_cursor() {
    let mut cluster = TestCluster::unsharded();
    cluster.set_keys(2, 0..500, "");
    let first = cluster.run(2, "SCAN 0");
    let mut cursor = 0_usize;
    let mut found = 0;
    loop {
        let reply = cluster.run(2, &format!("SCAN {cursor}"));
        let keys = reply.matches("key").count();
        assert!(keys < 50);
        found += keys;
        assert!(found <= 500);
        cursor = reply.lines().nth(2).unwrap().parse().unwrap();
        if cursor == 0 {
            break;
        }
        assert_eq!(cluster.run(2, &format!("SCAN {}", cursor ^ (1 << 20))), first);
    }
    assert_eq!(found, 500);
}

#[test]
fn one_command_removes_a_limited_number_of_expired_keys() {
    let mut cluster = TestCluster::unsharded();
    cluster.set_keys(0, 0..20_001, " PX 5");
    cluster.time = Millis(10);
    cluster.run(0, "RANDOMKEY");
    assert_eq!(cluster.run(0, "DBSIZE"), ":1\r\n");
}

#[test]
fn long_eviction_continues_and_throttles_writes_that_outpace_it() {
    let mut cluster = TestCluster::unsharded();
    cluster.set_keys(1, 0..25_000, "");
    let primary = cluster.first_node();
    primary.set_limit(Limit { bytes: 0, policy: Policy::AllKeysRandom });
    primary.on_memory_request(NodeId(2), 900_000);
    primary.evict(Millis(0));
    assert_eq!((primary.keys(), primary.admit(0, true)), (15_000, Ok(())));

    cluster.set_keys(1, 25_000..40_000, "");
    let primary = cluster.first_node();
    primary.evict(Millis(0));
    assert_eq!((primary.keys(), primary.admit(0, true)), (20_000, Err(AdmissionError::Later)));
    assert_eq!(primary.admit(0, false), Ok(()));
    primary.evict(Millis(0));
    assert_eq!(primary.admit(0, true), Ok(()));
    cluster.assert_replicated();
}
