//! Finds the messages that the queue still owes at the end: those that it has never delivered, and those that no consumer
//! has acknowledged. They are lost only if the queue is proven to be [empty](crate::queue::drain).

use std::time::Duration;

use super::Analysis;
use crate::messages::{Anomaly, Entry, Findings, is_before, named};
use crate::queue::drain::Drain;
use crate::queue::op::{Op, Ret};
use crate::queue::timeouts::{Allowance, Excuse, UNKNOWN_BATCH};

/// How the history of a queue ends.
struct Ending {
    empty_for: Duration,
    /// The last empty answer, if the queue was empty for long enough.
    last_empty: Option<usize>,
    last_drain: Option<usize>,
}

impl<'a> Analysis<'a> {
    pub(in crate::queue) fn find_missing(&self, findings: &mut Findings) {
        let ending = self.ending();
        let is_kept =
            |position: usize, entry: &Entry<'a>| entry.delivery.is_some() && !self.is_owed(position, &ending);
        let missing = self.ledger.undelivered(is_kept, findings);
        let excuse = self.allowance(&ending).excuses(missing.len());
        for (position, send) in missing {
            let entry = &self.ledger.entries[position];
            let (proof, why) = match self.seen[position].latest {
                None => self.proof_after(send, &ending, excuse),
                Some(delivery) => self.proof_after_delivery(entry, delivery, &ending, excuse),
            };
            if proof.is_some() && excuse == Excuse::Doubtful {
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
        for (_, attempt) in of_queue() {
            if let Some(end) = attempt.completed {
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

    /// Whether a message that was delivered must come again. A consumer may still be working on it when a history ends
    /// without a drain.
    fn is_owed(&self, position: usize, ending: &Ending) -> bool {
        let seen = &self.seen[position];
        let Some(delivery) = seen.latest.filter(|_| self.has_acks && !seen.may_be_removed) else {
            return false;
        };
        let is_drained = ending.last_empty.is_some() || ending.last_drain > Some(delivery);
        is_drained || self.return_after(delivery, self.ledger.entries[position].message).is_some()
    }

    /// A dequeue without an answer removes its messages if there are no acks. Otherwise it hides them until they are
    /// delivered again, which may be too late for the last drain.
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
    fn proof_after(&self, send: usize, ending: &Ending, excuse: Excuse) -> (Option<usize>, String) {
        let drain = ending.last_drain.filter(|drain| is_before(&self.attempts[send], &self.attempts[*drain]));
        self.proof(drain, ending, excuse)
    }

    /// The same for a message that was delivered, and not acknowledged.
    fn proof_after_delivery(
        &self,
        entry: &Entry<'a>,
        delivery: usize,
        ending: &Ending,
        excuse: Excuse,
    ) -> (Option<usize>, String) {
        let taken = format!(": {} took it without an ack", named(&self.attempts[delivery]));
        // Some brokers wait for as long as the consumer is connected.
        let given_back =
            self.return_after(delivery, entry.message).filter(|op| self.attempts[*op].ret().is_some());
        let Some(given_back) = given_back else {
            return (
                None,
                format!("{taken}, and may still hold it; record a `nack` or a `close` when it gives it back"),
            );
        };
        let drain = ending.last_drain.filter(|drain| self.is_long_before(given_back, *drain));
        let (proof, why) = self.proof(drain, ending, excuse);
        let (given_back, redelivery) = (named(&self.attempts[given_back]), self.queue.redelivery.as_secs());
        (
            proof,
            format!(
                "{taken}, and after {given_back} it was not delivered again (--redelivery {redelivery}){why}"
            ),
        )
    }

    fn proof(&self, drain: Option<usize>, ending: &Ending, excuse: Excuse) -> (Option<usize>, String) {
        let seconds = ending.empty_for.as_secs_f64();
        match (drain, ending.last_empty) {
            _ if excuse == Excuse::Holds => {
                (None, "; a dequeue or drain whose answer is missing may have taken it".into())
            }
            (Some(drain), _) => (Some(drain), format!(", not even by {}", named(&self.attempts[drain]))),
            (None, Some(empty)) => {
                (Some(empty), format!(", and the queue was empty for the last {seconds:.1} s"))
            }
            (None, None) => {
                let needed = self.queue.empty_for().as_secs();
                let why = format!(
                    "; the history ends with {seconds:.1} s of empty answers, but only {needed} s of them, or a `drain` op, \
                     prove a loss"
                );
                (None, why)
            }
        }
    }
}
