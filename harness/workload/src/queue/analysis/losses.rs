//! Finds the messages that the queue still owes at the end: those that it has never delivered, and those that
//! no consumer has acknowledged. They are lost only if the queue is proven to be
//! [empty](crate::queue::drain).

use std::time::Duration;

use rustc_hash::FxHashSet;

use super::Analysis;
use crate::messages::{Anomaly, Entry, Findings, acknowledged, is_before, named};
use crate::queue::drain::Drain;
use crate::queue::op::{Op, Ret};
use crate::queue::timeouts::{ALL_NEEDED, Allowance, Excuse, UNKNOWN_BATCH};

/// Ends the sentence about a message that has not come again after a close.
const AUTOMATIC_ACKS: &str =
    "; if the client acknowledges each message as it arrives, run with --always-ack, or record an `ack`";

/// How the history of a queue ends.
struct Ending {
    empty_for: Duration,
    /// The last empty answer, if the queue was empty for long enough.
    last_empty: Option<usize>,
    last_drain: Option<usize>,
}

/// Whether dequeues without an answer explain the missing messages.
#[derive(Clone, Copy)]
struct Timeouts {
    excuse: Excuse,
    /// Whether they would, if the order of other messages did not need them.
    are_used_up: bool,
}

impl<'a> Analysis<'a> {
    /// `taken_unseen` is how many other messages the dequeues without an answer must have taken.
    pub(in crate::queue) fn find_missing(&self, taken_unseen: usize, findings: &mut Findings) {
        let ending = self.ending();
        let is_kept =
            |position: usize, entry: &Entry<'a>| entry.delivery.is_some() && !self.is_owed(position, &ending);
        let missing = self.ledger.undelivered(is_kept, findings);
        let timeouts = self.timeouts(missing.len(), taken_unseen, &ending);
        if self.queue.is_at_most_once && timeouts.excuse == Excuse::Holds && ending.last_empty.is_some() {
            return;
        }
        for (position, send) in missing {
            let entry = &self.ledger.entries[position];
            let (proof, why) = match entry.delivery {
                None => self.proof_after(send, &ending, timeouts),
                Some(_) => self.proof_after_delivery(position, &ending, timeouts),
            };
            if proof.is_some() && timeouts.excuse == Excuse::Doubtful {
                findings.add(Anomaly::Unanswered, || {
                    (format!("{} is missing{UNKNOWN_BATCH}", entry.message), vec![send])
                });
            } else {
                self.ledger.missing((entry, send), proof, || why, findings);
            }
        }
    }

    fn ending(&self) -> Ending {
        let of_queue = || self.ops.iter().map(|op| (*op, &self.attempts[*op]));
        let mut drain = Drain::default();
        let returns = self.returns_of_owed_messages();
        for (op, attempt) in of_queue() {
            let is_idle_close = attempt.op == Op::Close && !returns.contains(&op);
            if let Some(end) = attempt.completed.filter(|_| !is_idle_close) {
                drain.observe(attempt.node, attempt.invoked.time..end.time, &attempt.op, &attempt.outcome);
            }
        }
        let empty_for = drain.empty_for().unwrap_or_default();
        let last_empty =
            of_queue().rfind(|(_, attempt)| attempt.ret() == Some(&Ret::Empty)).map(|(op, _)| op);
        let drains = of_queue().filter(|(_, attempt)| attempt.op == Op::Drain && attempt.ret().is_some());
        Ending {
            empty_for,
            last_empty: last_empty.filter(|_| empty_for >= self.queue.empty_for()),
            last_drain: drains.map(|(op, _)| op).max(),
        }
    }

    /// The ops that may have given back a message that no consumer has acknowledged.
    fn returns_of_owed_messages(&self) -> FxHashSet<usize> {
        let mut returns = FxHashSet::default();
        if self.returns.is_empty() {
            return returns;
        }
        for (position, entry) in self.ledger.entries.iter().enumerate() {
            if !self.seen[position].may_be_removed {
                let deliveries = self.deliveries_of(position);
                returns.extend(deliveries.filter_map(|delivery| self.return_after(delivery, entry.message)));
            }
        }
        returns
    }

    /// Whether a message that was delivered must come again. A consumer may still be working on it when a
    /// history ends without a drain.
    fn is_owed(&self, position: usize, ending: &Ending) -> bool {
        let seen = &self.seen[position];
        let Some(delivery) = seen.latest.filter(|_| self.has_acks && !seen.may_be_removed) else {
            return false;
        };
        let is_drained = ending.last_empty.is_some() || ending.last_drain > Some(delivery);
        let message = self.ledger.entries[position].message;
        is_drained || self.deliveries_of(position).all(|op| self.return_after(op, message).is_some())
    }

    fn timeouts(&self, missing: usize, taken_unseen: usize, ending: &Ending) -> Timeouts {
        let by_itself = self.allowance(ending).excuses(missing);
        let mut all = Allowance::default();
        for &op in &self.unanswered {
            all.add(&self.attempts[op], self.largest_batch);
        }
        let excuse = by_itself.max(all.excuses(missing + taken_unseen));
        Timeouts { excuse, are_used_up: by_itself != Excuse::None && excuse == Excuse::None }
    }

    /// A dequeue without an answer removes its messages if there are no acks. Otherwise it hides them until
    /// they are delivered again, which may be too late for the last drain.
    fn allowance(&self, ending: &Ending) -> Allowance {
        let last_drain = ending.last_drain.filter(|_| ending.last_empty.is_none());
        let mut allowance = Allowance::default();
        for &op in &self.unanswered {
            let attempt = &self.attempts[op];
            let is_late = attempt.completed.is_none()
                || last_drain.is_some_and(|drain| !self.is_long_before(op, drain));
            if !self.has_acks || is_late {
                allowance.add(attempt, self.largest_batch);
            }
        }
        allowance
    }

    /// Whether the queue had the time to deliver a message again between two ops.
    fn is_long_before(&self, first: usize, second: usize) -> bool {
        let between = self.attempts[first]
            .completed
            .map(|end| self.attempts[second].invoked.time.saturating_sub(end.time));
        between.is_some_and(|between| Duration::from_nanos(between) >= self.queue.empty_for())
    }

    /// The op that proves the loss of a message that was never delivered, and the end of the sentence.
    fn proof_after(&self, send: usize, ending: &Ending, timeouts: Timeouts) -> (Option<usize>, String) {
        let drain = ending.last_drain.filter(|drain| is_before(&self.attempts[send], &self.attempts[*drain]));
        self.proof(drain, "after the enqueue", ending, timeouts)
    }

    /// The same for a message that was delivered, and not acknowledged.
    fn proof_after_delivery(
        &self,
        position: usize,
        ending: &Ending,
        timeouts: Timeouts,
    ) -> (Option<usize>, String) {
        let message = self.ledger.entries[position].message;
        let taken_by =
            |delivery: usize| format!(": {} took it without an ack", named(&self.attempts[delivery]));

        // Some brokers wait for as long as any consumer that has taken it is connected.
        let mut returns = Vec::new();
        for delivery in self.deliveries_of(position) {
            let given_back = self.return_after(delivery, message);
            let Some(given_back) = given_back.filter(|op| self.attempts[*op].ret().is_some()) else {
                let taken = taken_by(delivery);
                return (
                    None,
                    format!(
                        "{taken}, and may still hold it; record a `nack` or a `close` when it gives it back"
                    ),
                );
            };
            returns.push((delivery, given_back));
        }
        let last = returns.into_iter().max_by_key(|(_, op)| acknowledged(&self.attempts[*op]));
        let (delivery, given_back) = last.expect("the message was delivered");

        let drain = ending.last_drain.filter(|drain| self.is_long_before(given_back, *drain));
        let when = format!("at least {} s after it was given back", self.queue.empty_for().as_secs());
        let (proof, why) = self.proof(drain, &when, ending, timeouts);
        let given_back = &self.attempts[given_back];
        let hint = if given_back.op == Op::Close { AUTOMATIC_ACKS } else { "" };
        let sentence = format!(
            "{}, and after {} it was not delivered again (--redelivery {}){why}{hint}",
            taken_by(delivery),
            named(given_back),
            self.queue.redelivery.as_secs()
        );
        (proof, sentence)
    }

    /// `drain` is the last one, if it began late enough to prove this loss; `when` says in words how late
    /// that is.
    fn proof(
        &self,
        drain: Option<usize>,
        when: &str,
        ending: &Ending,
        timeouts: Timeouts,
    ) -> (Option<usize>, String) {
        let seconds = ending.empty_for.as_secs_f64();
        let needed = if timeouts.are_used_up { ALL_NEEDED } else { "" };
        match (drain, ending.last_empty) {
            _ if timeouts.excuse == Excuse::Holds => {
                (None, "; a dequeue or drain whose response is missing may have taken it".into())
            }
            (Some(drain), _) => {
                (Some(drain), format!(", not even by {}{needed}", named(&self.attempts[drain])))
            }
            (None, Some(empty)) => {
                (Some(empty), format!(", and the queue was empty for the last {seconds:.1} s{needed}"))
            }
            (None, None) => {
                let required = self.queue.empty_for().as_secs();
                let why = format!(
                    "; to prove a loss, the history must end with {required} s of empty responses (it has \
                     {seconds:.1} s), or with a `drain` that begins {when}"
                );
                (None, why)
            }
        }
    }
}
