//! The steps of the cache model and their text format. Each step is one line, so that a path can be saved and
//! replayed.

use std::fmt;
use std::str::FromStr;

use raft::NodeId;

/// A transition of the cache model.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Step {
    /// A node learns the next version of the map.
    Learn(NodeId),
    /// A node learns the latest version of the map, and skips those in between.
    LearnNewest(NodeId),
    /// The oldest message from the first node to the second arrives.
    Arrive(NodeId, NodeId),
    /// A node executes up to one client op per shard, all in one event loop pass.
    Ask(NodeId, [Ask; 2]),
    /// An idle node sends an empty batch, as a heartbeat.
    Beat(NodeId),
    /// A primary starts to copy a shard to another node. The fields are the primary, the shard and the
    /// destination.
    Copy(NodeId, usize, NodeId),
    /// A primary aborts copying a shard.
    GiveUp(NodeId, usize),
    /// A primary proposes adding the node that has received a copy of the shard. The fields are the primary,
    /// the shard, and an optional member to remove in the same change.
    Add(NodeId, usize, Option<NodeId>),
    /// A primary stops serving a shard, to hand it over to another node.
    HandOver(NodeId, usize, NodeId),
    /// A primary that is handing over a shard proposes the handover's target as the new primary.
    ProposeHandover(NodeId, usize),
    /// A node resubmits its pending proposals.
    Repeat(NodeId),
    /// The proposal at this index is committed.
    Commit(usize),
    /// The proposal at this index is committed, and stays in flight to be committed again.
    CommitTwice(usize),
    /// The proposal at this index is lost.
    Lose(usize),
    /// A change to a shard's members, proposed by a node other than its primary, is committed. The fields are
    /// the shard, its new primary and a bitmask of its new members.
    Change(usize, NodeId, u8),
    /// A process crashes, and a new process starts on its node.
    Restart(NodeId),
    /// A restarted process proposes to register its new incarnation in the shard map.
    Register(NodeId),
    /// This node's clock reaches the time at which keys expire.
    Expire(NodeId),
    /// Runs the cluster until nothing is in flight. Used in setups.
    Rest,
    /// Runs the cluster like `Rest`, but delivers no messages from the first node to the second.
    RestExcept(NodeId, NodeId),
}

/// An op on a shard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Ask {
    /// No op.
    Nothing,
    /// A read of the shard's key.
    Read,
    /// A write of a new value.
    Write,
}

impl fmt::Display for Ask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Ask::Nothing => "-",
            Ask::Read => "read",
            Ask::Write => "write",
        })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Learn(node) => write!(f, "{node} learns"),
            Step::LearnNewest(node) => write!(f, "{node} learns newest"),
            Step::Arrive(from, to) => write!(f, "{from} reaches {to}"),
            Step::Ask(node, [first, second]) => write!(f, "{node} asked {first} {second}"),
            Step::Beat(node) => write!(f, "{node} beats"),
            Step::Copy(node, shard, to) => write!(f, "{node} copies {shard} {to}"),
            Step::GiveUp(node, shard) => write!(f, "{node} gives-up {shard}"),
            Step::Add(node, shard, None) => write!(f, "{node} adds {shard}"),
            Step::Add(node, shard, Some(without)) => write!(f, "{node} adds {shard} {without}"),
            Step::HandOver(node, shard, to) => write!(f, "{node} hands-over {shard} {to}"),
            Step::ProposeHandover(node, shard) => write!(f, "{node} proposes-handover {shard}"),
            Step::Repeat(node) => write!(f, "{node} repeats"),
            Step::Commit(place) => write!(f, "commit {place}"),
            Step::CommitTwice(place) => write!(f, "commit-twice {place}"),
            Step::Lose(place) => write!(f, "lose {place}"),
            Step::Change(shard, primary, members) => write!(f, "change {shard} {primary} {members:03b}"),
            Step::Restart(node) => write!(f, "{node} restarts"),
            Step::Register(node) => write!(f, "{node} registers"),
            Step::Expire(node) => write!(f, "{node} expires"),
            Step::Rest => f.write_str("rest"),
            Step::RestExcept(from, to) => write!(f, "rest except {from} {to}"),
        }
    }
}

/// The error for a line that can't be parsed as a [`Step`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a step of the cache: `{0}`")]
pub struct NoStep(String);

impl FromStr for Step {
    type Err = NoStep;

    fn from_str(line: &str) -> Result<Step, NoStep> {
        let words: Vec<&str> = line.split_whitespace().collect();
        parse(&words).ok_or_else(|| NoStep(line.to_owned()))
    }
}

fn parse(words: &[&str]) -> Option<Step> {
    let node = |word: &str| word.strip_prefix('n')?.parse().ok().map(NodeId);
    let number = |word: &str| word.parse::<usize>().ok();
    let ask = |word: &str| match word {
        "-" => Some(Ask::Nothing),
        "read" => Some(Ask::Read),
        "write" => Some(Ask::Write),
        _ => None,
    };
    Some(match *words {
        ["rest"] => Step::Rest,
        ["rest", "except", from, to] => Step::RestExcept(node(from)?, node(to)?),
        ["commit", place] => Step::Commit(number(place)?),
        ["commit-twice", place] => Step::CommitTwice(number(place)?),
        ["lose", place] => Step::Lose(number(place)?),
        ["change", shard, primary, members] => {
            Step::Change(number(shard)?, node(primary)?, u8::from_str_radix(members, 2).ok()?)
        }
        [id, "learns"] => Step::Learn(node(id)?),
        [id, "learns", "newest"] => Step::LearnNewest(node(id)?),
        [id, "reaches", to] => Step::Arrive(node(id)?, node(to)?),
        [id, "asked", first, second] => Step::Ask(node(id)?, [ask(first)?, ask(second)?]),
        [id, "beats"] => Step::Beat(node(id)?),
        [id, "copies", shard, to] => Step::Copy(node(id)?, number(shard)?, node(to)?),
        [id, "gives-up", shard] => Step::GiveUp(node(id)?, number(shard)?),
        [id, "adds", shard] => Step::Add(node(id)?, number(shard)?, None),
        [id, "adds", shard, without] => Step::Add(node(id)?, number(shard)?, Some(node(without)?)),
        [id, "hands-over", shard, to] => Step::HandOver(node(id)?, number(shard)?, node(to)?),
        [id, "proposes-handover", shard] => Step::ProposeHandover(node(id)?, number(shard)?),
        [id, "repeats"] => Step::Repeat(node(id)?),
        [id, "restarts"] => Step::Restart(node(id)?),
        [id, "registers"] => Step::Register(node(id)?),
        [id, "expires"] => Step::Expire(node(id)?),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_round_trip_through_strings() {
        let (one, two) = (NodeId(1), NodeId(2));
        for step in [
            Step::Learn(one),
            Step::LearnNewest(one),
            Step::Arrive(one, two),
            Step::Ask(one, [Ask::Nothing, Ask::Write]),
            Step::Beat(one),
            Step::Copy(one, 1, two),
            Step::GiveUp(one, 1),
            Step::Add(one, 0, None),
            Step::Add(one, 0, Some(two)),
            Step::HandOver(one, 0, two),
            Step::ProposeHandover(one, 0),
            Step::Repeat(one),
            Step::Commit(2),
            Step::CommitTwice(0),
            Step::Lose(0),
            Step::Change(1, two, 6),
            Step::Restart(one),
            Step::Register(one),
            Step::Expire(one),
            Step::Rest,
            Step::RestExcept(one, two),
        ] {
            assert_eq!(step.to_string().parse(), Ok(step));
        }
        assert!("n1 sleeps".parse::<Step>().is_err());
    }
}
