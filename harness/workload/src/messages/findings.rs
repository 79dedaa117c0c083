//! Counts the anomalies of a history by their kind, and makes a verdict of them.
//!
//! Every kind is reported, with one example: the first contradiction alone may be an allowed one that hides another.

use std::collections::BTreeMap;

use checker::{Assessment, By, Caveat, Fates, Verdict, Witness};
use history::{Attempt, Operation};

/// What can go wrong with a message, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Anomaly {
    Lost,
    Phantom,
    RefusedButDelivered,
    OffsetConflict,
    StoredTwice,
    DeliveredAfterAck,
    /// A dequeue has returned more messages than it asked for.
    OversizedBatch,
    Skip,
    Rewind,
    SendOrder,
    Divergence,
    UnflaggedRepeat,
    Overtaken,
    Unseen,
    /// A node has not returned a log up to its end.
    Unread,
    /// Only an answer that the history lacks could decide what has become of a message.
    Unanswered,
    Repeated,
    /// A message came again after a consumer had given it back.
    RepeatedAfterReturn,
    OvertakenByRedelivery,
    /// A skip or rewind between two polls of a member of a consumer group.
    Rebalanced,
    UnknownButDelivered,
}

/// What an anomaly means for the verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ruling {
    Invalid,
    Unknown,
    Allowed,
    /// Allowed, unless the user expects this guarantee.
    AllowedWithout(&'static str),
}

/// An anomaly in a sentence, and the positions of the ops that show it.
pub(crate) type Example = (String, Vec<usize>);

/// The anomalies of a history.
#[derive(Default)]
pub(crate) struct Findings {
    found: BTreeMap<Anomaly, (usize, Example)>,
    pub(crate) fates: Fates,
    /// Why the history cannot be checked at all.
    pub(crate) unfit: Option<String>,
}

impl Findings {
    /// Counts an anomaly. Only the first of its kind is described.
    pub(crate) fn add(&mut self, anomaly: Anomaly, example: impl FnOnce() -> Example) {
        self.found.entry(anomaly).or_insert_with(|| (0, example())).0 += 1;
    }

    #[cfg(test)]
    pub(crate) fn anomalies(&self) -> Vec<Anomaly> {
        self.found.keys().copied().collect()
    }

    /// `rule` says what each kind means, and what Jepsen calls it.
    pub(crate) fn assess<O: Operation>(
        self,
        attempts: &[Attempt<O, O::Ret>],
        rule: impl Fn(Anomaly) -> (Ruling, Option<&'static str>),
    ) -> Assessment {
        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
        if let Some(why) = self.unfit {
            assessment.caveat = Some(Caveat::Unfit(why));
            return assessment;
        }
        // The example of this kind becomes the reason for the verdict, so its remark does not repeat it.
        let first_with = |ruling| self.found.keys().copied().find(|anomaly| rule(*anomaly).0 == ruling);
        let decisive = first_with(Ruling::Invalid).or_else(|| first_with(Ruling::Unknown));
        for (anomaly, (count, (sentence, ops))) in self.found {
            let (ruling, of_jepsen) = rule(anomaly);
            let name =
                of_jepsen.map_or_else(|| anomaly.to_string(), |other| format!("{anomaly} (Jepsen: {other})"));
            let meaning = match ruling {
                Ruling::Invalid => "not allowed".to_owned(),
                Ruling::Unknown => "undecided".to_owned(),
                Ruling::Allowed => "allowed".to_owned(),
                Ruling::AllowedWithout(guarantee) => format!("allowed without --expect {guarantee}"),
            };
            let example =
                if Some(anomaly) == decisive { String::new() } else { format!("; for example, {sentence}") };
            assessment.remarks.push(format!("{name}: {count}, {meaning}{example}"));

            match (ruling, &assessment.verdict) {
                (Ruling::Invalid, Verdict::Valid { .. }) => {
                    let by = By { engine: By::MESSAGES.into(), since: "every message is sent once".into() };
                    let ops: Vec<_> = ops.iter().map(|op| &attempts[*op]).collect();
                    let witness = Witness::of_rule(by, format!("{anomaly}: {sentence}"), &ops);
                    assessment.verdict = Verdict::Invalid { witness: Box::new(witness) };
                }
                (Ruling::Unknown, _) if anomaly != Anomaly::Unseen => {
                    assessment.caveat.get_or_insert(Caveat::Unchecked(sentence));
                }
                (Ruling::Unknown, _) => {
                    let messages = if count == 1 { "message is" } else { "messages are" };
                    assessment.caveat = Some(Caveat::Unchecked(format!(
                        "{count} acknowledged {messages} unseen: {sentence}"
                    )));
                }
                _ => {}
            }
        }
        assessment.fates = Some(self.fates);
        assessment
    }
}

/// `process 3's dequeue at n1 (index 17)`.
pub(crate) fn named<O: Operation>(attempt: &Attempt<O, O::Ret>) -> String {
    let node =
        attempt.node.map(|node| format!(" at {}", history::printable(&node.name()))).unwrap_or_default();
    let index = attempt.completed.unwrap_or(attempt.invoked).index;
    format!("process {}'s {}{node} (index {index})", attempt.process.0, attempt.op.ask().f)
}

/// Whether the first op was acknowledged before the second one began.
pub(crate) fn is_before<O, R>(first: &Attempt<O, R>, second: &Attempt<O, R>) -> bool {
    acknowledged(first).is_some_and(|index| index < second.invoked.index)
}

/// The line that acknowledges an op.
pub(crate) fn acknowledged<O, R>(attempt: &Attempt<O, R>) -> Option<u64> {
    attempt.ret().and(attempt.completed).map(|at| at.index)
}
