//! Cluster features that older releases don't support, and that a Raft log entry must therefore enable:
//! collections, streams and the unsharded mode.
//!
//! An *unsharded* cluster keeps all keys in one shard, so that clients can treat its primary as a standalone
//! Redis. The rules of the map and of replication are the same as for any other shard.

use raft::Index;
use serde::{Deserialize, Serialize};

use super::Map;
use crate::placement::Strategy;

/// A feature that changes the messages between nodes. Each feature includes the previous ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) enum Feature {
    Collections,
    Streams,
    Unsharded,
}

impl Feature {
    /// Returns the [feature level](raft::StateMachine::level) that introduced this feature.
    pub(super) fn level(self) -> u32 {
        match self {
            Feature::Collections => 2,
            Feature::Streams | Feature::Unsharded => 3,
        }
    }
}

impl Map {
    /// True if nodes may send each other lists, sets, sorted sets and pub/sub messages. See
    /// [`Machine::enable_collections`](super::Machine::enable_collections).
    pub fn has_collections(&self) -> bool {
        self.feature >= Some(Feature::Collections)
    }

    /// True if nodes may send each other changes to Redis streams. See
    /// [`Machine::enable_streams`](super::Machine::enable_streams).
    pub fn has_streams(&self) -> bool {
        self.feature >= Some(Feature::Streams)
    }

    /// True if shard 0 has all keys of all databases. This can't change once the cluster [is
    /// founded](Map::is_founded).
    pub fn is_unsharded(&self) -> bool {
        self.feature == Some(Feature::Unsharded)
    }

    /// Applies the log entry at `index`, which enables a feature. Returns true if the map changed.
    pub(crate) fn enable(&mut self, index: Index, feature: Feature) -> bool {
        if self.feature >= Some(feature) {
            return false;
        }
        if feature == Feature::Unsharded {
            if self.is_founded() || self.strategy == Strategy::Ring {
                return false;
            }
            self.shards.truncate(1);
        }
        self.feature = Some(feature);
        self.version = index;
        true
    }

    /// In an unsharded cluster, makes the current primary the preferred primary by moving it to the front of
    /// the shard's home nodes. This prevents a handover back to an earlier primary, which would close every
    /// client's connection without balancing any load.
    pub(super) fn prefer_current_primary(&mut self) {
        if self.is_unsharded()
            && let Some(homes) = self.placement.homes.first_mut()
        {
            let primary = self.shards[0].primary;
            homes.sort_by_key(|home| Some(*home) != primary);
        }
    }
}
