//! Proposes changes to the cluster's nodes: registrations, removals and the resulting shard placement.

use std::time::Duration;

use raft::NodeId;

use super::Policy;
use super::takeover::TAKEOVER_TIMEOUT;
use crate::map::{Proposal, Shard};
use crate::replication::Node;

/// How long the cluster's nodes, weights and zones must stay unchanged before shards are assigned new home
/// nodes.
const REBALANCE_DELAY: Duration = Duration::from_secs(1);

impl Policy {
    /// Returns the next proposal to send in order to register this process. Returns `None` if the node can't
    /// join the cluster, or if it is too early to retry.
    pub(super) fn register(&mut self, node: &Node, now: Duration) -> Option<Proposal> {
        let map = node.map();
        if self.strategy.is_some_and(|required| required != map.strategy())
            || self.requires_unsharded && !map.is_unsharded()
        {
            return None;
        }
        // Propose this node's async setting before registering. A new cluster decides whether to use async
        // mode when its last initial node registers, and this node may be the last.
        let wants = !map.is_founded() && map.async_mode.wanted_by(node.id()) != self.window;
        let last = if wants { &mut self.placed } else { &mut self.registered };
        // A removed node can't rejoin. Any other node retries with backoff.
        if map.forgotten.contains(&node.id())
            || last.is_some_and(|last| now.saturating_sub(last) < self.repeat)
        {
            return None;
        }
        if last.replace(now).is_some() {
            self.back_off();
        }
        if wants {
            return Some(Proposal::WantAsync { node: node.id(), window: self.window });
        }
        Some(Proposal::Register {
            node: node.id(),
            incarnation: node.incarnation(),
            replaces: node.map().incarnation(node.id()),
            address: self.address.clone(),
            founders: self.founders,
        })
    }

    /// Returns the proposals about nodes and shard placement that are due (rule A9 in `policy`).
    pub(super) fn node_proposals(&mut self, node: &Node, now: Duration) -> Vec<Proposal> {
        let map = node.map();
        // Wait until the set of nodes is stable, so that several changes in a row cause only one rebalance.
        if self.changed.0 != map.placement.changed {
            self.changed = (map.placement.changed, now);
        }
        let is_stable = now.saturating_sub(self.changed.1) > REBALANCE_DELAY;
        if !map.is_founded() || self.placed.is_some_and(|last| now.saturating_sub(last) < self.repeat) {
            return Vec::new();
        }
        let mut proposals = Vec::new();
        if map.traits_of(node.id()) != self.traits {
            proposals.push(Proposal::Describe { by: node.incarnation(), traits: self.traits.clone() });
        }
        // To avoid duplicates, only the responsive node with the lowest ID makes proposals for the whole
        // cluster.
        if map.staying().find(|peer| self.is_self_or_responsive(node, *peer, now)) == Some(node.id()) {
            if map.placement.changed != map.placement.of && is_stable {
                let (of, homes) = (map.placement.changed, map.next_homes());
                proposals.push(Proposal::Place { of, homes });
            }
            // Abandon a shard whose members are all leaving and unreachable, because there is no copy left to
            // move.
            let is_lost = |known: &Shard| {
                known.members.iter().all(|member| {
                    map.leaving.contains(member) && self.is_silent(*member, TAKEOVER_TIMEOUT, now)
                })
            };
            let lost = map.shards.iter().enumerate().filter(|(_, known)| is_lost(known));
            let lost: Vec<usize> = lost.map(|(shard, _)| shard).collect();
            if !lost.is_empty() {
                proposals.push(Proposal::Abandon { shards: lost });
            }
            // A leaving node can be removed from the map once it holds no shards.
            let is_free = |left: &&NodeId| map.shards.iter().all(|shard| !shard.members.contains(left));
            let free = map.leaving.iter().filter(is_free);
            proposals.extend(free.map(|node| Proposal::Forget { node: *node }));
        }
        if !proposals.is_empty() {
            self.placed = Some(now);
        }
        proposals
    }
}
