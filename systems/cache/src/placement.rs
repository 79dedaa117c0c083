//! Placement: which nodes should hold which shard, and which of them should be its primary.
//!
//! [`place`] is deterministic, so all nodes compute the same result. Its goals, in order of priority, are:
//!
//! 1. **Balance.** No node holds more than its *quota*, which is its share of all copies by weight, rounded
//!    up. A node holds at most one copy of a shard, so any share beyond that is divided among the other
//!    nodes. Each node leads its share of the shards, rounded up or down.
//! 2. **Few moves.** As few copies as possible go to nodes that did not hold them.
//! 3. **Zones.** The copies of a shard are in different zones. No copy is moved only for that.
//! 4. **Few slot ranges.** A range is a run of neighbouring shards with the same primary. A change of the
//!    primary moves no copy, but interrupts the shard for a moment. Changing two primaries is therefore given
//!    the same cost as one extra range. If the primaries are already balanced, none of them changes.
//!
//! The first three goals are solved exactly, as a min-cost [`flow`]. The last is approximated
//! ([`primaries`]). A hash breaks ties, as in rendezvous hashing: it gives each node a position among the
//! shards, and the node prefers nearby shards. This keeps a node's shards adjacent, without favouring low or
//! high node IDs.
//!
//! A cluster can use consistent hashing instead: see [`Strategy`] and [`ring`]. The [`policy`](crate::policy)
//! decides when and in which order the copies are made.

mod flow;
mod moves;
mod primaries;
pub mod ring;

use std::collections::BTreeMap;

use raft::NodeId;

use flow::{Cost, DETAIL, Limits, MOVED};
pub use moves::{Load, Move, Rebalance, loads, moves, slot_ranges};

/// The nodes of each shard, its primary first.
pub type Assignment = Vec<Vec<NodeId>>;

/// The algorithm that assigns shards to nodes. It is chosen when a cluster is created.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Strategy {
    /// Balances the shards exactly, while moving as few copies as possible. See [`place`].
    #[default]
    Balanced,
    /// Consistent hashing: [`ring::place`].
    Ring,
}

impl Strategy {
    /// All strategies.
    pub const ALL: &[Strategy] = &[Strategy::Balanced, Strategy::Ring];

    /// Returns the name that flags and status output use.
    pub fn name(self) -> &'static str {
        match self {
            Strategy::Balanced => "balanced",
            Strategy::Ring => "ring",
        }
    }

    /// Finds a strategy by its name.
    pub fn from_name(name: &str) -> Option<Strategy> {
        Strategy::ALL.iter().copied().find(|strategy| strategy.name() == name)
    }
}

/// The properties of a node that affect placement.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct NodeSpec {
    /// The node's share of the shards, relative to other nodes. A node with weight 0 gets none.
    pub(crate) weight: u32,
    /// The failure domain, such as a rack or a data centre. A node without a zone is assumed to fail
    /// independently.
    pub(crate) zone: Option<String>,
}

impl Default for NodeSpec {
    fn default() -> NodeSpec {
        NodeSpec { weight: 1, zone: None }
    }
}

/// Computes the best assignment of shards to `nodes`, starting from `current`. Nodes that only appear in
/// `current` are treated as removed. `copies` is capped at the number of nodes with a nonzero weight.
pub fn place(nodes: &BTreeMap<NodeId, NodeSpec>, current: &[Vec<NodeId>], copies: usize) -> Assignment {
    let mut ids: Vec<NodeId> = nodes.iter().filter(|(_, spec)| spec.weight > 0).map(|(id, _)| *id).collect();
    ids.sort_by_key(|id| hash(*id));
    let copies = copies.min(ids.len());
    if copies == 0 {
        return vec![Vec::new(); current.len()];
    }
    let zones = ids.iter().enumerate().map(|(number, id)| {
        let zone = nodes[id].zone.as_ref();
        let first = ids.iter().position(|other| zone.is_some() && nodes[other].zone.as_ref() == zone);
        first.unwrap_or(number)
    });
    let zones: Vec<usize> = zones.collect();
    let weights: Vec<u64> = ids.iter().map(|id| nodes[id].weight.into()).collect();

    let limits = limits(&weights, &zones, current.len(), copies);
    let options: Vec<Vec<(usize, Cost)>> = current
        .iter()
        .enumerate()
        .map(|(shard, held)| {
            let cost = |id: &NodeId| {
                distance(*id, shard, current.len()) * DETAIL + if held.contains(id) { 0 } else { MOVED }
            };
            ids.iter().map(cost).enumerate().collect()
        })
        .collect();
    let members = flow::assign(&limits, &options, copies);

    let limits = self::limits(&weights, &zones, current.len(), 1);
    let number = |id: &NodeId| ids.iter().position(|other| other == id);
    let leaders: Vec<Option<usize>> = current.iter().map(|held| held.first().and_then(number)).collect();
    let primaries = primaries::choose(&limits, &members, &leaders);

    let shards = members.into_iter().zip(primaries);
    shards
        .map(|(members, primary)| {
            let mut members: Vec<NodeId> = members.into_iter().map(|node| ids[node]).collect();
            members.sort_by_key(|id| (*id != ids[primary], *id));
            members
        })
        .collect()
}

/// Computes each node's fair number of shard copies from its weight, rounded down (`share`) and up (`quota`).
/// `copies` is the number of copies per shard.
fn limits(weights: &[u64], zones: &[usize], shards: usize, copies: usize) -> Vec<Limits> {
    let all = shards as u64;
    let (mut rest, mut weight) = (all * copies as u64, weights.iter().sum::<u64>());
    // A node can hold only one copy of each shard. Cap any larger share at the number of shards, and divide
    // the remaining copies among the other nodes.
    let mut is_full = vec![false; weights.len()];
    while let Some(node) =
        (0..weights.len()).find(|node| !is_full[*node] && rest * weights[*node] > all * weight)
    {
        is_full[node] = true;
        rest -= all;
        weight -= weights[node];
    }
    // The conversion can't fail, because a share never exceeds `shards`.
    let whole = |share: u64| usize::try_from(share).unwrap_or(shards);
    let limits = weights.iter().zip(zones).zip(is_full);
    limits
        .map(|((own, zone), is_full)| {
            let (share, quota) =
                if is_full { (all, all) } else { (rest * own / weight, (rest * own).div_ceil(weight)) };
            Limits { share: whole(share), quota: whole(quota), zone: *zone }
        })
        .collect()
}

/// Returns the squared distance between a shard and a node's position, on a circle of 256 steps. Squaring
/// makes contiguous ranges the cheapest way to divide the shards.
fn distance(id: NodeId, shard: usize, shards: usize) -> Cost {
    let shard = (shard * 256 / shards) as u64;
    let apart = shard.abs_diff(hash(id) % 256);
    let apart = apart.min(256 - apart);
    Cost::from(apart * apart)
}

fn hash(id: NodeId) -> u64 {
    split_mix(u64::from(id.0).wrapping_mul(GAMMA))
}

/// Hashes a node together with a number below 2^32.
pub(crate) fn hash_pair(node: NodeId, number: u64) -> u64 {
    split_mix((u64::from(node.0) << 32) | number)
}

/// The increment of `SplitMix64`.
const GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the first output of `SplitMix64` for a seed. Different seeds have different outputs.
fn split_mix(seed: u64) -> u64 {
    let mixed = seed.wrapping_add(GAMMA);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests;
