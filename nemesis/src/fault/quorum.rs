//! Decides whether a majority of the cluster can still communicate while faults are active.

use std::collections::BTreeSet;

use super::Fault;
use super::properties::Outage;
use crate::ids::{Link, NodeId, Nodes};

impl Fault {
    fn cuts(&self) -> BTreeSet<Link> {
        if let Fault::Partition { grudge, .. } = self {
            grudge.links().into_iter().collect()
        } else {
            BTreeSet::new()
        }
    }

    /// The nodes that are out of service while the fault is active.
    fn stopped_nodes(&self) -> Nodes {
        if self.kind().properties().outage == Outage::None { Nodes::new() } else { self.nodes() }
    }
}

/// True if, while these faults are active, clients can reach a running node that has two-way connections to a
/// majority of every role, counting itself.
///
/// Faults that only slow a cluster down (packets, clocks, slow disks) leave a quorum.
pub(crate) fn leave_quorums(faults: &[&Fault], roles: &[Nodes]) -> bool {
    let disruption = Disruption::new(faults);
    let mut reached = roles.iter().flatten().filter(|node| disruption.connects(NodeId::CLIENTS, **node));
    reached.any(|node| roles.iter().all(|role| disruption.reaches_majority(*node, role)))
}

/// The nodes and links that a set of concurrent faults makes unavailable.
pub(crate) struct Disruption {
    stopped: Nodes,
    cut: BTreeSet<Link>,
}

impl Disruption {
    pub(crate) fn new(faults: &[&Fault]) -> Disruption {
        Disruption {
            stopped: faults.iter().flat_map(|fault| fault.stopped_nodes()).collect(),
            cut: faults.iter().flat_map(|fault| fault.cuts()).collect(),
        }
    }

    /// True if both nodes are running, and neither direction between them is cut.
    pub(crate) fn connects(&self, one: NodeId, other: NodeId) -> bool {
        let link = Link::new(one, other);
        [link, link.reverse()]
            .iter()
            .all(|link| !self.stopped.contains(&link.from) && !self.cut.contains(link))
    }

    pub(crate) fn reaches_majority(&self, node: NodeId, role: &Nodes) -> bool {
        role.iter().filter(|other| self.connects(node, **other)).count() > role.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::leave_quorums;
    use crate::fault::{Fault, Grudge, Sever};
    use crate::ids::{Link, NodeId, cluster};

    fn blocks(blocks: &[&[u16]]) -> Fault {
        let block = |block: &&[u16]| block.iter().copied().map(NodeId).collect();
        Fault::Partition { grudge: Grudge::Blocks(blocks.iter().map(block).collect()), sever: Sever::Hold }
    }

    #[test]
    fn quorum_survives_failure_of_a_minority() {
        let kill = |count: u16| Fault::Kill { nodes: cluster(count) };
        assert!(leave_quorums(&[&kill(1)], &[cluster(3)]) && leave_quorums(&[&kill(2)], &[cluster(5)]));
        assert!(!leave_quorums(&[&kill(2)], &[cluster(3)]) && !leave_quorums(&[&kill(1)], &[cluster(1)]));
    }

    #[test]
    fn quorum_is_lost_to_two_concurrent_faults() {
        let kill = |node: u16| Fault::Kill { nodes: [NodeId(node)].into() };
        let (one, two, apart) = (kill(1), kill(2), blocks(&[&[2], &[1, 3]]));
        assert!(leave_quorums(&[&one], &[cluster(3)]) && leave_quorums(&[&apart], &[cluster(3)]));
        assert!(
            !leave_quorums(&[&one, &two], &[cluster(3)]) && !leave_quorums(&[&one, &apart], &[cluster(3)])
        );
        assert!(leave_quorums(&[&two, &apart], &[cluster(3)]), "both affect the same node");
    }

    #[test]
    fn quorum_that_clients_cannot_reach_serves_nothing() {
        let cut = |count: u16| {
            let links = cluster(count).into_iter().map(|node| Link::new(NodeId::CLIENTS, node));
            Fault::Partition { grudge: Grudge::Links(links.collect()), sever: Sever::Hold }
        };
        assert!(leave_quorums(&[&cut(2)], &[cluster(3)]) && !leave_quorums(&[&cut(3)], &[cluster(3)]));
    }

    #[test]
    fn each_role_needs_its_own_quorum() {
        let roles = [cluster(3), [NodeId(4)].into()];
        let kill = |node: u16| Fault::Kill { nodes: [NodeId(node)].into() };
        assert!(leave_quorums(&[&kill(1)], &roles) && !leave_quorums(&[&kill(4)], &roles));
        assert!(!leave_quorums(&[&blocks(&[&[1, 2, 3], &[4]])], &roles));
    }

    #[test]
    fn quorum_survives_partition_with_a_majority_side() {
        assert!(leave_quorums(&[&blocks(&[&[1], &[2, 3]])], &[cluster(3)]));
        assert!(!leave_quorums(&[&blocks(&[&[1], &[2], &[3]])], &[cluster(3)]));
        assert!(!leave_quorums(&[&blocks(&[&[1, 2], &[3, 4]])], &[cluster(4)]));
        let one_way = Grudge::Links([Link::new(NodeId(1), NodeId(2))].into());
        assert!(leave_quorums(&[&Fault::Partition { grudge: one_way, sever: Sever::Hold }], &[cluster(3)]));
    }
}
