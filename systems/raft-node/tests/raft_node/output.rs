//! Tests a node whose stdout or stderr can't be written to.

use std::fs::File;
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;

use crate::cluster::{Cluster, program};
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put_with_retry, run, value};

/// Opens `/dev/full`, on which every write fails as if the disk were full.
fn full() -> File {
    File::options().write(true).open("/dev/full").expect("Linux has a file that is always full")
}

#[tokio::test]
async fn cluster_serves_while_its_logs_cannot_be_written() {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.start_with(node.command(), full());
    }
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    cluster.nodes[1].kill().await;
    put_with_retry(&cluster.nodes[0], "a", "2").await;
    let again = cluster.nodes[1].command();
    cluster.nodes[1].start_with(again, full());
    // Use a linearizable read to check that the restarted node's links work in both directions.
    let back = || async { value(&cluster.nodes[1], "a").await.filter(|found| found == b"2") };
    eventually("the killed node takes part again", back).await;
    cluster.nodes[0].kill().await;
    put_with_retry(&cluster.nodes[1], "a", "3").await;
    for node in &mut cluster.nodes[1..] {
        node.signal(Signal::SIGTERM);
        assert_eq!(node.exit().await.code(), Some(0));
    }
}

#[tokio::test]
async fn logging_resumes_when_disk_space_is_freed() {
    let mut cluster = Cluster::new(3);
    let logs = cluster.directory.path().join("logs");
    for node in &mut cluster.nodes {
        let script =
            format!(r#"cd {}; head -c 4096 /dev/zero >filler; exec "$0" "$@" 2>log"#, logs.display());
        let Some(command) = node.script_on_small_disk(&logs, "4k", &script) else { return };
        node.start_with(command, Stdio::null());
    }
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let seen = |file: &str| cluster.nodes[0].seen_at(&logs.join(file));
    let (log, filler) = (seen("log"), seen("filler"));
    assert_eq!(std::fs::read_to_string(&log).unwrap(), "");

    std::fs::remove_file(filler).unwrap();
    cluster.nodes[1].kill().await;
    cluster.nodes[1].start();
    let linked = || async {
        let text = std::fs::read_to_string(&log).unwrap();
        (text.contains(" log lines were dropped here") && text.contains("link is up")).then_some(())
    };
    eventually("the log says what was lost, and that the link is back", linked).await;
    let back = || async { value(&cluster.nodes[1], "a").await };
    assert_eq!(eventually("the killed node takes part again", back).await, b"1");
}

#[tokio::test]
async fn node_serves_after_the_reader_of_its_log_is_gone() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    node.start_with(node.command(), writer);
    put_with_retry(node, "a", "1").await;
    node.signal(Signal::SIGTERM);
    assert_eq!(node.exit().await.code(), Some(0));
}

#[tokio::test]
async fn node_serves_while_its_log_is_not_read() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    node.add_flag("--log-level", "trace");
    let (_reader, writer) = std::io::pipe().unwrap();
    node.start_with(node.command(), writer);
    // Write until the trace output exceeds the pipe's capacity. The node must not block on its log.
    for _ in 0..200 {
        put_with_retry(node, "a", "1").await;
    }
    node.signal(Signal::SIGTERM);
    assert_eq!(node.exit().await.code(), Some(0));
}

#[tokio::test]
async fn exit_codes_do_not_depend_on_the_output() {
    let cluster = Cluster::new(1);
    let wrong = |command: &mut Command| {
        command.args(["--name", "n7"]).stderr(full());
    };
    assert_eq!(run(&cluster.nodes[0], wrong).await.status.code(), Some(254));
}

#[tokio::test]
async fn report_of_recover_is_not_lost() {
    let mut cluster = Cluster::start(1).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    cluster.nodes[0].kill().await;
    let mut command = Command::new(program());
    command.args(["recover", "--from"]).arg(cluster.nodes[0].data()).stdout(full()).stderr(Stdio::piped());
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("standard output: ") && text.contains("last entry"), "{text}");
}
