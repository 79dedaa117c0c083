//! Coverage goals: situations that a search must reach for its result to be meaningful.

use std::sync::atomic::{AtomicU32, Ordering};

/// A situation that a profile can require the search to reach.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Milestone {
    /// A client received a response.
    Answered,
    /// A shard's primary and its membership changed together, as in a failover.
    Takeover,
    /// A deposed primary holds a response that it can never send.
    Void,
    /// A node joined a shard's set of replicas.
    Added,
    /// A primary handed a shard over to another member, without any membership change.
    HandedOver,
    /// A restarted process registered to replace its predecessor.
    Restarted,
    /// A key had expired when it was read.
    Expired,
    /// A shard lost its last copy.
    Lost,
    /// A member forced a takeover, even though that left the shard with too few in-sync replicas.
    Forced,
}

impl Milestone {
    /// A short description.
    pub fn name(self) -> &'static str {
        match self {
            Milestone::Answered => "an answer",
            Milestone::Takeover => "a takeover",
            Milestone::Void => "an answer that never leaves",
            Milestone::Added => "an added node",
            Milestone::HandedOver => "a handover",
            Milestone::Restarted => "a restart",
            Milestone::Expired => "an expired key",
            Milestone::Lost => "a lost shard",
            Milestone::Forced => "a forced takeover",
        }
    }
}

/// A bit set of the milestones reached so far, shared by all search threads.
#[derive(Debug, Default)]
pub(super) struct Reached(AtomicU32);

impl Reached {
    pub(super) fn note(&self, milestone: Milestone) {
        self.0.fetch_or(1 << milestone as u32, Ordering::Relaxed);
    }

    pub(super) fn has(&self, milestone: Milestone) -> bool {
        self.0.load(Ordering::Relaxed) & 1 << milestone as u32 != 0
    }
}
