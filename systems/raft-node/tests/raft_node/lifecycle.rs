//! Tests startup, startup errors, shutdown, kills and restarts.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Output;
use std::time::Duration;

use hooks::disk::{Control, DiskFaults};
use nix::sys::signal::Signal;
use wire::etcdserverpb as pb;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;

/// Runs the node with a modified command, and waits for it to exit.
pub(crate) async fn run(node: &Node, change: impl FnOnce(&mut std::process::Command)) -> Output {
    let mut command = node.command();
    change(&mut command);
    let run = tokio::task::spawn_blocking(move || command.output().expect("the program starts"));
    run.await.expect("running it does not panic")
}

pub(crate) fn usage_error(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(254), "{text}");
    text
}

pub(crate) fn put(key: &'static str, value: &'static str) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..pb::PutRequest::default() }
}

pub(crate) async fn value(node: &Node, key: &'static str) -> Option<Vec<u8>> {
    let request = pb::RangeRequest { key: key.into(), ..pb::RangeRequest::default() };
    let found = node.kv().range(request).await.ok()?.into_inner();
    found.kvs.first().map(|kv| kv.value.to_vec())
}

/// Retries a read until it succeeds. The first successful response must contain the key.
pub(crate) async fn value_with_retry(node: &Node, key: &'static str) -> Vec<u8> {
    let request = pb::RangeRequest { key: key.into(), ..pb::RangeRequest::default() };
    let found =
        eventually("the read succeeds", || async { node.kv().range(request.clone()).await.ok() }).await;
    found.into_inner().kvs.first().unwrap_or_else(|| panic!("{} has no {key}", node.name)).value.to_vec()
}

/// Retries a put until it succeeds. The put may be applied more than once, but always with the same value.
pub(crate) async fn put_with_retry(node: &Node, key: &'static str, value: &'static str) {
    eventually("the write succeeds", || async { node.kv().put(put(key, value)).await.ok() }).await;
}

#[tokio::test]
async fn killed_node_keeps_its_data_and_catches_up() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    cluster.nodes[0].kill().await;
    put_with_retry(&cluster.nodes[1], "b", "2").await;
    cluster.nodes[0].start();
    let back = || async { value(&cluster.nodes[0], "b").await };
    assert_eq!(eventually("it answers again", back).await, b"2", "written while it was down");
    assert_eq!(value_with_retry(&cluster.nodes[0], "a").await, b"1", "written before");
    for path in std::fs::read_dir(cluster.nodes[0].data()).unwrap().map(|entry| entry.unwrap().path()) {
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o77, 0, "other users cannot read {}: {mode:o}", path.display());
    }
}

#[tokio::test]
async fn cluster_keeps_its_data_when_all_nodes_are_killed() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    for node in &mut cluster.nodes {
        node.kill().await;
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    let back = || async { value(&cluster.nodes[2], "a").await };
    assert_eq!(eventually("it answers again", back).await, b"1");
}

/// Killing a node during a sync on a lossy disk loses the pending write, but no acknowledged write.
#[tokio::test]
async fn kill_on_lossy_disk_loses_only_unsynced_writes() {
    let mut cluster = Cluster::new(1);
    let faults = cluster.directory.path().join("faults");
    let disk = Control::open(&faults).unwrap();
    let node = &mut cluster.nodes[0];
    node.add_flag("--disk", "lossy");
    node.add_flag("--fault-dir", &faults.display().to_string());
    node.start();
    put_with_retry(node, "a", "synced").await;

    // Stall the next sync, so that the node is killed before the sync completes.
    disk.set(DiskFaults { sync_delay: Duration::from_hours(1), ..DiskFaults::default() }).unwrap();
    let mut kv = node.kv();
    let write = tokio::spawn(async move { kv.put(put("a", "unsynced")).await });
    eventually("a sync has begun", || async { (disk.counts().unwrap().slowed > 0).then_some(()) }).await;
    node.kill().await;
    assert!(write.await.unwrap().is_err(), "a write was acknowledged before its sync");
    assert!(wal::LossyDisk::unsynced_in(&node.data()).unwrap() > 0, "no byte was counted as unsynced");

    disk.set(DiskFaults::default()).unwrap();
    node.start();
    assert_eq!(value_with_retry(node, "a").await, b"synced");
    node.until_logged("unsynced writes are lost when this process ends").await;
}

#[tokio::test]
async fn stopped_node_exits_with_0() {
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        let mut cluster = Cluster::start(1).await;
        put_with_retry(&cluster.nodes[0], "a", "1").await;
        cluster.nodes[0].signal(signal);
        assert_eq!(cluster.nodes[0].exit().await.code(), Some(0), "{}", cluster.nodes[0].log());
        cluster.nodes[0].start();
        let back = || async { value(&cluster.nodes[0], "a").await };
        assert_eq!(eventually("it answers again", back).await, b"1");
    }
}

#[tokio::test]
async fn data_directory_in_use_is_rejected() {
    let cluster = Cluster::start(1).await;
    let elsewhere = Cluster::new(1);
    let data = cluster.directory.path().join("n1");
    let output = run(&elsewhere.nodes[0], |command| {
        command.args(["--data-dir", &data.display().to_string()]);
    })
    .await;
    assert!(usage_error(&output).contains(&data.display().to_string()), "{output:?}");
}

#[tokio::test]
async fn data_directory_of_another_node_is_rejected() {
    let mut cluster = Cluster::start(1).await;
    cluster.nodes[0].kill().await;
    let data = cluster.directory.path().join("n1");
    let other = Cluster::new(2);
    let output = run(&other.nodes[1], |command| {
        command.args(["--data-dir", &data.display().to_string()]);
    })
    .await;
    let text = usage_error(&output);
    assert!(text.contains("n1") && text.contains("n2"), "both are named: {text}");
}

#[tokio::test]
async fn port_in_use_is_named() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", taken.local_addr().unwrap());
    for flag in ["--listen-client-urls", "--listen-metrics-urls"] {
        let cluster = Cluster::new(1);
        let output = run(&cluster.nodes[0], |command| {
            command.args([flag, &url]);
        })
        .await;
        assert!(usage_error(&output).contains(&url), "{flag}: {output:?}");
    }
    let cluster = Cluster::new(1);
    let list = format!("n1={url}");
    let output = run(&cluster.nodes[0], |command| {
        command.args(["--listen-peer-urls", &url, "--initial-cluster", &list]);
    })
    .await;
    assert!(usage_error(&output).contains(&url), "{output:?}");
}

#[tokio::test]
async fn wrong_flags_are_named() {
    let cluster = Cluster::new(1);
    for (flags, word) in [(["--frobnicate", "1"], "--frobnicate"), (["--name", "n7"], "n7")] {
        let output = run(&cluster.nodes[0], |command| {
            command.args(flags);
        })
        .await;
        assert!(usage_error(&output).contains(word), "{output:?}");
    }
}

#[tokio::test]
async fn help_has_exit_codes_and_example() {
    let cluster = Cluster::new(1);
    let output = run(&cluster.nodes[0], |command| {
        command.arg("--help");
    })
    .await;
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0));
    for word in ["--initial-cluster", "a subset of etcd's", "ETCD_NAME", "Exit codes:", "Examples:"] {
        assert!(text.contains(word), "{word} is missing in:\n{text}");
    }
}
