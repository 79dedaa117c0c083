//! Checks that a consumer reads a log without skipping messages or rewinding.
//!
//! The most severe kind of skip is reported as `MissingAtNode`: the skipped message was acknowledged and
//! another node returns it, but this node never returns it afterwards.

use super::{Analysis, LastPolls};
use crate::messages::{Anomaly, Findings, Message, Offset, Relevance, acknowledged};
use crate::topic::logs::{Pass, Start};

/// The maximum number of skipped offsets to examine per skip. This keeps many long skips from taking
/// quadratic time.
const MAX_SKIPPED: usize = 256;

/// The position of a consumer.
#[derive(Clone, Copy)]
struct Position {
    /// The poll or `assign` that moved the consumer to this position.
    op: usize,
    offset: Option<Offset>,
    /// True if a poll returned `offset`, so the next record must come after it. False if an `assign` chose
    /// `offset`, so the next record may be at it.
    was_returned: bool,
}

/// A skip or rewind: `poll` returned the offset `to`, which doesn't directly follow the position `from`.
#[derive(Clone, Copy)]
struct Jump {
    from: Position,
    poll: usize,
    to: Offset,
}

impl Position {
    fn is_past(self, offset: Offset) -> bool {
        if self.was_returned { Some(offset) <= self.offset } else { Some(offset) < self.offset }
    }
}

impl Analysis<'_, '_> {
    pub(super) fn find_skips_and_rewinds(&self, pass: &Pass<'_>, findings: &mut Findings) {
        let mut position = match pass.start {
            Start::Assigned(op, offset) => Some(Position { op, offset, was_returned: false }),
            Start::Resumed => None,
        };
        for (poll, &(to, _)) in pass.records() {
            let Some(from) = position.replace(Position { op: poll, offset: Some(to), was_returned: true })
            else {
                continue;
            };
            let ahead = &self.offsets[self.offsets.partition_point(|known| from.is_past(*known))..];
            let skipped = &ahead[..ahead.iter().take(MAX_SKIPPED).take_while(|known| **known < to).count()];
            if skipped.is_empty() && !from.is_past(to) {
                continue;
            }

            let jump = Jump { from, poll, to };
            if pass.is_in_group && from.op != poll {
                findings.add(Anomaly::Rebalanced, || self.describe(jump, skipped.first().copied()));
            } else if skipped.is_empty() {
                let last_returned = if from.was_returned { from.offset } else { None };
                let send = last_returned.and_then(|offset| self.ledger.at(offset).0.send);
                findings
                    .add_with(Anomaly::Rewind, findings.unless_lost(&[send]), || self.describe(jump, None));
            } else {
                self.add_skip(jump, skipped, findings);
            }
        }
    }

    fn add_skip(&self, jump: Jump, skipped: &[Offset], findings: &mut Findings) {
        let mut missing = Vec::new();
        let mut example = (Relevance::Consequence, skipped[0]);
        for &offset in skipped {
            let (entry, seen_by) = self.ledger.at(offset);
            if findings.unless_lost(&[entry.send]) == Relevance::Consequence {
                continue;
            }
            let send = entry.send.filter(|send| self.attempts[*send].ret().is_some());
            let relevance = match (send, self.returned_only_elsewhere(jump.poll, entry.message)) {
                (Some(send), Some(poll)) => {
                    missing.push((entry.message, send, seen_by, poll));
                    Relevance::Consequence
                }
                (Some(_), _) => Relevance::Full,
                (None, _) => Relevance::Unacknowledged,
            };
            if relevance > example.0 {
                example = (relevance, offset);
            }
        }

        let (relevance, offset) = example;
        findings.add_with(Anomaly::Skip, relevance, || self.describe(jump, Some(offset)));
        let Some(&(message, send, seen_by, poll)) = missing.first() else { return };
        findings.add(Anomaly::MissingAtNode, || {
            let (sentence, mut ops) = self.describe(jump, None);
            // Add the send, and the op that first reported the message's offset, as evidence. Don't add
            // `poll`, which correctly returned the message at another node.
            ops.extend([send, seen_by]);
            let at_least = if skipped.len() == MAX_SKIPPED { "at least " } else { "" };
            let sentence = format!(
                "{sentence}, skipping {at_least}{} that no later poll at that node \
                 returned; {} wrote {message}, and {} returned it",
                history::text::count(missing.len(), "acknowledged message"),
                self.named(send),
                self.named(poll)
            );
            (sentence, ops)
        });
    }

    /// Returns a poll that got `message` from a different node than `poll` used. Returns `None` if `poll`, or
    /// a later poll at the same node, also returned the message.
    fn returned_only_elsewhere(&self, poll: usize, message: &Message) -> Option<usize> {
        let end = |op: usize| acknowledged(&self.attempts[op]);
        let last_polls = self.last_polls.get_or_init(|| {
            let mut last_polls = LastPolls::default();
            for (op, (_, message)) in self.log.passes.iter().flat_map(Pass::records) {
                let last = last_polls.entry(message).or_default().entry(self.attempts[op].node).or_insert(op);
                if end(op) > end(*last) {
                    *last = op;
                }
            }
            last_polls
        });
        let node = self.attempts[poll].node;
        let by_node = last_polls.get(message)?;
        if by_node.get(&node).is_some_and(|last| end(*last) >= end(poll)) {
            return None;
        }
        by_node.iter().find(|(other, _)| **other != node).map(|(_, op)| *op)
    }

    /// Describes a skip or rewind, using the offset `skipped` as an example if given. Returns the description
    /// and the ops that it mentions.
    fn describe(&self, Jump { from, poll, to }: Jump, skipped: Option<Offset>) -> (String, Vec<usize>) {
        let start = from.offset.map_or_else(|| "the start".to_owned(), |offset| format!("offset {offset}"));
        let before = match (from.op == poll, from.was_returned) {
            (true, _) => start,
            (false, true) => format!("{} had ended with {start}", self.named(from.op)),
            (false, false) => format!("{} had moved to {start}", self.named(from.op)),
        };
        let sentence = format!("{} returned offset {to} right after {before}", self.named(poll));
        let Some(skipped) = skipped else { return (sentence, vec![from.op, poll]) };
        let (entry, seen_by) = self.ledger.at(skipped);
        let sentence =
            format!("{sentence}, but {} shows {} at offset {skipped}", self.named(seen_by), entry.message);
        (sentence, vec![from.op, poll, seen_by])
    }
}
