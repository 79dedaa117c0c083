//! Finds the messages that were overtaken: enqueued before another message, but first delivered after it.
//!
//! This isn't a violation if an earlier dequeue took the message without reporting it. A dequeue with an
//! unknown outcome may have done so. If the broker marks the message as redelivered, a failed or empty
//! dequeue may have too, because some clients report a timeout that way. Each dequeue explains only as many
//! messages as it could have returned.

use super::Analysis;
use crate::messages::{Anomaly, Findings, Message, acknowledged, is_before, named};
use crate::queue::op::{Op, Ret};
use crate::queue::timeouts::{ALL_NEEDED, Allowance, Explanation, UNKNOWN_BATCH};

/// A hint for a message that is marked as redelivered, although no op in the history can have been its first
/// delivery.
const UNEXPLAINED_MARK: &str = ", marked as redelivered, although no earlier dequeue could have taken \
                                it; if clients prefetch messages, disable prefetching";

/// A delivered message and the ops that sent and delivered it. Among its deliveries, `ended_first` completed
/// first and `began_first` was invoked first.
#[derive(Clone, Copy)]
struct Delivered<'a> {
    message: &'a Message,
    send: usize,
    ended_first: usize,
    began_first: usize,
    rank: usize,
}

impl<'a> Analysis<'a> {
    /// Reports overtaken messages. Returns the number of messages that dequeues with an unknown outcome must
    /// have taken to explain the order.
    pub(in crate::queue) fn find_overtaken(&self, findings: &mut Findings) -> usize {
        let attempts = self.attempts;
        // Process the reorderings from earliest to latest. A dequeue can only explain a reordering if it
        // began before the overtaking delivery completed, so early reorderings have the fewest candidates.
        let mut pairs = self.overtaken();
        if pairs.is_empty() {
            return 0;
        }
        pairs.sort_by_key(|(_, by)| by.rank);
        let mut dequeues = self.dequeues_without_messages().into_iter().map(|op| &attempts[op]).peekable();
        let mut timeouts = Allowance::default();
        let mut others = Allowance::default();
        let mut by_timeouts = 0;
        let mut by_others = 0;
        for (one, by) in pairs {
            let first = &attempts[by.ended_first];
            let second = &attempts[one.began_first];
            while let Some(dequeue) =
                dequeues.next_if(|dequeue| Some(dequeue.invoked.index) < acknowledged(first))
            {
                let allowance = if dequeue.is_open() { &mut timeouts } else { &mut others };
                allowance.add(&dequeue.op, self.largest_batch);
            }
            let flag =
                if let Some(Ret::Delivered { redelivered, .. }) = second.ret() { *redelivered } else { None };
            let (anomaly, why) = match (flag, timeouts.explains(by_timeouts + 1)) {
                (Some(true), _) if others.explains(by_others + 1) == Explanation::Holds => {
                    by_others += 1;
                    (Anomaly::OvertakenByRedelivery, "")
                }
                (Some(true) | None, Explanation::Holds) => {
                    by_timeouts += 1;
                    (Anomaly::OvertakenByRedelivery, "")
                }
                (Some(true), _) if self.queue.is_fifo => (Anomaly::Unanswered, UNEXPLAINED_MARK),
                (None, Explanation::Doubtful) if self.queue.is_fifo => (Anomaly::Unanswered, UNKNOWN_BATCH),
                (None, _) if by_timeouts > 0 => (Anomaly::Overtaken, ALL_NEEDED),
                _ => (Anomaly::Overtaken, ""),
            };
            findings.add(anomaly, || {
                let early = one.message;
                let late = by.message;
                let [first, second] = [first, second].map(named);
                let sentence = format!(
                    "{early} was enqueued before {late}, but {first} returned {late} before {second} returned {early}{why}"
                );
                (sentence, vec![one.send, by.send, by.ended_first, one.began_first])
            });
        }
        by_timeouts
    }

    /// Returns the failed and empty dequeues, plus the dequeues and drains with an unknown outcome, in
    /// invocation order.
    fn dequeues_without_messages(&self) -> Vec<usize> {
        let is_without = |op: &usize| {
            let attempt = &self.attempts[*op];
            matches!(attempt.op, Op::Dequeue(_)) && (attempt.failed() || attempt.ret() == Some(&Ret::Empty))
        };
        let mut ops = self.unanswered.clone();
        ops.extend(self.ops.iter().copied().filter(is_without));
        ops.sort_unstable();
        ops
    }

    /// Pairs each overtaken message with the earliest-delivered message that was enqueued after it.
    fn overtaken(&self) -> Vec<(Delivered<'a>, Delivered<'a>)> {
        let attempts = self.attempts;
        let entries = self.ledger.entries.iter().zip(&self.seen);
        let mut delivered: Vec<_> = entries
            .filter_map(|(entry, seen)| {
                Some(Delivered {
                    message: entry.message,
                    send: entry.send?,
                    ended_first: entry.delivery?,
                    began_first: seen.earliest?,
                    rank: seen.rank,
                })
            })
            .collect();
        delivered.sort_unstable_by_key(|one| one.send);

        // `earliest[i]` is the position of the earliest-delivered message in `delivered[i..]`.
        let mut earliest: Vec<usize> = (0..delivered.len()).collect();
        for at in (1..delivered.len()).rev() {
            if delivered[earliest[at]].rank < delivered[at - 1].rank {
                earliest[at - 1] = earliest[at];
            }
        }

        // Copy the sends' indexes into a contiguous array, so that the binary searches are cache-friendly.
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
