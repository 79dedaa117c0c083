//! The shapes of partitions.
//!
//! Each shape exposes bugs that real systems have had:
//! - An isolated leader may keep serving reads.
//! - With two halves, each side may believe that it has a majority.
//! - In a ring, each node can reach a different majority. A protocol that counts reachable nodes instead of
//!   votes elects two leaders.
//! - With a bridge, a single node decides which side wins.
//! - A node that can send but not receive, or the reverse, looks neither up nor down to a failure detector.

use std::str::FromStr;

use strum::{Display, IntoStaticStr, VariantArray};

use itertools::iproduct;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, RngExt};

use crate::fault::Grudge;
use crate::ids::{Link, NodeId, Nodes};

/// The shape of a partition, before nodes are assigned to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Shape {
    /// The leader on one side, all others on the other.
    IsolateLeader,
    /// One random node on one side, all others on the other.
    One,
    /// Two random sides of equal size, or with a difference of one.
    Halves,
    /// The leader is in the largest possible minority. The other nodes form a majority, and can elect a new
    /// leader.
    Majority,
    /// Every node receives messages from a different majority.
    Ring,
    /// Two sides that can't reach each other, and one node that is connected to both.
    Bridge,
    /// One node can send but not receive, or receive but not send.
    OneWay,
}

/// The reason that a fault's targets can't be selected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Impossible {
    /// The shape needs more nodes.
    #[error("a partition of shape `{shape}` needs {} nodes, but there are {nodes}", shape.min_nodes())]
    TooFew {
        /// The requested partition shape.
        shape: Shape,
        /// The number of nodes.
        nodes: usize,
    },
    /// There is currently no known leader. This may change.
    #[error("no leader is known")]
    NoLeader,
    /// The cluster is too small to keep a quorum while a member is replaced.
    #[error("replacing a member needs 3 nodes, but there are {nodes}")]
    TooFewMembers {
        /// The number of nodes.
        nodes: usize,
    },
    /// A single node has no links.
    #[error("a single node has no links")]
    NoLinks,
}

impl Shape {
    /// All shapes.
    pub(crate) const ALL: [Shape; 7] = *Shape::VARIANTS.as_array().unwrap();

    /// The name used in schedules.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the minimum number of nodes for this shape.
    pub(crate) fn min_nodes(self) -> usize {
        match self {
            Shape::Ring | Shape::Bridge => 3,
            _ => 2,
        }
    }

    /// Assigns nodes to the shape, and returns the links to cut. If no leader is known, a random node takes
    /// its place, except that [`Shape::IsolateLeader`] returns an error.
    pub(crate) fn grudge(
        self,
        nodes: &Nodes,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<Grudge, Impossible> {
        if nodes.len() < self.min_nodes() {
            return Err(Impossible::TooFew { shape: self, nodes: nodes.len() });
        }
        let leader = leader.filter(|leader| nodes.contains(leader));
        let mut order: Vec<NodeId> = nodes.iter().copied().collect();
        order.shuffle(rng);
        Ok(match self {
            Shape::IsolateLeader => Grudge::apart(leader.ok_or(Impossible::NoLeader)?, nodes),
            Shape::One => Grudge::apart(order[0], nodes),
            Shape::Halves => sides(&order, order.len() / 2),
            Shape::Majority => {
                order.sort_by_key(|node| Some(*node) != leader); // the sort is stable: only the leader moves
                sides(&order, (order.len() - 1) / 2 + usize::from(order.len() == 2))
            }
            Shape::Ring => ring(&order),
            Shape::Bridge => {
                let (_bridge, rest) = order.split_first().expect("a bridge has three nodes or more");
                sides(rest, rest.len() / 2)
            }
            Shape::OneWay => {
                let node = leader.filter(|_| rng.random()).or_else(|| order.choose(rng).copied());
                one_way(node.expect("there are two nodes or more"), nodes, rng.random())
            }
        })
    }
}

/// There is no shape with this name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown shape `{0}`; known: {known}", known = itertools::join(Shape::ALL, ", "))]
pub struct UnknownShape(String);

impl FromStr for Shape {
    type Err = UnknownShape;

    fn from_str(text: &str) -> Result<Shape, UnknownShape> {
        let found = Shape::ALL.into_iter().find(|shape| shape.name() == text);
        found.ok_or_else(|| UnknownShape(text.to_owned()))
    }
}

/// Separates the first `few` nodes from the rest.
fn sides(order: &[NodeId], few: usize) -> Grudge {
    let (here, there) = order.split_at(few);
    Grudge::Blocks(vec![here.iter().copied().collect(), there.iter().copied().collect()])
}

/// Places the nodes on a circle, where each receives only from the smallest majority centered on itself. If
/// that majority has an even size, the extra node is on the right. No two majorities are equal, because none
/// covers the whole circle.
fn ring(circle: &[NodeId]) -> Grudge {
    let (count, majority) = (circle.len(), circle.len() / 2 + 1);
    let right = majority / 2;
    let left = majority - 1 - right;
    let hears = |to: usize, from: usize| {
        let ahead = (from + count - to) % count;
        ahead <= right || count - ahead <= left
    };
    let pairs = iproduct!(0..count, 0..count);
    let cut = pairs.filter(|(from, to)| !hears(*to, *from));
    Grudge::Links(cut.map(|(from, to)| Link::new(circle[from], circle[to])).collect())
}

/// Cuts all links to `node` if it is `deaf`, otherwise all links from it.
fn one_way(node: NodeId, nodes: &Nodes, deaf: bool) -> Grudge {
    let others = nodes.iter().copied().filter(|other| *other != node);
    let heard = others.map(|other| Link::new(other, node));
    Grudge::Links(heard.map(|link| if deaf { link } else { link.reverse() }).collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use itertools::Itertools;
    use proptest::prelude::*;
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::ids::cluster;

    /// Returns the nodes that can still send to `node`, including itself.
    fn heard(nodes: &Nodes, cut: &BTreeSet<Link>, node: NodeId) -> Nodes {
        nodes.iter().copied().filter(|from| !cut.contains(&Link::new(*from, node))).collect()
    }

    fn symmetric(cut: &BTreeSet<Link>) -> bool {
        cut.iter().all(|link| cut.contains(&link.reverse()))
    }

    proptest! {
        #[test]
        fn shapes_have_their_defining_property(count in 2_u16..=9, who in 1_u16..=9, seed: u64) {
            let nodes = cluster(count);
            let leader = NodeId(1 + (who - 1) % count);
            let majority = nodes.len() / 2 + 1;
            for shape in Shape::ALL {
                let mut rng = ChaCha8Rng::seed_from_u64(seed);
                let grudge = match shape.grudge(&nodes, Some(leader), &mut rng) {
                    Ok(grudge) => grudge,
                    Err(why) => {
                        prop_assert!(nodes.len() < shape.min_nodes(), "{why}");
                        continue;
                    }
                };
                let cut = grudge.links();
                let hears: Vec<Nodes> = nodes.iter().map(|node| heard(&nodes, &cut, *node)).collect();
                let sizes = || hears.iter().map(Nodes::len).sorted().collect::<Vec<_>>();
                prop_assert!(!cut.is_empty(), "{shape} cuts nothing");
                prop_assert!(cut.iter().all(|link| link.from != link.to), "{shape} cuts a node from itself");
                match shape {
                    Shape::IsolateLeader => {
                        prop_assert!(symmetric(&cut));
                        prop_assert_eq!(heard(&nodes, &cut, leader), [leader].into());
                        prop_assert_eq!(cut.len(), 2 * (nodes.len() - 1));
                    }
                    Shape::One => {
                        prop_assert!(symmetric(&cut));
                        prop_assert_eq!(cut.len(), 2 * (nodes.len() - 1));
                    }
                    Shape::Halves => {
                        prop_assert!(symmetric(&cut));
                        prop_assert_eq!(hears.iter().unique().count(), 2);
                        prop_assert!(sizes()[nodes.len() - 1] - sizes()[0] <= 1);
                    }
                    Shape::Majority => {
                        prop_assert!(symmetric(&cut));
                        prop_assert!(heard(&nodes, &cut, leader).len() < majority);
                        if count > 2 {
                            prop_assert!(sizes()[nodes.len() - 1] >= majority);
                        }
                    }
                    Shape::Ring => {
                        prop_assert!(hears.iter().all(|heard| heard.len() == majority));
                        prop_assert!(hears.iter().all_unique(), "two nodes see the same majority");
                    }
                    Shape::Bridge => {
                        prop_assert!(symmetric(&cut));
                        let bridges: Vec<_> = hears.iter().filter(|heard| **heard == nodes).collect();
                        prop_assert_eq!(bridges.len(), 1);
                        let sides: Vec<_> = hears.iter().filter(|heard| **heard != nodes).unique().collect();
                        prop_assert_eq!(sides.len(), 2);
                        prop_assert_eq!((sides[0] & sides[1]).len(), 1, "only the bridge is on both sides");
                    }
                    Shape::OneWay => {
                        prop_assert!(cut.iter().all(|link| !cut.contains(&link.reverse())));
                        prop_assert_eq!(cut.len(), nodes.len() - 1);
                    }
                }
            }
        }
    }

    #[test]
    fn ring_majorities_overlap_and_differ() {
        let nodes = cluster(5);
        let grudge = Shape::Ring.grudge(&nodes, None, &mut ChaCha8Rng::seed_from_u64(7)).unwrap();
        let cut = grudge.links();
        for [one, other] in nodes.iter().array_combinations() {
            let (one, other) = (heard(&nodes, &cut, *one), heard(&nodes, &cut, *other));
            assert!(!(&one & &other).is_empty());
            assert_ne!(one, other);
        }
    }

    #[test]
    fn halves_include_every_split() {
        let nodes = cluster(4);
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let drawn: BTreeSet<BTreeSet<Link>> =
            (0..200).map(|_| Shape::Halves.grudge(&nodes, None, &mut rng).unwrap().links()).collect();
        let possible = nodes.iter().copied().combinations(2).map(|here| {
            let here: Nodes = here.into_iter().collect();
            Grudge::Blocks(vec![&nodes - &here, here]).links()
        });
        assert_eq!(drawn, possible.collect());
    }

    #[test]
    fn impossible_shape_is_rejected_with_the_reason() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let message = |shape: Shape, count, rng: &mut ChaCha8Rng| {
            shape.grudge(&cluster(count), None, rng).unwrap_err().to_string()
        };
        assert_eq!(
            message(Shape::Ring, 2, &mut rng),
            "a partition of shape `ring` needs 3 nodes, but there are 2"
        );
        assert_eq!(message(Shape::IsolateLeader, 3, &mut rng), "no leader is known");
        assert!("circle".parse::<Shape>().unwrap_err().to_string().contains("ring, bridge"));
    }
}
