//! The checker of queues.

use std::collections::BTreeMap;

use checker::{Assessment, Budget, Checker, TimeUse, Verdict};
use history::{Attempt, History, Key};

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

    /// Without times, only a `drain` proves a loss.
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

    /// Each key is a queue of its own.
    pub(super) fn find(&self, attempts: &Attempts) -> Findings {
        let mut queues: BTreeMap<Option<&Key>, Vec<usize>> = BTreeMap::new();
        for (op, attempt) in attempts.iter().enumerate() {
            queues.entry(attempt.key.as_ref()).or_default().push(op);
        }
        let mut findings = Findings::default();
        for ops in queues.into_values() {
            let analysis = Analysis::of(self, attempts, ops, &mut findings);
            analysis.find_overtaken(&mut findings);
            analysis.find_missing(&mut findings);
        }
        findings
    }
}
