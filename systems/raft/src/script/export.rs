//! Converts the inputs that each Raft node received in a failed simulation into a script that reproduces the
//! failure.
//!
//! The simulator records each core's inputs with timestamps, and this module replays them in a [`Cluster`]. A
//! received message is matched with an in-flight message, and a completed write is persisted. A restart keeps
//! enough pending writes to reproduce the recorded disk state. Inputs that can't be replayed are skipped. The
//! replay must violate the same property as the original run.
//!
//! The inputs are then reduced. Delays are kept only if the violation depends on them.
//!
//! Failures caused outside the core can't be exported, because the replay violates no property. Examples are
//! torn, lost or corrupted writes, and responses that never leave the node.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::cluster::Cluster;
use super::command::{Command, Link, Shape};
use super::play::Wrong;
use crate::entry::Wanted;
use crate::ids::{EntryId, NodeId};
use crate::interface::{HardState, Input, Role, Timer};
use crate::invariants::{Property, Violation};
use crate::message::Envelope;
use crate::raft::Raft;

/// A recorded event on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The time of the event in the recorded run, in nanoseconds.
    pub at: u64,
    /// The node on which the event occurred.
    pub node: NodeId,
    /// The event: a start, a stop, or an input to the Raft core.
    pub what: What,
}

/// The kinds of recorded event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum What {
    /// The node started with this hard state and last log entry on disk.
    Started(HardState, EntryId),
    /// The node stopped.
    Ended,
    /// The core received this input.
    Given(Input),
}

/// The result of a replay.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Replayed {
    /// The script commands that were run, excluding the initial `cluster` command.
    commands: Vec<Command>,
    /// The first violated property, where the replay ends.
    violation: Option<Violation>,
}

/// The maximum total number of events to replay while reducing.
const BUDGET: usize = 2_000_000;

/// Converts events to a script, and removes the events that aren't needed to violate `property`. Reducing
/// ends after two million replayed events, or when `stop` returns true. Returns `None` if the replay doesn't
/// violate the property.
///
/// # Errors
/// The cluster cannot be started in this build.
pub fn export(
    shape: &Shape,
    moves: &[Move],
    property: Property,
    stop: &dyn Fn() -> bool,
) -> Result<Option<String>, Wrong> {
    let breaks =
        |replayed: &Replayed| replayed.violation.as_ref().is_some_and(|broken| broken.property() == property);
    for clock in [Clock::Stopped, Clock::Running] {
        let mut moves = moves.to_vec();
        if !breaks(&replay(shape, &moves, clock)?) {
            continue;
        }
        reduce(&mut moves, stop, &mut |fewer| Ok(breaks(&replay(shape, fewer, clock)?)))?;
        return replay(shape, &moves, clock).map(|replayed| Some(text(shape, &replayed)));
    }
    Ok(None)
}

/// How the time between events is replayed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Clock {
    /// Recorded delays are ignored. Time advances by the minimum election timeout before each election timer
    /// fires.
    Stopped,
    /// Recorded delays are replayed with millisecond precision.
    Running,
}

/// Replays events up to the first violated property. With some events removed, a core with a bug may run into
/// an assertion; that does not count as a violation.
fn replay(shape: &Shape, moves: &[Move], clock: Clock) -> Result<Replayed, Wrong> {
    let replayed = catch_unwind(AssertUnwindSafe(|| try_replay(shape, moves, clock)));
    replayed.unwrap_or(Ok(Replayed { commands: Vec::new(), violation: None }))
}

fn try_replay(shape: &Shape, moves: &[Move], clock: Clock) -> Result<Replayed, Wrong> {
    let mut replayer = Replayer { cluster: shape.start()?, commands: Vec::new(), clock, replayed: 0 };
    for next in moves {
        replayer.replay(next);
        if replayer.cluster.violation.is_some() {
            break;
        }
    }
    Ok(Replayed { commands: replayer.commands, violation: replayer.cluster.violation })
}

struct Replayer {
    cluster: Cluster,
    commands: Vec<Command>,
    clock: Clock,
    /// The time replayed so far, in nanoseconds.
    replayed: u64,
}

impl Replayer {
    fn replay(&mut self, next: &Move) {
        self.wait(next.at);
        let node = next.node;
        match &next.what {
            What::Started(hard, last) => self.start(node, *hard, *last),
            What::Given(input) if self.cluster.nodes.contains_key(&node) => self.give(node, input),
            // Skip inputs to a node whose start was removed while reducing.
            // Defer a crash until the node's next `Started` event, which shows which writes survived.
            What::Given(_) | What::Ended => {}
        }
    }

    fn wait(&mut self, until: u64) {
        let passed = Duration::from_millis(until.saturating_sub(self.replayed) / 1_000_000);
        if self.clock == Clock::Running && !passed.is_zero() {
            self.replayed += u64::try_from(passed.as_nanos()).unwrap_or(u64::MAX);
            self.run(Command::Wait(passed));
        }
    }

    fn give(&mut self, node: NodeId, input: &Input) {
        match input {
            Input::Receive(envelope) => self.receive(envelope),
            Input::Timeout(Timer::Election) => {
                let still = Duration::from_millis(300);
                let after = if self.clock == Clock::Stopped { still } else { Duration::ZERO };
                self.run(Command::Timeout(node, after));
            }
            Input::Timeout(Timer::Heartbeat) => self.run(Command::Heartbeat(node)),
            Input::Timeout(Timer::Transfer) => self.run(Command::Abandon(node)),
            Input::Transfer { to, .. } => self.run(Command::Transfer(node, *to)),
            Input::Snapshotted(_) => self.run(Command::Snapshot(node)),
            Input::Fetched(_) => self.run(Command::Fetch(node)),
            Input::Persisted(upto) => {
                let count = self.cluster.writes_upto(node, *upto);
                if count > 0 {
                    self.run(Command::Persist(node, count));
                }
            }
            Input::Propose(proposals) => {
                for proposal in proposals {
                    let seq = proposal.request.id.seq;
                    self.run(match &proposal.wanted {
                        Wanted::Session => Command::Propose(node, format!("open{seq}")),
                        Wanted::Command(_) => Command::Propose(node, format!("x{seq}")),
                        Wanted::Change(changes) => Command::Change(node, changes.clone()),
                    });
                }
            }
            Input::Read(reads) => {
                for _ in reads {
                    self.run(Command::Read(node));
                }
            }
        }
    }

    /// Delivers the message that matches `envelope`. Messages are compared by their display strings, which
    /// omit entry payloads, because the replay uses different payloads.
    fn receive(&mut self, envelope: &Envelope) {
        let link = Link { from: envelope.from, to: envelope.to };
        let says = envelope.to_string();
        let mine = self.cluster.mail.iter().filter(|mail| link.has(mail));
        let which = mine.map(ToString::to_string).position(|mail| mail == says);
        if let Some(which) = which {
            self.run(Command::DeliverOne(link, which + 1));
        } else if self.cluster.last_heard(link.from, link.to).is_some_and(|last| last.to_string() == says) {
            self.run(Command::Repeat(link));
        }
    }

    /// Replays a node's start. An initial member's first start needs no command. A restart keeps enough
    /// pending writes to reproduce the recorded disk state.
    fn start(&mut self, node: NodeId, hard: HardState, last: EntryId) {
        let Some(known) = self.cluster.nodes.get(&node) else {
            self.run(Command::Join(node));
            return;
        };
        let blank = (HardState::default(), EntryId::default());
        let untouched =
            |raft: &Raft| (raft.hard(), raft.log().last()) == blank && raft.role() == Role::Follower;
        if known.raft.as_ref().is_some_and(untouched) && (hard, last) == blank {
            return;
        }
        let counts = 0..=self.cluster.writing(node);
        let kept = counts.into_iter().find(|count| self.cluster.disk_after(node, *count) == (hard, last));
        if let Some(kept) = kept.filter(|kept| *kept > 0) {
            self.run(Command::Crash(node, kept));
        }
        self.run(Command::Restart(node));
    }

    fn run(&mut self, command: Command) {
        if self.cluster.run(&command).is_ok() {
            self.commands.push(command);
        }
    }
}

/// Removes events as long as `holds` stays true. Tries halves first, then smaller groups, down to single
/// events.
fn reduce(
    moves: &mut Vec<Move>,
    stop: &dyn Fn() -> bool,
    holds: &mut dyn FnMut(&[Move]) -> Result<bool, Wrong>,
) -> Result<(), Wrong> {
    let mut piece = moves.len().div_ceil(2).max(1);
    let mut left = BUDGET;
    loop {
        let before = moves.len();
        let mut end = moves.len();
        while end > 0 {
            if stop() || left < moves.len() {
                return Ok(());
            }
            left -= moves.len();
            let from = end.saturating_sub(piece);
            let fewer: Vec<Move> = moves[..from].iter().chain(&moves[end..]).cloned().collect();
            if holds(&fewer)? {
                *moves = fewer;
            }
            end = from;
        }
        if piece == 1 && moves.len() == before {
            return Ok(());
        }
        piece = piece.div_ceil(2);
    }
}

/// Formats the script. Each paragraph has the initiating commands, such as timeouts and proposals, followed
/// by the resulting deliveries and writes.
fn text(shape: &Shape, replayed: &Replayed) -> String {
    let mut text = String::new();
    if let Some(broken) = &replayed.violation {
        text = format!("# Against {}: {broken}.\n\n", broken.property());
    }
    text.push_str(&Command::Cluster(shape.clone()).to_string());
    text.push('\n');
    let mut follows = true;
    for command in &replayed.commands {
        let consequence =
            matches!(command, Command::DeliverOne(..) | Command::Repeat(_) | Command::Persist(..));
        if follows && !consequence {
            text.push('\n');
        }
        follows = consequence;
        text.push_str(&command.to_string());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joining_node_is_replayed_from_its_start() {
        let Ok(Command::Cluster(shape)) = "cluster nodes=3".parse::<Command>() else {
            panic!("invalid command")
        };
        let node = NodeId(4);
        let heartbeat = What::Given(Input::Timeout(Timer::Heartbeat));
        let started = What::Started(HardState::default(), EntryId::default());
        let moves = [heartbeat.clone(), started, heartbeat].map(|what| Move { at: 0, node, what });

        let replayed = try_replay(&shape, &moves, Clock::Stopped).expect("the cluster starts");

        assert_eq!(replayed.commands, [Command::Join(node), Command::Heartbeat(node)]);
    }
}
