//! The Raft properties that `Invariants` checks, and the errors that report their violations.

use std::fmt;

use strum::{Display, IntoStaticStr};

use crate::ids::{EntryId, Index, NodeId, RequestId, Term};

/// A property that must hold in every cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr)]
pub enum Property {
    /// At most one leader in a term (§5.2).
    #[strum(serialize = "election safety")]
    ElectionSafety,
    /// A leader never overwrites or drops an entry of its own log (§5.3).
    #[strum(serialize = "leader append-only")]
    LeaderAppendOnly,
    /// Two logs that hold the same entry hold the same entries before it (§5.3).
    #[strum(serialize = "log matching")]
    LogMatching,
    /// The leader of a later term has all entries that were committed before (§5.4).
    #[strum(serialize = "leader completeness")]
    LeaderCompleteness,
    /// No two nodes apply different entries at one index (§5.4.3).
    #[strum(serialize = "state machine safety")]
    StateMachineSafety,
    /// A committed entry is in the logs of a quorum, and stays there (§5.3).
    #[strum(serialize = "quorum holds")]
    QuorumHolds,
    /// A node's term never decreases, its vote in a term never changes, and its commit index never goes back
    /// (Figure 2).
    #[strum(serialize = "no way back")]
    NoWayBack,
    /// A node applies each entry once, without gaps (§5.3).
    #[strum(serialize = "applied in order")]
    AppliedInOrder,
    /// After a restart, a node remembers everything that its messages promised (Figure 2, "persistent
    /// state").
    #[strum(serialize = "promises kept")]
    PromisesKept,
    /// A read sees everything that was committed before it was submitted (dissertation §6.4).
    #[strum(serialize = "reads are current")]
    ReadsAreCurrent,
    /// A node starts an election only after a quorum granted its pre-vote (dissertation §9.6).
    #[strum(serialize = "terms are granted")]
    TermsAreGranted,
    /// At most one membership change is uncommitted (dissertation §4.1).
    #[strum(serialize = "one change at a time")]
    OneChange,
}

impl Property {
    /// Returns the property's name. Properties from Figure 3 use the paper's names.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// A violated property, with the nodes and entries that show it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Violation {
    /// Violates [`Property::ElectionSafety`].
    #[error("{first} and {second} both became leader in term {}", .term.0)]
    TwoLeaders {
        /// The term that has two leaders.
        term: Term,
        /// The first leader.
        first: NodeId,
        /// The second leader.
        second: NodeId,
    },
    /// Violates [`Property::LeaderAppendOnly`].
    #[error(
        "{leader} deleted {} from its own log while it was the leader of term {}",
        Entry(*.lost), .term.0
    )]
    LeaderRewrote {
        /// The leader that deleted the entry.
        leader: NodeId,
        /// The term in which it was the leader.
        term: Term,
        /// The first deleted entry.
        lost: EntryId,
    },
    /// Violates [`Property::LogMatching`]: two entries with the same ID and different content.
    #[error("{node} and {first} have different contents for {}", Entry(*.entry))]
    OneNameTwoEntries {
        /// The ID that both entries have.
        entry: EntryId,
        /// The first node that had an entry with this ID.
        first: NodeId,
        /// The node whose entry has different content.
        node: NodeId,
    },
    /// Violates [`Property::LogMatching`]: the same entry with different predecessors.
    #[error("{} follows {} on {node}, but {} on {first}", Entry(*.entry), Entry(*.before), Entry(*.other))]
    TwoPasts {
        /// The entry that both nodes have.
        entry: EntryId,
        /// The first node that had the entry.
        first: NodeId,
        /// The entry's predecessor on `first`.
        other: EntryId,
        /// The node where the predecessor differs.
        node: NodeId,
        /// The entry's predecessor on `node`.
        before: EntryId,
    },
    /// Violates [`Property::LogMatching`]: an entry is stored at an index that doesn't match its ID.
    #[error("{node} stored {} at log index {place}", Entry(*.entry))]
    OutOfPlace {
        /// The node that stored the entry.
        node: NodeId,
        /// The ID of the misplaced entry.
        entry: EntryId,
        /// The index at which the entry is stored.
        place: Index,
    },
    /// Violates [`Property::LeaderCompleteness`].
    #[error(
        "{leader} became leader in term {} without {}, which was committed by term {}",
        .term.0, Entry(*.entry), .committed.0
    )]
    LeaderLacks {
        /// The leader that lacks a committed entry.
        leader: NodeId,
        /// The leader's term.
        term: Term,
        /// The committed entry that is missing from the leader's log.
        entry: EntryId,
        /// The entry was committed in this term or earlier.
        committed: Term,
    },
    /// Violates [`Property::StateMachineSafety`].
    #[error("{node} committed {}, but {first} had committed {}", Entry(*.entry), Entry(*.other))]
    TwoCommitted {
        /// The second node to commit the index.
        node: NodeId,
        /// The entry that `node` committed.
        entry: EntryId,
        /// The first node to commit the index.
        first: NodeId,
        /// The entry that `first` committed.
        other: EntryId,
    },
    /// Violates [`Property::StateMachineSafety`].
    #[error("{node} applied {}, but {}", Entry(*.entry), Committed(*.committed))]
    ExecutedOther {
        /// The node that applied the wrong entry.
        node: NodeId,
        /// The entry that was applied.
        entry: EntryId,
        /// The committed entry at that index, if any. If the ID is the same, the content differs.
        committed: Option<EntryId>,
    },
    /// Violates [`Property::StateMachineSafety`]: a snapshot ends with an entry that is not committed.
    #[error("{node} has a snapshot that ends with {}, but {}", Entry(*.base), Committed(*.committed))]
    OtherBase {
        /// The node that has the snapshot.
        node: NodeId,
        /// The last entry of the snapshot.
        base: EntryId,
        /// The committed entry at that index, if any.
        committed: Option<EntryId>,
    },
    /// Violates [`Property::OneChange`].
    #[error("{node} has {count} uncommitted membership changes after log index {committed}")]
    ManyChanges {
        /// The node whose log has several uncommitted membership changes.
        node: NodeId,
        /// The number of uncommitted changes.
        count: usize,
        /// The highest commit index of any node.
        committed: Index,
    },
    /// Violates [`Property::StateMachineSafety`]: a node deletes an entry that it knows to be committed.
    #[error("{node} deleted {}, which was committed", Entry(*.entry))]
    CommittedDropped {
        /// The node that deleted the entry.
        node: NodeId,
        /// The committed entry that was deleted.
        entry: EntryId,
    },
    /// Violates [`Property::QuorumHolds`].
    #[error(
        "{} is committed, but only {holders} of the required {quorum} nodes have it (detected on {node})",
        Entry(*.entry)
    )]
    NoQuorum {
        /// The committed entry that too few voters have.
        entry: EntryId,
        /// The node that committed or lost the entry.
        node: NodeId,
        /// The number of voters that have the entry.
        holders: usize,
        /// The size of the quorum.
        quorum: usize,
    },
    /// Violates [`Property::NoWayBack`].
    #[error("{node} went back from term {} to term {}", .from.0, .to.0)]
    TermFell {
        /// The node whose term decreased.
        node: NodeId,
        /// The node's previous term.
        from: Term,
        /// The node's new, lower term.
        to: Term,
    },
    /// Violates [`Property::NoWayBack`].
    #[error(
        "{node} voted for {first} in term {}, but later had {} in the same term",
        .term.0, Vote(*.second)
    )]
    VoteChanged {
        /// The node whose vote changed.
        node: NodeId,
        /// The term in which the vote changed.
        term: Term,
        /// The candidate that the node originally voted for.
        first: NodeId,
        /// The node's new vote, or `None` if the vote was cleared.
        second: Option<NodeId>,
    },
    /// Violates [`Property::NoWayBack`].
    #[error("the commit index of {node} went back from {from} to {to}")]
    CommitFell {
        /// The node whose commit index decreased.
        node: NodeId,
        /// The previous commit index.
        from: Index,
        /// The new, lower commit index.
        to: Index,
    },
    /// Violates [`Property::NoWayBack`].
    #[error("{node} committed log index {commit}, but its log ends with {}", Entry(*.last))]
    CommitBeyondLog {
        /// The node whose commit index is past the end of its log.
        node: NodeId,
        /// The node's commit index.
        commit: Index,
        /// The last entry in the node's log.
        last: EntryId,
    },
    /// Violates [`Property::AppliedInOrder`].
    #[error("{node} applied {}, but the next index to apply was {due}", Entry(*.entry))]
    OutOfTurn {
        /// The node that skipped or repeated an entry.
        node: NodeId,
        /// The entry that was applied out of order.
        entry: EntryId,
        /// The next index to apply.
        due: Index,
    },
    /// Violates [`Property::PromisesKept`].
    #[error("{node} voted for both {first} and {second} in term {}", .term.0)]
    VotedTwice {
        /// The node that voted twice.
        node: NodeId,
        /// The term of both votes.
        term: Term,
        /// The first candidate that the node voted for.
        first: NodeId,
        /// The second candidate that the node voted for.
        second: NodeId,
    },
    /// Violates [`Property::PromisesKept`].
    #[error("{node} voted for {candidate} in term {}, but had {} after a restart", .term.0, Vote(*.found))]
    VoteForgotten {
        /// The node that lost its vote in a restart.
        node: NodeId,
        /// The term of the lost vote.
        term: Term,
        /// The candidate that the node voted for before the restart.
        candidate: NodeId,
        /// The vote that the node recovered from its disk.
        found: Option<NodeId>,
    },
    /// Violates [`Property::PromisesKept`].
    #[error(
        "{node} sent messages in term {}, but was back in term {} after a restart",
        .promised.0, .found.0
    )]
    TermForgotten {
        /// The node that restarted with an older term.
        node: NodeId,
        /// The highest term that the node must have persisted, given the messages it sent before the restart.
        promised: Term,
        /// The term that the node recovered from its disk.
        found: Term,
    },
    /// Violates [`Property::PromisesKept`].
    #[error("{node} acknowledged {}, but no longer had it after a restart", Entry(*.entry))]
    EntryForgotten {
        /// The node that lost an acknowledged entry in a restart.
        node: NodeId,
        /// The last entry that the node had acknowledged.
        entry: EntryId,
    },
    /// Violates [`Property::PromisesKept`].
    #[error("{node} acknowledged log index {upto}, but its log ends with {}", Entry(*.last))]
    AcknowledgedMissing {
        /// The node that acknowledged an entry that it doesn't have.
        node: NodeId,
        /// The acknowledged index.
        upto: Index,
        /// The last entry in the node's log.
        last: EntryId,
    },
    /// Violates [`Property::TermsAreGranted`].
    #[error(
        "{node} started an election for term {} with only {consented} of the required {quorum} pre-votes",
        .term.0
    )]
    TermNotGranted {
        /// The node that started an election without a quorum of pre-votes.
        node: NodeId,
        /// The term of the election.
        term: Term,
        /// The number of pre-votes granted, including the node's own.
        consented: usize,
        /// The size of the quorum.
        quorum: usize,
    },
    /// Violates [`Property::ReadsAreCurrent`].
    #[error("{node} served a read at log index {index} after index {committed} was committed")]
    ReadTooOld {
        /// The node that served the stale read.
        node: NodeId,
        /// The ID of the read request.
        read: RequestId,
        /// The read index that the node returned.
        index: Index,
        /// The commit index when the read was submitted.
        committed: Index,
    },
}

/// Formats an entry ID as `entry 2 of term 3`, for readers who don't know the notation `2@t3`.
struct Entry(EntryId);

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} of term {}", self.0.index, self.0.term.0)
    }
}

struct Committed(Option<EntryId>);

impl fmt::Display for Committed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(entry) => {
                write!(f, "a different entry, of term {}, is committed at that index", entry.term.0)
            }
            None => f.write_str("that index is not committed"),
        }
    }
}

struct Vote(Option<NodeId>);

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(node) => write!(f, "a vote for {node}"),
            None => f.write_str("no vote"),
        }
    }
}

impl Violation {
    /// Returns the violated property.
    pub fn property(&self) -> Property {
        match self {
            Violation::TwoLeaders { .. } => Property::ElectionSafety,
            Violation::LeaderRewrote { .. } => Property::LeaderAppendOnly,
            Violation::OneNameTwoEntries { .. }
            | Violation::TwoPasts { .. }
            | Violation::OutOfPlace { .. } => Property::LogMatching,
            Violation::LeaderLacks { .. } => Property::LeaderCompleteness,
            Violation::TwoCommitted { .. }
            | Violation::ExecutedOther { .. }
            | Violation::OtherBase { .. }
            | Violation::CommittedDropped { .. } => Property::StateMachineSafety,
            Violation::NoQuorum { .. } => Property::QuorumHolds,
            Violation::TermFell { .. }
            | Violation::VoteChanged { .. }
            | Violation::CommitFell { .. }
            | Violation::CommitBeyondLog { .. } => Property::NoWayBack,
            Violation::OutOfTurn { .. } => Property::AppliedInOrder,
            Violation::VotedTwice { .. }
            | Violation::VoteForgotten { .. }
            | Violation::TermForgotten { .. }
            | Violation::EntryForgotten { .. }
            | Violation::AcknowledgedMissing { .. } => Property::PromisesKept,
            Violation::ReadTooOld { .. } => Property::ReadsAreCurrent,
            Violation::TermNotGranted { .. } => Property::TermsAreGranted,
            Violation::ManyChanges { .. } => Property::OneChange,
        }
    }
}
