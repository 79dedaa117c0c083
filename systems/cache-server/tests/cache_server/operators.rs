//! Tests of what operators see: `status`, `locate`, the failover log, and the standard Redis tools.

use std::process::Command;

use serde_json::Value;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::assert_keys;
use crate::fixtures::wait::{poll, until};
use crate::running::Running;

/// Runs a subcommand against a node. Returns the exit code, and standard output followed by standard error.
pub(crate) fn run(arguments: &[&str], node: &Running) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache-server"));
    let output = command.args(arguments).args(["--node", &node.address.to_string()]).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Runs a subcommand with `--json` until it succeeds.
pub(crate) fn json(arguments: &[&str], node: &Running) -> Value {
    until("the subcommand succeeds", || {
        let (code, output) = run(&[arguments, &["--json"]].concat(), node);
        (code == 0).then(|| serde_json::from_str(&output).unwrap())
    })
}

/// Waits until a subcommand succeeds and prints `expected`, in which `*` matches any word. The widths of the
/// columns are ignored.
#[track_caller]
fn until_printed(arguments: &[&str], node: &Running, expected: &str) {
    let patterns: Vec<&str> = expected.split_whitespace().collect();
    let is_expected = |(code, output): &(i32, String)| {
        let words: Vec<&str> = output.split_whitespace().collect();
        let matches = words.iter().zip(&patterns).all(|(word, pattern)| *pattern == "*" || word == pattern);
        *code == 0 && words.len() == patterns.len() && matches
    };
    poll(|| run(arguments, node), is_expected);
}

#[test]
fn status_and_log_follow_a_failover() {
    let mut cluster = Cluster::start_with(&[]);
    let [first, second, third] = [0, 1, 2].map(|node| cluster.nodes[node].address);
    cluster.write_to_all("SET key 1\r\n");
    let healthy = format!(
        "NODE  ADDRESS   STATE  SHARDS SERVED  COPIES HELD  KEYS  MEMORY
         n1    {first}   up     86             256          1     * *
         n2    {second}  up     85             256          0     * *
         n3    {third}   up     85             256          0     * *

         Raft leader: * (term *
         placement:   balanced
         replication: sync, at least 3 copies of every shard
         shards:      all 256 are on their assigned nodes"
    );
    until_printed(&["status"], &cluster.nodes[1], &healthy);
    let located = format!(
        "key \"key\" is in slot 12539, which belongs to shard 195
         NODE  ADDRESS   ROLE
         n1    {first}   primary
         n2    {second}  replica
         n3    {third}   replica"
    );
    until_printed(&["locate", "key"], &cluster.nodes[1], &located);
    let location = json(&["locate", "{key}\r\n"], &cluster.nodes[1]);
    assert_eq!(location["shard"], 195);
    assert_keys(&location, "key slot");
    assert_keys(&location["nodes"][0], "name address role");

    cluster.nodes[0].process.kill().unwrap();
    for survivor in &cluster.nodes[1..] {
        until("the failover is logged", || {
            let log = survivor.log();
            log.lines()
                .any(|line| line.contains("failover: n1 failed; n") && line.contains(" took over "))
                .then_some(())
        });
    }
    let degraded = format!(
        "NODE  ADDRESS   STATE  SHARDS SERVED  COPIES HELD  KEYS  MEMORY
         n1    {first}   down   0              0            -     -
         n2    {second}  up     128            256          *     * *
         n3    {third}   up     128            256          *     * *

         Raft leader: * (term *
         placement:   balanced
         replication: sync, at least 2 copies of every shard
         shards:      256 of 256 are not on their assigned nodes"
    );
    until_printed(&["status"], &cluster.nodes[1], &degraded);

    cluster.nodes[2].process.kill().unwrap();
    let (code, output) = run(&["status", "--json"], &cluster.nodes[1]);
    let status: Value = serde_json::from_str(&output).unwrap();
    assert_eq!((code, &status["cluster"]["leader"]), (1, &Value::Null), "{output}");
    assert_eq!(status["nodes"][2]["keys"], Value::Null, "{output}");
}

#[test]
fn standalone_server_has_a_status_but_no_shards() {
    let server = Running::start();
    server.ask(b"SET a 1\r\nSELECT 3\r\nSET b 2\r\n");
    let status = json(&["status"], &server);
    assert_eq!((&status["nodes"][0]["keys"], &status["cluster"]), (&2.into(), &Value::Null));
    assert_keys(&status["nodes"][0], "number name address state shards_served copies_held used_memory error");
    assert_keys(&status, "warnings");
    let error =
        format!("cache-server: locate: {}: This instance has cluster support disabled\n", server.address);
    assert_eq!(run(&["locate", "a"], &server), (1, error));
}

#[test]
fn redis_commands_show_the_replicas() {
    let cluster = Cluster::start_with(&[]);
    let replicas = [1, 2].map(|node| cluster.nodes[node].address.port());
    until("INFO lists both replicas", || {
        let info = cluster.nodes[0].ask(b"INFO replication\r\n");
        let lists = |number: usize| {
            info.contains(&format!("slave{number}:ip=127.0.0.1,port={},state=online,", replicas[number]))
        };
        (info.contains("role:master\r\nconnected_slaves:2\r\n") && lists(0) && lists(1)).then_some(())
    });
    until("ROLE lists both replicas", || {
        let role = Client::connect(cluster.nodes[0].address).send("ROLE").receive();
        let ports: Vec<u16> = role.1[2].1.iter().map(|replica| replica.1[1].0.parse().unwrap()).collect();
        (role.1[0].0 == "master" && ports == replicas).then_some(())
    });
    let failover = cluster.nodes[0].ask(b"CLUSTER FAILOVER\r\n");
    assert!(failover.starts_with("-ERR CLUSTER FAILOVER is not supported"), "{failover}");

    let mut check = Command::new("redis-cli");
    check.args(["--cluster", "check", &cluster.nodes[0].address.to_string()]);
    if check.output().is_err() {
        return println!("skipped: redis-cli is not installed");
    }
    until("redis-cli --cluster check passes", || check.output().unwrap().status.success().then_some(()));
}
