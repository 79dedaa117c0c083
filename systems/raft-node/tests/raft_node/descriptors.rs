//! Tests a node that receives more connections than it has file descriptors.

use std::fs::File;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::cluster::Cluster;
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put, put_with_retry, value, value_with_retry};

/// The node's limit on file descriptors.
const LIMIT: usize = 100;
/// The HTTP/2 client preface, including an empty settings frame.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Opens `count` connections to `url` without sending anything.
async fn silent(url: &str, count: usize) -> Vec<TcpStream> {
    let address = url.trim_start_matches("http://");
    let mut streams = Vec::new();
    for _ in 0..count {
        streams.push(TcpStream::connect(address).await.expect("the node listens"));
    }
    streams
}

/// Starts three nodes that are limited to `LIMIT` file descriptors.
fn few_descriptors() -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        let log = File::create(cluster.directory.path().join(format!("{}.log", node.name)))
            .expect("a log can be written");
        node.start_with(node.script(&format!("ulimit -n {LIMIT}; exec \"$0\" \"$@\"")), log);
    }
    cluster
}

#[tokio::test]
async fn idle_clients_leave_descriptors_to_the_node() {
    let mut cluster = few_descriptors();
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let connected = cluster.nodes[0].kv();
    eventually("a client is connected", || async { connected.clone().put(put("a", "1")).await.ok() }).await;
    let mut idle = silent(&cluster.nodes[0].client_url, LIMIT).await;
    for client in &mut idle {
        client.write_all(GREETING).await.unwrap();
    }
    cluster.nodes[0].until_logged("out of file descriptors").await;

    cluster.nodes[1].kill().await;
    cluster.nodes[1].start();
    cluster.nodes[2].kill().await;
    // The write and the read both need a link between the restarted node and the node that is out of
    // descriptors.
    eventually("a connected client writes", || async { connected.clone().put(put("a", "2")).await.ok() })
        .await;
    assert_eq!(eventually("a read is confirmed", || value(&cluster.nodes[1], "a")).await, b"2");
    drop(idle);
    put_with_retry(&cluster.nodes[0], "a", "3").await;
    assert_eq!(cluster.nodes[0].log().matches("out of file descriptors").count(), 1);
}

#[tokio::test]
async fn silent_clients_do_not_keep_others_out() {
    // This test opens 1,200 connections, which exceeds the usual soft limit of 1,024.
    node::raise_descriptor_limit();
    let mut cluster = few_descriptors();
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let mut idle = Vec::new();
    for node in &cluster.nodes {
        idle.extend(silent(&node.client_url, 2 * LIMIT).await);
        idle.extend(silent(&node.peer_url, 2 * LIMIT).await);
    }
    for node in &cluster.nodes {
        // Each write opens a new connection, which the node must accept despite the idle connections.
        put_with_retry(node, "a", "2").await;
    }
    cluster.nodes[1].kill().await;
    put_with_retry(&cluster.nodes[0], "a", "3").await;
    cluster.nodes[1].start();
    put_with_retry(&cluster.nodes[1], "a", "4").await;
    assert_eq!(value_with_retry(&cluster.nodes[2], "a").await, b"4");
    for kind in ["clients", "peers"] {
        cluster.nodes[0].until_logged(&format!("out of file descriptors for {kind}")).await;
    }
    let log = cluster.nodes[0].log();
    let logged = |kind: &str| log.matches(&format!("out of file descriptors for {kind}")).count();
    assert_eq!((logged("clients"), logged("peers")), (1, 1), "{log}");
}
