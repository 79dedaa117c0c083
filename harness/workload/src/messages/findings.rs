//! Counts the anomalies in a queue or topic history by kind, and derives the verdict from them.
//!
//! Every kind is reported with one example, so that an allowed anomaly can't hide a violation. Each forbidden
//! kind becomes a finding, unless it is only a consequence of a different anomaly. For example, a consumer
//! has to skip a message that the broker has lost.

use std::collections::{BTreeMap, BTreeSet};

use checker::{Assessment, By, Caveat, Fates, Verdict, Witness};
use history::{Attempt, Operation};

/// The kinds of messaging anomaly, most severe first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Anomaly {
    Lost,
    /// A node keeps skipping an acknowledged message that another node returns.
    MissingAtNode,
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
    /// A node responded to the final reads of a log, but never returned the log's last message.
    Unread,
    /// A possible loss or reordering that can't be decided, because the history lacks the result of a dequeue
    /// or poll.
    Unanswered,
    Repeated,
    /// A message was redelivered after a consumer had requeued it.
    RepeatedAfterReturn,
    OvertakenByRedelivery,
    /// A consumer group member skipped or reread messages between two polls, which a rebalance can explain.
    Rebalanced,
    UnknownButDelivered,
}

impl Anomaly {
    /// Returns the name under which the anomaly appears in reports.
    fn finding_name(self, fates: &Fates) -> String {
        let words = self.to_string().replace('-', " ");
        match self {
            // No acknowledged send was lost. The missing message was seen by a consumer, but its send was
            // never acknowledged.
            Anomaly::Lost if fates.lost.is_empty() => "vanished message".to_owned(),
            Anomaly::Lost => "lost write".to_owned(),
            Anomaly::MissingAtNode => "message missing at a node".to_owned(),
            Anomaly::Skip => "skipped message".to_owned(),
            Anomaly::Rewind => "consumer rewind".to_owned(),
            Anomaly::SendOrder => "wrong send order".to_owned(),
            Anomaly::Phantom | Anomaly::Overtaken | Anomaly::Repeated => format!("{words} message"),
            Anomaly::RefusedButDelivered | Anomaly::StoredTwice | Anomaly::DeliveredAfterAck => {
                format!("message {words}")
            }
            _ => words,
        }
    }
}

/// Ranks the occurrences of an anomaly, from least to most relevant. The report uses the most relevant
/// occurrence as its example.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relevance {
    /// The occurrence is a consequence of a different anomaly.
    Consequence,
    /// The occurrence involves a message whose send wasn't acknowledged.
    Unacknowledged,
    Full,
}

/// The occurrences of one anomaly.
struct Occurrences {
    count: usize,
    relevance: Relevance,
    example: Example,
}

/// The effect of an anomaly on the verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ruling {
    Invalid,
    Unknown,
    Allowed,
    /// Allowed, because the user didn't request the named guarantee with `--expect`.
    AllowedWithout(&'static str),
}

/// A description of an anomaly, and the history positions of the ops involved.
pub(crate) type Example = (String, Vec<usize>);

/// The anomalies of a history.
#[derive(Default)]
pub(crate) struct Findings {
    found: BTreeMap<Anomaly, Occurrences>,
    /// The positions of the sends whose messages are known to be lost.
    pub(crate) lost_sends: BTreeSet<usize>,
    pub(crate) fates: Fates,
    /// Why the history cannot be checked at all.
    pub(crate) uncheckable_reason: Option<String>,
}

impl Findings {
    /// Runs `analyze` and returns its findings. If it finds lost messages, runs it again with those losses
    /// known from the start, because they can explain other anomalies.
    pub(crate) fn collect(analyze: impl Fn(&mut Findings)) -> Findings {
        let mut findings = Findings::default();
        analyze(&mut findings);
        if !findings.lost_sends.is_empty() {
            findings = Findings { lost_sends: findings.lost_sends, ..Findings::default() };
            analyze(&mut findings);
        }
        findings
    }

    /// Counts an anomaly that is not a consequence of another anomaly.
    pub(crate) fn add(&mut self, anomaly: Anomaly, example: impl FnOnce() -> Example) {
        self.add_with(anomaly, Relevance::Full, example);
    }

    /// Counts an anomaly. Keeps `example` only if this occurrence is more relevant than all earlier
    /// occurrences of the same kind.
    pub(crate) fn add_with(
        &mut self,
        anomaly: Anomaly,
        relevance: Relevance,
        example: impl FnOnce() -> Example,
    ) {
        match self.found.get_mut(&anomaly) {
            Some(known) if known.relevance >= relevance => known.count += 1,
            known => {
                let count = known.map_or(0, |known| known.count) + 1;
                self.found.insert(anomaly, Occurrences { count, relevance, example: example() });
            }
        }
    }

    /// Returns the relevance of an offset anomaly that involves these sends. If any of their messages was
    /// lost, the anomaly is only a consequence, because a broker reuses the offsets of lost messages.
    pub(crate) fn unless_lost(&self, sends: &[Option<usize>]) -> Relevance {
        let has_loss = sends.iter().flatten().any(|send| self.lost_sends.contains(send));
        if has_loss { Relevance::Consequence } else { Relevance::Full }
    }

    #[cfg(test)]
    pub(crate) fn anomalies(&self) -> Vec<Anomaly> {
        self.found.keys().copied().collect()
    }

    /// Builds the assessment. `rule` returns each kind's ruling, and Jepsen's name for that kind.
    pub(crate) fn assess<O: Operation>(
        self,
        attempts: &[Attempt<O, O::Ret>],
        rule: impl Fn(Anomaly) -> (Ruling, Option<&'static str>),
    ) -> Assessment {
        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
        if let Some(why) = self.uncheckable_reason {
            assessment.caveat = Some(Caveat::Uncheckable(why));
            return assessment;
        }
        // Find the anomaly that decides the verdict. Its example is shown as the verdict's reason, so it is
        // left out of the remarks.
        let first_with = |ruling| self.found.keys().copied().find(|anomaly| rule(*anomaly).0 == ruling);
        let decisive = first_with(Ruling::Invalid).or_else(|| first_with(Ruling::Unknown));
        for (anomaly, Occurrences { count, relevance, example: (sentence, ops) }) in self.found {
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

            match ruling {
                Ruling::Invalid if Some(anomaly) == decisive || relevance > Relevance::Consequence => {
                    let by = By { engine: By::MESSAGES.into(), since: "every message is sent once".into() };
                    let ops: Vec<_> = ops.iter().map(|op| &attempts[*op]).collect();
                    let witness = Witness::of_rule(by, format!("{anomaly}: {sentence}"), &ops);
                    assessment = assessment.with_violation(&anomaly.finding_name(&self.fates), witness);
                }
                Ruling::Unknown if anomaly != Anomaly::Unseen => {
                    assessment.caveat.get_or_insert(Caveat::Unchecked(sentence));
                }
                Ruling::Unknown => {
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

/// Describes an op, as in `process 3's dequeue at n1 (index 17)`.
pub(crate) fn named<O: Operation>(attempt: &Attempt<O, O::Ret>) -> String {
    let node = attempt.node.map_or_default(|node| format!(" at {}", history::printable(&node.name())));
    let index = attempt.completed.unwrap_or(attempt.invoked).index;
    format!("process {}'s {}{node} (index {index})", attempt.process.0, attempt.op.invocation().f)
}

/// Whether the first op was acknowledged before the second one began.
pub(crate) fn is_before<O, R>(first: &Attempt<O, R>, second: &Attempt<O, R>) -> bool {
    acknowledged(first).is_some_and(|index| index < second.invoked.index)
}

/// Returns the history index of the op's completion, if the op succeeded.
pub(crate) fn acknowledged<O, R>(attempt: &Attempt<O, R>) -> Option<u64> {
    attempt.ret().and(attempt.completed).map(|at| at.index)
}
