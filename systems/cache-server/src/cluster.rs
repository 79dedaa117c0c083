//! A process of a cluster: its replicated data, and the streams to and from the other processes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cache::map::{Incarnation, Map, Proposal, Shard};
use cache::placement::Strategy;
use cache::policy::{Policy, ShutdownStatus};
use cache::replication::{Fault, Frame, Hello, Node, Refusal, Refused};
use cache::reply::Counts;
use cache::timers::Timers;
use cache::{Bugs, Millis, Store};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use node::tls::Stream;
use node::{Clock, Security};
use raft::{Mono, NodeId};

use crate::args::ClusterPlan;
use crate::control::{Asker, Control, Event, Request};
use crate::features::{Activation, Feature};
use crate::incoming::{self, Incoming, Said};
use crate::map_log::{self, MapLog};
use crate::members::Members;
use crate::outgoing::{Address, Outgoing};
use crate::pubsub::Publication;
use crate::relay;
use crate::shutdown::{self, ProgressLog};
use crate::status::{self, Observer};
use crate::strategy::{self, PlacementError};
use crate::topology::first_slot;

/// The first `mio` token of outgoing streams. Those of incoming streams follow behind them.
pub(crate) const STREAMS: usize = 1 << 32;
const INCOMING: usize = STREAMS + (1 << 16);
/// No client is read from while more than this many bytes wait for acknowledgement by nodes that replies
/// depend on.
const UNACKNOWLEDGED: usize = 64 << 20;
/// How many pieces are read from one stream in a pass.
const PIECES: usize = 16;
/// How long one pass may process the messages of one stream. Acknowledgments are only sent at the end of a
/// pass.
const STREAM_BUDGET: Duration = Duration::from_millis(20);
/// How long commands about keys wait in a process that has just started, until it knows the cluster.
const UNKNOWN: Duration = Duration::from_secs(5);
/// How long a node that has handed over everything is still listed for clients, with one slot. It
/// [ends](cache::timers) a little later.
const LISTED: Duration = Duration::from_secs(1);
/// How long a new stream may take to send its handshake.
const SILENCE: Duration = Duration::from_secs(10);

/// A process of a cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) node: Node,
    policy: Policy,
    /// The name of the cluster.
    name: String,
    pub(crate) security: Security,
    /// Whether the port to which clients are sent has TLS.
    pub(crate) announces_tls: bool,
    /// Whether the log already says that a stream had a wrong password. Its sender tries again ten times a
    /// second.
    has_refused_password: bool,
    clock: Clock,
    started: Mono,
    outgoing: BTreeMap<NodeId, Outgoing>,
    pub(crate) addresses: BTreeMap<NodeId, Address>,
    incoming: Vec<Option<Incoming>>,
    /// The buffer into which the streams are read.
    piece: Box<[u8]>,
    control: Control,
    /// Events that arrived before the Raft node had started.
    early: Vec<Event>,
    timers: Timers,
    /// The window of async mode that the flags ask for.
    window: Option<Duration>,
    /// The placement that the flags require.
    strategy: Option<Strategy>,
    /// True if the flags require an unsharded cluster.
    pub(crate) requires_unsharded: bool,
    pub(crate) members: Members,
    map_log: MapLog,
    /// The log of a shutdown, once it has begun.
    shutdown_log: Option<ProgressLog>,
    activations: [Activation; Feature::ALL.len()],
    /// The nodes that have handed over everything, each with the last shard that it served, and when that
    /// was.
    drained: BTreeMap<NodeId, (usize, Duration)>,
}

/// Why the process ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stop {
    /// It was asked to stop, and the policy allows it to exit.
    #[error("stopped")]
    Left,
    /// Its copies cannot be used any more.
    #[error("{0}")]
    Fault(#[from] Fault),
    /// `--placement` contradicts the cluster.
    #[error("{0}")]
    Placement(#[from] PlacementError),
    /// The Raft node has ended: the reason and the exit code.
    #[error("{0}")]
    Raft(String, u8),
}

/// What has happened between two passes and concerns clients.
#[derive(Debug, Default)]
pub(crate) struct News {
    /// Whether commands that wait for the end of a handover can be retried.
    pub(crate) may_go_on: bool,
    pub(crate) answers: Vec<(Asker, Result<String, String>)>,
    /// The shards that this process no longer serves, or that it serves anew.
    pub(crate) moved: Vec<usize>,
    pub(crate) has_new_map: bool,
    /// The clients that other nodes want to relay to this node.
    pub(crate) links: Vec<(Stream<TcpStream>, relay::Header)>,
}

impl Cluster {
    /// Waits until the Raft node has started.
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
                Err(_) => return Err(Stop::Raft("the Raft thread has exited".to_owned(), crate::ELSE)),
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
            has_refused_password: false,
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
            strategy: plan.strategy,
            requires_unsharded: plan.unsharded,
            members,
            map_log: MapLog::default(),
            shutdown_log: None,
            activations: Feature::ALL.map(|_| Activation::default()),
            drained: BTreeMap::new(),
        })
    }

    /// Whether answers may leave before other nodes have them.
    pub(crate) fn is_async(&self) -> bool {
        self.node.map().async_mode.window.is_some()
    }

    /// The time since the start.
    pub(crate) fn now(&self) -> Duration {
        self.clock.now().mono.since(self.started)
    }

    /// The clocks of this process.
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Requests the state on which all nodes have agreed. Returns whether the request was accepted.
    pub(crate) fn ask_status(&self, asker: Asker) -> bool {
        self.control.requests.try_send(Request::Status(asker, self.observer())).is_ok()
    }

    /// Renders `CACHE STATUS LOCAL` from the newest map that this process has, which may be outdated.
    pub(crate) fn local_status(&self) -> String {
        status::lines(self.node.map(), &self.members, &self.observer())
    }

    fn observer(&self) -> Observer {
        let down = self.node.peers().map(|(peer, ..)| peer).filter(|peer| !self.hears(*peer)).collect();
        Observer { node: self.node.id(), incarnation: self.node.incarnation(), down }
    }

    /// Requests the removal of the node with this id or name. Returns whether the request was accepted.
    pub(crate) fn ask_to_forget(&self, asker: Asker, id: &Bytes) -> bool {
        let others = self.node.map().nodes.keys().copied();
        let gone = others.filter(|node| self.policy.is_gone(*node, self.now())).collect();
        self.control
            .requests
            .try_send(Request::Forget(asker, id.clone(), Arc::clone(self.node.map()), gone))
            .is_ok()
    }

    /// Proposes what an operator has asked for. Returns whether the request was accepted.
    pub(crate) fn ask_for(&self, asker: Asker, proposal: Proposal) -> bool {
        self.control.requests.try_send(Request::Decide(asker, proposal)).is_ok()
    }

    /// Checks that a feature is enabled. If it isn't, this starts to enable it.
    pub(crate) fn require(&mut self, feature: Feature) -> Result<(), Refusal> {
        if feature.is_enabled(self.node.map()) {
            return Ok(());
        }
        if self.is_starting() {
            return Err(Refusal::Later);
        }
        let now = self.now();
        Err(self.activations[feature as usize]
            .refusal(now, || self.control.requests.try_send(Request::Enable(feature)).is_ok()))
    }

    /// Sends a published message to the other nodes.
    pub(crate) fn forward(&mut self, publication: &Publication) {
        let now = self.now();
        for (peer, stream) in &self.outgoing {
            // Messages for a node that is down or far behind are dropped, so that its queue stays bounded.
            if self.policy.hears(*peer, now) && stream.size() <= 2 * UNACKNOWLEDGED {
                self.node.publish(*peer, publication.channel.clone(), publication.message.clone());
            }
        }
    }

    /// Whether this process hears another node.
    pub(crate) fn hears(&self, node: NodeId) -> bool {
        self.policy.hears(node, self.now())
    }

    /// Returns the nodes that have been silent for so long that commands no longer wait for them.
    pub(crate) fn stalled(&self) -> BTreeSet<NodeId> {
        self.policy.stalled(self.now())
    }

    /// The running nodes that have handed over everything a moment ago, by the last shard that each of them
    /// served.
    pub(crate) fn drained(&self) -> BTreeMap<usize, NodeId> {
        let is_recent = |since: Duration| self.now().saturating_sub(since) < LISTED;
        let is_there = |node: NodeId| node == self.node.id() || self.hears(node);
        let listed = self.drained.iter().filter(|(node, (_, since))| is_recent(*since) && is_there(**node));
        listed.map(|(node, (shard, _))| (*shard, *node)).collect()
    }

    /// Changes the reply at `from` if it sends the client to another node for good (`MOVED`), for the slot
    /// with which this node is still listed: the client would look up the slots, and come back. `ASK`
    /// concerns one command.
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

    /// Takes over the shards whose other members are silent.
    pub(crate) fn take_over(&mut self) {
        self.policy.take_over(self.now());
    }

    /// Whether this process has just started, and does not know yet where to send its clients.
    pub(crate) fn is_starting(&self) -> bool {
        !self.node.is_registered() && self.now() < UNKNOWN
    }

    /// Whether so many bytes are not acknowledged that clients have to wait.
    pub(crate) fn is_behind(&self) -> bool {
        // Stalled peers do not count: commands whose replies would wait for them are refused.
        let stalled = self.policy.stalled(self.now());
        let is_awaited = |peer: &NodeId| self.node.waits_for(*peer) && !stalled.contains(peer);
        let waited_for = self.outgoing.iter().filter(|(peer, _)| is_awaited(peer));
        waited_for.map(|(_, stream)| stream.size()).sum::<usize>() > UNACKNOWLEDGED
    }

    /// Whether there is a new reason to doubt that this process still serves its shards.
    pub(crate) fn begins_to_doubt(&mut self) -> bool {
        let now = self.now();
        self.timers.begin_pass(&mut self.node, &self.policy, now)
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

    /// Handles an event of the kernel for a stream.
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

    /// Begins a pass: handles the events of the Raft thread, and then the messages of other processes.
    /// Returns whether more messages are left.
    pub(crate) fn listen(&mut self, registry: &Registry, news: &mut News) -> Result<bool, Stop> {
        let mut newest = None;
        let mut events = mem::take(&mut self.early);
        events.extend(self.control.events.try_iter());
        for event in events {
            match event {
                Event::Map(map) => newest = Some(map),
                Event::Connected(other) => self.accept(registry, other),
                Event::Status(asker, answer) => news.answers.push((asker, answer)),
                Event::Enabled(feature, Ok(())) => self.activations[feature as usize] = Activation::Idle,
                Event::Enabled(feature, Err(error)) => {
                    self.activations[feature as usize] = Activation::Failed { error, at: self.now() };
                    news.may_go_on = true;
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
                Event::ForceExit => shutdown::force_exit(&self.shutdown_status()),
                Event::Ended(why, code) => return Err(Stop::Raft(why, code)),
                Event::Started(..) => {}
            }
        }
        if let Some(map) = newest {
            news.may_go_on = true;
            news.has_new_map = true;
            let led: Vec<_> = (0..map.shards.len()).map(|shard| self.node.term(shard)).collect();
            self.learn(&map)?;
            let has_moved = |shard: &usize| led[*shard].is_some() && led[*shard] != self.node.term(*shard);
            news.moved.extend((0..led.len()).filter(has_moved));
        }
        news.may_go_on |= self.timers.has_ticked();
        let mut is_left = false;
        for place in 0..self.incoming.len() {
            match self.hear(place)? {
                Heard::All => {}
                Heard::Some => is_left = true,
                Heard::End => self.incoming[place] = None,
                // This releases the permit, so that clients can't use up the descriptors for peers.
                Heard::Link(header) => {
                    news.links.extend(self.incoming[place].take().map(|link| (link.stream, header)));
                }
            }
            self.tidy(place);
        }
        Ok(is_left)
    }

    /// Closes streams that are superseded, or that sent no handshake in time. Each process has one stream to
    /// this one: when it opens another, the one before is closed.
    fn tidy(&mut self, place: usize) {
        let now = self.now();
        let Some(incoming) = &mut self.incoming[place] else { return };
        let Some(hello) = &incoming.hello else {
            if now.saturating_sub(incoming.since) > SILENCE {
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
        // Before it has registered, a process replays old changes from its log.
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

    /// Logs lost writes, and a flag that has no effect.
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
        // A connection that cannot be used is closed. The other process connects again.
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

    /// Processes the messages of a stream, up to one that has to wait for a newer map.
    fn hear(&mut self, place: usize) -> Result<Heard, Fault> {
        let Some(incoming) = &mut self.incoming[place] else { return Ok(Heard::All) };
        let mut pieces = 0;
        let mut started = None;
        loop {
            let message = match incoming.held.take() {
                Some(message) => message,
                None => match incoming.next(&self.security.password) {
                    Ok(Some(Said::Message(message))) => message,
                    Ok(Some(Said::Link(header))) => return Ok(Heard::Link(header)),
                    Ok(Some(Said::Hello(hello))) => {
                        let own = (self.node.id(), self.node.incarnation());
                        if hello.cluster != self.name || hello.to != own {
                            tracing::info!(from = %hello.from.0, cluster = hello.cluster, "rejected a stream for a different process");
                            return Ok(Heard::End);
                        }
                        let message = Frame::Ack { number: hello.taken, map: hello.map };
                        (incoming.hello, incoming.is_new) = (Some(hello), true);
                        message
                    }
                    Ok(None) if !incoming.is_readable => return Ok(Heard::All),
                    Ok(None) if pieces == PIECES => return Ok(Heard::Some),
                    Ok(None) => {
                        pieces += 1;
                        if incoming.read(&mut self.piece).is_err() {
                            return Ok(Heard::End);
                        }
                        continue;
                    }
                    Err(why) if why.kind() == ErrorKind::PermissionDenied => {
                        if !mem::replace(&mut self.has_refused_password, true) {
                            let address = incoming.stream.socket().peer_addr().ok();
                            tracing::warn!(?address, %why, "stream rejected; further rejections are not logged");
                        }
                        return Ok(Heard::End);
                    }
                    Err(why) => {
                        tracing::warn!(%why, "rejected a stream on the peer port");
                        return Ok(Heard::End);
                    }
                },
            };
            if self.node.must_hold(&message) {
                incoming.held = Some(message);
                return Ok(Heard::All);
            }
            let Some(Hello { from: (from, incarnation), .. }) = incoming.hello else { return Ok(Heard::End) };
            if self.node.map().incarnation(from) != Some(incarnation) {
                return Ok(Heard::End);
            }
            let now = Instant::now();
            if now - *started.get_or_insert(now) > STREAM_BUDGET {
                incoming.held = Some(message);
                return Ok(Heard::Some);
            }
            match self.node.receive_frame(from, incarnation, message) {
                Ok(()) => {}
                Err(Refused::Missing(why)) => {
                    tracing::warn!(%why, "a stream is restarting");
                    return Ok(Heard::End);
                }
                Err(Refused::Fault(fault)) => return Err(fault),
            }
        }
    }

    /// Ends a pass: runs the policy if it is time, and sends messages and proposals.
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
            // If the queue is full, the proposal is dropped: the policy repeats it.
            let _ = self.control.requests.try_send(Request::Propose(proposal));
        }
        if sent.may_end {
            shutdown::log_exit(&self.shutdown_status());
            return Err(Stop::Left);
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
                // The result is for the next attempt: a process can restart at another address.
                let _ = self.control.requests.try_send(Request::Find(peer));
                let hello = Hello {
                    cluster: self.name.clone(),
                    from: (self.node.id(), self.node.incarnation()),
                    to: (peer, stream.incarnation),
                    map: self.node.map().version,
                    taken: self.node.taken_from(peer, stream.incarnation),
                };
                stream.dial(registry, &self.security, &hello.frame(), now);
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

/// The address to which clients are sent. As in Redis, an IPv6 address has no brackets: clients look for the
/// last colon.
fn announced(plan: &ClusterPlan, clients: SocketAddr) -> String {
    let (host, port) = &plan.announced;
    // If this node listens at every address, it is the host at which the peers reach it.
    let own = plan.place.members.named(&plan.place.name).filter(|_| clients.ip().is_unspecified());
    let own = own.and_then(|own| node::urls::host_and_port(&own.peer_urls[0]).ok()?.rsplit_once(':'));
    let own = own.map(|(host, _)| host.trim_matches(['[', ']']).to_owned());
    let host = host.clone().or(own).unwrap_or_else(|| clients.ip().to_string());
    format!("{host}:{}", port.unwrap_or(clients.port()))
}

/// How much of a stream was processed.
enum Heard {
    /// All that is possible now.
    All,
    /// There is more to read.
    Some,
    /// The stream has to be closed.
    End,
    /// The stream has to become a client connection.
    Link(relay::Header),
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
