//! Extra rules for the steps of the course. Clients can't observe these properties, so the rules inspect the
//! messages.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::driver::{Fate, Finding, MILLISECOND, Record, SECOND, Sent};

/// The minimum number of reads that a replica must receive while no fault is active, before it can be
/// reported for serving none.
const ENOUGH_READS: usize = 5;

/// A check that returns a finding if the run violates its rule.
pub(crate) type Rule = fn(&Record) -> Option<Finding>;

pub(super) fn of_type<'a>(record: &'a Record, kind: &'a str) -> impl Iterator<Item = &'a Sent> {
    record.journal.messages().filter(move |message| *message.kind == *kind)
}

/// Parses a message's body. Returns null if the journal truncated it.
fn body(message: &Sent) -> Value {
    serde_json::from_str(&message.body).unwrap_or_default()
}

pub(crate) fn copies_answer_reads(record: &Record) -> Option<Finding> {
    // Skip forwarded reads. A node may forward a request with the client's name in `src`, but `from` is
    // always the actual sender.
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

/// Returns the reads sent directly by clients, excluding reads that a node forwarded under a client's name.
fn reads(record: &Record) -> impl Iterator<Item = &Sent> {
    of_type(record, "read").filter(|read| read.from == read.src && read.op.is_some())
}

pub(crate) fn every_copy_serves_reads(record: &Record) -> Option<Finding> {
    // Count a read only if the node had a fault-free second in which to reply.
    let is_calm = |read: &&Sent| {
        let time = read.time - record.began;
        record.script.faults.iter().all(|fault| time + SECOND < fault.from || fault.until < time)
    };
    let mut calm_reads: BTreeMap<&str, usize> = BTreeMap::new();
    for read in reads(record).filter(is_calm) {
        *calm_reads.entry(&read.dest).or_default() += 1;
    }

    // Error 20 (key does not exist) also counts as serving the read.
    let rejections = of_type(record, "error").filter(|error| body(error)["code"] == 20);
    let serving: BTreeSet<&str> =
        of_type(record, "read_ok").chain(rejections).map(|reply| &*reply.from).collect();
    let (node, count) =
        calm_reads.iter().find(|(node, count)| **count >= ENOUGH_READS && !serving.contains(*node))?;
    let sentence = format!("{node} served no read, although it got {count} while there was no fault");
    Some(Finding::new("no-copy", sentence))
}

pub(crate) fn one_leader_per_term(record: &Record) -> Option<Finding> {
    let mut leaders = BTreeMap::new();
    of_type(record, "append").find_map(|append| {
        let body = body(append);
        let Some(term) = body["term"].as_u64() else {
            let sentence = format!("{} sent `append` without a number as its `term`", append.from);
            return body.is_object().then(|| Finding::new("no-term", sentence));
        };
        let first = *leaders.entry(term).or_insert(append);
        let sentence = || {
            let [first, second] =
                [first, append].map(|sent| format!("{} at {} ms", sent.from, sent.time / MILLISECOND));
            format!("{first} and {second} both sent `append` as the leader of term {term}")
        };
        (first.from != append.from).then(|| Finding::new("two-leaders", sentence()))
    })
}

/// Checks that the nodes exchanged at least one message, as they would in even the slowest election.
pub(crate) fn nodes_talk(record: &Record) -> Option<Finding> {
    let nodes: BTreeSet<&str> = of_type(record, "init").map(|init| &*init.dest).collect();
    let is_between_nodes = |sent: &Sent| nodes.contains(&*sent.from) && nodes.contains(&*sent.dest);
    let is_silent = nodes.len() > 1 && !record.journal.messages().any(is_between_nodes);
    let sentence = "no election began: the nodes sent each other no message";
    is_silent.then(|| Finding::new("no-leader", sentence.to_owned()))
}

/// Checks that each leader received messages with its term from a majority before it first sent `append`. Any
/// such message counts as a vote, because programs may name their vote messages freely.
pub(crate) fn leader_was_elected(record: &Record) -> Option<Finding> {
    let nodes: BTreeSet<&str> = of_type(record, "init").map(|init| &*init.dest).collect();
    let mut terms = BTreeSet::new();
    of_type(record, "append").find_map(|append| {
        let term = body(append)["term"].as_u64().filter(|term| terms.insert(*term))?;
        let leader = &*append.from;
        let heard = record.journal.messages().filter(|message| {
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

pub(crate) fn reads_bypass_the_log(record: &Record) -> Option<Finding> {
    let has_read = |append: &&Sent| append.body.replace(' ', "").contains(r#""type":"read""#);
    let append = of_type(record, "append").find(has_read)?;
    Some(Finding::new(
        "read-in-log",
        format!("{} sent an `append` with a read among its entries", append.from),
    ))
}

/// Checks that a node received messages from a majority between a read's invocation and its reply. Any
/// message counts as confirming leadership, because programs may name their messages freely.
pub(crate) fn reads_are_confirmed(record: &Record) -> Option<Finding> {
    let nodes: BTreeSet<&str> = of_type(record, "init").map(|init| &*init.dest).collect();
    let by_id: BTreeMap<_, _> =
        reads(record).map(|read| ((&*read.src, body(read)["msg_id"].as_u64()), read)).collect();
    let is_heard = |message: &&Sent| {
        nodes.contains(&*message.from) && matches!(message.fate, Fate::Delivered | Fate::Duplicate)
    };
    let heard: Vec<&Sent> = record.journal.messages().filter(is_heard).collect();

    of_type(record, "read_ok").find_map(|reply| {
        let read = by_id.get(&(&*reply.dest, body(reply)["in_reply_to"].as_u64()))?;
        let since_read = &heard[heard.partition_point(|message| message.time < read.time)..];
        let confirmations = since_read
            .iter()
            .take_while(|message| message.time <= reply.time)
            .filter(|message| message.dest == reply.from && message.arrived.is_some_and(|time| time <= reply.time));
        let confirmed: BTreeSet<&str> = confirmations.map(|message| &*message.from).chain([&*reply.from]).collect();
        (2 * confirmed.len() <= nodes.len()).then(|| {
            let (invoked, answered) = (read.time / MILLISECOND, reply.time / MILLISECOND);
            let sentence = format!(
                "{} answered a read at {answered} ms, but had no message that a majority had sent since the read began \
                 at {invoked} ms",
                reply.from
            );
            Finding::new("read-unconfirmed", sentence)
        })
    })
}
