//! Chooses the order in which a partition's links are restored.
//!
//! In a real network, links don't all recover at the same time. In the worst order, a deposed leader hears
//! from its followers before its successor. Their delayed responses may seem to confirm that it is still the
//! leader.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::thread::sleep;
use std::time::Duration;

use nemesis::{Link, LinkCounts, NodeId, Nodes, Target as _};

use super::Cluster;
use crate::cluster::addresses::Links;
use crate::cluster::interface::protocol::NodeStatus;

/// The timeout for asking nodes who leads. It is short because the links stay cut meanwhile.
const STATUS_TIMEOUT: Duration = Duration::from_millis(250);
/// The delay before the outgoing links of competing leaders are restored. Until then, a deposed leader
/// receives messages only from followers.
const FOLLOWERS_FIRST: Duration = Duration::from_millis(250);

impl Cluster {
    /// Restores these links, and returns how much traffic was blocked on each.
    pub(super) fn restore_in_order(
        &mut self,
        links: &BTreeSet<Link>,
    ) -> io::Result<BTreeMap<Link, LinkCounts>> {
        // Restore all links together unless each pair of nodes has its own proxies. With shared proxies, a
        // link may carry traffic in both directions, so the order can't be controlled.
        if self.system.spec().links != Links::PerPair {
            return self.place.heal_partition(links);
        }
        let ends = links
            .iter()
            .flat_map(|link| [link.from, link.to])
            .filter(|end| *end != NodeId::CLIENTS)
            .collect();
        let running = self.states(&ends)?.into_iter().filter(|process| !process.still());
        let running = running.map(|process| process.node).collect();
        let statuses = self.wait_for(self.probes.statuses_within(running, STATUS_TIMEOUT));
        let (first, last) = in_order(links, &statuses);
        let mut counts = self.place.heal_partition(&first)?;
        if !last.is_empty() {
            sleep(FOLLOWERS_FIRST);
            counts.extend(self.place.heal_partition(&last)?);
        }
        Ok(counts)
    }
}

/// Splits the links into those to restore first and last. If several nodes claim leadership, their outgoing
/// links come last.
fn in_order(links: &BTreeSet<Link>, statuses: &[(NodeId, NodeStatus)]) -> (BTreeSet<Link>, BTreeSet<Link>) {
    let leaders = statuses.iter().filter(|(_, status)| status.leader == status.member);
    let leaders: Nodes = leaders.map(|(node, _)| *node).collect();
    links.iter().partition(|link| leaders.len() < 2 || !leaders.contains(&link.from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_leader_hears_its_followers_first() {
        let links: BTreeSet<Link> =
            [(1, 2), (1, 3), (2, 1), (3, 1)].map(|(a, b)| Link::new(NodeId(a), NodeId(b))).into();
        let first = |leaders: [u64; 3]| {
            let status = |(number, leader): (u16, u64)| {
                (
                    NodeId(number),
                    NodeStatus { member: number.into(), term: 1, leader, version: String::new() },
                )
            };
            let (first, last) = in_order(&links, &(1..).zip(leaders).map(status).collect::<Vec<_>>());
            assert_eq!(&first | &last, links);
            first.iter().map(Link::to_string).collect::<Vec<String>>()
        };
        assert_eq!(first([1, 2, 2]), ["n3→n1"]);
        assert_eq!(first([1, 1, 1]).len(), 4, "the leader is known to all");
        assert_eq!(first([0, 2, 2]).len(), 4, "the replaced leader knows that it does not lead");
    }
}
