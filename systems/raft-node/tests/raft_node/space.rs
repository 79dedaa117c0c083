//! Tests that compaction and defragmentation free disk space.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use bytes::Bytes;
use wire::etcdserverpb as pb;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put_with_retry, value_with_retry};

const MIB: u64 = 1 << 20;

fn disk_usage(node: &Node) -> u64 {
    // Ignore errors, because the node may delete a file after it was listed.
    let sizes = std::fs::read_dir(node.data()).unwrap().filter_map(|entry| entry.ok()?.metadata().ok());
    sizes.map(|metadata| metadata.len()).sum()
}

#[tokio::test]
async fn compaction_frees_most_space_and_defragmentation_the_rest() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].add_flag("--wal-segment-size", &MIB.to_string());
    cluster.nodes[0].add_flag("--snapshot-catchup-entries", "20");
    let mut cluster = cluster.started().await;
    let node = &mut cluster.nodes[0];

    // Each write replaces the value, so only the history is large.
    let value = Bytes::from(vec![7; 400 << 10]);
    let put = pb::PutRequest { key: "k".into(), value, ..Default::default() };
    for _ in 0..60 {
        eventually("the write succeeds", || async { node.kv().put(put.clone()).await.ok() }).await;
    }
    put_with_retry(node, "k", "small").await;
    assert!(disk_usage(node) > 20 * MIB);

    let revision = node.status().await.unwrap().header.unwrap().revision;
    node.kv().compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    eventually("only the log's tail is left", || async { (disk_usage(node) < 13 * MIB).then_some(()) }).await;
    assert!(disk_usage(node) > 5 * MIB, "the tail must stay for nodes that are down");

    node.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
    eventually("one segment is left", || async { (disk_usage(node) < 2 * MIB).then_some(()) }).await;

    node.kill().await;
    node.start();
    assert_eq!(value_with_retry(node, "k").await, b"small");
}
