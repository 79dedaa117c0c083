//! Checks the histories of the topic workload.

mod positions;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use checker::{Assessment, Budget, Checker, Verdict};
use history::{Attempt, History, NodeId, Operation as _, Process};
use rustc_hash::{FxHashMap, FxHashSet};

use super::Topic;
use super::logs::{Log, Pass, Start, logs_of};
use super::op::{Op, Record, Ret};
use crate::messages::{
    Anomaly, Entry, Findings, Ledger, Message, Offset, Relevance, Ruling, acknowledged, is_before, named,
};

type LastPolls<'a> = FxHashMap<&'a Message, BTreeMap<Option<NodeId>, usize>>;
type Attempts = [Attempt<Op, Ret>];

impl Checker<Op, Ret> for Topic {
    fn name(&self) -> &'static str {
        "topic"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, _: &Budget) -> Assessment {
        find(&history.attempts).assess(&history.attempts, rule)
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

/// A checker that applies the rules of Jepsen's Kafka tests, which Maelstrom also uses.
pub(super) struct ByJepsen;

impl Checker<Op, Ret> for ByJepsen {
    fn name(&self) -> &'static str {
        "topic"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, _: &Budget) -> Assessment {
        let findings =
            Findings::collect(|findings| analyze(&history.attempts, |send| Some(send.process), findings));
        findings.assess(&history.attempts, |anomaly| match anomaly {
            Anomaly::Unseen => (Ruling::Invalid, None),
            Anomaly::Phantom => (Ruling::Allowed, None),
            other => rule(other),
        })
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

fn rule(anomaly: Anomaly) -> (Ruling, Option<&'static str>) {
    match anomaly {
        Anomaly::Lost => (Ruling::Invalid, Some("lost-write")),
        Anomaly::RefusedButDelivered => (Ruling::Invalid, Some("G1a")),
        Anomaly::OffsetConflict => (Ruling::Invalid, Some("inconsistent-offsets")),
        Anomaly::StoredTwice => (Ruling::Invalid, Some("duplicate")),
        Anomaly::Skip => (Ruling::Invalid, Some("poll-skip, int-poll-skip")),
        Anomaly::Rewind => (Ruling::Invalid, Some("nonmonotonic-poll, int-nonmonotonic-poll")),
        Anomaly::SendOrder => (Ruling::Invalid, Some("nonmonotonic-send, int-nonmonotonic-send")),
        Anomaly::Unseen | Anomaly::Unread | Anomaly::Unanswered => (Ruling::Unknown, None),
        Anomaly::Rebalanced => (Ruling::Allowed, Some("poll-skip, nonmonotonic-poll")),
        Anomaly::UnknownButDelivered => (Ruling::Allowed, None),
        _ => (Ruling::Invalid, None),
    }
}

pub(super) fn find(attempts: &Attempts) -> Findings {
    Findings::collect(|findings| analyze(attempts, |_| None, findings))
}

/// Finds the anomalies in every log. Offsets must follow send order only among sends for which `group`
/// returns the same value.
fn analyze(attempts: &Attempts, group: fn(&Attempt<Op, Ret>) -> Option<Process>, findings: &mut Findings) {
    let has_unanswered_poll = attempts.iter().any(|attempt| attempt.op.is_read() && attempt.ret().is_none());
    let lacks_records = |attempt: &Attempt<Op, Ret>| matches!(attempt.ret(), Some(Ret::Steps(rets)) if rets.contains(&Ret::Missing));
    let last_without_records = (0..attempts.len()).filter(|op| lacks_records(&attempts[*op]));
    let last_without_records = last_without_records.max_by_key(|op| acknowledged(&attempts[*op]));
    for log in logs_of(attempts).values() {
        let mut ledger = Ledger::new(attempts);
        for &(op, message, offset) in &log.sends {
            ledger.sent(message, op, offset, findings);
        }
        let mut polls: Vec<_> = log.passes.iter().flat_map(|pass| &pass.polls).collect();
        polls.sort_by_key(|(op, _)| acknowledged(&attempts[*op]));
        for (op, records) in polls {
            for (offset, message) in *records {
                ledger.delivered(message, *op, Some(*offset), findings);
            }
        }

        let mut offsets: Vec<Offset> = ledger.offsets().collect();
        offsets.sort_unstable();
        let analysis = Analysis { attempts, log, ledger, offsets, last_polls: OnceCell::new() };
        for pass in &log.passes {
            analysis.find_skips_and_rewinds(pass, findings);
        }
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let entries = analysis.ledger.entries.iter();
        for sent in entries.filter_map(|entry| Some((entry.send?, entry.offset?.0, entry.message))) {
            groups.entry(group(&attempts[sent.0])).or_default().push(sent);
        }
        for sent in groups.into_values() {
            analysis.find_sends_out_of_order(sent, findings);
        }
        analysis.find_divergence(findings);
        analysis.find_unread(findings);
        analysis.find_missing(has_unanswered_poll, last_without_records, findings);
    }
}

/// The analysis of one log. Ops are identified by their positions in the history.
struct Analysis<'a, 'l> {
    attempts: &'a Attempts,
    log: &'l Log<'a>,
    ledger: Ledger<'a, Op>,
    /// The offsets that are known to hold a message, in ascending order.
    offsets: Vec<Offset>,
    /// For each message and node, the last poll that returned the message. Computed lazily, because it is
    /// only needed if a consumer skipped a message.
    last_polls: OnceCell<LastPolls<'a>>,
}

impl Analysis<'_, '_> {
    fn named(&self, op: usize) -> String {
        named(&self.attempts[op])
    }

    /// Reports each message that has a lower offset than an earlier message. A message is earlier if it was
    /// acknowledged before this send began, or was sent by the preceding step of the same op.
    fn find_sends_out_of_order(&self, sent: Vec<(usize, Offset, &Message)>, findings: &mut Findings) {
        let mut by_start = sent.clone();
        by_start.sort_by_key(|(op, ..)| *op);
        let mut by_end: Vec<_> =
            sent.into_iter().filter(|(op, ..)| self.attempts[*op].ret().is_some()).collect();
        by_end.sort_by_key(|(op, ..)| acknowledged(&self.attempts[*op]));

        let mut ended = by_end.into_iter().peekable();
        let (mut greatest, mut previous) = (None, None);
        for current @ (op, offset, message) in by_start {
            while let Some(earlier) =
                ended.next_if(|(other, ..)| is_before(&self.attempts[*other], &self.attempts[op]))
            {
                greatest =
                    [greatest, Some(earlier)].into_iter().flatten().max_by_key(|(_, offset, _)| *offset);
            }
            let same_op = previous.replace(current).filter(|(other, ..)| *other == op);
            let mut earlier = [greatest, same_op].into_iter().flatten();
            if let Some((other, other_offset, other_message)) = earlier.find(|(_, other, _)| *other > offset)
            {
                findings.add_with(Anomaly::SendOrder, findings.unless_lost(&[Some(other)]), || {
                    let (first, second) = (self.named(other), self.named(op));
                    let sentence = format!(
                        "{other_message} of {first} is at offset {other_offset}, but {message}, which {second} sent later, is at offset {offset}"
                    );
                    (sentence, vec![other, op])
                });
            }
        }
    }

    /// Returns the last acknowledged send and its message, which marks the end of the log.
    fn marker(&self) -> Option<(usize, &Message)> {
        let (op, marker, _) = self.log.sends.iter().rfind(|(op, ..)| self.attempts[*op].ret().is_some())?;
        Some((*op, marker))
    }

    /// Returns the final reads: the poll sequences that started at the beginning of the log after its last
    /// message (the marker) was acknowledged. Each comes with the poll that returned the marker, if any.
    fn final_reads(&self) -> Vec<(&Pass<'_>, Option<usize>)> {
        let Some((send, marker)) = self.marker() else { return Vec::new() };
        let is_final = |pass: &&Pass<'_>| matches!(pass.start, Start::Assigned(op, None) if is_before(&self.attempts[send], &self.attempts[op]));
        let reaches =
            |pass: &Pass<'_>| pass.records().find(|(_, record)| record.1 == *marker).map(|(op, _)| op);
        self.log.passes.iter().filter(is_final).map(|pass| (pass, reaches(pass))).collect()
    }

    /// Reports each node that responds to final reads but never returns the log's last acknowledged message.
    fn find_unread(&self, findings: &mut Findings) {
        let (mut last_polls, mut complete) = (BTreeMap::new(), BTreeSet::new());
        for (pass, reached) in self.final_reads() {
            last_polls.extend(pass.polls.last().map(|(op, _)| (self.attempts[*op].node, *op)));
            complete.extend(reached.map(|op| self.attempts[op].node));
        }
        for (_, op) in last_polls.into_iter().filter(|(node, _)| !complete.contains(node)) {
            findings.add(Anomaly::Unread, || {
                (
                    format!(
                        "the read from the start that ends with {} has not reached the last message",
                        self.named(op)
                    ),
                    vec![op],
                )
            });
        }
    }

    /// Reports nodes that return different records between the start of the log and its last acknowledged
    /// message.
    fn find_divergence(&self, findings: &mut Findings) {
        let Some((_, marker)) = self.marker() else { return };
        let mut first: Option<(usize, Vec<&Record>)> = None;
        for pass in self.log.passes.iter().filter(|pass| matches!(pass.start, Start::Assigned(_, None))) {
            let Some((last, (op, _))) =
                pass.records().enumerate().find(|(_, (_, record))| record.1 == *marker)
            else {
                continue;
            };
            let records: Vec<&Record> = pass.records().take(last + 1).map(|(_, record)| record).collect();
            let (other, other_records) = first.get_or_insert_with(|| (op, records.clone()));
            if *other_records != records && self.attempts[*other].node != self.attempts[op].node {
                // Rank the divergence as a consequence. It is caused by a skip or an offset conflict, which
                // is the more useful finding.
                findings.add_with(Anomaly::Divergence, Relevance::Consequence, || {
                    let same =
                        other_records.iter().zip(&records).take_while(|(one, other)| one == other).count();
                    let (one, two) = (self.named(*other), self.named(op));
                    let sentence = format!(
                        "the reads from the start that end with {one} and {two} differ after {same} records"
                    );
                    (sentence, vec![*other, op])
                });
            }
        }
    }

    /// Reports missing messages. An undelivered message is lost if a consumer has read past its offset, or
    /// has read from the start up to a message that was sent later. A delivered message is lost if it is
    /// absent from all complete final reads.
    fn find_missing(
        &self,
        has_unanswered_poll: bool,
        without_records: Option<usize>,
        findings: &mut Findings,
    ) {
        let complete: Vec<_> =
            self.final_reads().into_iter().filter_map(|(pass, op)| Some((pass, op?))).collect();
        let at_end: FxHashSet<&Message> =
            complete.iter().flat_map(|(pass, _)| pass.records()).map(|(_, record)| &record.1).collect();
        let final_poll = complete.first().map(|(_, op)| *op);
        let marker = self.marker().filter(|_| final_poll.is_some());
        // A message has vanished if it was acknowledged or delivered before the log's last message was sent,
        // but no complete final read returned it.
        let has_vanished = |entry: &Entry<'_>| {
            let Some((marker, _)) = marker else { return false };
            let mut proofs = entry.send.into_iter().chain(entry.delivery);
            proofs.any(|op| is_before(&self.attempts[op], &self.attempts[marker]))
                && !at_end.contains(entry.message)
        };
        let undelivered =
            self.ledger.undelivered(|_, entry| entry.delivery.is_some() && !has_vanished(entry), findings);
        if undelivered.is_empty() {
            return;
        }

        // Maps each start offset to the highest offset read by any consumer that started at or before that
        // start offset, and to the poll that read it.
        let mut reached: BTreeMap<Option<Offset>, (Offset, usize)> = BTreeMap::new();
        let mut latest_send = None;
        // Ignore consumer groups if any poll got no response, because that poll may have moved the whole
        // group past some messages.
        for pass in self.log.passes.iter().filter(|pass| !(pass.is_in_group && has_unanswered_poll)) {
            for (op, (offset, message)) in pass.records() {
                let furthest = reached.entry(pass.first_offset()).or_insert((*offset, op));
                *furthest = (*furthest).max((*offset, op));
                if pass.first_offset().is_none() {
                    latest_send = latest_send.max(self.ledger.send_of(message).map(|send| (send, op)));
                }
            }
        }
        let mut so_far = None;
        for furthest in reached.values_mut() {
            so_far = so_far.max(Some(*furthest));
            *furthest = so_far.expect("it was just set");
        }

        for (position, send) in undelivered {
            let entry = &self.ledger.entries[position];
            if let Some(op) = final_poll.filter(|_| entry.delivery.is_some()) {
                let why = || format!(" from the read that ends with {}", self.named(op));
                self.ledger.missing((entry, send), Some(op), why, findings);
                continue;
            }
            if let Some(poll) =
                without_records.filter(|poll| !is_before(&self.attempts[*poll], &self.attempts[send]))
            {
                findings.add(Anomaly::Unanswered, || {
                    let sentence = format!(
                        "{} succeeded without a result, so it may have returned {}, which no other poll \
                         did; in a Jepsen store, history.txt may have that result",
                        self.named(poll),
                        entry.message
                    );
                    (sentence, vec![send, poll])
                });
                continue;
            }
            let offset = entry.offset.map(|(offset, _)| offset);
            let furthest =
                offset.and_then(|_| reached.range(..=offset).next_back()).map(|(_, furthest)| *furthest);
            let passed = furthest.filter(|(furthest, _)| Some(*furthest) > offset);
            let later =
                latest_send.filter(|(later, _)| is_before(&self.attempts[send], &self.attempts[*later]));
            let why = || match (passed, later) {
                (Some((furthest, op)), _) => {
                    format!(", although {} reached offset {furthest}", self.named(op))
                }
                (None, Some((_, op))) => format!(", although {} returned a later message", self.named(op)),
                (None, None) => "; no consumer has read that far".to_owned(),
            };
            let proof = passed.map(|(_, op)| op).or(later.map(|(_, op)| op));
            self.ledger.missing((entry, send), proof, why, findings);
        }
    }
}
