//! Describes a counterexample step by step, and exports it as a Raft test script.
//!
//! The script runner ([`raft::script`]) is independent of the model checker, with its own network, disks and
//! clock. If the script also violates a property, that confirms the finding. Steps that scripts can't express
//! become comments: a torn write, or a duplicate that arrives after other messages. The script omits the
//! fault-free phase of the liveness check.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::RaftModel;
use super::setup::Initial;
use super::state::{MessageId, Move, State, place};
use crate::intern::Handle;
use raft::NodeId;
use stateright::Model as _;

/// A readable description of one step in a counterexample.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The script command for this step, or a `#` comment if scripts can't express the step.
    pub command: String,
    /// The step's effects, one per line: the message received, node state changes, messages sent and client
    /// responses.
    pub effects: Vec<String>,
}

/// Replays a path, and tracks each message's position on its link, which script commands need.
struct Replay<'a> {
    model: &'a RaftModel,
    state: State,
    /// Messages in flight, the oldest first, including stale ones.
    in_flight: Vec<Handle>,
    /// Messages that were delivered and will be delivered again.
    copies: Vec<Handle>,
    /// The last message that arrived, by link.
    last_arrived: BTreeMap<u8, Handle>,
}

impl RaftModel {
    /// Describes each node's state at the start of the search, one line per node.
    pub fn initial_nodes(&self) -> Vec<String> {
        let nodes = self.initial().state.nodes;
        nodes.iter().map(|node| self.nodes.get(*node).core().to_string()).collect()
    }

    /// Replays `path` and describes each step. Stops at the first move that has no successor state.
    pub fn steps(&self, path: &[Move]) -> Vec<Step> {
        let Initial { state, in_flight, .. } = self.initial();
        let mut replay =
            Replay { model: self, state, in_flight, copies: Vec::new(), last_arrived: BTreeMap::new() };
        path.iter().map_while(|step| replay.step(*step)).collect()
    }

    /// Returns the whole execution as a script, with one command per paragraph and no expected output.
    pub fn script(&self, path: &[Move]) -> String {
        let text = self.script_with(path, "");
        let violation = |text: &str| raft::script::play(text).ok().and_then(|played| played.violation);
        // In a script, time passes only on command, and a node that has just heard from a leader won't vote
        // for another node. If the violation needs such a vote, wait before each delivery.
        let waiting = self.script_with(path, "wait\n\n");
        if violation(&text).is_none() && violation(&waiting).is_some() { waiting } else { text }
    }

    fn script_with(&self, path: &[Move], before_each: &str) -> String {
        let mut text = format!("cluster nodes={}", self.profile.voters);
        if self.profile.small_appends {
            text.push_str(" append=1");
        }
        if let Some(tail) = self.profile.tail {
            let _ = write!(text, " tail={tail}");
        }
        if let Some(clocks) = self.profile.clocks {
            let _ = write!(text, " lease={}", clocks.drift);
        }
        if !self.profile.instant_writes {
            text.push_str(" disks=slow");
        }
        let bugs: Vec<&str> = self.cluster.bugs.iter().map(raft::Bug::name).collect();
        if !bugs.is_empty() {
            let _ = write!(text, " bugs={}", bugs.join(","));
        }
        for node in self.profile.voters + 1..=self.profile.nodes {
            let _ = write!(text, "\n\njoin {node}");
        }
        let setup = self.initial().script;
        let first = setup.lines().map(|line| (line.to_owned(), None));
        let steps = self.steps(path).into_iter().map(|step| (step.command, step.effects.into_iter().next()));
        for (command, comment) in first.chain(steps) {
            text.push_str("\n\n");
            if command.starts_with("deliver") {
                text.push_str(before_each);
                if let Some(message) = comment {
                    let _ = writeln!(text, "# {message}");
                }
            }
            text.push_str(&command);
        }
        text + "\n"
    }

    /// Describes a move on its own, without details that depend on the cluster state.
    pub(super) fn describe_move(&self, step: Move) -> String {
        match step {
            Move::Deliver(message) => self.messages.get(message.0).to_string(),
            Move::Duplicate(message) => format!("{}, and again later", self.messages.get(message.0)),
            Move::Lose(message) => format!("{} is lost", self.messages.get(message.0)),
            Move::ElectionTimeout(node) if self.profile.clocks.is_some() => {
                format!("timeout {} at once", node.0)
            }
            Move::ElectionTimeout(node) => format!("timeout {}", node.0),
            Move::HeartbeatTimeout(node) => format!("heartbeat {}", node.0),
            Move::WriteDone(node) => format!("persist {}", node.0),
            Move::Crash(node) => format!("restart {}", node.0),
            Move::TornCrash(node) => {
                format!("restart {} # of its oldest write, term and vote are on disk", node.0)
            }
            Move::Write(node) => format!("propose {}", node.0),
            Move::Read(node) => format!("read {}", node.0),
            Move::Change(node, number) => {
                format!("change {} {}", node.0, self.profile.changes[usize::from(number)])
            }
            Move::Transfer(node, to) => format!("transfer {} {}", node.0, to.0),
            Move::AbandonTransfer(node) => format!("abandon {}", node.0),
            Move::Snapshot(node) => format!("snapshot {}", node.0),
            Move::Fetch(node) => format!("fetch {}", node.0),
            Move::Tick => self.tick_commands(),
        }
    }

    /// Returns the commands for one tick: `wait` advances all clocks at the slowest rate, and `hurry` adds
    /// the difference to each faster clock.
    fn tick_commands(&self) -> String {
        let Some(clocks) = self.profile.clocks else { return String::new() };
        let rate = |node: &u16| clocks.rate(NodeId(*node));
        let min = (1..=self.profile.nodes).map(|node| rate(&node)).min().unwrap_or_default();
        let faster = (1..=self.profile.nodes).filter(|node| rate(node) > min);
        let mut text = format!("wait {min}");
        for node in faster {
            let _ = write!(text, "\nhurry {node} {}", rate(&node) - min);
        }
        text
    }

    /// The nodes and messages of a state, one line each.
    pub(crate) fn describe_state(&self, state: &State) -> Vec<String> {
        let mut lines: Vec<String> =
            state.nodes.iter().map(|handle| self.nodes.get(*handle).describe()).collect();
        lines.extend(
            state.in_flight.iter().map(|handle| format!("in flight: {}", self.messages.get(*handle))),
        );
        if state.ops.len() > 0 {
            lines.push(format!("clients: {}", state.ops));
        }
        if let Some(failure) = self.failure(state) {
            lines.push(format!("violated: {}: {failure}", failure.property()));
        }
        lines
    }
}

impl Replay<'_> {
    fn step(&mut self, step: Move) -> Option<Step> {
        let next = self.model.next_state(&self.state, step)?;
        let command = self.command(step);
        let mut effects = Vec::new();
        if let Move::Deliver(message) | Move::Duplicate(message) | Move::Lose(message) = step {
            effects.push(self.model.messages.get(message.0).to_string());
        }
        for (before, after) in self.state.nodes.iter().zip(&next.nodes) {
            let (old, new) = (self.display(*before), self.display(*after));
            if old != new {
                effects.push(format!("{old} ⇨ {new}"));
            }
        }
        let sent = self.sent(step);
        effects.extend(sent.iter().map(|handle| self.model.messages.get(*handle).to_string()));
        self.in_flight.extend(sent);
        if self.state.ops != next.ops {
            effects.push(format!("clients: {}", next.ops));
        }
        self.state = next;
        Some(Step { command, effects })
    }

    fn display(&self, node: Handle) -> String {
        self.model.nodes.get(node).core().to_string()
    }

    fn sent(&self, step: Move) -> Vec<Handle> {
        if let Move::Lose(_) | Move::Tick = step {
            return Vec::new();
        }
        let (node, cause) = self.model.cause(&self.state, step);
        self.model.transition(self.state.nodes[place(node)], cause).sent.to_vec()
    }

    /// The script command for a step.
    fn command(&mut self, step: Move) -> String {
        match step {
            Move::Deliver(message) => self.delivery("deliver", message),
            Move::Duplicate(message) => {
                self.copies.push(message.0);
                self.delivery("deliver", message)
            }
            Move::Lose(message) => self.delivery("lose", message),
            Move::Write(node) => format!("propose {} x={}", node.0, self.state.ops.len() + 1),
            Move::TornCrash(node) => {
                format!(
                    "# torn: of the oldest write of {node}, term and vote are on disk\nrestart {}",
                    node.0
                )
            }
            _ => self.model.describe_move(step),
        }
    }

    fn delivery(&mut self, word: &str, message: MessageId) -> String {
        let link = message.0.tag();
        let (from, to) = (message.from().0, message.to().0);
        let last = self.last_arrived.insert(link, message.0);
        let on_link: Vec<usize> =
            (0..self.in_flight.len()).filter(|at| self.in_flight[*at].tag() == link).collect();
        if let Some(number) = on_link.iter().position(|at| self.in_flight[*at] == message.0) {
            self.in_flight.remove(on_link[number]);
            return if on_link.len() == 1 && word == "deliver" {
                format!("{word} {from}→{to}")
            } else {
                format!("{word} {from}→{to} #{}", number + 1)
            };
        }
        self.copies.retain(|copy| *copy != message.0);
        if last == Some(message.0) {
            format!("repeat {from}→{to}")
        } else {
            format!("# again from n{from} to n{to}, with other messages in between")
        }
    }
}
