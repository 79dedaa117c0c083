//! The neighbours that the workload `broadcast` suggests to the nodes.

use history::NodeId;
use serde_json::{Map, Value, json};

/// The shape of the neighbour graph.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "lowercase")]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Topology {
    /// A square grid, in which each node has up to four neighbours.
    Grid,
    /// A chain, in which each node is linked to the previous and the next node.
    Line,
    /// A full mesh, in which each node is linked to all other nodes.
    Total,
    /// The same as `Tree2`.
    Tree,
    /// A binary tree, in which each node is linked to its parent and its children.
    Tree2,
    /// A tree in which each node has up to three children.
    Tree3,
    /// A tree in which each node has up to four children.
    Tree4,
}

impl Topology {
    /// Returns a JSON object that maps each node's name to its neighbours.
    pub(crate) fn of(self, nodes: &[NodeId]) -> Value {
        let neighbours = |position| {
            let positions = self.neighbours(position, nodes.len());
            json!(positions.into_iter().filter_map(|other| nodes.get(other)).collect::<Vec<_>>())
        };
        let all =
            nodes.iter().enumerate().map(|(position, node)| (node.name().to_string(), neighbours(position)));
        all.collect::<Map<_, _>>().into()
    }

    /// Returns the indexes of a node's neighbours, in Maelstrom's order. Some indexes may be out of range.
    fn neighbours(self, node: usize, count: usize) -> Vec<usize> {
        let tree = |children: usize| {
            let parent = node.checked_sub(1).map(|before| before / children);
            parent.into_iter().chain(node * children + 1..=node * children + children).collect()
        };
        match self {
            Topology::Grid => {
                let side = (count - 1).isqrt() + 1;
                let right = (node % side + 1 < side).then_some(node + 1);
                let left = (!node.is_multiple_of(side)).then(|| node - 1);
                [Some(node + side), node.checked_sub(side), right, left].into_iter().flatten().collect()
            }
            Topology::Line => node.checked_sub(1).into_iter().chain([node + 1]).collect(),
            Topology::Total => (0..count).filter(|other| *other != node).collect(),
            Topology::Tree | Topology::Tree2 => tree(2),
            Topology::Tree3 => tree(3),
            Topology::Tree4 => tree(4),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_nodes_have_maelstroms_neighbours() {
        let nodes: Vec<NodeId> = (0..5).map(NodeId).collect();
        let grid = json!({"n0": ["n3", "n1"], "n1": ["n4", "n2", "n0"], "n2": ["n1"], "n3": ["n0", "n4"], "n4": ["n1", "n3"]});
        assert_eq!(Topology::Grid.of(&nodes), grid);
        let tree =
            json!({"n0": ["n1", "n2", "n3"], "n1": ["n0", "n4"], "n2": ["n0"], "n3": ["n0"], "n4": ["n1"]});
        assert_eq!(Topology::Tree3.of(&nodes), tree);
        assert_eq!(Topology::Line.of(&nodes)["n4"], json!(["n3"]));
        assert_eq!(Topology::Grid.of(&nodes[..1]), json!({"n0": []}));
    }
}
