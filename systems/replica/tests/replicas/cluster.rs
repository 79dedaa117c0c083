//! A test cluster of three replicas with in-memory disks. The test controls the network, the disks and the
//! clock. [`Cluster::settle`] runs all pending messages and disk operations, and other methods run one at a
//! time.
//!
//! Scenario tests fire specific timers with [`Cluster::elect`] and [`Cluster::expire`]. Random tests use
//! [`Cluster::run_timer`], which fires timers in deadline order.
//!
//! Raft's invariants are checked after each step. Tests that deliberately violate them disable the check.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft::{
    Envelope, Invariants, Membership, Mono, NodeId, Now, RequestId, Role, SessionId, Violation, Wall,
};
use replica::{Call, CallId, Config, Effects, Event, Halt, Replica, Rule, Timer, Wait};
use wal::{Identity, MemoryDisk};

use crate::journal::Journal;

pub(crate) const N1: NodeId = NodeId(1);
pub(crate) const N2: NodeId = NodeId(2);
pub(crate) const N3: NodeId = NodeId(3);
pub(crate) const NODES: [NodeId; 3] = [N1, N2, N3];

pub(crate) const ELECTION: Timer = Timer::Raft(raft::Timer::Election);
pub(crate) const HEARTBEAT: Timer = Timer::Raft(raft::Timer::Heartbeat);

pub(crate) type Outcome = replica::CallOutcome<Vec<Bytes>>;

/// Returns the strings `line N` for each `N` in `from..to`.
pub(crate) fn lines(from: usize, to: usize) -> Vec<String> {
    (from..to).map(|line| format!("line {line}")).collect()
}

pub(crate) fn identity(id: NodeId) -> Identity {
    Identity { cluster: "test".into(), name: id.to_string(), node: id, members: Vec::new() }
}

/// Returns a config that takes a snapshot every `snapshot_every` entries. Segments and pieces are small, so
/// that even short runs have several.
pub(crate) fn config(snapshot_every: u64) -> Config {
    let mut config = Config::new(identity(N1), Membership::from_voters(NODES), SessionId(1 << 32));
    config.log.segment_size = 600;
    config.snapshots =
        Rule { entries: snapshot_every, bytes: u64::MAX, small: u64::MAX, large: u64::MAX, piece: 40 };
    config.tail = raft::Tail { usual: 2, max: 5 };
    config
}

/// Opens a replica that is not part of a cluster.
pub(crate) fn open(config: Config, disk: MemoryDisk) -> (Replica<Journal, MemoryDisk>, Effects<Vec<Bytes>>) {
    let mut effects = Effects::default();
    let replica = Replica::open(config, Journal::default(), disk, Now::default(), &mut effects);
    (replica.unwrap(), effects)
}

pub(crate) struct Cluster {
    /// The config that a node gets when it next starts. `start` overrides the identity and session ID.
    pub(crate) config: Config,
    /// The number of journal lines per attachment file, or 0 to disable attachments.
    pub(crate) attachment_lines: usize,
    nodes: BTreeMap<NodeId, Node>,
    pub(crate) disks: BTreeMap<NodeId, MemoryDisk>,
    /// The nodes whose disks are stalled.
    pub(crate) stuck: BTreeSet<NodeId>,
    /// In-flight messages.
    pub(crate) mail: VecDeque<Envelope>,
    /// All messages that were ever sent, delivered or not.
    pub(crate) sent: Vec<Envelope>,
    /// The `(from, to)` links that drop all messages.
    pub(crate) cut: BTreeSet<(NodeId, NodeId)>,
    pub(crate) outcomes: BTreeMap<CallId, Outcome>,
    pub(crate) halts: Vec<(NodeId, Halt)>,
    pub(crate) invariants: Option<Invariants>,
    /// A timer that never fires automatically, to simulate a replica that forgets to arm it.
    pub(crate) unarmed: Option<Timer>,
    pub(crate) now: Now,
    calls: u64,
    starts: u64,
    random: Box<dyn FnMut() -> u64>,
}

struct Node {
    replica: Replica<Journal, MemoryDisk>,
    timers: BTreeMap<Timer, Mono>,
    /// The effects of the events since the last flush, or `None` if no batch of events is in progress.
    batch: Option<Effects<Vec<Bytes>>>,
}

impl Cluster {
    /// A cluster without snapshots.
    pub(crate) fn new() -> Cluster {
        Cluster::with_snapshots(u64::MAX)
    }

    /// Creates a cluster that takes a snapshot every `every` entries.
    pub(crate) fn with_snapshots(every: u64) -> Cluster {
        Cluster::with(config(every))
    }

    pub(crate) fn with(config: Config) -> Cluster {
        let mut cluster = Cluster {
            config,
            attachment_lines: 0,
            nodes: BTreeMap::new(),
            disks: NODES.map(|id| (id, MemoryDisk::new())).into(),
            stuck: BTreeSet::new(),
            mail: VecDeque::new(),
            sent: Vec::new(),
            cut: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            halts: Vec::new(),
            invariants: Some(Invariants::default()),
            unarmed: None,
            now: Now::default(),
            calls: 0,
            starts: 0,
            random: Box::new(numbers(1)),
        };
        for id in NODES {
            cluster.start(id);
        }
        cluster
    }

    /// Elects `id` and returns the cluster.
    pub(crate) fn led_by(mut self, id: NodeId) -> Cluster {
        self.elect(id);
        self
    }

    // --- nodes --------------------------------------------------------------------------------

    pub(crate) fn start(&mut self, id: NodeId) {
        self.starts += 1;
        let boot = SessionId(self.starts << 32);
        let config = Config { identity: identity(id), boot, ..self.config.clone() };
        let journal = Journal { attachment_lines: self.attachment_lines, ..Journal::default() };
        let mut effects = Effects::default();
        let opened = Replica::open(config, journal, self.disks[&id].clone(), self.now, &mut effects);
        let replica = opened.unwrap_or_else(|why| panic!("{id} does not start: {why}"));
        self.check_invariant(|invariants| invariants.restarted(replica.raft()));
        self.nodes.insert(id, Node { replica, timers: BTreeMap::new(), batch: None });
        self.execute(id, effects);
    }

    /// Simulates a power failure, which loses all unsynced data.
    pub(crate) fn crash(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.disks[&id].cut_power(|| false);
    }

    /// Cuts the power of all nodes, and starts them again.
    pub(crate) fn restart_all(&mut self) {
        self.mail.clear();
        for id in NODES {
            self.crash(id);
        }
        for id in NODES {
            self.start(id);
        }
    }

    pub(crate) fn replica(&self, id: NodeId) -> &Replica<Journal, MemoryDisk> {
        &self.nodes[&id].replica
    }

    pub(crate) fn journal(&self, id: NodeId) -> &[Bytes] {
        &self.replica(id).machine().lines
    }

    /// Returns the node's file names that contain `kind`.
    pub(crate) fn files(&self, id: NodeId, kind: &str) -> Vec<String> {
        self.disks[&id].image().into_keys().filter(|name| name.contains(kind)).collect()
    }

    /// Passes an event to a node, if it is running. Flushes the replica afterward, unless `begin_batch` has
    /// started a batch.
    pub(crate) fn step(&mut self, id: NodeId, event: Event<()>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let is_batching = node.batch.is_some();
        node.replica.step(self.now, event, node.batch.get_or_insert_default());
        self.observe(id);
        if !is_batching {
            self.end_batch(id);
        }
    }

    /// Asks a node to reclaim space, lets the cluster settle, and returns the result.
    pub(crate) fn reclaim(
        &mut self,
        id: NodeId,
        amount: replica::Reclaim,
    ) -> Option<Result<(), wal::DiskError>> {
        self.begin_batch(id);
        self.nodes.get_mut(&id).unwrap().replica.reclaim(amount);
        self.end_batch(id);
        self.settle();
        self.nodes.get_mut(&id).unwrap().replica.take_reclaimed()
    }

    /// Starts a batch of events for a node. The replica isn't flushed until `end_batch` is called.
    pub(crate) fn begin_batch(&mut self, id: NodeId) {
        self.nodes.get_mut(&id).unwrap().batch = Some(Effects::default());
    }

    /// Ends a batch of events by flushing the replica and executing its effects. Returns false if no batch
    /// was in progress.
    pub(crate) fn end_batch(&mut self, id: NodeId) -> bool {
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(mut effects) = node.batch.take() else { return false };
        node.replica.flush(self.now, &mut effects);
        self.observe(id);
        self.execute(id, effects);
        true
    }

    fn execute(&mut self, id: NodeId, effects: Effects<Vec<Bytes>>) {
        for envelope in effects.send {
            self.check_invariant(|invariants| invariants.sent(&envelope));
            self.sent.push(envelope.clone());
            self.mail.push_back(envelope);
        }
        for (timer, wait) in effects.arm {
            let wait = match wait {
                Wait::Exactly(wait) => wait,
                Wait::Between(min, max) => {
                    let thousandths = u32::try_from((self.random)() % 1000).unwrap();
                    min + max.checked_sub(min).unwrap() * thousandths / 1000
                }
            };
            let deadline = self.now.mono.after(wait);
            self.nodes.get_mut(&id).unwrap().timers.insert(timer, deadline);
        }
        for (call, outcome) in effects.reply {
            assert!(self.outcomes.insert(call, outcome).is_none(), "{call:?} is answered twice");
        }
        self.halts.extend(effects.halt.map(|halt| (id, halt)));
    }

    fn observe(&mut self, id: NodeId) {
        let raft = self.nodes[&id].replica.raft();
        assert_valid(self.invariants.as_mut().map_or(Ok(()), |invariants| invariants.observe(raft)));
    }

    fn check_invariant(&mut self, rule: impl FnOnce(&mut Invariants) -> Result<(), Violation>) {
        assert_valid(self.invariants.as_mut().map_or(Ok(()), rule));
    }

    // --- network, disks and time --------------------------------------------------------------

    /// Delivers the queued message at index `place`, or drops it if its link is cut. Returns false if there
    /// is no such message.
    pub(crate) fn deliver(&mut self, place: usize) -> bool {
        let Some(envelope) = self.mail.remove(place) else { return false };
        if !self.cut.contains(&(envelope.from, envelope.to)) {
            self.step(envelope.to, Event::Peer(envelope));
        }
        true
    }

    /// Executes the oldest queued operation on a node's disk. Returns false if the disk is idle or stalled.
    pub(crate) fn run_disk(&mut self, id: NodeId) -> bool {
        let changed = if self.stuck.contains(&id) { None } else { self.disks[&id].run_one() };
        let Some((ticket, result)) = changed else { return false };
        self.step(id, Event::Disk(ticket, result));
        true
    }

    /// Executes the queued operations on every disk that isn't stalled.
    pub(crate) fn run_disks(&mut self) {
        for id in NODES {
            while self.run_disk(id) {}
        }
    }

    /// Delivers messages and executes disk operations until none can run.
    pub(crate) fn settle(&mut self) {
        for _ in 0..100_000 {
            let was_delivered = self.deliver(0);
            if !NODES.map(|id| self.run_disk(id)).contains(&true) && !was_delivered {
                return;
            }
        }
        panic!("messages are exchanged without end");
    }

    /// Cuts all links of a node.
    pub(crate) fn isolate(&mut self, id: NodeId) {
        self.cut.extend(NODES.into_iter().flat_map(|other| [(id, other), (other, id)]));
    }

    pub(crate) fn advance(&mut self, by: Duration) {
        self.now.mono = self.now.mono.after(by);
        self.now.wall = Wall(self.now.mono.0);
    }

    pub(crate) fn expire(&mut self, id: NodeId, timer: Timer) {
        self.step(id, Event::Timer(timer));
    }

    /// Advances time to this node's next timer, and fires it.
    pub(crate) fn expire_next(&mut self, id: NodeId) {
        if let Some((at, timer)) = self.next_timer(id) {
            self.nodes.get_mut(&id).unwrap().timers.remove(&timer);
            self.now.mono = self.now.mono.max(at);
            self.now.wall = Wall(self.now.mono.0);
            self.expire(id, timer);
        }
    }

    /// Fires a timer if it is due.
    pub(crate) fn expire_if_due(&mut self, id: NodeId, timer: Timer) {
        let timers = &mut self.nodes.get_mut(&id).unwrap().timers;
        if timers.get(&timer).is_some_and(|due| *due <= self.now.mono) {
            timers.remove(&timer);
            self.expire(id, timer);
        }
    }

    fn next_timer(&self, id: NodeId) -> Option<(Mono, Timer)> {
        let timers = self.nodes[&id].timers.iter().filter(|(timer, _)| self.unarmed != Some(**timer));
        timers.map(|(timer, at)| (*at, *timer)).min()
    }

    /// Runs all pending messages and disk operations, and then fires the earliest timer. If no timer is due
    /// before `end`, advances the clock to `end` and returns false.
    pub(crate) fn run_timer(&mut self, end: Mono) -> bool {
        self.settle();
        let due = NODES.into_iter().filter_map(|id| Some((self.next_timer(id)?.0, id))).min();
        let next = due.filter(|(at, _)| *at < end);
        match next {
            Some((_, id)) => self.expire_next(id),
            None => self.now.mono = end,
        }
        next.is_some()
    }

    // --- leaders ------------------------------------------------------------------------------

    /// Makes `id` the leader by firing only that node's election timer.
    pub(crate) fn elect(&mut self, id: NodeId) {
        self.advance(Duration::from_millis(600));
        self.expire(id, ELECTION);
        self.settle();
        assert_eq!(self.replica(id).status().role, Role::Leader);
        self.heartbeat(id);
    }

    pub(crate) fn heartbeat(&mut self, leader: NodeId) {
        self.expire(leader, HEARTBEAT);
        self.settle();
    }

    /// Reconnects all nodes, and lets the followers catch up.
    pub(crate) fn catch_up(&mut self, leader: NodeId) {
        self.cut.clear();
        for _ in 0..40 {
            self.advance(Duration::from_millis(200));
            self.heartbeat(leader);
            for id in NODES {
                self.expire(id, Timer::Fetch);
            }
            self.settle();
        }
    }

    // --- calls --------------------------------------------------------------------------------

    pub(crate) fn call(&mut self, id: NodeId, call: Call<()>) -> CallId {
        self.calls += 1;
        let name = CallId(self.calls);
        self.step(id, Event::Call(name, call));
        name
    }

    pub(crate) fn read(&mut self, id: NodeId) -> CallId {
        self.call(id, Call::Read(()))
    }

    pub(crate) fn write(&mut self, id: NodeId, line: &str) -> CallId {
        self.call(id, Call::Write { request: None, command: Bytes::copy_from_slice(line.as_bytes()) })
    }

    /// Starts a write with a client-assigned request ID.
    pub(crate) fn write_as(&mut self, id: NodeId, request: RequestId, line: &str) -> CallId {
        let command = Bytes::copy_from_slice(line.as_bytes());
        self.call(id, Call::Write { request: Some(request), command })
    }

    /// Writes, and waits until the write is done. Returns the reply.
    pub(crate) fn commit(&mut self, id: NodeId, line: &str) -> Vec<Bytes> {
        let write = self.write(id, line);
        self.reply(write)
    }

    /// Writes with a client's request ID, waits until the write is done, and returns the reply.
    pub(crate) fn commit_as(&mut self, id: NodeId, request: RequestId, line: &str) -> Vec<Bytes> {
        let write = self.write_as(id, request, line);
        self.reply(write)
    }

    /// Waits until a call is done, and returns its reply.
    pub(crate) fn reply(&mut self, call: CallId) -> Vec<Bytes> {
        self.settle();
        match self.outcome(call) {
            Some(Outcome::Done(lines)) => lines.clone(),
            other => panic!("the call is not done: {other:?}"),
        }
    }

    /// Commits `line N` through node `id` for each `N` in `from..to`, one at a time.
    pub(crate) fn write_lines(&mut self, id: NodeId, from: usize, to: usize) {
        for line in lines(from, to) {
            self.commit(id, &line);
        }
    }

    /// Advances time by 100 ms, and makes the node check for timed-out calls.
    pub(crate) fn check_calls(&mut self, id: NodeId) {
        self.advance(Duration::from_millis(100));
        self.expire(id, Timer::Calls);
    }

    pub(crate) fn outcome(&self, call: CallId) -> Option<&Outcome> {
        self.outcomes.get(&call)
    }
}

fn assert_valid(verdict: Result<(), Violation>) {
    if let Err(violation) = verdict {
        panic!("violation of {}: {violation}", violation.property());
    }
}

/// An endless sequence of pseudo-random numbers, determined by the seed.
pub(crate) fn numbers(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    }
}
