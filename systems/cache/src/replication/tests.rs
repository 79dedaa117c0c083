//! Tests the replication rules with one shard on three processes, by delivering messages in a chosen order.
//! Exploring all orders is left to the model checker. One test also pins the encoding of the messages.

use bytes::Bytes;

use super::*;
use crate::command::Command;
use crate::effect::Effect;
use crate::map::Proposal;
use crate::{DecodeError, Millis};

mod copy;
mod early;
mod memory;
mod unsharded;

/// The sender and the receiver of a message.
type Link = (u16, u16);

struct TestCluster {
    map: Map,
    nodes: BTreeMap<u16, Node>,
    in_transit: BTreeMap<Link, VecDeque<Frame>>,
    now: Duration,
    /// The simulated wall clock, which is used for key expiry.
    time: Millis,
}

impl TestCluster {
    /// Creates three processes that hold one shard, with n1 as the primary.
    fn new() -> TestCluster {
        TestCluster::with_window(None)
    }

    /// Creates a three-process cluster, which is in async mode if `window` is set.
    fn with_window(window: Option<Duration>) -> TestCluster {
        TestCluster::from_map(Map::new(1), 1, window)
    }

    /// Creates three processes and registers them in `map`. Each process assumes that there are `shards`
    /// shards until it reads the map.
    fn from_map(mut map: Map, shards: usize, window: Option<Duration>) -> TestCluster {
        let mut nodes = BTreeMap::new();
        for node in (1..=3).map(NodeId) {
            map.apply(Index(0), &Proposal::WantAsync { node, window }, Bugs::none());
        }
        for node in 1..=3_u16 {
            let incarnation = Incarnation(node.into());
            let address = format!("127.0.0.1:{node}");
            let (replaces, founders) = (None, 3);
            let register =
                Proposal::Register { node: NodeId(node), incarnation, replaces, address, founders };
            assert!(map.apply(Index(node.into()), &register, Bugs::none()));
            nodes.insert(node, Node::new(NodeId(node), incarnation, shards, Bugs::none()).with_pieces_of(8));
        }
        let mut cluster =
            TestCluster { map, nodes, in_transit: BTreeMap::new(), now: Duration::ZERO, time: Millis(0) };
        (1..=3).for_each(|node| cluster.learn(node));
        cluster.settle();
        cluster
    }

    fn learn(&mut self, node: u16) {
        self.nodes.get_mut(&node).unwrap().learn(&Arc::new(self.map.clone())).unwrap();
    }

    /// Changes the primary and the members in the map.
    fn change(&mut self, by: u16, primary: u16, members: &[u16], added: Option<u16>) {
        let change = Change {
            shard: 0,
            epoch: self.map.shards[0].epoch,
            primary: NodeId(primary),
            members: members.iter().copied().map(NodeId).collect(),
            added: added.map(|node| (NodeId(node), Incarnation(node.into()))),
        };
        let proposal = Proposal::Change { by: Incarnation(by.into()), shards: vec![change] };
        assert!(self.map.apply(Index(self.map.version.0 + 1), &proposal, Bugs::none()));
    }

    /// Executes a command on a node and queues the node's outgoing messages. Returns the reply, and the
    /// condition for sending it.
    fn ask(&mut self, node: u16, command: &str) -> (String, Option<Wait>) {
        let words: Vec<Bytes> =
            command.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        let command = Command::parse(&words, self.time).unwrap();
        let mut reply = Vec::new();
        let outcome = self.nodes.get_mut(&node).unwrap().execute(command, self.time, &mut reply);
        let CommandOutcome::Replied(wait) = outcome else { panic!("the shard is not handed over") };
        self.flush(node);
        (String::from_utf8(reply).unwrap(), wait)
    }

    fn flush(&mut self, node: u16) {
        self.flush_with(node, false);
    }

    /// Ends a node's event loop pass and queues its messages, including heartbeats if `beats` is true.
    fn flush_with(&mut self, node: u16, beats: bool) {
        let mut messages = Vec::new();
        self.nodes.get_mut(&node).unwrap().flush_frames(self.now, beats, &mut messages);
        for (to, message) in messages {
            self.in_transit.entry((node, to.0)).or_default().push_back(message);
        }
    }

    /// Delivers the messages that needn't wait for a newer map, and returns their count.
    fn deliver(&mut self, from: u16, to: u16) -> usize {
        let receiver = self.nodes.get_mut(&to).unwrap();
        let way = self.in_transit.entry((from, to)).or_default();
        let mut delivered = 0;
        while let Some(message) = way.pop_front_if(|message| !receiver.must_hold(message)) {
            receiver.receive_frame(NodeId(from), Incarnation(from.into()), message).unwrap();
            delivered += 1;
        }
        self.flush(to);
        delivered
    }

    /// Delivers messages between all nodes until no more can be delivered.
    fn settle(&mut self) {
        let ways = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
        (1..=3).for_each(|node| self.flush(node));
        while ways.iter().map(|(from, to)| self.deliver(*from, *to)).sum::<usize>() > 0 {}
    }

    fn progress(&self, node: u16, wait: Option<&Wait>) -> Progress {
        self.nodes[&node].progress(wait.expect("it waits for others"))
    }

    /// Executes a command on a primary and delivers all messages. Asserts that the reply may be sent, and
    /// returns it.
    fn answer(&mut self, node: u16, command: &str) -> String {
        let (reply, wait) = self.ask(node, command);
        self.settle();
        assert_eq!(self.progress(node, wait.as_ref()), Progress::Free);
        reply
    }
}

#[test]
fn reply_waits_for_all_members() {
    let mut cluster = TestCluster::new();
    for command in ["SET key 1", "GET key"] {
        let (_, wait) = cluster.ask(1, command);
        assert_eq!(cluster.progress(1, wait.as_ref()), Progress::Waiting);
        cluster.deliver(1, 2);
        cluster.deliver(2, 1);
        assert_eq!(cluster.progress(1, wait.as_ref()), Progress::Waiting, "one of two has acknowledged it");
        cluster.deliver(1, 3);
        cluster.deliver(3, 1);
        assert_eq!(cluster.progress(1, wait.as_ref()), Progress::Free);
    }
    assert_eq!(cluster.ask(2, "GET key").0, "-MOVED 12539 127.0.0.1:1\r\n");
}

#[test]
fn abandoned_changes_do_not_reach_a_successor_with_an_old_map() {
    let mut cluster = TestCluster::with_window(Some(Duration::from_secs(1)));
    cluster.ask(1, "SET key old");
    cluster.settle();
    let set = || Command::parse(&["SET", "key", "half"].map(Bytes::from), Millis(0)).unwrap();
    let before = cluster.map.clone();
    cluster.change(2, 2, &[2, 3], None);

    let primary = cluster.nodes.get_mut(&1).unwrap();
    let CommandOutcome::Replied(Some(wait)) = primary.execute(set(), Millis(0), &mut Vec::new()) else {
        panic!()
    };
    assert!(!primary.abandon(0, &before));
    assert!(primary.abandon(0, &cluster.map));
    assert_eq!(primary.release(&wait, Duration::ZERO), Progress::Waiting);
    assert_eq!(primary.execute(set(), Millis(0), &mut Vec::new()), CommandOutcome::Later(set()));

    cluster.flush(1);
    cluster.deliver(1, 2);
    cluster.learn(2);
    assert_eq!(cluster.nodes[&2].value(b"key"), Some(&b"old"[..]));
}

#[test]
fn replaced_primary_cannot_reply() {
    let mut cluster = TestCluster::new();
    cluster.answer(1, "SET key old");
    cluster.change(2, 2, &[2, 3], None);
    cluster.learn(2);
    cluster.learn(3);
    cluster.settle();
    assert_eq!(cluster.answer(2, "SET key new"), "+OK\r\n");
    // The old primary hasn't read the new map, so it computes a stale reply. It can't send the reply, because
    // it must read the new map before it processes its peers' acknowledgments (rule D1 in `replication`).
    let (reply, wait) = cluster.ask(1, "GET key");
    cluster.settle();
    assert_eq!((reply.as_str(), cluster.progress(1, wait.as_ref())), ("$3\r\nold\r\n", Progress::Waiting));
    cluster.learn(1);
    cluster.settle();
    assert_eq!(cluster.progress(1, wait.as_ref()), Progress::Void);
    assert!(cluster.nodes[&1].digest(0).is_none(), "a removed member drops its data (D8)");
}

#[test]
fn new_primary_keeps_a_write_that_only_it_received() {
    let mut cluster = TestCluster::new();
    cluster.ask(1, "SET key 1");
    cluster.deliver(1, 2);
    cluster.change(2, 2, &[2, 3], None);
    cluster.learn(2);
    cluster.learn(3);
    // n1's write reaches n3 after the failover, so n3 ignores it. n3 gets the write from the new primary n2
    // instead (rule D5 in `replication`).
    cluster.settle();
    assert_eq!(cluster.answer(2, "INCR key"), ":2\r\n");
    assert_eq!(cluster.answer(2, "GET key"), "$1\r\n2\r\n");
    // The batch for the `GET` confirmed the earlier batches, so n3 has applied all writes.
    assert_eq!(cluster.nodes[&2].digest(0), cluster.nodes[&3].digest(0));
}

#[test]
fn returning_node_is_added_by_a_full_copy() {
    let mut cluster = TestCluster::new();
    cluster.answer(1, "SET first 1");
    cluster.change(1, 1, &[1, 2], None);
    (1..=3).for_each(|node| cluster.learn(node));
    for key in ["a", "b", "c"] {
        cluster.answer(1, &format!("SET {key} 12345678"));
    }
    cluster.nodes.get_mut(&1).unwrap().copy_to(0, NodeId(3));
    cluster.flush(1);
    let propose = |cluster: &mut TestCluster| cluster.nodes.get_mut(&1).unwrap().propose_joining(0, &[]);
    cluster.deliver(1, 3);
    assert!(!propose(&mut cluster), "this was one of several pieces");
    // Write during the copy. n3 buffers the write, and applies it after the last piece.
    assert_eq!(cluster.answer(1, "APPEND a 9"), ":9\r\n");
    assert!(propose(&mut cluster));
    let (_, wait) = cluster.ask(1, "SET b 0");
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    assert_eq!(
        cluster.progress(1, wait.as_ref()),
        Progress::Waiting,
        "replies wait for n3 before it is a member (D4)"
    );
    cluster.settle();
    assert_eq!(cluster.progress(1, wait.as_ref()), Progress::Free);
    cluster.change(1, 1, &[1, 2, 3], Some(3));
    (1..=3).for_each(|node| cluster.learn(node));
    cluster.change(3, 3, &[2, 3], None);
    cluster.learn(2);
    cluster.learn(3);
    cluster.settle();
    assert_eq!(cluster.answer(3, "GET a"), "$9\r\n123456789\r\n");
    assert_eq!(cluster.answer(3, "DBSIZE"), ":4\r\n");
}

#[test]
fn new_primary_keeps_its_backlog() {
    let mut cluster = TestCluster::new();
    let value = "v".repeat(100 << 10);
    for number in 0..20 {
        cluster.ask(1, &format!("SET key{number} {value}"));
    }
    cluster.settle();
    cluster.answer(1, "GET key0");
    assert_ne!(cluster.nodes[&2].digest(0), cluster.nodes[&1].digest(0), "n2 has a backlog");

    cluster.change(2, 2, &[2, 3], None);
    cluster.learn(2);
    cluster.learn(3);
    cluster.settle();
    assert_eq!(cluster.answer(2, "DBSIZE"), ":20\r\n");
}

/// The encoding must not change, because different releases exchange messages during a rolling upgrade.
#[test]
fn message_encoding_is_stable() {
    let hello = Hello {
        cluster: "c".to_owned(),
        from: (NodeId(1), Incarnation(300)),
        to: (NodeId(2), Incarnation(4)),
        map: Index(5),
        taken: 6,
    };
    let bytes = [9, 0, 0, 0, 1, b'c', 1, 0xac, 2, 2, 4, 5, 6];
    assert_eq!(hello.frame(), bytes);
    assert_eq!(Hello::decode(&bytes[4..]), Ok(hello));
    let key = || Bytes::from_static(b"k");
    let value = Bytes::from_static(b"v");
    let effects = [
        Effect::Put { key: key(), value: value.clone(), expires: Some(Millis(7)) },
        Effect::Append { key: key(), more: value },
        Effect::Expires { key: key(), at: None },
        Effect::Removed(key()),
        Effect::Expired(key()),
        Effect::Cleared,
    ];
    let effects = effects.map(Mutation::Key).to_vec();
    let all = [0, 1, b'k', 1, b'v', 1, 7, 1, 1, b'k', 1, b'v', 2, 1, b'k', 0, 3, 1, b'k', 4, 1, b'k', 5];
    let part = |what| Update { shard: 9, since: Index(8), what };
    let batch = |what| {
        Frame::Batch(Parcel { number: 4, previous: 3, map: Index(2), confirmed: 1, parts: vec![part(what)] })
    };
    let record = Action::Record { seq: 1, effects: effects.clone() };
    let takeover = Action::Takeover { base: 2, tail: vec![vec![Mutation::Key(Effect::Cleared)], vec![]] };
    let copy = Action::Copy { seq: 3, piece: 1, content: effects, last: true };
    let begin = [0, 4, 3, 2, 1, 1, 9, 8];
    for (message, bytes) in [
        (Frame::Ack { number: 1, map: Index(128) }, vec![1, 1, 0x80, 1]),
        (batch(record), [&begin[..], &[0, 1, 6], &all].concat()),
        (batch(takeover), [&begin[..], &[1, 2, 2, 1, 5, 0]].concat()),
        (batch(copy), [&begin[..], &[2, 3, 1, 6], &all, &[1]].concat()),
    ] {
        let framed = message.encode();
        assert_eq!(framed[..4], u32::try_from(bytes.len()).unwrap().to_le_bytes());
        assert_eq!(framed[4..], bytes, "{message:?}");
        assert_eq!(Frame::decode(&bytes), Ok(message));
        assert_eq!(Frame::decode(&bytes[..bytes.len() - 1]), Err(DecodeError::Truncated));
        assert_eq!(Frame::decode(&[&bytes[..], &[0]].concat()), Err(DecodeError::TrailingBytes));
    }
}
