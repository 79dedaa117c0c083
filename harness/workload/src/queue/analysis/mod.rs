//! Determines what happened to each message in one queue.
//!
//! This file tracks deliveries and finds duplicates. `order` and `losses` use the result to find reordered
//! and lost messages.

mod losses;
mod order;

use rustc_hash::FxHashMap;

use super::Queue;
use super::check::Attempts;
use super::op::{Op, Ret, Wanted};
use super::returns::Returns;
use crate::messages::{Anomaly, Findings, Ledger, Message, Offset, acknowledged, is_before, named};

/// The analysis of one queue. Ops are identified by their positions in the history.
pub(super) struct Analysis<'a> {
    queue: &'a Queue,
    attempts: &'a Attempts,
    /// The ops of this queue, in the order in which they ended.
    ops: Vec<usize>,
    ledger: Ledger<'a, Op>,
    /// The delivery state of each ledger entry.
    seen: Vec<Seen>,
    /// Maps the ledger index of each redelivered message to all of its deliveries except the last to
    /// complete.
    earlier_deliveries: FxHashMap<usize, Vec<usize>>,
    returns: Returns<'a>,
    /// The dequeues and drains with an unknown outcome, in invocation order.
    unanswered: Vec<usize>,
    /// Whether consumers acknowledge messages. If not, a dequeue removes its message.
    has_acks: bool,
    deliveries: usize,
    largest_batch: usize,
}

/// The deliveries and acks of one message.
#[derive(Clone, Copy, Default)]
struct Seen {
    /// The number of deliveries that completed before this message's first delivery. This also orders the
    /// messages within a batch.
    rank: usize,
    /// Among the ops that returned the message, `earliest` was invoked first and `latest` completed last.
    earliest: Option<usize>,
    latest: Option<usize>,
    /// The first delivery that the broker didn't mark as a redelivery.
    unflagged: Option<usize>,
    /// The first confirmed ack.
    ack: Option<usize>,
    /// True if a drain or an ack may have removed the message.
    may_be_removed: bool,
}

impl<'a> Analysis<'a> {
    /// Analyzes one queue's `ops`, which must be in invocation order.
    pub(super) fn analyze(
        queue: &'a Queue,
        attempts: &'a Attempts,
        mut ops: Vec<usize>,
        findings: &mut Findings,
    ) -> Self {
        let mut analysis = Analysis {
            queue,
            attempts,
            ops: Vec::new(),
            ledger: Ledger::new(attempts),
            seen: Vec::new(),
            earlier_deliveries: FxHashMap::default(),
            returns: Returns::default(),
            unanswered: Vec::new(),
            has_acks: false,
            deliveries: 0,
            largest_batch: 0,
        };
        analysis.ledger.reserve(ops.iter().filter(|op| matches!(attempts[**op].op, Op::Enqueue(_))).count());
        for &op in &ops {
            analysis.began(op, findings);
        }
        analysis.has_acks |= !analysis.returns.is_empty();

        ops.sort_by_key(|op| analysis.end_of(*op));
        for &op in &ops {
            analysis.ended(op, findings);
        }
        analysis.seen.resize(analysis.ledger.entries.len(), Seen::default());
        Analysis { ops, ..analysis }
    }

    fn began(&mut self, op: usize, findings: &mut Findings) {
        let attempt = &self.attempts[op];
        match &attempt.op {
            Op::Enqueue(message) => {
                let offset = if let Some(Ret::Enqueued(offset)) = attempt.ret() { *offset } else { None };
                self.ledger.sent(message, op, offset, findings);
            }
            Op::Dequeue(_) | Op::Drain => self.unanswered.extend(attempt.is_open().then_some(op)),
            Op::Ack(_) => self.has_acks = true,
            Op::Nack(_) | Op::Close => self.returns.observe(op, attempt),
        }
    }

    /// Returns the history index to use as an op's completion when sorting ops.
    ///
    /// In a history that was merged by timestamp, a dequeue can appear to overlap the nack that follows it.
    /// Such a dequeue is treated as completing when the nack begins, so that it sorts before the redelivery.
    fn end_of(&self, op: usize) -> u64 {
        let attempt = &self.attempts[op];
        let end = attempt.completed.map_or(u64::MAX, |at| at.index);
        match attempt.ret() {
            Some(Ret::Delivered { batch, .. }) if !self.returns.is_empty() => {
                let returns = batch.messages().iter().filter_map(|message| self.return_after(op, message));
                returns.map(|back| self.attempts[back].invoked.index).fold(end, u64::min)
            }
            _ => end,
        }
    }

    fn ended(&mut self, op: usize, findings: &mut Findings) {
        let attempt = &self.attempts[op];
        match (&attempt.op, attempt.ret()) {
            (_, Some(Ret::Delivered { batch, offset, redelivered })) => {
                if !matches!(attempt.op, Op::Drain) {
                    self.largest_batch = self.largest_batch.max(batch.messages().len());
                }
                self.check_limit(op, batch.messages().len(), findings);
                for message in batch.messages() {
                    self.delivered(message, op, *offset, *redelivered, findings);
                }
            }
            (Op::Ack(batch), ret) if !attempt.failed() => {
                let is_confirmed = ret == Some(&Ret::Acked { confirmed: true });
                for message in batch.messages() {
                    let entry = self.ledger.position(message);
                    let seen = self.seen_mut(entry);
                    seen.may_be_removed = true;
                    seen.ack = seen.ack.or(is_confirmed.then_some(op));
                }
            }
            _ => {}
        }
    }

    fn check_limit(&self, op: usize, returned: usize, findings: &mut Findings) {
        let attempt = &self.attempts[op];
        if let Op::Dequeue(Wanted::AtMost(limit)) = attempt.op
            && returned > limit
        {
            findings.add(Anomaly::OversizedBatch, || {
                (
                    format!("{} asked for at most {limit}, but returned {returned} messages", named(attempt)),
                    vec![op],
                )
            });
        }
    }

    /// Returns all ops that delivered the message at ledger index `entry`.
    fn deliveries_of(&self, entry: usize) -> impl Iterator<Item = usize> {
        let earlier = self.earlier_deliveries.get(&entry).into_iter().flatten();
        earlier.copied().chain(self.seen[entry].latest)
    }

    fn seen_mut(&mut self, entry: usize) -> &mut Seen {
        if entry >= self.seen.len() {
            self.seen.resize(self.ledger.entries.len(), Seen::default());
        }
        &mut self.seen[entry]
    }

    /// Returns the nack or close that may have requeued the message after this delivery.
    fn return_after(&self, delivery: usize, message: &'a Message) -> Option<usize> {
        self.returns.after(delivery, self.attempts[delivery].process, message)
    }

    fn delivered(
        &mut self,
        message: &'a Message,
        op: usize,
        offset: Option<Offset>,
        redelivered: Option<bool>,
        findings: &mut Findings,
    ) {
        let attempts = self.attempts;
        let entry = self.ledger.delivered(message, op, offset, findings);
        let rank = self.deliveries;
        self.deliveries += 1;

        let seen = self.seen_mut(entry);
        let before = *seen;
        if before.latest.is_none() {
            seen.rank = rank;
        }
        seen.earliest = Some(seen.earliest.map_or(op, |earliest| earliest.min(op)));
        seen.latest = Some(op);
        seen.may_be_removed |= matches!(attempts[op].op, Op::Drain);
        let both = |other: usize| {
            format!("{} and {} both returned {message}", named(&attempts[other]), named(&attempts[op]))
        };

        if let Some(previous) = before.latest {
            self.earlier_deliveries.entry(entry).or_default().push(previous);
            // A requeued message is expected to be delivered again.
            let given_back = self.return_after(previous, message).filter(|_| !before.may_be_removed);
            let is_due = given_back
                .is_some_and(|back| Some(attempts[back].invoked.index) < acknowledged(&attempts[op]));
            let anomaly = if is_due { Anomaly::RepeatedAfterReturn } else { Anomaly::Repeated };
            findings.add(anomaly, || (both(previous), vec![previous, op]));
        }
        if let Some(ack) = before.ack.filter(|ack| is_before(&attempts[*ack], &attempts[op])) {
            findings.add(Anomaly::DeliveredAfterAck, || {
                let dequeue = named(&attempts[op]);
                let confirmed = named(&attempts[ack]);
                let sentence = format!(
                    "{dequeue} returned {message}, although {confirmed} had been confirmed before it began"
                );
                (sentence, vec![ack, op])
            });
        }

        // Ignore a missing `redelivered` flag, unless the user expects redeliveries to be flagged.
        let lacks_flag = redelivered.is_none() && self.queue.flags_repeats && attempts[op].op != Op::Drain;
        if redelivered == Some(false) || lacks_flag {
            let first = self.ledger.entries[entry].delivery;
            let earlier = first.filter(|first| is_before(&attempts[*first], &attempts[op]));
            if let Some(other) = before.unflagged.or(earlier) {
                findings.add(Anomaly::UnflaggedRepeat, || {
                    (
                        format!("{}, and the second was not marked as redelivered", both(other)),
                        vec![other, op],
                    )
                });
            }
            self.seen[entry].unflagged.get_or_insert(op);
        }
    }
}
