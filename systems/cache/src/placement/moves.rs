//! Compares two assignments, to preview a rebalance.

use std::collections::BTreeMap;
use std::fmt;

use raft::NodeId;
use serde::{Deserialize, Serialize};

/// One step of a rebalance, which changes a shard's nodes or its primary.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Move {
    /// A node gets a copy.
    Copy {
        /// The number of the shard.
        shard: usize,
        /// The node that gives up its copy, or `None` if the shard gains a copy.
        from: Option<NodeId>,
        /// The node that gets a copy.
        to: NodeId,
    },
    /// A node gives up a copy, and no other node gets one.
    Remove {
        /// The number of the shard.
        shard: usize,
        /// The node that gives up its copy.
        from: NodeId,
    },
    /// Another node becomes the primary.
    Lead {
        /// The number of the shard.
        shard: usize,
        /// The current primary, if any.
        from: Option<NodeId>,
        /// The new primary. If it needs a copy, the `Copy` move comes first.
        to: NodeId,
    },
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Move::Copy { shard, from: Some(from), to } => {
                write!(f, "shard {shard}: copy from {from} to {to}")
            }
            Move::Copy { shard, from: None, to } => write!(f, "shard {shard}: new copy on {to}"),
            Move::Remove { shard, from } => write!(f, "shard {shard}: remove copy from {from}"),
            Move::Lead { shard, from: Some(from), to } => {
                write!(f, "shard {shard}: primary from {from} to {to}")
            }
            Move::Lead { shard, from: None, to } => write!(f, "shard {shard}: first primary {to}"),
        }
    }
}

/// Returns the moves that turn `current` into `next`, ordered by shard.
pub fn moves(current: &[Vec<NodeId>], next: &[Vec<NodeId>]) -> Vec<Move> {
    let mut moves = Vec::new();
    for (shard, (old, new)) in current.iter().zip(next).enumerate() {
        let mut left = old.iter().copied().filter(|node| !new.contains(node));
        let joined = new.iter().copied().filter(|node| !old.contains(node));
        moves.extend(joined.map(|to| Move::Copy { shard, from: left.next(), to }));
        moves.extend(left.map(|from| Move::Remove { shard, from }));
        if let Some(to) = new.first().copied().filter(|to| old.first() != Some(to)) {
            moves.push(Move::Lead { shard, from: old.first().copied(), to });
        }
    }
    moves
}

/// The amount of data that moves between two assignments.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Rebalance {
    /// The number of shards that are copied to at least one new node.
    pub shards: usize,
    /// The number of copies that go to a new node.
    pub copies: usize,
    /// The number of copies in the new assignment.
    pub total_copies: usize,
    /// The number of shards that get a different primary.
    pub primaries: usize,
}

impl Rebalance {
    /// Counts the moves from one assignment to another.
    pub fn between(current: &[Vec<NodeId>], next: &[Vec<NodeId>]) -> Rebalance {
        let mut rebalance = Rebalance::default();
        for (old, new) in current.iter().zip(next) {
            let copies = new.iter().filter(|node| !old.contains(node)).count();
            rebalance.shards += usize::from(copies > 0);
            rebalance.copies += copies;
            rebalance.total_copies += new.len();
            rebalance.primaries += usize::from(old.first() != new.first());
        }
        rebalance
    }
}

/// The number of shards on a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Load {
    /// The number of shards that the node has a copy of.
    pub copies: usize,
    /// The number of shards that the node leads.
    pub primaries: usize,
}

/// Returns each node's load before and after a change. Nodes that are in neither assignment are omitted.
pub fn loads(current: &[Vec<NodeId>], next: &[Vec<NodeId>]) -> BTreeMap<NodeId, [Load; 2]> {
    let mut loads: BTreeMap<NodeId, [Load; 2]> = BTreeMap::new();
    for (side, shards) in [current, next].into_iter().enumerate() {
        for members in shards {
            for (place, node) in members.iter().enumerate() {
                let load = &mut loads.entry(*node).or_default()[side];
                load.copies += 1;
                load.primaries += usize::from(place == 0);
            }
        }
    }
    loads
}

/// The number of slot ranges: runs of neighbouring shards with the same primary.
pub fn slot_ranges(shards: &[Vec<NodeId>]) -> usize {
    shards.chunk_by(|one, next| one.first() == next.first()).count()
}
