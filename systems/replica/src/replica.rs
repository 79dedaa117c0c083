//! The replica: processes all inputs, and executes the actions of the core in the right order.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{
    Answer, Bug, Bugs, Checkpoint, Entry, Envelope, Index, Input, Log, Membership, Message, Mono, NodeId,
    Now, Output, Payload, PersistId, Proposal, Raft, Refusal, Request, RequestId, Restored, SessionId,
    StateMachine, Suffix,
};
use wal::{Completion, Disk, Group, Identity, Source, Ticket, Wal};

use crate::attachments::Storing;
use crate::interface::{
    Call, CallId, Discarded, Effects, Event, Failed, Fate, Halt, Members, Noted, Outcome, Status, Timer, Wait,
};
use crate::reclaim::Reclaiming;
use crate::sessions::{self, Sessions, Verdict};
use crate::snapshots::{self, Rule, Snapshots};
use crate::waiting::Waiting;

/// The settings of a replica.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's identity. Opening fails if the data directory belongs to a different node.
    pub identity: Identity,
    /// The settings of the log.
    pub log: wal::Options,
    /// The cluster's initial membership. Empty for a node that is waiting to be added to a cluster.
    pub membership: Membership,
    /// The ID of the session that this node uses for writes without a request ID. Use a new random number on
    /// every start.
    pub boot: SessionId,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The range from which each election timeout is sampled. The upper bound is exclusive.
    pub election: (Duration, Duration),
    /// The timeout for a client call.
    pub patience: Duration,
    /// The maximum number of pending calls.
    pub calls: usize,
    /// The capacity of the session table. It must be the same on all members, because evicting a session
    /// changes which requests are executed.
    pub sessions: usize,
    /// The maximum size of a leader's uncommitted entries, in bytes. The leader rejects further proposals.
    pub uncommitted: usize,
    /// The maximum size of an append message in bytes, and the limit on unacknowledged appends per follower.
    pub append: (usize, raft::Window),
    /// The thresholds that trigger a snapshot.
    pub snapshots: Rule,
    /// The number of entries to keep in the log for slow followers, even though a snapshot covers them.
    pub tail: raft::Tail,
    /// The size limits for the retained entries, in bytes. See [`raft::Config::tail_bytes`].
    pub tail_bytes: raft::Tail,
    /// The assumed bound on clock drift for lease reads, or `None` to disable them.
    pub lease: Option<raft::Lease>,
    /// Whether a sole voter elects itself immediately. Ignored with leases, because the node must wait an
    /// election timeout for the lease of a removed leader to expire.
    pub leads_alone: bool,
    /// The deliberate bugs to enable for testing.
    pub bugs: Bugs,
}

impl Config {
    /// Creates a config with these defaults:
    ///
    /// - Heartbeats are sent every 50 ms, and the election timeout is 300 to 600 ms. Lease reads are off.
    /// - Calls time out after 5 s. The limits are 8,192 pending calls, 10,000 sessions and 64 MiB of
    ///   uncommitted entries.
    /// - An append holds up to 256 KiB. Up to 64 appends or 4 MiB can be in flight to each follower.
    /// - A snapshot is taken every 10,000 entries or 64 MiB, and the log keeps 5,000 entries before it.
    pub fn new(identity: Identity, membership: Membership, boot: SessionId) -> Config {
        Config {
            identity,
            log: wal::Options::default(),
            membership,
            boot,
            heartbeat: Duration::from_millis(50),
            election: (Duration::from_millis(300), Duration::from_millis(600)),
            patience: Duration::from_secs(5),
            calls: 8192,
            sessions: sessions::LIMIT,
            uncommitted: 64 << 20,
            append: (256 << 10, raft::Window { messages: 64, bytes: 4 << 20 }),
            snapshots: Rule::default(),
            tail: raft::Tail::default(),
            tail_bytes: raft::Config::TAIL_BYTES,
            lease: None,
            leads_alone: false,
            bugs: Bugs::none(),
        }
    }
}

/// An error that prevents a replica from starting.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] wal::OpenError),
    /// The entries of the log are inconsistent with each other. No correct node writes such a log.
    #[error("the log on disk has a gap, or terms or timestamps that decrease")]
    Disorder,
    /// The snapshot's checksum is correct, but its state cannot be loaded.
    #[error("{0}")]
    Snapshot(Halt),
}

/// How often calls are checked for timeouts.
const CHECK_CALLS: Duration = Duration::from_millis(100);
/// How long the disk must be idle before the log records that it is fully synced. See [`wal::Wal::idle`].
const IDLE: Duration = Duration::from_millis(10);

/// The maximum number of messages that can wait for a stalled disk. Beyond that, the oldest are dropped, as
/// if the network had lost them.
const MAX_HELD: usize = 4096;

/// One node's copy of a replicated state machine.
pub struct Replica<M: StateMachine, D: Disk> {
    pub(crate) config: Config,
    pub(crate) raft: Raft,
    pub(crate) wal: Wal<D>,
    pub(crate) machine: M,
    pub(crate) sessions: Sessions<M::Reply>,
    pub(crate) snapshots: Snapshots<M::Frozen>,
    pub(crate) storing: Storing,
    pub(crate) reclaiming: Reclaiming,
    waiting: Waiting<M::Query>,
    pub(crate) own: OwnSession,
    pub(crate) applied: Index,
    /// The membership as of the last applied entry.
    pub(crate) members: Members,
    /// The Raft core's write requests that haven't been submitted to the log yet, and the ID of the last
    /// request.
    unwritten: (Group, PersistId),
    /// The ID of the last write in the group that is being written.
    writing: Option<PersistId>,
    /// Outgoing messages that are waiting for the disk, each with the write that must be durable before it is
    /// sent.
    held: VecDeque<(PersistId, Envelope)>,
    /// The calls since the last flush, which are passed to the core as a batch.
    turn: Turn,
    /// The time of the latest event.
    pub(crate) now: Mono,
    halted: bool,
    torn: Option<wal::recovery::Cut>,
    pub(crate) journal: Option<Journal<M>>,
}

/// Internal events since the last call of `take_journal`.
pub(crate) struct Journal<M: StateMachine> {
    pub(crate) noted: Vec<Noted<M::Reply>>,
    pub(crate) wanted: Wanted<M>,
}

/// Selects the events that a journal records in addition to applied entries, reads and responses.
pub struct Wanted<M: StateMachine> {
    /// Whether to record every input to the Raft core.
    pub inputs: bool,
    /// Computes a hash of the whole state.
    pub state: fn(&M, &Sessions<M::Reply>) -> u64,
    /// The number of entries between state hashes.
    pub every: u64,
}

/// This node's session, which provides request IDs for clients that have no session.
#[derive(Debug)]
pub(crate) struct OwnSession {
    pub(crate) id: SessionId,
    next: u64,
    state: Opening,
    /// The backoff before retrying the request that opens the session.
    pause: Duration,
    /// Writes that are waiting for the session to open.
    parked: Vec<(RequestId, raft::Wanted)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Opening {
    Closed,
    /// A leader was asked to open the session. The request is retried at this time, or when the leader
    /// changes.
    Requested(Mono),
    Open,
}

#[derive(Debug, Default)]
struct Turn {
    proposals: Vec<Proposal>,
    reads: Vec<RequestId>,
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Opens or creates the log on `disk`, and starts as a follower. `machine` must be in its initial state,
    /// and is restored from the latest snapshot. Blocks until recovery is done.
    ///
    /// # Errors
    /// The disk belongs to another node or cluster, or its log or snapshot is damaged. In that case, nothing
    /// is changed.
    pub fn open(
        config: Config,
        mut machine: M,
        disk: D,
        now: Now,
        effects: &mut Effects<M::Reply>,
    ) -> Result<Replica<M, D>, OpenError> {
        let options = wal::Options { bugs: config.bugs, ..config.log };
        let (wal, recovered) = Wal::open(disk, &config.identity, options)?;
        let torn = recovered.cut;
        let (base, sessions) = match recovered.snapshot {
            Some(checkpoint) => {
                let sessions = Sessions::new(config.sessions);
                (checkpoint, snapshots::read(&wal, &mut machine, sessions).map_err(OpenError::Snapshot)?)
            }
            None => (Checkpoint::genesis(config.membership.clone()), Sessions::new(config.sessions)),
        };
        let applied = base.index();
        let members = Members { now: base.membership.clone(), since: base.since };
        let suffix = Suffix::new(base.id, recovered.entries).ok_or(OpenError::Disorder)?;
        let log = Log::new(base, suffix).ok_or(OpenError::Disorder)?;
        let restored = Restored { hard: recovered.hard, log };
        let mut core = raft::Config::new(config.identity.node);
        core.election_min = config.election.0;
        (core.append_bytes, core.window) = config.append;
        core.uncommitted_bytes = config.uncommitted;
        core.tail = config.tail;
        core.tail_bytes = config.tail_bytes;
        core.lease = config.lease;
        core.bugs = config.bugs;
        let mut out = Output::default();
        let raft = Raft::restart(core, restored, now, &mut out);
        let own = OwnSession::new(config.boot);
        let waiting = Waiting::new(config.bugs);
        let mut replica = Replica {
            config,
            raft,
            wal,
            machine,
            sessions,
            snapshots: Snapshots::new(applied),
            storing: Storing::default(),
            reclaiming: Reclaiming::default(),
            waiting,
            own,
            applied,
            members,
            unwritten: (Group::default(), PersistId(0)),
            writing: None,
            held: VecDeque::new(),
            turn: Turn::default(),
            now: now.mono,
            halted: false,
            torn,
            journal: None,
        };
        replica.perform(out, effects);
        Ok(replica)
    }

    /// Processes one event. Calls are only collected; [`Replica::flush`] passes them to the core.
    pub fn step(&mut self, now: Now, event: Event<M::Query>, effects: &mut Effects<M::Reply>) {
        if self.halted {
            if let Event::Call(call, _) = event {
                effects.reply.push((call, Outcome::Failed(Failed::Halted)));
            }
            return;
        }
        self.now = now.mono;
        match event {
            Event::Peer(envelope) => self.on_peer(now, envelope, effects),
            Event::Timer(Timer::Fetch) => self.on_fetch_timeout(effects),
            Event::Timer(Timer::Raft(timer)) => self.drive(now, Input::Timeout(timer), effects),
            Event::Timer(Timer::Calls) => self.check_calls(now, effects),
            Event::Timer(Timer::Idle) => self.on_idle(),
            Event::Disk(ticket, result) => self.on_disk(now, ticket, result, effects),
            Event::Call(id, call) => self.on_call(now, id, call, effects),
            Event::Removed => self.halt(Halt::Removed, effects),
        }
    }

    /// Dispatches a peer's message. The replica handles snapshot and attachment transfers without the core.
    fn on_peer(&mut self, now: Now, envelope: Envelope, effects: &mut Effects<M::Reply>) {
        let Envelope { from, to, message, .. } = envelope;
        let here = to == self.raft.id();
        match message {
            Message::Fetch { id, offset } if here => self.give_piece(from, id, offset, effects),
            Message::Piece { id, offset, total, bytes } if here => self.on_piece(id, offset, total, bytes),
            Message::FetchAttachment { number, offset } if here => {
                self.send_attachment(from, (number, offset), effects);
            }
            Message::AttachmentPiece { number, offset, bytes } if here => {
                self.on_attachment_piece(from, (number, offset), bytes, effects);
            }
            Message::Forward { proposals } => {
                let message = Message::Forward { proposals: self.without_repeated_changes(proposals) };
                self.drive(now, Input::Receive(Envelope { message, ..envelope }), effects);
            }
            message => self.drive(now, Input::Receive(Envelope { message, ..envelope }), effects),
        }
    }

    /// Drops forwarded membership changes that were already applied. This uses the session table, because a
    /// duplicate can arrive after the original entry was compacted out of the log.
    ///
    /// No filtering is needed until this node knows the commit index, because the Raft core rejects all
    /// changes until then.
    fn without_repeated_changes(&self, mut proposals: Vec<Proposal>) -> Vec<Proposal> {
        if self.raft.knows_commit() {
            proposals.retain(|proposal| {
                !matches!(proposal.wanted, raft::Wanted::Change(_))
                    || self.sessions.would_execute(proposal.request.id)
            });
        }
        proposals
    }

    /// Passes the collected calls to the core, and starts the next write if the disk is idle.
    pub fn flush(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        if self.halted {
            return;
        }
        self.open_own_session(now);
        let mut turn = std::mem::take(&mut self.turn);
        let waiting = &self.waiting;
        turn.proposals.retain(|proposal| {
            // Drop writes that have completed since they were queued, which happens when the result of an
            // earlier attempt arrives. A write that was reported as failed must not be proposed.
            matches!(proposal.wanted, raft::Wanted::Session) || waiting.is_unsent(proposal.request.id)
        });
        if !turn.proposals.is_empty() {
            self.drive(now, Input::Propose(turn.proposals), effects);
        }
        if !turn.reads.is_empty() {
            self.drive(now, Input::Read(turn.reads), effects);
        }
        if self.writing.is_none() {
            self.finish_reclaiming();
        }
        self.write(effects);
        self.tell_of_snapshot(now, effects);
        self.store();
        self.take_snapshot();
    }

    /// Closes the log cleanly, and returns the disk. Call this on shutdown, after a flush.
    ///
    /// # Errors
    /// Fails on a disk error. Acknowledged writes remain durable.
    pub fn close(self) -> Result<D, wal::Failure> {
        self.wal.close()
    }

    /// The current status.
    pub fn status(&self) -> Status {
        Status {
            id: self.raft.id(),
            term: self.raft.term(),
            role: self.raft.role(),
            leader: self.raft.leader(),
            last: self.raft.log().last(),
            commit: self.raft.commit(),
            applied: self.applied,
            snapshot: self.wal.snapshot().map_or(Index(0), Checkpoint::index),
            base: self.raft.log().base().index(),
            heard: self.raft.heard(),
            waiting: self.waiting.len(),
        }
    }

    /// The membership as of the last applied entry. The core uses the latest membership in its log, even if
    /// it isn't applied yet. See [`Raft::membership`].
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The state machine as of the last applied entry.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The torn tail that recovery truncated, if any. A tail is torn when a power failure interrupts an
    /// unacknowledged write.
    pub fn torn(&self) -> Option<&wal::recovery::Cut> {
        self.torn.as_ref()
    }

    /// Whether a snapshot is being fetched from a peer.
    pub fn fetches(&self) -> bool {
        self.wal.draft(Source::Fetched).is_some()
    }

    /// The session table.
    pub fn sessions(&self) -> &Sessions<M::Reply> {
        &self.sessions
    }

    /// Starts to record internal events, for tests that check them. [`take_journal`](Replica::take_journal)
    /// must be called regularly, or the journal grows without bound.
    pub fn keep_journal(&mut self, wanted: Wanted<M>) {
        self.journal = Some(Journal { noted: Vec::new(), wanted });
    }

    /// Returns the events that were recorded since the last call.
    pub fn take_journal(&mut self) -> Vec<Noted<M::Reply>> {
        self.journal.as_mut().map(|journal| std::mem::take(&mut journal.noted)).unwrap_or_default()
    }

    /// Returns the Raft core, so that callers such as tests can inspect its state.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    // --- calls --------------------------------------------------------------------------------

    fn on_call(&mut self, now: Now, id: CallId, call: Call<M::Query>, effects: &mut Effects<M::Reply>) {
        let deadline = now.mono.after(self.config.patience);
        if self.waiting.is_empty() {
            effects.arm.insert(Timer::Calls, Wait::Exactly(CHECK_CALLS));
        }
        match call {
            Call::Stale(query) => effects.reply.push((id, Outcome::Done(self.machine.query(&query)))),
            _ if self.waiting.len() >= self.config.calls => {
                effects.reply.push((id, Outcome::Failed(Failed::Busy)));
            }
            Call::Read(query) => self.ask(id, Some(query), deadline),
            Call::Members => self.ask(id, None, deadline),
            Call::Write { request: Some(request), command } => {
                if self.waiting.add_write(request, id, deadline) {
                    // Set `floor` to this request, so that the session can discard all earlier replies. This
                    // is safe because a client sends one request at a time.
                    let request = Request { id: request, floor: request.seq };
                    self.turn.proposals.push(Proposal { request, wanted: raft::Wanted::Command(command) });
                }
            }
            Call::Write { request: None, command } => self.park(id, raft::Wanted::Command(command), deadline),
            Call::Change(changes) => self.park(id, raft::Wanted::Change(changes), deadline),
            Call::Transfer(to) => {
                let request = self.own.mint();
                self.waiting.add_transfer(request, id);
                self.drive(now, Input::Transfer { id: request, to }, effects);
            }
        }
    }

    /// Queues a linearizable read for the next flush. A `query` of `None` reads the membership.
    fn ask(&mut self, id: CallId, query: Option<M::Query>, deadline: Mono) {
        let request = self.own.mint();
        self.waiting.add_read(request, id, query, deadline);
        self.turn.reads.push(request);
    }

    /// Assigns a write a request ID from this node's own session, and queues (*parks*) the write until that
    /// session is open.
    fn park(&mut self, id: CallId, wanted: raft::Wanted, deadline: Mono) {
        // Check the session table first, because this node's session may have been evicted since the last
        // write.
        self.own.update(self.sessions.knows(self.own.id));
        let request = self.own.mint();
        self.waiting.add_write(request, id, deadline);
        self.own.parked.push((request, wanted));
    }

    /// If this node's session is open, adds the writes that were waiting for it to the next batch of
    /// proposals. Otherwise, asks the leader to open the session.
    fn open_own_session(&mut self, now: Now) {
        match self.own.state {
            Opening::Open => {
                for (id, wanted) in std::mem::take(&mut self.own.parked) {
                    if self.waiting.is_unsent(id) {
                        let floor = self.waiting.floor(self.own.id).unwrap_or(id.seq);
                        let request = Request { id, floor };
                        self.turn.proposals.push(Proposal { request, wanted });
                    }
                }
            }
            Opening::Closed if self.raft.leader().is_some() => {
                self.own.requested(now.mono, self.config.patience);
                let request = Request { id: self.own.opening(), floor: 1 };
                self.turn.proposals.push(Proposal { request, wanted: raft::Wanted::Session });
            }
            Opening::Closed | Opening::Requested(_) => {}
        }
    }

    /// Rejects the writes that are waiting for this node's session to open. Called when there is no leader.
    fn refuse_parked(&mut self, effects: &mut Effects<M::Reply>) {
        for (id, _) in std::mem::take(&mut self.own.parked) {
            self.waiting.refused(id, Refusal::NoLeader, &mut effects.reply);
        }
    }

    fn check_calls(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        self.waiting.expire(now.mono, &mut effects.reply);
        let waiting = &self.waiting;
        self.own.parked.retain(|(id, _)| waiting.is_unsent(*id));
        self.own.check_timeout(now.mono);
        if !self.waiting.is_empty() {
            effects.arm.insert(Timer::Calls, Wait::Exactly(CHECK_CALLS));
        }
    }

    // --- the core -----------------------------------------------------------------------------

    pub(crate) fn drive(&mut self, now: Now, input: Input, effects: &mut Effects<M::Reply>) {
        let before = (self.raft.term(), self.raft.leader());
        let mut out = Output::default();
        self.note_input(&input);
        self.raft.step(now, input, &mut out);
        self.perform(out, effects);
        if (self.raft.term(), self.raft.leader()) != before {
            self.on_leader_change(before.1, effects);
        }
        if self.raft.removed() {
            self.halt(Halt::Removed, effects);
        }
    }

    fn note_input(&mut self, input: &Input) {
        let Some(journal) = &mut self.journal else { return };
        if let Input::Read(reads) = input {
            journal.noted.push(Noted::Asked(reads.clone()));
        }
        if journal.wanted.inputs {
            journal.noted.push(Noted::Given(input.clone()));
        }
    }

    fn on_leader_change(&mut self, before: Option<NodeId>, effects: &mut Effects<M::Reply>) {
        if before.is_some() {
            self.waiting.leader_changed(&mut effects.reply);
        }
        self.own.on_new_leader();
    }

    /// Executes the actions of the core, and holds back messages that must wait for the disk.
    fn perform(&mut self, out: Output, effects: &mut Effects<M::Reply>) {
        effects.send.extend(out.send_now);
        for persist in out.persist {
            self.unwritten.1 = persist.id;
            self.unwritten.0.add(persist);
        }
        let last_write = self.last_write();
        for envelope in out.send_after {
            match last_write {
                Some(write) => self.held.push_back((write, envelope)),
                None => effects.send.push(envelope),
            }
        }
        let surplus = self.held.len().saturating_sub(MAX_HELD);
        self.held.drain(..surplus);
        if let Some(checkpoint) = &out.install {
            self.install(checkpoint, effects);
        }
        for entry in out.apply {
            self.apply(&entry, effects);
        }
        for answer in out.answer {
            if let Some(journal) = &mut self.journal {
                journal.noted.push(Noted::Answered(answer));
            }
            self.on_answer(answer, effects);
        }
        self.answer_due_reads(effects);
        for timer in out.arm {
            effects.arm.insert(Timer::Raft(timer), self.wait_for(timer));
        }
        if let Some(offer) = out.fetch {
            self.on_offer(offer, effects);
        }
        if let Some(why) = out.halt {
            self.halt(why.into(), effects);
        }
    }

    /// Executes a committed entry, unless its request was executed before.
    pub(crate) fn apply(&mut self, entry: &Entry, effects: &mut Effects<M::Reply>) {
        if self.halted {
            return;
        }
        if let Payload::Command(command) = &entry.payload
            && let Err(why) = self.machine.check(command)
        {
            let index = entry.id.index;
            let why = format!("this node must be upgraded, because it cannot apply entry {index}: {why}");
            return self.halt(Halt::Snapshot(why), effects);
        }
        self.applied = entry.id.index;
        self.snapshots.executed(entry.weight());
        self.storing.executed += entry.weight() as u64;
        self.waiting.committed(entry, &mut effects.reply);
        if let Payload::Membership(membership) = &entry.payload {
            self.members = Members { now: Arc::clone(membership), since: entry.id.index };
        }
        let fate = self.fate(entry);
        if let Some(journal) = &mut self.journal {
            journal.noted.push(Noted::Executed(entry.clone(), fate.clone()));
            if self.applied.0.is_multiple_of(journal.wanted.every) {
                let state = (journal.wanted.state)(&self.machine, &self.sessions);
                journal.noted.push(Noted::Reached(self.applied, state));
            }
        }
        let Some((request, outcome)) = entry.request.as_ref().zip(fate.outcome()) else { return };
        if request.id.session == self.own.id && !self.sessions.knows(self.own.id) {
            self.own.evicted();
        }
        self.waiting.settle(request.id, &outcome, &mut effects.reply);
    }

    fn fate(&mut self, entry: &Entry) -> Fate<M::Reply> {
        let Some(request) = &entry.request else {
            if let Payload::Membership(membership) = &entry.payload {
                self.machine.membership(entry, membership);
            }
            return Fate::Passed;
        };
        match self.sessions.admit(request, entry.stamp, entry.id.index.0) {
            Verdict::Repeat(_) if self.config.bugs.has(Bug::IgnoreSessions) => {
                self.execute(request.id, entry)
            }
            Verdict::Repeat(reply) => Fate::Repeated(reply),
            Verdict::Forgotten => Fate::Forgotten,
            Verdict::Execute => self.execute(request.id, entry),
        }
    }

    /// Passes an entry to the state machine. Entries without a command or a change have no reply.
    fn execute(&mut self, id: RequestId, entry: &Entry) -> Fate<M::Reply> {
        let reply = match &entry.payload {
            Payload::Command(command) => self.machine.apply(entry, command),
            Payload::Membership(membership) => self.machine.membership(entry, membership),
            Payload::Noop | Payload::OpenSession => {
                self.sessions.record(id, None);
                self.own.opened(id);
                return Fate::Opened;
            }
        };
        self.sessions.record(id, Some(reply.clone()));
        Fate::Done(reply)
    }

    fn on_answer(&mut self, answer: Answer, effects: &mut Effects<M::Reply>) {
        match answer {
            Answer::Accepted { id, entry } => {
                self.waiting.accepted(id, entry);
                if self.config.bugs.has(Bug::ExecuteBeforeCommit) {
                    self.execute_early(entry.index, effects);
                }
            }
            Answer::Forwarded { id, .. } => self.waiting.forwarded(id),
            Answer::ReadAt { id, index } => self.waiting.read_at(id, index),
            Answer::Transferred { id, to } => {
                self.waiting.transferred(id, Outcome::Leads(to), &mut effects.reply);
            }
            Answer::Refused { id, why } => {
                // Don't retry a rejected request to open the session immediately. A node that is wrong about
                // the leader would retry in a tight loop. Wait for the backoff or a leader change instead.
                self.own.refused(id);
                self.waiting.refused(id, why, &mut effects.reply);
            }
        }
    }

    /// Implements `Bug::ExecuteBeforeCommit`: applies an uncommitted entry, which may still be overwritten.
    /// The session table keeps the entry from being executed again when it commits.
    fn execute_early(&mut self, index: Index, effects: &mut Effects<M::Reply>) {
        if let Some(entry) = self.raft.log().get(index).cloned() {
            self.apply(&entry, effects);
        }
    }

    fn answer_due_reads(&mut self, effects: &mut Effects<M::Reply>) {
        for (call, query) in self.waiting.due(self.applied) {
            let outcome = match query {
                Some(query) => Outcome::Done(self.machine.query(&query)),
                None => Outcome::Members(self.members.clone()),
            };
            effects.reply.push((call, outcome));
        }
    }

    // --- the disk -----------------------------------------------------------------------------

    /// Returns the ID of the Raft core's latest write request, or `None` if all requests are durable.
    fn last_write(&self) -> Option<PersistId> {
        if self.unwritten.0.is_empty() { self.writing } else { Some(self.unwritten.1) }
    }

    fn write(&mut self, effects: &mut Effects<M::Reply>) {
        if self.raft.leader().is_none() {
            self.refuse_parked(effects);
        }
        if self.writing.is_some() || self.unwritten.0.is_empty() {
            return;
        }
        self.forget_segments();
        let group = std::mem::take(&mut self.unwritten.0);
        self.writing = Some(self.unwritten.1);
        if let Err(why) = self.wal.append(group) {
            self.halt(why.into(), effects);
        }
    }

    /// Deletes the log segments that the Raft core has compacted. Keeps the entry just before the next queued
    /// write, because the log checks that the write follows that entry.
    pub(crate) fn forget_segments(&mut self) {
        let base = self.raft.log().base().index();
        let continued = self.unwritten.0.after().map_or(base, |after| after.index);
        self.wal.forget(base.min(continued));
    }

    fn on_disk(&mut self, now: Now, ticket: Ticket, result: io::Result<()>, effects: &mut Effects<M::Reply>) {
        match self.wal.completed(ticket, result) {
            Some(Completion::Failed(why)) => self.halt(why.into(), effects),
            Some(Completion::Durable(_)) => self.on_durable(now, effects),
            Some(Completion::Written(source)) => self.on_draft_written(source, effects),
            Some(Completion::GivenUp(source, failure)) => self.on_draft_given_up(source, failure),
            Some(Completion::Filed(Source::Taken)) => self.continue_storing(),
            Some(Completion::Filed(Source::Fetched)) => self.continue_fetching(effects),
            Some(Completion::FilingGivenUp(Source::Taken, _)) => self.store_later(),
            Some(Completion::FilingGivenUp(Source::Fetched, _)) => self.stop_fetching(Discarded::Disk),
            Some(Completion::Attached(source, number, attachment)) => {
                self.on_attached(source, (number, attachment), effects);
            }
            Some(Completion::Snapshot(source, checkpoint)) => {
                self.on_snapshot(now, source, checkpoint, effects);
            }
            None => {}
        }
    }

    fn on_durable(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        let Some(written) = self.writing.take() else { return };
        while self.held.front().is_some_and(|(needs, _)| *needs <= written) {
            effects.send.extend(self.held.pop_front().map(|(_, envelope)| envelope));
        }
        self.drive(now, Input::Persisted(written), effects);
        if self.last_write().is_none() {
            effects.arm.insert(Timer::Idle, Wait::Exactly(IDLE));
        }
    }

    fn on_idle(&mut self) {
        if self.last_write().is_none() {
            self.wal.idle();
        }
    }

    /// Halts this node and completes all pending calls. The node then sends and accepts nothing.
    pub(crate) fn halt(&mut self, why: Halt, effects: &mut Effects<M::Reply>) {
        self.halted = true;
        self.held.clear();
        self.waiting.abandon(&mut effects.reply);
        effects.halt.get_or_insert(why);
    }
}

impl OwnSession {
    fn new(id: SessionId) -> OwnSession {
        OwnSession { id, next: 2, state: Opening::Closed, pause: CHECK_CALLS, parked: Vec::new() }
    }

    /// The request that opens the session.
    fn opening(&self) -> RequestId {
        RequestId { session: self.id, seq: 1 }
    }

    fn mint(&mut self) -> RequestId {
        let seq = self.next;
        self.next += 1;
        RequestId { session: self.id, seq }
    }

    fn opened(&mut self, id: RequestId) {
        if id == self.opening() {
            self.state = Opening::Open;
        }
    }

    /// Records that a leader was asked to open the session, and schedules a retry in case the request is
    /// lost.
    ///
    /// Duplicates are safe, but each adds a log entry, so frequent retries could keep a backlog from
    /// draining. The backoff therefore doubles, up to a quarter of the call timeout. With that cap, two
    /// requests can be lost before a write that is waiting for the session times out.
    fn requested(&mut self, now: Mono, patience: Duration) {
        self.state = Opening::Requested(now.after(self.pause));
        self.pause = (self.pause * 2).min(patience / 4).max(CHECK_CALLS);
    }

    /// Resets the backoff if the opening request was rejected, because a rejected request adds no log entry.
    fn refused(&mut self, id: RequestId) {
        if id == self.opening() {
            self.pause = CHECK_CALLS;
        }
    }

    /// Treats the opening request as lost once the backoff has expired.
    fn check_timeout(&mut self, now: Mono) {
        if matches!(self.state, Opening::Requested(until) if until <= now) {
            self.state = Opening::Closed;
        }
    }

    /// Allows an immediate retry, because the new leader may not have the opening request.
    fn on_new_leader(&mut self) {
        self.pause = CHECK_CALLS;
        if let Opening::Requested(_) = self.state {
            self.state = Opening::Closed;
        }
    }

    /// Syncs the state with the session table. `known` is true if the table contains this session.
    pub(crate) fn update(&mut self, known: bool) {
        match (self.state, known) {
            (_, true) => self.state = Opening::Open,
            (Opening::Open, false) => self.evicted(),
            (_, false) => {}
        }
    }

    /// Replaces an evicted session with a new session that has the next ID.
    fn evicted(&mut self) {
        self.id = SessionId(self.id.0.wrapping_add(1));
        self.next = 2;
        self.state = Opening::Closed;
        self.pause = CHECK_CALLS;
    }
}
