//! Failure detection, failover and balancing: when shards are copied, members removed and primaries replaced. Safety
//! does not depend on these decisions: the rules of the [map](crate::map) and of the [replication](crate::replication)
//! hold whatever is proposed, and whenever.
//!
//! * **A1** A node *hears* a peer while none of the node's own batches has waited too long for the peer's
//!   acknowledgement. Otherwise the peer is *silent*. So a peer is also silent if it receives nothing, if its messages
//!   do not arrive, if it lags behind, or if its map is no longer updated.
//! * **A2** A primary proposes to remove silent members. If the primary is silent, each member proposes a successor
//!   that it hears, or itself. The successors are chosen so that the load stays even (`primaries.rs`).
//! * **A3** No node proposes a set of which it hears fewer than `min_in_sync` nodes, itself included. Otherwise a node
//!   that can send but not receive would make itself the primary, and never learn it. To such a node, its peers become
//!   silent one after the other. So a node counts only peers that have acknowledged a batch which it sent well after
//!   the silent peers had stopped acknowledging.
//! * **A4** A node whose own event loop stood still restarts its timers: the delay was its own, and not that of its
//!   peers.
//! * **A5** Shards are copied to their home nodes ([`Map::homes`](crate::map::Map::homes)), or to others while too few
//!   of those are available. A node that has just registered gets its copies at once. A node that was removed while it
//!   ran has to wait, longer each time.
//! * **A6** The first home node of a shard becomes its primary again, so that each node leads its share of the
//!   shards. While that node is down, its shards are handed over until the survivors are evenly loaded.
//! * **A7** A node that is asked to stop waits until others have enough copies, and hands over the shards that it
//!   leads.
//! * **A8** A member that has heard no other member of a shard for half a minute takes it over by force (C5). The others
//!   may never return, and Raft still has a quorum, or the change would not be decided. If the others are to be removed, or
//!   an operator asks for it, this happens earlier.
//! * **A9** When nodes come or are to leave, the first node that is heard proposes new homes
//!   ([`placement`](crate::placement)). A shard moves by a copy, a removal and a planned handover. A node moves one shard at
//!   a time, and rests as long as that took, at most a second.

mod primaries;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Index, NodeId};

use crate::map::{Change, Incarnation, Map, Proposal, Shard, TermCount, Traits};
use crate::placement::{self, Strategy};
use crate::replication::Node;

/// A peer is silent when a batch has waited longer than this for its acknowledgement (A1).
const HEARD: Duration = Duration::from_millis(400);
/// When a batch has waited for this long, the peer may be about to replace this node. It is less than `HEARD`: clients are
/// told before that happens that their values may be outdated.
const DOUBT: Duration = Duration::from_millis(300);
/// If a peer acknowledges a batch that was sent this long after another peer had stopped acknowledging, then this node
/// can still receive, and the other peer is the cause of its silence (A3).
const LATER: Duration = Duration::from_millis(200);
/// When a batch has waited for this long, commands whose replies would need an acknowledgement of the same peer are
/// refused.
const STALLED: Duration = Duration::from_secs(1);
/// After its event loop stood still for longer than this, a node cannot tell which peers are silent (A4).
const PAUSE: Duration = Duration::from_millis(100);
/// After how long an undecided proposal is repeated, at first and at most. The time doubles with each repetition, and halves
/// when the map changes: a slow Raft log must not fill up with repetitions.
const REPEAT: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];
/// How long a node that was removed while it ran waits for new copies (A5): the first time, and at most.
const RETURN: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
/// A node that is not removed again for this long after its wait starts with the shortest wait the next time.
const TRUSTED: Duration = Duration::from_mins(1);
/// How long a member must be the preferred primary of a shard before the shard is handed over to it (A6).
const SETTLED: Duration = Duration::from_secs(5);
/// How many shards one node copies to others at the same time, at most.
const COPIES: usize = 32;
/// How long a member hears no other one before it takes over a shard by force (A8).
const ALONE: Duration = Duration::from_secs(30);
/// The same for members that are to be removed. One that is only slow still hands its copies over.
const GIVEN_UP: Duration = Duration::from_secs(5);
/// Raft has proved that it decides, and a member is still alone: then this much later it takes over.
const PROVED: Duration = Duration::from_secs(3);
/// New homes are computed when no node has come or begun to leave for this long.
const CALM: Duration = Duration::from_secs(1);
/// For how long a request of an operator to take over counts.
const ASKED: Duration = Duration::from_secs(2);
/// The rest between two moves of shards (A9), at least and at most: a copy can take long because of a fault.
const REST: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];
/// A node that is asked to stop exits after this long in any case.
const LEAVING: Duration = Duration::from_secs(10);

/// The decisions of one node, and the timers on which they depend.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The address at which this node serves clients.
    address: String,
    founders: usize,
    last: Option<Duration>,
    peers: BTreeMap<NodeId, Sight>,
    /// The epoch and the members of each shard at the last tick.
    members: BTreeMap<usize, (Index, BTreeSet<NodeId>)>,
    /// The preferred primary of each shard at this tick.
    preferred: Vec<Option<NodeId>>,
    /// For each shard that this node should hand over: the preferred primary, and since when it is preferred.
    handovers: BTreeMap<usize, (NodeId, Duration)>,
    /// The proposals for the current epoch of each shard, by force or not, and when each was last made. There can be several
    /// at a time, such as a handover that is not decided yet and the proof that Raft decides (A8).
    proposed: BTreeMap<(usize, bool), Vec<(Change, Duration)>>,
    registered: Option<Duration>,
    /// After how long proposals are repeated now, and the map to which that applies.
    repeat: Duration,
    version: Index,
    is_repeating: bool,
    leaving: Option<Duration>,
    traits: Traits,
    /// The window that this node wants for a new cluster, if it wants async mode.
    window: Option<Duration>,
    /// The placement that this node requires, if any.
    strategy: Option<Strategy>,
    /// What was last reported in async mode, and when.
    reported: Option<([Vec<TermCount>; 2], Duration)>,
    /// When nodes and their placement were last the subject of a proposal.
    placed: Option<Duration>,
    /// The last change of the nodes, and when it was seen.
    changed: (Index, Duration),
    /// For each shard in which this node is alone: the epoch when that was noticed, and when the next one was seen.
    alone: BTreeMap<usize, (Index, Option<Duration>)>,
    /// Until when it takes over shards of silent members at once.
    takes_over: Duration,
    /// The shard that this node moves, and since when.
    moving: Option<(usize, Duration)>,
    /// The next move may begin then.
    next_move: Duration,
}

/// What this node knows of a peer.
#[derive(Clone, Debug)]
struct Sight {
    incarnation: Incarnation,
    /// A batch that the peer has not acknowledged, and since when.
    waiting: Option<(u64, Duration)>,
    /// The last batch that had been sent to the peer at the last tick.
    sent: u64,
    /// When the newest batch that the peer has acknowledged was sent, to within a tick.
    answered: Duration,
    /// The peer gets no copies before this.
    returns: Duration,
    /// How long the peer has to wait after its next removal.
    penalty: Duration,
}

impl Policy {
    /// For a node that serves clients at `address`, in a cluster that starts with `founders` nodes.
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
            repeat: REPEAT[0],
            version: Index::default(),
            is_repeating: false,
            leaving: None,
            traits: Traits::default(),
            window: None,
            strategy: None,
            reported: None,
            placed: None,
            changed: (Index::default(), Duration::ZERO),
            alone: BTreeMap::new(),
            takes_over: Duration::ZERO,
            moving: None,
            next_move: Duration::ZERO,
        }
    }

    /// For a node with these traits.
    #[must_use]
    pub fn with_traits(self, traits: Traits) -> Policy {
        Policy { traits, ..self }
    }

    /// For a node that wants async mode with this window, if a new cluster begins.
    #[must_use]
    pub fn with_window(self, window: Option<Duration>) -> Policy {
        Policy { window, ..self }
    }

    /// Makes the node register only once the map has this placement.
    ///
    /// A new cluster waits for all of its founders, so one founder that requires the ring keeps it from starting with
    /// the default placement. The caller proposes [`Machine::select_ring`](crate::map::Machine::select_ring).
    #[must_use]
    pub fn with_strategy(self, strategy: Option<Strategy>) -> Policy {
        Policy { strategy, ..self }
    }

    /// An operator asks to take over the shards whose other members are silent, without waiting (A8).
    pub fn take_over(&mut self, now: Duration) {
        self.takes_over = now + ASKED;
    }

    /// The node is asked to stop (A7).
    pub fn leave(&mut self, now: Duration) {
        self.leaving.get_or_insert(now);
    }

    /// Whether a node that was asked to stop may exit: it is a member of no shard, or it cannot hand over anything, or
    /// its time is up.
    pub fn may_end(&self, node: &Node, now: Duration) -> bool {
        let Some(since) = self.leaving else { return false };
        let holds = node.map().shards.iter().any(|shard| shard.members.contains(&node.id()));
        !node.is_registered() || !holds || !self.hears_any(now) || now.saturating_sub(since) > LEAVING
    }

    /// Whether this process hears any other.
    pub fn hears_any(&self, now: Duration) -> bool {
        self.peers.keys().any(|peer| self.hears(*peer, now))
    }

    /// Looks at all peers and shards, starts copies and handovers, and returns what has to be proposed now.
    pub fn tick(&mut self, node: &mut Node, now: Duration) -> Vec<Proposal> {
        self.look(node, now);
        if self.version != node.map().version {
            self.version = node.map().version;
            self.repeat = (self.repeat / 2).max(REPEAT[0]);
        }
        if !node.is_registered() {
            return self.register(node, now).into_iter().collect();
        }
        let stalled = self.stalled(now);
        node.stall(|peer| stalled.contains(&peer));
        self.end_move(node, now);
        self.preferred = primaries::preferred(node.map(), &self.available(node, now));
        let (mut changes, mut forced) = (Vec::new(), Vec::new());
        let mut copies = (0..node.map().shards.len()).filter(|shard| node.joining(*shard).is_some()).count();
        for shard in 0..node.map().shards.len() {
            let known = node.map().shards[shard].clone();
            if self.is_alone(node, &known, now) {
                let (epoch, own) = (known.epoch, node.id());
                if self.may_force(shard, epoch, now) {
                    let members = [own].into();
                    forced.push(Change { shard, epoch, primary: own, members, added: None });
                } else if let Some(primary) = known.primary {
                    // This changes nothing, and shows whether Raft decides.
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
        changes.extend(node.proposals().cloned());
        changes.retain(|change| self.is_due(change, false, now));
        forced.retain(|change| self.is_due(change, true, now));
        if std::mem::take(&mut self.is_repeating) {
            self.repeated();
        }
        let by = node.incarnation();
        let mut proposals = self.about_nodes(node, now);
        proposals.extend(self.about_losses(node, now));
        if !changes.is_empty() {
            proposals.push(Proposal::Change { by, shards: changes });
        }
        if !forced.is_empty() {
            proposals.push(Proposal::Force { by, shards: forced });
        }
        proposals
    }

    /// Returns the nodes that can lead shards: the peers that this node hears, and itself unless it is stopping.
    fn available(&self, node: &Node, now: Duration) -> BTreeSet<NodeId> {
        let mut available: BTreeSet<NodeId> =
            self.peers.keys().copied().filter(|peer| self.hears(*peer, now)).collect();
        if self.leaving.is_none() {
            available.insert(node.id());
        }
        available
    }

    /// Whether this node is a member, and has heard no other member for so long that it takes over by force (A8).
    fn is_alone(&self, node: &Node, known: &Shard, now: Duration) -> bool {
        let is_silent = |peer: &NodeId| {
            let patience = if now < self.takes_over {
                HEARD
            } else if node.map().leaving.contains(peer) {
                GIVEN_UP
            } else {
                ALONE
            };
            *peer == node.id() || self.is_silent(*peer, patience, now)
        };
        known.members.len() > 1 && known.members.contains(&node.id()) && known.members.iter().all(is_silent)
    }

    /// Whether this node may take over by force: the map has changed since it noticed that it is alone, so Raft decides, and
    /// the others had time to be heard again. After an outage of the network, Raft may be back before them.
    fn may_force(&mut self, shard: usize, epoch: Index, now: Duration) -> bool {
        let (noticed, proved) = self.alone.entry(shard).or_insert((epoch, None));
        if *noticed != epoch {
            proved.get_or_insert(now);
        }
        now < self.takes_over || proved.is_some_and(|since| now.saturating_sub(since) > PROVED)
    }

    fn is_silent(&self, peer: NodeId, patience: Duration, now: Duration) -> bool {
        let waiting = self.peers.get(&peer).and_then(|sight| sight.waiting);
        waiting.is_some_and(|(_, since)| now.saturating_sub(since) > patience)
    }

    /// Proposals about nodes and their placement (A9).
    fn about_nodes(&mut self, node: &Node, now: Duration) -> Vec<Proposal> {
        let map = node.map();
        if self.changed.0 != map.placement.changed {
            self.changed = (map.placement.changed, now);
        }
        let is_calm = now.saturating_sub(self.changed.1) > CALM;
        if !map.is_founded() || self.placed.is_some_and(|last| now.saturating_sub(last) < self.repeat) {
            return Vec::new();
        }
        let mut proposals = Vec::new();
        if map.traits_of(node.id()) != self.traits {
            proposals.push(Proposal::Describe { by: node.incarnation(), traits: self.traits.clone() });
        }
        if map.staying().find(|peer| self.hears_or_is(node, *peer, now)) == Some(node.id()) {
            if map.placement.changed != map.placement.of && is_calm {
                let (of, homes) = (map.placement.changed, map.next_homes());
                proposals.push(Proposal::Place { of, homes });
            }
            let is_lost = |known: &Shard| {
                known
                    .members
                    .iter()
                    .all(|member| map.leaving.contains(member) && self.is_silent(*member, ALONE, now))
            };
            let lost = map.shards.iter().enumerate().filter(|(_, known)| is_lost(known));
            let lost: Vec<usize> = lost.map(|(shard, _)| shard).collect();
            if !lost.is_empty() {
                proposals.push(Proposal::Abandon { shards: lost });
            }
            let is_free = |left: &&NodeId| map.shards.iter().all(|shard| !shard.members.contains(left));
            let free = map.leaving.iter().filter(is_free);
            proposals.extend(free.map(|node| Proposal::Forget { node: *node }));
        }
        if !proposals.is_empty() {
            self.placed = Some(now);
        }
        proposals
    }

    /// Reports of async mode, which are repeated until the map has them.
    fn about_losses(&mut self, node: &Node, now: Duration) -> Vec<Proposal> {
        let found = [node.reports(), node.lost_writes()];
        if found.iter().all(Vec::is_empty) {
            return Vec::new();
        }
        if let Some((_, at)) = self.reported.as_ref().filter(|(last, _)| *last == found) {
            if now.saturating_sub(*at) < self.repeat {
                return Vec::new();
            }
            self.repeated();
        }
        self.reported = Some((found.clone(), now));
        let (by, [reports, lost]) = (node.incarnation(), found);
        let reports = Some(reports).filter(|shards| !shards.is_empty());
        let lost = Some(lost).filter(|shards| !shards.is_empty());
        let reports = reports.map(|shards| Proposal::Report { by, shards });
        reports.into_iter().chain(lost.map(|shards| Proposal::Lost { by, shards })).collect()
    }

    /// Ends the move of a shard when its copy is over.
    fn end_move(&mut self, node: &Node, now: Duration) {
        if let Some((_, since)) = self.moving.take_if(|(shard, _)| node.joining(*shard).is_none()) {
            self.next_move = now + now.saturating_sub(since).clamp(REST[0], REST[1]);
        }
    }

    fn register(&mut self, node: &Node, now: Duration) -> Option<Proposal> {
        let map = node.map();
        if self.strategy.is_some_and(|required| required != map.strategy()) {
            return None;
        }
        // The map has to know what this node wants before the node counts as present.
        let wants = !map.is_founded() && map.async_mode.wanted_by(node.id()) != self.window;
        let last = if wants { &mut self.placed } else { &mut self.registered };
        if map.forgotten.contains(&node.id())
            || last.is_some_and(|last| now.saturating_sub(last) < self.repeat)
        {
            return None;
        }
        if last.replace(now).is_some() {
            self.repeated();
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

    /// A proposal is made once more: the next time comes later.
    fn repeated(&mut self) {
        self.repeat = (self.repeat * 2).min(REPEAT[1]);
    }

    /// Whether a change has to be proposed now: it is new, or its last proposal is old enough.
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

    /// Updates which peers are heard (A1, A4), and which were removed while they ran (A5).
    fn look(&mut self, node: &Node, now: Duration) {
        let last = self.last.replace(now).unwrap_or(now);
        if now.saturating_sub(last) > PAUSE {
            for sight in self.peers.values_mut() {
                sight.waiting = sight.waiting.map(|(batch, _)| (batch, now));
            }
            // A busy machine must not put off for ever that shards move home.
            for (_, since) in self.handovers.values_mut() {
                *since += now.saturating_sub(last);
            }
        }
        for (peer, sent, acked) in node.peers() {
            let Some(incarnation) = node.map().incarnation(peer) else { continue };
            let new = Sight {
                incarnation,
                waiting: None,
                sent,
                answered: Duration::ZERO,
                returns: now,
                penalty: RETURN[0],
            };
            let sight = self.peers.entry(peer).or_insert_with(|| new.clone());
            if sight.incarnation != incarnation {
                *sight = new;
            }
            if let Some((_, since)) = sight.waiting.filter(|(batch, _)| acked >= *batch) {
                (sight.waiting, sight.answered) = (None, since);
            }
            if acked > sight.sent {
                // That batch was sent after the last tick.
                sight.answered = last;
            }
            if sight.waiting.is_none() && acked < sent {
                sight.waiting = Some((sent, now));
            }
            sight.sent = sent;
        }
        self.peers.retain(|peer, _| node.map().nodes.contains_key(peer));
        for (shard, known) in node.map().shards.iter().enumerate() {
            let (epoch, members) = self.members.entry(shard).or_default();
            if *epoch == known.epoch {
                continue;
            }
            // A node that does not belong there was not removed because of a failure.
            let homes: BTreeSet<NodeId> = node.map().homes(shard).collect();
            for left in members.difference(&known.members).filter(|left| homes.contains(left)) {
                if let Some(sight) = self.peers.get_mut(left)
                    && sight.returns <= now
                    && node.map().nodes.get(left).is_some_and(|registered| registered.since <= *epoch)
                {
                    let is_trusted = now.saturating_sub(sight.returns) > TRUSTED;
                    let wait = if is_trusted { RETURN[0] } else { sight.penalty };
                    (sight.returns, sight.penalty) = (now + wait, (wait * 2).min(RETURN[1]));
                }
            }
            (*epoch, *members) = (known.epoch, known.members.clone());
        }
    }

    /// Whether this node hears a peer (A1).
    pub fn hears(&self, peer: NodeId, now: Duration) -> bool {
        let sight = self.peers.get(&peer);
        sight.is_some_and(|sight| sight.waiting.is_none_or(|(_, since)| now.saturating_sub(since) <= HEARD))
    }

    /// Whether a peer has been silent for so long that it is down, or cut off from all others, too.
    pub fn is_gone(&self, peer: NodeId, now: Duration) -> bool {
        self.is_silent(peer, GIVEN_UP, now)
    }

    /// The peers that have left a batch unacknowledged for so long that commands whose replies would wait for them are
    /// refused.
    pub fn stalled(&self, now: Duration) -> BTreeSet<NodeId> {
        self.silent_for(STALLED, now).collect()
    }

    /// The nodes that may soon replace this one, or have done it: its replies depend on them, and they have left a batch
    /// unacknowledged for long.
    pub fn doubts(&self, node: &Node, now: Duration) -> BTreeSet<NodeId> {
        self.silent_for(DOUBT, now).filter(|peer| node.waits_for(*peer)).collect()
    }

    /// Whether this peer has acknowledged a batch that was sent `LATER` or more after all of these had stopped
    /// acknowledging (A3).
    fn outlasts(&self, peer: NodeId, silent: &[NodeId]) -> bool {
        let answered = self.peers.get(&peer).map_or(Duration::ZERO, |sight| sight.answered);
        let stopped = silent.iter().filter_map(|peer| self.peers.get(peer)?.waiting);
        stopped.map(|(_, since)| since + LATER).all(|since| answered >= since)
    }

    fn silent_for(&self, time: Duration, now: Duration) -> impl Iterator<Item = NodeId> {
        let is_silent =
            move |sight: &Sight| sight.waiting.is_some_and(|(_, since)| now.saturating_sub(since) > time);
        self.peers.iter().filter(move |(_, sight)| is_silent(sight)).map(|(peer, _)| *peer)
    }

    /// Decides about a shard that this node leads: starts a copy or a handover, or returns a change to propose.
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
        if let Some((joining, is_proposed)) = node.joining(shard) {
            if !is_proposed && !self.hears(joining, now) {
                node.give_up_copy(shard);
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
            // A silent member is removed first: the handover waits for the acknowledgements of all.
            if !is_proposed && (!silent.is_empty() || !self.hears(to, now)) {
                node.keep_lead(shard);
            } else {
                node.propose_handover(shard);
            }
            return None;
        }
        let heard = known.members.len() - silent.len();
        // If too few members would be left, a new member first has to take the place of the silent ones.
        if !silent.is_empty() && heard >= node.map().min_in_sync {
            let mut members = known.members.clone();
            members.retain(|member| !silent.contains(member));
            return self.proposal(node, shard, known, node.id(), members, now);
        }
        if self.leaving.is_some() && known.members.len() > node.map().min_in_sync {
            if let Some(next) = self.preferred[shard] {
                node.hand_over(shard, next);
            }
            return None;
        }
        // This is also for a node that was asked to stop: other nodes need copies before it can exit.
        let homes: Vec<NodeId> = node.map().homes(shard).collect();
        let is_small = heard < node.map().copies;
        // Nodes that are to be removed hand over in any case.
        let is_paused = node.map().placement.is_paused && known.members.is_disjoint(&node.map().leaving);
        let may_move = !is_paused && self.moving.is_none() && now >= self.next_move;
        if if is_small { *copies < COPIES } else { may_move } {
            let others = if is_small { spare_nodes(node.map(), shard) } else { Vec::new() };
            let could = homes.iter().copied().chain(others).filter(|peer| !known.members.contains(peer));
            let returns = |peer: &NodeId| self.peers.get(peer).is_some_and(|sight| sight.returns <= now);
            let next = could.filter(|peer| self.hears(*peer, now)).find(returns);
            if let Some(next) = next {
                node.copy_to(shard, next);
                *copies += 1;
                if !is_small {
                    self.moving = Some((shard, now));
                }
                return None;
            }
        }
        if is_small {
            if self.leaving.is_none() && !is_paused {
                self.hand_to_preferred(node, shard, now);
            }
            return None;
        }
        let surplus = known.members.iter().find(|member| **member != node.id() && !homes.contains(member));
        // Those that are to hold the shard get their copies first.
        let has_homes = homes.iter().all(|home| known.members.contains(home) || !self.hears(*home, now));
        if let Some(surplus) = surplus.filter(|_| has_homes && known.members.len() > node.map().copies) {
            let mut members = known.members.clone();
            members.remove(surplus);
            return self.proposal(node, shard, known, node.id(), members, now);
        }
        if self.leaving.is_none() && !is_paused {
            self.hand_to_preferred(node, shard, now);
        }
        None
    }

    fn hears_or_is(&self, node: &Node, peer: NodeId, now: Duration) -> bool {
        peer == node.id() || self.hears(peer, now)
    }

    /// Hands a shard over to its preferred primary, once the preference has been stable for a while (A6).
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
        if now.saturating_sub(*since) >= SETTLED {
            self.handovers.remove(&shard);
            node.hand_over(shard, preferred);
        }
    }

    /// Decides about a shard of which this node is a member but not the primary. Returns a change to propose.
    fn follow(&self, node: &Node, shard: usize, known: &Shard, now: Duration) -> Option<Change> {
        let primary = known.primary?;
        if !self.hears(primary, now) {
            let next = self.preferred[shard]?;
            let mut members = known.members.clone();
            members.remove(&primary);
            return self.proposal(node, shard, known, next, members, now);
        }
        if self.leaving.is_some() && known.members.len() > node.map().min_in_sync {
            let mut members = known.members.clone();
            members.remove(&node.id());
            return self.proposal(node, shard, known, primary, members, now);
        }
        None
    }

    /// This change, if this node hears enough of the new set (A3).
    fn proposal(
        &self,
        node: &Node,
        shard: usize,
        known: &Shard,
        primary: NodeId,
        members: BTreeSet<NodeId>,
        now: Duration,
    ) -> Option<Change> {
        // A removed member need not be silent: a node that was asked to stop removes itself.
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

/// Returns the nodes that can hold a shard while a home node is down. Each shard has its own order, so that the extra
/// copies are spread over the cluster.
fn spare_nodes(map: &Map, shard: usize) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = map.staying().collect();
    nodes.sort_by_key(|node| placement::hash_pair(*node, shard as u64));
    nodes
}

#[cfg(test)]
mod tests;
