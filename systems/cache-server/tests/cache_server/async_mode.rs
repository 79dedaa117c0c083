//! Tests of a three-node cluster with asynchronous replication.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::fixtures::wait::until;
use crate::running::exit_log;

#[test]
fn replication_mode_is_fixed_at_first_start() {
    let mut cluster = Cluster::start_with(&["--replication", "async", "--async-window", "250"]);
    assert_eq!(
        (cluster.status(0, "replication"), cluster.status(0, "async_window")),
        ("async".into(), "250".into())
    );
    let node = &mut cluster.nodes[0];
    node.process.kill().unwrap();
    cluster.drop_flag(0, "--replication");
    cluster.restart(0);
    cluster.until_whole();
    assert_eq!(cluster.status(0, "async_window"), "250");
    cluster.nodes[0].until_logged("--replication and --async-window have no effect");
}

#[test]
fn wait_returns_when_replicas_have_everything() {
    let mut cluster = Cluster::start_with(&["--replication", "async", "--async-window", "250"]);
    // Retry, because on a slow machine the primary may notice the paused replicas and reject the write.
    until("a write is answered although the replicas are paused", || {
        let first = cluster.primary("key");
        let others = [(first + 1) % 3, (first + 2) % 3];
        for other in others {
            cluster.nodes[other].process.pause().unwrap();
        }
        for other in others {
            cluster.nodes[other].process.await_standstill().unwrap();
        }
        // Give up early if the write has missed the window, because its reply then waits for the replicas.
        let mut stream = cluster.nodes[first].connect();
        stream.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
        let mut said = String::new();
        let outcome = stream
            .write_all(b"SET key 1\r\nWAIT 1 100\r\nQUIT\r\n")
            .and_then(|()| stream.read_to_string(&mut said));
        for other in others {
            cluster.nodes[other].process.resume().unwrap();
        }
        (outcome.is_ok() && said == "+OK\r\n:0\r\n+OK\r\n").then_some(())
    });
    cluster.until_whole();
    assert_eq!(
        cluster.ask(b"SET key 1\r\nAPPEND key 2\r\nWAIT 2 0\r\nGET key\r\n"),
        "+OK\r\n:2\r\n:2\r\n$2\r\n12\r\n"
    );
}

#[test]
fn node_that_asks_for_more_safety_than_its_cluster_has_exits() {
    let mut cluster = Cluster::start_with(&["--replication=async", "--async-window=250"]);
    cluster.nodes[0].process.kill().unwrap();
    for (flag, stricter) in
        [("--replication=async", "--replication=sync"), ("--async-window=250", "--async-window=5")]
    {
        let flags: Vec<String> = cluster.flags[0].iter().map(|given| given.replace(flag, stricter)).collect();
        let log = exit_log(&flags);
        assert!(log.contains("replicates asynchronously with a window of 250 ms"), "{log}");
    }
}
