//! The cluster side of the event loop: this node's replicated data, and its replication streams to and from
//! peers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cache::map::{Incarnation, Map, Proposal, Shard};
use cache::placement::Strategy;
use cache::policy::{Policy, REPLY_TIMEOUT, ShutdownStatus};
use cache::replication::{AdmissionError, Fault, Frame, Hello, MessageError, Node};
use cache::reply::Counts;
use cache::timers::Timers;
use cache::{Millis, Store};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use node::tls::Stream;
use node::{Clock, Security};
use raft::{Bugs, Mono, NodeId};

use crate::args::ClusterPlan;
use crate::control::{Control, Event, Request, Requester};
use crate::features::{Activation, Feature};
use crate::incoming::{self, Decoded, Incoming};
use crate::map_log::{self, MapLog};
use crate::members::Members;
use crate::outgoing::{Address, Outgoing};
use crate::pubsub::Publication;
use crate::relay;
use crate::shutdown::{self, ProgressLog};
use crate::status::{self, Observer};
use crate::strategy::{self, Demands, PlacementError};
use crate::topology::first_slot;

/// The first `mio` token for outgoing replication streams. The tokens for incoming streams start at
/// `INCOMING`.
pub(crate) const STREAMS: usize = 1 << 32;
const INCOMING: usize = STREAMS + (1 << 16);
/// The backpressure limit. Client requests are paused while the in-sync replicas have more than this many
/// unacknowledged bytes.
const MAX_UNACKNOWLEDGED: usize = 64 << 20;
/// The maximum number of reads from one peer stream per event loop pass.
const MAX_READS: usize = 16;
/// The time limit for one stream's messages in an event loop pass. It keeps a busy stream from delaying
/// acknowledgments, which are sent at the end of the pass.
const STREAM_BUDGET: Duration = Duration::from_millis(20);
/// How long after startup commands wait for this process to register in the cluster map.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node stays in `CLUSTER SLOTS`, with one slot, after it has handed over its last shard. Some
/// clients abort their pending requests as soon as a node is unlisted.
const DRAINED_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// How often a blocked event loop checks for a new map.
const MAP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a new stream may take to send its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of this node as a member of a cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) node: Node,
    policy: Policy,
    /// The name of the cluster.
    name: String,
    pub(crate) security: Security,
    /// True if the port that is advertised to clients uses TLS.
    pub(crate) announces_tls: bool,
    /// True once a peer's wrong password has been logged. It is only logged once, because the peer retries
    /// ten times per second.
    has_rejected_password: bool,
    clock: Clock,
    started: Mono,
    outgoing: BTreeMap<NodeId, Outgoing>,
    pub(crate) addresses: BTreeMap<NodeId, Address>,
    incoming: Vec<Option<Incoming>>,
    /// The buffer into which the streams are read.
    piece: Box<[u8]>,
    control: Control,
    /// Events that were received but not handled yet, during startup or a script.
    early: Vec<Event>,
    timers: Timers,
    /// The `--async-window` that this node requested, or `None` for synchronous replication.
    window: Option<Duration>,
    demands: Demands,
    /// The shard placement strategy from `--placement`, if given.
    strategy: Option<Strategy>,
    /// True if the flags require an unsharded cluster.
    pub(crate) requires_unsharded: bool,
    pub(crate) members: Members,
    map_log: MapLog,
    /// Logs the progress of a shutdown. `None` until the shutdown starts.
    shutdown_log: Option<ProgressLog>,
    activations: [Activation; Feature::ALL.len()],
    /// The nodes that have stopped being the primary of any shard, each with a shard that it served last and
    /// the time when it stopped.
    drained: BTreeMap<NodeId, (usize, Duration)>,
}

/// The reason that a cluster node exits.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stop {
    /// The node was asked to stop, and its shutdown is complete.
    #[error("stopped")]
    Left,
    /// The node was asked to stop, and had to give up data that the running nodes may lack.
    #[error("{}", shutdown::DATA_LOST)]
    LostData,
    /// The node's copies of the data can no longer be trusted.
    #[error("{0}")]
    Fault(#[from] Fault),
    /// A flag such as `--placement` contradicts the existing cluster.
    #[error("{0}")]
    Placement(#[from] PlacementError),
    /// The Raft thread has stopped. Holds the error message and the process's exit code.
    #[error("{0}")]
    Raft(String, u8),
}

/// The cluster events since the previous event loop pass that affect client connections.
#[derive(Debug, Default)]
pub(crate) struct ClusterUpdates {
    /// True if commands that are waiting for the cluster, for example for a shard handover, should be
    /// retried.
    pub(crate) should_retry: bool,
    pub(crate) answers: Vec<(Requester, Result<String, String>)>,
    /// The shards whose primary term on this node has ended, even if the node has become their primary again.
    pub(crate) moved: Vec<usize>,
    /// The clients that other nodes want to relay to this node.
    pub(crate) links: Vec<(Stream<TcpStream>, relay::Request)>,
}

impl Cluster {
    /// Creates this node's cluster state. Blocks until the Raft thread has started and reported the node's
    /// ID.
    pub(crate) fn start(
        plan: &ClusterPlan,
        clients: SocketAddr,
        announces_tls: bool,
        control: Control,
    ) -> Result<Cluster, Stop> {
        let mut early = Vec::new();
        let (id, members) = loop {
            match control.events.recv() {
                Ok(Event::Started(id, members)) => break (id, members),
                Ok(Event::Ended(why, code)) => return Err(Stop::Raft(why, code)),
                Ok(Event::Leave) => return Err(Stop::Left),
                Ok(event) => early.push(event),
                Err(_) => {
                    return Err(Stop::Raft("the Raft thread has exited".to_owned(), crate::EXIT_FAILURE));
                }
            }
        };
        let clock = members.0.clock().clone();
        let address = announced(plan, clients);
        let founders = plan.place.members.iter().count();
        Ok(Cluster {
            node: new_node(id, plan.bugs),
            policy: Policy::new(address, founders)
                .with_traits(plan.traits.clone())
                .with_window(plan.window)
                .with_strategy(plan.strategy)
                .with_unsharded(plan.unsharded),
            name: plan.place.members.token().to_owned(),
            security: plan.security.clone(),
            announces_tls,
            has_rejected_password: false,
            started: clock.now().mono,
            clock,
            outgoing: BTreeMap::new(),
            addresses: BTreeMap::new(),
            incoming: Vec::new(),
            piece: vec![0; incoming::PIECE].into(),
            control,
            early,
            timers: Timers::default(),
            window: plan.window,
            demands: plan.demands,
            strategy: plan.strategy,
            requires_unsharded: plan.unsharded,
            members,
            map_log: MapLog::default(),
            shutdown_log: None,
            activations: Feature::ALL.map(|_| Activation::default()),
            drained: BTreeMap::new(),
        })
    }

    /// True if replies may be sent before the replicas have acknowledged the write.
    pub(crate) fn is_async(&self) -> bool {
        self.node.map().async_mode.window.is_some()
    }

    /// Returns the monotonic time since this node started.
    pub(crate) fn now(&self) -> Duration {
        self.clock.now().mono.since(self.started)
    }

    /// The clocks of this process.
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Asks the Raft thread for a linearizable `CACHE STATUS`. Returns false if the request can't be queued.
    pub(crate) fn ask_status(&self, requester: Requester) -> bool {
        self.control.requests.try_send(Request::Status(requester, self.observer())).is_ok()
    }

    /// Renders `CACHE STATUS LOCAL` from the newest map that this process has, which may be outdated.
    pub(crate) fn local_status(&self) -> String {
        status::lines(self.node.map(), &self.members, &self.observer())
    }

    fn observer(&self) -> Observer {
        let down = self.node.peers().map(|(peer, ..)| peer).filter(|peer| !self.hears(*peer)).collect();
        Observer { node: self.node.id(), incarnation: self.node.incarnation(), down }
    }

    /// Asks the Raft thread to remove the node with this ID or name. Returns false if the request can't be
    /// queued.
    pub(crate) fn ask_to_forget(&self, requester: Requester, id: &Bytes) -> bool {
        let others = self.node.map().nodes.keys().copied();
        let gone = others.filter(|node| self.policy.is_gone(*node, self.now())).collect();
        self.control
            .requests
            .try_send(Request::Forget(requester, id.clone(), Arc::clone(self.node.map()), gone))
            .is_ok()
    }

    /// Asks the Raft thread to propose an operator's change. Returns false if the request can't be queued.
    pub(crate) fn ask_for(&self, requester: Requester, proposal: Proposal) -> bool {
        self.control.requests.try_send(Request::Decide(requester, proposal)).is_ok()
    }

    /// Returns `Ok` if the feature is enabled in the cluster. Otherwise, asks Raft to enable it, and returns
    /// `AdmissionError::Later` or the error of a recent attempt.
    pub(crate) fn require(&mut self, feature: Feature) -> Result<(), AdmissionError> {
        if feature.is_enabled(self.node.map()) {
            return Ok(());
        }
        if self.is_starting() {
            return Err(AdmissionError::Later);
        }
        let now = self.now();
        Err(self.activations[feature as usize]
            .rejection(now, || self.control.requests.try_send(Request::Enable(feature)).is_ok()))
    }

    /// Sends a published message to the other nodes.
    pub(crate) fn forward(&mut self, publication: &Publication) {
        let now = self.now();
        for (peer, stream) in &self.outgoing {
            // Messages for a node that is down or far behind are dropped, so that its queue stays bounded.
            if self.policy.hears(*peer, now) && stream.size() <= 2 * MAX_UNACKNOWLEDGED {
                self.node.publish(*peer, publication.channel.clone(), publication.message.clone());
            }
        }
    }

    /// True if a peer is acknowledging this node's messages in time.
    pub(crate) fn hears(&self, node: NodeId) -> bool {
        self.policy.hears(node, self.now())
    }

    /// Returns the peers that have been unresponsive for so long that commands which depend on them are
    /// rejected.
    pub(crate) fn stalled(&self) -> BTreeSet<NodeId> {
        self.policy.stalled(self.now())
    }

    /// True if a peer has been unresponsive for so long that clients should stop waiting for it.
    pub(crate) fn has_lost(&self, node: NodeId) -> bool {
        self.policy.is_lost(node, self.now())
    }

    /// Returns the live nodes that have just handed over their last shard, keyed by that shard.
    /// `CLUSTER SLOTS` still lists each of them with one slot.
    pub(crate) fn drained(&self) -> BTreeMap<usize, NodeId> {
        let is_recent = |since: Duration| self.now().saturating_sub(since) < DRAINED_GRACE_PERIOD;
        let is_there = |node: NodeId| node == self.node.id() || self.hears(node);
        let listed = self.drained.iter().filter(|(node, (_, since))| is_recent(*since) && is_there(**node));
        listed.map(|(node, (shard, _))| (*shard, *node)).collect()
    }

    /// Rewrites a `MOVED` reply at offset `from` to `ASK`, if `CLUSTER SLOTS` still lists this node for that
    /// slot.
    ///
    /// A node stays listed for one slot just after handing over its last shard. `MOVED` would make the client
    /// reload that list and come straight back.
    pub(crate) fn redirect(&self, replies: &mut Vec<u8>, from: usize) {
        if !self.drained.contains_key(&self.node.id()) {
            return;
        }
        let own = self.drained().into_iter().find(|(_, node)| *node == self.node.id());
        let Some((shard, _)) = own else { return };
        let moved = format!("-MOVED {} ", first_slot(shard, self.node.map().shards.len()));
        if replies[from..].starts_with(moved.as_bytes()) {
            replies.splice(from..from + "-MOVED".len(), *b"-ASK");
        }
    }

    /// Handles `CACHE TAKEOVER`: makes this node take over the shards whose other members are unresponsive.
    pub(crate) fn take_over(&mut self) {
        self.policy.take_over(self.now());
    }

    /// True if this process has just started and isn't in the cluster map yet, so that it can't route
    /// clients.
    pub(crate) fn is_starting(&self) -> bool {
        !self.node.is_registered() && self.now() < REGISTRATION_TIMEOUT
    }

    /// True if so much replicated data is unacknowledged that client requests must be paused.
    pub(crate) fn is_behind(&self) -> bool {
        // Ignore unresponsive peers. Commands that depend on them are rejected, so they shouldn't pause other
        // clients.
        let stalled = self.policy.stalled(self.now());
        let is_awaited = |peer: &NodeId| self.node.waits_for(*peer) && !stalled.contains(peer);
        let waited_for = self.outgoing.iter().filter(|(peer, _)| is_awaited(peer));
        waited_for.map(|(_, stream)| stream.size()).sum::<usize>() > MAX_UNACKNOWLEDGED
    }

    /// True if there is a new sign that this node may have been replaced as primary, such as a pause or an
    /// overdue acknowledgment. Clients must then drop their cached values.
    pub(crate) fn may_have_been_deposed(&mut self) -> bool {
        let now = self.now();
        self.timers.begin_pass(&mut self.node, &self.policy, now)
    }

    /// Checks in the middle of an event loop pass whether another node has taken over a slot. If so, discards
    /// the pass's changes to the slot's shard, and returns true.
    pub(crate) fn abandon_if_replaced(&mut self, slot: u16) -> bool {
        self.early.extend(self.control.events.try_iter());
        let newest = self
            .early
            .iter()
            .rev()
            .find_map(|event| if let Event::Map(map) = event { Some(map) } else { None });
        newest.is_some_and(|map| self.node.abandon(slot, map))
    }

    /// Discards the current pass's changes to a slot's shard, because they are only part of a script or
    /// transaction. There is no rollback, so this blocks the event loop until a replica has taken over. The
    /// changes remain if no replica does.
    pub(crate) fn discard_by_failover(&mut self, slot: u16) {
        tracing::warn!(
            "a script or transaction has changed over 1 GiB; waiting for a failover to discard it"
        );
        let deadline = self.now() + REPLY_TIMEOUT;
        while !self.abandon_if_replaced(slot) {
            if self.now() > deadline {
                return tracing::error!("no replica has taken over, so the first 1 GiB of changes remains");
            }
            thread::sleep(MAP_POLL_INTERVAL);
        }
    }

    /// How many shards no node serves, as far as this process can tell.
    pub(crate) fn unserved(&self) -> usize {
        let stalled = self.policy.stalled(self.now());
        let is_served = |known: &Shard| match known.primary {
            Some(own) if own == self.node.id() => known.members.is_disjoint(&stalled),
            Some(primary) => !stalled.contains(&primary),
            None => false,
        };
        self.node.map().shards.iter().filter(|known| !is_served(known)).count()
    }

    /// How long the event loop may wait for events.
    pub(crate) fn rest(&self) -> Duration {
        self.clock.true_wait(self.timers.rest(&self.node, self.now()))
    }

    /// Handles a readiness event for the peer stream with this `mio` token.
    pub(crate) fn event(&mut self, token: usize) {
        if token >= INCOMING {
            if let Some(Some(incoming)) = self.incoming.get_mut(token - INCOMING) {
                incoming.is_readable = true;
            }
        } else if let Ok(node) = u16::try_from(token - STREAMS)
            && let Some(outgoing) = self.outgoing.get_mut(&NodeId(node))
        {
            outgoing.changed();
        }
    }

    /// Starts an event loop pass by handling the Raft thread's events and the peers' messages. Returns true
    /// if unprocessed messages remain.
    pub(crate) fn listen(&mut self, registry: &Registry, updates: &mut ClusterUpdates) -> Result<bool, Stop> {
        let mut newest = None;
        let mut events = mem::take(&mut self.early);
        events.extend(self.control.events.try_iter());
        for event in events {
            match event {
                Event::Map(map) => newest = Some(map),
                Event::Connected(other) => self.accept(registry, other),
                Event::Status(requester, response) => updates.answers.push((requester, response)),
                Event::Enabled(feature, Ok(())) => self.activations[feature as usize] = Activation::Idle,
                Event::Enabled(feature, Err(error)) => {
                    self.activations[feature as usize] = Activation::Failed { error, at: self.now() };
                    updates.should_retry = true;
                }
                Event::Found(node, address) => {
                    self.addresses.insert(node, address.clone());
                    if let Some(outgoing) = self.outgoing.get_mut(&node) {
                        outgoing.found(address);
                    }
                }
                Event::Leave => {
                    self.shutdown_log = Some(ProgressLog::start(self.now()));
                    self.policy.leave(self.now());
                }
                Event::ForceExit => shutdown::force_exit(&self.shutdown_status(), &self.addresses),
                Event::Ended(why, code) => return Err(Stop::Raft(why, code)),
                Event::Started(..) => {}
            }
        }
        if let Some(map) = newest {
            updates.should_retry = true;
            let led: Vec<_> = (0..map.shards.len()).map(|shard| self.node.term(shard)).collect();
            self.learn(&map)?;
            let has_moved = |shard: &usize| led[*shard].is_some() && led[*shard] != self.node.term(*shard);
            updates.moved.extend((0..led.len()).filter(has_moved));
        }
        updates.should_retry |= self.timers.has_ticked();
        let mut is_left = false;
        for place in 0..self.incoming.len() {
            match self.process_stream(place)? {
                Processed::All => {}
                Processed::Some => is_left = true,
                Processed::End => self.incoming[place] = None,
                // Hand the stream over as a client connection. This drops its permit, so that relayed clients
                // don't count toward the limit on peer connections.
                Processed::Link(request) => {
                    updates.links.extend(self.incoming[place].take().map(|link| (link.stream, request)));
                }
            }
            self.close_stale_streams(place);
        }
        Ok(is_left)
    }

    /// Closes the incoming stream at index `place` if its handshake has timed out. If its handshake has just
    /// arrived, closes any older stream from the same peer.
    fn close_stale_streams(&mut self, place: usize) {
        let now = self.now();
        let Some(incoming) = &mut self.incoming[place] else { return };
        let Some(hello) = &incoming.hello else {
            if now.saturating_sub(incoming.since) > HANDSHAKE_TIMEOUT {
                self.incoming[place] = None;
            }
            return;
        };
        let from = hello.from.0;
        if !mem::take(&mut incoming.is_new) {
            return;
        }
        for (other, stream) in self.incoming.iter_mut().enumerate() {
            let sender = stream.as_ref().and_then(|stream| Some(stream.hello.as_ref()?.from.0));
            if other != place && sender == Some(from) {
                *stream = None;
            }
        }
    }

    fn learn(&mut self, map: &Arc<Map>) -> Result<(), Stop> {
        strategy::check(self.strategy, self.requires_unsharded, map)?;
        self.demands.check(map)?;
        // Log map changes only after registering. Before that, the process is replaying old entries from its
        // Raft log.
        if self.node.is_registered() {
            let down = self.observer().down;
            self.map_log.record(&self.node, map, &self.members, &down);
        }
        map_log::log_losses(&self.node, map);
        let forced = map.forced.saturating_sub(self.node.map().forced);
        if forced > 0 && self.node.is_registered() {
            tracing::warn!(
                shards = forced,
                "forced takeover: one node holds the only copy until others have caught up"
            );
        }
        self.report_async_mode(map);
        let served = |map: &Map, node| map.shards.iter().position(|shard| shard.primary == Some(node));
        for node in map.nodes.keys().copied() {
            match (served(self.node.map(), node), served(map, node)) {
                (Some(shard), None) => drop(self.drained.insert(node, (shard, self.now()))),
                (_, Some(_)) => drop(self.drained.remove(&node)),
                _ => {}
            }
        }
        self.node.learn(map)?;
        if !self.node.is_registered() {
            return Ok(());
        }
        self.outgoing.retain(|node, _| map.nodes.contains_key(node));
        for (node, known) in map.nodes.iter().filter(|(node, _)| **node != self.node.id()) {
            let is_new = self.outgoing.get(node).is_none_or(|stream| stream.incarnation != known.incarnation);
            if is_new {
                let address = self.addresses.get(node).cloned();
                let token = Token(STREAMS + usize::from(node.0));
                self.outgoing.insert(*node, Outgoing::new(token, known.incarnation, address));
            }
        }
        Ok(())
    }

    /// Warns if async replication has lost writes, or if this node's replication flags differ from the
    /// cluster's settings.
    fn report_async_mode(&self, map: &Map) {
        let (was, now) = (&self.node.map().async_mode, &map.async_mode);
        if !self.node.map().is_founded() {
            if map.is_founded() && now.window != self.window {
                let (mode, window) = (status::replication(now), now.window);
                tracing::warn!(
                    mode,
                    ?window,
                    "--replication and --async-window have no effect: this cluster was created with \
                     different values"
                );
            }
        } else if now.lost_writes > was.lost_writes {
            let writes = now.lost_writes - was.lost_writes;
            tracing::warn!(writes, "acknowledged writes were lost when a primary was replaced");
        }
    }

    fn accept(&mut self, registry: &Registry, other: node::Other) {
        let free = self.incoming.iter().position(Option::is_none);
        let place = free.unwrap_or(self.incoming.len());
        // On error, drop the connection. The peer will reconnect.
        let Ok(mut incoming) = Incoming::new(other, self.now()) else { return };
        let token = Token(INCOMING + place);
        if registry.register(incoming.stream.socket_mut(), token, Interest::READABLE).is_err() {
            return;
        }
        if place == self.incoming.len() {
            self.incoming.push(None);
        }
        self.incoming[place] = Some(incoming);
    }

    /// Processes the messages of the incoming stream at index `place`. Stops early at a message that needs a
    /// newer cluster map, or when the stream has used up its share of this pass.
    fn process_stream(&mut self, place: usize) -> Result<Processed, Fault> {
        let Some(incoming) = &mut self.incoming[place] else { return Ok(Processed::All) };
        let mut pieces = 0;
        let mut started = None;
        loop {
            let message = match incoming.held.take() {
                Some(message) => message,
                None => match incoming.next(&self.security) {
                    Ok(Some(Decoded::Message(message))) => message,
                    Ok(Some(Decoded::Link(request))) => return Ok(Processed::Link(request)),
                    Ok(Some(Decoded::Hello(hello))) => {
                        let own = (self.node.id(), self.node.incarnation());
                        if hello.cluster != self.name || hello.to != own {
                            tracing::info!(from = %hello.from.0, cluster = hello.cluster, "rejected a stream for a different process");
                            return Ok(Processed::End);
                        }
                        let message = Frame::Ack { number: hello.taken, map: hello.map };
                        incoming.hello = Some(hello);
                        incoming.is_new = true;
                        message
                    }
                    Ok(None) if !incoming.is_readable => return Ok(Processed::All),
                    Ok(None) if pieces == MAX_READS => return Ok(Processed::Some),
                    Ok(None) => {
                        pieces += 1;
                        if incoming.read(&mut self.piece).is_err() {
                            return Ok(Processed::End);
                        }
                        continue;
                    }
                    Err(why) if why.kind() == ErrorKind::PermissionDenied => {
                        if !mem::replace(&mut self.has_rejected_password, true) {
                            let address = incoming.stream.socket().peer_addr().ok();
                            tracing::warn!(?address, %why, "stream rejected; further rejections are not logged");
                        }
                        return Ok(Processed::End);
                    }
                    Err(why) => {
                        tracing::warn!(%why, "rejected a stream on the peer port");
                        return Ok(Processed::End);
                    }
                },
            };
            if self.node.must_hold(&message) {
                incoming.held = Some(message);
                return Ok(Processed::All);
            }
            let Some(Hello { from: (from, incarnation), .. }) = incoming.hello else {
                return Ok(Processed::End);
            };
            if self.node.map().incarnation(from) != Some(incarnation) {
                return Ok(Processed::End);
            }
            let now = Instant::now();
            if now - *started.get_or_insert(now) > STREAM_BUDGET {
                incoming.held = Some(message);
                return Ok(Processed::Some);
            }
            match self.node.receive_frame(from, incarnation, message) {
                Ok(()) => {}
                Err(MessageError::Missing(why)) => {
                    tracing::warn!(%why, "a stream is restarting");
                    return Ok(Processed::End);
                }
                Err(MessageError::Fault(fault)) => return Err(fault),
            }
        }
    }

    /// Ends an event loop pass. Runs the periodic failover and rebalancing checks if they are due, and sends
    /// the pending peer messages and Raft proposals.
    pub(crate) fn finish(
        &mut self,
        registry: &Registry,
        time: Millis,
        clients: usize,
        counts: Counts,
    ) -> Result<(), Stop> {
        let now = self.now();
        let sent = self.timers.finish_pass(&mut self.node, &mut self.policy, now, time);
        for proposal in sent.proposals {
            // Drop the proposal if the queue is full. `Policy` will propose it again.
            let _ = self.control.requests.try_send(Request::Propose(proposal));
        }
        if sent.may_end {
            let status = self.shutdown_status();
            shutdown::log_exit(&status);
            let is_loss = shutdown::loses_data_of_running_cluster(&status, &self.addresses);
            return Err(if is_loss { Stop::LostData } else { Stop::Left });
        }
        if sent.beats {
            self.policy.set_has_leader(self.members.0.replica_status().leader.is_some());
            if let Some(log) = &mut self.shutdown_log
                && let Some(status) = self.policy.shutdown_status(&self.node, now)
            {
                log.update(&status, now);
            }
            self.clock.used(0, 1);
            let unacknowledged = self.outgoing.values().map(Outgoing::size).sum();
            let unserved = self.unserved();
            self.control.figures.update(&self.node, unserved, clients, counts, unacknowledged);
        }
        for (to, message) in sent.messages {
            if let Some(stream) = self.outgoing.get_mut(&to) {
                stream.push(&message);
            }
        }
        for (peer, _, acked) in self.node.peers() {
            let Some(stream) = self.outgoing.get_mut(&peer) else { continue };
            stream.acked(acked);
            if stream.is_due(now) {
                // Resolve the peer's address again for the next attempt, because the peer may have restarted
                // at a different address.
                let _ = self.control.requests.try_send(Request::Find(peer));
                let hello = Hello {
                    cluster: self.name.clone(),
                    from: (self.node.id(), self.node.incarnation()),
                    to: (peer, stream.incarnation),
                    map: self.node.map().version,
                    taken: self.node.taken_from(peer, stream.incarnation),
                };
                stream.dial(registry, &self.members.0.credentials_for(peer), &hello.frame(), now);
            }
            stream.write();
        }
        Ok(())
    }

    fn shutdown_status(&self) -> ShutdownStatus {
        self.policy.shutdown_status(&self.node, self.now()).expect("the shutdown has begun")
    }

    /// Shuts the Raft node down, and waits for it for at most a second.
    pub(crate) fn stop(&self) {
        if self.control.requests.try_send(Request::Stop).is_err() {
            return;
        }
        let deadline = Instant::now() + Duration::from_secs(1);
        while let Ok(event) =
            self.control.events.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            if matches!(event, Event::Ended(..)) {
                return;
            }
        }
    }
}

/// Returns the address to advertise to clients. As in Redis, an IPv6 address has no brackets, because clients
/// split at the last colon.
fn announced(plan: &ClusterPlan, clients: SocketAddr) -> String {
    let (host, port) = &plan.announced;
    // A wildcard address such as 0.0.0.0 can't be advertised, so use the host from this node's peer URL.
    let own = plan.place.members.named(&plan.place.name).filter(|_| clients.ip().is_unspecified());
    let own = own.and_then(|own| node::urls::host_and_port(&own.peer_urls[0]).ok()?.rsplit_once(':'));
    let own = own.map(|(host, _)| host.trim_matches(['[', ']']).to_owned());
    let host = host.clone().or(own).unwrap_or_else(|| clients.ip().to_string());
    format!("{host}:{}", port.unwrap_or(clients.port()))
}

/// The state of an incoming peer stream after its messages were processed.
enum Processed {
    /// No more messages can be processed for now.
    All,
    /// The stream has more messages, which must wait for the next event loop pass.
    Some,
    /// The stream has to be closed.
    End,
    /// The stream carries a relayed client, and must become a client connection.
    Link(relay::Request),
}

fn new_node(id: NodeId, bugs: Bugs) -> Node {
    Node::new(id, Incarnation(rand::random()), cache::slots::SHARDS.into(), bugs)
        .with_stores_like(Store::with_random_seed(1))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::Flags;

    #[test]
    fn clients_are_sent_to_an_address_that_they_reach() {
        let announced = |peer: &str, flags: &[&str]| {
            let cluster = format!("n1=http://{peer}:1,n2=http://127.0.0.1:2");
            let own = ["cache-server", "--name", "n1", "--port", "7001", "--initial-cluster", &cluster];
            let plan = Flags::try_parse_from([&own, flags].concat()).unwrap().plan().unwrap();
            announced(plan.cluster.as_ref().unwrap(), plan.clients)
        };
        assert_eq!(announced("10.0.0.1", &[]), "127.0.0.1:7001");
        assert_eq!(announced("10.0.0.1", &["--bind", "0.0.0.0"]), "10.0.0.1:7001");
        assert_eq!(announced("[fd00::1]", &["--bind", "::"]), "fd00::1:7001");
        assert_eq!(announced("10.0.0.1", &["--bind", "::1"]), "::1:7001");
        let mapped = ["--cluster-announce-ip", "cache.example", "--cluster-announce-port", "17001"];
        assert_eq!(announced("10.0.0.1", &mapped), "cache.example:17001");
        assert_eq!(announced("10.0.0.1", &mapped[2..]), "127.0.0.1:17001");
    }
}
