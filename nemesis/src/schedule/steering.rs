//! Steers an election toward a chosen node, using only a partition.
//!
//! Some bugs only show if the wrong node wins: one whose log is behind, or an earlier leader with entries
//! that were never committed. Left alone, a cluster rarely elects such a node, because another candidate is
//! usually faster.
//!
//! A steering partition isolates the leader, and also cuts the followers off from each other. Only the
//! favorite can still reach all of them, so no other node can collect a majority. A correct system may still
//! deny it the votes.
//!
//! This takes at least four nodes. With three, any two connected nodes are a majority, so the partition only
//! isolates the leader. The two followers then compete, and their logs usually decide the election.

use itertools::iproduct;
use rand::Rng;
use rand::seq::IteratorRandom as _;

use crate::fault::{Fault, Grudge};
use crate::ids::{Link, NodeId, Nodes};

const MIN_NODES: usize = 4;

/// The node that a partition helps to win the next election.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Favorite {
    /// The node that the previous fault stopped or isolated. It is behind the others, and may have been the
    /// leader.
    Previous,
    /// A random follower.
    One,
}

/// Extends a partition that isolates the leader, so that only `favorite` can reach the other followers. If
/// `favorite` isn't a follower, a random follower is used. Returns `None` if the cluster is too small.
pub(super) fn steer(isolation: &Fault, favorite: Option<NodeId>, rng: &mut impl Rng) -> Option<Fault> {
    let Fault::Partition { grudge: grudge @ Grudge::Blocks(blocks), sever } = isolation else { return None };
    let followers: &Nodes = blocks.get(1)?;
    if followers.len() + 1 < MIN_NODES {
        return None;
    }
    let favorite = match favorite {
        Some(node) if followers.contains(&node) => node,
        _ => *followers.iter().choose(rng)?,
    };
    let voters = followers.iter().copied().filter(|node| *node != favorite);
    let between_voters = iproduct!(voters.clone(), voters).filter(|(from, to)| from != to);
    let mut links = grudge.links();
    links.extend(between_voters.map(|(from, to)| Link::new(from, to)));
    Some(Fault::Partition { grudge: Grudge::Links(links), sever: *sever })
}
