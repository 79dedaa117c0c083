//! Finds the messages that are missing at the end of a history, because they were either never delivered or
//! never acknowledged by a consumer. A missing message counts as lost only if the queue is proven to be
//! [empty](crate::queue::drain), and the broker can't be [hiding](crate::queue::hidden) it.

use std::time::Duration;

use rustc_hash::FxHashSet;

use super::Analysis;
use crate::messages::{Anomaly, Entry, Findings, acknowledged, is_before, named};
use crate::queue::drain::Drain;
use crate::queue::hidden::{Absence, Missing, Unanswered};
use crate::queue::op::{Op, Ret};
use crate::queue::timeouts::{ALL_NEEDED, Allowance, Explanation, UNKNOWN_BATCH};

/// A hint appended to the description of a message that wasn't redelivered after its consumer disconnected.
const AUTOMATIC_ACKS: &str =
    "; if the client acknowledges each message as it arrives, run with --always-ack, or record an `ack`";

/// A hint appended to the description of a message that may be lost, or only hidden.
const UNKNOWN_REDELIVERY: &str = "to count it as lost, pass the broker's redelivery time with --redelivery, or \
    lower that time if it is above 40 s";

/// The evidence that a queue was empty at the end of the history.
struct Ending {
    empty_for: Duration,
    /// The last dequeue that returned no message, if the queue stayed empty long enough to prove a loss.
    last_empty: Option<usize>,
    last_drain: Option<usize>,
}

/// Describes whether dequeues with an unknown outcome could have taken the missing messages.
#[derive(Clone, Copy)]
struct Timeouts {
    explanation: Explanation,
    /// True if the dequeues could explain the missing messages, but are already needed to explain reordered
    /// messages.
    are_used_up: bool,
}

impl<'a> Analysis<'a> {
    /// Reports missing messages. `taken_unseen` is the number of other messages that dequeues with an unknown
    /// outcome must have taken to explain the delivery order.
    pub(in crate::queue) fn find_missing(&self, taken_unseen: usize, findings: &mut Findings) {
        let ending = self.ending();
        let is_kept = |position: usize, entry: &Entry<'a>| {
            entry.delivery.is_some() && !self.needs_redelivery(position, &ending)
        };
        let missing = self.ledger.undelivered(is_kept, findings);
        let timeouts = self.timeouts(missing.len(), taken_unseen, &ending);
        if self.queue.is_at_most_once
            && timeouts.explanation == Explanation::Holds
            && ending.last_empty.is_some()
        {
            return;
        }
        let hidings = self.hidings(&missing);
        for ((position, send), hiding) in missing.into_iter().zip(hidings) {
            let entry = &self.ledger.entries[position];
            let (proof, why) = match entry.delivery {
                None => self.proof_after(send, &ending, timeouts),
                Some(_) => self.proof_after_delivery(position, &ending, timeouts),
            };
            if let (Some(_), Some(hiding)) = (proof, hiding) {
                let why = || format!("{why}; {hiding}: {UNKNOWN_REDELIVERY}");
                self.ledger.missing((entry, send), None, why, findings);
            } else if proof.is_some() && timeouts.explanation == Explanation::Doubtful {
                findings.add(Anomaly::Unanswered, || {
                    (format!("{} is missing{UNKNOWN_BATCH}", entry.message), vec![send])
                });
            } else {
                self.ledger.missing((entry, send), proof, || why, findings);
            }
        }
    }

    /// Explains, for each `(ledger index, enqueue)` in `missing`, how the broker may be hiding the message.
    /// Nothing stays hidden if the redelivery time is known, or if a dequeue removes its messages.
    fn hidings(&self, missing: &[(usize, usize)]) -> Vec<Option<&'static str>> {
        // A history without deliveries doesn't show whether its consumers would acknowledge them.
        let dequeue_removes = !self.has_acks && self.deliveries > 0;
        if missing.is_empty() || self.queue.redelivery.is_some() || dequeue_removes {
            return vec![None; missing.len()];
        }
        let mut unanswered = Unanswered::default();
        for &op in &self.ops {
            let attempt = &self.attempts[op];
            let end = attempt.completed.map_or(u64::MAX, |end| end.time);
            unanswered.observe(attempt.node, attempt.invoked.time..end, &attempt.op, &attempt.outcome);
        }

        let delivered = self.ledger.entries.iter().filter(|entry| entry.delivery.is_some());
        let last_delivered = delivered.filter_map(|entry| entry.send).max();
        let absence = |&(position, send): &(usize, usize)| {
            if self.ledger.entries[position].delivery.is_some() {
                Absence::Unacknowledged
            } else if last_delivered.is_some_and(|last| is_before(&self.attempts[send], &self.attempts[last]))
            {
                Absence::Passed
            } else {
                Absence::Last
            }
        };
        let all = Missing::new(missing.iter().map(absence).collect(), &unanswered);
        missing.iter().map(|message| all.hiding(absence(message))).collect()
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

    /// Returns the nacks and closes that may have requeued a message that no consumer acknowledged.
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

    /// True if the delivered message at `position` was never acknowledged, and should have been redelivered.
    ///
    /// If the queue wasn't drained, a consumer may still be processing the message. The message then only
    /// counts if every delivery was followed by a nack or a close.
    fn needs_redelivery(&self, position: usize, ending: &Ending) -> bool {
        let seen = &self.seen[position];
        let Some(delivery) = seen.latest.filter(|_| self.has_acks && !seen.may_be_removed) else {
            return false;
        };
        let is_drained = ending.last_empty.is_some() || ending.last_drain > Some(delivery);
        let message = self.ledger.entries[position].message;
        is_drained || self.deliveries_of(position).all(|op| self.return_after(op, message).is_some())
    }

    fn timeouts(&self, missing: usize, taken_unseen: usize, ending: &Ending) -> Timeouts {
        let by_itself = self.allowance(ending).explains(missing);
        let mut all = Allowance::default();
        for &op in &self.unanswered {
            all.add(&self.attempts[op].op, self.largest_batch);
        }
        let explanation = by_itself.max(all.explains(missing + taken_unseen));
        Timeouts {
            explanation,
            are_used_up: by_itself != Explanation::None && explanation == Explanation::None,
        }
    }

    /// Computes how many missing messages the dequeues with an unknown outcome can explain.
    ///
    /// In a queue without acks, any such dequeue may have removed messages for good. With acks, the messages
    /// are redelivered, so a dequeue only counts if it never completed, or completed too close to the last
    /// drain.
    fn allowance(&self, ending: &Ending) -> Allowance {
        let last_drain = ending.last_drain.filter(|_| ending.last_empty.is_none());
        let mut allowance = Allowance::default();
        for &op in &self.unanswered {
            let attempt = &self.attempts[op];
            let is_late = attempt.completed.is_none()
                || last_drain.is_some_and(|drain| !self.is_long_before(op, drain));
            if !self.has_acks || is_late {
                allowance.add(&attempt.op, self.largest_batch);
            }
        }
        allowance
    }

    /// True if there was enough time for a redelivery between the end of op `first` and the start of op
    /// `second`.
    fn is_long_before(&self, first: usize, second: usize) -> bool {
        let between = self.attempts[first]
            .completed
            .map(|end| self.attempts[second].invoked.time.saturating_sub(end.time));
        between.is_some_and(|between| Duration::from_nanos(between) >= self.queue.empty_for())
    }

    /// Looks for proof that a message that was never delivered is lost. Returns the op that proves the loss,
    /// if any, and an explanation to append to the finding.
    fn proof_after(&self, send: usize, ending: &Ending, timeouts: Timeouts) -> (Option<usize>, String) {
        let drain = ending.last_drain.filter(|drain| is_before(&self.attempts[send], &self.attempts[*drain]));
        self.proof(drain, "after the enqueue", ending, timeouts)
    }

    /// Looks for proof that a delivered but unacknowledged message is lost. Returns the op that proves the
    /// loss, if any, and an explanation to append to the finding.
    fn proof_after_delivery(
        &self,
        position: usize,
        ending: &Ending,
        timeouts: Timeouts,
    ) -> (Option<usize>, String) {
        let message = self.ledger.entries[position].message;
        let taken_by =
            |delivery: usize| format!(": {} took it without an ack", named(&self.attempts[delivery]));

        // Require a successful nack or close after every delivery. Some brokers don't redeliver a message
        // while a consumer that received it is still connected.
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
        let limit =
            self.queue.redelivery.map_or_default(|time| format!(" (--redelivery {})", time.as_secs()));
        let sentence = format!(
            "{}, and after {} it was not delivered again{limit}{why}{hint}",
            taken_by(delivery),
            named(given_back)
        );
        (proof, sentence)
    }

    /// Returns the drain or empty dequeue that proves a loss, if any, and an explanation to append to the
    /// finding.
    ///
    /// `drain` is the last drain, if it began late enough to be proof. `when` describes that requirement to
    /// the user, as in "after the enqueue".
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
            _ if timeouts.explanation == Explanation::Holds => {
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
