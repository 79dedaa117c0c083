//! The simulated clients: they turn ops into calls, and record the history.
//!
//! As in real runs, [`ClientSlots`] decides when each client acts and which node it talks to.
//!
//! A call to a paused node waits in the node's queue. A call to a node without a process fails to connect,
//! and definitely has no effect. When a process ends, its clients notice it a moment later, after the replies
//! in flight have arrived.
//!
//! In some runs, clients have sessions, and repeat requests with an unknown outcome, see [`request`]. Only
//! the reply to the last attempt counts, as for a client that has closed the connection to the previous node.

pub(crate) mod cache;
pub(crate) mod event_store;
pub(crate) mod key_value;
pub(crate) mod ops;
pub(crate) mod request;

use std::convert::Infallible;

use history::{Key, Outcome, Process};
use litemap::LiteMap;
use nemesis::{NodeId, Nodes};
use replica::{Call, CallId};
use serde::Serialize;
use workload::store::{InvalidResponse, unanswered};
use workload::{OP_TIMEOUT, Turn};

use crate::clients::ops::{Ops, Then};
use crate::clients::request::{REPLY_TIMEOUT, RETRY_PAUSE, Request, Response, Session};
use crate::cluster::{SimCluster, index_of, slot_at};
use crate::run::nanoseconds;
use crate::system::{Machine, Responder};

/// The number of ops with each outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Counts {
    /// Ops that took effect.
    pub ok: u64,
    /// Ops that certainly had no effect.
    pub fail: u64,
    /// Ops with an unknown outcome.
    pub info: u64,
}

impl Counts {
    /// Returns the total number of completed ops.
    pub fn all(&self) -> u64 {
        self.ok + self.fail + self.info
    }
}

/// A snapshot of the clients' op counts, overall and for a given set of nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientProgress {
    /// How many ops have been invoked.
    pub(crate) invoked: u64,
    /// The number of ops in progress.
    pub(crate) open: u64,
    /// The number of ops in progress on the given nodes.
    pub(crate) open_on_nodes: u64,
    /// The number of ops on the given nodes that ended with an unknown outcome.
    pub(crate) lost_on_nodes: u64,
}

/// An op in progress.
struct Open<Q> {
    process: Process,
    /// The op's sequence number in the run, which identifies it in `Alarm::Timeout`.
    number: u64,
    /// The current call and its attempts.
    request: Request<Q>,
    /// The call ID of the latest attempt, which was sent to `node`.
    call: CallId,
    node: NodeId,
    /// The server process that the last attempt was sent to, as a node ID and that node's number of starts.
    at: (raft::NodeId, u32),
}

/// All clients of a run, and their history.
pub(crate) struct Clients<M: Machine> {
    pub(crate) ops: Box<dyn Ops<M>>,
    /// Each client's op in progress, if any.
    open: Vec<Option<Open<M::Query>>>,
    /// The session of each client, in runs with sessions.
    sessions: Option<Vec<Session>>,
    /// The nodes that the clients talk to.
    nodes: Vec<NodeId>,
    last_call: u64,
    /// Time 0 of the history, on the cluster's clock.
    pub(crate) start: u64,
    /// How many ops were invoked so far.
    pub(crate) invoked: u64,
    /// How many ops ended `info`, by node.
    lost: LiteMap<NodeId, u64>,
    /// The first invalid response, if there was one.
    pub(crate) invalid_response: Option<String>,
}

/// The result of [`Clients::issue_ops`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Issued {
    /// The generator has no more ops for the current phase of the run.
    Done,
    /// No client can act now. Call again when an op ends, or at the given time if there is one.
    Until(Option<u64>),
}

impl<M: Machine> Clients<M> {
    /// Creates `concurrency` clients that talk to nodes 1 to `nodes`.
    pub(crate) fn new(ops: Box<dyn Ops<M>>, nodes: u16, concurrency: usize, sessions: bool) -> Clients<M> {
        let session = |number| Session::from_process(Process(number));
        Clients {
            ops,
            open: (0..concurrency).map(|_| None).collect(),
            sessions: sessions.then(|| (0..concurrency as u64).map(session).collect()),
            nodes: (1..=nodes).map(NodeId).collect(),
            last_call: 0,
            start: 0,
            invoked: 0,
            lost: LiteMap::default(),
            invalid_response: None,
        }
    }

    /// Issues ops as long as there are idle clients and due ops.
    pub(crate) fn issue_ops(&mut self, cluster: &mut SimCluster<M>) -> Issued {
        loop {
            match self.ops.next(cluster.now - self.start) {
                Turn::Ask { process, node, key, op } => {
                    self.begin(cluster, process, NodeId(node.0), key.as_ref(), op);
                }
                Turn::Wait { until } => return Issued::Until(until.map(|until| self.start + until)),
                Turn::Done => return Issued::Done,
            }
        }
    }

    fn begin(
        &mut self,
        cluster: &mut SimCluster<M>,
        process: Process,
        node: NodeId,
        key: Option<&Key>,
        call: Call<M::Query>,
    ) {
        cluster.trace_line(|| {
            let of = key.map_or_else(String::new, |key| format!(" of {key}"));
            format!("process {} calls {node}: {:?}{of}", process.0, self.ops.op(process))
        });
        self.invoked += 1;
        let number = self.invoked;
        cluster.wake_at(cluster.now + nanoseconds(OP_TIMEOUT), Alarm::Timeout(number));
        let request = self.with_request_id(process, call);
        let (call, at) = (CallId(0), (raft::NodeId(0), 0));
        self.attempt(cluster, Open { process, number, request, call, node, at });
    }

    /// Returns the index of the client behind a history process. A client gets a new process ID after each
    /// `info` outcome.
    fn client(&self, process: Process) -> usize {
        usize::try_from(process.0 % self.open.len() as u64).expect("there are few clients")
    }

    /// Wraps a call in a `Request`. A write gets a request ID if the client has a session.
    fn with_request_id(&mut self, process: Process, mut call: Call<M::Query>) -> Request<M::Query> {
        let client = self.client(process);
        if let Some(session) = self.sessions.as_mut().map(|sessions| &mut sessions[client]) {
            if !session.belongs_to(process) {
                *session = Session::from_process(process);
            }
            session.assign_id(&mut call);
        }
        Request::new(call)
    }

    /// Sends the call, for the first time or again.
    fn attempt(&mut self, cluster: &mut SimCluster<M>, mut open: Open<M::Query>) {
        self.last_call += 1;
        open.call = CallId(self.last_call);
        cluster.call(index_of(open.node), open.call, open.request.attempt());
        open.at = cluster.nodes[index_of(open.node)].process();
        if open.request.has_id() {
            cluster.wake_at(cluster.now + REPLY_TIMEOUT, Alarm::NoReply(open.call));
        }
        let client = self.client(open.process);
        self.open[client] = Some(open);
    }

    /// Handles the response to a call by retrying the call, sending the op's next call, or ending the op.
    /// Ignores the response if no client is waiting for it.
    pub(crate) fn receive(
        &mut self,
        cluster: &mut SimCluster<M>,
        call: CallId,
        response: Response<M::Reply>,
    ) {
        let Some(open) = self.open.iter_mut().flatten().find(|open| open.call == call) else { return };
        if open.request.should_retry(&response) {
            let node = open.node;
            cluster.trace_line(|| {
                format!("process {} receives {response:?} from {node}, and will retry", open.process.0)
            });
            // Assign a new call ID, so that later responses to this attempt are ignored.
            self.last_call += 1;
            open.call = CallId(self.last_call);
            cluster.wake_at(cluster.now + RETRY_PAUSE, Alarm::Retry(open.call));
            return;
        }
        let Some(open) = self.take(call) else { return };
        match response {
            Response::Reply(outcome) => self.answered(cluster, &open, outcome),
            Response::Refused => self.end(cluster, &open, Outcome::Fail("connection refused".into())),
            Response::Lost(why) => {
                self.end(cluster, &open, unanswered(M::changes(open.request.call()), why.into()));
            }
        }
    }

    fn answered(
        &mut self,
        cluster: &mut SimCluster<M>,
        open: &Open<M::Query>,
        outcome: replica::CallOutcome<M::Reply>,
    ) {
        let process = open.process;
        if open.request.has_id() && matches!(outcome, replica::CallOutcome::Done(_)) {
            cluster.coverage.answered_again += u64::from(open.request.attempts() > 1);
            let client = self.client(process);
            self.sessions.iter_mut().for_each(|sessions| sessions[client].replied());
        }
        let changes = M::changes(open.request.call());
        let time = cluster.now - self.start;
        let node = &mut cluster.nodes[index_of(open.node)];
        let still_runs = node.replica.is_some() && node.process() == open.at;
        let responder = still_runs.then_some(Responder {
            process,
            disk: &node.disk,
            background: node.background.as_mut(),
        });
        match self.ops.answered(time, process, changes, outcome, responder) {
            Ok(Then::Over) => self.ended(cluster, open),
            Ok(Then::Call(next, member)) => {
                if let Some(side_effect) = M::side_effect(&next).filter(|_| cluster.trace.is_some()) {
                    let node = open.node;
                    cluster.trace_line(|| format!("process {} also sends {node} {side_effect}", process.0));
                }
                let elsewhere = member.and_then(|member| cluster.index_of_member(member));
                let request = self.with_request_id(process, next);
                self.attempt(cluster, Open { request, node: elsewhere.map_or(open.node, slot_at), ..*open });
            }
            Err(InvalidResponse(said)) => {
                let op = self.ops.op(process);
                self.invalid_response
                    .get_or_insert_with(|| format!("{} answered {op:?} with {said}", open.node));
                self.end(cluster, open, Outcome::Info(format!("invalid response: {said}")));
            }
        }
    }

    /// Sends a call again, to the next node.
    pub(crate) fn retry(&mut self, cluster: &mut SimCluster<M>, call: CallId) {
        let Some(mut open) = self.take(call) else { return };
        let next = self.nodes.iter().position(|node| *node == open.node).map_or(0, |next| next + 1);
        open.node = self.nodes[next % self.nodes.len()];
        cluster.trace_line(|| format!("process {} retries at {}", open.process.0, open.node));
        self.attempt(cluster, open);
    }

    /// Ends an op whose timeout has expired.
    pub(crate) fn time_out(&mut self, cluster: &mut SimCluster<M>, number: u64) {
        let waits = self.open.iter().flatten().find(|open| open.number == number).map(|open| open.call);
        if let Some(open) = waits.and_then(|call| self.take(call)) {
            let outcome = unanswered(M::changes(open.request.call()), "no answer within 1s".into());
            self.end(cluster, &open, outcome);
        }
    }

    /// Breaks the client connections to a node whose process has exited.
    pub(crate) fn disconnected(&mut self, cluster: &mut SimCluster<M>, node: NodeId) {
        let theirs = self.open.iter().flatten().filter(|open| open.node == node).map(|open| open.call);
        for call in theirs.collect::<Vec<_>>() {
            self.receive(cluster, call, Response::Lost("the connection broke"));
        }
    }

    /// Ends an op with a `fail` or `info` outcome, and records that outcome in the history.
    fn end(&mut self, cluster: &mut SimCluster<M>, open: &Open<M::Query>, outcome: Outcome<Infallible>) {
        self.ops.history_mut().end(cluster.now - self.start, open.process, outcome);
        self.ended(cluster, open);
    }

    /// Traces the outcome that was just recorded, and counts it if it is `info`.
    fn ended(&mut self, cluster: &mut SimCluster<M>, open: &Open<M::Query>) {
        let (outcome, is_unknown) = self.ops.history().last();
        cluster.trace_line(|| format!("process {} receives {outcome:?}", open.process.0));
        if is_unknown {
            *self.lost.entry(open.node).or_insert(0) += 1;
        }
    }

    fn take(&mut self, call: CallId) -> Option<Open<M::Query>> {
        let client = self.open.iter().position(|open| open.as_ref().is_some_and(|open| open.call == call))?;
        self.open[client].take()
    }

    /// Records a nemesis event in the history.
    pub(crate) fn nemesis(&mut self, now: u64, f: &str, value: serde_json::Value) {
        self.ops.history_mut().nemesis(now - self.start, f, value);
    }

    /// Switches to the final reads and sends them to `nodes`, since other nodes may be permanently down.
    pub(crate) fn conclude(&mut self, nodes: Vec<NodeId>) {
        self.ops.history_mut().conclude(nodes.iter().map(|node| history::NodeId(node.0)).collect());
        if !nodes.is_empty() {
            self.nodes = nodes;
        }
    }

    /// Returns the op counts, overall and for these nodes.
    pub(crate) fn progress(&self, nodes: &Nodes) -> ClientProgress {
        let open = self.open.iter().flatten();
        let on_nodes = open.clone().filter(|open| nodes.contains(&open.node));
        ClientProgress {
            invoked: self.invoked,
            open: open.count() as u64,
            open_on_nodes: on_nodes.count() as u64,
            lost_on_nodes: nodes.iter().filter_map(|node| self.lost.get(node)).sum(),
        }
    }
}

/// A timer event in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Alarm {
    /// Wakes the run's main loop, so that it can issue due ops and faults, or recheck a condition.
    Check,
    /// The op with this number times out.
    Timeout(u64),
    /// An attempt has timed out without a reply.
    NoReply(CallId),
    /// A call is due to be retried.
    Retry(CallId),
    /// Clients of this node lose their connections.
    Disconnected(NodeId),
    /// The simulated operator checks the cluster, and may request a membership change or leadership transfer.
    Operator,
    /// The next background write of a large value is due.
    Value,
}
