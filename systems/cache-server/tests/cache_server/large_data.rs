//! Tests that replication, rolling restarts and expiry still work with large amounts of data.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::fixtures::wait::{TIMEOUT, until};
use crate::running::try_ask;

/// Loads data by running the Lua `statement` for each `i` below `count`, in batches of 500. `key` maps a
/// batch's first `i` to its `KEYS[1]`.
fn load(cluster: &Cluster, count: usize, key: impl Fn(usize) -> String, statement: &str) {
    for first in (0..count).step_by(500) {
        let script = format!("for i = ARGV[1], ARGV[1] + 499 do {statement} end return 1");
        assert_eq!(
            cluster.ask(format!("EVAL \"{script}\" 1 {} {first}\r\n", key(first)).as_bytes()),
            ":1\r\n"
        );
    }
}

/// Sums the `INFO` field that follows `prefix` over all nodes. Unlike `DBSIZE`, `INFO` doesn't remove expired
/// keys.
fn total(cluster: &Cluster, prefix: &str) -> usize {
    let values = cluster.nodes.iter().map(|node| {
        let info = node.ask(b"INFO\r\n");
        let (_, rest) = info.split_once(prefix).unwrap();
        rest.split([',', '\r']).next().unwrap().parse::<usize>().unwrap()
    });
    values.sum()
}

/// Restarts each node as soon as the previous node has started, while a client pushes to a list. Checks that
/// no acknowledged element and no shard is lost.
fn restart_under_load(cluster: &mut Cluster) {
    cluster.until_whole();
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.address).collect();
    let acknowledged: Vec<usize> = thread::scope(|scope| {
        let restarts = scope.spawn(|| {
            for node in 0..addresses.len() {
                assert_eq!(cluster.nodes[node].process.stop(5 * TIMEOUT).unwrap().status.code(), Some(0));
                cluster.restart(node);
            }
        });
        let push = |element: &usize| {
            // Throttle the requests. Each opens a connection, so a higher rate would exhaust the local ports.
            thread::sleep(Duration::from_millis(5));
            let request = format!("RPUSH {{large}}:log {element}\r\n");
            try_ask(addresses[element % addresses.len()], request.as_bytes())
                .is_ok_and(|reply| reply.starts_with(':'))
        };
        (0..usize::MAX).take_while(|_| !restarts.is_finished()).filter(push).collect()
    });

    let list = cluster.ask(b"LRANGE {large}:log 0 -1\r\n");
    let stored: BTreeSet<usize> = list.lines().filter_map(|line| line.parse().ok()).collect();
    assert!(!acknowledged.is_empty() && acknowledged.iter().all(|element| stored.contains(element)));
    assert_eq!(cluster.status(0, "losses"), "0");
}

#[test]
#[ignore = "night: needs 4 GB of memory"]
fn rolling_restart_keeps_a_gigabyte() {
    let mut cluster = Cluster::start_with(&[]);
    let statement = "redis.call('SET', KEYS[1] .. i, string.rep('x', 1000))";
    load(&cluster, 1_000_000, |first| format!("{{{first}}}"), statement);
    restart_under_load(&mut cluster);
    // Poll, because a shard can be counted twice or not at all during a handover.
    until("all keys are there", || (total(&cluster, "db0:keys=") == 1_000_001).then_some(()));
}

#[test]
#[ignore = "night: takes minutes"]
fn rolling_restart_keeps_a_sorted_set_of_three_million_members() {
    let mut cluster = Cluster::start_with(&[]);
    load(
        &cluster,
        3_000_000,
        |_| "{large}".to_owned(),
        "redis.call('ZADD', KEYS[1], i % 9973, 'member:' .. i)",
    );
    restart_under_load(&mut cluster);
    assert_eq!(cluster.ask(b"ZCARD {large}\r\n"), ":3000000\r\n");
}

#[test]
#[ignore = "night: takes minutes"]
fn rolling_restart_keeps_five_million_unsharded_keys_without_a_failover() {
    const KEYS: usize = 5_000_000;
    let mut cluster = Cluster::start_unsharded(&[]);
    load(&cluster, KEYS, |_| "key:".to_owned(), "redis.call('SET', KEYS[1] .. i, i)");
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.address).collect();

    // Overwrite keys all over the shard while it is copied. With `XX`, a lost key isn't created again.
    let script =
        format!("for i = ARGV[1], {KEYS}, 10000 do redis.call('SET', 'key:' .. i, 'x', 'XX') end return 1");
    let (running, stopped) = mpsc::channel::<()>();
    let writer = thread::spawn(move || {
        let mut acknowledged = 0;
        for address in addresses.into_iter().cycle() {
            if stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Disconnected) {
                break;
            }
            let request = format!("EVAL \"{script}\" 0 {acknowledged}\r\n");
            if try_ask(address, request.as_bytes()).is_ok_and(|reply| reply == ":1\r\n") {
                acknowledged += 1;
            }
        }
        acknowledged
    });
    restart_under_load(&mut cluster);
    cluster.until_whole();
    drop(running);

    assert!(writer.join().unwrap() > 0);
    assert_eq!(cluster.ask(b"DBSIZE\r\n"), format!(":{}\r\n", KEYS + 1));
    for node in &cluster.nodes {
        let log = node.log();
        assert!(!log.contains("failover:"), "{log}");
    }
}

/// Expiry must scale with the number of expired keys. With a fixed limit of 20 keys per tick, this test would
/// time out.
#[test]
fn many_expired_keys_in_one_shard_are_removed_on_all_nodes() {
    let cluster = Cluster::start_with(&[]);
    load(&cluster, 150_000, |_| "{large}".to_owned(), "redis.call('SET', KEYS[1] .. i, 'x', 'PX', 200)");
    until("the memory is free", || (total(&cluster, "used_memory:") < 500_000).then_some(()));
}
