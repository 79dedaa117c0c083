//! The liveness check: once faults stop, the cluster must eventually serve requests.
//!
//! A cluster that does nothing violates no safety property. So when an execution has spent its budget and
//! nothing is in flight, a fault-free *calm phase* follows. Every message is delivered, disk writes finish
//! immediately, leaders send heartbeats, offered snapshots are fetched, and pending leadership transfers are
//! abandoned. While there is no leader, the nodes take turns starting elections. Within a few rounds, all
//! members must follow one leader and apply a write sent to it.
//!
//! With [`Profile::with_deaf_leader`](super::profile::Profile::with_deaf_leader), the check is repeated for
//! each leader that isn't needed for a quorum. That leader still sends messages, but receives none. Its
//! followers won't start an election while they hear from it, so it must notice the problem and step down.
//!
//! This checks one fair schedule, not all of them. It finds clusters that are permanently stuck, but doesn't
//! bound how long an election may take. The result depends only on the nodes' states, so it is memoized.

use raft::{NodeId, Role};
use smallvec::SmallVec;

use super::RaftModel;
use super::cause::{ABANDON_TRANSFER, ELECTION_TIMEOUT, HEARTBEAT_TIMEOUT, TICK, WRITE};
use super::node::ClusterConfig;
use super::state::{MessageId, State, Traits, place};
use crate::intern::Handle;
use crate::ops::Value;

/// The value that the liveness check writes. Ordinary client ops never write this value.
const PROBE: Value = Value::MAX;

/// The number of rounds that the liveness check allows per node. This leaves time for every node to learn the
/// current term and lose an election before some node wins.
const ROUNDS: u16 = 6;

/// The delivery limit in `settle`, which guards against endless message exchanges. A correct cluster stays
/// below it.
const MAX_MESSAGES: usize = 2_000;

impl RaftModel {
    /// True if the execution has ended: the budget is spent, and no pending step or message can change
    /// anything.
    pub(super) fn is_over(&self, state: &State) -> bool {
        let idle =
            |handle: &Handle| self.transition(state.nodes[place(MessageId(*handle).to())], *handle).quiet;
        state.budget.is_spent()
            && self.ids().all(|node| !self.has_pending(&state.nodes, node))
            && if self.profile.in_order {
                state.in_flight.is_empty()
            } else {
                state.in_flight.iter().all(idle)
            }
    }

    /// True if this node has work left that needs no budget: finishing a disk write, abandoning a leadership
    /// transfer, or fetching a snapshot.
    fn has_pending(&self, nodes: &[Handle], node: NodeId) -> bool {
        let traits = Traits::from_node(nodes[place(node)]);
        let abandons = || {
            traits.is_transferring() && !self.transition(nodes[place(node)], Handle(ABANDON_TRANSFER)).quiet
        };
        traits.writes() || abandons() || (traits.wants_snapshot() && self.offered(nodes, node).is_some())
    }

    /// Runs the liveness check from these node states. Returns the interned failure if the cluster is stuck.
    pub(super) fn stuck(&self, nodes: &SmallVec<Handle, 3>) -> Option<Handle> {
        self.liveness.get_or_compute(nodes.clone(), |nodes| {
            let spared = |node: &NodeId| self.profile.with_deaf_leader && self.can_spare(nodes, *node);
            let deaf = self.ids().filter(spared).map(Some);
            std::iter::once(None).chain(deaf).find_map(|deaf| self.stuck_with(nodes, deaf))
        })
    }

    fn stuck_with(&self, nodes: &SmallVec<Handle, 3>, deaf: Option<NodeId>) -> Option<Handle> {
        let cluster = ClusterConfig { instant_writes: true, ..self.cluster.clone() };
        let mut phase = CalmPhase { model: self, cluster, nodes: nodes.clone(), in_flight: Vec::new(), deaf };
        let rounds = ROUNDS * self.profile.nodes;
        let serves = (0..rounds).any(|round| {
            phase.round(round);
            phase.serves()
        });
        (!serves).then(|| self.intern_failure(super::RaftViolation::Stuck(phase.to_string())))
    }

    /// True if `leader` is a leader, and the other nodes form a quorum under the membership in every node's
    /// log.
    fn can_spare(&self, nodes: &[Handle], leader: NodeId) -> bool {
        let others = self.ids().filter(|node| *node != leader).collect();
        let decides = |node: &Handle| {
            let node = self.nodes.get(*node);
            let members = node.core().log().membership();
            members.voters().is_empty() || members.decide(&others)
        };
        Traits::from_node(nodes[place(leader)]).leads() && nodes.iter().all(decides)
    }
}

struct CalmPhase<'a> {
    model: &'a RaftModel,
    cluster: ClusterConfig,
    nodes: SmallVec<Handle, 3>,
    in_flight: Vec<Handle>,
    /// A leader that receives no messages.
    deaf: Option<NodeId>,
}

impl CalmPhase<'_> {
    fn leaders(&self) -> Vec<NodeId> {
        let leads = |node: &NodeId| Traits::from_node(self.nodes[place(*node)]).leads();
        self.model.ids().filter(leads).collect()
    }

    fn round(&mut self, round: u16) {
        self.tick();
        let leaders = self.leaders();
        for leader in &leaders {
            self.happen(*leader, Handle(HEARTBEAT_TIMEOUT));
            if Some(*leader) == self.deaf {
                self.happen(*leader, Handle(ELECTION_TIMEOUT));
            }
        }
        let next = NodeId(round % self.model.profile.nodes + 1);
        if leaders.is_empty() && Some(next) != self.deaf {
            self.happen(next, Handle(ELECTION_TIMEOUT));
        }
        self.settle();
        for node in self.model.ids() {
            if Traits::from_node(self.nodes[place(node)]).is_transferring() {
                self.happen(node, Handle(ABANDON_TRANSFER));
            }
            let offered = if Traits::from_node(self.nodes[place(node)]).wants_snapshot() {
                self.model.offered(&self.nodes, node)
            } else {
                None
            };
            if let Some(fetch) = offered {
                self.happen(node, fetch);
            }
        }
        self.settle();
    }

    /// Advances time past the election timeout, so that no node ignores candidates because it recently heard
    /// from a former leader.
    fn tick(&mut self) {
        let Some(clocks) = self.cluster.clocks else { return };
        for _ in 0..=clocks.election_min / clocks.rates.0.min(clocks.rates.1).max(1) {
            for node in self.model.ids() {
                self.happen(node, Handle(TICK));
            }
        }
    }

    fn settle(&mut self) {
        for _ in 0..MAX_MESSAGES {
            if self.in_flight.is_empty() {
                return;
            }
            let handle = self.in_flight.remove(0);
            if Some(MessageId(handle).to()) != self.deaf {
                self.happen(MessageId(handle).to(), handle);
            }
        }
    }

    /// Sends a write to the leader, provided that all members agree on the leader. Returns true if all
    /// members applied the write.
    fn serves(&mut self) -> bool {
        let [leader] = self.leaders()[..] else { return false };
        let members = self.model.nodes.get(self.nodes[place(leader)]).core().log().membership().nodes();
        // Skip the leader that can't receive messages, and members that don't exist in this profile.
        let participates = |node: &NodeId| node.0 <= self.model.profile.nodes && Some(*node) != self.deaf;
        let followers: Vec<usize> = members.into_iter().filter(participates).map(place).collect();
        let core = |at: &usize| self.model.nodes.get(self.nodes[*at]);
        if Some(leader) == self.deaf || !followers.iter().all(|at| core(at).core().leader() == Some(leader)) {
            return false;
        }
        self.happen(leader, Handle(WRITE | u64::from(PROBE) << 8));
        self.settle();
        self.happen(leader, Handle(HEARTBEAT_TIMEOUT));
        self.settle();
        followers.iter().all(|at| self.model.nodes.get(self.nodes[*at]).value() == PROBE)
    }

    fn happen(&mut self, node: NodeId, cause: Handle) {
        let before = self.nodes[place(node)];
        let transition =
            self.model.compute_transition(before, self.model.apply(before, cause, &self.cluster));
        self.nodes[place(node)] = transition.node;
        self.in_flight.extend_from_slice(&transition.sent);
    }
}

impl std::fmt::Display for CalmPhase<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (place, node) in self.nodes.iter().enumerate() {
            let gap = if place == 0 { "" } else { "; " };
            write!(f, "{gap}{}", self.model.nodes.get(*node).core())?;
        }
        let leads =
            self.nodes.iter().filter(|node| self.model.nodes.get(**node).core().role() == Role::Leader);
        write!(f, " (leaders: {})", leads.count())?;
        self.deaf.map_or(Ok(()), |deaf| write!(f, "; {deaf} sends, but receives no messages"))
    }
}
