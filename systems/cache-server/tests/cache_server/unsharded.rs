//! Tests that an unsharded cluster looks like a standalone Redis, and that operators can manage it.

use crate::cluster::Cluster;
use crate::fixtures::wait::{poll, until};
use crate::operators::{json, run};
use crate::running::Running;

#[test]
fn replies_are_those_of_a_standalone_server() {
    let cluster = Cluster::start_unsharded(&[]);
    let standalone = Running::start();
    for commands in [
        "CLUSTER SLOTS; CLUSTER INFO; CONFIG GET databases; INFO cluster; SELECT 16; SELECT 0",
        "MSET a 1 b 2; SELECT 3; MGET a b; SET a 3; DBSIZE; SELECT 0; MGET a b",
        "MULTI; SET a 1; SELECT 2; SET b 2; FLUSHDB; SET c 3; EXEC; MGET a b c",
        "EVAL \"redis.call('set', 'a', 1) redis.call('select', 1) redis.call('set', 'b', 2)\" 0; MGET a b",
        "EVAL \"#!lua flags=no-cluster\\nreturn redis.call('incr', 'undeclared')\" 1 declared",
    ] {
        let requests = format!("FLUSHALL; {commands}; ").replace("; ", "\r\n");
        assert_eq!(cluster.ask(requests.as_bytes()), standalone.ask(requests.as_bytes()), "{commands}");
    }
    assert!(cluster.ask(b"SENTINEL masters\r\n").contains("--sentinel"));
    assert!(cluster.ask(b"HELLO 2\r\n").contains("\r\nstandalone\r\n"));

    cluster.ask(b"SELECT 5\r\nSET a 1 EX 1000\r\n");
    let keyspace =
        || cluster.served_by(cluster.unsharded_primary(), b"INFO keyspace\r\n").unwrap_or_default();
    poll(keyspace, |info| info.contains("db5:keys=1,expires=1,"));
}

#[test]
fn node_without_the_flag_replaces_the_primary() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let old = cluster.unsharded_primary();
    assert_eq!(cluster.ask(b"SELECT 5\r\nSET key 1\r\n"), "+OK\r\n+OK\r\n");
    cluster.join(&[]);
    cluster.until_whole();

    let forget = format!("CLUSTER FORGET n{}\r\n", old + 1);
    until("the removal is decided", || cluster.served_by(3, forget.as_bytes()));
    until("the old primary exits", || cluster.nodes[old].process.ended().unwrap());
    let value = until("the new node serves clients", || cluster.served_by(3, b"SELECT 5\r\nGET key\r\n"));
    assert_eq!(value, "+OK\r\n$1\r\n1\r\n");

    let new = &cluster.nodes[3];
    assert_eq!(json(&["status"], new)["cluster"]["shards"], 1);
    assert_eq!(json(&["locate", "key"], new)["shard"], 0);
    poll(
        || run(&["status"], new).1,
        |status| status.matches(" up ").count() == 3 && status.contains("unsharded"),
    );
}

#[test]
fn flag_is_rejected_in_a_sharded_cluster() {
    let mut cluster = Cluster::start_with(&[]);
    cluster.join(&["--unsharded"]);
    let exit = until("n4 exits", || cluster.nodes[3].process.ended().unwrap());
    let log = cluster.nodes[3].log();
    assert_eq!(exit.code(), Some(254), "{log}");
    assert!(log.contains("this cluster is sharded"), "{log}");
    assert_eq!(cluster.status(0, "shards"), "256");
}
