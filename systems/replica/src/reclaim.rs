//! Frees the disk space and memory that a state no longer needs.
//!
//! Snapshots are normally triggered by the growth of the log. But one small entry, such as a compaction, can
//! shrink the state from gigabytes to nothing, and the old snapshot and log would then stay until enough new
//! writes have arrived. Reclaiming takes a snapshot of the current state regardless of the log's size. Once
//! that snapshot is durable, it removes the older snapshots and the log segments that it covers.
//!
//! Reclaiming is local to one node and doesn't change the replicated state.

use raft::{Checkpoint, Index, StateMachine};
use wal::{Disk, Failure};

use crate::replica::Replica;

/// The reason for reclaiming space, which decides how much is freed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Reclaim {
    /// The state has shrunk. A snapshot of the larger state that is still being written is cancelled. The
    /// usual tail of the log stays, so that a node that was down briefly can catch up.
    Shrunk,
    /// An operator has asked for all space. The log keeps only the entries that a connected follower still
    /// needs.
    All,
}

/// The progress of the latest request.
#[derive(Debug, Default)]
pub(crate) enum Reclaiming {
    #[default]
    Idle,
    /// Waiting for a durable snapshot that includes this index.
    Waiting(Index, Reclaim),
    Done(Result<(), Failure>),
}

impl Reclaiming {
    /// True if the snapshot with this index is too old for the request.
    pub(crate) fn needs_snapshot_after(&self, latest: Index) -> bool {
        matches!(self, Reclaiming::Waiting(wanted, _) if latest < *wanted)
    }

    /// Ends the request, so that a full disk isn't retried in a loop.
    pub(crate) fn fail(&mut self, failure: Failure) {
        if let Reclaiming::Waiting(..) = self {
            *self = Reclaiming::Done(Err(failure));
        }
    }
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Starts to free space at the next [`flush`](Replica::flush). Overlapping requests are merged, and
    /// [`take_reclaimed`](Replica::take_reclaimed) returns one result for all of them.
    pub fn reclaim(&mut self, amount: Reclaim) {
        // An operator's requests don't cancel anything, or a client that retries could prevent all snapshots.
        if amount == Reclaim::Shrunk {
            self.cancel_snapshot();
        }
        let amount = match self.reclaiming {
            Reclaiming::Waiting(_, earlier) => amount.max(earlier),
            Reclaiming::Idle | Reclaiming::Done(_) => amount,
        };
        self.reclaiming = Reclaiming::Waiting(self.applied, amount);
    }

    /// Returns the result of [`reclaim`](Replica::reclaim) once it has finished. It fails if the snapshot
    /// can't be written, which doesn't affect the replica otherwise.
    pub fn take_reclaimed(&mut self) -> Option<Result<(), Failure>> {
        match std::mem::take(&mut self.reclaiming) {
            Reclaiming::Done(result) => Some(result),
            unfinished => {
                self.reclaiming = unfinished;
                None
            }
        }
    }

    /// Removes the old files if the requested snapshot is durable. No write of the log may be in progress.
    pub(crate) fn finish_reclaiming(&mut self) {
        let Reclaiming::Waiting(wanted, amount) = self.reclaiming else { return };
        // A fetched snapshot can be ahead of the state. Until the core knows it, the core still offers the
        // older one.
        let latest = self.wal.snapshot().map_or(Index(0), Checkpoint::index);
        if latest < wanted || latest != self.snapshots.reported {
            return;
        }

        if amount == Reclaim::All {
            self.raft.discard_tail();
        }
        self.raft.free_discarded_entries();
        // A peer that is still fetching an older snapshot starts over with this one, which is smaller.
        self.wal.drop_snapshots(|_| false);
        // An idle node has no next write that would remove the segments.
        self.forget_segments();
        self.reclaiming = Reclaiming::Done(Ok(()));
    }
}
