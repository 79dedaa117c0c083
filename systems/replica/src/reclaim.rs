//! Frees the disk space and memory that a state no longer needs.
//!
//! Snapshots are normally triggered by the growth of the log. But one small entry, such as a compaction, can
//! shrink the state from gigabytes to nothing, and the old snapshot and log would then stay until enough new
//! writes have arrived. Reclaiming takes a snapshot of the current state regardless of the log's size. Once
//! that snapshot is durable, it removes the older snapshots and the log segments that it covers.
//!
//! Reclaiming is local to one node and doesn't change the replicated state.

use raft::{Checkpoint, Index, StateMachine};
use wal::{Disk, DiskError};

use crate::replica::Replica;

/// The reason for reclaiming disk space, which determines how much of the log is kept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reclaim {
    /// The state has shrunk. A snapshot of the larger state that is still being written is cancelled. The log
    /// keeps its usual number of recent entries, so that a node that was down briefly can catch up.
    Shrunk,
    /// An operator has asked to free as much space as possible. Of the entries that the snapshot covers, the
    /// log keeps only those that a connected follower still needs.
    All,
}

/// The progress of the latest [`Replica::reclaim`] request.
#[derive(Debug, Default)]
pub(crate) enum Reclaiming {
    #[default]
    Idle,
    /// Waiting for a durable snapshot that includes this index.
    Waiting(Index, Reclaim),
    Done(Result<(), DiskError>),
}

impl Reclaiming {
    /// True if a reclaim request is waiting for a snapshot that is newer than index `latest`.
    pub(crate) fn needs_snapshot_after(&self, latest: Index) -> bool {
        matches!(self, Reclaiming::Waiting(wanted, _) if latest < *wanted)
    }

    /// Fails the pending reclaim request, if any. Otherwise, the replica would keep retrying the snapshot on
    /// a full disk.
    pub(crate) fn fail(&mut self, failure: DiskError) {
        if let Reclaiming::Waiting(..) = self {
            *self = Reclaiming::Done(Err(failure));
        }
    }
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Starts to free space at the next [`flush`](Replica::flush). Overlapping requests are merged, and
    /// [`take_reclaimed`](Replica::take_reclaimed) returns one result for all of them.
    pub fn reclaim(&mut self, amount: Reclaim) {
        // Cancel a snapshot in progress only if the state has shrunk. If `Reclaim::All` cancelled it too, a
        // client that keeps retrying could prevent any snapshot from finishing.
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
    pub fn take_reclaimed(&mut self) -> Option<Result<(), DiskError>> {
        match std::mem::take(&mut self.reclaiming) {
            Reclaiming::Done(result) => Some(result),
            unfinished => {
                self.reclaiming = unfinished;
                None
            }
        }
    }

    /// Removes older snapshots and compacted log segments once the requested snapshot is durable. Must not be
    /// called while a log write is in progress.
    pub(crate) fn finish_reclaiming(&mut self) {
        let Reclaiming::Waiting(wanted, amount) = self.reclaiming else { return };
        // Wait until the snapshot is recent enough and has been reported to the Raft core. Until then, the
        // core still offers the older snapshot to followers, so that file must stay.
        let latest = self.wal.snapshot().map_or(Index(0), Checkpoint::index);
        if latest < wanted || latest != self.snapshots.reported {
            return;
        }

        if amount == Reclaim::All {
            self.raft.discard_tail();
        }
        self.raft.free_discarded_entries();
        // Delete all older snapshots, even if a peer is fetching one. That peer restarts with the new
        // snapshot.
        self.wal.drop_snapshots(|_| false);
        // Remove the compacted segments now. This normally happens before the next write, which may never
        // come on an idle node.
        self.forget_segments();
        self.reclaiming = Reclaiming::Done(Ok(()));
    }
}
