//! Finds the messages that were overtaken: enqueued before another message, but first delivered after it.

use super::Analysis;
use crate::messages::{Anomaly, Findings, Message, acknowledged, is_before, named};
use crate::queue::op::Ret;
use crate::queue::timeouts::{Allowance, Excuse, UNKNOWN_BATCH};

/// A message that was delivered, with the op that sent it and two of those that returned it.
#[derive(Clone, Copy)]
struct Delivered<'a> {
    message: &'a Message,
    send: usize,
    ended_first: usize,
    began_first: usize,
    rank: usize,
}

impl<'a> Analysis<'a> {
    pub(in crate::queue) fn find_overtaken(&self, findings: &mut Findings) {
        let attempts = self.attempts;
        // A timeout may have taken a message unseen, if it began before that message was overtaken. So the earliest
        // cases have the fewest timeouts to choose from, and come first.
        let mut pairs = self.overtaken();
        pairs.sort_by_key(|(_, by)| by.rank);
        let mut timeouts = self.unanswered.iter().map(|op| &attempts[*op]).peekable();
        let (mut allowance, mut excused) = (Allowance::default(), 0);
        for (one, by) in pairs {
            let (first, second) = (&attempts[by.ended_first], &attempts[one.began_first]);
            while let Some(timeout) =
                timeouts.next_if(|timeout| Some(timeout.invoked.index) < acknowledged(first))
            {
                allowance.add(timeout, self.largest_batch);
            }
            let flag =
                if let Some(Ret::Delivered { redelivered, .. }) = second.ret() { *redelivered } else { None };
            let (anomaly, why) = match (flag, allowance.excuses(excused + 1)) {
                (Some(true), _) => (Anomaly::OvertakenByRedelivery, ""),
                (None, Excuse::Holds) => {
                    excused += 1;
                    (Anomaly::OvertakenByRedelivery, "")
                }
                (None, Excuse::Doubtful) if self.queue.is_fifo => (Anomaly::Unanswered, UNKNOWN_BATCH),
                (None, _) if excused > 0 => (
                    Anomaly::Overtaken,
                    "; each dequeue without an answer is needed to explain other messages",
                ),
                _ => (Anomaly::Overtaken, ""),
            };
            findings.add(anomaly, || {
                let (early, late) = (one.message, by.message);
                let [first, second] = [first, second].map(named);
                let sentence = format!(
                    "{early} was enqueued before {late}, but {first} returned {late} before {second} returned {early}{why}"
                );
                (sentence, vec![one.send, by.send, by.ended_first, one.began_first])
            });
        }
    }

    /// Each such message, with the first delivery among the messages that were enqueued after it.
    fn overtaken(&self) -> Vec<(Delivered<'a>, Delivered<'a>)> {
        let attempts = self.attempts;
        let entries = self.ledger.entries.iter().zip(&self.seen);
        let mut delivered: Vec<_> = entries
            .filter_map(|(entry, seen)| {
                let (send, ended_first, began_first) = (entry.send?, entry.delivery?, seen.earliest?);
                Some(Delivered { message: entry.message, send, ended_first, began_first, rank: seen.rank })
            })
            .collect();
        delivered.sort_unstable_by_key(|one| one.send);

        // For each position, the position of the first delivery among the messages from there on.
        let mut earliest: Vec<usize> = (0..delivered.len()).collect();
        for at in (1..delivered.len()).rev() {
            if delivered[earliest[at]].rank < delivered[at - 1].rank {
                earliest[at - 1] = earliest[at];
            }
        }

        // The lines of the sends lie close together in memory, which makes the searches fast.
        let invoked: Vec<u64> = delivered.iter().map(|one| attempts[one.send].invoked.index).collect();
        let pair = |one: &Delivered<'a>| {
            let sent = acknowledged(&attempts[one.send])?;
            let by = delivered[*earliest.get(invoked.partition_point(|other| *other < sent))?];
            let is_in_same_batch = by.ended_first == one.began_first && by.rank < one.rank;
            let is_earlier = is_before(&attempts[by.ended_first], &attempts[one.began_first]);
            (is_earlier || is_in_same_batch).then_some((*one, by))
        };
        delivered.iter().filter_map(pair).collect()
    }
}
