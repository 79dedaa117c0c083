//! Finds out which nodes serve clients, and which node is the leader.
//!
//! Some faults target the leader. A partitioned leader still claims leadership, so all nodes are polled and
//! the response with the highest term wins. The result may be stale by the time it is used, so a fault
//! records the nodes that it actually hit.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use nemesis::{NodeId, Nodes};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::{NodeStatus, Probe};
use crate::cluster::interface::system::System;
use crate::connection::{PROBE_TIMEOUT, Transport};

/// The default interval between polls of all nodes.
pub(crate) const ROUND: Duration = Duration::from_millis(100);

/// The leader of a term.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TermLeader {
    /// The term in which the node is the leader.
    pub term: u64,
    /// The node that leads in this term.
    pub leader: NodeId,
}

impl fmt::Display for TermLeader {
    /// Formats the leader and term like `n2@t3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@t{}", self.leader, self.term)
    }
}

/// The probes that query each node's status and readiness.
#[derive(Clone)]
pub struct Probes(Vec<(NodeId, Arc<dyn Probe>)>);

impl Probes {
    /// Creates a probe for each of the given nodes.
    pub(crate) fn new<'a>(
        system: &dyn System,
        nodes: impl IntoIterator<Item = (NodeId, &'a Endpoints)>,
    ) -> Probes {
        Probes(nodes.into_iter().map(|(node, endpoints)| (node, system.probe(node, endpoints))).collect())
    }

    /// Replaces each node's probe with the result of `wrap`.
    pub(crate) fn map(self, wrap: impl Fn(NodeId, Arc<dyn Probe>) -> Arc<dyn Probe>) -> Probes {
        Probes(self.0.into_iter().map(|(node, probe)| (node, wrap(node, probe))).collect())
    }

    /// Returns only the probes for the given nodes.
    pub(crate) fn only(&self, nodes: &Nodes) -> Probes {
        Probes(self.0.iter().filter(|(node, _)| nodes.contains(node)).cloned().collect())
    }

    /// Returns the probe for `node`. Panics if the node has no probe.
    pub(crate) fn of(&self, node: NodeId) -> &dyn Probe {
        let found = self.0.iter().find(|(known, _)| *known == node);
        &*found.expect("every node has a probe").1
    }

    /// Returns the status of every node that responds.
    pub(crate) async fn statuses(&self) -> Vec<(NodeId, NodeStatus)> {
        let all = self.0.iter().map(async |(node, probe)| Some((*node, probe.status().await?)));
        join_all(all).await.into_iter().flatten().collect()
    }

    /// Returns the status of each given node that responds within `time_limit`.
    pub(crate) async fn statuses_within(
        &self,
        nodes: Nodes,
        time_limit: Duration,
    ) -> Vec<(NodeId, NodeStatus)> {
        let all = nodes.into_iter().map(async |node| {
            let status = timeout(time_limit, self.of(node).status()).await.ok()??;
            Some((node, status))
        });
        join_all(all).await.into_iter().flatten().collect()
    }

    /// Polls all nodes, and returns the leader reported with the highest term, if that leader responds.
    pub async fn current_leader(&self) -> Option<TermLeader> {
        leader_of_the_highest_term(&self.statuses().await)
    }

    /// The nodes that do not serve clients now.
    pub(crate) async fn missing(&self) -> Vec<NodeId> {
        let all = self.0.iter().map(async |(node, probe)| (!probe.serves().await).then_some(*node));
        join_all(all).await.into_iter().flatten().collect()
    }

    /// Polls the nodes at this interval, and sends each observed leadership change to `changes_to` until its
    /// receivers are dropped.
    pub(crate) async fn watch(self, interval: Duration, changes_to: watch::Sender<Leadership>) {
        let mut round = tokio::time::interval(interval);
        round.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !changes_to.is_closed() {
            round.tick().await;
            let seen = self.current_leader().await;
            changes_to.send_if_modified(|known| known.update(seen));
        }
    }
}

/// A probe that only checks whether a node accepts connections, for protocols without a status query.
pub(crate) struct Listening {
    node: NodeId,
    assumed_leader: Option<NodeId>,
    address: SocketAddr,
    transport: Transport,
}

impl Listening {
    pub(crate) fn new(node: NodeId, assumed_leader: Option<NodeId>, address: SocketAddr) -> Listening {
        Listening { node, assumed_leader, address, transport: Transport::default() }
    }

    /// Makes the probe connect through `transport`.
    pub(crate) fn by(self, transport: Transport) -> Listening {
        Listening { transport, ..self }
    }
}

impl Probe for Listening {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        let leader = self.assumed_leader.map_or(0, |leader| leader.0.into());
        let status = NodeStatus { member: self.node.0.into(), term: 0, leader, version: String::new() };
        self.serves().map(|listens| listens.then_some(status)).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.rejection().map(|rejection| rejection.is_none()).boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        let limit = self.transport.probe_timeout();
        let connected = timeout(limit, self.transport.connect(self.address));
        let why = connected.map(move |connected| match connected {
            Ok(connected) => connected.err().map(|error| error.to_string()),
            Err(_elapsed) => Some(format!("no response within {limit:?}")),
        });
        why.boxed()
    }
}

/// Whether this address accepts connections.
pub(crate) async fn listens(address: SocketAddr) -> bool {
    matches!(timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// The current leader, and the number of leadership changes so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Leadership {
    /// The current leader, if known.
    pub(crate) leader: Option<NodeId>,
    /// The number of observed leadership changes. Reelecting the same node in a later term counts too.
    pub(crate) changes: u64,
    /// The most recent known leader and its term. Unlike `leader`, this is kept during elections.
    latest: Option<TermLeader>,
}

impl Leadership {
    /// Records an observation, and returns true if anything changed. A term lower than one seen before comes
    /// from a lagging node, and makes the leader unknown.
    fn update(&mut self, seen: Option<TermLeader>) -> bool {
        let before = *self;
        let seen = seen.filter(|seen| self.latest.is_none_or(|latest| seen.term >= latest.term));
        self.leader = seen.map(|seen| seen.leader);
        if seen.is_some() && seen != self.latest {
            self.changes += u64::from(self.latest.is_some());
            self.latest = seen;
        }
        *self != before
    }
}

/// Returns the leader reported with the highest term, provided that this leader responded too.
fn leader_of_the_highest_term(statuses: &[(NodeId, NodeStatus)]) -> Option<TermLeader> {
    let all = statuses.iter().map(|(_, status)| status);
    let named = all.filter(|status| status.leader != 0).max_by_key(|status| status.term)?;
    let leader = statuses.iter().find(|(_, other)| other.member == named.leader).map(|(node, _)| *node)?;
    Some(TermLeader { term: named.term, leader })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(member: u64, term: u64, leader: u64) -> (NodeId, NodeStatus) {
        let node = NodeId(u16::try_from(member - 100).unwrap());
        (node, NodeStatus { member, term, leader, version: String::new() })
    }

    #[test]
    fn leader_of_the_highest_term_counts() {
        let cut_off = [status(101, 3, 101), status(102, 4, 103), status(103, 4, 103)];
        assert_eq!(leader_of_the_highest_term(&cut_off), Some(TermLeader { term: 4, leader: NodeId(3) }));
    }

    #[test]
    fn later_terms_are_changes_and_earlier_ones_are_ignored() {
        let seen = |term, node| Some(TermLeader { term, leader: NodeId(node) });
        let mut leadership = Leadership::default();
        let mut after = |leader| {
            leadership.update(leader);
            (leadership.leader.map(|node| node.0), leadership.changes)
        };
        assert_eq!(after(None), (None, 0));
        assert_eq!(after(seen(2, 1)), (Some(1), 0));
        assert_eq!(after(None), (None, 0));
        assert_eq!(after(seen(3, 2)), (Some(2), 1));
        assert_eq!(after(seen(2, 1)), (None, 1));
        assert_eq!(after(seen(3, 2)), (Some(2), 1));
        assert_eq!(after(seen(4, 2)), (Some(2), 2));
    }

    #[test]
    fn leader_is_unknown_in_elections_and_after_its_end() {
        let election = [status(101, 5, 0), status(102, 5, 0)];
        assert_eq!(leader_of_the_highest_term(&election), None);
        let dead_leader = [status(101, 5, 103), status(102, 5, 103)];
        assert_eq!(leader_of_the_highest_term(&dead_leader), None);
    }
}
