//! The inputs and outputs of the Raft core.
//!
//! The core does no I/O. The caller owns the disk, network, clock and random number generator. It passes each
//! event to `Raft::step` as an [`Input`], and then performs the actions in the [`Output`].
//!
//! Raft is only safe if some messages wait for the disk. For example, a node that sent a vote before
//! persisting it could crash and then vote again in the same term. An [`Output`] therefore has two lists of
//! messages. The caller can send `send_now` immediately, but must hold `send_after` until every write
//! requested so far is durable.

use std::collections::BTreeSet;
use std::fmt;

use crate::checkpoint::Checkpoint;
use crate::entry::{Entry, Proposal, Suffix};
use crate::ids::{EntryId, Index, NodeId, RequestId, Term};
use crate::membership::ChangeError;
use crate::message::Envelope;

/// The term and vote, which must survive a restart (Figure 2, "persistent state").
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct HardState {
    /// The latest term the node has seen.
    pub term: Term,
    /// The candidate that the node voted for in that term.
    pub vote: Option<NodeId>,
}

/// Identifies a disk write. Writes complete in the order in which they were requested.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct PersistId(pub u64);

/// A disk write. The caller must write `base`, then `hard`, then `suffix`, skipping any that are `None`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Persist {
    /// [`Input::Persisted`] reports this ID when the write is on disk.
    pub id: PersistId,
    /// A checkpoint that replaces the whole log. Its snapshot is already on disk, and new entries follow it.
    pub base: Option<Checkpoint>,
    /// The new term and vote, if they changed.
    pub hard: Option<HardState>,
    /// The entries to write after `suffix.after()`. They replace all existing entries after that point.
    pub suffix: Option<Suffix>,
}

/// A timer that the caller runs for the core. Starting a timer that is already running resets its deadline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Timer {
    /// The election timeout. When it fires, a follower or candidate starts an election, and a leader checks
    /// that a quorum still responds. The caller picks each duration at random from the configured range
    /// (§5.2).
    Election,
    /// The interval between the leader's heartbeats.
    Heartbeat,
    /// The deadline of a leadership transfer. Its duration is the minimum election timeout.
    Transfer,
}

/// The timers to start or restart.
pub type Timers = BTreeSet<Timer>;

/// An event for the core to process.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Input {
    /// A message arrived.
    Receive(Envelope),
    /// A timer fired.
    Timeout(Timer),
    /// This write and all earlier writes are durable. The caller must report writes in order.
    Persisted(PersistId),
    /// Proposals from this node's clients. The leader writes and replicates them as a batch.
    Propose(Vec<Proposal>),
    /// Read requests from this node's clients. Each read must observe everything committed so far. The leader
    /// confirms its leadership for the whole batch with a single heartbeat round.
    Read(Vec<RequestId>),
    /// A request to transfer leadership (dissertation §3.10).
    Transfer {
        /// The ID that the caller uses to match the result to this request.
        id: RequestId,
        /// The new leader, or `None` to pick the voter with the longest log.
        to: Option<NodeId>,
    },
    /// A snapshot of the state machine at this index is on disk, so the log can be compacted up to the index
    /// (§7).
    Snapshotted(Index),
    /// The snapshot that [`Output::fetch`] asked for is on disk.
    Fetched(Checkpoint),
}

/// A snapshot that the leader has offered to this node for download.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Offer {
    /// The node that has the snapshot.
    pub from: NodeId,
    /// The log position at which the snapshot was taken.
    pub checkpoint: Checkpoint,
}

/// The actions that the caller must perform after a step.
#[must_use = "the caller must perform these actions"]
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Output {
    /// Messages that can be sent without waiting for the disk, such as a leader's appends and heartbeats.
    pub send_now: Vec<Envelope>,
    /// Writes to make durable, in order. The caller reports their completion with [`Input::Persisted`]. The
    /// caller can collect the writes of several steps in one `Output`, and then sync them together.
    pub persist: Vec<Persist>,
    /// Messages to send once every write in this output and in earlier outputs is durable. These are votes,
    /// vote requests and append acknowledgments. Heartbeat replies also wait here while a change to the term
    /// or vote is pending.
    pub send_after: Vec<Envelope>,
    /// The checkpoint of a snapshot to load into the state machine. The caller must load it before applying
    /// entries.
    pub install: Option<Checkpoint>,
    /// Committed entries to apply to the state machine, in order. Each entry is output once.
    pub apply: Vec<Entry>,
    /// A snapshot that the caller should download, store and then report with [`Input::Fetched`]. A new offer
    /// replaces the previous offer. If the download fails, the leader repeats its offer.
    pub fetch: Option<Offer>,
    /// Results for this node's clients.
    pub answer: Vec<ClientResponse>,
    /// Timers to start or restart.
    pub arm: Timers,
    /// An inconsistency that can't occur in a correct cluster. The caller must stop the node. It must not
    /// restart the node automatically, since the same inconsistency would occur again.
    pub halt: Option<Diverged>,
}

/// The result of a proposal, read or leadership transfer from one of this node's clients.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ClientResponse {
    /// This node is the leader and has appended the entry. If the entry is committed, it appears in `apply`.
    Accepted {
        /// The ID of the accepted proposal.
        id: RequestId,
        /// The log entry that holds the request.
        entry: EntryId,
    },
    /// The request was forwarded to the leader. If a forwarded proposal is committed, it appears in `apply`.
    /// If the message is lost, the core neither retries it nor reports the loss.
    Forwarded {
        /// The ID of the forwarded request.
        id: RequestId,
        /// The node that the request was forwarded to.
        to: NodeId,
    },
    /// The request was rejected. A forwarded proposal may still be committed after a rejection, because the
    /// network may have duplicated the message, and the leader may accept the other copy.
    Rejected {
        /// The ID of the rejected request.
        id: RequestId,
        /// The reason for the rejection.
        why: RequestError,
    },
    /// The read can be served once the state machine has applied `index`.
    ReadAt {
        /// The ID of the read request.
        id: RequestId,
        /// The log index that the state machine must apply before serving the read.
        index: Index,
    },
    /// Another node has become leader.
    Transferred {
        /// The transfer request.
        id: RequestId,
        /// The new leader, which may differ from the requested node.
        to: NodeId,
    },
}

/// The reason why a proposal, read or leadership transfer was rejected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, thiserror::Error)]
pub enum RequestError {
    /// This node doesn't know of a leader.
    #[error("no leader")]
    NoLeader,
    /// The node that received the request isn't the leader, or has stepped down.
    #[error("not the leader")]
    NotLeader,
    /// The leader has too many uncommitted bytes or too many pending reads.
    #[error("too many requests are waiting")]
    Full,
    /// The proposal exceeds the maximum entry size.
    #[error("too large")]
    TooLarge,
    /// The leader accepts no proposals during a leadership transfer.
    #[error("the lead is being transferred")]
    Transferring,
    /// The membership change is invalid, or not possible now.
    #[error(transparent)]
    Change(#[from] Unchanged),
    /// The target of the leadership transfer isn't a voter.
    #[error("{0} cannot lead")]
    BadTransferee(NodeId),
    /// The leadership transfer timed out, and this node is still the leader.
    #[error("the lead was not taken over in time")]
    Untransferred,
}

/// The reason why a membership change was rejected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, thiserror::Error)]
pub enum Unchanged {
    /// The change itself is invalid.
    #[error(transparent)]
    Unfit(#[from] ChangeError),
    /// The new leader has not yet committed an entry of its term, so it does not know the commit index.
    #[error("the leader has not committed anything yet")]
    Early,
    /// Another change is not committed yet.
    #[error("another change of the members is under way")]
    Pending,
    /// The learner's log is too far behind to make it a voter.
    #[error("{0} has not caught up with the leader")]
    Behind(NodeId),
    /// Too few voters in the proposed membership have responded recently, so the cluster couldn't commit
    /// anything after the change.
    #[error("{heard} of the voters were heard of, and {needed} would have to decide")]
    NoQuorum {
        /// The number of voters in the proposed membership that have responded, including this node if it is
        /// one of them.
        heard: u16,
        /// The size of the quorum.
        needed: u16,
    },
    /// The request required a specific membership (see `Change::Since`), but the membership has changed since
    /// then.
    #[error("the membership has changed meanwhile")]
    Outdated,
}

/// An inconsistency that can't occur in a correct cluster. It means that this node or a peer has lost data
/// from its disk. The node halts and reports the error.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Diverged {
    /// A leader's append conflicts with an entry that this node knows to be committed.
    #[error("leader {leader} overwrites entry {index}, but entries up to {commit} are committed here")]
    CommittedOverwritten {
        /// The leader that sent the conflicting append.
        leader: NodeId,
        /// The conflicting index.
        index: Index,
        /// This node's commit index.
        commit: Index,
    },
    /// Two nodes claim to be the leader of the same term.
    #[error("{first} and {second} both claim to lead {term}")]
    TwoLeaders {
        /// The term that both nodes claim to lead.
        term: Term,
        /// The leader that this node already knew of.
        first: NodeId,
        /// The second node that claims to be the leader.
        second: NodeId,
    },
    /// A snapshot conflicts with an entry that this node has committed.
    #[error("the snapshot of leader {leader} ends with {offered}, but {ours} is committed here")]
    OtherSnapshot {
        /// The leader that offered the snapshot.
        leader: NodeId,
        /// The last entry that the snapshot covers.
        offered: EntryId,
        /// The entry that this node has committed at the same index.
        ours: EntryId,
    },
    /// A follower acknowledged an index beyond the end of the leader's log.
    #[error("{peer} acknowledged entry {upto}, but the leader's log ends at {last}")]
    AcknowledgedTooMuch {
        /// The follower that sent the acknowledgment.
        peer: NodeId,
        /// The index that the follower acknowledged.
        upto: Index,
        /// The leader's last index.
        last: Index,
    },
    /// This node has lost entries that it acknowledged to the current leader. Either its disk was restored
    /// from an older copy, or the disk lost synced data.
    #[error(
        "this node lost log entries that it acknowledged: {leader} expects entry {acknowledged}, but the log ends at {last}"
    )]
    Forgotten {
        /// The leader whose heartbeat revealed the loss.
        leader: NodeId,
        /// The commit index in the leader's heartbeat. This node had acknowledged all entries up to this
        /// index.
        acknowledged: Index,
        /// The last index of this node's log.
        last: Index,
    },
}

/// The role of a node (§5.1, Figure 4).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Role {
    /// Replicates the leader's log, or waits for a leader to be elected.
    Follower,
    /// Before starting an election, asks its peers whether they would vote for it (dissertation §9.6).
    PreCandidate,
    /// Requests votes to become leader.
    Candidate,
    /// Accepts proposals and replicates them to the followers.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}
