//! Chooses the next step for one shard: copy it, remove a member or change its primary.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::NodeId;

use super::Policy;
use crate::map::{Change, Map, Shard};
use crate::placement;
use crate::replication::Node;

/// How long the receiver of a large copy can be silent before the copy is cancelled. Replies don't wait for
/// that node yet, and starting over is expensive.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node must remain a shard's preferred primary before the shard is handed over to it (rule A6 in
/// `policy`).
const HANDOVER_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of shards that a node copies to its peers concurrently.
const MAX_CONCURRENT_COPIES: usize = 32;
/// The minimum and maximum pause between shard moves (rule A9 in `policy`). The pause lasts as long as the
/// previous copy took, so without a maximum, one slow copy could hold up the whole rebalance.
const MOVE_PAUSE: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];

impl Policy {
    /// Takes the next maintenance step for a shard of which this node is the primary. The step may start a
    /// shard copy or a handover, or return a map change to propose.
    pub(super) fn lead(
        &mut self,
        node: &mut Node,
        shard: usize,
        known: &Shard,
        now: Duration,
        copies: &mut usize,
    ) -> Option<Change> {
        let silent: Vec<NodeId> = known
            .members
            .iter()
            .copied()
            .filter(|peer| !self.is_self_or_responsive(node, *peer, now))
            .collect();
        let heard = known.members.len() - silent.len();
        let can_remove_silent = !silent.is_empty() && heard >= node.map().min_in_sync;
        // Finish or cancel a copy that is in progress before starting anything else. The exception is a
        // silent member that can be removed during a long copy, because that member is blocking replies.
        if let Some((joining, is_proposed)) = node.joining(shard)
            && !(can_remove_silent && node.is_mid_copy(shard))
        {
            if !is_proposed && node.is_stopping(joining) {
                node.give_up_copy(shard);
            } else if !is_proposed && !self.hears(joining, now) {
                self.on_silent_receiver(node, shard, joining, !silent.is_empty(), now);
            } else if known
                .members
                .iter()
                .chain([&joining])
                .all(|peer| silent.contains(peer) || *peer == node.id() || self.outlasts(*peer, &silent))
            {
                node.propose_joining(shard, &silent);
            }
            return None;
        }
        if let Some((to, is_proposed)) = node.handover(shard) {
            // A handover needs acknowledgments from all members, so cancel it if a silent member must be
            // removed first.
            if !is_proposed && (!silent.is_empty() || !self.hears(to, now)) {
                node.keep_lead(shard);
            } else {
                node.propose_handover(shard);
            }
            return None;
        }
        // Remove silent members, because they block replies (rule A2 in `policy`). If too few members would
        // remain, a replacement has to be added first.
        if can_remove_silent {
            let mut members = known.members.clone();
            members.retain(|member| !silent.contains(member));
            return self.proposal(node, shard, known, node.id(), members, now);
        }
        // During a shutdown, hand over the shard as soon as it has enough copies without this node (rule A7
        // in `policy`).
        if self.shutdown.is_some() && heard > node.map().min_in_sync || self.is_giving_up() {
            if let Some(next) = self.preferred[shard] {
                node.hand_over(shard, next);
            }
            return None;
        }
        // Copy the shard to another node if it is under-replicated or missing from a home node (rule A5 in
        // `policy`). This also applies during a shutdown, because this node can't exit until other nodes hold
        // enough copies of the shard.
        let homes: Vec<NodeId> = node.map().homes(shard).collect();
        let is_under_replicated = heard < node.map().copies;
        // Shards move off a leaving node even while rebalancing is paused.
        let is_paused = node.map().placement.is_paused && known.members.is_disjoint(&node.map().leaving);
        let may_move = !is_paused && self.moving.is_none() && now >= self.next_move;
        let may_copy = if is_under_replicated { *copies < MAX_CONCURRENT_COPIES } else { may_move };
        if may_copy {
            let others = if is_under_replicated { spare_nodes(node.map(), shard) } else { Vec::new() };
            let candidates = homes.iter().copied().chain(others).filter(|peer| !known.members.contains(peer));
            let returns = |peer: &NodeId| self.peers.get(peer).is_some_and(|health| health.returns <= now);
            let next = candidates.filter(|peer| self.is_available(node, *peer, now)).find(returns);
            if let Some(next) = next {
                node.copy_to(shard, next);
                *copies += 1;
                if !is_under_replicated {
                    self.moving = Some((shard, now));
                }
                return None;
            }
        }
        // No copy can be started now, but the shard can still be handed to its preferred primary (rule A6 in
        // `policy`).
        if is_under_replicated {
            if self.shutdown.is_none() && !is_paused {
                self.hand_to_preferred(node, shard, now);
            }
            return None;
        }
        // Remove a surplus member that isn't a home node, to complete a move (rule A9 in `policy`).
        let surplus = known.members.iter().find(|member| **member != node.id() && !homes.contains(member));
        // Keep the surplus copy until every reachable home node has the shard.
        let has_homes = homes.iter().all(|home| known.members.contains(home) || !self.hears(*home, now));
        if let Some(surplus) = surplus.filter(|_| has_homes && known.members.len() > node.map().copies) {
            let mut members = known.members.clone();
            members.remove(surplus);
            return self.proposal(node, shard, known, node.id(), members, now);
        }
        if self.shutdown.is_none() && !is_paused {
            self.hand_to_preferred(node, shard, now);
        }
        None
    }

    /// Handles a copy whose receiver has stopped responding. A partly sent copy is only cancelled after a
    /// longer timeout, because starting over is expensive. Any other copy is cancelled immediately.
    ///
    /// `blocks_replies` is true if an existing member is silent too. In that case, the copy is always
    /// cancelled immediately, because it holds up the removal of that member.
    fn on_silent_receiver(
        &mut self,
        node: &mut Node,
        shard: usize,
        receiver: NodeId,
        blocks_replies: bool,
        now: Duration,
    ) {
        if node.is_mid_copy(shard) && !blocks_replies {
            if !self.is_silent(receiver, COPY_TIMEOUT + node.copy_allowance(receiver), now) {
                return;
            }
            // Back off before the next copy to this peer. Each attempt starts from scratch, so frequent
            // attempts would only add load.
            if let Some(health) = self.peers.get_mut(&receiver).filter(|health| health.returns <= now) {
                health.start_backoff(now);
            }
        }
        node.give_up_copy(shard);
    }

    /// Hands a shard over to its preferred primary, once the same node has been preferred for
    /// `HANDOVER_DELAY` (rule A6 in `policy`).
    fn hand_to_preferred(&mut self, node: &mut Node, shard: usize, now: Duration) {
        let Some(preferred) = self.preferred[shard].filter(|preferred| *preferred != node.id()) else {
            self.handovers.remove(&shard);
            return;
        };
        let (target, since) = self.handovers.entry(shard).or_insert((preferred, now));
        if *target != preferred {
            *target = preferred;
            *since = now;
        }
        if now.saturating_sub(*since) >= HANDOVER_DELAY {
            self.handovers.remove(&shard);
            node.hand_over(shard, preferred);
        }
    }

    /// Finishes the current shard move once its copy has ended, and schedules the next move.
    pub(super) fn end_move(&mut self, node: &Node, now: Duration) {
        if let Some((_, since)) = self.moving.take_if(|(shard, _)| node.joining(*shard).is_none()) {
            self.next_move = now + now.saturating_sub(since).clamp(MOVE_PAUSE[0], MOVE_PAUSE[1]);
        }
    }

    /// Returns the change, if any, that this node should propose for a shard in which it is a replica.
    pub(super) fn follow(&self, node: &Node, shard: usize, known: &Shard, now: Duration) -> Option<Change> {
        let primary = known.primary?;
        // Propose a successor for a silent primary (rule A2 in `policy`). The old primary is also removed
        // from the shard's members (C4).
        if !self.hears(primary, now) {
            // There is no preferred primary if all responsive members are shutting down. Take over anyway,
            // because only a primary can copy the shard to a node that keeps running.
            let next = self.preferred[shard].unwrap_or(node.id());
            let mut members = known.members.clone();
            members.remove(&primary);
            return self.proposal(node, shard, known, next, members, now);
        }
        // During a shutdown, leave the shard as soon as it has enough other members (rule A7 in `policy`).
        if self.may_drop_copy(node, known, now) {
            let mut members = known.members.clone();
            members.remove(&node.id());
            return self.proposal(node, shard, known, primary, members, now);
        }
        None
    }

    /// Builds a change that gives the shard this primary and these members. Returns `None` if too few of
    /// those members are responsive (rule A3 in `policy`).
    fn proposal(
        &self,
        node: &Node,
        shard: usize,
        known: &Shard,
        primary: NodeId,
        members: BTreeSet<NodeId>,
        now: Duration,
    ) -> Option<Change> {
        // Find the silent nodes among the members that this change removes. A change can also remove a
        // healthy member, such as one that is shutting down.
        let silent: Vec<NodeId> = known
            .members
            .difference(&members)
            .copied()
            .filter(|left| !self.is_self_or_responsive(node, *left, now))
            .collect();
        let is_heard = |member: &NodeId| {
            *member == node.id() || self.hears(*member, now) && self.outlasts(*member, &silent)
        };
        let heard = members.iter().filter(|member| is_heard(member)).count();
        let is_enough = heard >= node.map().min_in_sync && members.len() >= node.map().min_in_sync;
        is_enough.then_some(Change { shard, epoch: known.epoch, primary, members, added: None })
    }
}

/// Returns the nodes that can hold a shard while a home node is down. The nodes are ordered differently for
/// each shard, so that the extra copies are spread over the cluster.
pub(super) fn spare_nodes(map: &Map, shard: usize) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = map.staying().collect();
    nodes.sort_by_key(|node| placement::hash_pair(*node, shard as u64));
    nodes
}
