//! What is known about a contradiction beyond its ops: the name of the anomaly, the leader, and the faults.
//!
//! A wrong answer often comes long after its cause: the first read after a restart may fall into the next fault. So a
//! diagnosis names every fault from the contradicted op to the contradiction, and does not choose among them.

mod account;
mod anomaly;
mod circumstances;
mod clock;
mod leadership;
mod misses;

use std::time::Duration;

use history::{Attempt, History, NodeId, Operation};
use serde::Serialize;

use self::account::Account;
use self::anomaly::{Anomaly, Evidence};
pub(crate) use self::anomaly::{LOST_WRITE, MISSED_WRITE, STALE_READ};
pub use self::circumstances::Circumstances;
pub(crate) use self::clock::Period;
use self::clock::{Clock, seconds};
pub use self::leadership::Leadership;
use crate::assessment::Assessment;
use crate::evidence::draw::bands::{Fault, faults};
use crate::evidence::synopsis::Synopsis;
use crate::verdict::Witness;

/// How many faults a sentence names. JSON has all.
const MAX_NAMED_FAULTS: usize = 12;

/// The circumstances of a contradiction. Times are those of the history, in nanoseconds; JSON has seconds.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Diagnosis {
    /// The first of the `anomalies`.
    anomaly: Option<String>,
    anomalies: Vec<String>,
    /// Pairs of an anomaly and the name that earlier releases gave it.
    #[serde(skip)]
    former_names: Vec<(String, String)>,
    /// Pairs of an anomaly and what happened, unless the sentence of the witness says it all.
    #[serde(skip)]
    details: Vec<(String, String)>,
    /// The node that gave the answer that cannot be explained.
    node: Option<NodeId>,
    /// The leader at that time, if it is known.
    leader: Option<NodeId>,
    /// Whether `node` had lost its leadership.
    deposed: bool,
    /// From the beginning of the contradicted op to the contradiction; none for a history without times.
    #[serde(flatten)]
    pub(super) period: Option<Period>,
    /// The faults that were active at some time of the period.
    faults: Vec<FaultInPeriod>,
    /// The same for people, by topic.
    #[serde(skip)]
    pub(super) sentences: Vec<(&'static str, String)>,
    /// One for each of the `anomalies`, or else one for the witness.
    #[serde(skip)]
    accounts: Vec<Account>,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
struct FaultInPeriod {
    fault: String,
    from_s: f64,
    to_s: Option<f64>,
}

impl Diagnosis {
    /// Examines an invalid history. Returns `None` for any other verdict.
    ///
    /// A run passes its `leadership`, which may be empty. The sentences then count time as the history does, and
    /// otherwise from the first op.
    pub fn from_assessment<O: Operation>(
        history: &History<O, O::Ret>,
        assessment: &Assessment,
        leadership: Option<&Leadership>,
    ) -> Option<Diagnosis> {
        Some(Diagnosis::new(history, assessment.witness()?, assessment, leadership))
    }

    pub(crate) fn new<O: Operation>(
        history: &History<O, O::Ret>,
        witness: &Witness,
        assessment: &Assessment,
        leadership: Option<&Leadership>,
    ) -> Diagnosis {
        let clock = Clock::new(history, leadership.is_some());
        let is_in_witness = |op: &&Attempt<O, O::Ret>| {
            witness.ops.iter().any(|known| known.invoked == op.invoked.index && (known.needed || known.named))
        };
        let ops: Vec<_> = history.attempts.iter().filter(is_in_witness).collect();

        // The prefix of some checkers ends with the history, or at a line that is no answer.
        let ends_prefix =
            |op: &&Attempt<O, O::Ret>| op.completed.is_some_and(|at| at.index == witness.prefix_ends);
        let last_answer = ops.iter().copied().filter(|op| op.ret().is_some()).max_by_key(|op| op.completed);
        let culprit = ops.iter().copied().find(ends_prefix).or(last_answer);
        let culprit = culprit.or_else(|| history.attempts.iter().find(ends_prefix));
        let culprit = if witness.lacks_culprit() { None } else { culprit };
        let evidence = Evidence {
            history,
            witness,
            ops: &ops,
            culprit,
            fates: assessment.fates.as_ref(),
            totals: assessment.totals.as_deref(),
            isolation: assessment.isolation_anomaly.as_ref(),
            names: &assessment.names,
            clock,
        };
        // The rules don't apply if the caller has replaced the verdict.
        let violations = assessment.violations.split_first().filter(|((_, first), _)| first == witness);
        let anomalies = match violations {
            Some(((rule, _), _)) => vec![evidence.violation(rule)],
            None => evidence.anomalies(),
        };
        let mut diagnosis = Diagnosis::default();
        diagnosis.accounts.push(evidence.account(anomalies.first()));
        diagnosis.accounts.extend(anomalies.iter().skip(1).map(|anomaly| evidence.account(Some(anomaly))));
        for anomaly in &anomalies {
            diagnosis.add_anomaly(anomaly);
        }
        for (rule, witness) in violations.into_iter().flat_map(|(_, others)| others) {
            let anomaly = Anomaly { detail: Some(witness.sentence.clone()), ..evidence.violation(rule) };
            diagnosis.accounts.push(Evidence { witness, ..evidence }.account(Some(&anomaly)));
            diagnosis.add_anomaly(&anomaly);
        }

        // The leader and the faults are those of the main anomaly, which may lie outside the witness.
        let anomaly = anomalies.first();
        let of_anomaly = anomaly.and_then(|anomaly| anomaly.culprit);
        let culprit =
            of_anomaly.and_then(|at| history.attempts.iter().find(|op| op.invoked == at)).or(culprit);
        let Some((culprit, answered)) = culprit.and_then(|op| Some((op, op.completed?))) else {
            return diagnosis;
        };
        diagnosis.node = culprit.node;
        if !clock.has_times() {
            return diagnosis;
        }

        // A lost write may be the only op of its witness. Then the end of the history shows the loss.
        let contradicted = anomaly.and_then(|anomaly| anomaly.contradicted);
        let is_shown_at_end = contradicted == Some(culprit.invoked);
        let earliest = ops.iter().map(|op| op.invoked).min().unwrap_or(culprit.invoked);
        let end = history.attempts.iter().filter_map(|op| op.completed).max().unwrap_or(answered);
        let to = if is_shown_at_end { end.time } else { answered.time };
        let period = Period { from: contradicted.unwrap_or(earliest).time, to };
        diagnosis.period = Some(period);

        let main = &mut diagnosis.accounts[0];
        let circumstances = Circumstances::new(history, leadership, &assessment.names).with_clock(main.clock);
        main.synopsis.sentences.extend(circumstances.describe_period(period));

        let clock = clock.precise();
        let answering = Period { from: culprit.invoked.time, to: answered.time };
        if let Some(seen) = leadership.and_then(|all| all.during(answering, culprit.node, clock)) {
            (diagnosis.leader, diagnosis.deposed) = (seen.leader, seen.is_deposed);
            diagnosis.sentences.push(("leader", seen.sentence));
        }
        diagnosis.add_faults(history, period, clock);
        diagnosis
    }

    fn add_anomaly(&mut self, Anomaly { name, former_name, detail, .. }: &Anomaly) {
        self.anomaly.get_or_insert_with(|| name.clone());
        self.anomalies.push(name.clone());
        self.former_names.extend(former_name.clone().map(|former| (name.clone(), former)));
        self.details.extend(detail.clone().map(|detail| (name.clone(), detail)));
        let sentence = detail.as_ref().map_or_else(|| name.clone(), |detail| format!("{name}: {detail}"));
        self.sentences.push(("anomaly", sentence));
    }

    fn add_faults<O: Operation>(&mut self, history: &History<O, O::Ret>, period: Period, clock: Clock) {
        let mut injected = faults(&history.nemesis);
        injected.retain(|fault| !fault.awaits);
        if injected.is_empty() {
            return;
        }
        injected.retain(|fault| fault.began <= period.to);
        let (earlier, within): (Vec<_>, Vec<_>) =
            injected.iter().partition(|fault| fault.ended.is_some_and(|end| end < period.from));

        let describe = |fault: &&Fault| {
            let until = fault.ended.map_or_else(|| "the end".to_owned(), |end| clock.time(end));
            format!("{} ({} to {until})", fault.label, clock.time(fault.began))
        };
        let mut named: Vec<String> = within.iter().take(MAX_NAMED_FAULTS).map(describe).collect();
        if within.len() > MAX_NAMED_FAULTS {
            named.push(format!("and {} more", within.len() - MAX_NAMED_FAULTS));
        }
        let named = match earlier.iter().max_by_key(|fault| fault.ended) {
            _ if !named.is_empty() => named.join("; "),
            Some(last) => format!("none; the last one before was {}", describe(last)),
            None => "none, and none before".to_owned(),
        };
        let (from, to) = (clock.time(period.from), clock.time(period.to));
        self.sentences.push(("faults", format!("between {from} and {to}: {named}")));
        let within = within.into_iter().map(|fault| FaultInPeriod {
            fault: fault.name.clone(),
            from_s: seconds(fault.began),
            to_s: fault.ended.map(seconds),
        });
        self.faults = within.collect();
    }

    /// The name of the main anomaly, such as `stale read` or `G1c`. `None` unless the ops show which one it is.
    pub fn anomaly(&self) -> Option<&str> {
        self.anomaly.as_deref()
    }

    /// The names of all anomalies that the history proves, with the main one first. That is `lost write` if there is one.
    pub fn anomalies(&self) -> impl Iterator<Item = &str> {
        self.anomalies.iter().map(String::as_str)
    }

    /// The name that earlier releases gave to one of the [anomalies](Diagnosis::anomalies), if it was different. For
    /// example, a stale read of a list used to be `G-single-realtime`. This never returns `stale read`.
    pub fn former_name(&self, anomaly: &str) -> Option<&str> {
        self.former_names.iter().find(|(name, _)| name == anomaly).map(|(_, former)| former.as_str())
    }

    /// Describes one of the [anomalies](Diagnosis::anomalies). Returns `None` if the sentence of the witness does that.
    pub fn detail(&self, anomaly: &str) -> Option<&str> {
        self.details.iter().find(|(name, _)| name == anomaly).map(|(_, detail)| detail.as_str())
    }

    pub(super) fn has(&self, anomaly: &str) -> bool {
        self.anomalies().any(|name| name == anomaly)
    }

    /// When the contradicted op began, and when the contradiction was complete.
    pub fn period(&self) -> Option<(Duration, Duration)> {
        self.period.map(|Period { from, to }| (Duration::from_nanos(from), Duration::from_nanos(to)))
    }

    /// When the first fault began that was active in that period.
    pub fn first_fault(&self) -> Option<Duration> {
        self.faults.first().and_then(|fault| Duration::try_from_secs_f64(fault.from_s).ok())
    }

    /// Returns the synopsis of the main anomaly, with the faults and leader changes around it.
    pub fn synopsis(&self) -> Synopsis {
        self.synopses().next().cloned().unwrap_or_default()
    }

    /// Returns a synopsis for each of the [anomalies](Diagnosis::anomalies), or a single one if none has a name.
    pub fn synopses(&self) -> impl Iterator<Item = &Synopsis> {
        self.accounts.iter().map(|account| &account.synopsis)
    }

    /// For each of the [synopses](Diagnosis::synopses), returns the indexes at which its operations were invoked.
    pub fn op_indexes(&self) -> impl Iterator<Item = Vec<u64>> {
        self.accounts.iter().map(|account| account.ops.ops.iter().map(|op| op.invoked).collect())
    }

    /// The operations that the [synopsis](Diagnosis::synopsis) describes. They may not be those of the checker's witness.
    pub(crate) fn described_ops(&self) -> Option<&Witness> {
        self.accounts.first().map(|account| &account.ops)
    }

    /// The lines `anomaly: …`, `leader: …` and `faults: …`, as far as these are known.
    pub fn lines(&self) -> Vec<String> {
        self.sentences.iter().map(|(topic, sentence)| format!("{topic}: {sentence}")).collect()
    }
}

#[cfg(test)]
mod tests;
