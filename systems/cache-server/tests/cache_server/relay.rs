//! Tests of clients that connect to a replica of an unsharded cluster.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::Shutdown;
use std::panic::{self, AssertUnwindSafe};
use std::thread;
use std::time::Duration;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::wait::{TIMEOUT, poll, until};
use crate::running::Running;
use crate::script_limits::spin;

/// Runs a scenario with the primary and a replica. On a busy machine, a stall can cause a failover, which
/// closes all connections. A failed scenario is repeated only if the cluster map has changed meanwhile.
pub(crate) fn with_stable_primary(cluster: &Cluster, scenario: impl Fn(&Running, &Running)) {
    until("the scenario runs without a failover", || {
        let version = cluster.status(0, "version");
        cluster.until_whole();
        let primary = cluster.unsharded_primary();
        let run = || scenario(&cluster.nodes[primary], &cluster.nodes[(primary + 1) % 3]);
        match panic::catch_unwind(AssertUnwindSafe(run)) {
            Err(failure) if cluster.status(0, "version") == version => panic::resume_unwind(failure),
            result => result.ok(),
        }
    });
}

/// Returns a client of `node` that is blocked in `BLPOP` on the list `jobs`.
pub(crate) fn blocked_client(node: &Running) -> Client {
    until("the client is blocked", || {
        let mut client = Client::connect(node.address);
        let id = client.ask("CLIENT ID");
        client.send("BLPOP jobs 0");
        let request = format!("CLIENT LIST ID {}\r\n", id.strip_prefix(':')?);
        node.try_ask(request.as_bytes()).ok()?.contains("flags=b").then_some(client)
    })
}

#[test]
fn relayed_connection_behaves_like_a_direct_connection() {
    with_stable_primary(&Cluster::start_unsharded(&[]), |primary, replica| {
        // The replica executes `ROLE` and `CACHE STATUS` itself and relays the other commands, but the
        // responses must stay in order. They must also arrive although `ask` half-closes the socket before it
        // reads.
        let responses = replica.ask(b"SET a @1\r\nROLE\r\nCACHE STATUS\r\nGET a\r\n");
        assert!(responses.starts_with("+OK\r\n*5\r\n$5\r\nslave\r\n"), "{responses}");
        assert!(responses.contains("smallest_set:") && responses.ends_with("$2\r\n@1\r\n"), "{responses}");

        let mut client = Client::connect(replica.address);
        assert!(client.ask("MULTI; GET a; INFO replication; EXEC").contains("role:master"));
        assert!(client.ask("HELLO 3; CONFIG GET maxmemory").starts_with("%1 "));
        assert_eq!(client.ask("SUBSCRIBE news"), ">3 subscribe news :1");

        let mut worker = blocked_client(replica);
        primary.ask(b"PUBLISH news hello\r\nRPUSH jobs first\r\n");
        assert_eq!(client.receive().line(), ">3 message news hello");
        assert_eq!(worker.receive().line(), "*2 jobs first");

        // The replica must relay the notification setting to the primary, even as the first request of a
        // connection.
        assert_eq!(replica.ask(b"CONFIG SET notify-keyspace-events El\r\n"), "+OK\r\n");
        client.ask("SUBSCRIBE __keyevent@0__:lpush");
        primary.ask(b"LPUSH list first\r\n");
        assert_eq!(client.receive().line(), ">3 message __keyevent@0__:lpush list");

        // `CLIENT INFO` must report the address of the client, not the address of the relaying replica.
        let mut stream = replica.connect();
        stream.write_all(b"CLIENT INFO\r\nQUIT\r\n").unwrap();
        let mut info = String::new();
        stream.read_to_string(&mut info).unwrap();
        assert!(info.contains(&format!(" addr={} ", stream.local_addr().unwrap())), "{info}");

        // The relay must not deadlock on a pipeline that is larger than all socket buffers.
        let value = format!("$65536\r\n{}\r\n", "x".repeat(65_536));
        let pipeline = format!("*2\r\n$4\r\nECHO\r\n{value}").repeat(768);
        assert_eq!(replica.ask(pipeline.as_bytes()).matches(&value).count(), 768);
    });
}

#[test]
fn primary_denies_a_user_whom_the_relay_would_allow() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("users.acl");
    let write_rules = |rules: &str| {
        let users = format!("user default on nopass ~* &* +@all\nuser app on >sesame ~* +@all {rules}\n");
        fs::write(&file, users).unwrap();
    };
    write_rules("");
    let password = directory.path().join("peer-password");
    fs::write(&password, "only-the-nodes-know-this").unwrap();
    let flags = ["--aclfile", file.to_str().unwrap(), "--peer-password-file", password.to_str().unwrap()];

    with_stable_primary(&Cluster::start_unsharded(&flags), |primary, replica| {
        write_rules("-set -config");
        assert_eq!(primary.ask(b"ACL LOAD\r\n"), "+OK\r\n");
        write_rules("-role");
        assert_eq!(replica.ask(b"ACL LOAD\r\n"), "+OK\r\n");

        let mut client = Client::connect(replica.address);
        assert!(client.ask("AUTH app wrong").starts_with("-WRONGPASS"));
        assert_eq!(client.ask("AUTH app sesame; GET a"), "$-1");
        for command in ["SET a 1", "CONFIG GET maxmemory", "ROLE"] {
            assert!(client.ask(command).starts_with("-NOPERM"), "{command}");
        }
        assert!(client.ask("INFO replication").contains("role:slave"));
    });
}

#[test]
fn isolated_node_rejects_new_clients_but_still_executes_node_commands() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let primary = cluster.unsharded_primary();
    let replica = (primary + 1) % 3;
    let mut direct = blocked_client(&cluster.nodes[primary]);

    cluster.nodes[(primary + 2) % 3].process.kill().unwrap();
    cluster.nodes[primary].process.pause().unwrap();
    let mut client = Client::connect(cluster.nodes[replica].address);
    assert_eq!(client.ask("PING"), "+PONG");
    assert!(client.ask("CACHE STATUS LOCAL").contains("smallest_set:"));
    assert!(client.ask("GET a").starts_with("-LOADING"));
    assert!(client.is_closed());

    cluster.nodes[replica].process.kill().unwrap();
    cluster.nodes[primary].process.resume().unwrap();
    assert!(direct.is_closed());
}

/// Starts a cluster and kills a replica, so that a silent primary can't be replaced. Returns the indexes of
/// the primary and the other replica too.
pub(crate) fn cluster_with_two_copies() -> (Cluster, usize, usize) {
    let mut cluster = Cluster::start_unsharded(&[]);
    let killed = (cluster.unsharded_primary() + 1) % 3;
    cluster.nodes[killed].process.kill().unwrap();
    poll(|| cluster.status((killed + 1) % 3, "smallest_set"), |copies| copies == "2");
    let primary = cluster.unsharded_primary();
    (cluster, primary, 3 - primary - killed)
}

/// Returns a client of `node` that has reached the primary, and sets `runs` to 0.
fn connected_client(node: &Running) -> Client {
    until("the primary serves the client", || {
        let mut client = Client::connect(node.address);
        (client.ask("SET runs 0") == "+OK").then_some(client)
    })
}

#[test]
fn relayed_client_gets_the_response_of_a_slow_script() {
    let (cluster, _, replica) = cluster_with_two_copies();
    let mut client = connected_client(&cluster.nodes[replica]);
    assert_eq!(client.ask(&format!(r#"EVAL '{} return redis.call("incr", "runs")' 0"#, spin(2.0))), ":1");
}

#[test]
fn client_gets_its_response_after_a_long_pause_of_the_replica() {
    let (mut cluster, primary, replica) = cluster_with_two_copies();
    let mut relayed = connected_client(&cluster.nodes[replica]);
    let mut other = Client::connect(cluster.nodes[primary].address);
    other.ask("CONFIG SET busy-reply-threshold 1; SLOWLOG RESET");

    // Pause the replica during the script, so that the response waits for its acknowledgment.
    relayed.send(&format!(r#"EVAL '{} return redis.call("incr", "runs")' 0"#, spin(1.0)));
    poll(|| other.ask("SLOWLOG LEN"), |reply| reply != ":0");
    cluster.nodes[replica].process.pause().unwrap();
    thread::sleep(Duration::from_secs(7));
    cluster.nodes[replica].process.resume().unwrap();
    assert_eq!(relayed.receive().line(), ":1");
}

#[test]
fn relay_clears_client_caches_while_the_primary_is_silent() {
    let (mut cluster, primary, replica) = cluster_with_two_copies();
    let [mut tracked, mut subscriber, mut untracked] =
        [(); 3].map(|()| connected_client(&cluster.nodes[replica]));
    subscriber.ask("SUBSCRIBE __redis__:invalidate");
    for (client, last) in
        [(&mut tracked, "CLIENT TRACKING ON"), (&mut untracked, "CLIENT TRACKING ON\r\nRESET")]
    {
        client.ask("HELLO 3");
        client.send(&format!("{last}\r\nECHO ready"));
        poll(|| client.receive().line(), |reply| reply == "ready");
    }

    cluster.nodes[primary].process.pause().unwrap();
    assert_eq!(tracked.receive().line(), ">2 invalidate _");
    assert_eq!(subscriber.receive().line(), "*3 message __redis__:invalidate $-1");
    cluster.nodes[primary].process.resume().unwrap();
    assert_eq!(untracked.ask("PING"), "+PONG");
}

#[test]
fn relay_closes_its_clients_when_a_paused_primary_is_replaced() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let primary = cluster.unsharded_primary();
    let mut relayed = blocked_client(&cluster.nodes[(primary + 1) % 3]);
    cluster.nodes[primary].process.pause().unwrap();
    assert!(relayed.is_closed());
}

#[test]
#[ignore = "night: takes over 40 s"]
fn relay_without_a_primary_or_a_quorum_gives_up() {
    let (mut cluster, primary, replica) = cluster_with_two_copies();
    let mut client = connected_client(&cluster.nodes[replica]);
    cluster.nodes[primary].process.pause().unwrap();
    client.send("INCR runs");
    thread::sleep(cache::policy::REPLY_TIMEOUT);
    assert!(client.is_closed());
}

#[test]
fn client_of_a_silent_relay_takes_no_job() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let primary = cluster.unsharded_primary();
    let replica = (primary + 1) % 3;
    let _worker = blocked_client(&cluster.nodes[replica]);

    cluster.nodes[replica].process.pause().unwrap();
    until("a pushed job stays in its list", || {
        let clients = cluster.served_by(primary, b"CLIENT LIST\r\n")?;
        if clients.contains("flags=b") {
            return None;
        }
        cluster.served_by(primary, b"RPUSH jobs first\r\nEXISTS jobs\r\n")?.ends_with(":1\r\n").then_some(())
    });
}

#[test]
#[ignore = "night: needs an idle machine"]
fn handover_delivers_the_response_of_every_executed_command() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let primary = cluster.unsharded_primary();
    let mut reader = cluster.nodes[(primary + 1) % 3].connect();
    let mut writer = reader.try_clone().unwrap();
    let mut responses = vec![0];

    // Send commands nonstop, so that the client is still sending when the handover closes its connection.
    let sender = thread::spawn(move || while writer.write_all(b"INCR count\r\n").is_ok() {});
    reader.read_exact(&mut responses).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| reader.read_to_end(&mut responses).unwrap());
        cluster.nodes[primary].process.stop(TIMEOUT).unwrap();
    });
    // Stop the sender thread. Ignore errors, because the node may already have closed the socket.
    let _ = reader.shutdown(Shutdown::Write);
    sender.join().unwrap();

    let last = String::from_utf8(responses).unwrap().lines().last().unwrap().to_owned();
    assert_eq!(cluster.ask(b"INCRBY count 0\r\n").trim_end(), last);
}
