//! The state of a node, and `step`, the function that processes each input.
//!
//! `step` dispatches each input to a handler in `election.rs`, `leader.rs`, `follower.rs` or another module.
//! This file has the logic that all steps share. A higher term turns any node into a follower (§5.1). A
//! step's disk writes are combined into one numbered write, which is output at the end of the step.

mod canonical;

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::bug::Bugs;
use crate::checkpoint::Checkpoint;
use crate::entry::Suffix;
use crate::ids::{EntryId, Index, Mono, NodeId, Now, Term};
use crate::interface::{Diverged, HardState, Input, Output, Persist, PersistId, Role, Timer};
use crate::leader::Leader;
use crate::lease::Lease;
use crate::log::Log;
use crate::membership::Membership;
use crate::message::{Envelope, Message};
use crate::mutants::Rules;
use crate::progress::Window;
use crate::rules;
use crate::snapshot::Tail;
use crate::transfer::Transfer;

/// The settings of a node. The membership isn't a setting, because it is stored in the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Config {
    /// This node's ID.
    pub id: NodeId,
    /// The shortest election timeout. A node that heard from a leader within this time grants no votes
    /// (dissertation §4.2.3), except in a leadership transfer.
    pub election_min: Duration,
    /// The maximum size of the entries in one append, in bytes. A single entry may exceed this limit.
    pub append_bytes: usize,
    /// The maximum size of an entry, in bytes.
    pub entry_bytes: usize,
    /// The limits on unacknowledged appends to one follower.
    pub window: Window,
    /// A leader rejects proposals while it has at least this many uncommitted bytes.
    pub uncommitted_bytes: usize,
    /// The maximum number of entries by which a learner may lag and still be promoted.
    pub catch_up: u64,
    /// The number of entries to keep in the log for slow followers, even though a snapshot covers them.
    pub tail: Tail,
    /// Like `tail`, but in bytes. The stricter limit applies.
    pub tail_bytes: Tail,
    /// The assumed bound on clock drift, or `None` to disable lease reads.
    pub lease: Option<Lease>,
    /// Bugs to switch on, for tests.
    pub bugs: Bugs,
}

impl Config {
    /// The default for [`Config::tail_bytes`]: normally 64 MiB, and up to 512 MiB for slow followers.
    pub const TAIL_BYTES: Tail = Tail { usual: 64 << 20, max: 512 << 20 };

    /// Returns the default settings for node `id`. Lease reads and all bugs are disabled.
    pub fn new(id: NodeId) -> Config {
        Config {
            id,
            election_min: Duration::from_millis(300),
            append_bytes: 256 << 10,
            entry_bytes: 32 << 20,
            window: Window { messages: 64, bytes: 4 << 20 },
            uncommitted_bytes: 64 << 20,
            catch_up: 1000,
            tail: Tail::default(),
            tail_bytes: Config::TAIL_BYTES,
            lease: None,
            bugs: Bugs::none(),
        }
    }
}

/// The persistent state of a node, as read from its disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Restored {
    /// The node's persisted term and vote.
    pub hard: HardState,
    /// The log. It begins after the snapshot that the state machine was restored from.
    pub log: Log,
}

impl Restored {
    /// Returns the state of an empty disk in a new cluster. If `membership` is empty, the node waits to be
    /// added to an existing cluster.
    pub fn blank(membership: Membership) -> Restored {
        let log = Log::new(Checkpoint::genesis(membership), Suffix::default());
        Restored { hard: HardState::default(), log: log.expect("an empty log is always valid") }
    }

    /// Whether the node has run before.
    fn is_used(&self) -> bool {
        self.hard != HardState::default() || self.log.last() != EntryId::default()
    }
}

/// The state of a Raft node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Raft {
    pub(crate) config: Config,
    pub(crate) now: Now,
    pub(crate) hard: HardState,
    pub(crate) log: Log,
    /// The latest membership in the log, committed or not (§6). Some deliberate bugs alter this copy.
    pub(crate) membership: Arc<Membership>,
    pub(crate) commit: Index,
    pub(crate) standing: Standing,
    /// The leadership transfer in progress.
    pub(crate) transfer: Option<Transfer>,
    /// The time at which this node last heard from a leader. For the minimum election timeout after that, it
    /// ignores vote requests, unless they are part of a leadership transfer.
    pub(crate) leader_heard_at: Option<Mono>,
    /// After a restart, the node grants no votes until this time, because it may have heard from a leader
    /// just before it stopped. Leadership transfers are exempt.
    no_vote_until: Option<Mono>,
    /// The latest snapshot, to offer to followers.
    pub(crate) snapshot: Checkpoint,
    applied: Index,
    writes: Writes,
}

/// The node's current role, and the state that is specific to that role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Standing {
    Follower {
        leader: Option<NodeId>,
    },
    PreCandidate {
        granted: BTreeSet<NodeId>,
    },
    /// A candidate. `own` is the write that persists its vote for itself. That vote is only added to
    /// `granted` once the write is durable.
    Candidate {
        granted: BTreeSet<NodeId>,
        own: PersistId,
    },
    Leader(Leader),
}

/// The disk writes that the current step is collecting, and earlier writes that aren't durable yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Writes {
    /// The term and vote that were last output for persisting.
    handed: HardState,
    /// The checkpoint to which this step resets the log.
    base: Option<Checkpoint>,
    /// The entries that this step writes.
    suffix: Option<Suffix>,
    /// The ID of the last write.
    last: PersistId,
    /// Writes not yet on disk, in order.
    outstanding: VecDeque<Outstanding>,
}

/// A write that is not yet on disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Outstanding {
    id: PersistId,
    /// The first log index that the write changes, if any.
    first: Option<Index>,
    /// True if the write includes the term and vote.
    has_hard_state: bool,
}

impl Raft {
    /// Starts a node with what is on its disk. It begins as a follower, and its first output starts the
    /// election timer.
    pub fn restart(mut config: Config, mut restored: Restored, now: Now, out: &mut Output) -> Raft {
        let no_vote_until = restored.is_used().then(|| now.mono.after(config.election_min));
        Rules(config.bugs).on_restart(&mut config, &mut restored);
        out.arm.insert(Timer::Election);
        let Restored { hard, log } = restored;
        let base = log.base().clone();
        let mut raft = Raft {
            now,
            hard,
            membership: Arc::default(),
            commit: base.index(),
            standing: Standing::Follower { leader: None },
            transfer: None,
            leader_heard_at: None,
            no_vote_until,
            applied: base.index(),
            snapshot: base,
            writes: Writes { handed: hard, ..Writes::default() },
            log,
            config,
        };
        raft.update_membership();
        raft
    }

    /// Returns the protocol's rules, as modified by the bugs that are enabled on this node.
    pub(crate) fn rules(&self) -> Rules {
        Rules(self.config.bugs)
    }

    /// Reloads the membership from the log after the log has changed.
    fn update_membership(&mut self) {
        self.membership = self.rules().electorate(self.log.membership());
    }

    /// Handles one input, and adds the actions that the caller must perform to `out`. An input that reveals
    /// an inconsistency in the cluster sets [`Output::halt`] instead of panicking. Assertions only check this
    /// crate's own invariants.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Output) {
        self.now = now.max(self.now);
        self.log.free_discarded();
        match input {
            Input::Receive(envelope) => self.receive(envelope, out),
            Input::Timeout(Timer::Election) => self.on_election_timeout(out),
            Input::Timeout(Timer::Heartbeat) => self.on_heartbeat_timeout(out),
            Input::Persisted(id) => self.on_persisted(id, out),
            Input::Propose(proposals) => self.propose(proposals, out),
            Input::Read(ids) => self.read(ids, out),
            Input::Timeout(Timer::Transfer) => self.on_transfer_timeout(out),
            Input::Transfer { id, to } => self.transfer(id, to, out),
            Input::Snapshotted(index) => self.on_snapshotted(index),
            Input::Fetched(checkpoint) => self.on_fetched(&checkpoint, out),
        }
        self.hand_over_committed(out);
        self.hand_over_writes(out);
    }

    fn receive(&mut self, envelope: Envelope, out: &mut Output) {
        let Envelope { from, to, term, message } = envelope;
        if to != self.config.id || from == to || term >= Term::BEYOND {
            return;
        }
        if self.must_ignore(from, term, &message) {
            return;
        }
        let leads = self.leader_state().is_some();
        if self.rules().enters_term(self.hard.term, term, leads) {
            self.enter_term(term, out);
        }
        let current = term == self.hard.term;
        match message {
            Message::Forward { proposals } => self.on_forward(from, proposals, out),
            Message::ForwardRead { ids } => self.on_forward_read(from, ids, out),
            Message::Rejected { ids, why } => self.reject(None, ids, why, out),
            Message::ReadAt { ids, index } => self.on_read_at(ids, index, out),
            Message::RequestPreVote { .. }
            | Message::RequestVote { .. }
            | Message::Append { .. }
            | Message::Heartbeat { .. }
            | Message::Snapshot { .. }
                if !current =>
            {
                self.send_now(from, Message::Outdated, out);
            }
            Message::RequestPreVote { last } => self.on_request_pre_vote(from, last, out),
            Message::RequestVote { last, .. } => self.on_request_vote(from, last, out),
            Message::Append { suffix, commit } => self.on_append(from, suffix, commit, out),
            Message::Heartbeat { round, commit } => self.on_heartbeat(from, round, commit, out),
            _ if !self.rules().reply_counts(self.hard.term, term) => {}
            Message::PreVote { granted } => self.on_pre_vote(from, granted, out),
            Message::Vote { granted } => self.on_vote(from, granted, out),
            Message::Matched { upto } => self.on_matched(from, upto, out),
            Message::Diverged { after, probe } => self.on_diverged(from, after, probe, out),
            Message::HeartbeatReply { round } => self.on_heartbeat_reply(from, round, out),
            Message::Snapshot { checkpoint } => self.on_snapshot(from, checkpoint, out),
            Message::TimeoutNow => self.on_timeout_now(from, out),
            Message::Outdated
            | Message::Fetch { .. }
            | Message::Piece { .. }
            | Message::FetchAttachment { .. }
            | Message::AttachmentPiece { .. } => {}
        }
    }

    /// True if the node must ignore a message and not adopt its term. There are two cases:
    ///
    /// - A vote or pre-vote request arrives while the leader is alive, and isn't part of a leadership
    ///   transfer (dissertation §4.2.3).
    /// - A removed node sends a higher term, which possibly no member has reached. Messages from a leader are
    ///   exempt.
    fn must_ignore(&self, from: NodeId, term: Term, message: &Message) -> bool {
        match message {
            Message::RequestVote { called: false, .. } | Message::RequestPreVote { .. } => {
                term >= self.hard.term && self.has_live_leader()
            }
            // Accept messages from a leader or its transfer target, which may know a newer membership than
            // this node.
            Message::RequestVote { called: true, .. }
            | Message::Append { .. }
            | Message::Heartbeat { .. }
            | Message::Snapshot { .. } => false,
            _ => term > self.hard.term && self.membership.removed(from),
        }
    }

    /// Enters a greater term, as a follower that has not voted in it (§5.1).
    pub(crate) fn enter_term(&mut self, term: Term, out: &mut Output) {
        assert!(term > self.hard.term, "terms only grow");
        self.hard = HardState { term, vote: None };
        self.become_follower(None, out);
    }

    /// Becomes a follower in the current term. `leader` is `None` if the leader isn't known yet.
    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>, out: &mut Output) {
        if let Some(leader) = leader {
            self.finish_transfer(leader, out);
        }
        let before = std::mem::replace(&mut self.standing, Standing::Follower { leader });
        if let Standing::Leader(leader) = before {
            leader.reject_reads(self, out);
            out.arm.insert(Timer::Election);
        }
    }

    /// True if this node is the leader, or has heard from a leader within the minimum election timeout
    /// (dissertation §4.2.3). Also true just after a restart, because the node may have forgotten a recent
    /// heartbeat.
    fn has_live_leader(&self) -> bool {
        let now = self.now.mono;
        let timeout = self.config.election_min;
        matches!(self.standing, Standing::Leader(_))
            || rules::ignores_candidates(now, self.leader_heard_at, self.no_vote_until, timeout)
    }

    fn on_persisted(&mut self, id: PersistId, out: &mut Output) {
        while self.writes.outstanding.front().is_some_and(|write| write.id <= id) {
            self.writes.outstanding.pop_front();
        }
        match &mut self.standing {
            Standing::Candidate { granted, own } if *own <= id => {
                granted.insert(self.config.id);
                self.count_votes(out);
            }
            Standing::Leader(_) => self.advance_commit(out),
            _ => {}
        }
    }

    /// Returns the last durable index, which is just below the lowest index that a pending write changes.
    /// Tracking entry IDs wouldn't work, because 7@t1 may be written, truncated and written again.
    pub(crate) fn durable(&self) -> Index {
        let touched = self.writes.outstanding.iter().filter_map(|write| write.first).min();
        touched.map_or(self.log.last().index, Index::previous)
    }

    /// The ID that the write of this step will get.
    pub(crate) fn this_write(&self) -> PersistId {
        PersistId(self.writes.last.0 + 1)
    }

    /// Writes `suffix` to the in-memory log, and adds it to this step's disk write. A second suffix in the
    /// same step must connect to the first.
    pub(crate) fn write(&mut self, suffix: Suffix) {
        self.log.replace(suffix.clone());
        self.update_membership();
        self.writes.suffix = Some(match self.writes.suffix.take() {
            Some(first) => first.followed_by(suffix).expect("the writes of one step continue each other"),
            None => suffix,
        });
    }

    /// Replaces the log with the durable snapshot at `base`, and marks the entries that it covers as
    /// committed and applied.
    pub(crate) fn reset_to(&mut self, base: Checkpoint, out: &mut Output) {
        assert!(self.writes.suffix.is_none(), "a step that resets the log has written nothing before");
        self.log.reset(base.clone());
        self.update_membership();
        self.commit = base.index();
        self.applied = base.index();
        self.snapshot = base.clone();
        self.writes.base = Some(base.clone());
        out.install = Some(base);
    }

    fn hand_over_writes(&mut self, out: &mut Output) {
        let hard = (self.hard != self.writes.handed).then_some(self.hard);
        let base = self.writes.base.take();
        let suffix = self.writes.suffix.take();
        if hard.is_none() && suffix.is_none() && base.is_none() {
            return;
        }
        let id = self.this_write();
        self.writes.last = id;
        self.writes.handed = self.hard;
        let first = suffix.as_ref().map(Suffix::first_index);
        let first = base.as_ref().map(|base| base.index().next()).or(first);
        self.writes.outstanding.push_back(Outstanding { id, first, has_hard_state: hard.is_some() });
        out.persist.push(Persist { id, base, hard, suffix });
    }

    fn hand_over_committed(&mut self, out: &mut Output) {
        assert!(self.commit <= self.log.last().index, "committed entries are in the log");
        out.apply.extend_from_slice(self.log.between(self.applied, self.commit));
        self.applied = self.commit;
    }

    /// Advances the commit index; it never goes back.
    pub(crate) fn commit_upto(&mut self, index: Index) {
        self.commit = self.commit.max(index);
    }

    /// Sends a message immediately. The message must not depend on a pending write.
    pub(crate) fn send_now(&self, to: NodeId, message: Message, out: &mut Output) {
        out.send_now.push(self.envelope(to, message));
    }

    /// Sends a message once all writes so far are on disk.
    pub(crate) fn send_after(&self, to: NodeId, message: Message, out: &mut Output) {
        out.send_after.push(self.envelope(to, message));
    }

    /// Acknowledges the log up to an index, once it is on disk.
    pub(crate) fn acknowledge(&self, leader: NodeId, upto: Index, out: &mut Output) {
        let message = Message::Matched { upto };
        if self.rules().acks_wait_for_disk() {
            self.send_after(leader, message, out);
        } else {
            self.send_now(leader, message, out);
        }
    }

    /// Sends a message that only requires the current term to be durable. It waits for the disk only if a
    /// change to the term or vote is pending.
    pub(crate) fn send_in_term(&self, to: NodeId, message: Message, out: &mut Output) {
        let hard_under_way = self.writes.outstanding.iter().any(|write| write.has_hard_state);
        if hard_under_way || self.hard != self.writes.handed {
            self.send_after(to, message, out);
        } else {
            self.send_now(to, message, out);
        }
    }

    fn envelope(&self, to: NodeId, message: Message) -> Envelope {
        Envelope { from: self.config.id, to, term: self.hard.term, message }
    }

    /// Reports an inconsistency, so that the caller stops this node.
    pub(crate) fn halt(why: Diverged, out: &mut Output) {
        out.halt.get_or_insert(why);
    }
}

/// The state that callers may read.
impl Raft {
    /// This node's ID.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// The current term.
    pub fn term(&self) -> Term {
        self.hard.term
    }

    /// The current role.
    pub fn role(&self) -> Role {
        match &self.standing {
            Standing::Follower { .. } => Role::Follower,
            Standing::PreCandidate { .. } => Role::PreCandidate,
            Standing::Candidate { .. } => Role::Candidate,
            Standing::Leader(_) => Role::Leader,
        }
    }

    /// The leader of the current term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.standing {
            Standing::Follower { leader } => *leader,
            Standing::Leader(_) => Some(self.config.id),
            Standing::PreCandidate { .. } | Standing::Candidate { .. } => None,
        }
    }

    /// The commit index, as far as this node knows.
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// Returns this node's in-memory log, which may include entries that aren't durable yet.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the current term, and this node's vote in that term.
    pub fn hard(&self) -> HardState {
        self.hard
    }

    /// The membership that this node uses: the latest in its log.
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// Whether this node was removed from the cluster, by a committed entry.
    pub fn removed(&self) -> bool {
        self.log.membership_since() <= self.commit && self.log.membership().removed(self.config.id)
    }

    /// Returns the last index that was passed to the caller in [`Output::apply`] or covered by an installed
    /// snapshot.
    pub fn applied(&self) -> Index {
        self.applied
    }
}

/// Formats the node as in `n2@t3 follower(n1) vote=n1 log=7@t3 commit=6`, omitting fields that have their
/// initial value.
impl fmt::Display for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} ", self.config.id, self.hard.term)?;
        let voters = self.membership.voters().len();
        match &self.standing {
            Standing::Follower { leader: None } => f.write_str("follower")?,
            Standing::Follower { leader: Some(leader) } => write!(f, "follower({leader})")?,
            Standing::PreCandidate { granted } => write!(f, "pre-candidate({}/{voters})", granted.len())?,
            Standing::Candidate { granted, .. } => write!(f, "candidate({}/{voters})", granted.len())?,
            Standing::Leader(_) => f.write_str("leader")?,
        }
        if let Some(vote) = self.hard.vote {
            write!(f, " vote={vote}")?;
        }
        if self.log.last() != EntryId::default() {
            write!(f, " log={}", self.log.last())?;
        }
        if self.commit != Index(0) {
            write!(f, " commit={}", self.commit)?;
        }
        if self.log.base().index() != Index(0) {
            write!(f, " base={}", self.log.base())?;
        }
        if self.log.membership_since() != Index(0) {
            write!(f, " members=[{}]", self.log.membership())?;
        }
        Ok(())
    }
}
