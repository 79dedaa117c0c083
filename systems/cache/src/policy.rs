//! Failure detection, failover and load balancing.
//!
//! This module decides when to copy a shard, remove a member or replace a primary. Safety doesn't depend on
//! these decisions: the rules in [`map`](crate::map) and [`replication`](crate::replication) hold no matter
//! what is proposed.
//!
//! * **A1** A peer is *silent* if it takes too long to acknowledge a replication batch, and *responsive*
//!   otherwise. This single check detects message loss in either direction, a lagging peer, and a peer whose
//!   cluster map has stopped updating.
//! * **A2** A primary proposes to remove silent members. If the primary is silent, each member proposes a
//!   successor: either itself or another responsive member. Successors are chosen to balance the load
//!   (`primaries.rs`).
//! * **A3** A node that can send but not receive sees all of its peers go silent. Such a node must not make
//!   itself primary, because it would never learn of the change. A node therefore only proposes a member set
//!   if at least `min_in_sync` of those members are responsive, counting itself. See also `SILENCE_MARGIN`.
//! * **A4** A node resets its timers after its own event loop stalls, because its peers didn't cause that
//!   delay.
//! * **A5** Each shard is assigned a list of *home* nodes ([`Map::homes`](crate::map::Map::homes)). It is
//!   copied to those nodes, or to other nodes if too few of them are available. A newly registered node gets
//!   its copies immediately. A node that was removed from a shard for being silent may go silent again, so it
//!   is added back with exponential backoff.
//! * **A6** Leadership of each shard returns to the shard's first home node, so that every node leads its
//!   share of the shards. While that node is down, its shards are spread evenly over the surviving nodes. In
//!   an unsharded cluster, any home node that becomes the primary also becomes the first home node, so
//!   leadership stays there.
//! * **A7** Before a node shuts down gracefully, it waits until its shards have enough copies on other nodes.
//!   It also hands over the shards that it leads. Its peers give it no new copies or shards (`shutdown.rs`).
//! * **A8** If all other members of a shard have been silent for 30 seconds, they may never return. The
//!   surviving member then takes over the shard by removing them with a forced change (rule C5 in `map`).
//!   Like any change, the takeover needs a Raft quorum. The wait is shorter if the silent members are leaving
//!   the cluster, or if an operator requests the takeover.
//! * **A9** When nodes join or leave, the responsive node with the lowest ID proposes new homes
//!   ([`placement`](crate::placement)). To move a shard, its primary copies it to the new home, removes the
//!   old member, and hands over the shard if necessary. A primary moves one shard at a time. After each copy,
//!   it pauses for as long as the copy took, up to one second.
//!
//! [`Policy::tick`] applies these rules. It uses [`detector`] to find silent peers, [`shards`] and
//! [`takeover`] to choose each shard's next step, [`membership`] for changes to the nodes, and [`retries`] to
//! pace its proposals.

mod detector;
mod membership;
mod primaries;
mod retries;
mod shards;
mod shutdown;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Index, NodeId};

use self::detector::PeerHealth;
use self::retries::RETRY_BACKOFF;
pub use self::shutdown::{OtherNode, ShutdownPhase, ShutdownStatus};
pub use self::takeover::REPLY_TIMEOUT;
use crate::map::{Change, Proposal, TermCount, Traits};
use crate::placement::Strategy;
use crate::replication::Node;

/// The failure detector and timers that one node uses to decide what to propose.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The address on which this node serves clients.
    address: String,
    /// The number of nodes that must register before shards are assigned.
    founders: usize,
    /// The time of the previous tick.
    last: Option<Duration>,
    peers: BTreeMap<NodeId, PeerHealth>,
    /// The epoch and the members of each shard at the last tick.
    members: BTreeMap<usize, (Index, BTreeSet<NodeId>)>,
    /// The preferred primary of each shard, recomputed on every tick.
    preferred: Vec<Option<NodeId>>,
    /// The node that will receive each shard in an upcoming handover, and the time at which that node became
    /// the shard's preferred primary.
    handovers: BTreeMap<usize, (NodeId, Duration)>,
    /// The changes that this node has proposed in each shard's current epoch, and when it last proposed each
    /// change. The key is the shard number and a flag that is true for forced changes.
    proposed: BTreeMap<(usize, bool), Vec<(Change, Duration)>>,
    /// The time at which this node last proposed to register.
    registered: Option<Duration>,
    /// The current retry delay for proposals.
    repeat: Duration,
    /// The map version at the previous tick.
    version: Index,
    is_repeating: bool,
    /// The state of a graceful shutdown, once it has begun.
    shutdown: Option<shutdown::Shutdown>,
    /// True if Raft has a leader, as far as this node knows.
    has_leader: bool,
    traits: Traits,
    /// The maximum replication lag that this node requests for a new cluster in async mode, or `None` for
    /// synchronous replication.
    window: Option<Duration>,
    /// The placement strategy that this node requires, if any.
    strategy: Option<Strategy>,
    /// True if this node only registers in an unsharded cluster.
    requires_unsharded: bool,
    /// The failover reports for async replication that this node last proposed, and when. See
    /// `async_reports`.
    reported: Option<([Vec<TermCount>; 2], Duration)>,
    /// The time of the last proposal about nodes or shard placement.
    placed: Option<Duration>,
    /// The log index of the latest change to the cluster's nodes, and the time at which this node saw that
    /// change.
    changed: (Index, Duration),
    /// The shards whose other members have all stopped responding. Each entry holds the shard's epoch when
    /// this node noticed the silence, and the time at which it first saw a newer epoch, if any. See
    /// `may_force`.
    alone: BTreeMap<usize, (Index, Option<Duration>)>,
    /// The time at which an operator's request for immediate takeovers expires.
    takes_over: Duration,
    /// The shard that this node is moving, and the time at which the move began.
    moving: Option<(usize, Duration)>,
    /// The earliest time at which the next shard move can begin.
    next_move: Duration,
}

impl Policy {
    /// Creates the policy for a node that serves clients on `address`, in a cluster that starts with
    /// `founders` nodes.
    pub fn new(address: String, founders: usize) -> Policy {
        Policy {
            address,
            founders,
            last: None,
            peers: BTreeMap::new(),
            members: BTreeMap::new(),
            preferred: Vec::new(),
            handovers: BTreeMap::new(),
            proposed: BTreeMap::new(),
            registered: None,
            repeat: RETRY_BACKOFF[0],
            version: Index::default(),
            is_repeating: false,
            shutdown: None,
            has_leader: true,
            traits: Traits::default(),
            window: None,
            strategy: None,
            requires_unsharded: false,
            reported: None,
            placed: None,
            changed: (Index::default(), Duration::ZERO),
            alone: BTreeMap::new(),
            takes_over: Duration::ZERO,
            moving: None,
            next_move: Duration::ZERO,
        }
    }

    /// Sets the node's weight and zone.
    #[must_use]
    pub fn with_traits(self, traits: Traits) -> Policy {
        Policy { traits, ..self }
    }

    /// Sets the maximum replication lag for async mode. The setting only takes effect when a new cluster is
    /// created.
    #[must_use]
    pub fn with_window(self, window: Option<Duration>) -> Policy {
        Policy { window, ..self }
    }

    /// Makes the node wait until the map uses this placement strategy before it registers.
    ///
    /// A new cluster doesn't assign shards until all of its initial nodes have registered. If even one of
    /// them requires the hash ring, the cluster therefore can't start with the default strategy. This method
    /// doesn't switch the map to the ring. To do that, propose
    /// [`Machine::select_ring`](crate::map::Machine::select_ring).
    #[must_use]
    pub fn with_strategy(self, strategy: Option<Strategy>) -> Policy {
        Policy { strategy, ..self }
    }

    /// Makes the node wait until the map is unsharded before it registers, like
    /// [`with_strategy`](Policy::with_strategy). The caller has to propose
    /// [`Machine::select_unsharded`](crate::map::Machine::select_unsharded).
    #[must_use]
    pub fn with_unsharded(self, requires_unsharded: bool) -> Policy {
        Policy { requires_unsharded, ..self }
    }

    /// Checks all peers and shards, and starts any copies and handovers that are due. Returns the proposals
    /// to submit.
    pub fn tick(&mut self, node: &mut Node, now: Duration) -> Vec<Proposal> {
        self.update_peers(node, now);
        self.tick_shutdown(node, now);
        // A new map shows that Raft is making progress, so proposals can be retried sooner.
        if self.version != node.map().version {
            self.version = node.map().version;
            self.repeat = (self.repeat / 2).max(RETRY_BACKOFF[0]);
        }
        // The map ignores changes proposed by an unregistered process (rule C1 in `map`), so register first.
        if !node.is_registered() {
            return self.register(node, now).into_iter().collect();
        }
        // Reject commands whose replies would have to wait for a stalled peer, instead of letting them pile
        // up.
        let stalled = self.stalled(now);
        node.stall(|peer| stalled.contains(&peer));
        self.end_move(node, now);
        self.preferred = primaries::preferred(node.map(), &self.available(node, now));
        let mut changes = Vec::new();
        let mut forced = Vec::new();
        let mut copies = (0..node.map().shards.len()).filter(|shard| node.joining(*shard).is_some()).count();
        // Decide each shard's next step, based on this node's role in the shard.
        for shard in 0..node.map().shards.len() {
            let known = node.map().shards[shard].clone();
            if self.is_alone(node, &known, now) {
                let epoch = known.epoch;
                let own = node.id();
                if self.may_force(shard, epoch, now) {
                    let members = [own].into();
                    forced.push(Change { shard, epoch, primary: own, members, added: None });
                } else if let Some(primary) = known.primary {
                    // Before forcing a takeover, check that Raft is working by proposing a no-op change. If
                    // the shard's epoch then advances, Raft is committing entries (A8).
                    changes.push(Change { shard, epoch, primary, members: known.members, added: None });
                }
                continue;
            }
            self.alone.remove(&shard);
            if node.leads(shard) {
                changes.extend(self.lead(node, shard, &known, now, &mut copies));
            } else if known.members.contains(&node.id()) {
                changes.extend(self.follow(node, shard, &known, now));
            }
        }
        // Each tick produces the same changes again until they are committed. Only submit a change if it is
        // new or due for a retry.
        changes.extend(node.proposals().cloned());
        changes.retain(|change| self.is_due(change, false, now));
        forced.retain(|change| self.is_due(change, true, now));
        if std::mem::take(&mut self.is_repeating) {
            self.back_off();
        }
        // Batch the shard changes, so that a failover doesn't need a log entry for each shard.
        let by = node.incarnation();
        let mut proposals = self.node_proposals(node, now);
        proposals.extend(self.async_reports(node, now));
        if !changes.is_empty() {
            proposals.push(Proposal::Change { by, shards: changes });
        }
        if !forced.is_empty() {
            proposals.push(Proposal::Force { by, shards: forced });
        }
        proposals
    }
}

#[cfg(test)]
mod tests;
