//! An in-memory cluster of Raft cores, with simulated disks and a simulated network. The caller drives every
//! step, and the invariants are checked after each step.
//!
//! Writes are atomic and ordered, and a completed write is never lost. Other disk faults are handled by the
//! write-ahead log, so the core doesn't see them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::{
    Change, Checkpoint, ClientResponse, Config, Diverged, Entry, EntryId, Envelope, HardState, Input,
    Invariants, Log, Membership, Mono, NodeId, Now, Offer, Output, Persist, PersistId, Proposal, Raft,
    Request, RequestId, Restored, Role, SessionId, Suffix, Timer, Violation, Wall, Wanted,
};

/// A node: its core while it runs, and its disk.
#[derive(Default)]
pub struct Node {
    /// The Raft core, or `None` if the node is down.
    pub raft: Option<Raft>,
    /// Term and vote on disk.
    pub hard: HardState,
    /// The checkpoint at which the log on disk starts.
    pub base: Checkpoint,
    /// The log on disk.
    pub log: Vec<Entry>,
    /// The snapshots on disk, each with the entries applied by then.
    pub snapshots: BTreeMap<EntryId, (Checkpoint, Vec<Entry>)>,
    /// The snapshot that the leader has offered to this node, until the node fetches it.
    pub wanted: Option<Offer>,
    /// The amount by which this node's monotonic clock is ahead of the cluster's time.
    ahead: Duration,
    /// Pending writes.
    writing: VecDeque<Persist>,
    /// Outgoing messages, each with the write that must complete before it is sent.
    held: VecDeque<(PersistId, Envelope)>,
    last_write: PersistId,
    /// The applied entries, including entries covered by an installed snapshot.
    pub applied: Vec<Entry>,
}

impl Node {
    /// Creates a stopped node with an empty disk and this initial membership.
    fn blank(membership: Membership) -> Node {
        Node { base: Checkpoint::genesis(membership), ..Node::default() }
    }

    /// Recovers the latest snapshot and the log after it, as a real node does on startup. A log that doesn't
    /// contain the snapshot's last entry is stale, and is discarded.
    fn restored(&mut self) -> (Restored, Vec<Entry>) {
        let (base, applied) = match self.snapshots.last_key_value() {
            Some((_, (checkpoint, applied))) => (checkpoint.clone(), applied.clone()),
            None => (self.base.clone(), Vec::new()),
        };
        let whole = Suffix::new(self.base.id, self.log.clone()).expect("entries on disk are consecutive");
        let mut log = Log::new(self.base.clone(), whole).expect("the log on disk continues its checkpoint");
        if log.has(base.id) {
            log.compact(base.index());
        } else {
            log.reset(base.clone());
            self.log.clear();
            self.base = base;
        }
        (Restored { hard: self.hard, log }, applied)
    }
}

/// A cluster with its network.
pub struct Cluster {
    /// All nodes, including nodes that are down.
    pub nodes: BTreeMap<NodeId, Node>,
    /// The messages in flight, the oldest first.
    pub mail: VecDeque<Envelope>,
    /// The last delivered message of each link.
    heard: BTreeMap<(NodeId, NodeId), Envelope>,
    /// Directed links that are cut.
    pub cut: BTreeSet<(NodeId, NodeId)>,
    /// Whether messages on a cut link wait until it is restored, instead of being lost.
    pub holds: bool,
    /// The simulated time. [`Cluster::hurry`] can move one node's clock ahead of it.
    pub now: Now,
    /// Responses to clients that the caller hasn't collected yet.
    pub answers: Vec<(NodeId, ClientResponse)>,
    /// Descriptions of sent messages that the caller hasn't collected yet, or `None` if recording is off.
    pub sent: Option<Vec<String>>,
    /// Whether writes stay pending until `complete` is called.
    pub slow_disks: bool,
    /// Whether to continue after a violated property, instead of panicking.
    pub tolerant: bool,
    /// The first violated property. Nothing is checked after it.
    pub violation: Option<Violation>,
    /// The first node that halted, and the inconsistency that it detected.
    pub halted: Option<(NodeId, Diverged)>,
    invariants: Invariants,
    adjust: Box<dyn Fn(&mut Config)>,
    next_request: u64,
}

impl Cluster {
    /// Starts `count` nodes with empty disks. `adjust` can modify each node's configuration.
    pub fn new(count: u16, adjust: impl Fn(&mut Config) + 'static) -> Cluster {
        let ids = (1..=count).map(NodeId);
        let mut cluster = Cluster {
            nodes: ids.clone().map(|id| (id, Node::blank(Membership::from_voters(ids.clone())))).collect(),
            mail: VecDeque::new(),
            heard: BTreeMap::new(),
            cut: BTreeSet::new(),
            holds: false,
            now: Now { mono: Mono(1), wall: Wall(1) },
            answers: Vec::new(),
            sent: None,
            slow_disks: false,
            tolerant: false,
            violation: None,
            halted: None,
            invariants: Invariants::default(),
            adjust: Box::new(adjust),
            next_request: 0,
        };
        for id in ids {
            cluster.start(id);
        }
        cluster
    }

    /// Starts a node from its disk.
    pub fn start(&mut self, id: NodeId) {
        let mut config = Config::new(id);
        (self.adjust)(&mut config);
        let now = self.clock(id);
        let node = known(&mut self.nodes, id);
        let (restored, applied) = node.restored();
        node.applied = applied;
        let mut out = Output::default();
        let raft = node.raft.insert(Raft::restart(config, restored, now, &mut out));
        let verdict = self.invariants.restarted(raft);
        self.check(verdict);
        self.perform(id, out);
    }

    /// Crashes a node, which loses all state that isn't on disk.
    pub fn crash(&mut self, id: NodeId) {
        let node = known(&mut self.nodes, id);
        node.raft = None;
        node.writing.clear();
        node.held.clear();
        node.wanted = None;
        node.last_write = PersistId(0);
        node.applied.clear();
    }

    /// Starts a node from its disk. A new node gets an empty disk and an empty membership.
    pub fn join(&mut self, id: NodeId) {
        self.nodes.entry(id).or_insert_with(|| Node::blank(Membership::default()));
        self.start(id);
    }

    /// Takes a snapshot of a node's applied state. The snapshot is durable immediately.
    pub fn snapshot(&mut self, id: NodeId) {
        let node = known(&mut self.nodes, id);
        let Some(raft) = &node.raft else { return };
        let Some(checkpoint) = raft.log().checkpoint(raft.applied()) else { return };
        let index = checkpoint.index();
        if node.applied.len() as u64 == index.0 {
            node.snapshots.insert(checkpoint.id, (checkpoint, node.applied.clone()));
        }
        self.step(id, Input::Snapshotted(index));
        self.drop_prefix(id);
    }

    /// Removes from the disk the entries that the core has discarded.
    fn drop_prefix(&mut self, id: NodeId) {
        let node = known(&mut self.nodes, id);
        let Some(raft) = &node.raft else { return };
        let base = raft.log().base();
        let on_disk = node.log.iter().any(|entry| entry.id == base.id);
        if node.writing.is_empty() && on_disk {
            node.log.retain(|entry| entry.id.index > base.index());
            node.base = base.clone();
        }
    }

    /// Fetches the snapshot that a node was offered. Drops the offer if its sender is down, is unreachable or
    /// doesn't have the snapshot.
    pub fn fetch(&mut self, id: NodeId) {
        let Some(offer) = known(&mut self.nodes, id).wanted.take() else { return };
        let from = &self.nodes[&offer.from];
        let there = from.raft.is_some() && !self.cut.contains(&(offer.from, id));
        let index = offer.checkpoint.index();
        let found = from.snapshots.values().find(|(checkpoint, _)| checkpoint.index() == index);
        let Some((_, executed)) = found.filter(|_| there) else { return };
        let copy = (offer.checkpoint.clone(), executed.clone());
        known(&mut self.nodes, id).snapshots.insert(offer.checkpoint.id, copy);
        self.step(id, Input::Fetched(offer.checkpoint));
    }

    /// Asks a node to change the membership.
    pub fn change(&mut self, id: NodeId, changes: Vec<Change>) -> RequestId {
        self.request_entry(id, Wanted::Change(changes))
    }

    /// Asks a node to transfer leadership.
    pub fn transfer(&mut self, id: NodeId, to: Option<NodeId>) -> RequestId {
        let request = self.request();
        self.step(id, Input::Transfer { id: request, to });
        request
    }

    /// Advances the clock of one node.
    pub(crate) fn hurry(&mut self, id: NodeId, by: Duration) {
        known(&mut self.nodes, id).ahead += by;
    }

    /// The time on a node's clock.
    fn clock(&self, id: NodeId) -> Now {
        let ahead = self.nodes[&id].ahead;
        Now { mono: self.now.mono.after(ahead), ..self.now }
    }

    /// Advances all clocks.
    pub fn advance(&mut self, by: Duration) {
        self.now.mono = self.now.mono.after(by);
        self.now.wall =
            Wall(self.now.wall.0.saturating_add(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)));
    }

    /// Passes an input to a node, unless the node is down.
    pub fn step(&mut self, id: NodeId, input: Input) {
        let now = self.clock(id);
        let Some(raft) = &mut known(&mut self.nodes, id).raft else { return };
        let mut out = Output::default();
        if let Input::Read(reads) = &input {
            for read in reads {
                self.invariants.asked(*read);
            }
        }
        raft.step(now, input, &mut out);
        let verdict = self.invariants.observe(raft);
        self.check(verdict);
        self.perform(id, out);
    }

    fn check(&mut self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            assert!(self.tolerant, "violation of {}: {violation}", violation.property());
            self.violation.get_or_insert(violation);
        }
    }

    /// Checks a message against the invariants, and queues it for delivery.
    fn send(&mut self, envelope: Envelope) {
        let verdict = self.invariants.sent(&envelope);
        self.check(verdict);
        if let Some(sent) = &mut self.sent {
            sent.push(envelope.to_string());
        }
        self.mail.push_back(envelope);
    }

    /// Fires a timer of a node.
    pub fn timeout(&mut self, id: NodeId, timer: Timer) {
        self.step(id, Input::Timeout(timer));
    }

    /// Proposes a command on a node.
    pub fn propose(&mut self, id: NodeId, command: &str) -> RequestId {
        self.request_entry(id, Wanted::Command(command.to_owned().into_bytes().into()))
    }

    fn request_entry(&mut self, id: NodeId, wanted: Wanted) -> RequestId {
        let request = self.request();
        let proposal = Proposal { request: Request { id: request, floor: 0 }, wanted };
        self.step(id, Input::Propose(vec![proposal]));
        request
    }

    /// Asks a node to read.
    pub fn read(&mut self, id: NodeId) -> RequestId {
        let request = self.request();
        self.step(id, Input::Read(vec![request]));
        request
    }

    fn request(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId { session: SessionId(1), seq: self.next_request }
    }

    /// Delivers one message, unless its link is cut or its receiver does not exist.
    pub fn deliver(&mut self, envelope: Envelope) {
        if !self.nodes.contains_key(&envelope.to) {
            return;
        }
        if !self.cut.contains(&(envelope.from, envelope.to)) {
            self.heard.insert((envelope.from, envelope.to), envelope.clone());
            self.step(envelope.to, Input::Receive(envelope));
        } else if self.holds {
            self.mail.push_back(envelope);
        }
    }

    /// Delivers messages until none is in flight.
    pub fn settle(&mut self) {
        assert!(self.try_settle(), "the nodes never stop sending messages");
    }

    /// Delivers messages until none is in flight. False if that does not happen within 10,000 messages.
    pub(super) fn try_settle(&mut self) -> bool {
        for _ in 0..10_000 {
            let Some(envelope) = self.mail.pop_front() else { return true };
            self.deliver(envelope);
        }
        false
    }

    /// Cuts all links of a node.
    pub fn isolate(&mut self, id: NodeId) {
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(|other| *other != id).collect();
        for other in others {
            self.cut.insert((id, other));
            self.cut.insert((other, id));
        }
    }

    /// The last delivered message of a link.
    pub(crate) fn last_heard(&self, from: NodeId, to: NodeId) -> Option<&Envelope> {
        self.heard.get(&(from, to))
    }

    /// Completes the oldest write of a node.
    pub fn complete(&mut self, id: NodeId) {
        self.complete_together(id, 1);
    }

    /// Completes a node's `count` oldest writes, as a single sync would. The core is only notified of the
    /// last write.
    pub(crate) fn complete_together(&mut self, id: NodeId, count: usize) {
        let Some(last) = self.reach_disk(id, count) else { return };
        let node = known(&mut self.nodes, id);
        let ready = node.held.iter().take_while(|(needs, _)| *needs <= last).count();
        let ready: Vec<_> = node.held.drain(..ready).collect();
        for (_, envelope) in ready {
            self.send(envelope);
        }
        self.step(id, Input::Persisted(last));
    }

    /// Counts a node's pending writes, up to and including `upto`.
    pub(super) fn writes_upto(&self, id: NodeId, upto: PersistId) -> usize {
        self.nodes[&id].writing.iter().take_while(|write| write.id <= upto).count()
    }

    /// Returns the hard state and the last log entry that a node's disk would have after `count` more writes.
    pub(super) fn disk_after(&self, id: NodeId, count: usize) -> (HardState, EntryId) {
        let node = &self.nodes[&id];
        let hard = node.writing.iter().take(count).filter_map(|write| write.hard).next_back();
        let log = node.writing.iter().take(count).filter_map(|write| write.suffix.as_ref()).next_back();
        let end = node.log.last().map_or(node.base.id, |entry| entry.id);
        (hard.unwrap_or(node.hard), log.map_or(end, Suffix::last))
    }

    /// Makes a node's `count` oldest writes durable without notifying the core. Returns the ID of the last
    /// write.
    pub(crate) fn reach_disk(&mut self, id: NodeId, count: usize) -> Option<PersistId> {
        let node = known(&mut self.nodes, id);
        let count = count.min(node.writing.len());
        let writes: Vec<Persist> = node.writing.drain(..count).collect();
        let last = writes.last()?.id;
        for write in writes {
            if let Some(base) = write.base {
                node.log.clear();
                node.base = base;
            }
            node.hard = write.hard.unwrap_or(node.hard);
            if let Some(suffix) = write.suffix {
                let behind = suffix.after().index.0 - node.base.index().0;
                let keep = usize::try_from(behind).expect("the length of a log in memory fits usize");
                assert!(keep <= node.log.len(), "a write continues what is on disk");
                node.log.truncate(keep);
                node.log.extend(suffix.into_entries());
            }
        }
        Some(last)
    }

    fn perform(&mut self, id: NodeId, out: Output) {
        if let Some(why) = &out.halt {
            assert!(self.tolerant, "{id} was fenced: {why}");
            self.sent.get_or_insert_default().push(format!("{id} halts: {why}"));
            self.halted.get_or_insert((id, why.clone()));
            self.crash(id);
            return;
        }
        for envelope in out.send_now {
            self.send(envelope);
        }
        let node = known(&mut self.nodes, id);
        for write in out.persist {
            assert!(write.id > node.last_write, "writes are numbered in order");
            node.last_write = write.id;
            node.writing.push_back(write);
        }
        if node.writing.is_empty() {
            for envelope in out.send_after {
                self.send(envelope);
            }
        } else {
            let needs = node.last_write;
            node.held.extend(out.send_after.into_iter().map(|envelope| (needs, envelope)));
        }
        if let Some(offer) = out.fetch {
            known(&mut self.nodes, id).wanted = Some(offer);
        }
        if let Some(checkpoint) = out.install {
            let node = known(&mut self.nodes, id);
            node.applied.clone_from(&node.snapshots[&checkpoint.id].1);
        }
        for entry in out.apply {
            let verdict = self.invariants.applied(id, &entry);
            self.check(verdict);
            known(&mut self.nodes, id).applied.push(entry);
        }
        for response in out.answer {
            let verdict = self.invariants.answered(id, &response);
            self.check(verdict);
            self.answers.push((id, response));
        }
        while !self.slow_disks && !self.nodes[&id].writing.is_empty() {
            self.complete(id);
        }
    }

    /// The state of a node, as text.
    pub(crate) fn display(&self, id: NodeId) -> String {
        self.nodes[&id].raft.as_ref().map_or_else(|| format!("{id} down"), Raft::to_string)
    }

    /// The running leader with the greatest term.
    pub fn leader(&self) -> Option<NodeId> {
        let leaders = self.nodes.values().filter_map(|node| node.raft.as_ref());
        leaders.filter(|raft| raft.role() == Role::Leader).max_by_key(|raft| raft.term()).map(Raft::id)
    }

    /// How many writes of a node are pending.
    pub fn writing(&self, id: NodeId) -> usize {
        self.nodes[&id].writing.len()
    }
}

fn known(nodes: &mut BTreeMap<NodeId, Node>, id: NodeId) -> &mut Node {
    nodes.get_mut(&id).expect("the cluster has this node")
}
