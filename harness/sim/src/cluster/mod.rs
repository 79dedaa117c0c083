//! The simulated cluster: nodes, links, disks and clocks, and the event loop that drives them.
//!
//! Everything that happens is a [`SimEvent`] on the [`EventQueue`], such as a message arriving or a disk
//! write completing. Nodes run in turns, like the event loop of a real process. A turn handles the inputs and
//! expired timers, flushes, and applies the effects. Inputs that arrive during a turn wait for the next turn,
//! so calls are batched and writes are merged as in production. The real event loop groups its inputs by
//! source and limits the batch size, whereas a simulated turn takes all inputs in arrival order.
//!
//! A *slot* has an address, links, clients and a disk. After a member is removed, a new machine takes its
//! slot with the next member ID, so n9 may run in slot n2. Faults, links and clients refer to slots, while
//! the protocol refers to members.
//!
//! The invariants are checked after every step of a node. The first violation ends the run, and so does a
//! node that reports an impossible state by itself.

pub mod bit_flips;
pub(crate) mod clock;
pub mod disk;
pub(crate) mod event_queue;
mod faults;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod operator;
mod processes;
pub(crate) mod second_core;
#[cfg(test)]
mod tests;
pub(crate) mod transfers;

use std::hash::Hash;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use nemesis::Link;
use raft::machine::Attachment;
use raft::{Bugs, EntryId, Envelope, Index, Membership, NodeId, Role, Term};
use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use replica::{Call, CallId, CallOutcome, Effects, Event, Halt};
use wal::{Source, Ticket};

use crate::checks::coverage::Coverage;
use crate::checks::digest::Digest;
use crate::checks::observer::{ClusterView, Observer};
use crate::checks::outcome::Breach;
use crate::clients::Alarm;
use crate::cluster::clock::Clock;
use crate::cluster::disk::SimDisk;
use crate::cluster::event_queue::EventQueue;
use crate::cluster::network::{Arrival, Arrivals, Network, Slowness};
use crate::cluster::node::{Node, NodeState};
use crate::cluster::second_core::{Input, SecondCore, SecondPlane};
use crate::cluster::transfers::LeaderTransfers;
use crate::random::RandomStream;
use crate::run::settings::SimSettings;
use crate::run::variant::Placement;
use crate::system::{Background, Machine};

const SECOND: u64 = 1_000_000_000;

/// The duration of a power cut that is triggered during a disk call, in nanoseconds.
const POWER_BACK: u64 = 200_000_000;

/// The event limit per virtual second, which detects runaway clusters. Nine healthy nodes produce about two
/// thousand events.
const MAX_EVENTS_PER_SECOND: u64 = 1_000_000;

/// The highest base latencies, in nanoseconds, at which `SimSettings::uneven` may slow down a link, a disk
/// sync and an event loop iteration. These limits keep heartbeats within the election timeout.
const SLOWEST_LINK: u64 = 20_000_000;
const SLOWEST_SYNC: u64 = 5_000_000;
const SLOWEST_TURN: u64 = 500_000;

/// In runs with stalls, one in this many event loop iterations stalls.
const STALL_EVERY: u32 = 200;
/// The duration of a stall, in nanoseconds.
const STALL: Range<u64> = 1_000_000..50_000_000;

/// The interval between steps of background work, in nanoseconds.
const WORK_PAUSE: Range<u64> = 1_000_000..40_000_000;
/// The extra delay for messages that didn't fit into a paused process's socket buffers, in nanoseconds.
const LATE: Range<u64> = 1_000_000..300_000_000;
/// The start of the ID range for calls that a process makes to its own replica, such as from background work.
const WORK_CALLS: u64 = 1 << 54;

/// A simulation event. `boot` is the node's start count when the event was scheduled, so that events from
/// before a restart can be ignored.
pub(crate) enum SimEvent<M: Machine> {
    /// A message arrives at the end of a link, unless the link has been cut.
    Arrives { link: Link, number: u64 },
    /// A node runs one iteration of its Raft event loop.
    Turn { node: usize, boot: u32 },
    /// A disk completes a change.
    Disk { node: usize, boot: u32, ticket: Ticket },
    /// A client's call reaches a node.
    Call { node: usize, id: CallId, call: Call<M::Query> },
    /// A resumed process receives an event that was delayed by its pause.
    Late { node: usize, boot: u32, event: Event<M::Query> },
    /// A process takes a step of background work.
    Work { node: usize, boot: u32 },
    /// A node's wall clock makes its next jump in a strobe fault, which moves the clock back and forth.
    Strobe { node: usize, strobe: Strobe },
    /// A message arrives on a connection between the data planes ([`SecondCore`]) of two nodes.
    Frame { link: Link, number: u64 },
    /// A node's data plane ([`SecondCore`]) runs one iteration of its event loop.
    Pass { node: usize, boot: u32 },
    /// An input reaches a node's data plane ([`SecondCore`]).
    Second { node: usize, boot: u32, input: Input<M> },
    /// The power of a node returns, and the node starts.
    PowerBack { node: usize, boot: u32 },
    /// A notification for the caller of [`SimCluster::advance`].
    Notice(Notice<M::Reply>),
}

/// A wall clock that jumps back and forth.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Strobe {
    /// The strobe's sequence number on its node, so that leftover events of an earlier strobe are ignored.
    turn: u64,
    /// How far the clock jumps next, in nanoseconds.
    by: i64,
    /// The time between two jumps, in nanoseconds.
    every: u64,
}

/// A notification that [`SimCluster::advance`] returns to the run's main loop.
pub(crate) enum Notice<R> {
    /// The outcome of a call reaches its client.
    Answer(CallId, CallOutcome<R>),
    /// The call found no running process, and certainly had no effect.
    Refused(CallId),
    /// The process of a node ended.
    ProcessEnded,
    /// An alarm that was set with [`SimCluster::wake_at`].
    Wake(Alarm),
}

/// The configuration of a simulated cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterConfig {
    pub(crate) nodes: u16,
    pub(crate) seed: u64,
    pub(crate) settings: SimSettings,
    pub(crate) bugs: Bugs,
    /// Whether processes run [background work](Background) in addition to the state machine.
    pub(crate) has_background: bool,
    /// The strategy for placing the cache's shards on nodes. Other systems ignore it.
    pub(crate) placement: Placement,
}

pub(crate) struct SimCluster<M: Machine> {
    pub(crate) now: u64,
    pub(crate) nodes: Vec<Node<M>>,
    pub(crate) network: Network<Envelope>,
    /// The network between the nodes' data planes ([`SecondCore`]), which is separate from the Raft network.
    pub(crate) second: SecondPlane<M>,
    pub(crate) coverage: Coverage,
    /// The first violation that the simulator detected, such as a broken invariant. It ends the run.
    pub(crate) breach: Option<Breach>,
    /// True to ignore violations that can only be detected by inspecting a node's internal state.
    pub(crate) black_box: bool,
    /// The nodes whose processes have exited, and whose clients haven't been disconnected yet.
    pub(crate) ended: Vec<usize>,
    /// The newest membership that is known to be committed, and the index of its entry.
    pub(crate) members: (Index, Arc<Membership>),
    /// The time until which a requested membership change may still take effect.
    pub(crate) membership_unsure_until: u64,
    pub(crate) leader_transfers: LeaderTransfers,
    /// The timestamped trace lines, if tracing is enabled.
    pub(crate) trace: Option<Vec<(u64, String)>>,
    /// The total number of events processed before the current virtual second, for enforcing
    /// `MAX_EVENTS_PER_SECOND`.
    before_this_second: u64,
    config: ClusterConfig,
    queue: EventQueue<SimEvent<M>>,
    pub(crate) view: ClusterView,
    session_rng: ChaCha8Rng,
    client_rng: ChaCha8Rng,
    stall_rng: ChaCha8Rng,
    work_rng: ChaCha8Rng,
    work_calls: u64,
    /// The random stream for infrequent decisions.
    pub(crate) misc_rng: ChaCha8Rng,
    digest: Digest,
    /// The last entry of each node's log, used to detect truncations.
    last_entries: Vec<EntryId>,
    /// For each node, the index of its latest snapshot and the index up to which its log is compacted.
    kept: Vec<(Index, Index)>,
    /// The last term that had a leader, and that leader.
    last_leader: (Term, Option<NodeId>),
}

impl<M: Machine> SimCluster<M> {
    /// A cluster whose nodes have not been started yet.
    pub(crate) fn new(config: ClusterConfig) -> SimCluster<M> {
        let seed = config.seed;
        let ids = (1..=config.nodes).map(NodeId);
        let mut wall = RandomStream::Wall.rng(seed);
        let mut uneven = Uneven { rng: RandomStream::Uneven.rng(seed), enabled: config.settings.uneven };
        let nodes = ids.clone().map(|id| {
            let disk = SimDisk::new(RandomStream::Disk(id.0).rng(seed).next_u64());
            let sync = config.settings.sync;
            let disk = disk.slower(Duration::from_nanos(sync * uneven.slowness(sync, SLOWEST_SYNC).0));
            if config.has_background {
                disk.add_second(SimDisk::new(RandomStream::SecondDisk(id.0).rng(seed).next_u64()));
            }
            let mut node = Node::new(id, disk, RandomStream::Timers(id.0).rng(seed));
            let turn = config.settings.turn;
            node.turn = turn * uneven.slowness(turn, SLOWEST_TURN).0;
            // Offset each wall clock by up to 50 ms. In runs with leases, clocks also drift as much as the
            // lease allows.
            let offset = i64::from(wall.next_u32() % 100_000_000) - 50_000_000;
            node.clock = Clock::starting(0, offset).running(config.settings.usual_drift(&mut wall));
            node
        });
        let nodes: Vec<Node<M>> = nodes.collect();
        let link_delay = config.settings.link_delay;
        let mut second = SecondPlane::new(nodes.len(), seed, link_delay);
        let mut network = Network::new(
            nodes.len(),
            link_delay,
            RandomStream::Network.rng(seed),
            RandomStream::ProcessExits.rng(seed),
        );
        for (from, to) in (0..nodes.len()).flat_map(|from| (0..nodes.len()).map(move |to| (from, to))) {
            let slowness = uneven.slowness(link_delay.min + link_delay.spread, SLOWEST_LINK);
            network.slow(Link::new(slot_at(from), slot_at(to)), slowness);
            second.network.slow(Link::new(slot_at(from), slot_at(to)), slowness);
        }
        SimCluster {
            now: 0,
            network,
            second,
            coverage: Coverage::default(),
            breach: None,
            black_box: false,
            ended: Vec::new(),
            members: (Index(0), Arc::new(Membership::from_voters(ids))),
            membership_unsure_until: 0,
            leader_transfers: LeaderTransfers::default(),
            trace: None,
            before_this_second: 0,
            queue: EventQueue::new(),
            view: ClusterView::default(),
            session_rng: RandomStream::Sessions.rng(seed),
            client_rng: RandomStream::Clients.rng(seed),
            stall_rng: RandomStream::Stalls.rng(seed),
            work_rng: RandomStream::Work.rng(seed),
            work_calls: WORK_CALLS,
            misc_rng: RandomStream::Misc.rng(seed),
            digest: Digest::default(),
            last_entries: vec![EntryId::default(); nodes.len()],
            kept: vec![(Index(0), Index(0)); nodes.len()],
            last_leader: (Term::default(), None),
            nodes,
            config,
        }
    }

    // --- for the driver of the run ------------------------------------------------------------

    /// Processes events until one of them produces a [`Notice`]. Returns `None` if time reaches `limit`
    /// first, or after a violation.
    pub(crate) fn advance(&mut self, limit: u64) -> Option<Notice<M::Reply>> {
        while self.breach.is_none() {
            let Some((time, event)) = self.queue.pop(limit) else {
                self.now = self.now.max(limit);
                return None;
            };
            if time / SECOND > self.now / SECOND {
                self.before_this_second = self.coverage.events;
            }
            self.now = time;
            self.coverage.events += 1;
            let events = self.coverage.events - self.before_this_second;
            if events > MAX_EVENTS_PER_SECOND {
                self.breach = Some(Breach::Runaway { events });
                return None;
            }
            match event {
                SimEvent::Notice(news) => return Some(news),
                SimEvent::Arrives { link, number } => self.on_arrival(link, number),
                SimEvent::Turn { node, boot } => self.on_turn(node, boot),
                SimEvent::Disk { node, boot, ticket } => self.on_disk(node, boot, ticket),
                SimEvent::Late { node, boot, event } => {
                    if self.nodes[node].boot == boot && self.nodes[node].is_alive() {
                        self.deliver(node, event);
                    }
                }
                SimEvent::Work { node, boot } => self.on_work(node, boot),
                SimEvent::Frame { link, number } => self.on_frame(link, number),
                SimEvent::Pass { node, boot } => self.on_pass(node, boot),
                SimEvent::Second { node, boot, input } => {
                    if self.nodes[node].boot == boot {
                        self.give_second(node, input);
                    }
                }
                SimEvent::Strobe { node, strobe } => self.on_strobe(node, strobe),
                SimEvent::PowerBack { node, boot } => {
                    if self.nodes[node].boot == boot {
                        self.start_process(node);
                    }
                }
                SimEvent::Call { node, id, call } => {
                    if self.nodes[node].is_alive() {
                        if M::Second::takes(&call) {
                            self.give_second(node, Input::Call(id, call));
                            continue;
                        }
                        if matches!(call, Call::Read(_)) {
                            self.view.reads.insert(id, self.view.invariants.committed());
                        }
                        self.deliver(node, Event::Call(id, call));
                    } else {
                        return Some(Notice::Refused(id));
                    }
                }
            }
            if !self.ended.is_empty() {
                return Some(Notice::ProcessEnded);
            }
        }
        None
    }

    /// Schedules a [`Notice::Wake`] with this alarm for `time`.
    pub(crate) fn wake_at(&mut self, time: u64, alarm: Alarm) {
        self.queue.push(time.max(self.now), SimEvent::Notice(Notice::Wake(alarm)));
    }

    /// Sets an alarm that goes off after all other events of that time, so that its handler sees the effects
    /// of all of them.
    pub(crate) fn wake_last_at(&mut self, time: u64, alarm: Alarm) {
        self.queue.push_last(time.max(self.now), SimEvent::Notice(Notice::Wake(alarm)));
    }

    /// Sends a client's call to the node at index `node`.
    pub(crate) fn call(&mut self, node: usize, id: CallId, call: Call<M::Query>) {
        let at = self.now + self.client_delay();
        self.queue.push(at, SimEvent::Call { node, id, call });
    }

    /// Returns the leader's index in `nodes`. If several running nodes claim to be leader, the highest term
    /// wins.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leaders = self.nodes.iter().enumerate().filter(|(_, node)| node.state == NodeState::Running);
        let leaders = leaders.filter_map(|(index, node)| Some((index, node.replica.as_ref()?.raft())));
        let leaders = leaders.filter(|(_, raft)| raft.role() == Role::Leader);
        leaders.max_by_key(|(_, raft)| raft.term()).map(|(index, _)| index)
    }

    /// Returns the index in `nodes` of this Raft member, or `None` if it has no machine.
    pub(crate) fn index_of_member(&self, id: NodeId) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id && node.state != NodeState::Vacant)
    }

    /// Returns a hash of the run so far, which covers delivered messages, disk changes and the current state
    /// of each running node.
    pub(crate) fn digest(&self) -> Digest {
        let mut digest = self.digest;
        for node in &self.nodes {
            let state = node.replica.as_ref().map(|replica| replica.machine().state(replica.sessions()));
            digest.mix(&[node.disk.digest(), state.unwrap_or_default()]);
            if let Some(second) = &node.second {
                digest.mix(&[second.core.digest()]);
            }
        }
        digest
    }

    /// Checks that the state machines of all running nodes are identical. The nodes must have applied the
    /// whole log.
    pub(crate) fn compare_states(&mut self) -> Result<(), Breach> {
        for node in &self.nodes {
            let Some(replica) = &node.replica else { continue };
            let (upto, state) = (replica.status().applied, replica.machine().state(replica.sessions()));
            self.view.executions.reached(node.id, upto, state)?;
        }
        Ok(())
    }

    /// Adds a line to the trace, if tracing is enabled.
    pub(crate) fn trace_line(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push((self.now, line()));
        }
    }

    /// Makes links fast and uniform, and disables stalls and power cuts, so that the cluster can be expected
    /// to make progress.
    pub(crate) fn calm(&mut self) {
        self.network.calm(SimSettings::plain().link_delay);
        self.calm_second();
        self.config.settings.stalls = false;
        if self.config.settings.power_cut_within.take().is_some() {
            self.nodes.iter().for_each(|node| node.disk.cut_after(None));
        }
    }

    /// Samples the one-way latency between a client and its node, in nanoseconds.
    fn client_delay(&mut self) -> u64 {
        100_000 + u64::from(self.client_rng.next_u32() & 0x1_ffff)
    }

    // --- events -------------------------------------------------------------------------------

    fn on_arrival(&mut self, link: Link, number: u64) {
        let Some(envelope) = self.network.on_arrival(link, number) else { return };
        let to = index_of(link.to);
        // Check the member ID, because a new member may have replaced the intended receiver at this address.
        if self.nodes[to].id == envelope.to && self.nodes[to].is_alive() {
            self.digest.mix(&[self.now, 1]);
            envelope.hash(&mut self.digest);
            self.trace_line(|| envelope.to_string());
            self.deliver(to, Event::Peer(envelope));
        }
    }

    fn on_disk(&mut self, node: usize, boot: u32, ticket: Ticket) {
        if self.nodes[node].boot != boot || !self.nodes[node].is_alive() {
            return;
        }
        let result = self.nodes[node].disk.finish(ticket);
        self.digest.mix(&[self.now, 2, node as u64, ticket.0, u64::from(result.is_ok())]);
        if self.nodes[node].disk.is_cut() {
            return self.power_fails(node);
        }
        self.deliver(node, Event::Disk(ticket, result));
    }

    /// Handles a power cut that `cut_after` triggered during a disk call, and schedules the restart.
    pub(crate) fn power_fails(&mut self, index: usize) {
        self.end_process(index, NodeState::Down);
        let node = &mut self.nodes[index];
        let lost = node.disk.cut_power();
        node.lost_power = true;
        let (id, boot) = (node.id, node.boot);
        self.trace_line(|| {
            format!("{id} loses power, with {} bytes and {} file names", lost.bytes, lost.names)
        });
        self.queue.push(self.now + POWER_BACK, SimEvent::PowerBack { node: index, boot });
    }

    /// Runs one step of a process's background work.
    fn on_work(&mut self, index: usize, boot: u32) {
        let node = &mut self.nodes[index];
        let (Some(replica), true) = (&node.replica, node.boot == boot) else { return };
        let now = node.clock.read(self.now);
        let background = node.background.as_mut().filter(|_| node.state == NodeState::Running);
        let calls = background.map_or_else(Vec::new, |background| background.work(replica, &node.disk, now));
        self.plan_work(index);
        for call in calls {
            self.work_calls += 1;
            self.deliver(index, Event::Call(CallId(self.work_calls), call));
        }
    }

    pub(super) fn plan_work(&mut self, index: usize) {
        let at = self.now + self.work_rng.random_range(WORK_PAUSE);
        self.queue.push(at, SimEvent::Work { node: index, boot: self.nodes[index].boot });
    }

    /// Queues an event for a node. A running node handles it immediately, or after its current event loop
    /// iteration.
    fn deliver(&mut self, node: usize, event: Event<M::Query>) {
        let target = &mut self.nodes[node];
        target.inbox.push(event);
        if target.state != NodeState::Running {
            return;
        }
        if target.busy_until <= self.now {
            self.take_turn(node);
        } else {
            let free = target.busy_until;
            self.plan_turn(node, free);
        }
    }

    fn plan_turn(&mut self, node: usize, at: u64) {
        let target = &mut self.nodes[node];
        if target.turn_at.is_none_or(|planned| at < planned) {
            target.turn_at = Some(at);
            let boot = target.boot;
            self.queue.push(at, SimEvent::Turn { node, boot });
        }
    }

    fn on_turn(&mut self, node: usize, boot: u32) {
        let target = &mut self.nodes[node];
        if target.boot != boot || target.turn_at != Some(self.now) {
            return; // This event is outdated: the node restarted, or its turn was rescheduled.
        }
        target.turn_at = None;
        if target.state == NodeState::Running {
            if target.busy_until > self.now {
                let free = target.busy_until;
                self.plan_turn(node, free);
            } else {
                self.take_turn(node);
            }
        }
    }

    /// Runs one iteration of a node's event loop: handles queued events and expired timers, and applies the
    /// effects.
    fn take_turn(&mut self, index: usize) {
        let mut effects = Effects::default();
        let node = &mut self.nodes[index];
        let now = node.clock.read(self.now);
        let Some(replica) = &mut node.replica else { return };
        let installed = self.coverage.installs;
        let mut observer = Observer::new(&mut self.view, &mut self.coverage, self.now);
        let mut inbox = std::mem::take(&mut node.inbox);
        let mut stepped = !inbox.is_empty();
        let first =
            node.wake_order.take().map_or(inbox.len(), |waking| waking.events_before_timers(inbox.len()));
        for event in inbox.drain(..first) {
            replica.step(now, event, &mut effects);
            observer.after_step(replica, &effects);
        }
        for (timer, wait) in std::mem::take(&mut effects.arm) {
            node.timers.arm(timer, wait, now.mono);
        }
        while let Some(timer) = node.timers.due(now.mono) {
            stepped = true;
            node.expired_timers += 1;
            self.digest.mix(&[self.now, 3, index as u64]);
            replica.step(now, Event::Timer(timer), &mut effects);
            observer.after_step(replica, &effects);
        }
        for event in inbox.drain(..) {
            replica.step(now, event, &mut effects);
            observer.after_step(replica, &effects);
        }
        node.inbox = inbox;
        if stepped {
            replica.flush(now, &mut effects);
            observer.after_step(replica, &effects);
            node.busy_until = self.now + node.turn;
            if self.config.settings.stalls && self.stall_rng.random_ratio(1, STALL_EVERY) {
                node.busy_until += self.stall_rng.random_range(STALL);
            }
        }
        let Observer { breach, discarded, attached, .. } = observer;
        let joined = self.nodes[index].id.0 > self.config.nodes && self.kept[index].1 == Index(0);
        self.coverage.joined_by_snapshot += u64::from(joined && self.coverage.installs > installed);
        if let Some(breach) = breach {
            self.keep_breach(breach);
        }
        for (snapshot, why) in discarded {
            let id = self.nodes[index].id;
            self.trace_line(|| format!("{id} discards the snapshot of {snapshot} that it fetched: {why}"));
        }
        for (source, number, Attachment { length, hash }) in attached {
            let id = self.nodes[index].id;
            let verb = if source == Source::Fetched { "has fetched" } else { "has written" };
            // Trace only the first four bytes of the hash, which is enough to see whether two files differ.
            let hash = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
            self.trace_line(|| format!("{id} {verb} event file {number}: {length} bytes, hash {hash:08x}"));
        }
        self.update_coverage(index);
        self.apply_effects(index, effects);
        self.notify_second(index);
    }

    /// Updates the coverage counters after an iteration of a node's event loop.
    fn update_coverage(&mut self, index: usize) {
        let Some(replica) = &self.nodes[index].replica else { return };
        let raft = replica.raft();
        let status = replica.status();
        let kept = std::mem::replace(&mut self.kept[index], (status.snapshot, status.base));
        self.coverage.snapshots += u64::from(status.snapshot > kept.0);
        self.coverage.compactions += u64::from(status.base > kept.1);
        let (since, members) = (raft.log().membership_since(), raft.log().membership());
        if since > self.members.0 && since <= raft.commit() {
            self.coverage.members_changed(&self.members.1, members);
            self.members = (since, members.clone());
        }
        let last = raft.log().last();
        let before = self.last_entries[index];
        let mut stamped_entries = 0;
        if last != before {
            let dropped = before.index > raft.log().base().index() && !raft.log().has(before);
            self.coverage.truncations += u64::from(dropped);
            self.last_entries[index] = last;
            if raft.role() == Role::Leader {
                stamped_entries = last.index.0.saturating_sub(before.index.0).max(1);
            }
        }
        if raft.role() == Role::Leader && raft.term() > self.last_leader.0 {
            let id = raft.id();
            self.coverage.elections += 1;
            self.coverage.leader_changes += u64::from(self.last_leader.1.is_some_and(|before| before != id));
            self.last_leader = (raft.term(), Some(id));
            self.trace_state(index, "is now");
        }
        self.nodes[index].stamped_entries += stamped_entries;
    }

    fn trace_state(&mut self, index: usize, what: &str) {
        if self.trace.is_some() {
            let node = &self.nodes[index];
            let state = node.replica.as_ref().map(|replica| replica.raft().to_string());
            let line = format!("{} {what} {}", node.id, state.unwrap_or_default());
            self.trace_line(|| line);
        }
    }

    /// Records the first violation of an internal invariant. Does nothing in black-box mode.
    fn keep_breach(&mut self, breach: Breach) {
        if !self.black_box {
            self.breach.get_or_insert(breach);
        }
    }

    /// Applies the effects of a replica's step.
    fn apply_effects(&mut self, index: usize, effects: Effects<M::Reply>) {
        let Effects { send, reply, arm, halt } = effects;
        for envelope in send {
            if let Err(violation) = self.view.invariants.sent(&envelope) {
                self.keep_breach(Breach::Invariant(violation));
            }
            // Drop messages to members that were removed or haven't started yet, because they have no
            // address.
            let Some(to) = self.index_of_member(envelope.to) else { continue };
            let link = Link::new(slot_at(index), slot_at(to));
            let Arrivals { first, again } = self.network.send(self.now, link, envelope);
            self.schedule_arrivals(link, first.into_iter().chain(again));
        }
        for (call, outcome) in reply {
            let at = self.now + self.client_delay();
            self.digest.mix(&[self.now, 4, call.0]);
            outcome.hash(&mut self.digest);
            self.queue.push(at, SimEvent::Notice(Notice::Answer(call, outcome)));
        }
        let node = &mut self.nodes[index];
        let mono = node.clock.read(self.now).mono;
        for (timer, wait) in arm {
            node.timers.arm(timer, wait, mono);
        }
        let boot = node.boot;
        while let Some((ticket, at)) = node.disk.begin_next(self.now) {
            if at != u64::MAX {
                self.queue.push(at, SimEvent::Disk { node: index, boot, ticket });
            }
        }
        if let Some(halt) = halt {
            return self.on_halt(index, &halt);
        }
        self.plan_timers(index);
    }

    /// Schedules the node's event loop to run when its next timer expires.
    fn plan_timers(&mut self, index: usize) {
        let node = &self.nodes[index];
        if let Some(next) = node.timers.next() {
            let when = node.clock.when(next).max(node.busy_until).max(self.now);
            self.plan_turn(index, when);
        }
    }

    /// Handles a node that halted itself. Records a violation unless a disk error, corruption or the node's
    /// removal from the cluster explains the halt.
    fn on_halt(&mut self, index: usize, why: &Halt) {
        let id = self.nodes[index].id;
        self.trace_line(|| format!("{id} halts: {why}"));
        let node = &self.nodes[index];
        let wrong = match why {
            Halt::Diverged(_) => true,
            Halt::Removed => !self.members.1.removed(id),
            Halt::Disk(_) => node.disk.rejected() == node.rejected_at_start,
            Halt::Snapshot(_) => !node.damaged,
        };
        if wrong {
            self.breach.get_or_insert(Breach::Diverged { node: id, why: why.to_string() });
        }
        self.coverage.halts += 1;
        self.nodes[index].disk.kill();
        self.end_process(index, NodeState::Halted(why.to_string()));
    }

    /// Schedules the completion of changes that waited on a stuck disk.
    pub(crate) fn schedule_disk(&mut self, index: usize, done: Vec<(Ticket, u64)>) {
        let boot = self.nodes[index].boot;
        for (ticket, at) in done {
            self.queue.push(at, SimEvent::Disk { node: index, boot, ticket });
        }
    }

    /// Schedules the arrival of messages.
    pub(crate) fn schedule_arrivals(&mut self, link: Link, arrivals: impl IntoIterator<Item = Arrival>) {
        for Arrival { at, number } in arrivals {
            self.queue.push(at, SimEvent::Arrives { link, number });
        }
    }
}

/// Chooses which disks, event loops and links to slow down when `SimSettings::uneven` is set.
struct Uneven {
    rng: ChaCha8Rng,
    enabled: bool,
}

impl Uneven {
    /// Samples a slowdown factor for a component that normally takes `usual` nanoseconds. One component in
    /// four is five times slower, unless `usual` already exceeds `max`.
    fn slowness(&mut self, usual: u64, max: u64) -> Slowness {
        Slowness(if self.enabled && usual <= max && self.rng.random_ratio(1, 4) { 5 } else { 1 })
    }
}

/// Converts a slot ID (a node's address, counted from 1) to an index into `SimCluster::nodes`.
pub(crate) fn index_of(slot: nemesis::NodeId) -> usize {
    usize::from(slot.0) - 1
}

/// Converts an index into `SimCluster::nodes` to a slot ID (a node's address, counted from 1).
pub(crate) fn slot_at(index: usize) -> nemesis::NodeId {
    nemesis::NodeId(u16::try_from(index + 1).expect("slots are numbered in 16 bits"))
}
