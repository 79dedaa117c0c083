//! A `cache-server` process without sockets: shard replication, policy, clients and peer streams.
//!
//! This mirrors `cluster.rs`, `turn.rs` and `connection.rs` in `cache-server`. Each event loop iteration (a
//! pass) adopts the latest map, handles messages from peers, and executes client commands. It then sends one
//! message to each peer, and sends the responses that are ready.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cache::events::Classes;
use cache::map::{Incarnation, Machine, Map, Shard};
use cache::placement::Strategy;
use cache::policy::Policy;
use cache::replication::{self, CommandOutcome, Hello, MessageError, Progress, Wait};
use cache::timers::Timers;
use cache::{Command, Millis};
use litemap::LiteMap;
use raft::{Index, NodeId, Now};
use replica::{Call, CallId};

use super::caching_client::CachingClient;
use super::collections::{self, Blocked};
use super::machine::{Cluster, Query, Reply};
use super::observer::{self, Observer};
use super::random_proposals::RandomProposals;
use super::situations::{self, Situations};
use super::streams::{Incoming, Outgoing, PeerMessage};
use super::{CacheSettings, ClientCommand, SHARDS, databases};
use crate::cluster::node::Node;
use crate::cluster::second_core::{Input, Output, Process, SecondCore};
use crate::run::variant::Placement;

/// The maximum time that a command waits for a shard handover, or for collections to be enabled, before it
/// fails.
const PARKED: Duration = Duration::from_secs(5);
/// A client's connection is closed once its response has been held for this long.
const HOLD_TIMEOUT: Duration = Duration::from_secs(5);
/// The retry interval for proposals that select the shard placement or enable collections.
const SELECT_INTERVAL: Duration = Duration::from_millis(200);

/// A process of the cache.
pub(crate) struct CacheProcess {
    pub(super) node: replication::Node,
    policy: Policy,
    timers: Timers,
    /// The shard placement strategy that this process was configured with. `None` for nodes that joined
    /// later.
    placement: Option<Placement>,
    /// The earliest time at which this process may again propose its `placement` strategy for the cluster
    /// map.
    selects_at: Duration,
    /// The earliest time at which this process may again propose to enable lists, sets and sorted sets.
    enables_collections_at: Duration,
    outgoing: LiteMap<NodeId, Outgoing>,
    incoming: Incoming,
    /// The ID of the last connection that this process opened. IDs keep increasing across restarts.
    connections: u64,
    held: Vec<Held>,
    parked: Vec<(CallId, Command, Duration)>,
    /// The blocking commands that wait for an element, oldest first.
    blocked: Vec<Blocked>,
    /// The responses sent in the last event loop iteration, for the invariant checks.
    pub(super) answered: Vec<ResponseState>,
    pass: u64,
    proposals: Option<RandomProposals>,
    situations: Situations,
    /// A caching client, which only some runs have.
    pub(super) keeper: Option<CachingClient>,
    /// True if the process was asked to stop and is now ready to exit.
    has_left: bool,
}

/// A client response that is held until replication has reached the point in `wait`.
struct Held {
    call: CallId,
    wait: Wait,
    answer: Bytes,
    since: Duration,
    of: ResponseState,
}

/// The shard state that a response depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResponseState {
    pub(super) shard: usize,
    /// The shard primary's term when the command was executed, identified by the log index at which that term
    /// began.
    pub(super) since: Index,
    /// The sequence number of the shard's last replication record, at the end of the event loop iteration
    /// `pass`.
    pub(super) record: u64,
    /// The event loop iteration in which the command was executed.
    pub(super) pass: u64,
}

impl CacheProcess {
    /// Processes received messages. Each stream stops at the first message that needs a newer map.
    fn process_messages(&mut self, close: &mut Vec<(NodeId, u64)>) -> Result<(), String> {
        for from in self.incoming.nodes() {
            while let Some(stream) = self.incoming.stream(from) {
                let Some(message) = stream.waiting.pop_front() else { break };
                if self.node.must_hold(&message) {
                    stream.waiting.push_front(message);
                    break;
                }
                self.situations.received(from, &message);
                let incarnation = stream.from;
                let is_over = self.node.map().incarnation(from) != Some(incarnation)
                    || match self.node.receive_frame(from, incarnation, message) {
                        Ok(()) => false,
                        Err(MessageError::Missing(_)) => true,
                        Err(MessageError::Fault(fault)) => return Err(fault.to_string()),
                    };
                if is_over {
                    close.extend(self.incoming.close(from).map(|connection| (from, connection)));
                }
            }
        }
        Ok(())
    }

    /// Adopts the latest cluster map, and creates a replication stream to each new peer process.
    fn learn(&mut self, cluster: &Cluster) -> Result<(), String> {
        if let Some(why) = cluster.violation() {
            return Err(why.to_owned());
        }
        self.node.learn(cluster.map()).map_err(|fault| fault.to_string())?;
        if self.node.is_registered() {
            self.outgoing.retain(|node, _| cluster.map().nodes.contains_key(node));
            for (node, known) in cluster.map().nodes.iter().filter(|(node, _)| **node != self.node.id()) {
                if self.outgoing.get(node).is_none_or(|stream| stream.incarnation != known.incarnation) {
                    self.outgoing.insert(*node, Outgoing::new(known.incarnation));
                }
            }
        }
        Ok(())
    }

    /// Handles a new command from a client.
    fn accept(&mut self, call: CallId, command: Command, now: (Duration, Millis), out: &mut Output<Cluster>) {
        let key = command.keys().first();
        self.keeper.iter_mut().zip(key).for_each(|(keeper, key)| keeper.knows(key));
        if self.node.map().is_unsharded() {
            if let Some(primary) = self.node.map().shards[0].primary
                && primary != self.node.id()
            {
                return out.reply.push((call, replica::CallOutcome::Done(Reply::Relay(primary))));
            }
            if let Some(key) = key {
                databases::write(&mut self.node, key, self.pass, now.1);
            }
        }
        self.execute(call, command, now, out);
        self.wake(false, now, out);
    }

    fn execute(
        &mut self,
        call: CallId,
        command: Command,
        (now, time): (Duration, Millis),
        out: &mut Output<Cluster>,
    ) {
        if collections::are_written(&command) && !self.node.map().has_collections() {
            if now >= self.enables_collections_at {
                self.enables_collections_at = now + SELECT_INTERVAL;
                out.calls.push(Call::Write { request: None, command: Machine::enable_collections() });
            }
            return self.parked.push((call, command, now));
        }
        let deadline = collections::timeout(&command).map(|timeout| now.saturating_add(timeout));
        self.execute_until(call, command, deadline, (now, time), out);
    }

    /// Executes a command. A blocking command that finds nothing to pop is added to `self.blocked`, unless
    /// its `deadline` has passed.
    fn execute_until(
        &mut self,
        call: CallId,
        command: Command,
        deadline: Option<Duration>,
        (now, time): (Duration, Millis),
        out: &mut Output<Cluster>,
    ) {
        let blocked = deadline.filter(|deadline| now < *deadline).map(|deadline| Blocked {
            call,
            command: command.clone(),
            deadline,
        });
        let key = command.keys().first().cloned();
        let shard = key.as_ref().map_or(0, |key| self.node.shard_of(key));
        let since = self.node.term(shard);
        let mut response = Vec::new();
        match self.node.execute(command, time, &mut response) {
            CommandOutcome::Replied(_) if blocked.is_some() && response == b"*-1\r\n" => {
                self.blocked.extend(blocked);
            }
            CommandOutcome::Replied(wait) => {
                let of =
                    ResponseState { shard, since: since.unwrap_or_default(), record: 0, pass: self.pass };
                let answer = Bytes::from(response);
                if let Some(wait) = wait {
                    self.held.push(Held { call, wait, answer, since: now, of });
                } else {
                    // Record the response for the invariant checks, unless it is an error, which depends on
                    // no data.
                    self.answered.extend(since.filter(|_| !answer.starts_with(b"-")).map(|_| of));
                    out.reply.push((call, replica::CallOutcome::Done(Reply::Answer(answer))));
                }
            }
            CommandOutcome::Later(command) => self.parked.push((call, command, now)),
        }
    }

    /// Retries the commands that are waiting for a shard handover or for collections to be enabled. Fails
    /// those that have waited longer than `PARKED`.
    fn retry(&mut self, now: (Duration, Millis), out: &mut Output<Cluster>) {
        for (call, command, since) in mem::take(&mut self.parked) {
            if now.0.saturating_sub(since) > PARKED {
                let response = Bytes::from_static(b"-CLUSTERDOWN No node could take over this slot\r\n");
                out.reply.push((call, replica::CallOutcome::Done(Reply::Answer(response))));
                continue;
            }
            let before = self.parked.len();
            self.execute(call, command, now, out);
            if let Some(parked) = self.parked.get_mut(before) {
                parked.2 = since;
            }
        }
    }

    /// Executes blocking commands again if a list or the map has changed, or if their time is up.
    fn wake(&mut self, has_new_map: bool, now: (Duration, Millis), out: &mut Output<Cluster>) {
        let has_changed = !self.node.take_events().is_empty() || has_new_map;
        for blocked in mem::take(&mut self.blocked) {
            if has_changed || blocked.deadline <= now.0 {
                self.execute_until(blocked.call, blocked.command, Some(blocked.deadline), now, out);
            } else {
                self.blocked.push(blocked);
            }
        }
    }

    /// Sends the held responses that are ready. Closes the connection if a response can never be sent, or has
    /// been held too long.
    fn release(&mut self, now: Duration, out: &mut Output<Cluster>) {
        for held in mem::take(&mut self.held) {
            let reply = match self.node.release(&held.wait, now) {
                Progress::Free => {
                    self.answered.push(held.of);
                    Reply::Answer(held.answer)
                }
                Progress::Waiting if now.saturating_sub(held.since) <= HOLD_TIMEOUT => {
                    self.held.push(held);
                    continue;
                }
                Progress::Waiting | Progress::Void => Reply::Closed,
            };
            out.reply.push((held.call, replica::CallOutcome::Done(reply)));
        }
    }

    /// Returns the Raft command that switches the map to the configured shard placement. Returns `None` if no
    /// switch is needed, or if it was proposed recently.
    fn select_placement(&mut self, now: Duration) -> Option<Bytes> {
        if now < self.selects_at {
            return None;
        }
        let entry = match self.placement? {
            Placement::Ring if self.node.map().strategy() != Strategy::Ring => Machine::select_ring(),
            Placement::Unsharded if !self.node.map().is_unsharded() => Machine::select_unsharded(),
            _ => return None,
        };
        self.selects_at = now + SELECT_INTERVAL;
        Some(entry)
    }

    /// Connects to each disconnected peer whose retry interval has passed.
    fn dial(&mut self, now: Duration, out: &mut Output<Cluster>) {
        let own = (self.node.id(), self.node.incarnation());
        for (peer, stream) in self.outgoing.iter_mut() {
            let acked = self.node.peers().find(|(known, ..)| known == peer);
            stream.acked(acked.map_or(0, |(.., acked)| acked));
            if stream.is_due(now) {
                self.connections += 1;
                let hello = Hello {
                    cluster: String::new(),
                    from: own,
                    to: (*peer, stream.incarnation),
                    map: self.node.map().version,
                    taken: self.node.taken_from(*peer, stream.incarnation),
                };
                let connection = self.connections;
                out.send.extend(
                    stream.dial(connection, hello, now).into_iter().map(|said| (*peer, connection, said)),
                );
            }
        }
    }

    fn run(
        &mut self,
        inputs: Vec<Input<Cluster>>,
        cluster: &Cluster,
        now: (Duration, Millis),
        out: &mut Output<Cluster>,
    ) -> Result<(), String> {
        let mut commands = Vec::new();
        let mut is_new = false;
        for input in inputs {
            match input {
                Input::Applied => is_new = true,
                Input::Call(call, asked) => commands.push((call, asked)),
                Input::Message(from, connection, said) => {
                    // Reject a stream that is addressed to a different incarnation of this node.
                    let own = (self.node.id(), self.node.incarnation());
                    let is_meant = !matches!(&said, PeerMessage::Hello(hello) if hello.to != own);
                    if !is_meant || !self.incoming.push(from, connection, said) {
                        out.close.push((from, connection));
                    }
                }
                Input::Broken(to, upto) => {
                    self.outgoing.get_mut(&to).into_iter().for_each(|stream| stream.broken(upto));
                }
                Input::Leave => self.policy.leave(now.0),
            }
        }
        if is_new {
            let before = Arc::clone(self.node.map());
            let led: Vec<_> = (0..before.shards.len()).map(|shard| self.node.term(shard)).collect();
            self.learn(cluster)?;
            for (shard, _) in led
                .iter()
                .enumerate()
                .filter(|(shard, term)| term.is_some() && **term != self.node.term(*shard))
            {
                self.keeper.iter_mut().for_each(|keeper| keeper.move_away(shard));
            }
            self.situations.learned(self.node.id(), &before, self.node.map());
            out.remarks.extend(changes(&before, self.node.map()));
        }
        self.process_messages(&mut out.close)?;
        if self.timers.begin_pass(&mut self.node, &self.policy, now.0) {
            self.keeper.iter_mut().for_each(CachingClient::doubts);
        }
        if is_new || self.timers.has_ticked() {
            self.retry(now, out);
        }
        self.wake(is_new, now, out);
        for (call, asked) in commands {
            let (Call::Read(Query::Command(ClientCommand { words, .. }))
            | Call::Stale(Query::Command(ClientCommand { words, .. }))) = asked
            else {
                continue;
            };
            match Command::parse(&words, now.1) {
                Ok(command) => self.accept(call, command, now, out),
                Err(rejected) => {
                    let response = format!("-{rejected}\r\n").into();
                    out.reply.push((call, replica::CallOutcome::Done(Reply::Answer(response))));
                }
            }
        }
        if let Some(keeper) = &mut self.keeper {
            keeper.read(&mut self.node, now);
        }
        let mut sent = self.timers.finish_pass(&mut self.node, &mut self.policy, now.0, now.1);
        // Store the last replication record that each new response depends on. Records only get their
        // sequence numbers in `finish_pass`.
        for held in self.held.iter_mut().filter(|held| held.of.pass == self.pass) {
            held.of.record = self.node.held(held.of.shard).unwrap_or_default();
        }
        for answered in &mut self.answered {
            answered.record = self.node.held(answered.shard).unwrap_or_default();
        }
        self.has_left = sent.may_end;
        if let Some(random) = &mut self.proposals {
            random.change(&mut sent.proposals, &self.node, now.0, &mut self.situations);
        }
        let mut entries: Vec<Bytes> =
            sent.proposals.iter().map(|proposal| self.node.map().encode(proposal)).collect();
        entries.extend(self.select_placement(now.0));
        out.calls.extend(entries.into_iter().map(|command| Call::Write { request: None, command }));
        for (to, message) in sent.messages {
            let stream = self.outgoing.get_mut(&to);
            out.send.extend(
                stream
                    .and_then(|stream| stream.push(message))
                    .map(|(connection, said)| (to, connection, said)),
            );
        }
        self.dial(now.0, out);
        self.release(now.0, out);
        if let Some(keeper) = &mut self.keeper {
            if keeper.changed(&mut self.node) {
                self.situations.occurred.push(situations::KEPT_VALUE_EXPIRED);
            }
            keeper.release(&mut self.node, now.0)?;
        }
        out.occurred = mem::take(&mut self.situations.occurred);
        Ok(())
    }
}

/// Summarizes the differences between two maps for the trace.
fn changes(before: &Map, now: &Map) -> impl Iterator<Item = String> {
    let changed = before.shards.iter().zip(&now.shards).enumerate().filter(|(_, (old, new))| old != new);
    let (version, shard) = (now.version, |(shard, (_, new)): (usize, (&Shard, &Shard))| {
        let members: Vec<String> = new.members.iter().map(ToString::to_string).collect();
        let primary = new.primary.map_or_else(String::new, |primary| primary.to_string());
        format!("shard {shard} {primary} of {}", members.join(" "))
    });
    let mut changed: Vec<String> = changed.map(shard).collect();
    if before.strategy() != now.strategy() {
        changed.push(format!("the placement is {}", now.strategy().name()));
    }
    if before.is_unsharded() != now.is_unsharded() {
        changed.push("the cluster is unsharded".to_owned());
    }
    if before.has_collections() != now.has_collections() {
        changed.push("collections are enabled".to_owned());
    }
    if (before.copies, before.min_in_sync) != (now.copies, now.min_in_sync) {
        changed.push(format!("{} copies, at least {}", now.copies, now.min_in_sync));
    }
    if before.losses < now.losses {
        changed.push(format!("{} shards are lost", now.losses - before.losses));
    }
    changed.extend(now.leaving.difference(&before.leaving).map(|node| format!("{node} leaves")));
    changed.extend(now.forgotten.difference(&before.forgotten).map(|node| format!("{node} has left")));
    (before.version < version).then(|| format!("reads map {version}: {}", changed.join(", "))).into_iter()
}

impl SecondCore<Cluster> for CacheProcess {
    const EXISTS: bool = true;
    type Message = PeerMessage;
    type Observer = Observer;

    fn begin(process: &Process<'_>) -> CacheProcess {
        let Process { node: id, nodes, random, boot, bugs, is_calm, settings, placement } = *process;
        let CacheSettings { piece, late_proposals, keeps_values, window } =
            settings.cache.unwrap_or(CacheSettings::DEFAULT);
        let window = window.map(|window| Duration::from_nanos(window.0));
        let mut node = replication::Node::new(id, Incarnation(random), SHARDS, bugs).with_pieces_of(piece);
        node.watch(keeps_values);
        node.record_events(Classes::UNBLOCKING);
        let shards = if placement == Placement::Unsharded { 1 } else { SHARDS };
        // Only the initial nodes are configured with a placement. Later nodes learn it from the map.
        let placement = (id.0 <= nodes).then_some(placement);
        let policy = Policy::new(id.0.to_string(), nodes.into())
            .with_window(window)
            .with_strategy((placement == Some(Placement::Ring)).then_some(Strategy::Ring))
            .with_unsharded(placement == Some(Placement::Unsharded));
        CacheProcess {
            node,
            policy,
            timers: Timers::default(),
            placement,
            selects_at: Duration::ZERO,
            enables_collections_at: Duration::ZERO,
            outgoing: LiteMap::default(),
            incoming: Incoming::default(),
            connections: u64::from(boot) << 32,
            held: Vec::new(),
            parked: Vec::new(),
            blocked: Vec::new(),
            answered: Vec::new(),
            pass: 0,
            proposals: RandomProposals::new(random, late_proposals, window.is_some()).filter(|_| !is_calm),
            situations: Situations::default(),
            keeper: keeps_values.then(|| CachingClient::new(random, shards)),
            has_left: false,
        }
    }

    fn calm(&mut self) {
        self.proposals = None;
    }

    fn takes(call: &Call<Query>) -> bool {
        matches!(call, Call::Read(Query::Command(_)) | Call::Stale(Query::Command(_)))
    }

    fn pass(&mut self, inputs: Vec<Input<Cluster>>, cluster: &Cluster, now: Now) -> Output<Cluster> {
        let mut out = Output::default();
        self.pass += 1;
        self.answered.clear();
        let now = (Duration::from_nanos(now.mono.0), Millis(now.wall.0 / 1_000_000));
        out.fault = self.run(inputs, cluster, now, &mut out).err();
        out.rest = self.timers.rest(&self.node, now.0);
        out.has_left = self.has_left;
        out
    }

    fn observe(
        observer: &mut Observer,
        nodes: &[Node<Cluster>],
        index: usize,
        now: u64,
    ) -> Result<(), String> {
        observer.after_pass(nodes, index, now)
    }

    fn can_end(nodes: &[Node<Cluster>], index: usize) -> bool {
        observer::can_end(nodes, index)
    }

    fn missing(nodes: &[Node<Cluster>]) -> Option<String> {
        observer::missing(nodes)
    }

    fn compare(nodes: &[Node<Cluster>]) -> Result<(), String> {
        observer::compare(nodes)
    }

    fn digest(&self) -> u64 {
        let mut digest = crate::checks::digest::Digest::default();
        for shard in 0..self.node.map().shards.len() {
            let (record, content) = self.node.digest(shard).unwrap_or_default();
            digest.mix(&[record, content]);
        }
        digest.value()
    }
}
