//! Simulates a node's data plane, or *second core*, which runs in the same process as the Raft replica.
//! `cache-server` keeps its data there.
//!
//! A second core has its own event loop, clients and connections to its peers. It observes the replica's
//! state machine and makes calls to the replica. As in a real process, it sees each new state after a short
//! delay, and may skip states.
//!
//! Connections are one-way and reliable. A connection breaks when either process exits, when the link rejects
//! traffic, or when the receiver closes it. Unless the link is holding all traffic, the sender is notified
//! and opens a new connection with a higher number.

use std::fmt::{self, Display};
use std::hash::Hash;
use std::mem;
use std::ops::Range;
use std::time::Duration;

use nemesis::Link;
use raft::{Bugs, NodeId, Now};
use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use replica::{Call, CallId, CallOutcome, Event};

use super::{Notice, STALL, STALL_EVERY, SimCluster, SimEvent, slot_at};
use crate::checks::outcome::Breach;
use crate::cluster::network::{Arrival, Arrivals, Network, Parcel};
use crate::cluster::node::{Node, NodeState};
use crate::random::RandomStream;
use crate::run::settings::SimSettings;
use crate::run::variant::Placement;
use crate::system::Machine;

/// The delay before a node's data plane learns of applied Raft entries, in nanoseconds. The longer range is
/// used one time in 32.
const NOTIFY_DELAY: [Range<u64>; 2] = [10_000..200_000, 200_000..30_000_000];
/// How long it takes until a sender learns that its connection is broken, in nanoseconds.
const RESET: Range<u64> = 50_000..1_000_000;

/// A data plane that runs beside a node's Raft replica, such as the cache's shard replication. The default
/// methods do nothing.
pub(crate) trait SecondCore<M: Machine>: Sized {
    /// True if nodes with this state machine have a data plane.
    const EXISTS: bool;

    /// A message between the data planes of two nodes.
    type Message: Clone + Hash + Display;

    /// The cluster-wide state that invariant checks need.
    type Observer: Default;

    /// Creates the data plane when its process starts.
    fn begin(process: &Process<'_>) -> Self;

    /// Disables any random behavior that could prevent progress.
    fn calm(&mut self) {}

    /// True if the data plane handles this client call, instead of the Raft replica.
    fn takes(_call: &Call<M::Query>) -> bool {
        false
    }

    /// Runs one iteration of the event loop.
    fn pass(&mut self, _inputs: Vec<Input<M>>, _machine: &M, _now: Now) -> Output<M> {
        Output::default()
    }

    /// Checks the invariants after an event loop iteration of the node at this index.
    ///
    /// # Errors
    /// Describes the violated invariant.
    fn observe(
        _observer: &mut Self::Observer,
        _nodes: &[Node<M>],
        _index: usize,
        _now: u64,
    ) -> Result<(), String> {
        Ok(())
    }

    /// True if this node's process can exit without losing data, because other nodes have copies.
    fn can_end(_nodes: &[Node<M>], _index: usize) -> bool {
        true
    }

    /// Explains why the cluster hasn't converged yet, or returns `None` if it has.
    fn missing(_nodes: &[Node<M>]) -> Option<String> {
        None
    }

    /// Compares the data of all nodes after the cluster has converged.
    ///
    /// # Errors
    /// Describes the data that differs or was lost.
    fn compare(_nodes: &[Node<M>]) -> Result<(), String> {
        Ok(())
    }

    /// Returns a hash of the data plane's data.
    fn digest(&self) -> u64 {
        0
    }
}

/// The startup parameters for a [`SecondCore`].
pub(crate) struct Process<'a> {
    pub(crate) node: NodeId,
    /// How many nodes the cluster has at first.
    pub(crate) nodes: u16,
    /// The number of times that the node has been started.
    pub(crate) boot: u32,
    /// A random seed for this process.
    pub(crate) random: u64,
    pub(crate) bugs: Bugs,
    /// Whether faults are over, and progress is required.
    pub(crate) is_calm: bool,
    pub(crate) settings: &'a SimSettings,
    /// The strategy for placing the cache's shards on nodes.
    pub(crate) placement: Placement,
}

/// The type of the messages between the data planes of system `M`.
pub(crate) type MessageOf<M> = <<M as Machine>::Second as SecondCore<M>>::Message;

/// An input to a node's data plane ([`SecondCore`]).
pub(crate) enum Input<M: Machine> {
    /// The replica has applied entries.
    Applied,
    /// A client's call.
    Call(CallId, Call<M::Query>),
    /// A message from another node, with its connection number.
    Message(NodeId, u64, MessageOf<M>),
    /// All connections to the given node, up to the given connection number, are broken.
    Broken(NodeId, u64),
    /// The process is asked to stop.
    Leave,
}

/// The effects of one call to [`SecondCore::pass`].
pub(crate) struct Output<M: Machine> {
    /// Messages to other nodes, each with the number of its connection. A new number opens a new connection.
    pub(crate) send: Vec<(NodeId, u64, MessageOf<M>)>,
    /// The incoming connections to close, each as the sending node and the connection number.
    pub(crate) close: Vec<(NodeId, u64)>,
    pub(crate) reply: Vec<(CallId, CallOutcome<M::Reply>)>,
    /// Calls to the replica. Their outcomes are not reported.
    pub(crate) calls: Vec<Call<M::Query>>,
    /// The delay until the next event loop iteration, unless an input arrives first.
    pub(crate) rest: Duration,
    /// A fatal error in the data plane.
    pub(crate) fault: Option<String>,
    /// True if the process was asked to stop and is now ready to exit.
    pub(crate) has_left: bool,
    /// Lines to add to the trace.
    pub(crate) remarks: Vec<String>,
    /// The names of the [coverage scenarios](Machine::situations) that occurred.
    pub(crate) occurred: Vec<&'static str>,
}

impl<M: Machine> Default for Output<M> {
    fn default() -> Output<M> {
        Output {
            send: Vec::new(),
            close: Vec::new(),
            reply: Vec::new(),
            calls: Vec::new(),
            rest: Duration::ZERO,
            fault: None,
            has_left: false,
            remarks: Vec::new(),
            occurred: Vec::new(),
        }
    }
}

/// A data plane message, with the connection that carries it.
#[derive(Clone)]
pub(crate) struct Frame<T> {
    from: NodeId,
    to: NodeId,
    connection: u64,
    message: T,
}

impl<T: Clone> Parcel for Frame<T> {
    const IN_CONNECTION: bool = true;
}

/// A node's data plane, and the state of its event loop.
pub(crate) struct SecondLoop<M: Machine> {
    pub(crate) core: M::Second,
    inbox: Vec<Input<M>>,
    /// The time at which the latest iteration ends.
    busy_until: u64,
    /// The time of the next scheduled iteration.
    pass_at: Option<u64>,
    /// The highest applied Raft index for which an `Input::Applied` has been scheduled.
    notified: u64,
}

/// The network and connections between the nodes' data planes.
pub(crate) struct SecondPlane<M: Machine> {
    pub(crate) network: Network<Frame<MessageOf<M>>>,
    /// The highest opened and the highest broken connection number of each link.
    connections: Vec<(u64, u64)>,
    rng: ChaCha8Rng,
    is_calm: bool,
    observer: <M::Second as SecondCore<M>>::Observer,
}

impl<M: Machine> SecondPlane<M> {
    pub(super) fn new(nodes: usize, seed: u64, delay: super::network::LinkDelay) -> SecondPlane<M> {
        let rng = |stream: RandomStream| stream.rng(seed);
        let network = Network::new(nodes, delay, rng(RandomStream::Frames), rng(RandomStream::FrameExits));
        let observer = Default::default();
        SecondPlane {
            network,
            connections: vec![(0, 0); nodes * nodes],
            rng: rng(RandomStream::SecondCores),
            is_calm: false,
            observer,
        }
    }
}

/// The uninhabited message type for nodes without a data plane.
#[derive(Clone, Copy, Hash)]
pub(crate) enum Never {}

impl Display for Never {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}

/// The no-op implementation, for systems without a separate data plane.
impl<M: Machine> SecondCore<M> for () {
    const EXISTS: bool = false;
    type Message = Never;
    type Observer = ();

    fn begin(_: &Process<'_>) {}
}

impl<M: Machine> SimCluster<M> {
    /// Makes the data plane's links fast, and disables its random behavior that could prevent progress.
    pub(super) fn calm_second(&mut self) {
        self.second.is_calm = true;
        self.second.network.calm(SimSettings::plain().link_delay);
        self.nodes.iter_mut().filter_map(|node| node.second.as_mut()).for_each(|second| second.core.calm());
    }

    /// Starts the data plane of a new process, if the system has one.
    pub(super) fn begin_second(&mut self, index: usize) {
        if !M::Second::EXISTS {
            return;
        }
        let random = self.second.rng.next_u64();
        let process = Process {
            node: self.nodes[index].id,
            nodes: self.config.nodes,
            boot: self.nodes[index].boot,
            random,
            bugs: self.config.bugs,
            is_calm: self.second.is_calm,
            settings: &self.config.settings,
            placement: self.config.placement,
        };
        self.nodes[index].second = Some(SecondLoop {
            core: M::Second::begin(&process),
            inbox: vec![Input::Applied],
            busy_until: self.now,
            pass_at: None,
            notified: 0,
        });
        // Ignore the returned messages. There are none, because connections don't survive a restart.
        self.second.network.process_starts(self.now, slot_at(index));
        self.plan_pass(index, self.now);
    }

    /// Breaks the connections of a node whose process has exited.
    pub(super) fn end_second(&mut self, index: usize) {
        if !M::Second::EXISTS {
            return;
        }
        self.second.network.process_ends(slot_at(index));
        for other in (0..self.nodes.len()).filter(|other| *other != index) {
            self.break_connections(Link::new(slot_at(other), slot_at(index)));
        }
    }

    /// Breaks all connections on this link. Notifies the sender after a short delay, unless a partition is
    /// holding the link's traffic.
    pub(super) fn break_connections(&mut self, link: Link) {
        let place = self.link_index(link);
        let (last, broken) = &mut self.second.connections[place];
        if *broken == *last {
            return;
        }
        *broken = *last;
        let upto = *last;
        if !self.second.network.is_held(link) {
            let from = super::index_of(link.from);
            let to = self.nodes[super::index_of(link.to)].id;
            let at = self.now + self.second.rng.random_range(RESET);
            let boot = self.nodes[from].boot;
            let input = Input::Broken(to, upto);
            self.queue.push(at, SimEvent::Second { node: from, boot, input });
        }
    }

    fn link_index(&self, link: Link) -> usize {
        super::index_of(link.from) * self.nodes.len() + super::index_of(link.to)
    }

    /// Schedules a notification to the node's data plane if its Raft replica has applied new entries.
    pub(super) fn notify_second(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let (Some(second), Some(replica)) = (&mut node.second, &node.replica) else { return };
        let applied = replica.status().applied.0;
        if applied > second.notified {
            second.notified = applied;
            let boot = node.boot;
            let late = self.second.rng.random_ratio(1, 32);
            let at = self.now + self.second.rng.random_range(NOTIFY_DELAY[usize::from(late)].clone());
            self.queue.push(at, SimEvent::Second { node: index, boot, input: Input::Applied });
        }
    }

    /// Delivers a message, unless its connection has broken or its receiver is gone.
    pub(super) fn on_frame(&mut self, link: Link, number: u64) {
        let Some(frame) = self.second.network.on_arrival(link, number) else { return };
        let to = super::index_of(link.to);
        let is_broken = frame.connection <= self.second.connections[self.link_index(link)].1;
        if is_broken || self.nodes[to].id != frame.to || !self.nodes[to].is_alive() {
            return;
        }
        let Frame { from, to: member, connection, message } = frame;
        self.digest.mix(&[self.now, 6, connection]);
        message.hash(&mut self.digest);
        self.trace_line(|| format!("{from} → {member} {message}"));
        self.give_second(to, Input::Message(from, connection, message));
    }

    /// Queues an input for a node's data plane, and schedules its event loop if the node is running.
    pub(super) fn give_second(&mut self, index: usize, input: Input<M>) {
        let node = &mut self.nodes[index];
        let Some(second) = &mut node.second else { return };
        second.inbox.push(input);
        if node.state == NodeState::Running {
            let at = second.busy_until.max(self.now);
            self.plan_pass(index, at);
        }
    }

    pub(super) fn plan_pass(&mut self, index: usize, at: u64) {
        let node = &mut self.nodes[index];
        let Some(second) = &mut node.second else { return };
        if second.pass_at.is_none_or(|planned| at < planned) {
            second.pass_at = Some(at);
            let boot = node.boot;
            self.queue.push(at, SimEvent::Pass { node: index, boot });
        }
    }

    pub(super) fn on_pass(&mut self, index: usize, boot: u32) {
        let now = self.now;
        let node = &mut self.nodes[index];
        let Some(second) = node.second.as_mut().filter(|second| second.pass_at == Some(now)) else { return };
        if node.boot != boot {
            return;
        }
        second.pass_at = None;
        if node.state != NodeState::Running {
            return;
        }
        if second.busy_until > now {
            let free = second.busy_until;
            self.plan_pass(index, free);
        } else {
            self.take_pass(index);
        }
    }

    fn take_pass(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let (Some(second), Some(replica)) = (&mut node.second, &node.replica) else { return };
        let now = node.clock.read(self.now);
        let inputs = mem::take(&mut second.inbox);
        let Output { send, close, reply, calls, rest, fault, has_left, remarks, occurred } =
            second.core.pass(inputs, replica.machine(), now);
        second.busy_until = self.now + node.turn;
        if self.config.settings.stalls && self.second.rng.random_ratio(1, STALL_EVERY) {
            second.busy_until += self.second.rng.random_range(STALL);
        }
        let at = node.clock.when(now.mono.after(rest)).max(second.busy_until);
        let id = node.id;
        self.plan_pass(index, at);
        self.coverage.occurred(&occurred);
        for remark in remarks {
            self.trace_line(|| format!("{id} {remark}"));
        }
        let checked = M::Second::observe(&mut self.second.observer, &self.nodes, index, self.now);
        if let Some(why) = fault.or(checked.err()) {
            self.keep_breach(Breach::Cache { node: id, why });
        }
        for (to, connection, message) in send {
            self.send_frame(index, to, connection, message);
        }
        for (from, connection) in close {
            let Some(other) = self.index_of_member(from) else { continue };
            let link = Link::new(slot_at(other), slot_at(index));
            let place = self.link_index(link);
            if self.second.connections[place].0 == connection {
                self.break_connections(link);
            }
        }
        for (call, outcome) in reply {
            let at = self.now + self.client_delay();
            self.digest.mix(&[self.now, 7, call.0]);
            outcome.hash(&mut self.digest);
            self.queue.push(at, SimEvent::Notice(Notice::Answer(call, outcome)));
        }
        for call in calls {
            self.work_calls += 1;
            self.deliver(index, Event::Call(CallId(self.work_calls), call));
        }
        if has_left {
            self.stop_process(index);
        }
    }

    fn send_frame(&mut self, index: usize, to: NodeId, connection: u64, message: MessageOf<M>) {
        let Some(receiver) = self.index_of_member(to) else { return };
        let from = self.nodes[index].id;
        let link = Link::new(slot_at(index), slot_at(receiver));
        let place = self.link_index(link);
        let last = &mut self.second.connections[place].0;
        *last = (*last).max(connection);
        let frame = Frame { from, to, connection, message };
        let Arrivals { first, again } = self.second.network.send(self.now, link, frame);
        self.schedule_frames(link, first.into_iter().chain(again));
        if !self.second.network.is_open(link) {
            self.break_connections(link);
        }
    }

    /// Schedules the arrival of data plane messages.
    pub(super) fn schedule_frames(&mut self, link: Link, arrivals: impl IntoIterator<Item = Arrival>) {
        for Arrival { at, number } in arrivals {
            self.queue.push(at, SimEvent::Frame { link, number });
        }
    }

    /// Resumes a paused node's data plane. Some inputs may be delayed, as if its socket buffers had filled
    /// up.
    pub(super) fn resume_second(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let Some(second) = &mut node.second else { return };
        second.busy_until = self.now;
        let boot = node.boot;
        if self.second.rng.random_bool(0.5) {
            let kept = self.second.rng.random_range(0..=second.inbox.len());
            let at = self.now + self.second.rng.random_range(super::LATE);
            for input in second.inbox.split_off(kept) {
                self.queue.push(at, SimEvent::Second { node: index, boot, input });
            }
            self.second.network.delay_until(slot_at(index), at);
        }
        self.plan_pass(index, self.now);
    }
}
