//! The setup of a profile: commands that run before the search begins.
//!
//! | Command | Effect |
//! |---|---|
//! | `timeout N`, `heartbeat N` | a timer of N fires |
//! | `deliver` | delivers all messages in flight, and those that follow, until there are none |
//! | `deliver N→M` | delivers the messages that are in flight on that link |
//! | `drop N` | loses the messages in flight from and to N |
//! | `crash N` | N crashes and restarts |
//! | `propose N`, `read N` | a client sends a write or a read to N |
//! | `change N …` | asks N for a membership change, written as in scripts |
//! | `transfer N M` | asks N to transfer leadership to M |
//! | `abandon N` | the time limit for that transfer is over |
//! | `snapshot N`, `fetch N` | N takes a snapshot; N fetches the one that it was offered |
//!
//! The syntax follows the golden scripts. During the setup, disk writes finish immediately and messages
//! arrive in order.

use std::fmt::Write as _;

use raft::NodeId;

use super::RaftModel;
use super::cause::{
    ABANDON_TRANSFER, CHANGE, CRASH, ELECTION_TIMEOUT, HEARTBEAT_TIMEOUT, READ, SNAPSHOT, TRANSFER, WRITE,
};
use super::node::ClusterConfig;
use super::state::{MessageId, State, place};
use crate::intern::Handle;

/// The delivery limit for one `deliver` command, which guards against endless message exchanges.
const MAX_MESSAGES: usize = 10_000;

/// The cluster after the setup, and how it got there.
pub(super) struct Initial {
    pub(super) state: State,
    /// The messages in flight, the oldest first.
    pub(super) in_flight: Vec<Handle>,
    /// The setup's steps, in the syntax of [`raft::script`].
    pub(super) script: String,
}

struct Setup<'a> {
    model: &'a RaftModel,
    cluster: ClusterConfig,
    initial: Initial,
}

impl RaftModel {
    /// The state in which each execution begins.
    pub(super) fn initial(&self) -> Initial {
        let cluster = ClusterConfig { instant_writes: true, ..self.cluster.clone() };
        let initial = Initial { state: self.empty_cluster(), in_flight: Vec::new(), script: String::new() };
        let mut setup = Setup { model: self, cluster, initial };
        for line in self.profile.setup.lines() {
            setup.command(line);
        }
        let Initial { mut state, in_flight, script } = setup.initial;
        state.in_flight = self.with(Box::default(), &in_flight);
        if !self.profile.setup.is_empty() {
            state.active = u8::try_from(state.nodes.len()).expect("nodes are few");
        }
        Initial { state, in_flight, script }
    }
}

impl Setup<'_> {
    fn command(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |text: &str| NodeId(text.parse().unwrap_or_else(|_| panic!("`{line}`: not a node")));
        let next = u64::from(self.initial.state.ops.len()) + 1;
        // Record the command in the exported script. If disk writes aren't instant, skip `deliver` here,
        // because each delivery and each disk write is then recorded separately.
        let settles = self.model.profile.instant_writes;
        match words.as_slice() {
            ["propose", node] => self.write_script(&format!("propose {node} x={next}")),
            ["crash", node] => self.write_script(&format!("restart {node}")),
            ["deliver", ..] if !settles => {}
            _ => self.write_script(line),
        }
        match words.as_slice() {
            ["timeout", node] => self.happen(number(node), Handle(ELECTION_TIMEOUT)),
            ["heartbeat", node] => self.happen(number(node), Handle(HEARTBEAT_TIMEOUT)),
            ["crash", node] => self.happen(number(node), Handle(CRASH)),
            ["propose", node] => {
                self.initial.state.ops.write();
                self.happen(number(node), Handle(WRITE | next << 8));
            }
            ["read", node] => {
                self.initial.state.ops.read();
                self.happen(number(node), Handle(READ | next << 8));
            }
            ["change", node, ..] => {
                let asked = line.splitn(3, ' ').nth(2).unwrap_or_default();
                let all = self.model.profile.all_changes();
                let place = (0..).zip(all).find(|(_, words)| *words == asked);
                let (place, _) = place.expect("the changes of a setup are known");
                self.happen(number(node), Handle(CHANGE | place << 8));
            }
            ["transfer", node, to] => {
                self.happen(number(node), Handle(TRANSFER | u64::from(number(to).0) << 8));
            }
            ["abandon", node] => self.happen(number(node), Handle(ABANDON_TRANSFER)),
            ["snapshot", node] => self.happen(number(node), Handle(SNAPSHOT)),
            ["fetch", node] => {
                let offered = self.model.offered(&self.initial.state.nodes, number(node));
                self.happen(
                    number(node),
                    offered.unwrap_or_else(|| panic!("`{line}`: no snapshot was offered")),
                );
            }
            ["drop", node] => {
                let node = number(node);
                self.initial
                    .in_flight
                    .retain(|handle| MessageId(*handle).to() != node && MessageId(*handle).from() != node);
            }
            ["deliver"] => self.settle(settles),
            ["deliver", link] => {
                let (from, to) = link.split_once('→').unwrap_or_else(|| panic!("`{line}`: not a link"));
                self.deliver(number(from), number(to), settles);
            }
            _ => panic!("`{line}` is not a setup command"),
        }
    }

    fn write_script(&mut self, line: &str) {
        writeln!(self.initial.script, "{line}").expect("writing to a string succeeds");
    }

    fn settle(&mut self, settles: bool) {
        for _ in 0..MAX_MESSAGES {
            if self.initial.in_flight.is_empty() {
                return;
            }
            let handle = self.initial.in_flight.remove(0);
            self.hand_over(handle, settles);
        }
        panic!("the setup never ends: messages keep following");
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, settles: bool) {
        let on_link = |handle: &Handle| MessageId(*handle).from() == from && MessageId(*handle).to() == to;
        let (mine, others) = std::mem::take(&mut self.initial.in_flight).into_iter().partition(on_link);
        self.initial.in_flight = others;
        for handle in mine {
            self.hand_over(handle, settles);
        }
    }

    fn hand_over(&mut self, handle: Handle, settles: bool) {
        let (from, to) = (MessageId(handle).from(), MessageId(handle).to());
        if !settles {
            self.write_script(&format!("deliver {}→{} #1", from.0, to.0));
        }
        self.happen(to, handle);
    }

    fn happen(&mut self, node: NodeId, cause: Handle) {
        let model = self.model;
        if self.initial.state.failure.is_some() {
            return;
        }
        let before = self.initial.state.nodes[place(node)];
        let invariants = self.initial.state.invariants;
        let effects = model.apply(before, cause, &self.cluster);
        let verdict = effects
            .as_ref()
            .map_or(Ok(invariants), |effects| model.update_invariants(invariants, before, effects));
        let written = effects.as_ref().map_or(0, |effects| effects.written);
        let transition = model.compute_transition(before, effects);
        if !model.profile.instant_writes {
            (0..written).for_each(|_| self.write_script(&format!("persist {}", node.0)));
        }
        let Initial { state, in_flight, .. } = &mut self.initial;
        state.nodes[place(node)] = transition.node;
        in_flight.extend_from_slice(&transition.sent);
        state.failure = transition.failure;
        match verdict {
            Ok(invariants) => state.invariants = invariants,
            Err(failure) => state.failure = Some(failure),
        }
        model.record_responses(state, &transition.responses);
        model.reached.add(transition.reached);
    }
}
