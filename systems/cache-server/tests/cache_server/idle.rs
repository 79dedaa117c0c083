//! Tests of `tcp-keepalive` and `timeout`.

use std::fs;
use std::io::{Read as _, Write as _};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::wait::until;
use crate::relay::{blocked_client, with_stable_primary};
use crate::running::Running;

/// Returns the seconds until the server's kernel probes a new connection, or `None` if it never will.
fn keepalive_of_new_client(server: &Running) -> Option<u64> {
    let mut client = server.connect();
    client.write_all(b"PING\r\n").unwrap();
    client.read_exact(&mut [0; 7]).unwrap();
    let ends = [server.address, client.local_addr().unwrap()].map(|end| format!(":{:04X}", end.port()));
    until("the reply is acknowledged", || {
        let table = fs::read_to_string("/proc/net/tcp").unwrap();
        let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let row = rows.find(|row| row[1].ends_with(&ends[0]) && row[2].ends_with(&ends[1]))?;
        // The column has the kind of the pending timer, and its remaining time in hundredths of a second.
        match row[5].split_once(':')? {
            ("00", _) => Some(None),
            ("02", time) => Some(Some(u64::from_str_radix(time, 16).unwrap() / 100)),
            _ => None,
        }
    })
}

#[test]
fn keepalive_is_on_by_default_and_follows_the_setting() {
    let server = Running::start();
    assert!(keepalive_of_new_client(&server).is_some_and(|seconds| seconds <= 300));
    // This time is above the kernel's maximum.
    server.ask(b"CONFIG SET tcp-keepalive 100000\r\n");
    assert!(keepalive_of_new_client(&server).is_some_and(|seconds| seconds > 30_000));
    assert_eq!(keepalive_of_new_client(&Running::start_with(&["--tcp-keepalive", "0"])), None);
}

/// Sets a timeout on all `nodes`, and checks its effect on the clients of the first node.
fn check_timeout(nodes: &[&Running]) {
    let set_timeout = |seconds: u64| {
        for node in nodes {
            let request = format!("CONFIG SET timeout {seconds}\r\n");
            until("the timeout is set", || {
                node.try_ask(request.as_bytes()).ok().filter(|ok| ok == "+OK\r\n")
            });
        }
    };
    set_timeout(0);
    let mut worker = blocked_client(nodes[0]);
    let mut subscriber = Client::connect(nodes[0].address);
    subscriber.ask("SUBSCRIBE news");
    let mut idle = Client::connect(nodes[0].address);
    idle.ask("GET a");

    set_timeout(1);
    assert!(idle.is_closed());
    // This client connects a whole timeout after the others, and never sends anything.
    assert!(Client::connect(nodes[0].address).is_closed());

    set_timeout(0);
    nodes[0].ask(b"PUBLISH news hello\r\nRPUSH jobs first\r\n");
    assert_eq!(subscriber.receive().line(), "*3 message news hello");
    assert_eq!(worker.receive().line(), "*2 jobs first");
}

#[test]
fn timeout_spares_blocked_and_subscribed_clients() {
    check_timeout(&[&Running::start()]);
}

#[test]
fn timeout_treats_relayed_clients_like_direct_clients() {
    with_stable_primary(&Cluster::start_unsharded(&[]), |primary, replica| {
        check_timeout(&[replica, primary]);
    });
}
