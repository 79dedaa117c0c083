//! Tests that no limit leaves a script or a transaction half applied.

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::wait::{TIMEOUT, poll, until};
use crate::relay::cluster_with_two_copies;
use crate::running::Running;

/// Returns Lua code that keeps the server busy for this many seconds.
pub(crate) fn spin(seconds: f64) -> String {
    format!("local start = os.clock() while os.clock() - start < {seconds} do end")
}

const DEBIT: &str = r#"redis.call("decr", "from")"#;
const CREDIT: &str = r#"redis.call("incr", "to")"#;

#[test]
fn time_limit_leaves_no_half() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    let slow = spin(0.2);
    client.ask("CONFIG SET script-time-limit 100");
    for commands in [
        format!("EVAL '{DEBIT} {slow} {CREDIT}' 0"),
        format!("MULTI; DECR from; EVAL '{slow} {CREDIT}' 0; EXEC"),
        format!("MULTI; EVAL '{slow} {DEBIT}' 0; INCR to; EXEC"),
        format!("MULTI; EVAL '{DEBIT}' 0; EVAL '{slow} {CREDIT}' 0; EXEC"),
        format!(r#"EVAL 'redis.call("publish", "news", "moved") {slow} {DEBIT} {CREDIT}' 0"#),
    ] {
        // On a busy machine, a script can reach the limit before its first command.
        until("the script starts in time", || {
            let reply = client.ask(&format!("MSET from 1 to 0; {commands}"));
            let balances = client.ask("MGET from to");
            assert!(["*2 0 1", "*2 1 0"].contains(&&*balances), "{commands}: {reply}, {balances}");
            (balances == "*2 0 1").then_some(())
        });
    }

    for commands in
        [format!("EVAL '{slow} {DEBIT}' 0"), format!("MULTI; GET to; EVAL '{slow} {DEBIT}' 0; EXEC")]
    {
        assert!(client.ask(&commands).contains("script-time-limit"), "{commands}");
    }
    assert_eq!(client.ask("GET from"), "0");
}

#[test]
fn size_limits_apply_only_until_the_first_write() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    let mut subscriber = Client::connect(server.address);
    subscriber.ask("SUBSCRIBE news");
    client.ask("CONFIG SET script-time-limit 0");
    let mebibyte = r#"local m = ("x"):rep(2^10):rep(2^10)"#;
    for work in [
        "local s = m:rep(70) s = s .. s",
        r#"cjson.decode("[" .. (" "):rep(2^10):rep(17 * 2^10) .. "1]")"#,
        r#"for i = 1, 70 do redis.call("publish", "news", m) end"#,
    ] {
        let reply = client.ask(&format!("MSET from 1 to 0; EVAL '{mebibyte} {work} {DEBIT} {CREDIT}' 0"));
        assert_eq!(client.ask("MGET from to"), "*2 1 0", "{work}: {reply}");

        subscriber = Client::connect(server.address);
        subscriber.ask("SUBSCRIBE news");
        let reply = client.ask(&format!("EVAL '{DEBIT} {mebibyte} {work} {CREDIT}' 0"));
        assert_eq!(client.ask("MGET from to"), "*2 0 1", "{work}: {reply}");
    }
    // The next script gets the whole memory again, and no more.
    assert_eq!(client.ask(&format!("EVAL '{mebibyte} return #m:rep(50)' 0")), ":52428800");
    assert!(client.ask(&format!("EVAL '{mebibyte} return #m:rep(300)' 0")).contains("not enough memory"));
}

#[test]
fn time_advances_in_a_script_but_keys_do_not_expire() {
    let server = Running::start();
    let script = r#"redis.call("set", "k", "kept", "px", 1) local start = redis.call("time")[1]
        while redis.call("time")[1] - start < 2 do end return redis.call("get", "k")"#;
    assert_eq!(
        Client::connect(server.address).ask(&format!("EVAL '{}' 0", script.replace('\n', ""))),
        "kept"
    );
}

#[test]
#[ignore = "night: needs over 1 GiB of memory and 30 s"]
fn script_that_is_too_large_to_replicate_is_discarded() {
    // With two copies, the script's duration doesn't cause a failover.
    let (cluster, primary, replica) = cluster_with_two_copies();
    cluster.ask(b"MSET from 1 to 0\r\n");
    let fill = r#"local m = ("x"):rep(2^12):rep(2^12) for i = 1, 70 do redis.call("set", "large", m) end"#;
    let mut client = Client::connect(cluster.nodes[primary].address);
    client.send(&format!("EVAL '{DEBIT} {fill} {CREDIT}' 0"));

    assert!(client.is_closed());
    assert!(cluster.nodes[primary].log().contains("over 1 GiB"));
    let balances = until("the replica serves", || cluster.served_by(replica, b"MGET from to\r\n"));
    assert_eq!(balances, "*2\r\n$1\r\n1\r\n$1\r\n0\r\n");
}

#[test]
fn script_finishes_after_its_client_has_gone() {
    let server = Running::start();
    Client::connect(server.address).send(&format!("EVAL '{DEBIT} {} {CREDIT}' 0", spin(0.1)));
    poll(|| Client::connect(server.address).ask("MGET from to"), |balances| balances == "*2 -1 1");
}

#[test]
fn signal_ends_an_infinite_loop_that_has_written() {
    let mut server = Running::start();
    let [mut client, mut other] = [server.address; 2].map(Client::connect);
    client.ask("CONFIG SET busy-reply-threshold 10");
    client.send(&format!("EVAL '{DEBIT} while true do end' 0"));
    poll(|| other.ask("GET k"), |reply| reply.starts_with("-BUSY"));
    assert!(other.ask("SCRIPT KILL").starts_with("-UNKILLABLE"));
    server.process.stop(TIMEOUT).unwrap();
}

#[test]
fn primary_in_an_infinite_loop_is_replaced_and_rejoins_without_the_writes() {
    for flags in [&["--unsharded"][..], &["--unsharded", "--replication", "async"], &[]] {
        let cluster = Cluster::start_with(flags);
        let script = "EVAL 'redis.call(\"incr\", KEYS[1]) while true do end' 1 k\r\n";
        until("a primary stops the script", || {
            let primary = cluster.write_to_all("SET k 1\r\n");
            let reply = cluster.nodes[primary].try_ask(script.as_bytes()).unwrap_or_default();
            assert!(!reply.contains("discarded"), "a replaced primary must not reply: {reply}");
            cluster.nodes.iter().any(|node| node.log().contains("discarded its writes")).then_some(())
        });
        cluster.until_whole();
        assert_eq!(cluster.ask(b"GET k\r\n"), "$1\r\n1\r\n", "{flags:?}");
    }
}

#[test]
fn feature_is_enabled_before_a_script_that_gets_its_command_as_an_argument() {
    let cluster = Cluster::start_with(&[]);
    let script = b"EVAL 'redis.call(\"del\", KEYS[1]) return redis.call(ARGV[1], KEYS[1], 1)' 1 k rpush\r\n";
    assert_eq!(cluster.ask(script), ":1\r\n");
}
