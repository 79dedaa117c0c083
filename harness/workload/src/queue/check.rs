//! The checker of queues.

use std::collections::BTreeMap;

use checker::{Assessment, Budget, Checker, Verdict};
use history::{Attempt, History, Key};

use super::drain::Drain;
use super::op::{Op, Ret};
use super::{EXACTLY_ONCE, FIFO, FLAGGED_REPEATS, Queue};
use crate::messages::{Anomaly, Findings, Ledger, Message, Offset, Ruling, acknowledged, is_before, named};

type Attempts = [Attempt<Op, Ret>];

impl Checker<Op, Ret> for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, _: &Budget) -> Assessment {
        self.find(&history.attempts).assess(&history.attempts, |anomaly| self.rule(anomaly))
    }

    fn needs_whole_history(&self) -> bool {
        true
    }
}

impl Queue {
    fn rule(&self, anomaly: Anomaly) -> (Ruling, Option<&'static str>) {
        let unless =
            |is_expected, name| if is_expected { Ruling::Invalid } else { Ruling::AllowedWithout(name) };
        match anomaly {
            Anomaly::Phantom => (Ruling::Invalid, Some("unexpected")),
            Anomaly::UnflaggedRepeat => (unless(self.flags_repeats, FLAGGED_REPEATS.name()), None),
            Anomaly::Overtaken => (unless(self.is_fifo, FIFO.name()), None),
            Anomaly::Repeated => (unless(self.is_exactly_once, EXACTLY_ONCE.name()), Some("duplicated")),
            Anomaly::Unseen => (Ruling::Unknown, None),
            Anomaly::OvertakenByRedelivery => (Ruling::Allowed, None),
            Anomaly::UnknownButDelivered => (Ruling::Allowed, Some("recovered")),
            _ => (Ruling::Invalid, None),
        }
    }

    /// Each key is a queue of its own.
    pub(super) fn find(&self, attempts: &Attempts) -> Findings {
        let mut queues: BTreeMap<Option<&Key>, Vec<usize>> = BTreeMap::new();
        for (op, attempt) in attempts.iter().enumerate() {
            queues.entry(attempt.key.as_ref()).or_default().push(op);
        }
        let mut findings = Findings::default();
        for ops in queues.into_values() {
            let ledger = Ledger::new(attempts);
            let analysis = Analysis {
                queue: self,
                attempts,
                ledger,
                seen: Vec::new(),
                deliveries: 0,
                findings: &mut findings,
            };
            analysis.run(ops);
        }
        findings
    }
}

/// The analysis of one queue. Ops are named by their positions in the history.
struct Analysis<'a, 'f> {
    queue: &'a Queue,
    attempts: &'a Attempts,
    ledger: Ledger<'a, Op>,
    /// For each entry of the ledger.
    seen: Vec<Seen>,
    deliveries: usize,
    findings: &'f mut Findings,
}

/// What consumers have done with a message.
#[derive(Clone, Copy, Default)]
struct Seen {
    /// How many deliveries ended before its first one. This orders those of one drain, too.
    rank: usize,
    /// The delivery that began first.
    earliest: Option<usize>,
    /// A delivery that claimed to be the first one.
    unflagged: Option<usize>,
    /// The first confirmed ack.
    ack: Option<usize>,
}

/// A message that was delivered, with the op that sent it and two of those that returned it.
struct Delivered<'a> {
    message: &'a Message,
    send: usize,
    ended_first: usize,
    began_first: usize,
    rank: usize,
}

impl<'a> Analysis<'a, '_> {
    fn run(mut self, mut ops: Vec<usize>) {
        let attempts = self.attempts;
        for &op in &ops {
            if let Op::Enqueue(message) = &attempts[op].op {
                let offset =
                    if let Some(Ret::Enqueued(offset)) = attempts[op].ret() { *offset } else { None };
                self.ledger.sent(message, op, offset, self.findings);
            }
        }

        ops.sort_by_key(|op| attempts[*op].completed.map_or(u64::MAX, |at| at.index));
        for &op in &ops {
            match (&attempts[op].op, attempts[op].ret()) {
                (_, Some(Ret::Delivered { message, offset, redelivered })) => {
                    self.delivered(message, op, *offset, *redelivered);
                }
                (_, Some(Ret::Drained(messages))) => {
                    messages.iter().for_each(|message| self.delivered(message, op, None, None));
                }
                (Op::Ack(message), Some(Ret::Acked { confirmed: true })) => {
                    let entry = self.ledger.position(message);
                    self.seen(entry).ack.get_or_insert(op);
                }
                _ => {}
            }
        }
        self.find_overtaken(&ops);
        self.find_missing(&ops);
    }

    fn seen(&mut self, entry: usize) -> &mut Seen {
        self.seen.resize(self.ledger.entries.len(), Seen::default());
        &mut self.seen[entry]
    }

    fn delivered(
        &mut self,
        message: &'a Message,
        op: usize,
        offset: Option<Offset>,
        redelivered: Option<bool>,
    ) {
        let attempts = self.attempts;
        let entry = self.ledger.position(message);
        let first = self.ledger.entries[entry].delivery;
        self.ledger.delivered(message, op, offset, self.findings);
        let rank = self.deliveries;
        self.deliveries += 1;
        let seen = self.seen(entry);
        if first.is_none() {
            seen.rank = rank;
        }
        seen.earliest = Some(seen.earliest.map_or(op, |earliest| earliest.min(op)));
        let Seen { unflagged, ack, .. } = *seen;
        let both = |other: usize| {
            format!("{} and {} both returned {message}", named(&attempts[other]), named(&attempts[op]))
        };

        if let Some(first) = first {
            self.findings.add(Anomaly::Repeated, || (both(first), vec![first, op]));
        }
        if let Some(ack) = ack.filter(|ack| is_before(&attempts[*ack], &attempts[op])) {
            self.findings.add(Anomaly::DeliveredAfterAck, || {
                let (dequeue, confirmed) = (named(&attempts[op]), named(&attempts[ack]));
                (format!("{dequeue} returned {message}, although {confirmed} had been confirmed before it began"), vec![ack, op])
            });
        }

        // A missing flag says nothing, unless the user expects flags.
        let lacks_flag = redelivered.is_none() && self.queue.flags_repeats && attempts[op].op != Op::Drain;
        if redelivered == Some(false) || lacks_flag {
            let earlier = first.filter(|first| is_before(&attempts[*first], &attempts[op]));
            if let Some(other) = unflagged.or(earlier) {
                self.findings.add(Anomaly::UnflaggedRepeat, || {
                    (
                        format!("{}, and the second was not marked as redelivered", both(other)),
                        vec![other, op],
                    )
                });
            }
            self.seen(entry).unflagged.get_or_insert(op);
        }
    }

    /// Finds each message `a` for which a message `b` was enqueued after it, but delivered before it. Of all messages that
    /// were enqueued after `a`, only the one that was delivered first needs to be compared.
    fn find_overtaken(&mut self, ops: &[usize]) {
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

        // A timeout may have taken a message unseen. If the broker has no flag, that explains a late delivery, too.
        let timeouts = ops.iter().map(|op| &attempts[*op]).filter(|attempt| may_have_taken(attempt));
        let first_timeout = timeouts.map(|attempt| attempt.invoked.index).min();
        for one in &delivered {
            let later =
                delivered.partition_point(|other| !is_before(&attempts[one.send], &attempts[other.send]));
            let Some(other) = earliest.get(later).map(|at| &delivered[*at]) else { continue };
            let (first, second) = (&attempts[other.ended_first], &attempts[one.began_first]);
            let is_in_same_drain = other.ended_first == one.began_first && other.rank < one.rank;
            if !is_before(first, second) && !is_in_same_drain {
                continue;
            }
            let flag =
                if let Some(Ret::Delivered { redelivered, .. }) = second.ret() { *redelivered } else { None };
            let follows_timeout = first_timeout.is_some() && first_timeout < acknowledged(first);
            let anomaly = if flag.unwrap_or(follows_timeout) {
                Anomaly::OvertakenByRedelivery
            } else {
                Anomaly::Overtaken
            };
            self.findings.add(anomaly, || {
                let early = one.message;
                let late = other.message;
                let [first, second] = [first, second].map(named);
                let sentence = format!("{early} was enqueued before {late}, but {first} returned {late} before {second} returned {early}");
                (sentence, vec![one.send, other.send, other.ended_first, one.began_first])
            });
        }
    }

    /// `ops` are in the order in which they ended.
    fn find_missing(&mut self, ops: &[usize]) {
        let attempts = self.attempts;
        let must_be_empty_for = self.queue.empty_for();
        let of_queue = || ops.iter().map(|op| (*op, &attempts[*op]));
        let mut drain = Drain::default();
        for (_, attempt) in of_queue() {
            if let Some(end) = attempt.completed {
                drain.observe(attempt.node, attempt.invoked.time..end.time, &attempt.op, &attempt.outcome);
            }
        }
        let empty_for = drain.empty_for().unwrap_or_default();
        let last_empty =
            of_queue().rfind(|(_, attempt)| attempt.ret() == Some(&Ret::Empty)).map(|(op, _)| op);
        let last_empty = last_empty.filter(|_| empty_for >= must_be_empty_for);
        let drains = of_queue().filter(|(_, attempt)| matches!(attempt.ret(), Some(Ret::Drained(_))));
        let last_drain = drains.map(|(op, _)| op).max();

        // A dequeue without an answer removes its message if there are no acks. Otherwise it hides the message until that
        // is delivered again, which may be too late for the last drain.
        let undelivered = self.ledger.undelivered(|entry| entry.delivery.is_some(), self.findings);
        let has_acks = of_queue().any(|(_, attempt)| matches!(attempt.op, Op::Ack(_)));
        let drained_at =
            last_drain.filter(|_| last_empty.is_none()).map(|drain| attempts[drain].invoked.time);
        let is_too_late = |ended: u64| {
            drained_at.is_some_and(|drained_at| {
                u128::from(drained_at.saturating_sub(ended)) < must_be_empty_for.as_nanos()
            })
        };
        let unanswered = of_queue().filter(|(_, attempt)| {
            may_have_taken(attempt)
                && (!has_acks || attempt.completed.is_none_or(|end| is_too_late(end.time)))
        });
        let may_be_taken = unanswered
            .map(|(_, attempt)| if attempt.op == Op::Drain { undelivered.len() } else { 1 })
            .sum::<usize>();
        let is_explained = undelivered.len() <= may_be_taken;

        let seconds = empty_for.as_secs_f64();
        for (entry, send) in undelivered {
            let drained_by = last_drain.filter(|drain| is_before(&attempts[send], &attempts[*drain]));
            let proof = drained_by.or(last_empty).filter(|_| !is_explained);
            let why = || match (proof, drained_by) {
                (Some(_), Some(drain)) => format!(", not even by {}", named(&attempts[drain])),
                (Some(_), None) => format!(", and the queue was empty for the last {seconds:.1} s"),
                (None, _) if is_explained => {
                    "; a dequeue or drain whose answer is missing may have taken it".to_owned()
                }
                (None, _) => format!(
                    "; the history ends with {seconds:.1} s of empty answers, but only {} s of them, or a `drain` op, prove a loss",
                    must_be_empty_for.as_secs()
                ),
            };
            self.ledger.missing((entry, send), proof, why, self.findings);
        }
    }
}

fn may_have_taken(attempt: &Attempt<Op, Ret>) -> bool {
    attempt.op.may_have_taken(&attempt.outcome)
}
