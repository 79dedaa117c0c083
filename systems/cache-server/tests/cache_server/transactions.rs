//! Tests of transactions, scripts and `SCAN` that a comparison with standalone Redis can't cover: clusters,
//! timing and limits.

use std::collections::BTreeSet;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::wait::until;
use crate::running::Running;

/// A script whose pattern backtracks for hours.
const SLOW_PATTERN: &str = r#"EVAL 'return ("12,"):rep(300):match("^(.-),(.-),(.-),(.-),(.-),(.-)!")' 0"#;

/// Encodes commands separated by `; ` as inline requests.
fn requests(commands: &[&str]) -> String {
    commands.join("; ").replace("; ", "\r\n") + "\r\n"
}

/// Joins the lines of RESP replies with spaces.
fn words(replies: &str) -> String {
    replies.trim_end().replace("\r\n", " ")
}

#[test]
fn effects_survive_the_loss_of_their_primary() {
    let mut cluster = Cluster::start_with(&[]);
    let write = requests(&[
        "DEL k {k}old {k}new; MULTI; HSET {k}old a 1 b 2; HDEL {k}old a; RENAME {k}old {k}new; SETRANGE k 1 x",
        r#"EVAL 'redis.call("hset", KEYS[1], "time", redis.call("time")[2])' 1 {k}new"#,
        "EXPIRE {k}new 1000; EXEC",
    ]);
    let response = words(&cluster.ask(write.as_bytes()));
    assert!(response.ends_with("*6 :2 :1 +OK :2 $-1 :1"), "{response}");
    let read = requests(&["MULTI; GET k; EXISTS {k}old; HGETALL {k}new; PEXPIRETIME {k}new; EXEC"]);
    let before = words(&cluster.ask(read.as_bytes()));
    assert!(before.contains("*4 $2 \0x :0 *4 $1 b $1 2 $4 time "), "{before}");
    let first = cluster.write_to_all("SET {k}other 1\r\n");
    cluster.nodes[first].process.kill().unwrap();
    assert_eq!(words(&cluster.ask(read.as_bytes())), before);
}

#[test]
fn cluster_rejects_cross_slot_access_and_other_databases() {
    let cluster = Cluster::start_with(&[]);
    // Run `commands` on a node that is the primary of both `k` and `other`, if there is such a node. The
    // surrounding `EXISTS` commands check that it serves both keys.
    let ask = |other: &str, commands: &str| {
        let request = requests(&[&format!("EXISTS k; EXISTS {other}; {commands}; EXISTS k; EXISTS {other}")]);
        (0..3).find_map(|node| cluster.served_by(node, request.as_bytes()))
    };
    let (two_slots, script) = until("two slots have one primary", || {
        (0..100).find_map(|other| {
            let other = other.to_string();
            let two_slots = ask(&other, &format!("MULTI; SET k 1; SET {other} 1; EXEC"))?;
            Some((two_slots, ask(&other, &format!(r#"EVAL 'redis.call("set", {other}, 1)' 1 k"#))?))
        })
    });
    assert!(two_slots.contains("\r\n-CROSSSLOT"), "{two_slots}");
    assert!(script.starts_with(":0\r\n:0\r\n-"), "{script}");
    until("a script can't access another node's key", || {
        let other = (cluster.primary("k") + 1) % 3;
        let response = cluster.served_by(other, b"EVAL 'redis.call(\"get\", \"k\")' 0\r\n")?;
        response.starts_with("-ERR Script attempted to access a non local key").then_some(())
    });
    let response = cluster.ask(requests(&["MULTI; FLUSHDB; SET k 1; EXEC"]).as_bytes());
    assert!(response.contains("\r\n-EXECABORT"), "{response}");
    for node in 0..3 {
        assert_eq!(until("it counts its keys", || cluster.served_by(node, b"DBSIZE\r\n")), ":0\r\n");
    }
    assert_eq!(cluster.ask(b"SELECT 1\r\n"), "-ERR SELECT is not allowed in cluster mode\r\n");
}

#[test]
fn scan_returns_keys_that_stay_while_others_come_and_go() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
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
fn any_change_of_a_watched_key_aborts_the_transaction() {
    let server = Running::start();
    let [mut client, mut other] = [server.address; 2].map(Client::connect);
    let changes = [
        "SET k 2",
        "DEL k",
        "EXPIRE k 100",
        "RENAME k new",
        "RENAME old k",
        "COPY old k REPLACE",
        "MOVE k 1",
        "SWAPDB 0 1",
        "FLUSHALL",
    ];
    for change in changes {
        assert_eq!(client.ask("FLUSHALL; MSET k 1 old 1; WATCH k"), "+OK");
        let response = other.ask(change);
        assert_eq!(client.ask("MULTI; SET k 3; EXEC"), "*-1", "{change} was answered {response}");
    }
}

#[test]
fn expiry_of_a_watched_key_aborts_the_transaction() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    until("the key is watched before it expires", || {
        client.send("UNWATCH\r\nSET k 1 PX 300\r\nWATCH k\r\nEXISTS k");
        let [.., exists] = [(); 4].map(|()| client.receive().line());
        (exists == ":1").then_some(())
    });
    until("it has expired", || (client.ask("DBSIZE") == ":0").then_some(()));
    assert_eq!(client.ask("MULTI; SET k 2; EXEC"), "*-1");
}

#[test]
fn endless_script_is_killed_or_reaches_its_limit() {
    let server = Running::start();
    let [mut client, mut other] = [server.address; 2].map(Client::connect);
    let endless = "EVAL 'while true do pcall(function() while true do end end) end' 0";
    assert_eq!(client.ask("CONFIG SET script-time-limit 600000; CONFIG SET busy-reply-threshold 10"), "+OK");
    client.send(endless);
    until("it is busy", || other.ask("GET k").starts_with("-BUSY").then_some(()));
    assert_eq!(other.ask("SCRIPT KILL"), "+OK");
    assert!(client.receive().line().contains("killed by user"));
    assert!(client.ask(&format!("CONFIG SET script-time-limit 50; {endless}")).contains("script-time-limit"));
    assert_eq!(other.ask("EVAL 'return 1' 0"), ":1");
}

#[test]
fn slow_pattern_reaches_the_time_limit() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    assert!(
        client.ask(&format!("CONFIG SET script-time-limit 50; {SLOW_PATTERN}")).contains("script-time-limit")
    );
}

/// Runs the script on every node, as a cluster client would when it retries the failed call.
#[test]
fn slow_pattern_leaves_no_node_of_a_cluster_busy() {
    let cluster = Cluster::start_with(&[]);
    let slow = requests(&["CONFIG SET script-time-limit 50", SLOW_PATTERN]);
    for node in 0..3 {
        let response = until("the node runs the script", || cluster.served_by(node, slow.as_bytes()));
        assert!(response.contains("script-time-limit"), "{response}");
    }
    cluster.write_to_all("SET k 1\r\n");
}

#[test]
fn transaction_with_a_script_is_aborted_when_memory_is_full() {
    let server = Running::start();
    let [mut client, mut other] = [server.address; 2].map(Client::connect);
    let set = r#"EVAL 'return redis.call("set", KEYS[1], "new")' 1 page"#;
    client.ask("SET page 1; SETRANGE ballast 4000000 x");

    // In the first transaction, memory fills up just before `EXEC`. In the second, memory is already full
    // when the commands are queued.
    assert_eq!(client.ask(&format!("MULTI; DEL page; {set}")), "+QUEUED");
    assert_eq!(other.ask("CONFIG SET maxmemory 2mb"), "+OK");
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    assert!(client.ask(&format!("MULTI; RENAME page previous; {set}")).starts_with("-OOM"));
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    assert_eq!(client.ask("EXISTS page"), ":1");
}

/// Commands that are pipelined after a slow script must see the current time. With a stale time, a lock that
/// is acquired right after the script would expire early.
#[test]
fn clock_advances_after_a_slow_script() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    client.ask("CONFIG SET script-time-limit 200");
    client.send("SET k 1 PX 100\r\nEVAL 'while true do end' 0\r\nEXISTS k");
    let [.., exists] = [(); 3].map(|()| client.receive().line());
    assert_eq!(exists, ":0");
}

#[test]
fn client_needs_the_password() {
    let flags = ["--requirepass", "secret"].map(str::to_owned);
    let server = Running::start_with(&flags);
    for (commands, reply) in [
        ("GET k", "-NOAUTH"),
        ("AUTH wrong", "-WRONGPASS"),
        ("HELLO 3 AUTH default wrong; EVAL 'return 1' 0", "-NOAUTH"),
        ("AUTH secret; GET k", "$-1"),
        ("HELLO 3 AUTH default secret; GET k", "_"),
        ("AUTH secret; RESET; GET k", "-NOAUTH"),
    ] {
        let response = Client::connect(server.address).ask(commands);
        assert!(response.starts_with(reply), "{commands}: {response}");
    }
}
