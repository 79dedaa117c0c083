//! Voter sets and their majority quorums.
//!
//! Any two majorities of the same voters have a voter in common. All safety arguments of Raft rest on that:
//! the common voter remembers the vote, the entry or the term.

use std::collections::BTreeSet;

use crate::ids::NodeId;

/// A set of voters. An empty set never has a quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voters {
    nodes: BTreeSet<NodeId>,
    quorum: usize,
}

impl Default for Voters {
    /// No voters.
    fn default() -> Voters {
        Voters::new([])
    }
}

impl Voters {
    /// Creates a voter set whose quorum is a majority of `nodes`.
    pub fn new(nodes: impl IntoIterator<Item = NodeId>) -> Voters {
        let nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
        Voters { quorum: nodes.len() / 2 + 1, nodes }
    }

    /// Lowers the quorum to half of the voters, for `Bug::CountHalf`.
    pub(crate) fn miscounted(self) -> Voters {
        Voters { quorum: (self.nodes.len() / 2).max(1), ..self }
    }

    /// How many voters make a quorum.
    pub(crate) fn quorum(&self) -> usize {
        self.quorum
    }

    /// Whether these nodes contain a quorum.
    pub(crate) fn decide(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.nodes.intersection(nodes).count() >= self.quorum()
    }

    /// Returns the highest value that a quorum has reached, where `of` gives each voter's value. For example,
    /// if three voters have the values 9, 7 and 5, the result is 7.
    pub fn reached<T: Ord + Default>(&self, of: impl Fn(NodeId) -> T) -> T {
        let mut values: Vec<T> = self.nodes.iter().map(|node| of(*node)).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.into_iter().nth(self.quorum() - 1).unwrap_or_default()
    }

    /// Whether `node` is a voter.
    pub fn contains(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// The voters, in order.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.iter().copied()
    }

    /// The number of voters.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether there are no voters, as on a node that belongs to no cluster yet.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: u16) -> Voters {
        Voters::new((1..=count).map(NodeId))
    }

    #[test]
    fn quorums_share_a_voter() {
        for count in 1..=7_u16 {
            let voters = voters(count);
            let subsets: Vec<BTreeSet<NodeId>> = (0_u32..1 << count)
                .map(|mask| voters.iter().filter(|node| mask >> (node.0 - 1) & 1 == 1).collect())
                .filter(|subset| voters.decide(subset))
                .collect();
            for a in &subsets {
                for b in &subsets {
                    assert!(!a.is_disjoint(b), "{a:?} and {b:?} of {count} voters");
                }
            }
        }
    }

    #[test]
    fn quorum_reached_by_its_slowest_member() {
        let matched = [7_u64, 3, 9, 1, 5];
        assert_eq!(voters(5).reached(|node| matched[usize::from(node.0) - 1]), 5);
        assert_eq!(voters(4).reached(|node| matched[usize::from(node.0) - 1]), 3);
        assert_eq!(voters(1).reached(|_| 4_u64), 4);
    }
}
