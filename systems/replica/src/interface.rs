//! The inputs and outputs of a replica.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use raft::machine::Attachment;
use raft::{
    Answer, Change, Checkpoint, Command, Diverged, Entry, EntryId, Envelope, Index, Input, Membership,
    NodeId, Refusal, RequestId, Role, Term,
};
use wal::{Source, Ticket};

/// Identifies a call on this node. The caller chooses it, and gets it back with the outcome.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CallId(pub u64);

/// A client request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Call<Q> {
    /// Execute a command.
    Write {
        /// The client's request id, if it has a session; otherwise the replica assigns one.
        request: Option<RequestId>,
        /// The command.
        command: Command,
    },
    /// Make one membership change.
    Change(Vec<Change>),
    /// Transfer leadership to a node, or to the one with the most complete log (`None`). Only the leader can
    /// do that.
    Transfer(Option<NodeId>),
    /// Read the membership linearizably.
    Members,
    /// Run a linearizable query.
    Read(Q),
    /// Query this node's local state, which may be stale.
    Stale(Q),
}

/// An input of the replica.
#[derive(Debug)]
pub enum Event<Q> {
    /// A peer's message arrived.
    Peer(Envelope),
    /// A timer expired.
    Timer(Timer),
    /// The result of a disk operation.
    Disk(Ticket, io::Result<()>),
    /// A client's call.
    Call(CallId, Call<Q>),
    /// A peer has executed the entry that removed this node from the cluster.
    Removed,
}

/// A replica's timers. Arming a timer again replaces its deadline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Timer {
    /// A timer of the protocol.
    Raft(raft::Timer),
    /// Time to check for calls that have timed out.
    Calls,
    /// The disk has been idle for a while.
    Idle,
    /// A requested piece of a snapshot has not arrived.
    Fetch,
}

/// The duration of a timer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Wait {
    /// This duration.
    Exactly(Duration),
    /// A duration sampled uniformly each time, from the first value (inclusive) to the second (exclusive).
    Between(Duration, Duration),
}

/// The actions that the caller must execute, in any order. All writes that they depend on are already
/// durable.
#[must_use = "effects must be executed, or guarantees are broken"]
#[derive(Debug)]
pub struct Effects<R> {
    /// Messages for peers. Losing them can delay progress, but is safe.
    pub send: Vec<Envelope>,
    /// The outcomes of calls. Each call gets exactly one.
    pub reply: Vec<(CallId, Outcome<R>)>,
    /// Timers to arm, replacing earlier deadlines.
    pub arm: BTreeMap<Timer, Wait>,
    /// This node must stop. Its calls have been answered, and it accepts no more events.
    pub halt: Option<Halt>,
}

impl<R> Default for Effects<R> {
    fn default() -> Effects<R> {
        Effects { send: Vec::new(), reply: Vec::new(), arm: BTreeMap::new(), halt: None }
    }
}

/// The outcome of a call. The checker relies on the difference between done, failed and unknown.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Outcome<R> {
    /// The call was executed, with this reply.
    Done(R),
    /// Leadership was transferred to this member.
    Leads(NodeId),
    /// The call had no effect, and never will.
    Failed(Failed),
    /// The call may have been executed, or may be executed later.
    Unknown(Unknown),
    /// The members of the cluster.
    Members(Members),
}

/// The members of the cluster, according to the executed part of the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Members {
    /// The members.
    pub now: Arc<Membership>,
    /// The index of the entry that set them; 0 if they were never changed. [`Change::Since`] makes a change
    /// conditional on it.
    pub since: Index,
}

impl Deref for Members {
    type Target = Membership;

    fn deref(&self) -> &Membership {
        &self.now
    }
}

/// Why a call certainly had no effect. For a write with a client's request id, this only applies to this
/// attempt; an earlier one may have been executed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Failed {
    /// The call wasn't sent, because no leader is known.
    #[error("no leader")]
    NoLeader,
    /// The leader changed during a read.
    #[error("the leader changed")]
    LeaderChanged,
    /// The write was in this node's log, but a different entry was committed at its index.
    #[error("overwritten before it was committed")]
    Overwritten,
    /// Too many calls are waiting.
    #[error("too many requests")]
    Busy,
    /// This node's Raft core rejected the call.
    #[error(transparent)]
    Refused(Refusal),
    /// The call timed out before it was sent.
    #[error("not sent in time")]
    NotSent,
    /// A read timed out.
    #[error("no answer in time")]
    ReadTimeout,
    /// This node has halted.
    #[error("this node has halted")]
    Halted,
}

impl From<Refusal> for Failed {
    fn from(refusal: Refusal) -> Failed {
        match refusal {
            Refusal::NoLeader => Failed::NoLeader,
            Refusal::NotLeader => Failed::LeaderChanged,
            Refusal::Full => Failed::Busy,
            other => Failed::Refused(other),
        }
    }
}

/// The reason that a call's outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Unknown {
    /// The leader that received the call has been replaced.
    #[error("the leader changed")]
    LeaderChanged,
    /// The call was forwarded and rejected, but a duplicate may still be in flight.
    #[error("forwarded, and refused there: {0}")]
    Refused(Refusal),
    /// The call timed out.
    #[error("no answer in time")]
    Timeout,
    /// The request's session is unknown or was evicted, or has already discarded the reply.
    #[error("the session does not remember it")]
    Forgotten,
    /// This node halted while the call was waiting.
    #[error("this node has halted")]
    Halted,
}

/// Why a node must stop.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Halt {
    /// A peer or the disk contradicts this node's state in a way that is impossible in a correct cluster.
    #[error(transparent)]
    Diverged(#[from] Diverged),
    /// This node was removed from the cluster.
    #[error("this node was removed from the cluster")]
    Removed,
    /// A write or sync failed. The disk's contents are now unknown, even if a retry were to succeed.
    #[error("the disk failed: {0}")]
    Disk(#[from] wal::Failure),
    /// Stored data can't be used, for example because a different build or cluster wrote it.
    #[error("{0}")]
    Snapshot(String),
}

/// The status of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Status {
    /// The node's ID.
    pub id: NodeId,
    /// The current term.
    pub term: Term,
    /// The current role.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The last log entry.
    pub last: EntryId,
    /// The commit index.
    pub commit: Index,
    /// The index of the last applied entry.
    pub applied: Index,
    /// The last entry that its latest snapshot covers; 0 if it has none.
    pub snapshot: Index,
    /// The last entry that was removed from its log; 0 if the log is complete.
    pub base: Index,
    /// On a leader: how many other members it has heard from recently. Otherwise 0.
    pub heard: usize,
    /// How many calls are waiting.
    pub waiting: usize,
}

/// An internal event of a replica, for tests that observe it: see [`Replica::keep_journal`].
///
/// [`Replica::keep_journal`]: crate::Replica::keep_journal
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Noted<R> {
    /// An input of the core.
    Given(Input),
    /// Reads that were requested from the core.
    Asked(Vec<RequestId>),
    /// A response from the core.
    Answered(Answer),
    /// An entry was executed.
    Executed(Entry, Fate<R>),
    /// A hash of the state after that entry.
    Reached(Index, u64),
    /// A snapshot was installed, and the resulting state has this hash.
    Installed(Checkpoint, u64),
    /// The attachment with this number is durable. It may have been [`Fetched`](Source::Fetched).
    Attached(Source, u64, Attachment),
    /// A fetched snapshot was discarded, complete or not.
    Discarded(EntryId, Discarded),
}

/// Why a fetched snapshot was discarded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Discarded {
    /// No more pieces arrived, and another snapshot was offered.
    Stuck,
    /// The peer no longer has the snapshot, or has a different snapshot with the same name.
    Gone,
    /// The snapshot is complete, but corrupt.
    Damaged,
    /// The snapshot couldn't be written to disk.
    Disk,
    /// The log already has all entries that the snapshot covers.
    Unneeded,
}

impl fmt::Display for Discarded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Discarded::Stuck => "no more pieces arrived, and another snapshot was offered",
            Discarded::Gone => "the peer no longer has it",
            Discarded::Damaged => "a checksum does not match",
            Discarded::Disk => "it could not be written to the disk",
            Discarded::Unneeded => "the log already has everything that it covers",
        })
    }
}

/// The result of executing an entry. It depends only on the log, so it is the same on all nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Fate<R> {
    /// The entry has no request.
    Passed,
    /// It opened a session.
    Opened,
    /// The state machine executed it, with this reply.
    Done(R),
    /// The request is a duplicate. Holds the original reply, if any.
    Repeated(Option<R>),
    /// It is no longer known whether its request was executed.
    Forgotten,
}

impl<R> Fate<R> {
    /// The outcome for the client, if the entry has one.
    pub(crate) fn outcome(self) -> Option<Outcome<R>> {
        match self {
            Fate::Passed | Fate::Opened => None,
            Fate::Done(reply) | Fate::Repeated(Some(reply)) => Some(Outcome::Done(reply)),
            Fate::Repeated(None) | Fate::Forgotten => Some(Outcome::Unknown(Unknown::Forgotten)),
        }
    }
}
