//! Tests a data directory on a full disk, using a small tmpfs in a private mount namespace.

use std::fs::File;

use bytes::Bytes;
use wire::etcdserverpb as pb;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put_with_retry, value};

/// Starts a node through a shell script, with its data on a tmpfs of `size`. Returns false if this user can't
/// create a mount namespace.
fn start_on_small_disk(node: &mut Node, size: &str, script: &str) -> bool {
    let Some(command) = node.script_on_small_disk(&node.data(), size, script) else { return false };
    let log = File::create(node.data().with_extension("log")).expect("a log can be written");
    node.start_with(command, log);
    true
}

#[tokio::test]
async fn full_disk_ends_node_with_4_and_loses_no_writes() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    let data = node.data().display().to_string();
    // Ignore the old mount options. For a non-root user, they contain a user ID that isn't mapped in the
    // namespace.
    let enlarge = format!("mount --options-mode ignore -o remount,size=64m {data}");
    let script = format!(r#""$0" "$@"; echo "exit code $?" >&2; {enlarge} && exec "$0" "$@""#);
    if !start_on_small_disk(node, "1m", &script) {
        return;
    }
    node.leader().await;
    let mut acknowledged = 0;
    loop {
        let key = format!("k{acknowledged}");
        let large =
            pb::PutRequest { key: key.into(), value: Bytes::from(vec![7; 10_000]), ..Default::default() };
        if node.kv().put(large).await.is_err() {
            break;
        }
        acknowledged += 1;
    }
    let ended = || async { node.log().contains("exit code ").then_some(()) };
    eventually("the node has ended", ended).await;
    let log = node.log();
    assert!(log.contains("exit code 4") && log.contains("the disk is full: "), "{log}");

    node.leader().await;
    assert!(acknowledged > 10);
    for key in 0..acknowledged {
        let key: &'static str = format!("k{key}").leak();
        assert_eq!(value(node, key).await.map(|value| value.len()), Some(10_000), "{key}");
    }
}

#[tokio::test]
async fn node_does_not_start_on_full_disk() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    if start_on_small_disk(node, "4k", r#"exec "$0" "$@""#) {
        assert_eq!(node.exit().await.code(), Some(4), "{}", node.log());
        assert!(node.log().contains("the disk is full: "), "{}", node.log());
    }
}

#[tokio::test]
async fn recover_to_full_disk_fails_and_leaves_nothing() {
    let mut cluster = Cluster::start(1).await;
    let node = &mut cluster.nodes[0];
    let large: &'static str = "x".repeat(100_000).leak();
    put_with_retry(node, "a", large).await;
    node.kill().await;
    let (from, disk) = (node.data(), cluster.directory.path().join("disk"));
    let (from, new) = (from.display(), disk.join("new"));
    let script = format!(
        r#""$0" recover --from {from} --data-dir {}; code=$?; ls {}; exit $code"#,
        new.display(),
        disk.display()
    );
    let Some(mut command) = node.script_on_small_disk(&disk, "64k", &script) else { return };
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("the snapshot cannot be written: ") && text.contains("No space left"), "{text}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "", "nothing is left on the disk");
}
