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
//!   ([`placement`]). To move a shard, its primary copies it to the new home, removes the old
//!   member, and hands over the shard if necessary. A primary moves one shard at a time. After each copy, it
//!   pauses for as long as the copy took, up to one second.

mod primaries;
mod shutdown;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Index, NodeId};

pub use self::shutdown::{ShutdownPhase, ShutdownStatus};
use crate::map::{Change, Incarnation, Map, Proposal, Shard, TermCount, Traits};
use crate::placement::{self, Strategy};
use crate::replication::Node;

/// A peer is silent once it has left a batch unacknowledged for longer than this (A1).
const SILENCE_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a primary waits for an acknowledgment before it suspects that it is cut off and about to be
/// replaced. This is shorter than `SILENCE_TIMEOUT`, so that the node can warn clients about stale cached
/// values before a failover happens.
const DOUBT_TIMEOUT: Duration = Duration::from_millis(300);
/// A safety margin that helps a node tell a peer's failure from a failure of its own network connection (A3).
///
/// If this node stops receiving messages, all of its peers seem to stop responding at about the same time.
/// They time out one by one, though, so at first only one peer appears to have failed. Before this node
/// proposes to remove that peer, it therefore checks that it can still hear the other members. They must have
/// acknowledged a batch that was sent at least this long after the silent peer stopped responding.
const SILENCE_MARGIN: Duration = Duration::from_millis(200);
/// How long a peer can leave a batch unacknowledged before new commands that depend on the peer are rejected.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the receiver of a large copy can be silent before the copy is cancelled. Replies don't wait for
/// that node yet, and starting over is expensive.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest normal gap between ticks. A longer gap means that the node's own event loop has stalled (A4).
const MAX_TICK_GAP: Duration = Duration::from_millis(100);
/// The minimum and maximum delay before an uncommitted proposal is retried. The delay doubles on each retry
/// and halves when the map changes, so that retries don't flood a slow Raft log.
const RETRY_BACKOFF: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];
/// The minimum and maximum delay before a peer is added back to a shard after being removed for silence (A5).
const REJOIN_BACKOFF: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
/// A peer's rejoin backoff returns to the minimum once the peer has stayed healthy for this long.
const BACKOFF_RESET: Duration = Duration::from_mins(1);
/// How long a node must remain a shard's preferred primary before the shard is handed over to it (A6).
const HANDOVER_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of shards that a node copies to its peers concurrently.
const MAX_CONCURRENT_COPIES: usize = 32;
/// How long all other members must be silent before a node takes over a shard by force (A8).
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout to use instead of `TAKEOVER_TIMEOUT` if the silent members are leaving the cluster. It is
/// shorter, but still gives a slow member time to hand over its shards.
const LEAVING_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The extra time that silent members get to respond after Raft has resumed committing, before a forced
/// takeover (A8). See `Policy::may_force`.
const TAKEOVER_GRACE: Duration = Duration::from_secs(3);
/// How long the cluster's nodes, weights and zones must stay unchanged before shards are assigned new home
/// nodes.
const REBALANCE_DELAY: Duration = Duration::from_secs(1);
/// How long an operator's takeover request stays in effect.
const TAKEOVER_REQUEST_TTL: Duration = Duration::from_secs(2);
/// The minimum and maximum pause between shard moves (A9). The pause lasts as long as the previous copy took,
/// so without a maximum, one slow copy could hold up the whole rebalance.
const MOVE_PAUSE: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];

/// The failure detector and timers that one node uses to decide what to propose.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The address on which this node serves clients.
    address: String,
    /// The number of nodes that must register before shards are assigned.
    founders: usize,
    /// The time of the previous tick.
    last: Option<Duration>,
    peers: BTreeMap<NodeId, Sight>,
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
    /// The reports that `async_reports` last proposed, and the time at which it proposed them.
    reported: Option<([Vec<TermCount>; 2], Duration)>,
    /// The time of the last proposal about nodes or shard placement.
    placed: Option<Duration>,
    /// The log index of the latest change to the cluster's nodes, and the time at which this node saw that
    /// change.
    changed: (Index, Duration),
    /// The shards whose other members are all silent. Each entry holds the shard's epoch when this node
    /// noticed the silence, and the time at which it first saw a newer epoch, if any. See `may_force`.
    alone: BTreeMap<usize, (Index, Option<Duration>)>,
    /// The time at which an operator's request for immediate takeovers expires.
    takes_over: Duration,
    /// The shard that this node is moving, and the time at which the move began.
    moving: Option<(usize, Duration)>,
    /// The earliest time at which the next shard move can begin.
    next_move: Duration,
}

/// The failure detector's state for one peer.
#[derive(Clone, Debug)]
struct Sight {
    incarnation: Incarnation,
    /// A batch that the peer hasn't acknowledged yet, and the time at which this node started to wait for it.
    waiting: Option<(u64, Duration)>,
    /// The number of the last batch that had been sent to the peer at the previous tick.
    sent: u64,
    /// The send time of the newest batch that the peer has acknowledged, accurate to one tick.
    answered: Duration,
    /// The end of the peer's rejoin backoff. No shard is copied to the peer before this time (A5).
    returns: Duration,
    /// The backoff that applies the next time the peer is removed from a shard.
    penalty: Duration,
}

impl Sight {
    /// Delays the next copy to this peer, for longer if it has failed recently (A5).
    fn start_backoff(&mut self, now: Duration) {
        let is_trusted = now.saturating_sub(self.returns) > BACKOFF_RESET;
        let wait = if is_trusted { REJOIN_BACKOFF[0] } else { self.penalty };
        self.returns = now + wait;
        self.penalty = (wait * 2).min(REJOIN_BACKOFF[1]);
    }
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

    /// Handles an operator's request to immediately take over the shards whose other members are silent (A8).
    pub fn take_over(&mut self, now: Duration) {
        self.takes_over = now + TAKEOVER_REQUEST_TTL;
    }

    /// True if at least one peer is responsive (A1).
    pub fn hears_any(&self, now: Duration) -> bool {
        self.peers.keys().any(|peer| self.hears(*peer, now))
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

    /// Returns the nodes that can lead shards: this node and all responsive peers, unless they are shutting
    /// down.
    fn available(&self, node: &Node, now: Duration) -> BTreeSet<NodeId> {
        let mut available: BTreeSet<NodeId> =
            self.peers.keys().copied().filter(|peer| self.is_available(node, *peer, now)).collect();
        if self.shutdown.is_none() {
            available.insert(node.id());
        }
        available
    }

    /// True if the peer is responsive and isn't shutting down.
    fn is_available(&self, node: &Node, peer: NodeId, now: Duration) -> bool {
        self.hears(peer, now) && !node.is_stopping(peer)
    }

    /// True if this node is a member of the shard, and all other members have been silent long enough for a
    /// forced takeover (A8).
    fn is_alone(&self, node: &Node, known: &Shard, now: Duration) -> bool {
        let is_silent = |peer: &NodeId| {
            let timeout = if now < self.takes_over {
                SILENCE_TIMEOUT
            } else if node.map().leaving.contains(peer) {
                LEAVING_TAKEOVER_TIMEOUT
            } else {
                TAKEOVER_TIMEOUT
            };
            *peer == node.id() || self.is_silent(*peer, timeout, now)
        };
        known.members.len() > 1 && known.members.contains(&node.id()) && known.members.iter().all(is_silent)
    }

    /// True if this node may now take over the shard by force.
    ///
    /// After a network outage, Raft may recover before replication between the members does. A takeover at
    /// that moment would remove healthy members. The node therefore waits for a new epoch, which shows that
    /// Raft is committing, and then gives the members `TAKEOVER_GRACE` to respond. An operator's request
    /// skips both waits.
    fn may_force(&mut self, shard: usize, epoch: Index, now: Duration) -> bool {
        let (noticed, proved) = self.alone.entry(shard).or_insert((epoch, None));
        if *noticed != epoch {
            proved.get_or_insert(now);
        }
        now < self.takes_over || proved.is_some_and(|since| now.saturating_sub(since) > TAKEOVER_GRACE)
    }

    fn is_silent(&self, peer: NodeId, timeout: Duration, now: Duration) -> bool {
        let waiting = self.peers.get(&peer).and_then(|sight| sight.waiting);
        waiting.is_some_and(|(_, since)| now.saturating_sub(since) > timeout)
    }

    /// Returns the proposals about nodes and shard placement that are due (A9).
    fn node_proposals(&mut self, node: &Node, now: Duration) -> Vec<Proposal> {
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
        if map.staying().find(|peer| self.hears_or_is(node, *peer, now)) == Some(node.id()) {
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

    /// Returns the reports to propose after a failover in async mode. A new primary reports the last record
    /// that all members have, and the old primary reports how many acknowledged writes were lost. Each report
    /// is retried until it appears in the map.
    fn async_reports(&mut self, node: &Node, now: Duration) -> Vec<Proposal> {
        let found = [node.reports(), node.lost_writes()];
        if found.iter().all(Vec::is_empty) {
            return Vec::new();
        }
        if let Some((_, at)) = self.reported.as_ref().filter(|(last, _)| *last == found) {
            if now.saturating_sub(*at) < self.repeat {
                return Vec::new();
            }
            self.back_off();
        }
        self.reported = Some((found.clone(), now));
        let by = node.incarnation();
        let [reports, lost] = found;
        let reports = Some(reports).filter(|shards| !shards.is_empty());
        let lost = Some(lost).filter(|shards| !shards.is_empty());
        let reports = reports.map(|shards| Proposal::Report { by, shards });
        reports.into_iter().chain(lost.map(|shards| Proposal::Lost { by, shards })).collect()
    }

    /// Finishes the current shard move once its copy has ended, and schedules the next move.
    fn end_move(&mut self, node: &Node, now: Duration) {
        if let Some((_, since)) = self.moving.take_if(|(shard, _)| node.joining(*shard).is_none()) {
            self.next_move = now + now.saturating_sub(since).clamp(MOVE_PAUSE[0], MOVE_PAUSE[1]);
        }
    }

    /// Returns the next proposal to send in order to register this process. Returns `None` if the node can't
    /// join the cluster, or if it is too early to retry.
    fn register(&mut self, node: &Node, now: Duration) -> Option<Proposal> {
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

    /// Doubles the retry delay, up to its maximum.
    fn back_off(&mut self) {
        self.repeat = (self.repeat * 2).min(RETRY_BACKOFF[1]);
    }

    /// True if a change is new or due for a retry. In that case, records that it is being proposed now.
    fn is_due(&mut self, change: &Change, is_forced: bool, now: Duration) -> bool {
        let proposed = self.proposed.entry((change.shard, is_forced)).or_default();
        proposed.retain(|(last, _)| last.epoch == change.epoch);
        match proposed.iter_mut().find(|(last, _)| last == change) {
            Some((_, at)) if now.saturating_sub(*at) < self.repeat => return false,
            Some((_, at)) => {
                *at = now;
                self.is_repeating = true;
            }
            None => proposed.push((change.clone(), now)),
        }
        true
    }

    /// Updates the failure detector (A1, A4) and the backoff of peers that were removed from a shard (A5).
    fn update_peers(&mut self, node: &Node, now: Duration) {
        let last = self.last.replace(now).unwrap_or(now);
        // Restart the silence timers after this node's own event loop stalls, because the peers didn't cause
        // the delay (A4).
        if now.saturating_sub(last) > MAX_TICK_GAP {
            for sight in self.peers.values_mut() {
                sight.waiting = sight.waiting.map(|(batch, _)| (batch, now));
            }
            // Extend the handover timers by the length of the stall. If every stall reset them, a busy
            // machine would never hand shards back.
            for (_, since) in self.handovers.values_mut() {
                *since += now.saturating_sub(last);
            }
        }
        // Track one unacknowledged batch per peer. The age of that batch decides whether the peer is silent
        // (A1).
        for (peer, sent, acked) in node.peers() {
            let Some(incarnation) = node.map().incarnation(peer) else { continue };
            let new = Sight {
                incarnation,
                waiting: None,
                sent,
                answered: Duration::ZERO,
                returns: now,
                penalty: REJOIN_BACKOFF[0],
            };
            let sight = self.peers.entry(peer).or_insert_with(|| new.clone());
            // Reset the failure detector's state if the peer has restarted.
            if sight.incarnation != incarnation {
                *sight = new;
            }
            if let Some((_, since)) = sight.waiting.filter(|(batch, _)| acked >= *batch) {
                sight.waiting = None;
                sight.answered = since;
            }
            if acked > sight.sent {
                // The acknowledged batch was sent after the previous tick, so use that tick as its send time.
                sight.answered = last;
            }
            if sight.waiting.is_none() && acked < sent {
                sight.waiting = Some((sent, now));
            }
            sight.sent = sent;
        }
        self.peers.retain(|peer, _| node.map().nodes.contains_key(peer));
        // Delay new copies to a peer that was removed from a shard while its process kept running. Such a
        // peer may be flaky, so it shouldn't be added straight back (A5).
        for (shard, known) in node.map().shards.iter().enumerate() {
            let (epoch, members) = self.members.entry(shard).or_default();
            if *epoch == known.epoch {
                continue;
            }
            // Only delay home nodes. The removal of any other node doesn't suggest a failure, because a
            // rebalance also removes such nodes when they are healthy.
            let homes: BTreeSet<NodeId> = node.map().homes(shard).collect();
            for left in members.difference(&known.members).filter(|left| homes.contains(left)) {
                if let Some(sight) = self.peers.get_mut(left)
                    && sight.returns <= now
                    && node.map().nodes.get(left).is_some_and(|registered| registered.since <= *epoch)
                {
                    sight.start_backoff(now);
                }
            }
            *epoch = known.epoch;
            members.clone_from(&known.members);
        }
    }

    /// True if the peer is known and isn't silent (A1).
    pub fn hears(&self, peer: NodeId, now: Duration) -> bool {
        let sight = self.peers.get(&peer);
        sight.is_some_and(|sight| {
            sight.waiting.is_none_or(|(_, since)| now.saturating_sub(since) <= SILENCE_TIMEOUT)
        })
    }

    /// True if a peer has been silent for so long that it is presumably down or cut off from the whole
    /// cluster.
    pub fn is_gone(&self, peer: NodeId, now: Duration) -> bool {
        self.is_silent(peer, LEAVING_TAKEOVER_TIMEOUT, now)
    }

    /// Returns the peers that have been silent for so long that commands which depend on them are rejected.
    pub fn stalled(&self, now: Duration) -> BTreeSet<NodeId> {
        self.silent_for(STALL_TIMEOUT, now).collect()
    }

    /// Returns the peers whose overdue acknowledgments are holding up replies to clients. These peers may be
    /// about to replace this node as primary, or may have done so already.
    pub fn doubts(&self, node: &Node, now: Duration) -> BTreeSet<NodeId> {
        self.silent_for(DOUBT_TIMEOUT, now).filter(|peer| node.waits_for(*peer)).collect()
    }

    /// True if `peer` has acknowledged a batch that was sent at least `SILENCE_MARGIN` after every node in
    /// `silent` stopped responding (A3).
    fn outlasts(&self, peer: NodeId, silent: &[NodeId]) -> bool {
        let answered = self.peers.get(&peer).map_or(Duration::ZERO, |sight| sight.answered);
        let stopped = silent.iter().filter_map(|peer| self.peers.get(peer)?.waiting);
        stopped.map(|(_, since)| since + SILENCE_MARGIN).all(|since| answered >= since)
    }

    fn silent_for(&self, time: Duration, now: Duration) -> impl Iterator<Item = NodeId> {
        let is_silent =
            move |sight: &Sight| sight.waiting.is_some_and(|(_, since)| now.saturating_sub(since) > time);
        self.peers.iter().filter(move |(_, sight)| is_silent(sight)).map(|(peer, _)| *peer)
    }

    /// Takes the next step for a shard that this node leads. It may start a copy or a handover, or return a
    /// change to propose.
    fn lead(
        &mut self,
        node: &mut Node,
        shard: usize,
        known: &Shard,
        now: Duration,
        copies: &mut usize,
    ) -> Option<Change> {
        let silent: Vec<NodeId> =
            known.members.iter().copied().filter(|peer| !self.hears_or_is(node, *peer, now)).collect();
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
        // Remove silent members, because they block replies (A2). If too few members would remain, a
        // replacement has to be added first.
        if can_remove_silent {
            let mut members = known.members.clone();
            members.retain(|member| !silent.contains(member));
            return self.proposal(node, shard, known, node.id(), members, now);
        }
        // During a shutdown, hand over the shard as soon as it has enough copies without this node (A7).
        if self.shutdown.is_some() && heard > node.map().min_in_sync || self.is_giving_up() {
            if let Some(next) = self.preferred[shard] {
                node.hand_over(shard, next);
            }
            return None;
        }
        // Copy the shard to another node if it is under-replicated or missing from a home node (A5). This
        // also applies during a shutdown, because this node can't exit until other nodes hold enough copies
        // of the shard.
        let homes: Vec<NodeId> = node.map().homes(shard).collect();
        let is_under_replicated = heard < node.map().copies;
        // Shards move off a leaving node even while rebalancing is paused.
        let is_paused = node.map().placement.is_paused && known.members.is_disjoint(&node.map().leaving);
        let may_move = !is_paused && self.moving.is_none() && now >= self.next_move;
        let may_copy = if is_under_replicated { *copies < MAX_CONCURRENT_COPIES } else { may_move };
        if may_copy {
            let others = if is_under_replicated { spare_nodes(node.map(), shard) } else { Vec::new() };
            let candidates = homes.iter().copied().chain(others).filter(|peer| !known.members.contains(peer));
            let returns = |peer: &NodeId| self.peers.get(peer).is_some_and(|sight| sight.returns <= now);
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
        // No copy can be started now, but the shard can still be handed to its preferred primary (A6).
        if is_under_replicated {
            if self.shutdown.is_none() && !is_paused {
                self.hand_to_preferred(node, shard, now);
            }
            return None;
        }
        // Remove a surplus member that isn't a home node, to complete a move (A9).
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
            if let Some(sight) = self.peers.get_mut(&receiver).filter(|sight| sight.returns <= now) {
                sight.start_backoff(now);
            }
        }
        node.give_up_copy(shard);
    }

    fn hears_or_is(&self, node: &Node, peer: NodeId, now: Duration) -> bool {
        peer == node.id() || self.hears(peer, now)
    }

    /// Hands a shard over to its preferred primary, once the same node has been preferred for
    /// `HANDOVER_DELAY` (A6).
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

    /// Returns the change, if any, that this node should propose for a shard in which it is a replica.
    fn follow(&self, node: &Node, shard: usize, known: &Shard, now: Duration) -> Option<Change> {
        let primary = known.primary?;
        // Propose a successor for a silent primary (A2). The old primary is also removed from the shard's
        // members (C4).
        if !self.hears(primary, now) {
            // There is no preferred primary if all responsive members are shutting down. Take over anyway,
            // because only a primary can copy the shard to a node that keeps running.
            let next = self.preferred[shard].unwrap_or(node.id());
            let mut members = known.members.clone();
            members.remove(&primary);
            return self.proposal(node, shard, known, next, members, now);
        }
        // During a shutdown, leave the shard as soon as it has enough other members (A7).
        if self.may_drop_copy(node, known, now) {
            let mut members = known.members.clone();
            members.remove(&node.id());
            return self.proposal(node, shard, known, primary, members, now);
        }
        None
    }

    /// Builds a change that gives the shard this primary and these members. Returns `None` if too few of
    /// those members are responsive (A3).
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
            .filter(|left| !self.hears_or_is(node, *left, now))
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
fn spare_nodes(map: &Map, shard: usize) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = map.staying().collect();
    nodes.sort_by_key(|node| placement::hash_pair(*node, shard as u64));
    nodes
}

#[cfg(test)]
mod tests;
