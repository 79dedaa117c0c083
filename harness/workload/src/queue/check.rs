//! Checks a queue history: finds the anomalies in each queue, and decides which of them are violations.

use std::collections::{BTreeMap, BTreeSet};

use checker::{Assessment, Budget, Checker, TimeUse, Verdict};
use history::{Attempt, History, Key, Process};

use super::analysis::Analysis;
use super::op::{Op, Ret};
use super::{EXACTLY_ONCE, FIFO, FLAGGED_REPEATS, Queue};
use crate::messages::{Anomaly, Findings, Ruling};

pub(super) type Attempts = [Attempt<Op, Ret>];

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

    /// Timestamps are optional, but without them only a `drain` op can prove that a message is lost.
    fn time_use(&self, _: &Op) -> TimeUse {
        TimeUse::Optional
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
            Anomaly::Unseen | Anomaly::Unanswered => (Ruling::Unknown, None),
            Anomaly::RepeatedAfterReturn | Anomaly::OvertakenByRedelivery => (Ruling::Allowed, None),
            Anomaly::UnknownButDelivered => (Ruling::Allowed, Some("recovered")),
            _ => (Ruling::Invalid, None),
        }
    }

    pub(super) fn find(&self, attempts: &Attempts) -> Findings {
        Findings::collect(|findings| {
            for ops in queues_of(attempts).into_values() {
                let analysis = Analysis::analyze(self, attempts, ops, findings);
                let taken_unseen = analysis.find_overtaken(findings);
                // A timed-out dequeue that explains a reordering can't also explain a loss. A non-FIFO queue
                // may reorder freely, so all of its timeouts remain available to explain losses.
                analysis.find_missing(if self.is_fifo { taken_unseen } else { 0 }, findings);
            }
        })
    }
}

/// Groups the ops by queue, with one queue per key. A `close` op is added to every queue that its process has
/// dequeued from.
fn queues_of(attempts: &Attempts) -> BTreeMap<Option<&Key>, Vec<usize>> {
    let mut queues: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    let mut consumed: BTreeMap<Process, BTreeSet<Option<&Key>>> = BTreeMap::new();
    let has_closes = attempts.iter().any(|attempt| matches!(attempt.op, Op::Close));
    for (op, attempt) in attempts.iter().enumerate() {
        let key = attempt.key.as_ref();
        match attempt.op {
            Op::Close if attempt.failed() => continue,
            Op::Close => {
                for key in consumed.remove(&attempt.process).unwrap_or_default() {
                    queues.entry(key).or_default().push(op);
                }
                continue;
            }
            Op::Dequeue(_) if has_closes => _ = consumed.entry(attempt.process).or_default().insert(key),
            _ => {}
        }
        queues.entry(key).or_default().push(op);
    }
    queues
}
