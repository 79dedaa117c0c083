//! Messages between nodes.
//!
//! Every message travels in an [`Envelope`] with its sender's term, which can tell a leader that it was
//! deposed (§5.1). A reply only counts if its envelope has the receiver's current term, except for replies to
//! forwarded requests.

use std::fmt;

use bytes::Bytes;

use crate::checkpoint::Checkpoint;
use crate::entry::{Proposal, Suffix};
use crate::ids::{EntryId, Index, NodeId, RequestId, Term};
use crate::interface::RequestError;

/// A message with its sender, receiver and term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Envelope {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term.
    pub term: Term,
    /// The message.
    pub message: Message,
}

/// A Raft message. The paper's `AppendEntries` is split into [`Append`](Message::Append) and
/// [`Heartbeat`](Message::Heartbeat).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Message {
    /// Asks whether the receiver would vote for the sender in the next term (pre-vote, dissertation §9.6).
    RequestPreVote {
        /// The last entry of the sender's log.
        last: EntryId,
    },
    /// The reply to a pre-vote request. It isn't binding, so the sender may still vote for another node.
    PreVote {
        /// True if the sender would vote for the receiver.
        granted: bool,
    },
    /// Asks for a vote in this term (§5.2).
    RequestVote {
        /// The last entry of the candidate's log.
        last: EntryId,
        /// True if the election is part of a leadership transfer. Nodes then consider the request even if
        /// they have recently heard from the leader (dissertation §4.2.3).
        called: bool,
    },
    /// The reply to a vote request.
    Vote {
        /// True if the sender votes for the receiver.
        granted: bool,
    },
    /// Entries for the follower's log (§5.3).
    Append {
        /// The entries, and the entry that precedes them.
        suffix: Suffix,
        /// The leader's commit index.
        commit: Index,
    },
    /// Acknowledges an append. The follower's log is durable and matches the leader's log through `upto`.
    Matched {
        /// The last index that matches.
        upto: Index,
    },
    /// Rejection of an append: the follower lacks the entry before the new ones (§5.3).
    Diverged {
        /// The entry that preceded the rejected entries, and that the follower lacks.
        after: EntryId,
        /// The follower's last entry that could match the leader's log. The leader uses it to pick where to
        /// retry.
        probe: EntryId,
    },
    /// Sent by a leader at regular intervals, so that no follower starts an election (§5.2). Replies also
    /// confirm reads (dissertation §6.4).
    Heartbeat {
        /// The sequence number of this round of heartbeats. It increases within a term.
        round: u64,
        /// The commit index, but at most the last index that the follower has acknowledged.
        commit: Index,
    },
    /// The reply to a heartbeat.
    HeartbeatReply {
        /// The round number of the acknowledged heartbeat.
        round: u64,
    },
    /// The reply to a vote or pre-vote request, append, heartbeat or snapshot offer with a stale term. The
    /// reply's envelope carries the current term.
    Outdated,
    /// Forwards client proposals from a follower to the leader. The receiver never forwards them again.
    Forward {
        /// The proposals that the follower received from its clients.
        proposals: Vec<Proposal>,
    },
    /// Asks the leader for a read index, on behalf of a follower's clients.
    ForwardRead {
        /// The IDs of the read requests.
        ids: Vec<RequestId>,
    },
    /// Rejects forwarded proposals or reads.
    Rejected {
        /// The IDs of the rejected requests.
        ids: Vec<RequestId>,
        /// The reason for the rejection.
        why: RequestError,
    },
    /// The reply to `ForwardRead`. The receiver can serve the reads once it has applied `index`.
    ReadAt {
        /// The IDs of the read requests.
        ids: Vec<RequestId>,
        /// The log index that the receiver must apply before serving the reads.
        index: Index,
    },
    /// Tells the target of a leadership transfer to start an election immediately (dissertation §3.10).
    TimeoutNow,
    /// Tells a follower to fetch this snapshot, because the entries that it needs have been compacted (§7).
    Snapshot {
        /// The last entry and the membership that the snapshot covers.
        checkpoint: Checkpoint,
    },
    /// Asks for a chunk of a snapshot. The `replica` crate handles the download, and the core ignores this
    /// message.
    Fetch {
        /// The last entry that the snapshot covers.
        id: EntryId,
        /// The byte offset of the requested chunk.
        offset: u64,
    },
    /// A chunk of a snapshot.
    Piece {
        /// The last entry that the snapshot covers.
        id: EntryId,
        /// The chunk's byte offset in the snapshot.
        offset: u64,
        /// The size of the snapshot in bytes; 0 if the sender does not have it (any more).
        total: u64,
        /// The chunk.
        bytes: Bytes,
    },
    /// Asks for a chunk of an [attachment](crate::machine::Attachment).
    FetchAttachment {
        /// The number of the attachment, from 1.
        number: u64,
        /// The byte offset of the requested chunk.
        offset: u64,
    },
    /// A chunk of an attachment.
    AttachmentPiece {
        /// The number of the attachment.
        number: u64,
        /// The chunk's byte offset in the attachment.
        offset: u64,
        /// The chunk; empty if the sender does not have the attachment.
        bytes: Bytes,
    },
}

impl fmt::Display for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} → {} {}", self.from, self.term, self.to, self.message)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let yes = |granted: &bool| if *granted { "yes" } else { "no" };
        match self {
            Message::RequestPreVote { last } => write!(f, "RequestPreVote last={last}"),
            Message::PreVote { granted } => write!(f, "PreVote {}", yes(granted)),
            Message::RequestVote { last, called } => {
                write!(f, "RequestVote last={last}{}", if *called { " called" } else { "" })
            }
            Message::Vote { granted } => write!(f, "Vote {}", yes(granted)),
            Message::Append { suffix, commit } => {
                write!(f, "Append after={} [", suffix.after())?;
                for (place, entry) in suffix.entries().iter().enumerate() {
                    write!(f, "{}{entry}", if place == 0 { "" } else { " " })?;
                }
                write!(f, "] commit={commit}")
            }
            Message::Matched { upto } => write!(f, "Matched {upto}"),
            Message::Diverged { after, probe } => write!(f, "Diverged after={after} probe={probe}"),
            Message::Heartbeat { round, commit } => write!(f, "Heartbeat round={round} commit={commit}"),
            Message::HeartbeatReply { round } => write!(f, "HeartbeatReply round={round}"),
            Message::Outdated => f.write_str("Outdated"),
            Message::Forward { proposals } => write!(f, "Forward {}", proposals.len()),
            Message::ForwardRead { ids } => write!(f, "ForwardRead {}", ids.len()),
            Message::Rejected { ids, why } => write!(f, "Refused {}: {why}", ids.len()),
            Message::ReadAt { ids, index } => write!(f, "ReadAt {} index={index}", ids.len()),
            Message::TimeoutNow => f.write_str("TimeoutNow"),
            Message::Snapshot { checkpoint } => write!(f, "Snapshot {checkpoint}"),
            Message::Fetch { id, offset } => write!(f, "Fetch {id} offset={offset}"),
            Message::FetchAttachment { number, offset } => {
                write!(f, "FetchAttachment {number} offset={offset}")
            }
            Message::AttachmentPiece { number, offset, bytes } => {
                write!(f, "AttachmentPiece {number} offset={offset} bytes={}", bytes.len())
            }
            Message::Piece { id, offset, total, bytes } => {
                write!(f, "Piece {id} offset={offset} bytes={} of {total}", bytes.len())
            }
        }
    }
}
