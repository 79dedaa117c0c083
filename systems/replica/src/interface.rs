//! The inputs and outputs of a replica.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use raft::machine::Attachment;
use raft::{
    Change, Checkpoint, ClientResponse, Command, Diverged, Entry, EntryId, Envelope, Index, Input,
    Membership, NodeId, RequestError, RequestId, Role, Term,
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
        /// The encoded command for the state machine.
        command: Command,
    },
    /// Change the membership. All listed changes go into one log entry.
    Change(Vec<Change>),
    /// Transfer leadership to the given node, or with `None`, to the node with the most complete log. Only
    /// the leader accepts this call.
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
    /// A peer reported that it has applied the log entry that removes this node from the cluster.
    Removed,
}

/// A replica's timers. Arming a timer again replaces its deadline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Timer {
    /// A timer of the Raft core, such as the election timeout.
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
    /// A fixed duration.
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
    pub reply: Vec<(CallId, CallOutcome<R>)>,
    /// Timers to arm, replacing earlier deadlines.
    pub arm: BTreeMap<Timer, Wait>,
    /// Set if this node must stop. All pending calls have been completed, and the replica processes no more
    /// events.
    pub halt: Option<Halt>,
}

impl<R> Default for Effects<R> {
    fn default() -> Effects<R> {
        Effects { send: Vec::new(), reply: Vec::new(), arm: BTreeMap::new(), halt: None }
    }
}

/// The outcome of a call. The checker relies on the difference between done, failed and unknown.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CallOutcome<R> {
    /// The call succeeded. Holds the state machine's reply.
    Done(R),
    /// Leadership was transferred to this member.
    Leads(NodeId),
    /// The call had no effect, and never will.
    Failed(Failed),
    /// The call may have been executed, or may be executed later.
    Unknown(Unknown),
    /// The cluster's membership, in response to `Call::Members`.
    Members(Members),
}

/// The cluster's membership as of the last applied entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Members {
    /// The current voters and learners.
    pub now: Arc<Membership>,
    /// The index of the entry that last changed the membership, or 0 if it never changed. Pass it in
    /// [`Change::Since`] to make a change only if the membership is still the same.
    pub since: Index,
}

impl Deref for Members {
    type Target = Membership;

    fn deref(&self) -> &Membership {
        &self.now
    }
}

/// The reason that a call definitely had no effect. If a client retries a write with the same request ID, an
/// earlier attempt may still have been executed.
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
    Refused(RequestError),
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

impl From<RequestError> for Failed {
    fn from(rejection: RequestError) -> Failed {
        match rejection {
            RequestError::NoLeader => Failed::NoLeader,
            RequestError::NotLeader => Failed::LeaderChanged,
            RequestError::Full => Failed::Busy,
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
    Refused(RequestError),
    /// The call timed out.
    #[error("no answer in time")]
    Timeout,
    /// The session table can't tell whether the request was executed. Its session is unknown or was evicted,
    /// or its reply has been discarded.
    #[error("the session does not remember it")]
    Forgotten,
    /// This node halted while the call was waiting.
    #[error("this node has halted")]
    Halted,
}

/// The reason that a node must stop.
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
    Disk(#[from] wal::DiskError),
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
    /// The last index that the latest snapshot covers, or 0 if there is no snapshot.
    pub snapshot: Index,
    /// The last index that was compacted out of the log, or 0 if the log has never been compacted.
    pub base: Index,
    /// The number of other members that have recently responded to this leader, or 0 if this node isn't the
    /// leader.
    pub heard: usize,
    /// The number of pending client calls.
    pub waiting: usize,
}

/// An internal event of a replica, for tests that observe it: see [`Replica::keep_journal`].
///
/// [`Replica::keep_journal`]: crate::Replica::keep_journal
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Noted<R> {
    /// An input was passed to the Raft core.
    Given(Input),
    /// These linearizable reads were submitted to the Raft core.
    ReadsSubmitted(Vec<RequestId>),
    /// The Raft core responded to a request.
    Responded(ClientResponse),
    /// This log entry was applied, with this result.
    Executed(Entry, Fate<R>),
    /// The state had this hash after the entry at this index was applied.
    Reached(Index, u64),
    /// A snapshot was installed, and the resulting state has this hash.
    Installed(Checkpoint, u64),
    /// The attachment with this number became durable. The [`Source`] says whether it was created locally or
    /// fetched from a peer.
    Attached(Source, u64, Attachment),
    /// The snapshot that ends at this entry was discarded, either during or after its fetch.
    Discarded(EntryId, Discarded),
}

/// The reason that a fetched snapshot was discarded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Discarded {
    /// No more pieces arrived, and another snapshot was offered.
    Stuck,
    /// The peer no longer has the snapshot or has a different snapshot with the same name, or no member can
    /// send one of its attachments.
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
    /// The entry isn't a client request, for example a new leader's no-op.
    Passed,
    /// The entry opened a session.
    Opened,
    /// The state machine executed the entry and returned this reply.
    Done(R),
    /// The request is a duplicate. Holds the original reply, if any.
    Repeated(Option<R>),
    /// The request was skipped, because the session table can no longer tell whether it is a duplicate.
    Forgotten,
}

impl<R> Fate<R> {
    /// The outcome for the client, if the entry has one.
    pub(crate) fn outcome(self) -> Option<CallOutcome<R>> {
        match self {
            Fate::Passed | Fate::Opened => None,
            Fate::Done(reply) | Fate::Repeated(Some(reply)) => Some(CallOutcome::Done(reply)),
            Fate::Repeated(None) | Fate::Forgotten => Some(CallOutcome::Unknown(Unknown::Forgotten)),
        }
    }
}
