//! A small deterministic cluster that runs `raft-node`'s key-value store with authentication.
//!
//! The workloads in `sim` don't authenticate, so this module drives the production replicas itself. It uses
//! the simulator's disks, and advances time in fixed steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kv::auth::{AuthReply, AuthStore, Caller};
use kv::{Query, Store};
use raft::{Bugs, Envelope, Index, Membership, Mono, NodeId, Now, Role, SessionId, Term, Wall};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use replica::{Call, CallId, CallOutcome, Config, Effects, Event, Replica, Timer, Wait};
use sim::disk::SimDisk;
use wal::Identity;

pub(super) const NODES: usize = 3;
const STEP: Duration = Duration::from_millis(10);

pub(super) type AuthCall = Call<(Caller, Query)>;

struct Node {
    replica: Replica<AuthStore, SimDisk>,
    disk: SimDisk,
    timers: BTreeMap<Timer, Mono>,
    /// The events that the node will handle, and the time at which each of them arrives.
    inbox: Vec<(Mono, Event<(Caller, Query)>)>,
    is_paused: bool,
}

pub(super) struct Cluster {
    pub(super) random: ChaCha8Rng,
    now: Mono,
    bugs: Bugs,
    nodes: Vec<Node>,
    /// The links that lose all messages, as sender and receiver.
    cut_links: BTreeSet<(usize, usize)>,
    /// The reference state for each log index, taken from the first node that was observed at that index.
    states: BTreeMap<Index, AuthStore>,
    pub(super) terms_with_leader: BTreeSet<Term>,
    pub(super) has_fetched_snapshot: bool,
}

fn node_id(node: usize) -> NodeId {
    NodeId(u16::try_from(node + 1).unwrap())
}

impl Cluster {
    pub(super) fn new(seed: u64, bugs: Bugs) -> Cluster {
        let mut cluster = Cluster {
            random: ChaCha8Rng::seed_from_u64(seed),
            now: Mono(0),
            bugs,
            nodes: Vec::new(),
            cut_links: BTreeSet::new(),
            states: BTreeMap::new(),
            terms_with_leader: BTreeSet::new(),
            has_fetched_snapshot: false,
        };
        for node in 0..NODES {
            let disk = SimDisk::new(cluster.random.random());
            cluster.start(node, disk);
        }
        cluster
    }

    fn start(&mut self, node: usize, disk: SimDisk) {
        let id = node_id(node);
        let identity =
            Identity { cluster: "test".into(), name: id.to_string(), node: id, members: Vec::new() };
        let members = Membership::from_voters((0..NODES).map(node_id));
        let mut config = Config::new(identity, members, SessionId(self.random.random()));
        config.bugs = self.bugs;
        // Keep the log short, so that a partitioned node must catch up from a snapshot.
        config.snapshots.entries = 20;
        config.tail.usual = 5;
        config.tail.max = 10;

        let mut effects = Effects::default();
        let state = AuthStore::new(Store::new());
        let replica = Replica::open(config, state, disk.clone(), self.clock(), &mut effects).unwrap();
        let started = Node { replica, disk, timers: BTreeMap::new(), inbox: Vec::new(), is_paused: false };
        if node < self.nodes.len() {
            self.nodes[node] = started;
        } else {
            self.nodes.push(started);
        }
        self.execute(node, effects);
    }

    fn clock(&self) -> Now {
        Now { mono: self.now, wall: Wall(self.now.0) }
    }

    pub(super) fn call(&mut self, node: usize, id: CallId, call: AuthCall) {
        self.nodes[node].inbox.push((self.now, Event::Call(id, call)));
    }

    pub(super) fn heal(&mut self) {
        self.cut_links.clear();
        for node in &mut self.nodes {
            node.is_paused = false;
        }
    }

    /// Replaces the current fault with a random fault, which usually hits the leader.
    pub(super) fn inject_fault(&mut self) {
        self.heal();
        let leader = self.nodes.iter().position(|node| node.replica.status().role == Role::Leader);
        let victim = match leader {
            Some(leader) if self.random.random_bool(0.7) => leader,
            _ => self.random.random_range(0..NODES),
        };
        let outgoing = (0..NODES).map(|other| (victim, other));
        let incoming = (0..NODES).map(|other| (other, victim));
        match self.random.random_range(0..5) {
            0 => self.cut_links.extend(outgoing.chain(incoming)),
            1 => self.cut_links.extend(outgoing),
            2 => self.cut_links.extend(incoming),
            // Pause the node and drop messages to it, so that a paused leader still believes it is the leader
            // when it resumes.
            3 => {
                self.nodes[victim].is_paused = true;
                self.cut_links.extend(incoming);
            }
            _ => {
                let disk = self.nodes[victim].disk.clone();
                disk.kill();
                self.start(victim, disk);
            }
        }
    }

    /// Advances time by one step, and returns the responses to calls.
    ///
    /// # Panics
    /// Two nodes have different states after applying the same entries.
    pub(super) fn step(&mut self) -> Vec<(CallId, CallOutcome<AuthReply>)> {
        self.now = self.now.after(STEP);
        let mut responses = Vec::new();
        for node in 0..NODES {
            if !self.nodes[node].is_paused {
                let mut effects = self.run(node);
                responses.append(&mut effects.reply);
                self.execute(node, effects);
                self.observe(node);
            }
        }
        responses
    }

    fn run(&mut self, node: usize) -> Effects<AuthReply> {
        let now = self.clock();
        let Node { replica, disk, timers, inbox, .. } = &mut self.nodes[node];
        let mut effects = Effects::default();
        for (_, event) in inbox.extract_if(.., |(arrival, _)| *arrival <= now.mono) {
            replica.step(now, event, &mut effects);
        }
        replica.flush(now, &mut effects);
        while let Some((ticket, _)) = disk.begin_next(now.mono.0) {
            replica.step(now, Event::Disk(ticket, disk.finish(ticket)), &mut effects);
        }

        // Drop the old deadlines of the timers that the steps above restarted, so that they don't fire now.
        timers.retain(|timer, _| !effects.arm.contains_key(timer));
        for (timer, _) in timers.extract_if(.., |_, deadline| *deadline <= now.mono) {
            replica.step(now, Event::Timer(timer), &mut effects);
        }
        replica.flush(now, &mut effects);
        effects
    }

    fn execute(&mut self, node: usize, effects: Effects<AuthReply>) {
        assert_eq!(effects.halt, None);
        for (timer, wait) in effects.arm {
            let wait = match wait {
                Wait::Exactly(wait) => wait,
                Wait::Between(shortest, longest) => self.random.random_range(shortest..=longest),
            };
            self.nodes[node].timers.insert(timer, self.now.after(wait));
        }
        for envelope in effects.send {
            self.send(node, envelope);
        }
    }

    fn send(&mut self, sender: usize, envelope: Envelope) {
        let receiver = usize::from(envelope.to.0 - 1);
        if self.cut_links.contains(&(sender, receiver)) {
            return;
        }
        // Random delays also reorder messages.
        let arrival = self.now.after(STEP * self.random.random_range(0..3));
        self.nodes[receiver].inbox.push((arrival, Event::Peer(envelope)));
    }

    fn observe(&mut self, node: usize) {
        let replica = &self.nodes[node].replica;
        let status = replica.status();
        if status.role == Role::Leader {
            self.terms_with_leader.insert(status.term);
        }
        self.has_fetched_snapshot |= replica.fetches();
        let first = self.states.entry(status.applied).or_insert_with(|| replica.machine().clone());
        assert!(first == replica.machine(), "node {node} has diverged at index {}", status.applied);
    }

    /// True if all nodes have applied the same entries, so that their states were compared with each other.
    pub(super) fn has_converged(&self) -> bool {
        let applied = |node: &Node| node.replica.status().applied;
        self.nodes.iter().all(|node| applied(node) == applied(&self.nodes[0]))
    }
}
