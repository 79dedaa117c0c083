//! Chooses the preferred primary of each shard, so that the shards of a failed node are spread over the
//! survivors.
//!
//! A shard prefers its first home node. While that node is unavailable, the shard prefers its least loaded
//! member. For example, if one of three nodes fails, each survivor takes over half of its shards.
//!
//! That choice doesn't depend on which survivor leads the shard now. So all nodes that hear the same peers
//! propose the same successors, and a handover never causes another handover.

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;

use crate::map::Map;

/// The load of one shard on a node of weight 1. It is large enough to be divided by any weight.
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
        // A node that is being removed would have to hand the shard over again, so it comes last. The same
        // goes for a spare node, which matters in an unsharded cluster because each handover closes all
        // connections.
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

/// Returns the primary that a shard should have while its first home node is available.
fn regular_primary(map: &Map, shard: usize, available: &BTreeSet<NodeId>) -> Option<NodeId> {
    let home = map.homes(shard).next().filter(|home| available.contains(home))?;
    let current = &map.shards[shard];
    if current.members.contains(&home) {
        return Some(home);
    }
    // The home node is about to get a copy, so a handover to any other node would be wasted.
    current.primary.filter(|primary| available.contains(primary))
}
