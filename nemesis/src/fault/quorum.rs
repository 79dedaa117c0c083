//! Decides whether a majority of the cluster can still communicate while faults are active.

use std::collections::BTreeSet;

use super::Fault;
use super::spec::Outage;
use crate::ids::{Link, NodeId, Nodes};

impl Fault {
    /// True if clients can reach a running node that has two-way connections to a majority of `nodes`,
    /// counting itself.
    ///
    /// Faults that only slow a cluster down (packets, clocks, slow disks) leave a quorum.
    pub(crate) fn leaves_quorum(&self, nodes: &Nodes) -> bool {
        leave_quorum(&[self], nodes)
    }

    fn cuts(&self) -> BTreeSet<Link> {
        if let Fault::Partition { grudge, .. } = self {
            grudge.links().into_iter().collect()
        } else {
            BTreeSet::new()
        }
    }

    /// The nodes that are out of service while the fault is active.
    fn stopped_nodes(&self) -> Nodes {
        if self.kind().spec().outage == Outage::None { Nodes::new() } else { self.nodes() }
    }
}

/// Whether concurrent faults together leave a quorum: see [`Fault::leaves_quorum`].
pub(crate) fn leave_quorum(faults: &[&Fault], nodes: &Nodes) -> bool {
    leave_quorums(faults, std::slice::from_ref(nodes))
}

/// Like [`leave_quorum`], for a cluster with several roles. True if clients can reach a node that can reach a
/// majority of every role.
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
    use super::{leave_quorum, leave_quorums};
    use crate::fault::{Fault, Grudge, Sever};
    use crate::ids::{Link, NodeId, cluster};

    fn blocks(blocks: &[&[u16]]) -> Fault {
        let block = |block: &&[u16]| block.iter().copied().map(NodeId).collect();
        Fault::Partition { grudge: Grudge::Blocks(blocks.iter().map(block).collect()), sever: Sever::Hold }
    }

    #[test]
    fn quorum_survives_failure_of_a_minority() {
        let kill = |count: u16| Fault::Kill { nodes: cluster(count) };
        assert!(kill(1).leaves_quorum(&cluster(3)) && kill(2).leaves_quorum(&cluster(5)));
        assert!(!kill(2).leaves_quorum(&cluster(3)) && !kill(1).leaves_quorum(&cluster(1)));
    }

    #[test]
    fn quorum_is_lost_to_two_concurrent_faults() {
        let kill = |node: u16| Fault::Kill { nodes: [NodeId(node)].into() };
        let (one, two, apart) = (kill(1), kill(2), blocks(&[&[2], &[1, 3]]));
        assert!(one.leaves_quorum(&cluster(3)) && apart.leaves_quorum(&cluster(3)));
        assert!(!leave_quorum(&[&one, &two], &cluster(3)) && !leave_quorum(&[&one, &apart], &cluster(3)));
        assert!(leave_quorum(&[&two, &apart], &cluster(3)), "both affect the same node");
    }

    #[test]
    fn quorum_that_clients_cannot_reach_serves_nothing() {
        let cut = |count: u16| {
            let links = cluster(count).into_iter().map(|node| Link::new(NodeId::CLIENTS, node));
            Fault::Partition { grudge: Grudge::Links(links.collect()), sever: Sever::Hold }
        };
        assert!(cut(2).leaves_quorum(&cluster(3)) && !cut(3).leaves_quorum(&cluster(3)));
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
        assert!(blocks(&[&[1], &[2, 3]]).leaves_quorum(&cluster(3)));
        assert!(!blocks(&[&[1], &[2], &[3]]).leaves_quorum(&cluster(3)));
        assert!(!blocks(&[&[1, 2], &[3, 4]]).leaves_quorum(&cluster(4)));
        let one_way = Grudge::Links([Link::new(NodeId(1), NodeId(2))].into());
        assert!(Fault::Partition { grudge: one_way, sever: Sever::Hold }.leaves_quorum(&cluster(3)));
    }
}
