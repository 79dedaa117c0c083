//! The commands of scripts, and their syntax.

use std::fmt;
use std::str::{FromStr, SplitWhitespace};
use std::time::Duration;

use crate::bug::Bug;
use crate::ids::{Index, NodeId};
use crate::membership::Change;

/// The time that the script commands `wait` and `timeout` let pass by default. It equals the default minimum
/// election timeout.
const DEFAULT_WAIT: Duration = Duration::from_millis(300);

/// One line of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Starts a cluster.
    Cluster(Shape),
    /// Advances all clocks, and then fires the node's election timer.
    Timeout(NodeId, Duration),
    /// Advances all clocks without firing a timer.
    Wait(Duration),
    /// Fires the node's heartbeat timer.
    Heartbeat(NodeId),
    /// Delivers everything until no message is in flight.
    Settle,
    /// Delivers all messages now in flight on a link.
    Deliver(Link),
    /// Delivers one message of a link; the oldest is number 1.
    DeliverOne(Link, usize),
    /// Drops one message on a link.
    Lose(Link, usize),
    /// Delivers the last delivered message of a link again.
    Repeat(Link),
    /// Drops all in-flight messages to or from a node.
    Drop(NodeId),
    /// Cuts all links of a node.
    Isolate(NodeId),
    /// Restores all links.
    Heal,
    /// Completes this many writes of a node, with one sync.
    Persist(NodeId, usize),
    /// Stops a node; this many of its pending writes still reach the disk.
    Crash(NodeId, usize),
    /// Starts a node from its disk. A running node is crashed first.
    Restart(NodeId),
    /// A client of a node proposes a command.
    Propose(NodeId, String),
    /// A client of a node reads.
    Read(NodeId),
    /// Starts a new node with an empty disk and an empty membership.
    Join(NodeId),
    /// A client of a node changes the membership.
    Change(NodeId, Vec<Change>),
    /// Asks a node to transfer leadership, optionally to a specific target.
    Transfer(NodeId, Option<NodeId>),
    /// Fires the node's leadership transfer timer, which aborts the transfer.
    Abandon(NodeId),
    /// A node takes a snapshot of its applied state.
    Snapshot(NodeId),
    /// A node fetches the snapshot that it was offered.
    Fetch(NodeId),
    /// Advances the clock of one node.
    Hurry(NodeId, Duration),
    /// Shows the log of a node.
    Log(NodeId),
}

/// A directed link between two nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Link {
    /// The sender.
    pub(crate) from: NodeId,
    /// The receiver.
    pub(crate) to: NodeId,
}

/// The options of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shape {
    /// The number of nodes.
    pub nodes: u16,
    /// The maximum size of the entries in one append, in bytes, or `None` for the default.
    pub append: Option<usize>,
    /// The maximum number of in-flight appends per follower, or `None` for the default.
    pub window: Option<usize>,
    /// The number of snapshotted entries to keep in the log, or `None` for the default.
    pub tail: Option<u64>,
    /// The assumed clock drift in thousandths, or `None` to disable lease reads.
    pub lease: Option<u32>,
    /// Whether disk writes complete immediately or wait for a `persist` command.
    pub disks: Disks,
    /// The bugs that are switched on.
    pub bugs: Vec<Bug>,
}

/// Whether a simulated disk completes writes immediately, or only when the script says so.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Disks {
    /// Writes complete immediately.
    #[default]
    Quick,
    /// Writes stay pending until a `persist` command.
    Slow,
}

/// Why a line cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Malformed {
    /// There is no such command.
    #[error("unknown command `{0}`")]
    Unknown(String),
    /// A word is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A word is invalid.
    #[error("`{word}` is not {what}")]
    Word {
        /// The invalid word.
        word: String,
        /// A description of the expected input.
        what: &'static str,
    },
    /// There are words after the end of the command.
    #[error("unexpected `{0}`")]
    TooMuch(String),
}

/// The remaining words of the line being parsed.
struct Words<'a>(SplitWhitespace<'a>);

impl<'a> Words<'a> {
    fn word(&mut self, what: &'static str) -> Result<&'a str, Malformed> {
        self.0.next().ok_or(Malformed::Missing(what))
    }

    fn node(&mut self) -> Result<NodeId, Malformed> {
        node(self.word("the node")?)
    }

    fn link(&mut self) -> Result<Link, Malformed> {
        link(self.word("the link")?)
    }

    fn number(&mut self) -> Result<usize, Malformed> {
        number(self.word("the number of the message")?, "the number of a message, such as #1")
    }

    /// Parses the next word as a number. Returns `None` at the end of the line.
    fn count(&mut self) -> Result<Option<usize>, Malformed> {
        self.0.next().map(|word| parse(word, "a number")).transpose()
    }
}

fn parse<T: FromStr>(word: &str, what: &'static str) -> Result<T, Malformed> {
    word.parse().map_err(|_| Malformed::Word { word: word.to_owned(), what })
}

fn node(word: &str) -> Result<NodeId, Malformed> {
    parse(word.trim_start_matches('n'), "a node").map(NodeId)
}

fn link(word: &str) -> Result<Link, Malformed> {
    let wrong = || Malformed::Word { word: word.to_owned(), what: "a link, such as 1→2" };
    let (from, to) = word.split_once('→').ok_or_else(wrong)?;
    Ok(Link { from: node(from)?, to: node(to)? })
}

/// Parses a membership change, such as `+voter`, `+learner`, `promote=4`, `demote=2` or `-3`.
fn change(word: &str) -> Result<Change, Malformed> {
    let context = || "".into();
    match (word.split_once('='), word.strip_prefix('-')) {
        (Some(("promote", id)), _) => Ok(Change::Promote(node(id)?)),
        (Some(("demote", id)), _) => Ok(Change::Demote(node(id)?)),
        (Some(("describe", id)), _) => Ok(Change::Describe { node: node(id)?, context: context() }),
        (Some(("since", index)), _) => Ok(Change::Since(Index(parse(index, "a log index")?))),
        (None, Some(id)) => Ok(Change::Remove(node(id)?)),
        _ if word == "+voter" => Ok(Change::AddVoter { context: context() }),
        _ if word == "+learner" => Ok(Change::AddLearner { context: context() }),
        _ => Err(Malformed::Word { word: word.to_owned(), what: "a change, such as +voter or -3" }),
    }
}

fn number(word: &str, what: &'static str) -> Result<usize, Malformed> {
    let wrong = || Malformed::Word { word: word.to_owned(), what };
    let number = word.strip_prefix('#').and_then(|digits| digits.parse().ok());
    number.filter(|number| *number > 0).ok_or_else(wrong)
}

impl FromStr for Command {
    type Err = Malformed;

    fn from_str(line: &str) -> Result<Command, Malformed> {
        let mut words = Words(line.split_whitespace());
        let command = match words.word("the command")? {
            "cluster" => Command::Cluster(Shape::parse(&mut words)?),
            "timeout" => {
                let node = words.node()?;
                match (words.0.next(), words.0.next()) {
                    (None, _) => Command::Timeout(node, DEFAULT_WAIT),
                    (Some("at"), Some("once")) => Command::Timeout(node, Duration::ZERO),
                    (Some(word), _) => return Err(Malformed::TooMuch(word.to_owned())),
                }
            }
            "wait" => {
                let time = words.count()?.map(|count| Duration::from_millis(count as u64));
                Command::Wait(time.unwrap_or(DEFAULT_WAIT))
            }
            "heartbeat" => Command::Heartbeat(words.node()?),
            "deliver" => match (words.0.next(), words.0.next()) {
                (None, _) => Command::Settle,
                (Some(on), None) => Command::Deliver(link(on)?),
                (Some(on), Some(which)) => {
                    Command::DeliverOne(link(on)?, number(which, "a number, such as #1")?)
                }
            },
            "lose" => Command::Lose(words.link()?, words.number()?),
            "repeat" => Command::Repeat(words.link()?),
            "drop" => Command::Drop(words.node()?),
            "isolate" => Command::Isolate(words.node()?),
            "heal" => Command::Heal,
            "persist" => Command::Persist(words.node()?, words.count()?.unwrap_or(1)),
            "crash" => Command::Crash(words.node()?, words.count()?.unwrap_or(0)),
            "restart" => Command::Restart(words.node()?),
            "propose" => Command::Propose(words.node()?, words.word("what to propose")?.to_owned()),
            "read" => Command::Read(words.node()?),
            "join" => Command::Join(words.node()?),
            "change" => {
                let asked = words.node()?;
                let changes = words.0.by_ref().map(change).collect::<Result<Vec<_>, _>>()?;
                Command::Change(asked, changes)
            }
            "transfer" => Command::Transfer(words.node()?, words.0.next().map(node).transpose()?),
            "abandon" => Command::Abandon(words.node()?),
            "snapshot" => Command::Snapshot(words.node()?),
            "fetch" => Command::Fetch(words.node()?),
            "hurry" => {
                let node = words.node()?;
                let time = words.count()?.ok_or(Malformed::Missing("the number of milliseconds"))?;
                Command::Hurry(node, Duration::from_millis(time as u64))
            }
            "log" => Command::Log(words.node()?),
            unknown => return Err(Malformed::Unknown(unknown.to_owned())),
        };
        words.0.next().map_or(Ok(command), |word| Err(Malformed::TooMuch(word.to_owned())))
    }
}

impl Shape {
    fn parse(words: &mut Words<'_>) -> Result<Shape, Malformed> {
        let mut shape = Shape {
            nodes: 3,
            append: None,
            window: None,
            tail: None,
            lease: None,
            disks: Disks::Quick,
            bugs: Vec::new(),
        };
        for word in words.0.by_ref() {
            let wrong = |what| Malformed::Word { word: word.to_owned(), what };
            match word.split_once('=').ok_or_else(|| wrong("an option, such as nodes=3"))? {
                ("nodes", value) => shape.nodes = parse(value, "a number of nodes")?,
                ("append", value) => shape.append = Some(parse(value, "a number of bytes")?),
                ("window", value) => shape.window = Some(parse(value, "a number of messages")?),
                ("tail", value) => shape.tail = Some(parse(value, "a number of entries")?),
                ("lease", value) => shape.lease = Some(parse(value, "a number of thousandths")?),
                ("disks", "slow") => shape.disks = Disks::Slow,
                ("bugs", names) => {
                    for name in names.split(',') {
                        shape.bugs.push(parse(name, "a known bug")?);
                    }
                }
                _ => return Err(wrong("an option of a cluster")),
            }
        }
        if (1..=MAX_NODES).contains(&shape.nodes) {
            Ok(shape)
        } else {
            Err(Malformed::Word { word: shape.nodes.to_string(), what: "a number of nodes from 1 to 99" })
        }
    }
}

/// The maximum number of nodes that `cluster` can start.
const MAX_NODES: u16 = 99;

impl Command {
    /// Returns the nodes that must exist for this command to run.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let (one, other) = match self {
            Command::Cluster(_) | Command::Wait(_) | Command::Settle | Command::Heal | Command::Join(_) => {
                (None, None)
            }
            Command::Timeout(node, _)
            | Command::Heartbeat(node)
            | Command::Drop(node)
            | Command::Isolate(node)
            | Command::Persist(node, _)
            | Command::Crash(node, _)
            | Command::Restart(node)
            | Command::Propose(node, _)
            | Command::Read(node)
            | Command::Change(node, _)
            | Command::Abandon(node)
            | Command::Snapshot(node)
            | Command::Fetch(node)
            | Command::Hurry(node, _)
            // Include only the node that is asked to transfer leadership, because a script may name a target
            // that doesn't exist.
            | Command::Transfer(node, _)
            | Command::Log(node) => (Some(*node), None),
            Command::Deliver(link)
            | Command::DeliverOne(link, _)
            | Command::Lose(link, _)
            | Command::Repeat(link) => (Some(link.from), Some(link.to)),
        };
        one.into_iter().chain(other)
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}→{}", self.from.0, self.to.0)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nodes={}", self.nodes)?;
        if let Some(append) = self.append {
            write!(f, " append={append}")?;
        }
        if let Some(window) = self.window {
            write!(f, " window={window}")?;
        }
        if let Some(tail) = self.tail {
            write!(f, " tail={tail}")?;
        }
        if let Some(lease) = self.lease {
            write!(f, " lease={lease}")?;
        }
        if self.disks == Disks::Slow {
            f.write_str(" disks=slow")?;
        }
        let bugs: Vec<&str> = self.bugs.iter().map(|bug| bug.name()).collect();
        if bugs.is_empty() { Ok(()) } else { write!(f, " bugs={}", bugs.join(",")) }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Cluster(shape) => write!(f, "cluster {shape}"),
            Command::Timeout(node, Duration::ZERO) => write!(f, "timeout {} at once", node.0),
            Command::Timeout(node, _) => write!(f, "timeout {}", node.0),
            Command::Wait(DEFAULT_WAIT) => f.write_str("wait"),
            Command::Wait(time) => write!(f, "wait {}", time.as_millis()),
            Command::Heartbeat(node) => write!(f, "heartbeat {}", node.0),
            Command::Settle => f.write_str("deliver"),
            Command::Deliver(link) => write!(f, "deliver {link}"),
            Command::DeliverOne(link, which) => write!(f, "deliver {link} #{which}"),
            Command::Lose(link, which) => write!(f, "lose {link} #{which}"),
            Command::Repeat(link) => write!(f, "repeat {link}"),
            Command::Drop(node) => write!(f, "drop {}", node.0),
            Command::Isolate(node) => write!(f, "isolate {}", node.0),
            Command::Heal => f.write_str("heal"),
            Command::Persist(node, 1) => write!(f, "persist {}", node.0),
            Command::Persist(node, count) => write!(f, "persist {} {count}", node.0),
            Command::Crash(node, 0) => write!(f, "crash {}", node.0),
            Command::Crash(node, count) => write!(f, "crash {} {count}", node.0),
            Command::Restart(node) => write!(f, "restart {}", node.0),
            Command::Propose(node, what) => write!(f, "propose {} {what}", node.0),
            Command::Read(node) => write!(f, "read {}", node.0),
            Command::Join(node) => write!(f, "join {}", node.0),
            Command::Change(node, changes) => {
                write!(f, "change {}", node.0)?;
                changes.iter().try_for_each(|change| write!(f, " {}", ChangeSyntax(change)))
            }
            Command::Transfer(node, None) => write!(f, "transfer {}", node.0),
            Command::Transfer(node, Some(to)) => write!(f, "transfer {} {}", node.0, to.0),
            Command::Abandon(node) => write!(f, "abandon {}", node.0),
            Command::Snapshot(node) => write!(f, "snapshot {}", node.0),
            Command::Fetch(node) => write!(f, "fetch {}", node.0),
            Command::Hurry(node, time) => write!(f, "hurry {} {}", node.0, time.as_millis()),
            Command::Log(node) => write!(f, "log {}", node.0),
        }
    }
}

/// Formats a membership change in script syntax.
struct ChangeSyntax<'a>(&'a Change);

impl fmt::Display for ChangeSyntax<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Change::AddVoter { .. } => f.write_str("+voter"),
            Change::AddLearner { .. } => f.write_str("+learner"),
            Change::Promote(node) => write!(f, "promote={}", node.0),
            Change::Demote(node) => write!(f, "demote={}", node.0),
            Change::Remove(node) => write!(f, "-{}", node.0),
            Change::Describe { node, .. } => write!(f, "describe={}", node.0),
            Change::Since(index) => write!(f, "since={index}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_round_trip() {
        for line in [
            "cluster nodes=5 append=1 window=2 tail=0 lease=50 disks=slow",
            "join 4",
            "change 1 +voter +learner promote=4 demote=2 -3",
            "change 1 since=7 describe=2",
            "transfer 1",
            "transfer 1 2",
            "abandon 1",
            "snapshot 1",
            "fetch 2",
            "hurry 2 300",
            "timeout 1",
            "timeout 1 at once",
            "wait",
            "wait 50",
            "heartbeat 2",
            "deliver",
            "deliver 1→2",
            "deliver 1→2 #3",
            "lose 1→2 #1",
            "repeat 2→1",
            "drop 1",
            "isolate 1",
            "heal",
            "persist 1",
            "persist 1 3",
            "crash 1",
            "crash 1 2",
            "restart 3",
            "propose 1 x=1",
            "read 1",
            "log 1",
        ] {
            assert_eq!(line.parse::<Command>().map(|command| command.to_string()).as_deref(), Ok(line));
        }
    }

    #[test]
    fn invalid_command_names_word() {
        for (line, word) in [
            ("reboot 1", "reboot"),
            ("timeout", "the node"),
            ("timeout x", "`x`"),
            ("timeout 1 soon", "soon"),
            ("deliver 1-2", "a link"),
            ("deliver 1→2 3", "`3`"),
            ("lose 1→2 #0", "#0"),
            ("heal 1", "`1`"),
            ("change 1 +leader", "+leader"),
            ("hurry 1", "milliseconds"),
            ("cluster nodes=0", "nodes"),
            ("cluster disks=quick", "disks=quick"),
            ("cluster bugs=heisenbug", "heisenbug"),
        ] {
            let error = line.parse::<Command>().expect_err(line).to_string();
            assert!(error.contains(word), "{line}: {error}");
        }
    }
}
