//! Models one node: its Raft core, its disk and its pending client ops.
//!
//! This is a minimal version of the `replica` crate. It persists the core's state, holds messages until their
//! writes are durable, applies committed entries, and responds to clients. The production [`Raft`] makes all
//! decisions.
//!
//! The disk is a queue of writes. The model checker decides when each write finishes, and a crash loses the
//! queue. A crash that preserves a prefix of the queue needs no separate step: it is equivalent to completing
//! those writes and never delivering the messages that they release. A torn write, which persists the term
//! and vote but not the entries, has no such equivalent, so it is a separate step.
//!
//! Taking or fetching a snapshot is a single step, because the core doesn't see the chunks. A fetch returns
//! the snapshot that is on the offering node's disk at that moment.
//!
//! A node that is down is indistinguishable from a restarted node that hasn't received any input. A crash and
//! its restart are therefore one step.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::time::Duration;

use raft::{
    Bugs, Change, Checkpoint, ClientResponse, Config, Diverged, Entry, Envelope, HardState, Index, Input,
    Lease, Log, Membership, Mono, NodeId, Now, Offer, Output, Payload, Persist, PersistId, Proposal, Raft,
    Request, RequestError, RequestId, Restored, Role, SessionId, Suffix, Tail, Term, Timer, Voters, Wall,
    Wanted,
};

use super::milestone::{Milestone, Milestones};
use super::profile::Clocks;
use crate::ops::Value;

/// The configuration shared by all nodes.
#[derive(Clone, Debug)]
pub(crate) struct ClusterConfig {
    /// The initial voters. All other nodes wait to be added.
    pub(crate) voters: Voters,
    pub(crate) append_bytes: usize,
    /// The number of log entries before a snapshot that compaction retains. `None` uses the default.
    pub(crate) tail: Option<u64>,
    pub(crate) bugs: Bugs,
    /// The clock settings, or `None` if time doesn't advance.
    pub(crate) clocks: Option<Clocks>,
    /// The membership changes that may be requested. `Cause::Change` holds an index into this list.
    pub(crate) changes: Vec<Vec<Change>>,
    /// True if disk writes finish immediately.
    pub(crate) instant_writes: bool,
}

impl ClusterConfig {
    /// Returns the Raft configuration for a node. If the profile has no clocks, the election timeout is zero,
    /// so timers may fire at any moment.
    fn config(&self, id: NodeId) -> Config {
        let mut config = Config::new(id);
        config.election_min = self.election_min();
        config.lease = self.clocks.map(|clocks| Lease { drift: clocks.drift });
        if let Some(usual) = self.tail {
            config.tail = Tail { usual, max: 2 * usual };
        }
        config.append_bytes = self.append_bytes;
        config.bugs = self.bugs;
        config
    }

    fn election_min(&self) -> Duration {
        self.clocks.map_or(Duration::ZERO, |clocks| Duration::from_millis(clocks.election_min))
    }
}

/// The durable state that survives a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Disk {
    hard: HardState,
    /// The checkpoint after which `log` starts. Until the log is compacted, this is the initial (genesis)
    /// checkpoint.
    base: Checkpoint,
    log: Vec<Entry>,
    /// The latest snapshot.
    snapshot: Option<Saved>,
}

/// A snapshot of the state machine, which is a single register.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Saved {
    checkpoint: Checkpoint,
    value: Value,
}

impl Disk {
    /// Rebuilds the log on startup, compacted up to the latest snapshot. A log that lacks the snapshot's last
    /// entry is outdated, and is discarded.
    fn recover(&mut self) -> Log {
        let suffix = Suffix::new(self.base.id, self.log.clone()).expect("the log on disk is valid");
        let mut log = Log::new(self.base.clone(), suffix).expect("the log on disk is valid");
        let Some(Saved { checkpoint, .. }) = &self.snapshot else { return log };
        if log.has(checkpoint.id) {
            log.compact(checkpoint.index());
        } else {
            log.reset(checkpoint.clone());
            self.log.clear();
            self.base = checkpoint.clone();
        }
        log
    }

    /// Drops the entries that the core has compacted.
    fn forget(&mut self, base: &Checkpoint) {
        if base.index() > self.base.index() && self.log.iter().any(|entry| entry.id == base.id) {
            self.log.retain(|entry| entry.id.index > base.index());
            self.base = base.clone();
        }
    }

    fn write(&mut self, write: &Persist) {
        if let Some(base) = &write.base {
            self.base = base.clone();
            self.log.clear();
        }
        self.hard = write.hard.unwrap_or(self.hard);
        if let Some(suffix) = &write.suffix {
            let keep = suffix.after().index.0 - self.base.index().0;
            let keep = usize::try_from(keep).expect("a log is countable");
            assert!(keep <= self.log.len(), "a write continues the log on disk");
            self.log.truncate(keep);
            self.log.extend_from_slice(suffix.entries());
        }
    }
}

/// A pending client op on this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Waiting {
    /// A write with this op number, waiting for its log entry to be applied.
    Write(u64),
    /// A read with this op number, waiting for the Raft core to provide a read index.
    Read(u64),
    /// A read with this op number, waiting for the log to be applied up to this index.
    ReadAt(u64, Index),
}

/// A modeled node: the Raft core, its disk, and the register that serves as its state machine.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Node {
    core: Raft,
    disk: Disk,
    /// Disk writes in progress, oldest first.
    writing: VecDeque<Persist>,
    /// Held messages, each with the write that must be durable before it is sent.
    held: VecDeque<(PersistId, Envelope)>,
    /// A snapshot offer that this node has yet to fetch.
    wanted: Option<Offer>,
    /// The node's clock, in milliseconds; always 0 in profiles without clocks.
    clock: u64,
    /// The value of `clock` when the election timer was last started.
    armed: u64,
    waiting: Vec<Waiting>,
    executed: Index,
    /// The value of the last write that was executed.
    value: Value,
}

/// An input to a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause<'a> {
    /// A message arrives.
    Receive(&'a Envelope),
    /// The election timer fires.
    ElectionTimeout,
    /// The heartbeat timer fires.
    HeartbeatTimeout,
    /// The oldest pending disk write finishes.
    WriteDone,
    /// The node crashes, and restarts from its disk.
    Crash,
    /// The node crashes and restarts, after persisting only the term and vote of its oldest pending write.
    TornCrash,
    /// A client sends a write with this op number.
    Write(u64),
    /// A client sends a read with this op number.
    Read(u64),
    /// The node receives a request for the membership change at this index in `ClusterConfig::changes`.
    Change(u64),
    /// The node is asked to transfer leadership to the given node.
    Transfer(NodeId),
    /// A leadership transfer times out.
    AbandonTransfer,
    /// The node takes a snapshot.
    Snapshot,
    /// The node receives the snapshot that it was offered, which holds this register value.
    Fetch(Value),
    /// The node's clock advances by one tick.
    Tick,
}

/// An event for the invariant checker. Events must be checked in the order in which they happened.
#[derive(Clone, Debug)]
pub(crate) enum Observation {
    ReadStarted(RequestId),
    Stepped(Raft),
    Started(Raft),
    Sent(Envelope),
    Executed(Entry),
    Responded(ClientResponse),
}

/// The response to a client op: the op's number and the register's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Response {
    pub(crate) number: u64,
    pub(crate) found: Value,
}

/// A node's new state and outputs after one input.
#[derive(Clone, Debug)]
pub(crate) struct Effects {
    pub(crate) node: Node,
    pub(crate) observed: Vec<Observation>,
    pub(crate) responses: Vec<Response>,
    pub(crate) reached: Milestones,
    /// The number of disk writes that finished.
    pub(crate) written: usize,
    pub(crate) halted: Option<Diverged>,
}

/// Converts a node's clock, in milliseconds, to a [`Now`]. The wall clock stays at zero, because entry
/// timestamps have no effect in the model.
fn moment(clock: u64) -> Now {
    Now { mono: Mono(0).after(Duration::from_millis(clock)), wall: Wall(0) }
}

/// Returns the request ID for an op. All clients share one session, because `replica` handles sessions and
/// isn't modeled.
fn request(number: u64) -> RequestId {
    RequestId { session: CLIENTS, seq: number }
}

const CLIENTS: SessionId = SessionId(1);
/// The session ID used for membership changes and leadership transfers.
const OPERATOR: SessionId = SessionId(2);

impl Node {
    /// A node with an empty disk.
    pub(crate) fn empty(id: NodeId, cluster: &ClusterConfig) -> Node {
        let members = if cluster.voters.contains(id) {
            Membership::from_voters(cluster.voters.iter())
        } else {
            Membership::default()
        };
        let base = Checkpoint::genesis(members);
        let disk = Disk { hard: HardState::default(), base, log: Vec::new(), snapshot: None };
        Node::start(cluster.config(id), disk, 0)
    }

    fn start(config: Config, mut disk: Disk, clock: u64) -> Node {
        let restored = Restored { hard: disk.hard, log: disk.recover() };
        let executed = restored.log.base().index();
        // Discard the output. Starting only arms the election timer, which `armed` tracks below.
        let mut core = Raft::restart(config, restored, moment(clock), &mut Output::default());
        core.forget_counts();
        Node {
            core,
            writing: VecDeque::new(),
            held: VecDeque::new(),
            wanted: None,
            clock,
            armed: clock,
            waiting: Vec::new(),
            executed,
            value: disk.snapshot.as_ref().map_or(0, |saved| saved.value),
            disk,
        }
    }

    pub(crate) fn core(&self) -> &Raft {
        &self.core
    }

    /// The durable term, which the node would recover after a crash.
    pub(crate) fn term_on_disk(&self) -> Term {
        self.disk.hard.term
    }

    /// The value of the last write that was executed.
    pub(crate) fn value(&self) -> Value {
        self.value
    }

    pub(crate) fn leads(&self) -> bool {
        self.core.role() == Role::Leader
    }

    /// True if a disk write is in progress.
    pub(crate) fn writes(&self) -> bool {
        !self.writing.is_empty()
    }

    /// True if a crash can tear the oldest pending disk write, because it holds both the hard state and log
    /// entries.
    pub(crate) fn can_tear(&self) -> bool {
        self.writing.front().is_some_and(|write| write.hard.is_some() && write.suffix.is_some())
    }

    /// Whether the election timer may fire: the shortest election timeout must be over.
    pub(crate) fn may_time_out(&self, cluster: &ClusterConfig) -> bool {
        moment(self.clock).mono.since(moment(self.armed).mono) >= cluster.election_min()
    }

    /// Returns the pending snapshot offer, as the offering node and the snapshot's last index.
    pub(crate) fn wanted(&self) -> Option<(NodeId, Index)> {
        self.wanted.as_ref().map(|offer| (offer.from, offer.checkpoint.index()))
    }

    /// Returns the register value in this node's snapshot, if the snapshot ends at `index`.
    pub(crate) fn saved(&self, index: Index) -> Option<Value> {
        self.disk.snapshot.as_ref().filter(|saved| saved.checkpoint.index() == index).map(|saved| saved.value)
    }

    /// Describes the node in one line: its Raft state, pending writes, register value, snapshot offer and
    /// clock.
    pub(crate) fn describe(&self) -> String {
        let mut text = self.core.to_string();
        if self.writes() {
            let (writing, held) = (self.writing.len(), self.held.len());
            let _ = write!(text, ", {writing} writes in progress, {held} messages held back");
        }
        if self.value != 0 {
            let _ = write!(text, ", x={}", self.value);
        }
        if let Some(offer) = &self.wanted {
            let _ = write!(text, ", offered {} by {}", offer.checkpoint, offer.from);
        }
        if self.clock != 0 {
            let _ = write!(text, ", at {} ms", self.clock);
        }
        text
    }

    /// Applies an input to a copy of this node, and returns the new state and the outputs.
    pub(crate) fn apply(self: &Node, cause: Cause<'_>, cluster: &ClusterConfig) -> Effects {
        let mut effects = Effects {
            node: self.clone(),
            observed: Vec::new(),
            responses: Vec::new(),
            reached: Milestones::default(),
            written: 0,
            halted: None,
        };
        match cause {
            Cause::Receive(envelope) => effects.step(Input::Receive(envelope.clone())),
            Cause::ElectionTimeout => effects.step(Input::Timeout(Timer::Election)),
            Cause::HeartbeatTimeout => effects.step(Input::Timeout(Timer::Heartbeat)),
            Cause::WriteDone => effects.complete(),
            Cause::Crash => effects.crash(false, cluster),
            Cause::TornCrash => effects.crash(true, cluster),
            Cause::Write(number) => effects.write(number),
            Cause::Read(number) => effects.read(number),
            Cause::Change(number) => effects.change(number, cluster),
            Cause::Transfer(to) => {
                let id = RequestId { session: OPERATOR, seq: 0 };
                effects.step(Input::Transfer { id, to: Some(to) });
            }
            Cause::AbandonTransfer => effects.step(Input::Timeout(Timer::Transfer)),
            Cause::Snapshot => effects.take_snapshot(),
            Cause::Fetch(value) => effects.fetch(value),
            Cause::Tick => {
                let rate = cluster.clocks.map_or(0, |clocks| clocks.rate(effects.node.core.id()));
                effects.node.clock += rate;
                return effects;
            }
        }
        while cluster.instant_writes && effects.node.writes() && effects.halted.is_none() {
            effects.complete();
        }
        effects.settle();
        effects
    }
}

impl Effects {
    /// Returns the messages that the node sent.
    pub(crate) fn sent(&self) -> impl Iterator<Item = &Envelope> {
        self.observed.iter().filter_map(|observed| match observed {
            Observation::Sent(envelope) => Some(envelope),
            _ => None,
        })
    }

    fn step(&mut self, input: Input) {
        let core = &mut self.node.core;
        let role = core.role();
        let term = core.term();
        let last = core.log().last();
        let base = core.log().base().index();
        let members = core.log().checkpoint(core.applied());
        let mut out = Output::default();
        core.step(moment(self.node.clock), input, &mut out);
        if core.role() == Role::Leader && (role != Role::Leader || core.term() != term) {
            self.reached.add(Milestone::Leader);
        }
        if role == Role::Leader && core.role() != Role::Leader {
            self.reached.add(Milestone::Deposed);
        }
        if !core.log().has(last) && core.log().base().index() == base {
            self.reached.add(Milestone::Overwritten);
        }
        if out.install.is_some() {
            self.reached.add(Milestone::SnapshotInstalled);
        } else if core.log().base().index() > base {
            self.reached.add(Milestone::Compacted);
        }
        if let Some(Checkpoint { membership, .. }) = members {
            self.note_member_changes(membership, &out.apply);
        }
        self.observed.push(Observation::Stepped(self.node.core.clone()));
        self.perform(out);
    }

    /// Records a milestone for each membership change in `executed`. `known` is the membership before those
    /// entries.
    fn note_member_changes(&mut self, mut known: std::sync::Arc<Membership>, executed: &[Entry]) {
        for now in executed.iter().filter_map(Entry::membership) {
            let (before, after) = (known.nodes(), now.nodes());
            let learned = |node| known.learners().contains(node) && now.voters().contains(*node);
            for (has, milestone) in [
                (after.difference(&before).next().is_some(), Milestone::Added),
                (before.difference(&after).next().is_some(), Milestone::Removed),
                (after.iter().any(learned), Milestone::Promoted),
                (known.is_joint() && !now.is_joint(), Milestone::JointLeft),
            ] {
                if has {
                    self.reached.add(milestone);
                }
            }
            known = now.clone();
        }
    }

    fn perform(&mut self, out: Output) {
        if out.halt.is_some() {
            self.halted = out.halt;
            return;
        }
        self.observed.extend(out.send_now.into_iter().map(Observation::Sent));
        self.node.writing.extend(out.persist);
        match self.node.writing.back().map(|write| write.id) {
            None => self.observed.extend(out.send_after.into_iter().map(Observation::Sent)),
            Some(id) => self.node.held.extend(out.send_after.into_iter().map(|envelope| (id, envelope))),
        }
        if out.arm.contains(&Timer::Election) {
            self.node.armed = self.node.clock;
        }
        if let Some(offer) = out.fetch {
            self.node.wanted = Some(offer);
        }
        if let Some(checkpoint) = out.install {
            self.install(checkpoint.index());
        }
        for entry in out.apply {
            self.execute(entry);
        }
        for response in out.answer {
            self.observed.push(Observation::Responded(response));
            self.on_answer(response);
        }
    }

    fn execute(&mut self, entry: Entry) {
        let node = &mut self.node;
        node.executed = entry.id.index;
        if let Payload::Command(command) = &entry.payload {
            node.value = command.first().copied().unwrap_or_default();
        }
        if node.leads() && entry.id.term < node.core.term() {
            self.reached.add(Milestone::OldEntryCommitted);
        }
        if let Some(request) = entry.request.filter(|request| request.id.session == CLIENTS) {
            self.finish(Waiting::Write(request.id.seq));
        }
        self.finish_reads();
        self.observed.push(Observation::Executed(entry));
    }

    fn finish_reads(&mut self) {
        let executed = self.node.executed;
        let ready: Vec<Waiting> = self.node.waiting.iter().copied().filter(|op| op.ready(executed)).collect();
        for op in ready {
            self.finish(op);
        }
    }

    fn on_answer(&mut self, response: ClientResponse) {
        match response {
            ClientResponse::Accepted { .. } => {}
            ClientResponse::Transferred { .. } => self.reached.add(Milestone::Transferred),
            ClientResponse::Forwarded { .. } => self.reached.add(Milestone::Forwarded),
            ClientResponse::Rejected { id, why } if id.session == OPERATOR => {
                if why == RequestError::Untransferred {
                    self.reached.add(Milestone::TransferFailed);
                }
            }
            // A duplicate of the rejected request may still be in flight, so the op's outcome is unknown.
            // Stop waiting for the op, but leave it pending in the history.
            ClientResponse::Rejected { id, .. } => {
                self.node.waiting.retain(|op| ![Waiting::Write(id.seq), Waiting::Read(id.seq)].contains(op));
            }
            ClientResponse::ReadAt { id, index } => {
                let Some(place) = self.node.waiting.iter().position(|op| *op == Waiting::Read(id.seq)) else {
                    return;
                };
                let op = Waiting::ReadAt(id.seq, index);
                self.node.waiting[place] = op;
                if op.ready(self.node.executed) {
                    self.finish(op);
                }
            }
        }
    }

    /// Responds to an op, if it is pending on this node.
    fn finish(&mut self, op: Waiting) {
        let Some(place) = self.node.waiting.iter().position(|waiting| *waiting == op) else { return };
        self.node.waiting.remove(place);
        let (number, milestone) = match op {
            Waiting::Write(number) => (number, Milestone::WriteAnswered),
            Waiting::Read(number) | Waiting::ReadAt(number, _) => (number, Milestone::ReadAnswered),
        };
        self.reached.add(milestone);
        self.responses.push(Response { number, found: self.node.value });
    }

    fn write(&mut self, number: u64) {
        self.node.waiting.push(Waiting::Write(number));
        let value = Value::try_from(number).expect("ops are few");
        let wanted = Wanted::Command(vec![value].into());
        let request = Request { id: request(number), floor: 0 };
        self.step(Input::Propose(vec![Proposal { request, wanted }]));
    }

    fn read(&mut self, number: u64) {
        self.node.waiting.push(Waiting::Read(number));
        self.observed.push(Observation::ReadStarted(request(number)));
        let sent = self.sent().count();
        self.step(Input::Read(vec![request(number)]));
        let answered = self.responses.iter().any(|responses| responses.number == number);
        if answered && self.sent().count() == sent {
            self.reached.add(Milestone::LeaseRead);
        }
    }

    fn change(&mut self, number: u64, cluster: &ClusterConfig) {
        let place = usize::try_from(number).expect("changes are few");
        let wanted = Wanted::Change(cluster.changes[place].clone());
        let request = Request { id: RequestId { session: OPERATOR, seq: number + 1 }, floor: 0 };
        self.step(Input::Propose(vec![Proposal { request, wanted }]));
    }

    /// Saves a snapshot in a single step, and notifies the core.
    fn take_snapshot(&mut self) {
        let node = &mut self.node;
        let Some(checkpoint) = node.core.log().checkpoint(node.executed) else { return };
        let newer = |saved: &Saved| saved.checkpoint.index() >= checkpoint.index();
        if !node.disk.snapshot.as_ref().is_some_and(newer) {
            node.disk.snapshot = Some(Saved { checkpoint, value: node.value });
        }
        self.step(Input::Snapshotted(self.node.executed));
    }

    /// Saves the fetched snapshot in a single step. Discards it if the core doesn't install it.
    fn fetch(&mut self, value: Value) {
        let Some(Offer { checkpoint, .. }) = self.node.wanted.take() else { return };
        let before = self.node.disk.snapshot.replace(Saved { checkpoint: checkpoint.clone(), value });
        let base = self.node.core.log().base().clone();
        self.step(Input::Fetched(checkpoint));
        if *self.node.core.log().base() == base {
            self.node.disk.snapshot = before;
        }
    }

    /// Restores the register from the snapshot on disk.
    fn install(&mut self, upto: Index) {
        let node = &mut self.node;
        node.executed = upto;
        node.value = node.disk.snapshot.as_ref().map_or(0, |saved| saved.value);
        self.finish_reads();
    }

    /// Completes the oldest write, sends the messages that were waiting for it, and notifies the core.
    fn complete(&mut self) {
        let Some(write) = self.node.writing.pop_front() else { return };
        self.node.disk.write(&write);
        self.written += 1;
        while self.node.held.front().is_some_and(|(needs, _)| *needs <= write.id) {
            let freed = self.node.held.pop_front();
            self.observed.extend(freed.map(|(_, envelope)| Observation::Sent(envelope)));
        }
        self.step(Input::Persisted(write.id));
    }

    fn crash(&mut self, torn: bool, cluster: &ClusterConfig) {
        let node = &mut self.node;
        let lost = node.writing.front();
        if lost.is_some() {
            self.reached.add(if torn { Milestone::WriteTorn } else { Milestone::WriteLost });
        }
        if torn && let Some(write) = lost {
            node.disk.write(&Persist { suffix: None, ..write.clone() });
        }
        if node.disk.hard != HardState::default() {
            self.reached.add(Milestone::Restarted);
        }
        *node = Node::start(cluster.config(node.core.id()), node.disk.clone(), node.clock);
        self.observed.push(Observation::Started(node.core.clone()));
    }

    /// Resets the node's write counters, so that nodes that differ only in their number of past writes
    /// compare equal. Then shows the core to the invariant checker again, so that its copy of the log's write
    /// count is reset too.
    fn settle(&mut self) {
        let node = &mut self.node;
        let lower = node.core.forget_counts();
        for write in &mut node.writing {
            write.id.0 -= lower;
        }
        for (needs, _) in &mut node.held {
            needs.0 -= lower;
        }
        node.waiting.sort_unstable();
        if node.writing.is_empty() {
            node.disk.forget(node.core.log().base());
        }
        self.observed.push(Observation::Stepped(node.core.clone()));
    }
}

impl Waiting {
    fn ready(self, executed: Index) -> bool {
        matches!(self, Waiting::ReadAt(_, index) if index <= executed)
    }
}
