//! Tests the `scavenge` subcommand, which erases deleted events from a backup.

mod failures;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use wire::event_store::client::groups::read_req::{self as group_req, Ack};

use super::*;
use crate::backups::{back_up, start_restored};
use crate::deletions::{OLD_BACKUP, category, next_deliveries, tombstone};
use crate::groups::{Consumer, Groups, await_info, channel, define_named};

const PROGRAM: &str = env!("CARGO_BIN_EXE_event-store");
const MARKER: &str = "marker-7f3a9c";
const NAMES: &str = "name = 'names'\n[[rule]]\nstream = 'user-*'\nkey = 'stream'\nset.name = 'data.name'";
const EVENT_SIZE: usize = 50_000;

fn scavenge(directory: &Path, arguments: &str) -> Output {
    Command::new(PROGRAM).current_dir(directory).arg("scavenge").args(arguments.split(' ')).output().unwrap()
}

fn files_in(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files_in(&entry.unwrap().path())).collect()
}

fn has_marker(directory: &Path) -> bool {
    files_in(directory).iter().any(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).contains(MARKER))
}

fn disk_usage(directory: &Path) -> u64 {
    files_in(directory).iter().map(|path| path.metadata().unwrap().blocks() * 512).sum()
}

/// Appends `megabytes` MB of events whose data contains `MARKER`.
async fn fill(server: &Running, stream: &str, megabytes: u64) {
    let mut client = server.client().await;
    let data = format!(r#"{{"name":"{MARKER}","photo":"{}"}}"#, "x".repeat(EVENT_SIZE));
    for batch in 0..2 * megabytes {
        let events = (0..10).map(|index| event(10 * batch + index, &data)).collect();
        append(&mut client, stream, events).await.unwrap();
    }
}

/// Connects a consumer to the node that leads. Only that node serves groups.
async fn connect_to_leader(nodes: &[Running], stream: &str) -> Consumer {
    let find = || nodes.iter().position(|node| node.metric("raft_is_leader") == 1);
    let leader = &nodes[poll(find, Option::is_some).unwrap()];
    Consumer::connect(&mut Groups::new(channel(leader)), stream).await.unwrap()
}

/// Erases a stream that contains `MARKER` as the manual describes: tombstone, back up, scavenge, and restore
/// `node_count` nodes. Checks that no restored file contains the marker.
async fn erase_marker(megabytes: u64, flags: &[&str], node_count: usize) {
    let mut old = Running::start_with(flags);
    let mut client = old.client().await;
    let directory = old.directory.path().to_owned();
    old.create(NAMES);

    // Let a consumer group acknowledge one event, so that the events to be erased come right after its
    // checkpoint.
    let mut groups = Groups::new(channel(&old));
    groups.create(define_named("$ce-user", "workers")).await.unwrap();
    append(&mut client, "user-1", vec![event(1, r#"{"name":"first"}"#)]).await.unwrap();
    let mut consumer = Consumer::connect(&mut groups, "$ce-user").await.unwrap();
    let (ids, _) = consumer.next().await.unwrap();
    consumer.answer(group_req::Content::Ack(Ack { ids })).await;
    await_info(&mut groups, |info| info.last_checkpointed_event_position == "0").await;
    drop(consumer);
    fill(&old, "user-2", megabytes).await;
    append(&mut client, "user-3", vec![event(1, r#"{"name":"last"}"#)]).await.unwrap();
    assert!(old.answer("query names").contains(MARKER));
    old.answer("projection snapshot names");
    tombstone(&mut client, "user-2").await;
    assert!(back_up(&old, &directory.join("old")).status.success());
    old.process.kill().unwrap();
    assert!(has_marker(&directory.join("data/projections")));

    let output = scavenge(&directory, "old new --allow-projection-changes");
    assert!(output.status.success(), "{output:?}");
    let peers = free_ports(node_count);
    let members = initial_cluster(&peers);
    let start = |name: &str| {
        start_restored(&directory.join("new"), &[], &["--name", name, "--initial-cluster", &members])
    };
    let mut nodes: Vec<Running> = (1..=node_count).map(|number| start(&format!("n{number}"))).collect();

    for node in &nodes {
        node.client().await;
        let records = node.answer("query names");
        assert!(records.contains("last") && !records.contains("user-2"), "{records}");
        let past = node.answer("query names --as-of 10");
        assert!(past.contains("first") && !past.contains("user-2"), "{past}");
        node.answer("projection snapshot names");
        assert!(node.answer("verify").contains("no damage"));
        let record = node.answer("read $scavenges");
        assert!(record.contains(&format!(r#""erasedEvents":{}"#, 20 * megabytes)));
        for key in ["time", "redactedEvents", "freedBytes"] {
            assert!(record.contains(&format!(r#""{key}":"#)), "{record}");
        }
    }
    let mut consumer = connect_to_leader(&nodes, "$ce-user").await;
    assert_eq!(consumer.next().await.unwrap().1, r#"{"name":"last"}"#);

    assert!(10 * disk_usage(&directory.join("new")) <= disk_usage(&directory.join("old")));
    let before = disk_usage(&directory.join("data"));
    for node in &mut nodes {
        node.process.kill().unwrap();
        assert!(!has_marker(node.directory.path()));
        let after = disk_usage(&node.directory.path().join("data"));
        assert!(10 * after <= before, "a node only shrank from {before} to {after} bytes");
    }
}

#[tokio::test]
async fn restored_node_has_no_trace_of_a_tombstoned_stream() {
    erase_marker(6, &["--event-file-size", "2200000"], 1).await;
}

#[tokio::test]
#[ignore = "night: writes 300 MB"]
async fn restored_cluster_has_no_trace_of_a_large_stream() {
    erase_marker(300, &[], 3).await;
}

/// Scavenges a store in which half of the events are deleted, and returns the peak memory in KiB.
async fn peak_memory(megabytes: u64) -> u64 {
    let mut server = Running::start();
    fill(&server, "kept", megabytes / 2).await;
    fill(&server, "deleted", megabytes / 2).await;
    tombstone(&mut server.client().await, "deleted").await;
    assert!(back_up(&server, &server.directory.path().join("old")).status.success());
    server.process.kill().unwrap();

    let mut command = Command::new(PROGRAM);
    command.current_dir(server.directory.path()).args(["scavenge", "old", "new"]).stdout(Stdio::null());
    let mut child = command.spawn().unwrap();
    // Poll the peak memory (`VmHWM`), because `/proc` only reports it while the process is running.
    let mut peak = 0;
    while child.try_wait().unwrap().is_none() {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
        if let Some(value) = status.lines().find_map(|line| line.strip_prefix("VmHWM:")) {
            peak = value.trim().trim_end_matches(" kB").parse().unwrap();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(child.wait().unwrap().success());
    peak
}

#[tokio::test]
#[ignore = "night: writes 3 GB"]
async fn memory_does_not_grow_with_the_store() {
    let small = peak_memory(300).await;
    let large = peak_memory(3000).await;
    println!("peak memory: {small} KiB with 300 MB, and {large} KiB with 3 GB");
    assert!(small > 0 && large <= 2 * small);
}

#[tokio::test]
async fn backup_of_an_older_release_keeps_its_links_and_checkpoints() {
    let directory = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(OLD_BACKUP, directory.path().join("old")).unwrap();
    let output = scavenge(directory.path(), "old new");
    assert!(output.stdout.starts_with(b"new: erased 1 event,"), "{output:?}");

    let server = start_restored(&directory.path().join("new"), &["--bump-position", "100"], &[]);
    append(&mut server.client().await, "person-4", vec![event(9, "4")]).await.unwrap();
    assert_eq!(category(&server).await, ["0@person-1", "0@person-2", "0@person-3", "0@person-4"]);
    assert_eq!(next_deliveries(&server).await, [2, 3]);
}

#[tokio::test]
async fn start_scavenge_names_the_command() {
    let server = Running::start();
    server.client().await;
    let mut grpc = tonic::client::Grpc::new(channel(&server));
    grpc.ready().await.unwrap();
    let path = "/event_store.client.operations.Operations/StartScavenge".parse().unwrap();
    let codec = tonic_prost::ProstCodec::<Empty, Empty>::default();
    let error = grpc.unary(tonic::Request::new(Empty {}), path, codec).await.unwrap_err();
    assert_eq!(error.code(), Code::Unimplemented);
    assert!(error.message().contains("`event-store scavenge OLD NEW`"), "{error}");
}

#[tokio::test]
async fn commands_match_their_transcript_and_leave_the_input_unchanged() {
    let server = Running::start();
    let mut client = server.client().await;
    let directory = server.directory.path();
    server.create(NAMES);
    server.create("name = 'orders'\n[[rule]]\nstream = 'order-*'\ncount = 'events'");
    server.create("name = 'mails'\n[[rule]]\nstream = 'user-*'\nemit.type = 'due'");
    Groups::new(channel(&server)).create(define_named("$ce-user", "workers")).await.unwrap();
    append(&mut client, "$$user-1", vec![event(1, r#"{"owner":"secret"}"#)]).await.unwrap();
    for (id, stream) in [(2, "user-1"), (3, "odd\n\x1b[2Jname")] {
        append(&mut client, stream, vec![event(id, r#"{"name":"secret"}"#)]).await.unwrap();
        tombstone(&mut client, stream).await;
    }
    poll(|| server.answer("read $all"), |events| events.contains("emitted-mails-3"));
    assert!(back_up(&server, &directory.join("old")).status.success());
    std::os::unix::fs::symlink("old", directory.join("alias")).unwrap();
    let state = fs::read(directory.join("old/state")).unwrap();

    let expected = include_str!("transcript.txt");
    let run = |arguments| {
        let Output { status, stdout, stderr } = scavenge(directory, arguments);
        let text = String::from_utf8([stdout, stderr].concat()).unwrap();
        format!("$ event-store scavenge {arguments}\n{text}[{}]\n", status.code().unwrap())
    };
    let commands = expected.lines().filter_map(|line| line.strip_prefix("$ event-store scavenge "));
    let actual = commands.map(run).collect::<Vec<_>>().join("\n");
    assert!(actual == expected, "the transcript differs:\n{actual}");
    assert_eq!(fs::read_dir(directory.join("old")).unwrap().count(), 1);
    assert_eq!(fs::read(directory.join("old/state")).unwrap(), state);
    assert!(!directory.join("unwritten").exists());
}
