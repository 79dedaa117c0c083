//! Tests of the Sentinel port. On a busy machine the primary can change at any time, so the tests poll until
//! they get the expected reply.

use nemesis_net::Port;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::server::{free_port, free_ports, initial_cluster};
use crate::fixtures::wait::{poll, until};
use crate::running::{Running, try_ask};

const LOOKUP: &str = "SENTINEL get-master-addr-by-name mymaster";

/// True if the Sentinel port responds on a new connection.
fn is_open(port: &Port) -> bool {
    try_ask(port.address(), b"PING\r\n").is_ok_and(|reply| !reply.is_empty())
}

fn connect(port: &Port) -> Client {
    until("the Sentinel port is open", || is_open(port).then(|| Client::connect(port.address())))
}

fn sentinel(cluster: &Cluster, node: usize) -> Client {
    connect(&cluster.sentinels[node])
}

/// Returns a node's client address as `host port`, the format in Sentinel's replies.
fn address(cluster: &Cluster, node: usize) -> String {
    cluster.nodes[node].address.to_string().replace(':', " ")
}

#[test]
fn every_node_describes_the_cluster() {
    let cluster = Cluster::start_unsharded(&[]);
    for node in 0..3 {
        let mut client = sentinel(&cluster, node);
        until("the Sentinel and the node's role agree with the primary", || {
            let primary = cluster.unsharded_primary();
            let role = if node == primary { "role:master" } else { "role:slave" };
            let has_role = cluster.served_by(node, b"INFO replication\r\n")?.contains(role);
            (has_role && client.ask(LOOKUP) == format!("*2 {}", address(&cluster, primary))).then_some(())
        });
        poll(
            || client.ask("SENTINEL masters"),
            |reply| reply.contains("flags master num-slaves 2 num-other-sentinels 2"),
        );
        poll(|| client.ask("SENTINEL slaves mymaster"), |reply| reply.matches("flags slave ").count() == 2);
        let others = client.ask("SENTINEL sentinels mymaster");
        for (other, port) in cluster.sentinels.iter().enumerate() {
            assert_eq!(
                others.contains(&format!("port {} ", port.address().port())),
                other != node,
                "{others}"
            );
        }
    }

    let mut client = sentinel(&cluster, 0);
    for (commands, expected) in [
        ("ROLE", "*2 sentinel *1 mymaster"),
        ("INFO", "redis_mode:sentinel"),
        ("CLIENT SETNAME shop; CLIENT GETNAME", "shop"),
        ("SENTINEL get-master-addr-by-name other", "*-1"),
        ("SENTINEL master other", "-ERR No such master"),
        ("SENTINEL", "-ERR wrong number"),
        ("SENTINEL failover mymaster", "-ERR unknown subcommand"),
        ("GET key", "-ERR unknown command"),
        ("PUBLISH +switch-master text", "-ERR unknown command"),
        ("HELLO 3", "mode sentinel"),
        ("SENTINEL master mymaster", "%8 name mymaster ip "),
    ] {
        let reply = client.ask(commands);
        assert!(reply.contains(expected), "{commands}: {reply}");
    }
}

#[test]
fn subscribers_get_failovers_but_no_application_messages() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let mut subscribers = [0, 1, 2].map(|node| [sentinel(&cluster, node), sentinel(&cluster, node)]);
    for [channel, pattern] in &mut subscribers {
        assert_eq!(channel.ask("SUBSCRIBE +switch-master"), "*3 subscribe +switch-master :1");
        assert_eq!(pattern.ask("HELLO 3; PSUBSCRIBE *"), ">3 psubscribe * :1");
    }
    assert_eq!(cluster.ask(b"PUBLISH +switch-master text\r\nPUBSUB CHANNELS\r\n"), ":0\r\n*0\r\n");

    cluster.until_whole();
    let old = cluster.unsharded_primary();
    cluster.nodes[old].process.kill().unwrap();

    let [channel, pattern] = &mut subscribers[(old + 1) % 3];
    for (subscriber, header) in [(channel, "*3 message"), (pattern, ">4 pmessage *")] {
        let event = |new| {
            format!("{header} +switch-master mymaster {} {}", address(&cluster, old), address(&cluster, new))
        };
        let expected = [event((old + 1) % 3), event((old + 2) % 3)];
        poll(|| subscriber.receive().line(), |message| expected.contains(message));
    }
}

#[test]
fn events_follow_a_primary_that_is_replaced_and_returns() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let old = cluster.unsharded_primary();
    let [mut subscriber, mut client] = [(); 2].map(|()| sentinel(&cluster, (old + 1) % 3));
    subscriber.ask("PSUBSCRIBE *");
    let mut wait_for = |start: &str| {
        poll(|| subscriber.receive().line(), |event| event.starts_with(&format!("*4 pmessage * {start}")))
    };
    let replica = format!("slave {} {} @ mymaster ", cluster.nodes[old].address, address(&cluster, old));

    cluster.nodes[old].process.pause().unwrap();
    let event = wait_for(&format!("+slave {replica}"));
    assert!(!event.ends_with(&address(&cluster, old)), "{event}");
    assert_ne!(client.ask(LOOKUP), format!("*2 {}", address(&cluster, old)));
    wait_for(&format!("+sdown {replica}"));

    cluster.nodes[old].process.resume().unwrap();
    wait_for(&format!("-sdown {replica}"));
    let event = wait_for("-sdown sentinel ");
    assert!(event.contains(&format!(" {} @ mymaster ", cluster.sentinels[old].address().port())), "{event}");
}

#[test]
fn isolated_primary_reports_itself_as_down_and_closes_new_connections() {
    let mut cluster = Cluster::start_unsharded(&[]);
    let mut clients = [0, 1, 2].map(|node| [sentinel(&cluster, node), sentinel(&cluster, node)]);
    for [_, subscriber] in &mut clients {
        subscriber.ask("PSUBSCRIBE ?sdown");
    }
    // Pause both replicas, and retry unless they were in sync at that moment. A primary with the only copy
    // can't be replaced, so it wouldn't report itself as down.
    let primary = until("the primary is cut off from a replica", || {
        cluster.until_whole();
        let primary = cluster.unsharded_primary();
        let others = [(primary + 1) % 3, (primary + 2) % 3];
        for other in others {
            cluster.nodes[other].process.pause().unwrap();
        }
        let status = cluster.nodes[primary].try_ask(b"CACHE STATUS LOCAL\r\n");
        if status.is_ok_and(|status| status.contains("smallest_set:3")) {
            return Some(primary);
        }
        for other in others {
            cluster.nodes[other].process.resume().unwrap();
        }
        None
    });

    let [client, subscriber] = &mut clients[primary];
    poll(|| client.ask(LOOKUP), |reply| reply == "*-1");
    poll(|| client.ask("SENTINEL masters"), |reply| reply.contains("flags s_down,master"));
    let master = format!("master mymaster {}", address(&cluster, primary));
    poll(|| subscriber.receive().line(), |event| event.ends_with(&format!("+sdown {master}")));
    poll(|| is_open(&cluster.sentinels[primary]), |is_open| !is_open);

    for other in [(primary + 1) % 3, (primary + 2) % 3] {
        cluster.nodes[other].process.resume().unwrap();
    }
    poll(|| is_open(&cluster.sentinels[primary]), |is_open| *is_open);
}

#[test]
fn starting_node_closes_connections_until_it_knows_the_primary() {
    let peers = free_ports(3);
    let port = free_port();
    let directory = tempfile::tempdir().unwrap();
    let flags = [
        format!("--initial-cluster={}", initial_cluster(&peers)),
        format!("--data-dir={}", directory.path().join("data").display()),
        format!("--sentinel={}", port.address()),
        "--name=n1".to_owned(),
    ];
    // The other nodes never start, so there is no primary.
    let node = Running::start_in(directory, &flags);
    assert_eq!(node.ask(b"PING\r\n"), "+PONG\r\n");
    assert!(!is_open(&port));
}

#[test]
fn discovery_requires_a_login() {
    let port = free_port();
    let peers = free_ports(1);
    let directory = tempfile::tempdir().unwrap();
    let flags = [
        format!("--initial-cluster={}", initial_cluster(&peers)),
        format!("--data-dir={}", directory.path().join("data").display()),
        format!("--sentinel={}", port.address()),
        "--sentinel-name=shop".to_owned(),
        "--name=n1".to_owned(),
        "--requirepass=sesame".to_owned(),
    ];
    let _node = Running::start_in(directory, &flags);

    let mut client = connect(&port);
    for commands in ["SENTINEL masters", "INFO", "PSUBSCRIBE *", "CLIENT ID", "AUTH wrong; ROLE"] {
        assert!(client.ask(commands).starts_with("-NOAUTH"), "{commands}");
    }
    assert_eq!(client.ask("AUTH sesame; ROLE"), "*2 sentinel *1 shop");
    assert!(client.ask("RESET; ROLE").starts_with("-NOAUTH"));
}
