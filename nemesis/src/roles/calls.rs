//! Infers the dependencies between an application's roles from its network traffic.
//!
//! A role *calls* another role if one of its nodes has opened a connection to it. The nodes of a role are
//! interchangeable, so one connection from an API server to a database node means that all API servers depend
//! on the database.
//!
//! Roles can also cooperate through files, and some networks can't be observed. If no calls between roles are
//! seen, the graph therefore assumes that every role is required.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::fault::quorum::Disruption;
use crate::fault::{Fault, leave_quorums};
use crate::ids::{Link, NodeId, Nodes};

/// The traffic that one node has sent to another, whether or not it arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkTraffic {
    /// True if the sender has opened a TCP connection or sent a UDP datagram, rather than only responding on
    /// the receiver's connections.
    pub is_call: bool,
    /// The time since the sender last sent data or tried to connect.
    pub idle: Duration,
}

impl LinkTraffic {
    /// Creates the traffic summary of a link.
    pub fn new(is_call: bool, idle: Duration) -> LinkTraffic {
        LinkTraffic { is_call, idle }
    }
}

/// Records which roles the clients use, and which roles call each other.
#[derive(Clone, Debug)]
pub struct CallGraph {
    roles: Vec<Nodes>,
    /// The indexes of the roles that clients use.
    entries: BTreeSet<usize>,
    /// The observed calls, as (caller, callee) indexes into `roles`.
    calls: BTreeSet<(usize, usize)>,
}

impl CallGraph {
    /// Creates the graph from the nodes of each role, the nodes that clients use, and the calls between
    /// nodes.
    pub fn new(roles: Vec<Nodes>, client_nodes: &Nodes, calls: &[Link]) -> CallGraph {
        let role_of = |node: &NodeId| roles.iter().position(|role| role.contains(node));
        let mut entries: BTreeSet<usize> = client_nodes.iter().filter_map(role_of).collect();
        // If the history doesn't record which nodes the clients used, assume that they use every role.
        if entries.is_empty() {
            entries.extend(0..roles.len());
        }
        let calls = calls.iter().filter_map(|link| role_of(&link.from).zip(role_of(&link.to))).collect();
        CallGraph { roles, entries, calls }
    }

    /// Returns the nodes of the roles that have no clients and talk to no other role. Returns no nodes if no
    /// calls between roles were observed at all.
    pub fn bystanders(&self) -> Nodes {
        let between_roles = self.calls.iter().filter(|(from, to)| from != to);
        let mut involved: BTreeSet<usize> = between_roles.flat_map(|&(from, to)| [from, to]).collect();
        if involved.is_empty() {
            return Nodes::new();
        }
        involved.extend(&self.entries);
        let others = self.roles.iter().enumerate().filter(|(index, _)| !involved.contains(index));
        others.flat_map(|(_, role)| role.iter().copied()).collect()
    }

    /// True if the system can be expected to serve its clients during these concurrent faults.
    pub fn can_serve(&self, faults: &[&Fault]) -> bool {
        // Require a quorum in every role that talks to another role, even if nothing calls it. For example, a
        // request may wait for a worker that pulls jobs from a queue.
        let bystanders = self.bystanders();
        let mut involved = self.roles.clone();
        involved.retain(|role| role.is_disjoint(&bystanders));
        if !leave_quorums(faults, &involved) {
            return false;
        }

        let disruption = Disruption::new(faults);
        let working = self.working_nodes(&disruption);
        let mut entries = self.entries.iter().flat_map(|role| &self.roles[*role]);
        entries.any(|node| working.contains(node) && disruption.connects(NodeId::CLIENTS, *node))
    }

    /// Returns the nodes that reach all their dependencies, including indirect ones.
    fn working_nodes(&self, disruption: &Disruption) -> Nodes {
        let mut working: Nodes = self.roles.iter().flatten().copied().collect();
        // Remove the nodes that can't use one of their dependencies. Repeat until nothing changes, so that
        // outages propagate to indirect callers.
        loop {
            let previous = working.clone();
            let can_use = |node: NodeId, role: &Nodes| {
                disruption.reaches_majority(node, role)
                    && role.intersection(&previous).any(|other| disruption.connects(node, *other))
            };
            for &(from, to) in &self.calls {
                working.retain(|node| !self.roles[from].contains(node) || can_use(*node, &self.roles[to]));
            }
            if working == previous {
                return working;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Grudge, Sever};

    /// The API (n1) calls a service (n2), which calls a replicated store (n3 to n5). A worker (n6) calls the
    /// store and a provider (n7). n8 talks to no other node.
    const CALLS: &str = "n1->n2 n2->n3 n3->n4 n6->n3 n6->n7";

    fn nodes(text: &str) -> Nodes {
        text.split_whitespace().map(|node| node.parse().unwrap()).collect()
    }

    fn links(text: &str) -> Vec<Link> {
        text.split_whitespace().map(|link| link.parse().unwrap()).collect()
    }

    fn graph(calls: &str) -> CallGraph {
        let roles = ["n1", "n2", "n3 n4 n5", "n6", "n7", "n8"].map(nodes);
        CallGraph::new(roles.into(), &nodes("n1"), &links(calls))
    }

    fn cut(text: &str) -> Fault {
        Fault::Partition { grudge: Grudge::Links(links(text).into_iter().collect()), sever: Sever::Hold }
    }

    #[test]
    fn service_may_stop_without_a_dependency() {
        for links in ["n1->clients", "n1->n2", "n2->n1", "n2->n3 n2->n4", "n3->n4 n4->n5 n5->n3"] {
            assert!(!graph(CALLS).can_serve(&[&cut(links)]), "{links}");
        }
        assert!(!graph(CALLS).can_serve(&[&Fault::Pause { nodes: nodes("n2") }]));
        assert!(!graph(CALLS).can_serve(&[&Fault::Kill { nodes: nodes("n3") }, &cut("n2->n4")]));
    }

    #[test]
    fn service_must_work_while_it_has_its_dependencies() {
        for links in ["n2->n3", "n1->n3 n1->n4", "n6->n7", "n1->n8", "clients->n2"] {
            assert!(graph(CALLS).can_serve(&[&cut(links)]), "{links}");
        }
        assert!(graph(CALLS).can_serve(&[&Fault::Kill { nodes: nodes("n3 n8") }]));
    }

    #[test]
    fn every_role_matters_if_no_calls_were_seen() {
        assert_eq!(graph(CALLS).bystanders(), nodes("n8"));
        assert_eq!(graph("").bystanders(), nodes(""));
        assert!(!graph("").can_serve(&[&Fault::Kill { nodes: nodes("n8") }]));
        assert!(!graph("").can_serve(&[&cut("clients->n1")]));
    }
}
