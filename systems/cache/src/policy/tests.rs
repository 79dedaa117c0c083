//! Simulates whole clusters, to test what clients see when a node crashes, stops receiving, pauses or
//! restarts.

mod async_mode;
mod failover;
mod shutdown;
mod unsharded;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use raft::Bugs;

use super::*;
use crate::map::{Incarnation, Map, Shard};
use crate::replication::{CommandOutcome, Frame, MessageError, Progress, Wait};
use crate::slots::{SLOTS, slot};
use crate::{Command, Millis};

const SHARDS: usize = 6;
/// How many milliseconds the Raft log takes to decide a proposal.
const DECIDED: u64 = 3;

struct Process {
    node: Node,
    policy: Policy,
    /// The messages in flight from each node, as `(arrival time, sender's incarnation, message)`.
    arriving: BTreeMap<NodeId, VecDeque<(u64, Incarnation, Frame)>>,
    /// The pending command of each shard: the time at which it was executed, and the condition for sending
    /// its reply.
    asked: BTreeMap<usize, (u64, Wait)>,
    is_paused: bool,
}

/// A cluster that is simulated in steps, of one millisecond by default.
struct TestCluster {
    now: u64,
    step_millis: u64,
    /// The target size of each piece of a shard copy, in bytes.
    piece: usize,
    /// True if clients read instead of writing.
    only_reads: bool,
    map: Map,
    processes: BTreeMap<NodeId, Process>,
    /// The pending proposals, each with the time at which Raft commits it.
    log: VecDeque<(u64, Proposal)>,
    /// The node that can send but receives nothing.
    deaf: Option<NodeId>,
    /// Raft has no leader before this time, so no proposal is decided.
    leaderless: u64,
    starts: u64,
    founders: usize,
    /// One key of each shard.
    keys: Vec<Bytes>,
    /// The time of each shard's last reply. `longest` is the longest time that any shard went without a
    /// reply.
    answered: Vec<u64>,
    longest: u64,
}

impl TestCluster {
    /// Starts three nodes, and runs them for one second plus `phase` milliseconds.
    fn new(phase: u64) -> TestCluster {
        TestCluster::with_nodes(3, phase)
    }

    fn with_nodes(nodes: u16, phase: u64) -> TestCluster {
        TestCluster::from_map(Map::new(SHARDS), nodes, phase)
    }

    fn from_map(map: Map, nodes: u16, phase: u64) -> TestCluster {
        let shards = map.shards.len();
        let key = |shard| {
            let all = (0..).map(|number| Bytes::from(format!("key{number}")));
            let is_there = |key: &Bytes| usize::from(slot(key)) * SHARDS / usize::from(SLOTS) == shard;
            all.into_iter().find(is_there).unwrap()
        };
        let mut cluster = TestCluster {
            now: 0,
            step_millis: 1,
            piece: 1 << 20,
            only_reads: false,
            map,
            processes: BTreeMap::new(),
            log: VecDeque::new(),
            deaf: None,
            leaderless: 0,
            starts: 0,
            founders: nodes.into(),
            keys: (0..SHARDS).map(key).collect(),
            answered: vec![0; shards],
            longest: 0,
        };
        for node in 1..=nodes {
            cluster.start(NodeId(node));
        }
        cluster.run(1_000 + phase);
        cluster.longest = 0;
        cluster
    }

    fn start(&mut self, id: NodeId) {
        self.starts += 1;
        let node = Node::new(id, Incarnation(self.starts), SHARDS, Bugs::none()).with_pieces_of(self.piece);
        let policy = Policy::new(format!("127.0.0.1:{}", id.0), self.founders);
        let new =
            Process { node, policy, arriving: BTreeMap::new(), asked: BTreeMap::new(), is_paused: false };
        self.processes.insert(id, new);
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / self.step_millis {
            self.step();
        }
    }

    fn step(&mut self) {
        self.now += self.step_millis;
        while self.now >= self.leaderless && self.log.front().is_some_and(|(at, _)| *at <= self.now) {
            let (_, proposal) = self.log.pop_front().unwrap();
            self.map.apply(Index(self.map.version.0 + 1), &proposal, Bugs::none());
        }
        let nodes: Vec<NodeId> = self.processes.keys().copied().collect();
        for node in nodes {
            self.pass(node);
        }
        for (shard, at) in self.answered.iter().enumerate() {
            assert!(self.now - at < 60_000, "shard {shard} is not served any more");
            self.longest = self.longest.max(self.now - at);
        }
    }

    /// Runs one iteration of a process's event loop.
    fn pass(&mut self, id: NodeId) {
        let (now, time) = (self.now, Duration::from_millis(self.now));
        let is_deaf = self.deaf == Some(id);
        let process = self.processes.get_mut(&id).unwrap();
        if process.is_paused {
            return;
        }
        if !is_deaf && process.node.map().version < self.map.version {
            process.node.learn(&Arc::new(self.map.clone())).unwrap();
        }
        for (from, messages) in &mut process.arriving {
            while !is_deaf
                && messages
                    .front()
                    .is_some_and(|(at, _, message)| *at <= now && !process.node.must_hold(message))
            {
                let (_, incarnation, message) = messages.pop_front().unwrap();
                match process.node.receive_frame(*from, incarnation, message) {
                    Ok(()) => {}
                    Err(MessageError::Missing(why)) => panic!("nothing was lost: {why}"),
                    Err(MessageError::Fault(why)) => panic!("{why}"),
                }
            }
        }
        process.ask(now, &self.keys, self.only_reads, &mut self.answered);
        // Stagger the nodes' ticks.
        let phase = now + 7 * u64::from(id.0);
        let mut proposals = Vec::new();
        if phase % 25 < self.step_millis || process.node.is_changing() {
            proposals = process.policy.tick(&mut process.node, time);
        }
        let mut out = Vec::new();
        process.node.flush_frames(Duration::ZERO, phase % 50 < self.step_millis, &mut out);
        let from = process.node.incarnation();
        let map = Arc::clone(process.node.map());
        self.log.extend(proposals.into_iter().map(|proposal| (now + DECIDED, proposal)));
        for (to, message) in out {
            // Drop messages that are addressed to a previous incarnation of the receiver, as a real server
            // does.
            if let Some(process) = self.processes.get_mut(&to)
                && map.incarnation(to) == Some(process.node.incarnation())
            {
                // Give each receiver a different latency: 1 ms for n1, 2 ms for n2, and so on.
                let delay = u64::from(to.0);
                process.arriving.entry(id).or_default().push_back((now + delay, from, message));
            }
        }
    }

    fn leader(&self, shard: usize) -> u16 {
        self.map.shards[shard].primary.unwrap().0
    }

    fn smallest(&self) -> usize {
        self.map.shards.iter().map(|shard| shard.members.len()).min().unwrap()
    }

    /// Adds keys of at least `length` bytes to shard 0. From now on, each piece of a copy has only one key.
    fn fill_shard(&mut self, keys: usize, length: usize) {
        self.piece = 1;
        for process in self.processes.values_mut() {
            process.node = process.node.clone().with_pieces_of(1);
        }
        let primary = self.processes.get_mut(&NodeId(self.leader(0))).unwrap();
        for number in 0..keys {
            let key =
                [b"{", &self.keys[0][..], format!("}}{number}{}", "k".repeat(length)).as_bytes()].concat();
            primary.node.execute(Command::IncrBy(key.into(), 1), Millis(0), &mut Vec::new());
        }
        self.run(100);
    }

    /// Replaces a node's process with a new one.
    fn restart(&mut self, id: NodeId) {
        for process in self.processes.values_mut() {
            process.arriving.remove(&id);
        }
        self.start(id);
    }
}

impl Process {
    /// Sends commands to each shard that this process leads, one at a time.
    fn ask(&mut self, now: u64, keys: &[Bytes], only_reads: bool, answered: &mut [u64]) {
        for (shard, answered) in answered.iter_mut().enumerate() {
            if let Some((_, wait)) = self.asked.get(&shard) {
                match self.node.progress(wait) {
                    Progress::Waiting => continue,
                    Progress::Free => *answered = now,
                    Progress::Void => {}
                }
                self.asked.remove(&shard);
            }
            if !self.node.leads(shard) {
                continue;
            }
            let key = keys[shard].clone();
            let command = if only_reads { Command::Get(key) } else { Command::IncrBy(key, 1) };
            let mut reply = Vec::new();
            if let CommandOutcome::Replied(Some(wait)) = self.node.execute(command, Millis(now), &mut reply) {
                self.asked.insert(shard, (now, wait));
            }
        }
    }
}

#[test]
fn failed_node_is_replaced_and_returns() {
    let mut cluster = TestCluster::new(0);
    assert_eq!((cluster.leader(0), cluster.leader(1), cluster.leader(2)), (1, 2, 3));
    cluster.processes.remove(&NodeId(1));
    cluster.run(1_000);
    assert!((400..600).contains(&cluster.longest), "after {} ms", cluster.longest);
    assert_eq!((cluster.leader(0), cluster.smallest()), (2, 2), "n2 takes over");
    cluster.restart(NodeId(1));
    cluster.run(200);
    assert_eq!(
        (cluster.leader(0), cluster.smallest()),
        (2, 3),
        "the restarted node gets its copies immediately"
    );
    cluster.run(5_500);
    assert_eq!((cluster.leader(0), cluster.map.losses), (1, 0), "the restarted node leads its shards again");
}

#[test]
fn large_copy_survives_a_short_stall_of_its_receiver() {
    let mut cluster = TestCluster::new(0);
    let primary = NodeId(1);
    let receiver = NodeId(3);
    cluster.fill_shard(1_000, 1_000);
    cluster.restart(receiver);
    cluster.run(100);
    let is_copying = |cluster: &TestCluster| cluster.processes[&primary].node.is_mid_copy(0);
    assert!(is_copying(&cluster));

    cluster.processes.get_mut(&receiver).unwrap().is_paused = true;
    cluster.run(1_000);
    assert!(is_copying(&cluster), "a short stall cancelled the copy");
    cluster.run(1_500);
    assert!(!is_copying(&cluster), "a long stall didn't cancel the copy");

    cluster.processes.get_mut(&receiver).unwrap().is_paused = false;
    cluster.run(12_000);
    assert_eq!(cluster.smallest(), 3);
}

#[test]
fn copy_waits_longer_for_a_piece_that_cannot_be_split() {
    let mut cluster = TestCluster::new(0);
    cluster.fill_shard(1, 4 << 20);
    cluster.restart(NodeId(3));
    let is_copying = |cluster: &TestCluster| cluster.processes[&NodeId(1)].node.is_mid_copy(0);
    while !is_copying(&cluster) {
        cluster.step();
    }
    cluster.processes.get_mut(&NodeId(3)).unwrap().is_paused = true;
    cluster.run(8_000);
    assert!(is_copying(&cluster));
    cluster.run(4_000);
    assert!(!is_copying(&cluster));
}

/// To a node that can send but not receive, all peers seem to go silent. It must not remove the peer that
/// happens to go silent first. That would leave just the faulty node and one other member, and neither could
/// continue alone.
///
/// The fault starts at an offset of 0 to 49 ms. CI tests every seventh offset, and nightly CI tests all 50.
#[test]
fn node_that_receives_nothing_is_replaced() {
    let step = if std::env::var_os("HARNESS_NIGHT").is_some() { 1 } else { 7 };
    for phase in (0..50).step_by(step) {
        for node in 1..=3 {
            for leaderless in [0, 700] {
                let mut cluster = TestCluster::new(phase);
                (cluster.deaf, cluster.leaderless) = (Some(NodeId(node)), cluster.now + leaderless);
                cluster.run(3_000);
                let why = format!("phase {phase}, n{node}, {leaderless} ms without a leader");
                assert!(cluster.longest < 1_500, "a shard was not served for {} ms: {why}", cluster.longest);
                assert!((0..SHARDS).all(|shard| cluster.leader(shard) != node), "{why}");
            }
        }
    }
}

/// While a node is down, other nodes hold its shards. After a restart, the node gets all of its shards back.
#[test]
fn shards_return_to_their_home_nodes() {
    let mut cluster = TestCluster::with_nodes(5, 0);
    cluster.processes.remove(&NodeId(1));
    cluster.run(5_000);
    assert_eq!(cluster.smallest(), 3, "another node has taken its place");
    cluster.restart(NodeId(1));
    cluster.run(10_000);
    for (shard, known) in cluster.map.shards.iter().enumerate() {
        let homes: Vec<NodeId> = cluster.map.homes(shard).collect();
        assert!(known.primary == Some(homes[0]) && known.members == homes.into_iter().collect(), "{known:?}");
    }
    assert_eq!(cluster.map.losses, 0);
}

/// n1 must get its shards back even though n2 is down. Otherwise, n3 would lead every shard until n2
/// returned.
#[test]
fn returned_node_leads_again_while_another_is_down() {
    let mut cluster = TestCluster::new(0);
    cluster.processes.remove(&NodeId(1));
    cluster.run(1_000);
    cluster.restart(NodeId(1));
    cluster.run(1_000);
    cluster.processes.remove(&NodeId(2));
    cluster.run(8_000);
    assert_eq!((cluster.leader(0), cluster.leader(2), cluster.map.losses), (1, 3, 0));
}

/// A shard can't shrink to a single member, so the returning node has to replace the node that is still down.
#[test]
fn shards_are_served_when_one_of_two_failed_nodes_returns() {
    let mut cluster = TestCluster::new(0);
    cluster.processes.remove(&NodeId(2));
    cluster.processes.remove(&NodeId(3));
    cluster.run(2_000);
    cluster.restart(NodeId(2));
    cluster.run(3_000);
    for shard in [0, 3] {
        assert_eq!(cluster.map.shards[shard].members, [NodeId(1), NodeId(2)].into());
        assert!(cluster.now - cluster.answered[shard] < 50, "shard {shard} is served");
    }
    cluster.restart(NodeId(3));
    cluster.run(3_000);
    assert_eq!((cluster.smallest(), cluster.map.losses), (3, 0));
    assert!(cluster.answered.iter().all(|at| cluster.now - at < 50));
}

#[test]
fn paused_node_removes_no_peer() {
    let mut cluster = TestCluster::new(0);
    cluster.processes.get_mut(&NodeId(2)).unwrap().is_paused = true;
    cluster.run(300);
    cluster.processes.get_mut(&NodeId(2)).unwrap().is_paused = false;
    let before = cluster.map.version;
    cluster.run(1_000);
    assert_eq!(cluster.map.version, before);
}

/// Each node begins to shut down as soon as the previous node has restarted. No client may wait long, and no
/// data may be lost.
#[test]
fn rolling_restart_loses_no_data() {
    let mut cluster = TestCluster::new(0);
    for _ in 0..3 {
        for node in (1..=3).map(NodeId) {
            cluster.processes.get_mut(&node).unwrap().policy.leave(Duration::from_millis(cluster.now));
            let asked = cluster.now;
            while !{
                let process = &cluster.processes[&node];
                process.policy.may_end(&process.node, Duration::from_millis(cluster.now))
            } {
                cluster.step();
            }
            assert!(cluster.now - asked < 1_000, "{} ms", cluster.now - asked);
            cluster.restart(node);
        }
    }
    cluster.run(6_000);
    assert_eq!((cluster.map.losses, cluster.smallest()), (0, 3));
    assert!(cluster.longest < 100, "{} ms", cluster.longest);
    assert!((0..SHARDS).all(|shard| usize::from(cluster.leader(shard)) == shard % 3 + 1));
}

/// True if the placement is up to date, and every shard is on its home nodes with the first home node as its
/// primary.
fn is_settled(cluster: &TestCluster) -> bool {
    let placement = &cluster.map.placement;
    let is_home = |(shard, known): (usize, &Shard)| {
        let homes: Vec<NodeId> = cluster.map.homes(shard).collect();
        known.primary == Some(homes[0]) && known.members == homes.into_iter().collect()
    };
    placement.of == placement.changed && cluster.map.shards.iter().enumerate().all(is_home)
}

#[test]
fn nodes_join_and_leave_while_clients_write() {
    let mut cluster = TestCluster::new(0);
    cluster.start(NodeId(4));
    cluster.run(12_000);
    assert!(is_settled(&cluster), "{:?}", cluster.map);
    assert!(cluster.map.shards.iter().any(|shard| shard.members.contains(&NodeId(4))));
    for node in [1, 2] {
        let node = NodeId(node);
        cluster.log.push_back((cluster.now, Proposal::Leave { node }));
        cluster.run(20_000);
        assert!(is_settled(&cluster), "{:?}", cluster.map);
        assert!(cluster.map.forgotten.contains(&node) && !cluster.map.nodes.contains_key(&node));
    }
    assert_eq!((cluster.map.copies, cluster.map.losses, cluster.map.forced), (2, 0, 0));
    assert!(cluster.longest < 100, "{} ms", cluster.longest);
}

#[test]
fn last_member_takes_over_by_force() {
    let mut cluster = TestCluster::with_nodes(4, 0);
    // Shard 0 has the members 1, 2 and 3, so only n3 survives. The simulated Raft log keeps committing.
    cluster.processes.remove(&NodeId(2));
    cluster.run(300);
    cluster.processes.remove(&NodeId(1));
    cluster.run(20_000);
    assert!(cluster.map.forced == 0, "the others may return");
    cluster.run(15_000);
    assert!(cluster.map.forced > 0);
    cluster.run(2_000);
    assert_eq!((cluster.smallest(), cluster.map.losses), (2, 0), "the last two nodes have copies");
    assert!(cluster.answered.iter().all(|at| cluster.now - at < 50));
}

/// Two pending changes to a shard alternate. Each needs its own retry delay, or they would flood a slow Raft
/// log.
#[test]
fn alternating_proposals_wait_before_a_retry() {
    let mut policy = Policy::new(String::new(), 3);
    let change = |primary: u16| Change {
        shard: 0,
        epoch: Index(1),
        primary: NodeId(primary),
        members: [NodeId(1), NodeId(2)].into(),
        added: None,
    };
    let mut made = 0;
    for millis in 0..100 {
        for primary in [1, 2] {
            made += u32::from(policy.is_due(&change(primary), false, Duration::from_millis(millis)));
        }
    }
    assert_eq!(made, 2);
}
