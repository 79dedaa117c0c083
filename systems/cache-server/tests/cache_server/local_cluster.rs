//! Tests of `cache-server cluster`, which runs a cluster on one machine. The launcher code that all our
//! servers share is tested in `raft-node`.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::net::SocketAddr;
use std::process::{ChildStdout, Command, Stdio};
use std::time::Instant;

use tempfile::TempDir;

use crate::client::Client;
use crate::fixtures::wait::TIMEOUT;

/// Returns the next line that contains this text.
fn until(lines: &mut Lines<BufReader<ChildStdout>>, text: &str) -> String {
    let line = lines.map(Result::unwrap).find(|line| line.contains(text) || line.contains("error")).unwrap();
    assert!(line.contains(text), "{line}");
    line
}

fn address_in(line: &str) -> SocketAddr {
    line.split(' ').find_map(|word| word.parse().ok()).unwrap()
}

/// Sends a command and returns its reply. Follows redirects and retries errors, because a busy machine can
/// cause a failover at any time.
fn ask(entry: SocketAddr, command: &str) -> String {
    let start = Instant::now();
    loop {
        let mut reply = Client::connect(entry).ask(command);
        if reply.starts_with("-MOVED") {
            reply = Client::connect(address_in(&reply)).ask(command);
        }
        if !reply.starts_with('-') || start.elapsed() > TIMEOUT {
            return reply;
        }
    }
}

#[test]
fn value_survives_the_replacement_of_its_primary() {
    let scratch = TempDir::new().unwrap();
    let stderr = scratch.path().join("stderr");
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache-server"));
    command
        .args(["cluster", "--port", "0"])
        .env("TMPDIR", scratch.path())
        .env("CACHE_REQUIREPASS", "not for these nodes")
        .stderr(std::fs::File::create(&stderr).unwrap());
    let mut cluster = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut actions = cluster.stdin.take().unwrap();
    let lines = &mut BufReader::new(cluster.stdout.take().unwrap()).lines();

    let first = address_in(&until(lines, "n1 started"));
    until(lines, "the cluster is ready");
    assert_eq!(ask(first, "SET greeting hello"), "+OK");
    assert!(std::fs::read_to_string(&stderr).unwrap().contains("CACHE_REQUIREPASS is ignored"));

    writeln!(actions, "wait\nkill\nwait").unwrap();
    let killed = until(lines, "was killed");
    let killed = killed.split(' ').rev().nth(2).unwrap();
    assert!(!until(lines, "is the primary of `greeting`").contains(killed));
    until(lines, "the cluster is ready");

    writeln!(actions, "remove {killed}\nadd\nwait").unwrap();
    let added = address_in(&until(lines, "n4 started"));
    until(lines, "the cluster is ready");
    assert_eq!(ask(added, "GET greeting"), "hello");

    writeln!(actions, "quit").unwrap();
    assert!(cluster.wait().unwrap().success());
}

#[test]
fn unsharded_cluster_prints_its_sentinels() {
    let scratch = TempDir::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache-server"));
    command.args(["cluster", "--unsharded", "--port", "0"]).env("TMPDIR", scratch.path());
    let mut cluster = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut actions = cluster.stdin.take().unwrap();
    let lines = &mut BufReader::new(cluster.stdout.take().unwrap()).lines();

    let line = until(lines, "Sentinels for mymaster");
    let sentinels: Vec<SocketAddr> = line.split([' ', ',']).filter_map(|word| word.parse().ok()).collect();
    assert_eq!(sentinels.len(), 3, "{line}");
    until(lines, "the cluster is ready");
    for sentinel in sentinels {
        assert_eq!(Client::connect(sentinel).ask("ROLE"), "*2 sentinel *1 mymaster");
    }

    writeln!(actions, "quit").unwrap();
    assert!(cluster.wait().unwrap().success());
}
