//! Claims: the resources that a fault holds exclusively while it is active.

use std::collections::BTreeSet;

use crate::fault::{Fault, NodeFault};
use crate::ids::{Link, NodeId};

/// A resource that only one fault at a time may act on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Claim {
    /// A node's process. Claimed by faults that terminate it, pause it, may make it halt, or replace its
    /// member.
    Life(NodeId),
    /// The clocks of a node.
    Clocks(NodeId),
    /// A node's leadership.
    Leadership(NodeId),
    /// The speed of a node's disk.
    Pace(NodeId),
    /// The connectivity of a link.
    Link(Link),
    /// The delay, loss and other conditions that a `packets` fault applies to a link.
    Conditions(Link),
    /// The right to run the system file's commands on a node. They could change anything, so a node can have
    /// only one custom or `maintenance` fault at a time.
    Commands(NodeId),
}

impl Fault {
    /// Returns the resources that this fault acts on.
    pub(crate) fn claims(&self) -> BTreeSet<Claim> {
        match self {
            Fault::Partition { grudge, .. } => grudge.links().into_iter().map(Claim::Link).collect(),
            Fault::Packets { links, .. } => links.iter().copied().map(Claim::Conditions).collect(),
            Fault::Membership { node } => [Claim::Life(*node)].into(),
            Fault::Request { .. } => BTreeSet::new(),
            _ => {
                let harmed = self.node_fault().into_iter();
                harmed
                    .flat_map(|(node_fault, nodes)| nodes.iter().map(move |node| node_fault.claim(*node)))
                    .collect()
            }
        }
    }

    /// True if the two faults share a claim, and so must not overlap.
    pub(crate) fn clashes_with(&self, other: &Fault) -> bool {
        !self.claims().is_disjoint(&other.claims())
    }
}

impl NodeFault {
    fn claim(&self, node: NodeId) -> Claim {
        match self {
            NodeFault::Clock(_) => Claim::Clocks(node),
            NodeFault::Transfer => Claim::Leadership(node),
            NodeFault::SlowDisk(_) => Claim::Pace(node),
            NodeFault::Maintenance(_) | NodeFault::Custom(_) => Claim::Commands(node),
            _ => Claim::Life(node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Grudge, Pace, Sever};
    use crate::ids::{Nodes, cluster};

    #[test]
    fn only_one_fault_stops_a_node_at_a_time() {
        let n1 = || Nodes::from([NodeId(1)]);
        let down = [
            NodeFault::Kill,
            NodeFault::Pause,
            NodeFault::Power,
            NodeFault::FullDisk,
            NodeFault::BitFlip,
            NodeFault::Restart,
        ];
        for (one, other) in itertools::iproduct!(&down, &down) {
            assert!(one.on(n1()).clashes_with(&other.on(n1())), "{one:?} and {other:?}");
            assert!(!one.on(n1()).clashes_with(&other.on([NodeId(2)].into())));
        }
        let replaced = Fault::Membership { node: NodeId(1) };
        assert!(
            down.into_iter().all(|node_fault| node_fault.on(n1()).clashes_with(&replaced)),
            "a member is not killed while it is replaced"
        );
        assert!(!replaced.clashes_with(&Fault::Membership { node: NodeId(2) }));
        let slow = NodeFault::SlowDisk(Pace::Stuck).on(n1());
        assert!(!slow.clashes_with(&NodeFault::Power.on(n1())));
        assert!(slow.clashes_with(&slow));
    }

    #[test]
    fn link_has_one_cut_and_one_set_of_conditions() {
        let cut =
            |node| Fault::Partition { grudge: Grudge::apart(NodeId(node), &cluster(3)), sever: Sever::Hold };
        assert!(cut(1).clashes_with(&cut(2)), "both cut n1→n2");
        let links = [Link::new(NodeId(1), NodeId(2))].into();
        let conditions = Fault::Packets {
            links,
            conditions: crate::fault::LinkConditions { loss: 5, ..Default::default() },
        };
        assert!(!conditions.clashes_with(&cut(1)));
        assert!(conditions.clashes_with(&conditions));
    }
}
