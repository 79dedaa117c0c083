//! Three replicas of the event store in virtual time, with random partitions and power failures.
//!
//! The `sim` crate only runs its own workloads, so this module drives the same `replica` code with a smaller
//! network.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use events::access::{AccessError, AuthStore};
use events::{Reply, Store};
use raft::{Envelope, Index, Membership, Mono, NodeId, Now, Role, SessionId};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use replica::{Call, CallId, CallOutcome, Config, Effects, Event, Replica, Timer, Wait};
use wal::{Identity, MemoryDisk};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const TICK: Duration = Duration::from_millis(5);
/// The probability, per tick, of injecting or healing a fault.
const FAULT_PROBABILITY: f64 = 1.0 / 200.0;

struct Node {
    replica: Replica<AuthStore, MemoryDisk>,
    disk: MemoryDisk,
    timers: BTreeMap<Timer, Mono>,
    /// The applied index at which this replica's state was last compared with the other replicas.
    compared: Option<Index>,
}

pub(super) struct Cluster {
    pub(super) rng: ChaCha8Rng,
    pub(super) now: Now,
    nodes: BTreeMap<NodeId, Node>,
    /// The messages in transit, each with its time of arrival.
    messages: Vec<(Mono, Envelope)>,
    isolated: Option<NodeId>,
    outcomes: Vec<(CallId, CallOutcome<Result<Reply, AccessError>>)>,
    /// The hash of the state after each log entry, from the first replica that applied it.
    states: BTreeMap<Index, u64>,
    calls: u64,
    starts: u64,
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Cluster {
        let mut cluster = Cluster {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: Now::default(),
            nodes: BTreeMap::new(),
            messages: Vec::new(),
            isolated: None,
            outcomes: Vec::new(),
            states: BTreeMap::new(),
            calls: 0,
            starts: 0,
        };
        for id in NODES {
            cluster.start(id, MemoryDisk::new());
        }
        cluster
    }

    pub(super) fn random_node(&mut self) -> NodeId {
        NODES[self.rng.random_range(0..NODES.len())]
    }

    /// Returns this node's local copy of the event store, which may lag behind the leader's.
    pub(super) fn store(&self, id: NodeId) -> &Store {
        self.nodes[&id].replica.machine().store()
    }

    pub(super) fn highest_term(&self) -> u64 {
        self.nodes.values().map(|node| node.replica.status().term.0).max().unwrap_or(0)
    }

    pub(super) fn call(&mut self, id: NodeId, call: Call<()>) -> CallId {
        self.calls += 1;
        let call_id = CallId(self.calls);
        self.step(id, Event::Call(call_id, call));
        call_id
    }

    /// Advances the time, and returns the calls that have ended.
    pub(super) fn tick(&mut self) -> Vec<(CallId, CallOutcome<Result<Reply, AccessError>>)> {
        self.now.mono = self.now.mono.after(TICK);
        if self.rng.random_bool(FAULT_PROBABILITY) {
            self.change_faults();
        }
        let now = self.now.mono;
        for (_, message) in self.messages.extract_if(.., |(due, _)| *due <= now).collect::<Vec<_>>() {
            if self.isolated.is_none_or(|node| node != message.from && node != message.to) {
                self.step(message.to, Event::Peer(message));
            }
        }
        for id in NODES {
            let timers = self.node(id).timers.extract_if(.., |_, due| *due <= now);
            for (timer, _) in timers.collect::<Vec<_>>() {
                self.step(id, Event::Timer(timer));
            }
            while let Some((ticket, result)) = self.node(id).disk.run_one() {
                self.step(id, Event::Disk(ticket, result));
            }
        }
        std::mem::take(&mut self.outcomes)
    }

    fn change_faults(&mut self) {
        let node = self.random_node();
        match self.rng.random_range(0..5) {
            0 => self.isolated = Some(node),
            1 => {
                self.isolated =
                    NODES.into_iter().find(|id| self.nodes[id].replica.status().role == Role::Leader);
            }
            2 => {
                let disk = self.nodes.remove(&node).expect("every node is running").disk;
                disk.cut_power(|| false);
                self.start(node, disk);
            }
            _ => self.isolated = None,
        }
    }

    fn start(&mut self, id: NodeId, disk: MemoryDisk) {
        self.starts += 1;
        let identity =
            Identity { cluster: "test".into(), name: id.to_string(), node: id, members: Vec::new() };
        let mut config = Config::new(identity, Membership::from_voters(NODES), SessionId(self.starts << 32));
        // Keep the log short, so that a restarted or isolated node must restore the user accounts from a
        // snapshot.
        config.snapshots.entries = 20;
        config.tail = raft::Tail { usual: 2, max: 5 };
        // Use small segments. `MemoryDisk` has no sparse files, so zeroing full-size segments would dominate
        // the test's run time.
        config.log.segment_size = 64 << 10;
        let mut effects = Effects::default();
        let replica =
            Replica::open(config, AuthStore::from(Store::new()), disk.clone(), self.now, &mut effects);
        let replica = replica.expect("the disk is intact");
        self.nodes.insert(id, Node { replica, disk, timers: BTreeMap::new(), compared: None });
        self.execute(id, effects);
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("every node is running")
    }

    fn step(&mut self, id: NodeId, event: Event<()>) {
        let now = self.now;
        let mut effects = Effects::default();
        let replica = &mut self.node(id).replica;
        replica.step(now, event, &mut effects);
        replica.flush(now, &mut effects);
        self.execute(id, effects);
    }

    fn execute(&mut self, id: NodeId, effects: Effects<Result<Reply, AccessError>>) {
        assert!(effects.halt.is_none(), "{id} halted: {:?}", effects.halt);
        for message in effects.send {
            let delay = Duration::from_millis(self.rng.random_range(1..20));
            self.messages.push((self.now.mono.after(delay), message));
        }
        for (timer, wait) in effects.arm {
            let wait = match wait {
                Wait::Exactly(wait) => wait,
                Wait::Between(min, max) => self.rng.random_range(min..max),
            };
            let due = self.now.mono.after(wait);
            self.node(id).timers.insert(timer, due);
        }
        self.outcomes.extend(effects.reply);
        self.compare_state(id);
    }

    /// Checks that replicas that have applied the same entries have the same state, including their stored
    /// replies.
    fn compare_state(&mut self, id: NodeId) {
        let node = self.node(id);
        let applied = node.replica.status().applied;
        if node.compared.replace(applied) == Some(applied) {
            return;
        }
        let mut hasher = DefaultHasher::new();
        node.replica.machine().store().hash_state(&mut hasher);
        node.replica.sessions().hash(&mut hasher);
        let state = hasher.finish();
        assert_eq!(*self.states.entry(applied).or_insert(state), state, "{id} diverged at {applied:?}");
    }
}
