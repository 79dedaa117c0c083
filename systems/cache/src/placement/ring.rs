//! Consistent hashing: a hash ring with virtual nodes (Karger et al., 1997).
//!
//! The ring is the circle of all 64-bit numbers. The shards are spaced evenly around it, and each node is
//! hashed to many points on it, its *virtual nodes*. To place a shard, walk clockwise from the shard. The
//! first node that the walk meets is the primary, and the next distinct nodes are the replicas.
//!
//! A node's points depend only on its own number and weight. So a join or a removal doesn't reorder the other
//! nodes, and every copy that moves goes to the new node or comes from the removed one. Unlike
//! [`place`](super::place), the ring doesn't need the current assignment, but its balance is only
//! statistical.
//!
//! All nodes of a cluster must compute the same result, so the hash function and the positions can never
//! change. With 256 shards, shard `s` is at `s * 2^56`. Virtual node `i` of node `n`, with `i` counting from
//! 0, is at the first output of `SplitMix64` for the seed `n * 2^32 + i`.

use std::collections::BTreeMap;

use raft::NodeId;

use super::{Assignment, NodeSpec, hash_pair};

/// The number of virtual nodes per unit of weight in a cluster.
pub const VIRTUAL_NODES: u32 = 100;

/// Assigns each shard to `copies` nodes, or to all nodes if there are fewer.
///
/// A node has `virtual_nodes` points for each unit of its weight. The walk skips a node whose zone already
/// has a copy, and returns to the skipped nodes only if there are fewer zones than copies.
pub fn place(
    nodes: &BTreeMap<NodeId, NodeSpec>,
    shards: usize,
    copies: usize,
    virtual_nodes: u32,
) -> Assignment {
    // A clockwise walk from a shard meets each node first at that node's nearest point, so compute only those
    // points. This avoids sorting the whole ring, which has millions of points if the weights are high.
    let mut walks: Vec<Vec<(u64, NodeId)>> = vec![Vec::new(); shards];
    for (node, spec) in nodes {
        let points = spec.weight.saturating_mul(virtual_nodes);
        for (walk, distance) in walks.iter_mut().zip(distances(*node, points, shards)) {
            walk.push((distance, *node));
        }
    }

    let mut assignment = Vec::with_capacity(shards);
    for mut walk in walks {
        walk.sort_unstable();
        let candidates = walk.into_iter().map(|(_, node)| node);
        assignment.push(choose(candidates, nodes, copies));
    }
    assignment
}

/// Returns the clockwise distance from each shard to the node's nearest point, or nothing if the node has no
/// points.
fn distances(node: NodeId, points: u32, shards: usize) -> Vec<u64> {
    if shards == 0 {
        return Vec::new();
    }

    // Each shard begins an arc that ends at the next shard. Only the first point in each arc matters.
    let mut first_in_arc: Vec<Option<u64>> = vec![None; shards];
    for number in 0..points {
        let point = hash_pair(node, number.into());
        let first = &mut first_in_arc[arc_of(point, shards)];
        *first = Some(first.map_or(point, |first| first.min(point)));
    }

    // If the node has no point in a shard's arc, use its next point clockwise. The last shards wrap around to
    // the lowest point.
    let Some(mut nearest) = first_in_arc.iter().flatten().next().copied() else { return Vec::new() };
    let mut distances = vec![0; shards];
    for shard in (0..shards).rev() {
        nearest = first_in_arc[shard].unwrap_or(nearest);
        distances[shard] = nearest.wrapping_sub(position(shard, shards));
    }
    distances
}

/// Returns the position of a shard on the ring.
fn position(shard: usize, shards: usize) -> u64 {
    let position = ((shard as u128) << 64).div_ceil(shards as u128);
    u64::try_from(position).expect("a shard's number is less than the number of shards")
}

/// Returns the last shard at or before a point.
fn arc_of(point: u64, shards: usize) -> usize {
    let shard = (u128::from(point) * shards as u128) >> 64;
    usize::try_from(shard).expect("the result is less than the number of shards")
}

/// Takes the first `copies` candidates, preferring zones that have no copy yet.
fn choose(
    candidates: impl Iterator<Item = NodeId>,
    nodes: &BTreeMap<NodeId, NodeSpec>,
    copies: usize,
) -> Vec<NodeId> {
    let mut chosen: Vec<NodeId> = Vec::new();
    let mut skipped = Vec::new();
    for node in candidates {
        if chosen.len() == copies {
            break;
        }
        let zone = &nodes[&node].zone;
        if zone.is_some() && chosen.iter().any(|other| nodes[other].zone == *zone) {
            skipped.push(node);
        } else {
            chosen.push(node);
        }
    }
    chosen.extend(skipped);
    chosen.truncate(copies);
    chosen
}

#[cfg(test)]
mod tests;
