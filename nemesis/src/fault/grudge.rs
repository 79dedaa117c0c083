//! The links that a partition cuts, and how their traffic is treated.

use std::collections::BTreeSet;
use std::fmt;

use itertools::{Itertools, iproduct};
use serde::{Deserialize, Serialize};

use crate::ids::{Link, NodeId, Nodes, list};

/// How a cut link treats traffic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sever {
    /// Bytes are buffered and arrive after the heal, as when TCP retransmits lost packets. This tests how the
    /// receiver handles stale messages from an earlier term or epoch.
    Hold,
    /// Open connections are reset, and new connections are rejected.
    Cut,
}

impl fmt::Display for Sever {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Sever::Hold => "hold",
            Sever::Cut => "cut",
        })
    }
}

/// The links that a partition cuts. The name is Jepsen's: a node with a grudge against another ignores its
/// messages.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Grudge {
    /// Splits the nodes into groups (blocks) that can't reach each other. A node that is in no block can
    /// reach all nodes.
    Blocks(Vec<Nodes>),
    /// Cuts exactly these one-way links.
    Links(BTreeSet<Link>),
}

impl Grudge {
    /// Returns the partition that isolates `node` from all other `nodes`.
    pub fn apart(node: NodeId, nodes: &Nodes) -> Grudge {
        Grudge::Blocks(vec![[node].into(), nodes.iter().copied().filter(|other| *other != node).collect()])
    }

    /// Returns all one-way links that the partition cuts.
    pub fn links(&self) -> BTreeSet<Link> {
        match self {
            Grudge::Links(links) => links.clone(),
            Grudge::Blocks(blocks) => {
                let between = blocks.iter().permutations(2).map(|pair| iproduct!(pair[0], pair[1]));
                between.flatten().map(|(from, to)| Link::new(*from, *to)).collect()
            }
        }
    }

    /// Returns all nodes that appear in the partition's blocks or links.
    pub fn nodes(&self) -> Nodes {
        match self {
            Grudge::Blocks(blocks) => blocks.iter().flatten().copied().collect(),
            Grudge::Links(links) => links.iter().flat_map(|link| [link.from, link.to]).collect(),
        }
    }
}

impl fmt::Display for Grudge {
    /// Formats blocks as in `n1 | n2 n3`, and links as in `n1→n2 n1→n3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grudge::Blocks(blocks) => f.write_str(&itertools::join(blocks.iter().map(list), " | ")),
            Grudge::Links(links) => f.write_str(&list(links)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::cluster;

    #[test]
    fn blocks_are_cut_from_each_other_in_both_directions() {
        let links = Grudge::apart(NodeId(2), &cluster(3)).links();
        let expected: BTreeSet<Link> =
            ["n1→n2", "n2→n1", "n3→n2", "n2→n3"].iter().map(|text| text.parse().unwrap()).collect();
        assert_eq!(links, expected);
    }
}
