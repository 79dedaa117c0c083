//! Runs a script and records the output of each paragraph.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write as _};

use super::cluster::Cluster;
use super::command::{Command, Disks, Link, Malformed, Shape};
use crate::ids::NodeId;
use crate::interface::{ClientResponse, Timer};
use crate::invariants::Violation;
use crate::lease::Lease;
use crate::snapshot::Tail;

/// The result of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Played {
    /// The script with its actual output.
    pub text: String,
    /// The first violated property.
    pub violation: Option<Violation>,
    /// The first node that halted because of an inconsistency, and the reason.
    pub halted: Option<String>,
}

/// Why a script cannot be run.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: `{command}`: {why}")]
pub struct ScriptError {
    /// The line number, from 1.
    pub(crate) line: usize,
    /// The text of the line that failed.
    pub(crate) command: String,
    /// The cause of the error.
    pub(crate) why: Wrong,
}

/// An error in one line of a script.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Wrong {
    /// The line cannot be parsed.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The first command must be `cluster`, and there can be only one.
    #[error("the first command, and no other, must be `cluster`")]
    Cluster,
    /// There is no such node.
    #[error("there is no {0}")]
    NoNode(NodeId),
    /// There is no such message.
    #[error("no such message is in flight")]
    NoMessage,
    /// The node is down, so its log cannot be shown.
    #[error("{0} is down")]
    Down(NodeId),
    /// The nodes never stop sending messages.
    #[error("the nodes never stop sending messages")]
    Endless,
    /// The script enables a bug, but this build lacks the `bugs` feature.
    #[error("this build has no bugs to enable: it lacks the feature `bugs`")]
    NoBugs,
}

/// Runs a script.
///
/// # Errors
/// Fails if a line can't be run. A violated property is not an error, because some scripts demonstrate
/// violations.
pub fn play(script: &str) -> Result<Played, ScriptError> {
    let mut player = Player::default();
    let mut played = Vec::new();
    let mut paragraph = Vec::new();
    let lines = script.lines().enumerate().map(|(place, line)| (place + 1, line.trim_end()));
    for (place, line) in lines.chain([(0, "")]) {
        if !line.is_empty() {
            paragraph.push((place, line));
        } else if !paragraph.is_empty() {
            played.push(player.paragraph(&std::mem::take(&mut paragraph))?);
        }
    }
    let Player { cluster, .. } = player;
    let halted = cluster.as_ref().and_then(|cluster| cluster.halted.as_ref());
    let halted = halted.map(|(node, why)| format!("{node} halts: {why}"));
    let violation = cluster.and_then(|cluster| cluster.violation);
    Ok(Played { text: played.join("\n\n") + "\n", violation, halted })
}

#[derive(Default)]
struct Player {
    cluster: Option<Cluster>,
}

impl Player {
    /// Runs one paragraph and returns it with its output.
    fn paragraph(&mut self, lines: &[(usize, &str)]) -> Result<String, ScriptError> {
        let question: Vec<_> = lines.iter().take_while(|(_, line)| !line.starts_with("---")).collect();
        let before = self.snapshot();
        let broken = self.cluster.as_ref().is_some_and(|cluster| cluster.violation.is_some());
        let mut output = String::new();
        let mut asked = false;
        for (place, line) in question.iter().filter(|(_, line)| !line.starts_with('#')) {
            asked = true;
            self.line(line, &mut output).map_err(|why| ScriptError {
                line: *place,
                command: (*line).to_owned(),
                why,
            })?;
        }
        let question: Vec<&str> = question.into_iter().map(|(_, line)| *line).collect();
        let question = question.join("\n");
        let Some(cluster) = self.cluster.as_mut().filter(|_| asked) else { return Ok(question) };
        report(cluster, &before, broken, &mut output).expect("writing to a string succeeds");
        if output.is_empty() {
            output.push_str("ok\n");
        }
        Ok(format!("{question}\n---\n{}", output.trim_end()))
    }

    fn line(&mut self, line: &str, output: &mut String) -> Result<(), Wrong> {
        let command: Command = line.parse()?;
        match (&mut self.cluster, command) {
            (None, Command::Cluster(shape)) => self.cluster = Some(shape.start()?),
            (None, _) | (Some(_), Command::Cluster(_)) => return Err(Wrong::Cluster),
            (Some(cluster), Command::Log(node)) => {
                let text = show_log(cluster, node)?;
                output.push_str(&text);
            }
            (Some(cluster), command) => cluster.run(&command)?,
        }
        Ok(())
    }

    fn snapshot(&self) -> BTreeMap<NodeId, String> {
        let Some(cluster) = &self.cluster else { return BTreeMap::new() };
        cluster.nodes.keys().map(|id| (*id, cluster.display(*id))).collect()
    }
}

impl Shape {
    /// Starts a cluster with these options, with message recording on.
    pub(super) fn start(&self) -> Result<Cluster, Wrong> {
        let bugs = bugs(&self.bugs)?;
        let Shape { append, window, tail, lease, .. } = *self;
        let mut cluster = Cluster::new(self.nodes, move |config| {
            config.bugs = bugs;
            config.append_bytes = append.unwrap_or(config.append_bytes);
            config.window.messages = window.unwrap_or(config.window.messages);
            config.tail = tail.map_or(config.tail, |usual| Tail { usual, max: usual * 2 });
            config.lease = lease.map(|drift| Lease { drift });
        });
        cluster.tolerant = true;
        cluster.slow_disks = self.disks == Disks::Slow;
        cluster.sent = Some(Vec::new());
        Ok(cluster)
    }
}

#[cfg(feature = "bugs")]
#[expect(clippy::unnecessary_wraps, reason = "fails in a build without bugs")]
fn bugs(bugs: &[crate::Bug]) -> Result<crate::Bugs, Wrong> {
    Ok(crate::Bugs::of(bugs.iter().copied()))
}

#[cfg(not(feature = "bugs"))]
fn bugs(bugs: &[crate::Bug]) -> Result<crate::Bugs, Wrong> {
    if bugs.is_empty() { Ok(crate::Bugs::none()) } else { Err(Wrong::NoBugs) }
}

impl Cluster {
    /// Runs a command. Ignores `cluster` and `log`, which `Player` handles.
    pub(super) fn run(&mut self, command: &Command) -> Result<(), Wrong> {
        if let Some(stranger) = command.nodes().find(|node| !self.nodes.contains_key(node)) {
            return Err(Wrong::NoNode(stranger));
        }
        match command {
            Command::Timeout(node, after) => {
                self.advance(*after);
                self.timeout(*node, Timer::Election);
            }
            Command::Wait(time) => self.advance(*time),
            Command::Heartbeat(node) => self.timeout(*node, Timer::Heartbeat),
            Command::Settle if !self.try_settle() => return Err(Wrong::Endless),
            Command::Deliver(link) => {
                let (mine, others): (VecDeque<_>, VecDeque<_>) =
                    std::mem::take(&mut self.mail).into_iter().partition(|mail| link.has(mail));
                self.mail = others;
                for envelope in mine {
                    self.deliver(envelope);
                }
            }
            Command::DeliverOne(link, which) => {
                let envelope = self.take(*link, *which)?;
                self.deliver(envelope);
            }
            Command::Lose(link, which) => drop(self.take(*link, *which)?),
            Command::Repeat(link) => {
                let again = self.last_heard(link.from, link.to).cloned().ok_or(Wrong::NoMessage)?;
                self.deliver(again);
            }
            Command::Drop(node) => {
                self.mail.retain(|envelope| envelope.from != *node && envelope.to != *node);
            }
            Command::Isolate(node) => self.isolate(*node),
            Command::Heal => self.cut.clear(),
            Command::Persist(node, count) => self.complete_together(*node, *count),
            Command::Crash(node, kept) => {
                self.reach_disk(*node, *kept);
                self.crash(*node);
            }
            Command::Restart(node) => {
                self.crash(*node);
                self.start(*node);
            }
            Command::Propose(node, what) => {
                self.propose(*node, what);
            }
            Command::Read(node) => {
                self.read(*node);
            }
            Command::Join(node) => self.join(*node),
            Command::Change(node, changes) => {
                self.change(*node, changes.clone());
            }
            Command::Transfer(node, to) => {
                self.transfer(*node, *to);
            }
            Command::Abandon(node) => self.timeout(*node, Timer::Transfer),
            Command::Snapshot(node) => self.snapshot(*node),
            Command::Fetch(node) => self.fetch(*node),
            Command::Hurry(node, time) => self.hurry(*node, *time),
            Command::Settle | Command::Cluster(_) | Command::Log(_) => {}
        }
        Ok(())
    }

    /// Removes and returns message number `which` on a link. The oldest message in flight is number 1.
    fn take(&mut self, link: Link, which: usize) -> Result<crate::Envelope, Wrong> {
        let mut mine = self.mail.iter().enumerate().filter(|(_, envelope)| link.has(envelope));
        let place = mine.nth(which.saturating_sub(1)).map(|(place, _)| place);
        place.and_then(|place| self.mail.remove(place)).ok_or(Wrong::NoMessage)
    }
}

impl Link {
    /// Whether a message uses this link.
    pub(super) fn has(self, envelope: &crate::Envelope) -> bool {
        envelope.from == self.from && envelope.to == self.to
    }
}

fn report(
    cluster: &mut Cluster,
    before: &BTreeMap<NodeId, String>,
    broken: bool,
    output: &mut String,
) -> fmt::Result {
    for (id, old) in before {
        let new = cluster.display(*id);
        if *old != new {
            writeln!(output, "{old} ⇨ {new}")?;
        }
    }
    for line in cluster.sent.replace(Vec::new()).unwrap_or_default() {
        writeln!(output, "{line}")?;
    }
    for (node, response) in cluster.answers.drain(..) {
        match response {
            ClientResponse::Accepted { id, entry } => {
                writeln!(output, "{node} answers {id}: accepted as {entry}")
            }
            ClientResponse::Forwarded { id, to } => {
                writeln!(output, "{node} answers {id}: forwarded to {to}")
            }
            ClientResponse::Rejected { id, why } => writeln!(output, "{node} answers {id}: refused, {why}"),
            ClientResponse::Transferred { id, to } => writeln!(output, "{node} answers {id}: {to} leads"),
            ClientResponse::ReadAt { id, index } => writeln!(output, "{node} answers {id}: read at {index}"),
        }?;
    }
    match cluster.violation.as_ref().filter(|_| !broken) {
        Some(violation) => writeln!(output, "violation of {}: {violation}", violation.property()),
        None => Ok(()),
    }
}

fn show_log(cluster: &Cluster, node: NodeId) -> Result<String, Wrong> {
    let known = cluster.nodes.get(&node).ok_or(Wrong::NoNode(node))?;
    let raft = known.raft.as_ref().ok_or(Wrong::Down(node))?;
    let log = raft.log();
    let names: Vec<String> =
        log.between(log.base().index(), log.last().index).iter().map(ToString::to_string).collect();
    Ok(format!("{node} log [{}] commit={}\n", names.join(" "), raft.commit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_line() {
        for (script, line, word) in [
            ("timeout 1", 1, "cluster"),
            ("cluster nodes=3\n---\nok\n\ntimeout 4", 5, "n4"),
            ("cluster nodes=3\n\n# A comment.\nlose 1→2 #1", 4, "in flight"),
            ("cluster nodes=1\n\ncrash 1\nlog 1", 4, "down"),
            ("cluster nodes=3\n\ncluster nodes=3", 3, "first"),
            ("cluster nodes=3\n\nreboot 1", 3, "reboot"),
        ] {
            let error = play(script).expect_err(script);
            assert_eq!(error.line, line, "{error}");
            assert!(error.to_string().contains(word), "{error}");
        }
    }

    #[test]
    fn messages_delivered_lost_and_repeated() {
        let script = "cluster nodes=3\n\ntimeout 1\ndeliver 1→2\ndeliver 2→1\nlose 1→3 #1\n\
                      deliver 1→3 #1\ndeliver 3→1 #1\nrepeat 3→1\nlog 1";
        let played = play(script).expect("every line can be played");
        assert!(played.text.contains("n1@t0 follower ⇨ n1@t1 leader"), "{}", played.text);
        assert_eq!(played.violation, None);
    }

    #[test]
    fn slow_disk_delays_vote_and_keeps_named_writes() {
        let asks = "cluster nodes=3 disks=slow\n\ntimeout 1\ndeliver 1→2\ndeliver 2→1\n";
        let played = |then: &str| play(&format!("{asks}{then}")).expect("it can be played").text;
        let opened = "n1@t1 → n2 RequestVote";
        assert!(!played("").contains(opened));
        assert!(played("persist 1").contains(opened));
        assert!(!played("crash 1\nrestart 1").contains("n1@t1"));
        assert!(played("crash 1 1\nrestart 1").contains("n1@t1 follower vote=n1"));
    }
}
