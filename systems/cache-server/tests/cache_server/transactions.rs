//! Transactions, scripts and `SCAN`, where a comparison with one Redis does not reach: clusters, time, and limits.

use std::collections::BTreeSet;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::running::{Running, until};

#[test]
fn effects_survive_the_loss_of_their_primary() {
    let mut cluster = Cluster::start_with(&[]);
    let first = cluster.primary("k");
    let mut client = Client::of(cluster.nodes[first].address);
    client.ask("MULTI; HSET {k}old a 1 b 2; HDEL {k}old a; RENAME {k}old {k}new; SETRANGE k 1 x");
    client.ask(r#"EVAL 'redis.call("hset", KEYS[1], "time", redis.call("time")[2])' 1 {k}new"#);
    assert_eq!(client.ask("EXPIRE {k}new 1000; EXEC"), "*6 :2 :1 +OK :2 $-1 :1");
    let read = "MULTI; GET k; EXISTS {k}old; HGETALL {k}new; PEXPIRETIME {k}new; EXEC";
    let before = client.ask(read);
    assert!(before.starts_with(r"*4 \x00x :0 *4 b 2 time "), "{before}");
    cluster.nodes.remove(first).process.kill().unwrap();
    let after = until("another node serves the keys", || {
        cluster.nodes.iter().map(|node| Client::of(node.address).ask(read)).find(|said| said.starts_with('*'))
    });
    assert_eq!(after, before);
}

#[test]
fn cluster_refuses_two_slots_and_other_databases() {
    let cluster = Cluster::start_with(&[]);
    let node = cluster.primary("k");
    let other = (0..100).find(|key| cluster.primary(&key.to_string()) == node).unwrap();
    let mut client = Client::of(cluster.nodes[node].address);
    assert!(client.ask(&format!("MULTI; SET k 1; SET {other} 1; EXEC")).starts_with("-CROSSSLOT"));
    assert!(client.ask(&format!(r#"EVAL 'redis.call("set", {other}, 1)' 1 k"#)).starts_with('-'));
    let foreign = (0..100).find(|key| cluster.primary(&key.to_string()) != node).unwrap();
    let said = client.ask(&format!(r#"EVAL 'redis.call("get", {foreign})' 0"#));
    assert!(said.starts_with("-ERR Script attempted to access a non local key"), "{said}");
    assert!(client.ask("MULTI; FLUSHDB; SET k 1; EXEC").starts_with("-EXECABORT"));
    assert_eq!(client.ask("DBSIZE"), ":0");
    assert_eq!(client.ask("SELECT 1"), "-ERR SELECT is not allowed in cluster mode");
}

#[test]
fn scan_returns_keys_that_stay_while_others_come_and_go() {
    let server = Running::start();
    let mut client = Client::of(server.address);
    let each = |call: &str, prefix: &str| {
        format!("EVAL 'for n = 1, 3000 do redis.call(ARGV[1], ARGV[2] .. n, 1) end' 0 {call} {prefix}:")
    };
    client.ask(&each("set", "stays"));
    let (mut cursor, mut seen, mut calls) = ("0".to_owned(), BTreeSet::new(), 0);
    while calls == 0 || cursor != "0" {
        let reply = client.send(&format!("SCAN {cursor} MATCH stays:* COUNT 500")).receive();
        cursor = reply.1[0].line();
        seen.extend(reply.1[1].1.clone());
        client.ask(&each(["set", "del"][calls / 4 % 2], &(calls % 4).to_string()));
        calls += 1;
    }
    assert!(calls > 4 && seen.len() == 3000, "{calls} calls, {} keys", seen.len());
}

#[test]
fn expiry_of_a_watched_key_aborts_the_transaction() {
    let server = Running::start();
    let mut client = Client::of(server.address);
    client.send("SET k 1 PX 300\r\nWATCH k").receive();
    client.receive();
    until("it has expired", || (client.ask("DBSIZE") == ":0").then_some(()));
    assert_eq!(client.ask("MULTI; SET k 2; EXEC"), "*-1");
}

#[test]
fn endless_script_is_killed_or_reaches_its_limit() {
    let server = Running::start();
    let [mut client, mut other] = [server.address; 2].map(Client::of);
    let endless = "EVAL 'while true do pcall(function() while true do end end) end' 0";
    assert_eq!(client.ask("CONFIG SET busy-reply-threshold 10"), "+OK");
    client.send(endless);
    until("it is busy", || other.ask("GET k").starts_with("-BUSY").then_some(()));
    assert_eq!(other.ask("SCRIPT KILL"), "+OK");
    assert!(client.receive().line().contains("killed by user"));
    assert!(client.ask(&format!("CONFIG SET script-time-limit 50; {endless}")).contains("script-time-limit"));
    assert_eq!(other.ask("EVAL 'return 1' 0"), ":1");
}

/// Else a lock that is taken behind the script expires early.
#[test]
fn time_goes_on_after_a_slow_script() {
    let server = Running::start();
    let mut client = Client::of(server.address);
    client.ask("CONFIG SET script-time-limit 200");
    client.send("SET k 1 PX 100\r\nEVAL 'while true do end' 0\r\nEXISTS k");
    let [.., exists] = [(); 3].map(|()| client.receive().line());
    assert_eq!(exists, ":0");
}

#[test]
fn client_needs_the_password() {
    let flags = ["--requirepass", "secret"].map(str::to_owned);
    let server =
        Running::start_with(nemesis_net::Port::reserve().unwrap(), tempfile::tempdir().unwrap(), &flags);
    for (commands, reply) in [
        ("GET k", "-NOAUTH"),
        ("AUTH wrong", "-WRONGPASS"),
        ("HELLO 3 AUTH default wrong; EVAL 'return 1' 0", "-NOAUTH"),
        ("AUTH secret; GET k", "$-1"),
        ("HELLO 3 AUTH default secret; GET k", "_"),
        ("AUTH secret; RESET; GET k", "-NOAUTH"),
    ] {
        let said = Client::of(server.address).ask(commands);
        assert!(said.starts_with(reply), "{commands}: {said}");
    }
}
