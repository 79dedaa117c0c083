//! Explains an invariant violation with a *story*: a timeline of the operations, log lines and faults that
//! concern an offending ID, such as the ID of a lost order.
//!
//! Most invariants are evaluated at the end of a run, so the time of a violation says nothing about its
//! cause. But the offending ID does. `ids` finds that ID's operations, this module adds its log lines to form
//! a [`Trace`], `ranking` compares the traces with the faults, and `narration` puts the result into words.
//! For faults at requests, `contents` finds stronger evidence than timing: the ID in the request or its
//! response.
//!
//! A story is only an explanation. It changes neither the time nor the faults of its finding, so a wrong
//! guess can't affect the coverage, `recheck` or `--known`. The reducer only uses it to choose what to try
//! first.

mod contents;
mod ids;
mod narration;
mod ranking;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::{Circumstances, Names, Story};
use history::{Attempt, History, Moment, Operation};
use itertools::Itertools as _;
use nemesis::{Effect, Fault, NodeId, RequestFault, Roles, Time};
use report::InjectedFault;
use serde_json::Value;
use workload::application::{self, OpSpec, Ops};

use self::ids::{Ids, Offender, Origin};
use self::narration::Narrator;
use self::ranking::{Baseline, Contents, FaultSpan, Impact};
use crate::logs::{IdMatcher, Mention, Mentions, Output};

/// The maximum number of offending IDs to trace. `MAX_OTHERS` limits the non-offending IDs that are traced
/// for comparison.
const MAX_OFFENDERS: usize = 200;
const MAX_OTHERS: usize = 100;
/// The time of a log line can be off by about this much.
const LOG_PRECISION: Duration = Duration::from_millis(50);

/// The data of a run, besides its history, that is needed to build a story (the timeline of an ID that
/// violates an invariant).
pub(super) struct Sources<'a> {
    pub(super) specs: &'a Ops,
    pub(super) roles: &'a Roles,
    pub(super) names: &'a Names,
    pub(super) circumstances: &'a Circumstances,
    pub(super) faults: &'a [InjectedFault],
    /// The bytes of the exchange that each request fault hit, keyed by the fault's `request.id`. They may
    /// contain secrets.
    pub(super) excerpts: BTreeMap<u64, &'a [u8]>,
    pub(super) output: Output<'a>,
    /// True if the invariant's query reached its row limit. IDs that are missing from its result may then
    /// violate the invariant too.
    pub(super) is_capped: bool,
}

/// The timeline of an offending ID (`story`), and the sentences and operations to add to the finding's
/// summary.
pub(super) struct Explanation {
    pub(super) story: Story,
    pub(super) sentences: Vec<String>,
    /// True if the run repeatedly injected one kind of fault into one type of request, and had no other
    /// faults. `sentences` then names that request.
    pub(super) names_request: bool,
    /// The history indexes of the operations that introduced the offending IDs. IDs that were matched only by
    /// a guess are left out.
    pub(super) ops: Vec<u64>,
}

/// An operation of the history, with its arguments and its result as JSON.
struct Op<'a> {
    f: String,
    spec: Option<&'a OpSpec>,
    arguments: Value,
    result: Value,
    /// For example, `ok` or `failed: status 409`.
    outcome: String,
    is_ok: bool,
    is_write: bool,
    process: history::Process,
    node: Option<NodeId>,
    invoked: Moment,
    completed: Option<Moment>,
}

/// The operations and log lines of one ID.
struct Trace<'a> {
    origin: &'a Origin<'a>,
    ops: Vec<&'a Op<'a>>,
    log: Mentions,
    /// For each line in `log`, true if its node was only serving reads of the ID at that time.
    is_from_read: Vec<bool>,
}

impl Sources<'_> {
    /// Explains a violation. `at` is the position in the history at which it was recorded. Returns `None` if
    /// the violation contains no ID that an operation used.
    pub(super) fn explain<O: Operation>(
        &self,
        violation: &application::Finding,
        at: Moment,
        history: &History<O, O::Ret>,
    ) -> Option<Explanation> {
        let earlier = history.attempts.iter().filter(|attempt| attempt.invoked.index < at.index);
        let ops = earlier.map(|attempt| Op::new(attempt, self.specs)).collect_vec();
        let is_named = |op: &&Op<'_>| {
            op.completed.iter().chain([&op.invoked]).any(|line| violation.ops.contains(&line.index))
        };
        let ids = Ids::new(&ops);
        let offenders = ids.offenders(violation, &ops.iter().filter(is_named).collect_vec());
        let first = offenders.first()?;

        // Collect acknowledged, non-offending IDs of the same kind as a baseline for normal behavior.
        let offending: BTreeSet<u64> =
            offenders.iter().map(|one| ids.origins[one.origin].op.invoked.index).collect();
        let kind = ids.origins[first.origin].kind();
        let others = ids.origins.iter().positions(|origin| {
            !self.is_capped
                && origin.kind() == kind
                && origin.op.is_ok
                && !offending.contains(&origin.op.invoked.index)
        });
        let others = others.map(|origin| Offender { origin, column: first.column.clone() }).collect_vec();
        let followed = sample(&offenders, MAX_OFFENDERS);
        let all = [followed.clone(), sample(&others, MAX_OTHERS)].concat();

        let end = Duration::from_nanos(at.time);
        let (traces, is_complete) = self.traces(&all, &ids, &ops, end);
        let (traces, others) = traces.split_at(followed.len());
        let faults = self.faults.iter().map(|fault| self.span(fault));
        let mut faults = faults.take_while(|fault| fault.began <= end).collect_vec();
        self.add_contents(&mut faults, &ids, &followed, &offending);
        let baseline = Baseline::new(others);
        let suspects = baseline.suspects(traces, &faults);

        // Choose the ID whose timeline is shown. Prefer an ID that the highest-ranked fault affected, and
        // break ties by the next faults in the ranking.
        let is_spared = |trace: &usize| suspects.iter().map(|one| !one.traces.contains(trace)).collect_vec();
        let shown = (0..traces.len()).min_by_key(is_spared)?;
        let narrator = Narrator {
            sources: self,
            trace: &traces[shown],
            offender: followed[shown],
            followed: traces.len(),
            others: others.len(),
            baseline: &baseline,
            faults: &faults,
            suspects: &suspects,
            is_complete,
        };
        let certain = offenders.iter().filter(|one| one.assumed_column().is_none());
        Some(Explanation {
            story: narrator.story(),
            sentences: narrator.sentences(),
            names_request: narrator.repeated_request_fault().is_some(),
            ops: certain.map(|one| ids.origins[one.origin].op.invoked.index).sorted().dedup().collect(),
        })
    }

    /// Sets each fault's `contents` to the IDs found in the request or response that it hit. `offending`
    /// holds the invocation indexes of all offending IDs, including those that are not in the `followed`
    /// sample.
    fn add_contents(
        &self,
        faults: &mut [FaultSpan],
        ids: &Ids<'_>,
        followed: &[&Offender],
        offending: &BTreeSet<u64>,
    ) {
        if self.excerpts.is_empty() {
            return;
        }
        let mut wanted = followed.iter().map(|offender| offender.origin).collect_vec();
        let is_offending = |origin: usize| offending.contains(&ids.origins[origin].op.invoked.index);
        if !self.is_capped {
            let kind = ids.origins[wanted[0]].kind();
            wanted.extend(ids.origins.iter().positions(|origin| origin.kind() == kind));
        }
        let excerpts = self.faults.iter().take(faults.len()).map(|fault| {
            let hit = fault.request.as_ref().map(|request| request.id);
            let bytes = hit.and_then(|hit| self.excerpts.get(&hit).copied());
            (fault.began.since(Time::default()), bytes.unwrap_or_default())
        });
        let results = contents::search(ids, &wanted, &excerpts.collect_vec());
        for (fault, found) in faults.iter_mut().zip(results) {
            let others = found.iter().filter(|position| !is_offending(wanted[**position])).count();
            fault.contents = Contents {
                offenders: found.range(..followed.len()).copied().collect(),
                others,
                has_only_others: others > 0 && others == found.len(),
            };
        }
    }

    /// Returns the trace of each ID up to the time `end`, and whether all output was searched.
    fn traces<'a>(
        &self,
        wanted: &[&Offender],
        ids: &'a Ids<'a>,
        ops: &'a [Op<'a>],
        end: Duration,
    ) -> (Vec<Trace<'a>>, bool) {
        let mut matcher = IdMatcher::default();
        let mut trace_by_origin = BTreeMap::new();
        for (trace, offender) in wanted.iter().enumerate() {
            for index in ids.with_aliases(offender.origin) {
                let mut labels = ids.labels(&ids.origins[index]);
                if index == offender.origin {
                    labels.extend(
                        offender.column.iter().map(|(name, _)| name.clone()).filter(|name| name != "id"),
                    );
                }
                matcher.add(trace, &ids.origins[index].field.text, &labels);
                trace_by_origin.entry(index).or_insert(trace);
            }
        }
        let mut ops_by_trace = vec![Vec::new(); wanted.len()];
        for op in ops {
            for trace in ids.used_by(op, true).iter().filter_map(|index| trace_by_origin.get(index)).unique()
            {
                ops_by_trace[*trace].push(op);
            }
        }

        // Search the logs only from the start of the write that created the ID. If the ID first appeared in a
        // read, its age is unknown, so search from the start of the run.
        let origins = wanted.iter().map(|offender| &ids.origins[offender.origin]).collect_vec();
        let created =
            |op: &Op<'_>| if op.is_write { op.start().saturating_sub(LOG_PRECISION) } else { Duration::ZERO };
        let periods = origins.iter().map(|origin| created(origin.op)..end).collect_vec();
        let (logs, is_complete) = self.output.search(&matcher, &periods);
        let traces = itertools::izip!(origins, ops_by_trace, logs)
            .map(|(origin, ops, log)| Trace::new(origin, ops, log));
        (traces.collect(), is_complete)
    }

    fn span(&self, injected: &InjectedFault) -> FaultSpan {
        let InjectedFault { fault, request, .. } = injected;
        let nodes = fault.nodes();
        let label = if fault.kind().is_generic() {
            self.roles.describe(fault)
        } else {
            format!("{} {}", fault.name(), self.roles.label(&nodes))
        };
        let restarts = fault.restarts_nodes();
        let heal_label =
            if restarts { format!("restart {}", self.roles.label(&nodes)) } else { format!("heal: {label}") };
        let label = request.as_ref().map_or(label, |request| request.sentence.clone());
        let impact = match fault {
            _ if restarts => Impact::Destroys,
            _ if matches!(injected.effect, Some(Effect::NotObserved(_))) => Impact::Unclear,
            Fault::Request { kind: RequestFault::DelayRequest, .. } => Impact::Delays,
            // Assume that commands and lost messages destroy work. For example, a custom fault may kill a
            // node.
            Fault::Maintenance { .. } | Fault::Request { .. } | Fault::Custom { .. } => Impact::Destroys,
            Fault::Clock { .. } => Impact::Unclear,
            _ => Impact::Delays,
        };
        let [began, effective, heal_requested, healed] =
            [injected.began, injected.effective, injected.heal_requested, injected.heal_effective]
                .map(|time| time.since(Time::default()));
        FaultSpan {
            kind: fault.name().to_owned(),
            request: request.as_ref().map(|request| {
                [&request.from, &request.to, &request.name].map(|text| history::printable(text).into_owned())
            }),
            label,
            heal_label,
            nodes,
            began,
            effective,
            heal_requested,
            healed,
            impact,
            contents: Contents::default(),
        }
    }
}

/// Returns at most `max` evenly spaced items.
fn sample<T>(items: &[T], max: usize) -> Vec<&T> {
    let count = items.len().min(max);
    (0..count).map(|index| &items[index * items.len() / count]).collect()
}

impl<'a> Op<'a> {
    fn new<O: Operation>(attempt: &Attempt<O, O::Ret>, specs: &'a Ops) -> Op<'a> {
        let invocation = attempt.op.invocation();
        let spec = specs.get(&invocation.f);
        let (outcome, result) = outcome_and_result(attempt);
        Op {
            f: invocation.f,
            spec,
            arguments: invocation.value,
            result,
            outcome,
            is_ok: attempt.ret().is_some(),
            is_write: spec.is_some_and(|spec| !spec.only_reads && !spec.is_final),
            process: attempt.process,
            node: attempt.node.map(|node| NodeId(node.0)),
            invoked: attempt.invoked,
            completed: attempt.completed,
        }
    }

    fn start(&self) -> Duration {
        Duration::from_nanos(self.invoked.time)
    }

    fn end(&self) -> Duration {
        Duration::from_nanos(self.completed.unwrap_or(self.invoked).time)
    }
}

/// Returns the outcome of an operation in words, and its result or null.
pub(super) fn outcome_and_result<O: Operation>(attempt: &Attempt<O, O::Ret>) -> (String, Value) {
    match &attempt.outcome {
        history::Outcome::Ok(ret) => {
            let completion = attempt.op.completion(ret);
            let changed = (completion.value != attempt.op.invocation().value).then_some(completion.value);
            ("ok".to_owned(), completion.result.or(changed).unwrap_or_default())
        }
        history::Outcome::Fail(why) => (format!("failed: {why}"), Value::Null),
        history::Outcome::Info(why) => (format!("outcome unknown: {why}"), Value::Null),
    }
}

impl<'a> Trace<'a> {
    fn new(origin: &'a Origin<'a>, ops: Vec<&'a Op<'a>>, log: Mentions) -> Trace<'a> {
        let is_from_read = |line: &Mention| {
            let is_active = |op: &&&Op<'_>| {
                op.node == Some(line.node)
                    && op.start() <= line.at + LOG_PRECISION
                    && line.at <= op.end() + LOG_PRECISION
            };
            ops.iter()
                .filter(is_active)
                .map(|op| op.is_write)
                .all_equal_value()
                .is_ok_and(|is_write| !is_write)
        };
        let is_from_read = log.lines.iter().map(is_from_read).collect();
        Trace { origin, ops, log, is_from_read }
    }

    fn writes(&self) -> impl Iterator<Item = &Op<'a>> {
        self.ops.iter().copied().filter(|op| op.is_write)
    }

    /// Returns the log lines that show work on the ID. Lines caused by reads are excluded, so that a polling
    /// client doesn't prolong the trace.
    fn work(&self) -> impl Iterator<Item = &Mention> {
        self.log.lines.iter().zip(&self.is_from_read).filter(|(_, is_read)| !**is_read).map(|(line, _)| line)
    }

    fn start(&self) -> Duration {
        self.work().map(|line| line.at).fold(self.origin.op.start(), Duration::min)
    }

    fn end(&self) -> Duration {
        let times = self.writes().map(Op::end).chain(self.work().map(|line| line.at));
        times.fold(self.origin.op.end(), Duration::max)
    }
}
