//! The cluster map, which records the primary and the replicas of each shard. It is replicated with Raft.
//!
//! Data is only kept in memory, so a process loses its copies when it exits. The map therefore tracks
//! processes as well as nodes: each process has a unique *incarnation* number. A shard's *members* are its
//! in-sync nodes, which have every acknowledged write (except in async mode). One member is the primary.
//!
//! Any node can propose a change at any time, and proposals may be delayed or duplicated. Each proposal
//! therefore identifies the state that it was based on, and is ignored if that state has changed. These rules
//! apply:
//!
//! * **C1** A change must be based on the shard's current *epoch* (version), and come from a process that is
//!   still registered.
//! * **C2** The new members must include the primary. A change may only remove members if at least
//!   `min_in_sync` remain. Without this rule, a shard could be left with one member, and a single restart
//!   would lose its data.
//! * **C3** The new primary must already be a member. Only the current primary can add a member, because only
//!   the primary knows which process has received a complete copy. A change adds at most one node, and names
//!   the incarnation that received the copy.
//! * **C4** In a failover, the old primary loses its membership, because it may have executed commands that
//!   no other node has received. In a planned handover, the old primary can remain a member.
//! * **C5** A *forced* change may leave fewer members than C2 allows. No acknowledged write is lost, since
//!   every remaining member has them all. However, one more restart could now lose the shard, so the map
//!   counts forced changes.
//! * **C6** Unless it is forced, a change must not reduce a shard to a single member that is leaving the
//!   cluster.
//!
//! A new node can register at any time. Removing a node takes two steps. First, [`Proposal::Remove`] marks
//! the node as *leaving*, and its shards move to other nodes. Once the node holds no shards,
//! [`Proposal::Forget`] removes it from the map, and it can never rejoin.
//!
//! [`policy`](crate::policy) decides when to propose changes. Safety doesn't depend on those decisions.

mod async_mode;
mod features;
mod machine;
mod ring;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use raft::{Bugs, Index, Membership, NodeId};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;
use crate::placement::{self, NodeSpec, Rebalance, Strategy};

pub use async_mode::{AsyncMode, Replaced, TermCount};
pub(crate) use features::Feature;
pub use machine::{Machine, Reply};

/// The number of copies of each shard, if the cluster has enough nodes.
const COPIES: usize = 3;

/// A random number that identifies a process. A node gets a new incarnation each time it restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The cluster map: the registered nodes, and the primary and replicas of each shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Map {
    /// The index of the log entry that last changed the map.
    pub version: Index,
    /// The target number of copies of each shard.
    pub copies: usize,
    /// The minimum number of in-sync nodes that a shard must keep when nodes are removed from it (rule C2 in
    /// the module docs).
    pub min_in_sync: usize,
    /// The number of times that a shard lost its last copy and was reset to empty.
    pub losses: u64,
    /// The number of nodes that must register before shards are assigned. `None` until the first node
    /// registers.
    founders: Option<usize>,
    /// The nodes that have registered.
    pub nodes: BTreeMap<NodeId, Registered>,
    /// All shards, by number.
    pub shards: Vec<Shard>,
    /// The number of forced shard changes, which may leave fewer than `min_in_sync` members (C5).
    pub forced: u64,
    /// The weight and zone of each node that has reported them.
    pub(crate) traits: BTreeMap<NodeId, Traits>,
    /// The nodes that are being removed from the cluster.
    pub leaving: BTreeSet<NodeId>,
    /// The nodes that were removed.
    pub forgotten: BTreeSet<NodeId>,
    /// The target placement of the shards.
    pub placement: Placement,
    /// The state of async mode, in which a primary acknowledges writes without waiting for its replicas.
    pub async_mode: AsyncMode,
    /// The placement algorithm. It isn't serialized as a field. Instead, a snapshot has a different format
    /// version if the algorithm is the hash ring, so that releases without hash ring support reject the
    /// snapshot.
    #[serde(skip)]
    strategy: Strategy,
    /// The amount of shard movement in the latest rebalance. It is only used for reporting.
    #[serde(skip)]
    last_rebalance: Option<Rebalance>,
    /// The newest feature that is enabled, which implies all earlier features. It isn't serialized as a
    /// field, because the snapshot's format version encodes it.
    #[serde(skip)]
    feature: Option<Feature>,
}

/// The properties of a node that affect shard placement.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Traits {
    /// The node's share of the shards, relative to other nodes.
    pub weight: u32,
    /// The node's failure domain, such as a rack. Empty if the node has no zone.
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

/// The assignment of shards to nodes that the cluster aims for when all nodes are healthy.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    /// The index of the last log entry in which a node joined, started to leave or changed its weight or
    /// zone.
    pub changed: Index,
    /// The value that `changed` had when `homes` was computed. If the two values differ, `homes` is outdated.
    pub of: Index,
    /// The *home* nodes of each shard, which should hold it when all nodes are healthy. The first is the
    /// preferred primary.
    pub homes: Vec<Vec<NodeId>>,
    /// True if rebalancing is paused, so shards don't move to their home nodes.
    pub is_paused: bool,
    /// True if `homes` is still the initial assignment, which was made before zones and weights were known.
    pub(crate) is_first: bool,
}

/// A node's entry in the cluster map, which describes its current process.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Registered {
    /// The node's current process.
    pub incarnation: Incarnation,
    /// The index of the log entry that registered the process.
    pub since: Index,
    /// The address on which the node serves clients.
    pub address: String,
}

/// The nodes that hold a shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Shard {
    /// The index of the log entry that last changed the shard.
    pub epoch: Index,
    /// The index of the log entry that made the current process the shard's primary.
    pub since: Index,
    /// The index of the log entry that created the shard or last reset it to empty.
    pub generation: Index,
    /// The primary, or `None` until shards are assigned.
    pub primary: Option<NodeId>,
    /// The in-sync nodes, including the primary.
    pub members: BTreeSet<NodeId>,
}

/// A proposed change to the map, which is replicated through the Raft log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Proposal {
    /// Registers a process that has just started.
    Register {
        /// The node that the process runs on.
        node: NodeId,
        /// The incarnation of the process.
        incarnation: Incarnation,
        /// The incarnation of the node's previous process, which this process replaces. The proposal is
        /// ignored unless the map still lists that incarnation, so a delayed proposal from a dead process
        /// can't replace the running process.
        replaces: Option<Incarnation>,
        /// The address on which the process serves clients.
        address: String,
        /// The number of nodes that must register before shards are assigned.
        founders: usize,
    },
    /// Changes the members or the primary of some shards. Each shard's change is accepted or ignored
    /// independently.
    Change {
        /// The proposing process.
        by: Incarnation,
        /// The changes.
        shards: Vec<Change>,
    },
    /// Changes shards like `Change`, but may leave fewer than `min_in_sync` members (C5).
    Force {
        /// The proposing process.
        by: Incarnation,
        /// The changes.
        shards: Vec<Change>,
    },
    /// Sets the weight and zone of the proposer's node.
    Describe {
        /// The proposing process.
        by: Incarnation,
        /// The node's new weight and zone.
        traits: Traits,
    },
    /// Starts to remove a node that is down, or that is no longer a Raft member. Unlike `Remove`, this skips
    /// the check in [`Map::may_remove`].
    Leave {
        /// The node.
        node: NodeId,
    },
    /// Finishes removing a node, once it is no longer a member of any shard.
    Forget {
        /// The node.
        node: NodeId,
    },
    /// Sets each shard's *home* nodes, which should hold it when all nodes are healthy.
    Place {
        /// The value of [`Placement::changed`] when the homes were computed.
        of: Index,
        /// The home nodes of each shard.
        homes: Vec<Vec<NodeId>>,
    },
    /// Pauses (`true`) or resumes (`false`) rebalancing.
    Pause(bool),
    /// Discards the data of shards whose members are all leaving and unreachable, and reassigns those shards.
    Abandon {
        /// The numbers of the shards.
        shards: Vec<usize>,
    },
    /// Starts to remove a running node, if [`Map::may_remove`] allows it.
    Remove {
        /// The node.
        node: NodeId,
    },
    /// Records whether a node wants asynchronous replication. This has no effect once shards have been
    /// assigned.
    WantAsync {
        /// The node.
        node: NodeId,
        /// The async window (the time limit on replication lag), or `None` if every reply must wait for the
        /// replicas.
        window: Option<Duration>,
    },
    /// In async mode, reports the last replication record that a new primary had received when it took over.
    /// Any later writes by the old primary are lost.
    Report {
        /// The process that has become the primary of the shards.
        by: Incarnation,
        /// For each shard, the number of the last replication record that the new primary received.
        shards: Vec<TermCount>,
    },
    /// In async mode, reports how many acknowledged writes were lost when a primary was replaced.
    Lost {
        /// The process that was replaced.
        by: Incarnation,
        /// For each shard, the number of lost writes.
        shards: Vec<TermCount>,
    },
}

/// A change to the members or the primary of one shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Change {
    /// The number of the shard.
    pub shard: usize,
    /// The shard's epoch at the time of the proposal.
    pub epoch: Index,
    /// The primary after the change.
    pub primary: NodeId,
    /// All members after the change.
    pub members: BTreeSet<NodeId>,
    /// The member that is being added, if any, and the incarnation of the process that received the copy.
    pub added: Option<(NodeId, Incarnation)>,
}

impl Map {
    /// Creates the map of a cluster in which no node has registered yet.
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
            feature: None,
        }
    }

    /// Returns the placement algorithm. It can't change once the cluster [is founded](Map::is_founded).
    pub fn strategy(&self) -> Strategy {
        self.strategy
    }

    /// Returns the amount of shard movement caused by the latest change of nodes, weights or zones.
    pub fn last_rebalance(&self) -> Option<Rebalance> {
        self.last_rebalance
    }

    /// Returns the incarnation of the process that is registered for a node.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.nodes.get(&node).map(|known| known.incarnation)
    }

    /// Returns a shard's *home* nodes, which hold it when all nodes are healthy. The preferred primary comes
    /// first.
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
            // A new cluster has little data to move, so start from scratch to get the best spread across
            // zones.
            return placement::place(&nodes, &vec![Vec::new(); self.shards.len()], self.copies);
        }
        placement::place(&nodes, &self.placement.homes, self.copies)
    }

    /// Returns the registered nodes that aren't leaving.
    pub fn staying(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|node| !self.leaving.contains(node))
    }

    /// Finds a node that has been removed from the Raft cluster, but isn't marked as leaving in this map yet.
    pub fn removed_before(&self, members: &Membership) -> Option<NodeId> {
        self.staying().find(|node| members.removed(*node))
    }

    /// True once the shards have been assigned to their first members.
    pub fn is_founded(&self) -> bool {
        self.shards.iter().any(|shard| shard.primary.is_some())
    }

    /// Applies the proposal in the log entry at `index`, ignoring any part that breaks the rules. Returns
    /// true if the map changed.
    pub fn apply(&mut self, index: Index, proposal: &Proposal, bugs: Bugs) -> bool {
        let changed = match proposal {
            Proposal::Register { node, incarnation, replaces, address, founders } => {
                // Compare incarnations, so that a delayed proposal can't replace a newer process.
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
        // An ignored proposal must leave the map untouched, including its version.
        if changed {
            self.version = index;
            self.count_copies();
            self.prefer_current_primary();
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

    /// Returns the node that a process runs on, or `None` if the process isn't registered.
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
                // Only forget a leaving node once it holds no shards.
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
                // Ignore placements that are outdated, duplicated or malformed.
                let is_known = |node: &NodeId| self.nodes.contains_key(node);
                let is_valid = *of == self.placement.changed
                    && *of != self.placement.of
                    && homes.len() == self.shards.len()
                    && homes.iter().all(|nodes| !nodes.is_empty() && nodes.iter().all(is_known));
                if is_valid {
                    self.last_rebalance = Some(Rebalance::between(&self.placement.homes, homes));
                    self.placement.of = *of;
                    self.placement.homes.clone_from(homes);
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
        // The last node can't leave, because no other node could take its shards.
        let may_leave = self.staying().any(|other| other != node);
        let leaves = may_leave && self.nodes.contains_key(&node) && self.leaving.insert(node);
        if leaves {
            self.placement.changed = index;
        }
        leaves
    }

    /// True if `node`, which is running, may start to leave now. A removal that would leave only one node
    /// must wait until all earlier removals have finished.
    ///
    /// The wait is needed because the map lowers the required number of copies as soon as a node starts to
    /// leave. If two of three nodes started to leave together, the map would accept a single copy of each
    /// shard, even though all three nodes were still running.
    pub fn may_remove(&self, node: NodeId) -> bool {
        self.leaving.is_empty() || self.staying().filter(|other| *other != node).count() >= 2
    }

    /// Discards the data of a shard whose members are all leaving the cluster, and reassigns the shard to a
    /// node that is staying. Returns true if the shard was reassigned.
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

    /// Returns a copy of the map with nodes added and removed, to preview a rebalance.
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

    /// Returns the weight and zone that a node has reported, or the defaults.
    pub(crate) fn traits_of(&self, node: NodeId) -> Traits {
        self.traits.get(&node).cloned().unwrap_or_default()
    }

    /// Adjusts `copies` and `min_in_sync` to the number of nodes.
    ///
    /// When a cluster grows from one node to two, each shard still has only one member. Raising `min_in_sync`
    /// right away would block writes until the shards had been copied, so it is only raised once every shard
    /// has enough members.
    fn count_copies(&mut self) {
        if !self.is_founded() {
            return;
        }
        self.copies = self.staying().count().clamp(1, COPIES);
        let minimum = self.copies.min(2);
        if minimum < self.min_in_sync || self.shards.iter().all(|shard| shard.members.len() >= minimum) {
            self.min_in_sync = minimum;
        }
    }

    fn register(&mut self, index: Index, node: NodeId, known: Registered, founders: usize) {
        let ended = self.nodes.insert(node, known);
        // Request a new placement only if the node is new, not if it has merely restarted.
        if ended.is_none() {
            self.placement.changed = index;
        }
        // A restarted node has lost its data, so it no longer counts as a copy of any shard.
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
        // The first node to register decides how many nodes the cluster waits for.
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
        self.placement.of = self.placement.changed;
        self.placement.is_first = true;
        self.placement.homes = match self.strategy {
            Strategy::Balanced => round_robin(&nodes, self.shards.len(), self.copies),
            Strategy::Ring => self.next_homes(),
        };
        for (shard, homes) in self.shards.iter_mut().zip(&self.placement.homes) {
            let (primary, members) = (homes.first().copied(), homes.iter().copied().collect());
            *shard = Shard { epoch: index, since: index, generation: index, primary, members };
        }
        self.async_mode.found(&nodes);
    }

    /// Applies a change that node `by` proposed for one shard. Returns false if the change breaks a rule.
    fn change(&mut self, index: Index, by: NodeId, change: &Change, is_forced: bool, bugs: Bugs) -> bool {
        let Some(shard) = self.shards.get(change.shard) else { return false };
        let Some(old) = shard.primary else { return false };
        let Change { epoch, primary, members, added, .. } = change;
        // Only the primary can add a member, and only if the process that received the copy is still
        // registered (C3).
        let new: Vec<&NodeId> = members.difference(&shard.members).collect();
        let is_complete = match (added, new.as_slice()) {
            (None, []) => true,
            (Some((node, incarnation)), [new]) => {
                let runs = self.incarnation(*node) == Some(*incarnation) || bugs.has(Bug::AddRestarted);
                by == old && *new == node && runs
            }
            _ => false,
        };
        // Check the rules from the module documentation. C5 is an exception to C2, so it appears as
        // `is_forced` in the check for C2.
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
        // Advance the epoch, which invalidates all other proposals that were based on the old state.
        let process = self.incarnation(old);
        let shard = &mut self.shards[change.shard];
        shard.epoch = index;
        if *primary != old {
            let term = (change.shard, shard.since);
            shard.since = index;
            shard.primary = Some(*primary);
            // In async mode, a failover can lose acknowledged writes. Remember the old primary's process, so
            // that it can report how many writes were lost.
            if by != old && self.async_mode.replace(change.shard) {
                let replaced = process.map(|process| (term, Replaced { process, last: None }));
                self.async_mode.replaced.extend(replaced);
            }
        }
        shard.members.clone_from(members);
        true
    }
}

/// Assigns the initial homes round-robin. The nodes take turns as primary, and a shard's replicas are the
/// nodes that come after its primary in `nodes`.
fn round_robin(nodes: &[NodeId], shards: usize, copies: usize) -> Vec<Vec<NodeId>> {
    let of =
        |shard: usize| nodes.iter().copied().cycle().skip(shard % nodes.len().max(1)).take(copies).collect();
    (0..shards).map(of).collect()
}

impl Shard {
    /// Removes a member whose process has exited. If that member had the last copy, the shard is reset to
    /// empty and keeps the node as its only member. Returns true if the shard's data was lost in this way.
    fn forget(&mut self, node: NodeId, index: Index) -> bool {
        self.epoch = index;
        if self.members.len() == 1 {
            (self.since, self.generation) = (index, index);
            return true;
        }
        self.members.remove(&node);
        if self.primary == Some(node) {
            // Promote the member with the next higher ID, wrapping around at the end.
            let next = self.members.range(node..).next().or_else(|| self.members.first());
            (self.primary, self.since) = (next.copied(), index);
        }
        false
    }
}

#[cfg(test)]
mod tests;
