//! Coverage goals: situations that a search must reach for its result to be meaningful.
//!
//! A profile whose bounds are too tight would pass trivially. Each profile therefore lists the situations
//! that it is meant to test, and is only *valid* if all of them occurred.

use std::sync::atomic::{AtomicU32, Ordering};

use strum::{Display, IntoStaticStr};

/// A situation that a profile can require the search to reach.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr)]
pub enum Milestone {
    /// A node becomes leader.
    #[strum(serialize = "a leader")]
    Leader,
    /// A node becomes leader while another still leads, in an older term.
    #[strum(serialize = "two leaders at once")]
    TwoLeaders,
    /// A leader steps down.
    #[strum(serialize = "a deposed leader")]
    Deposed,
    /// The node that received a client write applied it and responded.
    #[strum(serialize = "an answered write")]
    WriteAnswered,
    /// A read was answered.
    #[strum(serialize = "an answered read")]
    ReadAnswered,
    /// An op was forwarded to the leader.
    #[strum(serialize = "a forwarded op")]
    Forwarded,
    /// Entries of a log were replaced by those of another leader.
    #[strum(serialize = "overwritten entries")]
    Overwritten,
    /// A leader commits an entry from an earlier term.
    #[strum(serialize = "a committed entry of an old term")]
    OldEntryCommitted,
    /// A node crashed while it was writing.
    #[strum(serialize = "a write lost in a crash")]
    WriteLost,
    /// A node crashed in the middle of a write: term and vote are on disk, the entries are not.
    #[strum(serialize = "a write torn in a crash")]
    WriteTorn,
    /// A node restarted from a disk that was not empty.
    #[strum(serialize = "a restart")]
    Restarted,
    /// A message was delivered, and a copy stayed in flight to be delivered again.
    #[strum(serialize = "a duplicated message")]
    Duplicated,
    /// A message was lost on a FIFO link.
    #[strum(serialize = "a lost message")]
    Lost,
    /// The addition of a member was committed.
    #[strum(serialize = "an added member")]
    Added,
    /// The removal of a member was committed.
    #[strum(serialize = "a removed member")]
    Removed,
    /// The promotion of a learner to voter was committed.
    #[strum(serialize = "a promoted learner")]
    Promoted,
    /// The entry that leaves a joint consensus configuration was committed.
    #[strum(serialize = "the end of a joint membership")]
    JointLeft,
    /// The beginning of a log was replaced by a snapshot.
    #[strum(serialize = "a compacted log")]
    Compacted,
    /// A node installed a snapshot from another node.
    #[strum(serialize = "an installed snapshot")]
    SnapshotInstalled,
    /// Leadership was transferred, and the old leader knows the new one.
    #[strum(serialize = "a transfer of leadership")]
    Transferred,
    /// A transfer of leadership failed, and the leader stayed.
    #[strum(serialize = "a failed transfer of leadership")]
    TransferFailed,
    /// A read was answered by lease, without a message to other nodes.
    #[strum(serialize = "a read by lease")]
    LeaseRead,
}

impl Milestone {
    /// A short description.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// A bit set of milestones.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Milestones(u32);

impl Milestones {
    pub(crate) fn from_milestone(milestone: Milestone) -> Milestones {
        Milestones(1 << milestone as u32)
    }

    pub(crate) fn add(&mut self, milestone: Milestone) {
        self.0 |= 1 << milestone as u32;
    }

    pub(crate) fn has(self, milestone: Milestone) -> bool {
        self.0 >> milestone as u32 & 1 == 1
    }
}

/// A bit set of the milestones reached so far, shared by all search threads.
#[derive(Debug, Default)]
pub(crate) struct Reached(AtomicU32);

impl Reached {
    pub(crate) fn add(&self, milestones: Milestones) {
        // Milestones are rarely new, so check first to avoid a contended write.
        if self.0.load(Ordering::Relaxed) | milestones.0 != self.0.load(Ordering::Relaxed) {
            self.0.fetch_or(milestones.0, Ordering::Relaxed);
        }
    }

    pub(crate) fn so_far(&self) -> Milestones {
        Milestones(self.0.load(Ordering::Relaxed))
    }
}
