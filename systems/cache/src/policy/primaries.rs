//! Chooses the preferred primary of each shard, so that the shards of a failed node are spread over the
//! survivors.
//!
//! A shard prefers the first of its *home nodes*, the nodes that the placement assigns to it. While that node
//! is unavailable, the shard prefers its least loaded member. For example, if one of three nodes fails, each
//! survivor takes over half of its shards.
//!
//! That choice doesn't depend on which survivor leads the shard now. So all nodes that can reach the same
//! peers propose the same successors, and a handover never causes another handover.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;

use crate::map::Map;

/// The load of one shard on a node of weight 1. The value is large, so that integer division by a weight
/// loses little precision.
const SHARD_LOAD: u64 = 1 << 32;

/// Returns the preferred primary of each shard, or `None` for a shard without an available member.
pub(super) fn preferred(map: &Map, available: &BTreeSet<NodeId>) -> Vec<Option<NodeId>> {
    let mut primaries: Vec<Option<NodeId>> =
        (0..map.shards.len()).map(|shard| regular_primary(map, shard, available)).collect();
    let mut counts: BTreeMap<NodeId, u64> = available.iter().map(|node| (*node, 0)).collect();
    for node in primaries.iter().flatten() {
        *counts.entry(*node).or_default() += 1;
    }

    for (primary, shard) in primaries.iter_mut().zip(&map.shards) {
        if primary.is_some() {
            continue;
        }
        // Pick the member with the lowest load for its weight. Avoid a node that is leaving, because it would
        // have to hand the shard over again. In an unsharded cluster, also avoid a node that holds only a
        // temporary copy, because each handover closes all client connections.
        let rank = |node: &NodeId| {
            let weight = map.traits.get(node).map_or(1, |traits| traits.weight.max(1));
            let is_spare = map.is_unsharded() && map.homes(0).all(|home| home != *node);
            (map.leaving.contains(node), is_spare, (counts[node] + 1) * SHARD_LOAD / u64::from(weight))
        };
        *primary = shard.members.intersection(available).copied().min_by_key(rank);
        if let Some(node) = primary {
            *counts.entry(*node).or_default() += 1;
        }
    }
    primaries
}

/// Returns the primary that a shard should have while its first home node is available. Returns `None` if the
/// primary has to be chosen by load instead.
fn regular_primary(map: &Map, shard: usize, available: &BTreeSet<NodeId>) -> Option<NodeId> {
    let home = map.homes(shard).next().filter(|home| available.contains(home))?;
    let current = &map.shards[shard];
    if current.members.contains(&home) {
        return Some(home);
    }
    // Keep the current primary. The home node is about to get a copy and take over, so a handover to any
    // other node would be wasted.
    current.primary.filter(|primary| available.contains(primary))
}
