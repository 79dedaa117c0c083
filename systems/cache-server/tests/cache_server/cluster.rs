//! Tests of a cluster of three processes.
//!
//! A node that stalls for 400 ms is replaced, so on a busy machine a key's primary can change at any time.
//! Like real clients, the tests retry requests that are rejected for that reason.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use cache::map::Incarnation;
use cache::replication::Hello;
use nemesis_net::Port;
use raft::{Index, NodeId};

use crate::fixtures::http::get;
use crate::fixtures::server::{free_port, free_ports, initial_cluster, url};
use crate::fixtures::wait::{TIMEOUT, until};
use crate::running::Running;

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Running>,
    pub(crate) flags: Vec<Vec<String>>,
    /// Each node's peer port. `admin` holds the ports for health and metrics.
    peers: Vec<Port>,
    admin: Vec<Port>,
    /// The Sentinel ports of the initial nodes, if the cluster is unsharded.
    pub(crate) sentinels: Vec<Port>,
}

impl Cluster {
    fn start() -> Cluster {
        Cluster::start_with(&[])
    }

    /// Starts three nodes with these flags, and waits until each holds every shard.
    pub(crate) fn start_with(more: &[&str]) -> Cluster {
        Cluster::start_nodes(3, more)
    }

    /// Starts an unsharded cluster of three nodes with these flags. Each node has a Sentinel port.
    pub(crate) fn start_unsharded(more: &[&str]) -> Cluster {
        Cluster::start_with(&[&["--unsharded"], more].concat())
    }

    /// Starts `count` nodes with these flags, and waits until every shard has three copies.
    pub(crate) fn start_nodes(count: usize, more: &[&str]) -> Cluster {
        let mut cluster = Cluster {
            nodes: Vec::new(),
            flags: Vec::new(),
            peers: free_ports(count),
            admin: free_ports(count),
            sentinels: free_ports(if more.contains(&"--unsharded") { count } else { 0 }),
        };
        for node in 0..count {
            let metrics = url(&cluster.admin[node]);
            let sentinel = cluster.sentinels.get(node).map(|port| format!("--sentinel={}", port.address()));
            let mut own = vec!["--listen-metrics-urls", &metrics];
            own.extend(sentinel.as_deref());
            cluster.start_next(&own, more);
        }
        cluster.until_whole();
        cluster
    }

    /// Starts a new node that joins the cluster, with these flags only.
    pub(crate) fn join(&mut self, more: &[&str]) {
        self.peers.push(free_port());
        self.start_next(&["--initial-cluster-state", "existing"], more);
    }

    fn start_next(&mut self, own: &[&str], more: &[&str]) {
        let directory = tempfile::tempdir().unwrap();
        let name = format!("n{}", self.nodes.len() + 1);
        let members = initial_cluster(&self.peers);
        let data = directory.path().join("data");
        let common = ["--name", &name, "--initial-cluster", &members, "--data-dir", data.to_str().unwrap()];
        let flags: Vec<String> = [&common, own, more].concat().into_iter().map(str::to_owned).collect();
        self.nodes.push(Running::start_in(directory, &flags));
        self.flags.push(flags);
    }

    /// Waits until every node's current process is in the cluster map, and every shard has three copies.
    pub(crate) fn until_whole(&self) {
        for node in &self.nodes {
            until("every node holds every shard", || {
                let (info, status) = (node.ask(b"INFO\r\n"), node.ask(b"CACHE STATUS\r\n"));
                let own = info.lines().find_map(|line| line.strip_prefix("cache_incarnation:"))?;
                (status.contains(own) && status.contains("smallest_set:3\r\n")).then_some(())
            });
        }
    }

    /// The index of the node that serves a key.
    pub(crate) fn primary(&self, key: &str) -> usize {
        self.ask_primary(format!("EXISTS {key}\r\n").as_bytes()).0
    }

    /// Returns the index of an unsharded cluster's primary, according to `ROLE`. Don't call this while a node
    /// is paused.
    pub(crate) fn unsharded_primary(&self) -> usize {
        let is_primary = |node: &Running| node.try_ask(b"ROLE\r\n").is_ok_and(|role| role.contains("master"));
        until("a node is the primary", || self.nodes.iter().position(is_primary))
    }

    /// Sends requests to the primary of their slot, and returns the replies. The requests may be retried, so
    /// they must be safe to repeat.
    pub(crate) fn ask(&self, requests: &[u8]) -> String {
        self.ask_primary(requests).1
    }

    /// Sends requests to one node after the other, until one serves them all. Returns that node and its
    /// replies.
    pub(crate) fn ask_primary(&self, requests: &[u8]) -> (usize, String) {
        let ask = |node| Some((node, self.served_by(node, requests)?));
        until("a node serves the requests", || (0..self.nodes.len()).find_map(ask))
    }

    /// Returns a node's replies, or `None` if it is down, isn't the primary, or closes the connection.
    pub(crate) fn served_by(&self, node: usize, requests: &[u8]) -> Option<String> {
        let said = self.nodes[node].try_ask(&[requests, b"PING\r\n"].concat()).ok()?;
        let replies = said.strip_suffix("+PONG\r\n")?;
        (!is_rejected(replies)).then(|| replies.to_owned())
    }

    /// Sends a write until all three nodes have it, and returns the primary.
    pub(crate) fn write_to_all(&self, requests: &str) -> usize {
        until("both replicas have the write", || {
            self.until_whole();
            let (node, said) = self.ask_primary(format!("{requests}WAIT 2 1000\r\n").as_bytes());
            said.ends_with(":2\r\n").then_some(node)
        })
    }

    pub(crate) fn restart(&mut self, node: usize) {
        self.nodes[node].start_again(&self.flags[node]);
    }

    /// Asks the node at index `asked` to remove the node at index `forgotten`, and returns the reply. Retries
    /// while the cluster is unavailable.
    fn forget(&self, asked: usize, forgotten: usize) -> String {
        let request = format!("CLUSTER FORGET n{}\r\n", forgotten + 1);
        until("the request is decided", || self.served_by(asked, request.as_bytes()))
    }

    fn losses(&self, node: usize) -> u64 {
        self.status(node, "losses").parse().unwrap()
    }

    /// Removes a flag and its value, effective from the node's next restart.
    pub(crate) fn drop_flag(&mut self, node: usize, flag: &str) {
        let place = self.flags[node].iter().position(|given| given == flag).unwrap();
        self.flags[node].drain(place..place + 2);
    }

    /// Returns the value of the field `name` in a node's `CACHE STATUS` reply.
    pub(crate) fn status(&self, node: usize, name: &str) -> String {
        let status = until("it knows its status", || self.served_by(node, b"CACHE STATUS\r\n"));
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.unwrap_or_else(|| panic!("{name} is not in {status}")).to_owned()
    }
}

/// Whether one of these replies says that the node does not serve the slot at present.
fn is_rejected(replies: &str) -> bool {
    replies.lines().any(|line| {
        ["-MOVED ", "-ASK ", "-CLUSTERDOWN ", "-READONLY ", "-MASTERDOWN ", "-LOADING "]
            .iter()
            .any(|code| line.starts_with(code))
    })
}

#[test]
fn write_survives_the_loss_of_its_primary() {
    let mut cluster = Cluster::start();
    let first = cluster.write_to_all("SET key 1\r\n");
    cluster.nodes[first].process.kill().unwrap();
    assert_eq!(cluster.ask(b"GET key\r\nSET key 1\r\n"), "$1\r\n1\r\n+OK\r\n");
    until("the others say that it is down", || {
        let nodes = cluster.nodes[(first + 1) % 3].ask(b"CLUSTER NODES\r\n");
        (nodes.matches(" master,fail ").count() == 1).then_some(())
    });
    cluster.restart(first);
    cluster.until_whole();
    until("the restarted node is healthy", || {
        get(cluster.admin[first].address(), "/health").text.ends_with("{\"health\":\"true\"}").then_some(())
    });
    assert_eq!(cluster.losses(first), 0);
}

#[test]
fn clients_are_sent_to_the_announced_address() {
    let announced = ["--cluster-announce-ip", "::1", "--cluster-announce-port", "7100"];
    let cluster = Cluster::start_with(&announced);
    let redirections = until("two nodes redirect", || {
        let said = cluster.nodes.iter().filter_map(|node| node.try_ask(b"GET key\r\n").ok());
        let redirections: Vec<String> = said.filter(|said| said.starts_with("-MOVED ")).collect();
        (redirections.len() == 2).then_some(redirections)
    });
    assert_eq!(redirections, ["-MOVED 12539 ::1:7100\r\n"; 2]);
    let slots = cluster.nodes[0].ask(b"CLUSTER SLOTS\r\n");
    assert!(slots.contains("\r\n$3\r\n::1\r\n:7100\r\n"), "{slots}");
}

#[test]
fn loss_of_all_copies_is_counted() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.ask(b"SET key 1\r\n"), "+OK\r\n");
    for node in &mut cluster.nodes {
        node.process.kill().unwrap();
    }
    (0..3).for_each(|node| cluster.restart(node));
    cluster.until_whole();
    assert_eq!(cluster.losses(0), 256, "each shard");
    assert_eq!(cluster.ask(b"GET key\r\n"), "$-1\r\n");
    assert_eq!(cluster.ask(b"SET key 2\r\n"), "+OK\r\n");
}

#[test]
fn lost_node_is_replaced_immediately() {
    let mut cluster = Cluster::start();
    let rejected = cluster.forget(0, 0);
    assert!(rejected.contains("a node cannot forget itself"), "{rejected}");

    let lost = cluster.write_to_all("SET key 1\r\n");
    let other = (lost + 1) % 3;
    cluster.nodes[lost].process.kill().unwrap();
    assert_eq!(cluster.forget(other, lost), "+OK\r\n");
    let directory = tempfile::tempdir().unwrap();
    let place = cluster.flags[lost].iter().position(|flag| flag == "--data-dir").unwrap();
    cluster.flags[lost][place + 1] = directory.path().join("data").display().to_string();
    cluster.flags[lost].extend(["--initial-cluster-state".to_owned(), "existing".to_owned()]);
    cluster.restart(lost);
    cluster.until_whole();
    assert_eq!((cluster.ask(b"GET key\r\n").as_str(), cluster.losses(other)), ("$1\r\n1\r\n", 0));
    // The replacement node has the old node's name but the number 4, so `CLUSTER FORGET n4` must be rejected
    // as ambiguous.
    let name = format!("n{}", lost + 1);
    until("the number is not taken for a name", || {
        let rejected = cluster.forget(other, 3);
        assert!(rejected.starts_with("-ERR "), "{rejected}");
        rejected.contains(&format!("--name {name}: use that name")).then_some(())
    });
    assert_eq!(cluster.forget(other, lost), "+OK\r\n");
}

#[test]
fn stopped_node_hands_its_data_over() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.ask(b"SET key 1\r\n"), "+OK\r\n");
    // Check that a graceful stop causes no downtime, unlike a failover. Retry, because a stalled process on a
    // busy machine can cause downtime anyway.
    until("the key is served immediately after the stop and after the restart", || {
        let first = cluster.primary("key");
        let ending = cluster.nodes[first].process.stop(TIMEOUT).unwrap();
        assert_eq!(ending.status.code(), Some(0));
        let is_served = (0..3).any(|node| cluster.served_by(node, b"GET key\r\n").is_some());
        assert_eq!(cluster.ask(b"GET key\r\n"), "$1\r\n1\r\n");
        cluster.restart(first);
        let began = Instant::now();
        let said = cluster.nodes[first].try_ask(b"GET key\r\n").unwrap_or_default();
        let has_waited = began.elapsed() >= Duration::from_secs(1);
        assert!(!said.contains("not served") || has_waited, "it knows the cluster before it answers: {said}");
        cluster.until_whole();
        assert_eq!(cluster.losses(first), 0);
        (is_served && !said.contains("not served")).then_some(())
    });
}

#[test]
fn unsupported_commands_and_long_values_are_rejected() {
    let cluster = Cluster::start();
    let said = cluster.ask(b"MSET {a}1 x {a}2 y\r\nMGET {a}1 {a}2\r\nMGET {a}1 {b}1\r\nSELECT 1\r\n");
    assert_eq!(
        said,
        "+OK\r\n*2\r\n$1\r\nx\r\n$1\r\ny\r\n-CROSSSLOT Keys in request don't hash to the same slot\r\n\
         -ERR SELECT is not allowed in cluster mode\r\n"
    );
    let rejected = "-ERR Protocol error: invalid bulk length\r\n";
    assert_eq!(
        cluster.nodes[0].ask(b"*3\r\n$3\r\nSET\r\n$4\r\n{a}1\r\n$33554433\r\n"),
        rejected,
        "one byte more than 32 MiB"
    );
    let long =
        [&b"*3\r\n$3\r\nSET\r\n$4\r\n{a}1\r\n$33554432\r\n"[..], &vec![b'x'; 32 << 20], b"\r\n"].concat();
    let rejected = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n";
    let request = [&long[..], b"APPEND {a}1 y\r\nSTRLEN {a}1\r\n"].concat();
    assert_eq!(cluster.ask(&request), format!("+OK\r\n{rejected}:33554432\r\n"));
}

#[test]
fn invalid_peer_streams_are_rejected() {
    let cluster = Cluster::start();
    let info = cluster.nodes[0].ask(b"INFO\r\n");
    let own = info.lines().find_map(|line| line.strip_prefix("cache_incarnation:")).unwrap();
    let own = Incarnation(u64::from_str_radix(own, 16).unwrap());
    let hello = |cluster: &str, to| {
        let hello = Hello {
            cluster: cluster.to_owned(),
            from: (NodeId(2), Incarnation(7)),
            to,
            map: Index(0),
            taken: u64::MAX,
        };
        [&b"cache/1\n"[..], &hello.frame()].concat()
    };
    let strangers = [
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        b"*1\r\n$4\r\nPING\r\n".to_vec(),
        b"cache/9\n".to_vec(),
        [&b"cache/1\n"[..], &u32::MAX.to_le_bytes()].concat(),
        // The handshake never follows: the server closes the stream after ten seconds.
        b"cache/1\n".to_vec(),
        hello("another", (NodeId(1), own)),
        hello("cluster", (NodeId(1), Incarnation(7))),
        // A well-formed handshake, but from a process that isn't in the cluster map.
        hello("cluster", (NodeId(1), own)),
    ];
    for (number, stranger) in strangers.iter().enumerate() {
        let mut stream = TcpStream::connect(cluster.peers[0].address()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(stranger).unwrap();
        // The server closes the stream. If it had unread bytes, the client sees a reset.
        let end = stream.read(&mut [0]);
        let is_over = match &end {
            Ok(length) => *length == 0,
            Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
        };
        assert!(is_over, "stranger {number}: {end:?}");
    }
    assert_eq!(cluster.ask(b"SET key 1\r\n"), "+OK\r\n");
}

/// The invalidation messages for `key` alone (`DISCARD_KEY`), and for all keys (`DISCARD_ALL`).
const DISCARD_KEY: &str = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$3\r\nkey\r\n";
const DISCARD_ALL: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// Returns the primary of `key`, and a client that tracks the key there.
fn tracking(cluster: &Cluster) -> (usize, TcpStream) {
    until("a client keeps the value", || {
        let node = cluster.primary("key");
        let mut client = cluster.nodes[node].connect();
        client.write_all(b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET key\r\nPING end\r\n").unwrap();
        let said = read_until(&mut client, &["$3\r\nend\r\n"])?;
        (!is_rejected(&said) && !said.contains("invalidate")).then_some((node, client))
    })
}

/// Reads until one of `ends` arrives. Returns `None` if the connection closes first.
fn read_until(client: &mut TcpStream, ends: &[&str]) -> Option<String> {
    let (mut said, mut piece) = (String::new(), [0; 4096]);
    while !ends.iter().any(|end| said.contains(end)) {
        match client.read(&mut piece) {
            Ok(0) => return None,
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return None,
            length => said += str::from_utf8(&piece[..length.unwrap()]).unwrap(),
        }
    }
    Some(said)
}

#[test]
fn clients_learn_that_a_key_has_moved() {
    let mut cluster = Cluster::start();
    // Retry if the client gets an invalidate-all message instead, which happens if a process stalls before
    // the key moves.
    until("the message names the key", || {
        let (node, mut client) = tracking(&cluster);
        let ending = cluster.nodes[node].process.stop(TIMEOUT).unwrap();
        assert_eq!(ending.status.code(), Some(0));
        let said = read_until(&mut client, &[DISCARD_KEY, DISCARD_ALL]).expect("it is invalidated");
        if said.contains(DISCARD_KEY) {
            return Some(());
        }
        cluster.restart(node);
        cluster.until_whole();
        None
    });
}

#[test]
fn clients_learn_that_their_node_may_have_been_replaced() {
    let mut cluster = Cluster::start();
    // Retry if only `key` is invalidated, which happens if it moves to another node before the pause.
    until("the message is about all keys", || {
        let (node, mut client) = tracking(&cluster);
        let others = [(node + 1) % 3, (node + 2) % 3];
        // Pause both replicas. The reply to `GET` then waits for them, but the invalidation must still
        // arrive.
        for other in others {
            cluster.nodes[other].process.pause().unwrap();
        }
        client.write_all(b"GET key\r\n").unwrap();
        let said = read_until(&mut client, &[DISCARD_KEY, DISCARD_ALL]).expect("it is invalidated");
        if said.contains(DISCARD_ALL) {
            return Some(());
        }
        for other in others {
            cluster.nodes[other].process.resume().unwrap();
        }
        cluster.until_whole();
        None
    });
}
