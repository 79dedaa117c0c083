//! The cluster map: which nodes hold which shard, and which of them is the primary. All nodes agree on it by Raft.
//!
//! Data is in memory only, so a process that has ended took its copies with it. The map therefore names processes and
//! not just nodes: each start of a process has a number of its own, its *incarnation*. For every shard the map has the
//! *members*, which are the nodes that are in sync (every acknowledged write is on all of them), and says which of them
//! is the primary.
//!
//! Any node may propose a change at any time. A proposal may reach the log late, or twice. So each proposal names the
//! state on which it is based, and is ignored if that is no longer the current one. The rules:
//!
//! * **C1** A change names the current epoch of its shard, and comes from a process that is still registered.
//! * **C2** The new members contain the primary. They are at least `min_in_sync`, or all old members are among them:
//!   members that only failed to respond may hold the last copies.
//! * **C3** The new primary was a member. Only the current primary adds a node, one at a time, and names its
//!   incarnation: no other node knows that this process has a complete copy.
//! * **C4** A primary that is replaced by other nodes is no longer a member: it may have executed commands that no
//!   other node has received.
//! * **C5** A *forced* change may leave fewer members than C2 allows, but all else holds. So it loses no answered write: the
//!   members that are left have all of them. It is counted, since a single member that then restarts loses the shard.
//! * **C6** A change does not leave a single node that is to be removed, except by force.
//!
//! Nodes come and go: a process with a new number registers at any time, and [`Proposal::Remove`] announces that a node is
//! to be removed. It is forgotten when no shard has it as a member any more, and cannot return. A node that leaves no
//! longer counts, so one of the last two that stay may leave only after the others have left: else single copies would be
//! enough while there are still three nodes. A node that is down can always be removed ([`Proposal::Leave`]).
//!
//! Not here: when a node proposes what ([`policy`](crate::policy)). Safety does not depend on that.

mod async_mode;
mod machine;
mod ring;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use raft::{Index, Membership, NodeId};
use serde::{Deserialize, Serialize};

use crate::bug::{Bug, Bugs};
use crate::placement::{self, NodeSpec, Rebalance, Strategy};

pub use async_mode::{AsyncMode, Replaced, TermCount};
pub use machine::{Machine, Reply};

/// The most copies of a shard, in a cluster with enough nodes.
const COPIES: usize = 3;

/// The number of one start of a process, chosen at random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The cluster map.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Map {
    /// The log entry that changed it last.
    pub version: Index,
    /// How many nodes are to hold each shard.
    pub copies: usize,
    /// The fewest members that a change may leave, unless it keeps all old ones (C2).
    pub min_in_sync: usize,
    /// How often a shard started again empty, because the last process that held it had ended.
    pub losses: u64,
    /// How many nodes have to register before shards are assigned. `None` before the first one registers.
    founders: Option<usize>,
    /// The nodes that have registered.
    pub nodes: BTreeMap<NodeId, Registered>,
    /// All shards, by number.
    pub shards: Vec<Shard>,
    /// How many shards were changed by force (C5).
    pub forced: u64,
    /// What nodes said about themselves, if they said anything.
    pub traits: BTreeMap<NodeId, Traits>,
    /// The nodes that are to be removed.
    pub leaving: BTreeSet<NodeId>,
    /// The nodes that were removed.
    pub forgotten: BTreeSet<NodeId>,
    /// Where shards belong.
    pub placement: Placement,
    /// What is kept for async mode.
    pub async_mode: AsyncMode,
    /// The placement algorithm. A snapshot stores it in its version, so that earlier releases reject a ring.
    #[serde(skip)]
    strategy: Strategy,
    /// The size of the last change of the homes. It is only reported, and no decision depends on it.
    #[serde(skip)]
    last_rebalance: Option<Rebalance>,
}

/// What matters of a node for the placement of shards.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Traits {
    /// Its share, relative to other nodes.
    pub weight: u32,
    /// The zone that may fail as a whole. Empty for none.
    pub zone: String,
}

impl Default for Traits {
    fn default() -> Traits {
        Traits { weight: 1, zone: String::new() }
    }
}

impl From<Traits> for NodeSpec {
    fn from(traits: Traits) -> NodeSpec {
        let zone = Some(traits.zone).filter(|zone| !zone.is_empty());
        NodeSpec { weight: traits.weight, zone }
    }
}

/// Where shards belong when all nodes are healthy.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    /// The log entry with which a node last came, began to leave, or changed its traits.
    pub changed: Index,
    /// The value of `changed` for which the homes were computed.
    pub of: Index,
    /// For each shard, its *home* nodes. The first one is the primary.
    pub homes: Vec<Vec<NodeId>>,
    /// Whether shards stay where they are, although they belong elsewhere.
    pub is_paused: bool,
    /// Whether the homes are those of the beginning, when nothing was known of zones and weights.
    pub is_first: bool,
}

/// A node that has registered.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Registered {
    /// The process that runs on it.
    pub incarnation: Incarnation,
    /// The log entry with which that process registered.
    pub since: Index,
    /// The address at which it serves clients.
    pub address: String,
}

/// The nodes that hold a shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Shard {
    /// The log entry that changed it last.
    pub epoch: Index,
    /// The log entry with which the current primary term began.
    pub since: Index,
    /// The log entry with which the shard last started empty.
    pub generation: Index,
    /// `None` before shards are assigned.
    pub primary: Option<NodeId>,
    /// The nodes that are in sync, the primary among them.
    pub members: BTreeSet<NodeId>,
}

/// A proposal of a node, for the Raft log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Proposal {
    /// A process has started.
    Register {
        /// The node on which it runs.
        node: NodeId,
        /// The incarnation of the process.
        incarnation: Incarnation,
        /// The incarnation that the map had for this node when this was proposed. Without it, a late proposal of a
        /// process that has ended could replace the running one.
        replaces: Option<Incarnation>,
        /// The address at which it serves clients.
        address: String,
        /// How many nodes have to register before shards are assigned.
        founders: usize,
    },
    /// Other members, or another primary. The change of each shard is accepted or ignored by itself.
    Change {
        /// The process that proposes it.
        by: Incarnation,
        /// The changes.
        shards: Vec<Change>,
    },
    /// The same, by force: fewer than `min_in_sync` members may be left (C5).
    Force {
        /// The process that proposes it.
        by: Incarnation,
        /// The changes.
        shards: Vec<Change>,
    },
    /// What a process says about its node.
    Describe {
        /// The process.
        by: Incarnation,
        /// Its traits.
        traits: Traits,
    },
    /// A node is to be removed, whatever remains: it is down, or Raft has removed it already.
    Leave {
        /// The node.
        node: NodeId,
    },
    /// A node that is to be removed is a member of no shard any more.
    Forget {
        /// The node.
        node: NodeId,
    },
    /// Where shards belong now.
    Place {
        /// The value of [`Placement::changed`] for which this was computed.
        of: Index,
        /// For each shard, its home nodes.
        homes: Vec<Vec<NodeId>>,
    },
    /// Whether shards stay where they are.
    Pause(bool),
    /// All members of these shards are to be removed, and none can be reached. The shards start again empty.
    Abandon {
        /// The numbers of the shards.
        shards: Vec<usize>,
    },
    /// A node is to be removed, if shards can keep two copies meanwhile.
    Remove {
        /// The node.
        node: NodeId,
    },
    /// Whether a node of a new cluster wants async mode.
    WantAsync {
        /// The node.
        node: NodeId,
        /// The window, or `None` if all answers are to wait for the replicas.
        window: Option<Duration>,
    },
    /// In async mode: all members of these shards have the records up to these.
    Report {
        /// The process that has become the primary of the shards.
        by: Incarnation,
        /// For each shard, the number of the last record.
        shards: Vec<TermCount>,
    },
    /// In async mode: how many answered writes of a process were lost when it was replaced as the primary.
    Lost {
        /// The process.
        by: Incarnation,
        /// For each shard, the number of lost writes.
        shards: Vec<TermCount>,
    },
}

/// A change of one shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Change {
    /// The number of the shard.
    pub shard: usize,
    /// The epoch of the shard when this was proposed.
    pub epoch: Index,
    /// The primary after the change.
    pub primary: NodeId,
    /// All members after the change.
    pub members: BTreeSet<NodeId>,
    /// The new one among the members, if any, with the incarnation of the process that has the copy.
    pub added: Option<(NodeId, Incarnation)>,
}

impl Map {
    /// The map of a cluster in which no node has registered.
    pub fn new(shards: usize) -> Map {
        Map {
            version: Index::default(),
            copies: 0,
            min_in_sync: 0,
            losses: 0,
            founders: None,
            nodes: BTreeMap::new(),
            shards: vec![Shard::default(); shards],
            forced: 0,
            traits: BTreeMap::new(),
            leaving: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            placement: Placement::default(),
            async_mode: AsyncMode::default(),
            strategy: Strategy::default(),
            last_rebalance: None,
        }
    }

    /// Returns the placement algorithm. It can't change once the cluster [is founded](Map::is_founded).
    pub fn strategy(&self) -> Strategy {
        self.strategy
    }

    /// Returns how much the last change of members, weights or zones moved.
    pub fn last_rebalance(&self) -> Option<Rebalance> {
        self.last_rebalance
    }

    /// The process that is registered for a node.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.nodes.get(&node).map(|known| known.incarnation)
    }

    /// The *home* nodes of a shard: those that hold it when all nodes are healthy. The first one is the primary then.
    pub fn homes(&self, shard: usize) -> impl Iterator<Item = NodeId> {
        self.placement.homes.get(shard).into_iter().flatten().copied()
    }

    /// Computes the homes of all shards for the current nodes, with the cluster's [strategy](Map::strategy).
    pub fn next_homes(&self) -> Vec<Vec<NodeId>> {
        let nodes = self.staying().map(|node| (node, self.traits_of(node).into())).collect();
        if self.strategy == Strategy::Ring {
            let virtual_nodes = placement::ring::VIRTUAL_NODES;
            return placement::ring::place(&nodes, self.shards.len(), self.copies, virtual_nodes);
        }
        if self.placement.is_first && !self.traits.is_empty() {
            // There is hardly any data yet, and zones matter more than moves.
            return placement::place(&nodes, &vec![Vec::new(); self.shards.len()], self.copies);
        }
        placement::place(&nodes, &self.placement.homes, self.copies)
    }

    /// The nodes that are to hold shards.
    pub fn staying(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|node| !self.leaving.contains(node))
    }

    /// A node that the Raft cluster has removed, and that this map still expects to hold shards. It has to leave.
    pub fn removed_before(&self, members: &Membership) -> Option<NodeId> {
        self.staying().find(|node| members.removed(*node))
    }

    /// Whether shards were assigned.
    pub fn is_founded(&self) -> bool {
        self.shards.iter().any(|shard| shard.primary.is_some())
    }

    /// Applies the proposal of the log entry at `index`, as far as the rules allow. Returns whether it changed
    /// anything.
    pub fn apply(&mut self, index: Index, proposal: &Proposal) -> bool {
        self.apply_with(index, proposal, Bugs::none())
    }

    /// The same, with these bugs switched on.
    pub fn apply_with(&mut self, index: Index, proposal: &Proposal, bugs: Bugs) -> bool {
        let changed = match proposal {
            Proposal::Register { node, incarnation, replaces, address, founders } => {
                let held = self.nodes.get(node).map(|known| known.incarnation);
                let is_late = bugs.has(Bug::RegisterLate) && held != Some(*incarnation);
                (held == *replaces || is_late) && !self.forgotten.contains(node) && {
                    let known =
                        Registered { incarnation: *incarnation, since: index, address: address.clone() };
                    self.register(index, *node, known, *founders);
                    true
                }
            }
            Proposal::Change { by, shards } => self.change_all(index, *by, shards, false, bugs),
            Proposal::Force { by, shards } => self.change_all(index, *by, shards, true, bugs),
            Proposal::WantAsync { .. } | Proposal::Report { .. } | Proposal::Lost { .. } => {
                self.change_async(proposal, bugs)
            }
            other => self.change_nodes(index, other),
        };
        if changed {
            self.version = index;
            self.count_copies();
        }
        changed
    }

    fn change_all(
        &mut self,
        index: Index,
        by: Incarnation,
        changes: &[Change],
        is_forced: bool,
        bugs: Bugs,
    ) -> bool {
        let Some(by) = self.node_of(by) else { return false };
        let accepted =
            changes.iter().filter(|change| self.change(index, by, change, is_forced, bugs)).count();
        self.forced += if is_forced { accepted as u64 } else { 0 };
        accepted > 0
    }

    /// The node on which this process runs.
    fn node_of(&self, process: Incarnation) -> Option<NodeId> {
        self.nodes.iter().find(|(_, known)| known.incarnation == process).map(|(node, _)| *node)
    }

    /// Applies proposals about nodes and their placement.
    fn change_nodes(&mut self, index: Index, proposal: &Proposal) -> bool {
        match proposal {
            Proposal::Describe { by, traits } => {
                let Some(node) = self.node_of(*by) else { return false };
                if self.traits_of(node) == *traits {
                    return false;
                }
                self.traits.insert(node, traits.clone());
                self.placement.changed = index;
                true
            }
            Proposal::Leave { node } => self.leave(index, *node),
            Proposal::Remove { node } => self.may_remove(*node) && self.leave(index, *node),
            Proposal::Forget { node } => {
                let is_free = self.shards.iter().all(|shard| !shard.members.contains(node));
                is_free && self.leaving.remove(node) && {
                    if let Some(left) = self.nodes.remove(node) {
                        self.async_mode.end(left.incarnation, false);
                    }
                    self.traits.remove(node);
                    self.forgotten.insert(*node)
                }
            }
            Proposal::Place { of, homes } => {
                let is_known = |node: &NodeId| self.nodes.contains_key(node);
                let is_valid = *of == self.placement.changed
                    && *of != self.placement.of
                    && homes.len() == self.shards.len()
                    && homes.iter().all(|nodes| !nodes.is_empty() && nodes.iter().all(is_known));
                if is_valid {
                    self.last_rebalance = Some(Rebalance::between(&self.placement.homes, homes));
                    (self.placement.of, self.placement.homes) = (*of, homes.clone());
                    self.placement.is_first = false;
                }
                is_valid
            }
            Proposal::Abandon { shards } => {
                shards.iter().filter(|shard| self.abandon(index, **shard)).count() > 0
            }
            Proposal::Pause(is_paused) => {
                std::mem::replace(&mut self.placement.is_paused, *is_paused) != *is_paused
            }
            Proposal::Register { .. }
            | Proposal::Change { .. }
            | Proposal::Force { .. }
            | Proposal::WantAsync { .. }
            | Proposal::Report { .. }
            | Proposal::Lost { .. } => false,
        }
    }

    fn leave(&mut self, index: Index, node: NodeId) -> bool {
        // The last node cannot leave: nothing would hold its shards.
        let may_leave = self.staying().any(|other| other != node);
        let leaves = may_leave && self.nodes.contains_key(&node) && self.leaving.insert(node);
        if leaves {
            self.placement.changed = index;
        }
        leaves
    }

    /// Whether a running node can be removed now. If only one other stays, those that are leaving have to go first.
    pub fn may_remove(&self, node: NodeId) -> bool {
        self.leaving.is_empty() || self.staying().filter(|other| *other != node).count() >= 2
    }

    /// Starts a shard again empty, on a node that stays, if all its members are to be removed.
    fn abandon(&mut self, index: Index, shard: usize) -> bool {
        let next = self.homes(shard).chain(self.staying()).find(|home| !self.leaving.contains(home));
        let (Some(next), Some(known)) = (next, self.shards.get_mut(shard)) else { return false };
        let is_over = !known.members.is_empty() && known.members.is_subset(&self.leaving);
        if is_over {
            let (primary, members) = (Some(next), [next].into());
            *known = Shard { epoch: index, since: index, generation: index, primary, members };
            self.losses += 1;
            self.async_mode.empty(shard);
        }
        is_over
    }

    /// This map with other nodes, as a preview.
    #[must_use]
    pub fn with_nodes(&self, add: &[Traits], remove: &[NodeId]) -> Map {
        let mut next = self.clone();
        let highest = self.nodes.keys().chain(&self.forgotten).max().map_or(0, |node| node.0);
        for (place, traits) in (1..).zip(add) {
            let node = NodeId(highest.saturating_add(place));
            let (incarnation, since, address) = (Incarnation(0), self.version, String::new());
            next.nodes.insert(node, Registered { incarnation, since, address });
            next.traits.insert(node, traits.clone());
        }
        next.leaving.extend(remove);
        next.count_copies();
        next
    }

    /// What a node said about itself.
    pub fn traits_of(&self, node: NodeId) -> Traits {
        self.traits.get(&node).cloned().unwrap_or_default()
    }

    /// Adapts the number of copies to the number of nodes. Changes have to leave more members only once all shards have as
    /// many: otherwise a cluster that grows from one node would refuse writes until everything is copied.
    fn count_copies(&mut self) {
        if !self.is_founded() {
            return;
        }
        self.copies = self.staying().count().clamp(1, COPIES);
        let least = self.copies.min(2);
        if least < self.min_in_sync || self.shards.iter().all(|shard| shard.members.len() >= least) {
            self.min_in_sync = least;
        }
    }

    fn register(&mut self, index: Index, node: NodeId, known: Registered, founders: usize) {
        let ended = self.nodes.insert(node, known);
        if ended.is_none() {
            self.placement.changed = index;
        }
        let mut may_lose = false;
        for (number, shard) in self.shards.iter_mut().enumerate() {
            if shard.members.contains(&node) {
                let since = shard.since;
                if shard.forget(node, index) {
                    self.losses += 1;
                    self.async_mode.empty(number);
                } else if shard.since != since {
                    may_lose |= self.async_mode.replace(number);
                }
            }
        }
        if let Some(ended) = ended {
            self.async_mode.end(ended.incarnation, may_lose);
        }
        let founders = *self.founders.get_or_insert(founders.max(1));
        if !self.is_founded() && self.nodes.len() >= founders {
            self.found(index);
        }
    }

    /// Assigns the first members of every shard.
    fn found(&mut self, index: Index) {
        let nodes: Vec<NodeId> = self.staying().collect();
        self.copies = nodes.len().min(COPIES);
        self.min_in_sync = self.copies.min(2);
        (self.placement.of, self.placement.is_first) = (self.placement.changed, true);
        self.placement.homes = match self.strategy {
            Strategy::Balanced => in_turns(&nodes, self.shards.len(), self.copies),
            Strategy::Ring => self.next_homes(),
        };
        for (shard, homes) in self.shards.iter_mut().zip(&self.placement.homes) {
            let (primary, members) = (homes.first().copied(), homes.iter().copied().collect());
            *shard = Shard { epoch: index, since: index, generation: index, primary, members };
        }
        self.async_mode.found(&nodes);
    }

    fn change(&mut self, index: Index, by: NodeId, change: &Change, is_forced: bool, bugs: Bugs) -> bool {
        let Some(shard) = self.shards.get(change.shard) else { return false };
        let Some(old) = shard.primary else { return false };
        let Change { epoch, primary, members, added, .. } = change;
        let new: Vec<&NodeId> = members.difference(&shard.members).collect();
        let is_complete = match (added, new.as_slice()) {
            (None, []) => true,
            (Some((node, incarnation)), [new]) => {
                let runs = self.incarnation(*node) == Some(*incarnation) || bugs.has(Bug::AddRestarted);
                by == old && *new == node && runs
            }
            _ => false,
        };
        let c1 = *epoch == shard.epoch;
        let c2 = members.contains(primary)
            && (members.len() >= self.min_in_sync
                || members.is_superset(&shard.members)
                || is_forced
                || bugs.has(Bug::ShrinkBelowMinimum));
        let stays = |node: &NodeId| !self.leaving.contains(node);
        let is_safe = members.iter().any(stays) || members.len() >= 2 || members.is_superset(&shard.members);
        let c6 = is_safe || is_forced;
        let c3 = shard.members.contains(primary) && is_complete;
        let c4 = *primary == old || by == old || !members.contains(&old) || bugs.has(Bug::KeepReplaced);
        if !(c1 && c2 && c3 && c4 && c6) {
            return false;
        }
        let process = self.incarnation(old);
        let shard = &mut self.shards[change.shard];
        shard.epoch = index;
        if *primary != old {
            let term = (change.shard, shard.since);
            (shard.since, shard.primary) = (index, Some(*primary));
            if by != old && self.async_mode.replace(change.shard) {
                let replaced = process.map(|process| (term, Replaced { process, last: None }));
                self.async_mode.replaced.extend(replaced);
            }
        }
        shard.members.clone_from(members);
        true
    }
}

/// The first homes of all shards: the nodes take turns as primary, and the nodes that follow are the replicas.
fn in_turns(nodes: &[NodeId], shards: usize, copies: usize) -> Vec<Vec<NodeId>> {
    let of =
        |shard: usize| nodes.iter().copied().cycle().skip(shard % nodes.len().max(1)).take(copies).collect();
    (0..shards).map(of).collect()
}

impl Shard {
    /// Removes a member whose process has ended, and its copy with it. Returns whether that was the last copy: then the
    /// shard starts again empty, on the same node.
    fn forget(&mut self, node: NodeId, index: Index) -> bool {
        self.epoch = index;
        if self.members.len() == 1 {
            (self.since, self.generation) = (index, index);
            return true;
        }
        self.members.remove(&node);
        if self.primary == Some(node) {
            // The next member, in cyclic order.
            let next = self.members.range(node..).next().or_else(|| self.members.first());
            (self.primary, self.since) = (next.copied(), index);
        }
        false
    }
}

#[cfg(test)]
mod tests;
