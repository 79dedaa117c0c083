//! Lists, sets, sorted sets, streams and pub/sub in a cluster of three processes.
//!
//! A busy machine can cause a failover at any time, which may drop a message or end a wait. The tests repeat
//! such steps.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::fixtures::wait::{TIMEOUT, until};

/// A client connection whose reads tolerate a disconnect or a timeout.
struct Listener(BufReader<TcpStream>);

impl Listener {
    fn send(cluster: &Cluster, node: usize, requests: &str) -> Listener {
        let mut stream = cluster.nodes[node].connect();
        stream.write_all(requests.as_bytes()).unwrap();
        Listener(BufReader::new(stream))
    }

    /// Reads until a line starts with `prefix`. Returns `None` if the connection ends or is silent for
    /// `timeout`.
    fn line_with(&mut self, prefix: &str, timeout: Duration) -> Option<String> {
        self.0.get_ref().set_read_timeout(Some(timeout)).unwrap();
        (&mut self.0).lines().map_while(Result::ok).find(|line| line.starts_with(prefix))
    }
}

const ATTEMPT: Duration = Duration::from_secs(2);

/// Subscribes to a channel at one node.
fn subscribe(cluster: &Cluster, node: usize, channel: &str) -> Listener {
    until("the client has subscribed", || {
        let mut subscriber = Listener::send(cluster, node, &format!("SUBSCRIBE {channel}\r\n"));
        subscriber.line_with(":1", ATTEMPT).map(|_| subscriber)
    })
}

/// Blocks a client at the primary of `key`. Returns that node and the client.
fn block(cluster: &Cluster, key: &str) -> (usize, Listener) {
    let count = |node: usize| cluster.nodes[node].ask(b"INFO clients\r\n").contains("blocked_clients:1\r");
    until("no client is blocked", || (!(0..3).any(count)).then_some(()));
    let mut waiter = None;
    let node = until("a client is blocked", || {
        let node = cluster.primary(key);
        if count(node) {
            return Some(node);
        }
        if waiter.as_ref().is_none_or(|(asked, _)| *asked != node) {
            waiter = Some((node, Listener::send(cluster, node, &format!("BLPOP {key} 0\r\n"))));
        }
        None
    });
    (node, waiter.unwrap().1)
}

#[test]
fn collections_and_messages_work_across_the_cluster() {
    let mut cluster = Cluster::start_with(&["--notify-keyspace-events", "El"]);

    // Messages and notifications reach a subscriber on another node.
    until("the subscriber gets both messages", || {
        let other = (cluster.primary("jobs") + 1) % 3;
        let mut subscriber = subscribe(&cluster, other, "news __keyevent@0__:rpush");
        cluster.ask(b"RPUSH jobs a\r\nDEL jobs\r\nPUBLISH news hello\r\n");
        subscriber.line_with("jobs", ATTEMPT).and_then(|_| subscriber.line_with("hello", ATTEMPT))
    });

    until("a push wakes the waiter", || {
        let (_, mut waiter) = block(&cluster, "jobs");
        cluster.ask(b"RPUSH jobs woken\r\nDEL jobs\r\n");
        waiter.line_with("woken", ATTEMPT)
    });

    // Stopping the primary gracefully must redirect a blocked client, and move the collections to another
    // node.
    let members = (0..300).map(|number| format!(" {number}")).collect::<Vec<_>>().concat();
    cluster.write_to_all(&format!(
        "DEL {{jobs}}s {{jobs}}l\r\nSADD {{jobs}}s{members}\r\nSPOP {{jobs}}s 100\r\nRPUSH {{jobs}}l{members}\r\n\
         ZADD {{jobs}}z{members}\r\n"
    ));
    cluster.write_to_all("XADD {jobs}x * field entry\r\n");
    let read = b"SMEMBERS {jobs}s\r\nLRANGE {jobs}l 0 -1\r\nZRANGE {jobs}z 0 -1 WITHSCORES\r\n\
        XREAD STREAMS {jobs}x 0\r\n";
    let before = cluster.ask(read);
    assert!(before.starts_with("*200\r\n") && before.contains("entry"), "{before}");
    until("the waiter is redirected", || {
        let (node, mut waiter) = block(&cluster, "jobs");
        assert_eq!(cluster.nodes[node].process.stop(TIMEOUT).unwrap().status.code(), Some(0));
        assert_eq!(cluster.ask(read), before);
        cluster.restart(node);
        cluster.until_whole();
        waiter
            .line_with("-", ATTEMPT)
            .filter(|error| error.starts_with("-MOVED") || error.starts_with("-ASK"))
    });

    // Without its replicas, a primary must not announce a write, not even to its own subscribers.
    cluster.until_whole();
    let node = cluster.primary("jobs");
    let mut subscriber = subscribe(&cluster, node, "news __keyevent@0__:lpush");
    for other in [(node + 1) % 3, (node + 2) % 3] {
        cluster.nodes[other].process.pause().unwrap();
    }
    let script = "redis.call('lpush', KEYS[1], 'a') redis.call('publish', 'news', 'pushed')";
    let _writer = Listener::send(&cluster, node, &format!("EVAL \"{script}\" 1 jobs\r\n"));
    assert_eq!(subscriber.line_with("message", Duration::from_millis(500)), None);
}

#[test]
#[ignore = "night: needs an idle machine"]
fn million_members_are_copied_without_a_failover() {
    let mut cluster = Cluster::start_with(&[]);
    for start in (0..1_000_000).step_by(2000) {
        let members = (start..start + 2000)
            .map(|number| format!(" {number} member:{number}"))
            .collect::<Vec<_>>()
            .concat();
        // Ignore the reply, because a retried `ZADD` reports 0 new members. The total is checked below.
        cluster.ask(format!("ZADD large{members}\r\n").as_bytes());
    }
    cluster.until_whole();
    let primary = cluster.primary("large");
    let replica = (primary + 1) % 3;
    cluster.nodes[replica].process.stop(TIMEOUT).unwrap();
    cluster.restart(replica);

    // Keep writing while the restarted replica receives its copy. The transfer must not cause a failover, or
    // push the other replica out of sync.
    let other = (primary + 2) % 3;
    let mut size = 1_000_000;
    until("the replica has its copy", || {
        let members =
            (size..size + 100).map(|number| format!(" {number} member:{number}")).collect::<Vec<_>>();
        size += members.len();
        let requests = format!("ZADD large{}\r\nZCARD large\r\nCACHE STATUS LOCAL\r\n", members.concat());
        let said = cluster.nodes[primary].ask(requests.as_bytes());
        assert!(said.starts_with(&format!(":100\r\n:{size}\r\n")), "{said}");
        assert!(!said.contains("smallest_set:1\r\n"), "{said}");
        said.contains("smallest_set:3\r\n").then_some(())
    });

    // Restart the other two nodes, so that the data has to survive being copied again.
    for node in [primary, other] {
        cluster.nodes[node].process.stop(TIMEOUT).unwrap();
        cluster.restart(node);
        cluster.until_whole();
    }
    let last = format!("ZCARD large\r\nZRANK large member:{}\r\n", size - 1);
    assert_eq!(cluster.ask(last.as_bytes()), format!(":{size}\r\n:{}\r\n", size - 1));
    assert_eq!(cluster.status(primary, "losses"), "0");
}
