//! The report of one anomaly: the operations that prove it, its time span, and the faults active during that
//! span.

use std::time::Duration;

use checker_core::Witness;
use history::NodeId;
use serde::Serialize;

use super::account::Account;
use super::anomaly::{Anomaly, Example};
use super::clock::{Clock, Period, seconds};
use super::evidence::Evidence;
use super::{Circumstances, Leadership};
use crate::draw::bands::{Band, bands};
use crate::synopsis::Synopsis;

/// The maximum number of faults listed on the `faults: …` line. The JSON output lists all of them.
const MAX_NAMED_FAULTS: usize = 12;

/// The evidence of one kind of anomaly.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct AnomalyReport {
    anomaly: Option<String>,
    /// The name that earlier releases used for this anomaly, if it differed.
    #[serde(skip)]
    pub(super) former_name: Option<String>,
    /// A one-line description of the missed write and whether it was lost. `None` for other kinds of anomaly.
    #[serde(skip)]
    pub(super) detail: Option<String>,
    #[serde(skip)]
    is_cycle: bool,
    synopsis: Synopsis,
    #[serde(rename = "ops", serialize_with = "as_indexes")]
    witness: Witness,
    omitted_ops: usize,
    #[serde(flatten)]
    pub(super) context: Context,
}

/// The node, the leader and the faults at the time of an anomaly.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub(super) struct Context {
    /// The node whose response can't be explained.
    node: Option<NodeId>,
    /// The leader when `node` responded, if known.
    leader: Option<NodeId>,
    /// True if `node` was a former leader that another node had recently replaced.
    pub(super) deposed: bool,
    /// The time span of the anomaly, as in [`AnomalyReport::period`]. `None` if the history has no
    /// timestamps, or if no single response is to blame.
    #[serde(flatten)]
    period: Option<Period>,
    /// The faults that were active at some time of the period.
    pub(super) faults: Vec<FaultInPeriod>,
    /// The lines `leader: …` and `faults: …`.
    #[serde(skip)]
    pub(super) lines: Vec<String>,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct FaultInPeriod {
    fault: String,
    pub(super) from_s: f64,
    to_s: Option<f64>,
}

impl AnomalyReport {
    pub(super) fn new(
        evidence: &Evidence<'_>,
        anomaly: &Anomaly<'_>,
        leadership: Option<&Leadership>,
    ) -> AnomalyReport {
        let clock = Clock::new(evidence.history, leadership.is_some());
        let account = evidence.account(anomaly, clock);
        let context = Context::new(evidence, &account, leadership);

        let mut synopsis = account.synopsis;
        if let Some(period) = context.period {
            let circumstances = Circumstances::new(evidence.history, leadership, &evidence.assessment.names);
            synopsis.sentences.extend(circumstances.with_clock(account.clock).describe_period(period));
        }
        let detail = match &anomaly.example {
            Example::Miss(figure) if account.culprit == Some(figure.miss.read) => {
                Some(evidence.detail_of_miss(&figure.miss, clock))
            }
            _ => None,
        };
        let isolation = match &anomaly.example {
            Example::Objection(objection) => objection.isolation.as_ref(),
            Example::Miss(_) | Example::BadResult(_) => None,
        };
        AnomalyReport {
            anomaly: anomaly.name.map(str::to_owned),
            former_name: anomaly.name.and_then(|name| evidence.former_name(name)),
            detail,
            is_cycle: isolation.is_some_and(|isolation| isolation.is_cycle),
            synopsis,
            witness: account.ops,
            omitted_ops: account.omitted,
            context,
        }
    }

    /// The name of the anomaly, such as `stale read`. `None` if the contradiction couldn't be classified.
    pub fn name(&self) -> Option<&str> {
        self.anomaly.as_deref()
    }

    /// True if the anomaly is a cycle of transactions, such as `G-single`.
    pub fn is_cycle(&self) -> bool {
        self.is_cycle
    }

    /// The headline, sentences and figure, including the faults and leader changes around the anomaly.
    pub fn synopsis(&self) -> &Synopsis {
        &self.synopsis
    }

    /// The operations that the synopsis describes. They may differ from the witness of the verdict.
    pub fn witness(&self) -> &Witness {
        &self.witness
    }

    /// The start and end of the anomaly. For a stale read, for example, these are the invocation of the
    /// missed write and the completion of the read.
    pub fn period(&self) -> Option<(Duration, Duration)> {
        self.context.period.map(|Period { from, to }| (Duration::from_nanos(from), Duration::from_nanos(to)))
    }

    /// The number of operations that are part of the contradiction but are left out of its
    /// [witness](Self::witness).
    pub(crate) fn omitted(&self) -> usize {
        self.omitted_ops
    }
}

impl Context {
    fn new(evidence: &Evidence<'_>, account: &Account, leadership: Option<&Leadership>) -> Context {
        let mut context = Context::default();
        let Some(culprit) = account.culprit.map(|op| evidence.op(op)) else { return context };
        let Some(answered) = culprit.completed else { return context };
        context.node = culprit.node;
        if !account.clock.has_times() {
            return context;
        }

        // If the culprit is the lost write itself, no single read revealed the loss, so extend the period to
        // the end of the history.
        let is_shown_at_end = account.contradicted == account.culprit;
        let end = evidence.history.attempts.iter().filter_map(|op| op.completed).max().unwrap_or(answered);
        let earliest = account.ops.ops.iter().find(|op| op.needed || op.named);
        let first = account.contradicted.or_else(|| evidence.position(earliest?.invoked));
        let from = first.map_or(culprit, |op| evidence.op(op)).invoked.time;
        let period = Period { from, to: if is_shown_at_end { end.time } else { answered.time } };
        context.period = Some(period);

        let clock = account.clock.precise();
        let answering = Period { from: culprit.invoked.time, to: answered.time };
        if let Some(seen) = leadership.and_then(|all| all.during(answering, culprit.node, clock)) {
            context.leader = seen.leader;
            context.deposed = seen.is_deposed;
            context.lines.push(format!("leader: {}", seen.sentence));
        }
        context.add_faults(bands(&evidence.history.nemesis), period, clock);
        context
    }

    fn add_faults(&mut self, mut injected: Vec<Band>, period: Period, clock: Clock) {
        injected.retain(|fault| !fault.awaits);
        if injected.is_empty() {
            return;
        }
        injected.retain(|fault| fault.began <= period.to);
        let (earlier, within): (Vec<_>, Vec<_>) =
            injected.iter().partition(|fault| fault.ended.is_some_and(|end| end < period.from));

        let describe = |fault: &&Band| {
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
        let [from, to] = [period.from, period.to].map(|time| clock.time(time));
        self.lines.push(format!("faults: between {from} and {to}: {named}"));
        let within = within.into_iter().map(|fault| FaultInPeriod {
            fault: fault.name.clone(),
            from_s: seconds(fault.began),
            to_s: fault.ended.map(seconds),
        });
        self.faults = within.collect();
    }
}

fn as_indexes<S: serde::Serializer>(witness: &Witness, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(witness.ops.iter().map(|op| op.invoked))
}
