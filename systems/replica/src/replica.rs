//! The [`Replica`] type and its entry points: startup, event dispatch, flushing and shutdown.
//!
//! A write passes through the child modules in this order: [`calls`] accepts it, [`driver`] proposes it to
//! the Raft core, [`persist`] stores it, and [`apply`] executes it once it is committed.

mod apply;
mod calls;
mod config;
mod driver;
mod journal;
mod own_session;
mod persist;

use std::collections::VecDeque;

use raft::{
    Checkpoint, Envelope, Index, Input, Log, Message, Mono, Now, Output, PersistId, Proposal, Raft,
    RequestId, Restored, StateMachine, Suffix,
};
use wal::{Disk, Group, Source, Wal};

pub use self::config::Config;
use self::journal::Journal;
pub use self::journal::Wanted;
use self::own_session::OwnSession;
use crate::attachments::Storing;
use crate::interface::{CallOutcome, Effects, Event, Failed, Halt, Members, Status, Timer};
use crate::reclaim::Reclaiming;
use crate::sessions::Sessions;
use crate::snapshots::{self, Snapshots};
use crate::waiting::Waiting;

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
    /// The ID of the last write request in the batch that is being written to disk, or `None` if no batch is.
    writing: Option<PersistId>,
    /// Outgoing messages that are waiting for the disk, each with the write that must be durable before it is
    /// sent.
    held: VecDeque<(PersistId, Envelope)>,
    /// The calls since the last flush, which are passed to the core as a batch.
    batch: Batch,
    /// The time of the latest event.
    pub(crate) now: Mono,
    halted: bool,
    torn: Option<wal::Cut>,
    pub(crate) journal: Option<Journal<M>>,
}

#[derive(Debug, Default)]
struct Batch {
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
            batch: Batch::default(),
            now: now.mono,
            halted: false,
            torn,
            journal: None,
        };
        replica.perform(out, effects);
        Ok(replica)
    }

    /// Processes one event. Writes and linearizable reads are queued until [`Replica::flush`] passes them to
    /// the Raft core.
    pub fn step(&mut self, now: Now, event: Event<M::Query>, effects: &mut Effects<M::Reply>) {
        if self.halted {
            if let Event::Call(call, _) = event {
                effects.reply.push((call, CallOutcome::Failed(Failed::Halted)));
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
            Message::Fetch { id, offset } if here => self.send_piece(from, id, offset, effects),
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

    /// Passes the queued client calls to the Raft core, and starts the next log write unless one is in
    /// progress.
    #[inline(never)] // Nightly CI counts this function's instructions by its name.
    pub fn flush(&mut self, now: Now, effects: &mut Effects<M::Reply>) {
        if self.halted {
            return;
        }
        self.open_own_session(now);
        let mut batch = std::mem::take(&mut self.batch);
        let waiting = &self.waiting;
        batch.proposals.retain(|proposal| {
            // Drop writes that have completed since they were queued, which happens when the result of an
            // earlier attempt arrives. A write that was reported as failed must not be proposed.
            matches!(proposal.wanted, raft::Wanted::Session) || waiting.is_unsent(proposal.request.id)
        });
        if !batch.proposals.is_empty() {
            self.drive(now, Input::Propose(batch.proposals), effects);
        }
        if !batch.reads.is_empty() {
            self.drive(now, Input::Read(batch.reads), effects);
        }
        if self.writing.is_none() {
            self.finish_reclaiming();
        }
        self.write(effects);
        self.report_snapshot(now, effects);
        self.store();
        self.take_snapshot();
    }

    /// Closes the log cleanly, and returns the disk. Call this on shutdown, after a flush.
    ///
    /// # Errors
    /// Fails on a disk error. Acknowledged writes remain durable.
    pub fn close(self) -> Result<D, wal::DiskError> {
        self.wal.close()
    }

    /// Returns this node's role, term and log positions.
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
    pub fn torn(&self) -> Option<&wal::Cut> {
        self.torn.as_ref()
    }

    /// Whether a snapshot is being fetched from a peer.
    pub fn fetches(&self) -> bool {
        self.wal.draft(Source::Fetched).is_some()
    }

    /// Returns the session table, which detects duplicate requests.
    pub fn sessions(&self) -> &Sessions<M::Reply> {
        &self.sessions
    }

    /// Returns the Raft core, so that callers such as tests can inspect its state.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Halts this node and completes all pending calls. The node then sends and accepts nothing.
    pub(crate) fn halt(&mut self, why: Halt, effects: &mut Effects<M::Reply>) {
        self.halted = true;
        self.held.clear();
        self.waiting.abandon(&mut effects.reply);
        effects.halt.get_or_insert(why);
    }
}
