//! What the steps require beyond their workloads. Clients cannot see these things, so the rules read the messages.

use std::collections::{BTreeMap, BTreeSet};

use maelstrom_core::{Entry, Fate, Fault, Finding, MILLISECOND, Record, SECOND, Sent};
use serde_json::Value;

/// A majority that is on its own for this long must get on without the other nodes.
const RECOVERY_TIME: u64 = 3 * SECOND;

/// A rule. It returns how a run has broken it.
pub(crate) type Rule = fn(&Record) -> Option<Finding>;

/// A time in which a majority of the nodes was cut off from the rest, and nothing else was wrong.
struct Majority {
    nodes: Vec<String>,
    from: u64,
    until: u64,
}

impl Majority {
    /// Whether one of its nodes sent this message in that time.
    fn has_sent(&self, message: &Sent) -> bool {
        (self.from..self.until).contains(&message.time)
            && self.nodes.iter().any(|node| **node == *message.from)
    }

    fn sentence(&self, failure: &str) -> String {
        let (from, until) = (self.from / MILLISECOND, self.until / MILLISECOND);
        format!("{} were a majority from {from} to {until} ms, and {failure}", self.nodes.join(" and "))
    }
}

fn messages(record: &Record) -> impl Iterator<Item = &Sent> {
    record.journal.entries.iter().filter_map(|entry| match entry {
        Entry::Message(sent) => Some(sent),
        _ => None,
    })
}

fn of_type<'a>(record: &'a Record, kind: &'a str) -> impl Iterator<Item = &'a Sent> {
    messages(record).filter(move |message| *message.kind == *kind)
}

/// The body of a message; null if the journal has only its start.
fn body(message: &Sent) -> Value {
    serde_json::from_str(&message.body).unwrap_or_default()
}

fn long_majorities(record: &Record) -> impl Iterator<Item = Majority> {
    let faults = &record.script.faults;
    faults.iter().filter_map(move |planned| {
        let Fault::Partition { blocks } = &planned.fault else { return None };
        let node_count: usize = blocks.iter().map(Vec::len).sum();
        let block = blocks.iter().find(|block| 2 * block.len() > node_count)?;
        let overlapping =
            faults.iter().filter(|other| other.from < planned.until && planned.from < other.until);
        if overlapping.count() > 1 || planned.until - planned.from < RECOVERY_TIME {
            return None;
        }
        let nodes = block.iter().map(ToString::to_string).collect();
        Some(Majority { nodes, from: record.began + planned.from, until: record.began + planned.until })
    })
}

pub(crate) fn copies_answer_reads(record: &Record) -> Option<Finding> {
    // A node may forward a request under the client's name.
    let requests = of_type(record, "read").filter(|request| request.from == request.src);
    let asked: BTreeMap<u64, &str> =
        requests.filter_map(|request| Some((request.op?, &*request.dest))).collect();
    of_type(record, "read_ok").find_map(|reply| {
        let node = asked.get(&reply.op?).filter(|node| **node != &*reply.from)?;
        let sentence =
            format!("{} answered a read that was sent to {node}, which has a copy of its own", reply.from);
        Some(Finding::new("read-elsewhere", sentence))
    })
}

pub(crate) fn one_leader_per_term(record: &Record) -> Option<Finding> {
    let mut leaders = BTreeMap::new();
    of_type(record, "append").find_map(|append| {
        let body = body(append);
        let Some(term) = body["term"].as_u64() else {
            let sentence = format!("{} sent `append` without a number as its `term`", append.from);
            return body.is_object().then(|| Finding::new("no-term", sentence));
        };
        let first = leaders.entry(term).or_insert(&append.from);
        let sentence =
            || format!("{first} and {} both sent `append` as the leader of term {term}", append.from);
        (**first != append.from).then(|| Finding::new("two-leaders", sentence()))
    })
}

/// A vote may have any type. So this only requires that a majority has spoken to the leader in its term.
pub(crate) fn leader_was_elected(record: &Record) -> Option<Finding> {
    let nodes: BTreeSet<&str> = of_type(record, "init").map(|init| &*init.dest).collect();
    let mut terms = BTreeSet::new();
    of_type(record, "append").find_map(|append| {
        let term = body(append)["term"].as_u64().filter(|term| terms.insert(*term))?;
        let leader = &*append.from;
        let heard = messages(record).filter(|message| {
            *message.dest == *leader
                && matches!(message.fate, Fate::Delivered | Fate::Duplicate)
                && message.arrived.is_some_and(|time| time <= append.time)
                && body(message)["term"] == term
        });
        let voters: BTreeSet<&str> = heard.map(|message| &*message.from).chain([leader]).collect();
        let sentence = format!(
            "{leader} sent `append` as the leader of term {term}, before a majority had sent it a vote with that `term`"
        );
        (2 * voters.len() <= nodes.len()).then(|| Finding::new("not-elected", sentence))
    })
}

pub(crate) fn majority_has_a_leader(record: &Record) -> Option<Finding> {
    let has_leader = |majority: &Majority| of_type(record, "append").any(|append| majority.has_sent(append));
    let leaderless = long_majorities(record).find(|majority| !has_leader(majority))?;
    Some(Finding::new(
        "no-leader",
        leaderless.sentence("had no leader: none of them sent `append` with its `term`"),
    ))
}

pub(crate) fn majority_commits(record: &Record) -> Option<Finding> {
    let is_stuck = |majority: &Majority| {
        // A write may be lost before the election, and needs some time after it.
        let is_early =
            |write: &&Sent| (majority.from + 2 * SECOND..majority.until - SECOND / 2).contains(&write.time);
        let mut writes = of_type(record, "write").filter(is_early);
        writes.any(|write| majority.nodes.iter().any(|node| **node == *write.dest))
            && !of_type(record, "write_ok").any(|reply| majority.has_sent(reply))
    };
    let stuck = long_majorities(record).find(is_stuck)?;
    Some(Finding::new("no-commit", stuck.sentence("acknowledged no write")))
}

pub(crate) fn reads_bypass_the_log(record: &Record) -> Option<Finding> {
    let has_read = |append: &&Sent| append.body.replace(' ', "").contains(r#""type":"read""#);
    let append = of_type(record, "append").find(has_read)?;
    Some(Finding::new(
        "read-in-log",
        format!("{} sent an `append` with a read among its entries", append.from),
    ))
}
