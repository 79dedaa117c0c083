//! The log entries of a cluster that uses the hash ring.
//!
//! A release without the ring would assign shards to different nodes, so it must never take part in a ring
//! cluster. Two rules ensure that:
//!
//! * [`RingEntry::Select`] has [feature level](raft::StateMachine::level) 1. It enters the log only if every
//!   member supports it, and an older node that joins later halts when it reaches the entry.
//! * An older node may propose its registration before it halts. So a ring cluster ignores a plain
//!   [`Proposal::Register`], and accepts only [`RingEntry::Register`], which an older node can't write.
//!
//! An unsharded cluster uses the second rule too. A release that has the ring but not the unsharded mode only
//! writes [`RingEntry::Register`] once its map uses the ring, which never happens in an unsharded cluster.
//! Any other cluster has neither entry in its log.

use raft::{Bugs, Index};
use serde::{Deserialize, Serialize};

use super::{Map, Proposal};
use crate::placement::Strategy;

/// A log entry in format version 2, which releases without the hash ring can't read or write.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RingEntry {
    /// Selects the ring, unless the shards have already been assigned or the cluster is unsharded.
    Select,
    /// A [`Proposal::Register`] from a process that supports the ring.
    Register(Proposal),
}

impl Map {
    /// Applies the log entry at `index`. Returns true if the map changed.
    pub(super) fn apply_ring_entry(&mut self, index: Index, entry: &RingEntry, bugs: Bugs) -> bool {
        match entry {
            RingEntry::Select if self.is_founded() || self.excludes_old_releases() => false,
            RingEntry::Select => {
                self.strategy = Strategy::Ring;
                self.version = index;
                true
            }
            RingEntry::Register(proposal) => self.apply(index, proposal, bugs),
        }
    }

    /// True if the cluster ignores this proposal unless it is wrapped in a [`RingEntry::Register`].
    pub(super) fn needs_ring_entry(&self, proposal: &Proposal) -> bool {
        self.excludes_old_releases() && matches!(proposal, Proposal::Register { .. })
    }

    /// True if the ring or the unsharded mode has been selected.
    pub(super) fn excludes_old_releases(&self) -> bool {
        self.strategy == Strategy::Ring || self.is_unsharded()
    }
}
