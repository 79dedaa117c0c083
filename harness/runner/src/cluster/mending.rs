//! In which order the links of a partition are restored.
//!
//! In a real network they do not come back all at once. The worst order is the one in which a leader that was replaced
//! first hears from its followers, and only then from its successor: their answers are old, and may seem to confirm that it
//! still leads.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::thread::sleep;
use std::time::Duration;

use nemesis::{Link, LinkCounts, NodeId, Nodes, Target as _};

use super::Cluster;
use crate::cluster::addresses::Links;
use crate::cluster::interface::protocol::NodeStatus;

/// How long nodes may take to say whether they lead: the links must not stay cut for longer.
const PATIENCE: Duration = Duration::from_millis(250);
/// How long a replaced leader hears only its followers.
const FOLLOWERS_FIRST: Duration = Duration::from_millis(250);

impl Cluster {
    /// Restores these links, and returns what each kept from arriving.
    pub(super) fn mend_in_order(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        // Otherwise a link has the connections that a node opened, on which it may also hear the other one.
        if self.system.links() != Links::PerPair {
            return self.place.mend(links);
        }
        let ends = links
            .iter()
            .flat_map(|link| [link.from, link.to])
            .filter(|end| *end != NodeId::CLIENTS)
            .collect();
        let running = self.states(&ends)?.into_iter().filter(|process| !process.still());
        let running = running.map(|process| process.node).collect();
        let statuses = self.wait_for(self.probes.statuses_within(running, PATIENCE));
        let (first, last) = in_order(links, &statuses);
        let mut counts = self.place.mend(&first)?;
        if !last.is_empty() {
            sleep(FOLLOWERS_FIRST);
            counts.extend(self.place.mend(&last)?);
        }
        Ok(counts)
    }
}

/// The links to restore first, and those from leaders, if several nodes believe that they lead.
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
