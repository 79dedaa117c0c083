//! Checks whether the cluster still serves ops at the end of a run.
//!
//! The other rules only forbid wrong results, so a cluster that stops responding satisfies them. A *stall* is
//! a period at the end of a run in which some kind of op is invoked but never served. Each kind is tracked
//! separately, so reads don't make up for writes. Service by any node counts, since a follower may reject
//! every op.
//!
//! A run can also end in a stall because a fault is still active, or because recovery is slow. So after
//! faults, or if progress is required, clients continue past the time limit until each kind is served again
//! or [`RECOVERY_TIME`] has passed.

use std::collections::BTreeMap;

use history::{Invocation, Outcome};

use super::most_common_failure;
use super::typed::PlainAttempt;
use crate::driver::SECOND;
use crate::driver::random::real;
use crate::driver::record::Record;
use crate::driver::settings::DriverSettings;

/// The maximum time for which clients continue past the time limit. A Raft leader that backtracks by one
/// entry per heartbeat needs tens of seconds to recover.
pub(crate) const RECOVERY_TIME: u64 = 60 * SECOND;
/// The minimum number of unserved ops, and the minimum fault-free time that they span, for a cluster to count
/// as stuck. The time is below [`RECOVERY_TIME`], because ops of one kind may be rare.
const MIN_STUCK: (usize, u64) = (3, 30 * SECOND);
/// The minimum length of a stall that is worth reporting. If less than this much of the stall was free of
/// faults, the stall must also last for half of the run's time limit.
const MIN_NOTABLE_STALL: u64 = 3 * SECOND;
/// The thresholds for a stall: a number of unserved ops, and the time that they span. Reaching either is
/// enough.
const MIN_STALL: (usize, u64) = (10, 2 * SECOND);

/// A period at the end of a run in which some kind of op was no longer served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Stall {
    /// The time at which the stalled kind of op was last served, relative to the end of setup. 0 if it never
    /// was.
    pub(crate) since: u64,
    /// A human-readable description of the stall.
    pub(crate) sentence: String,
    /// True if the stall is too long to be explained by a fault near the end of the run.
    pub(crate) is_notable: bool,
    /// True if the stall lasted so long without a fault that the cluster is stuck rather than slow.
    pub(super) is_stuck: bool,
    /// The number of ops that were not served.
    pub(super) ops: usize,
}

/// True if the op may modify data.
pub(crate) fn is_write(invocation: &Invocation) -> bool {
    match invocation.f.as_str() {
        "broadcast" | "add" | "write" | "cas" | "send" => true,
        "txn" => invocation.value.as_array().into_iter().flatten().any(|step| step[0] != "r"),
        _ => false,
    }
}

/// Returns the label under which an op's progress is tracked. Returns `None` for the `kafka` ops `assign` and
/// `crash`, which only manage clients.
pub(crate) fn kind_of(invocation: &Invocation) -> Option<String> {
    match invocation.f.as_str() {
        "assign" | "crash" => None,
        "txn" if is_write(invocation) => Some("`txn` with a write".to_owned()),
        "txn" => Some("read-only `txn`".to_owned()),
        f => Some(format!("`{f}`")),
    }
}

/// True if an op succeeded, if a `read` or `cas` failed with error 20 (key absent), or if a `cas` failed with
/// error 22 (value differs). A transaction conflict doesn't count, because progress requires some transaction
/// to commit.
pub(crate) fn is_served<R>(invocation: &Invocation, outcome: &Outcome<R>, error_code: Option<i64>) -> bool {
    match outcome {
        Outcome::Ok(_) => true,
        Outcome::Fail(_) => {
            matches!((invocation.f.as_str(), error_code), ("read", Some(20)) | ("cas", Some(20 | 22)))
        }
        Outcome::Info(_) => false,
    }
}

/// The ops of one kind that were invoked after that kind was last served.
struct Unserved<'a> {
    kind: String,
    since: u64,
    /// The unserved ops, in invocation order. Never empty.
    ops: Vec<&'a PlainAttempt>,
}

/// Returns the most serious stall, if some kind of op was no longer being served at the end of the run.
pub(super) fn stall(settings: &DriverSettings, record: &Record) -> Option<Stall> {
    let mut by_kind: BTreeMap<String, Vec<&PlainAttempt>> = BTreeMap::new();
    for op in record.history.attempts.iter().filter(|op| op.completed.is_some()) {
        if let Some(kind) = kind_of(&op.op.0) {
            by_kind.entry(kind).or_default().push(op);
        }
    }
    let kinds = by_kind.len();
    let stalled: Vec<Unserved<'_>> =
        by_kind.into_iter().filter_map(|(kind, ops)| unserved(kind, ops, record)).collect();

    // If every kind of op has stalled, also describe them together as a single stall.
    let all_ops =
        record.history.attempts.iter().filter(|op| op.completed.is_some() && kind_of(&op.op.0).is_some());
    let all =
        if stalled.len() == kinds { unserved("op".to_owned(), all_ops.collect(), record) } else { None };
    let stalls = all.iter().chain(&stalled).map(|unserved| unserved.describe(settings, record));
    stalls.min_by_key(|stall| (!stall.is_stuck, !stall.is_notable))
}

fn unserved<'a>(kind: String, mut ops: Vec<&'a PlainAttempt>, record: &Record) -> Option<Unserved<'a>> {
    let error_code = |op: &PlainAttempt| record.error_codes.get(&op.invoked.index).copied();
    let served = ops.iter().filter(|op| is_served(&op.op.0, &op.outcome, error_code(op)));
    let last_served = served.filter_map(|op| op.completed).max_by_key(|at| at.index);
    ops.retain(|op| last_served.is_none_or(|at| op.invoked.index > at.index));
    ops.sort_by_key(|op| op.invoked.index);

    let is_stall = ops.len() >= MIN_STALL.0 || span(&ops) >= MIN_STALL.1;
    let since = last_served.map_or(0, |at| at.time.saturating_sub(record.began));
    is_stall.then_some(Unserved { kind, since, ops })
}

/// The time from the first invocation to the last completion.
pub(super) fn span(ops: &[&PlainAttempt]) -> u64 {
    let end = ops.iter().filter_map(|op| op.completed).map(|at| at.time).max();
    ops.first().zip(end).map_or(0, |(first, end)| end.saturating_sub(first.invoked.time))
}

/// True if a fault was active at some point between these two times.
pub(super) fn has_fault(record: &Record, from: u64, until: u64) -> bool {
    let mut faults = record.script.faults.iter();
    faults.any(|fault| record.began + fault.from < until && from < record.began + fault.until)
}

impl Unserved<'_> {
    fn describe(&self, settings: &DriverSettings, record: &Record) -> Stall {
        let calm_ops = self.longest_calm(record);
        let calm = span(calm_ops);
        let length = span(&self.ops);

        let seconds = |time: u64| real(time) / real(SECOND);
        let when = match calm {
            0 => "all under faults".to_owned(),
            _ if calm == length => "without any fault".to_owned(),
            _ => format!("{:.1} s of them without a fault", seconds(calm)),
        };
        let sentence = format!(
            "no {} was served after {:.1} s: clients asked again {} in {:.1} s, {when}; {}",
            self.kind,
            seconds(self.since),
            if self.ops.len() == 1 { "once".to_owned() } else { format!("{} times", self.ops.len()) },
            seconds(length),
            most_common_failure(record, self.ops.iter().copied())
        );
        Stall {
            since: self.since,
            sentence,
            is_notable: calm >= MIN_NOTABLE_STALL || length >= MIN_NOTABLE_STALL.max(settings.time_limit / 2),
            is_stuck: calm_ops.len() >= MIN_STUCK.0 && calm >= MIN_STUCK.1,
            ops: self.ops.len(),
        }
    }

    /// Returns the consecutive unserved ops that span the longest fault-free period.
    fn longest_calm(&self, record: &Record) -> &[&PlainAttempt] {
        let end = |op: &PlainAttempt| op.completed.unwrap_or(op.invoked).time;
        let is_calm = |op: &PlainAttempt| !has_fault(record, op.invoked.time, end(op));

        let stretches =
            self.ops.chunk_by(|op, next| is_calm(op) && !has_fault(record, op.invoked.time, end(next)));
        stretches.filter(|ops| is_calm(ops[0])).max_by_key(|ops| span(ops)).unwrap_or_default()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use checker::Budget;
    use history::{Completion, Kind, Line, Observation, Pairing, Plain, Process};
    use strum::VariantNames as _;

    use super::*;
    use crate::driver::journal::{Entry, Journal, LogLine};
    use crate::driver::record::{Ending, ProtocolError};
    use crate::driver::script::{Fault, PlannedFault, Script};
    use crate::driver::workloads::{Ends, Generator, Workload, rpc};
    use crate::driver::{DriverVerdict, check};

    const LENGTH: u64 = 80 * SECOND;
    const GAP: u64 = SECOND / 4;

    /// How an op ends: with success, with an error of this code, or without a reply.
    #[derive(Clone, Copy)]
    pub(crate) enum Reply {
        Ok,
        Error(i64),
        None,
    }

    /// Builds a record of sequential ops. `reply` chooses each op's outcome from its time and request.
    pub(crate) fn recorded(
        workload: Workload,
        reply: impl Fn(u64, &Invocation) -> Reply,
    ) -> (DriverSettings, Record) {
        let mut settings = DriverSettings::new(workload, 1);
        settings.needs_progress = true;
        let mut generator = Generator::new(&settings);
        let mut history = Pairing::default();
        let mut error_codes = BTreeMap::new();
        for number in 0..LENGTH / GAP {
            let time = number * GAP;
            let op = generator.next(time, 0, Process(0), &Ends::default());
            let outcome = match reply(time, &op.asked) {
                Reply::Ok => Outcome::Ok(Completion { value: op.asked.value.clone(), result: None }),
                Reply::Error(code) => {
                    error_codes.insert(2 * number, code);
                    rpc::failed(workload, &op, Some(code), rpc::describe_error(Some(code), ""))
                }
                Reply::None => rpc::failed(workload, &op, None, "no reply".to_owned()),
            };
            for (step, kind) in (0..).zip([Kind::Invoke(Plain(op.asked.clone())), outcome.into()]) {
                let index = 2 * number + step;
                let process = Process(number);
                let key = op.key.clone();
                history.push(Line::Client(Observation {
                    index,
                    time: time + step,
                    process,
                    node: None,
                    key,
                    kind,
                }));
            }
        }
        let record = Record {
            history: history.finish(),
            journal: Journal::default(),
            script: Script::default(),
            began: 0,
            ending: Ending::Complete,
            protocol_errors: Vec::new(),
            outage: None,
            error_codes,
        };
        (settings, record)
    }

    fn is_stuck(workload: Workload, reply: impl Fn(u64, &Invocation) -> Reply) -> bool {
        let (settings, record) = recorded(workload, reply);
        stall(&settings, &record).is_some_and(|stall| stall.is_stuck)
    }

    fn workloads() -> impl Iterator<Item = Workload> {
        Workload::VARIANTS.iter().map(|name| name.parse().unwrap())
    }

    #[test]
    fn permanent_timeouts_or_errors_are_stuck_in_every_workload() {
        let replies = [Reply::None].into_iter().chain([11, 13, 20, 22, 30].map(Reply::Error));
        for (workload, reply) in replies.flat_map(|reply| workloads().map(move |workload| (workload, reply)))
        {
            assert!(
                is_stuck(workload, |time, _| if time < 10 * SECOND { Reply::Ok } else { reply }),
                "{workload}"
            );
        }
    }

    #[test]
    fn reads_do_not_make_up_for_writes() {
        for workload in
            workloads().filter(|workload| ![Workload::Echo, Workload::UniqueIds].contains(workload))
        {
            for from in [0, 10 * SECOND] {
                let reply = |time, op: &Invocation| {
                    if time >= from && is_write(op) { Reply::Error(11) } else { Reply::Ok }
                };
                assert!(is_stuck(workload, reply), "{workload}");
            }
        }
    }

    #[test]
    fn slow_recovery_is_not_stuck() {
        for workload in workloads() {
            let outage = 10 * SECOND..70 * SECOND;
            let (settings, record) =
                recorded(workload, |time, _| if outage.contains(&time) { Reply::None } else { Reply::Ok });
            assert_eq!(stall(&settings, &record), None, "{workload}");
            assert!(!is_stuck(workload, |time, _| if time < 60 * SECOND { Reply::Ok } else { Reply::None }));
        }
    }

    #[test]
    fn data_dependent_errors_count_as_progress() {
        let rejecting = |_, op: &Invocation| match op.f.as_str() {
            "read" => Reply::Error(20),
            "cas" => Reply::Error(22),
            _ => Reply::Ok,
        };
        assert!(!is_stuck(Workload::LinKv, rejecting));
        let conflicts = |time, _: &Invocation| if time % SECOND == 0 { Reply::Ok } else { Reply::Error(30) };
        assert!(!is_stuck(Workload::TxnListAppend, conflicts));
    }

    #[test]
    fn time_under_faults_does_not_count() {
        let (settings, mut record) =
            recorded(Workload::LinKv, |time, _| if time < 10 * SECOND { Reply::Ok } else { Reply::None });
        record.script.faults.push(PlannedFault::new(30 * SECOND, 60 * SECOND, Fault::Loss { percent: 10 }));
        let stall = stall(&settings, &record).unwrap();
        assert!(stall.is_notable && !stall.is_stuck, "{stall:?}");
    }

    #[test]
    fn stall_decides_on_request_and_stack_trace_is_named() {
        let (mut settings, mut record) =
            recorded(Workload::LinKv, |time, _| if time < 10 * SECOND { Reply::Ok } else { Reply::None });
        let line =
            LogLine { time: 0, node: settings.nodes[0], text: "thread 'a' panicked at a.rs".to_owned() };
        record.journal.entries.push(Entry::Log(line));
        // Keep only the writes, so that the fake replies can't violate linearizability.
        record.history.attempts.retain(|op| op.op.0.f == "write");

        let verdict = check(&settings, &record, &Budget::default()).verdict;
        assert!(
            matches!(&verdict, DriverVerdict::Invalid(finding) if finding.rule == "no-progress"),
            "{verdict:?}"
        );
        settings.needs_progress = false;
        let results = check(&settings, &record, &Budget::default());
        assert_ne!(results.verdict.word(), "invalid");
        assert!(results.stall.unwrap().is_notable && results.remarks.concat().contains("stack trace"));
    }

    #[test]
    fn each_distinct_exception_has_its_own_remark() {
        let (settings, mut record) = recorded(Workload::Echo, |_, _| Reply::Ok);
        let traceback = |error: &str| {
            format!("Traceback (most recent call last):\n  File \"a.py\", line 3, in tick\n{error}")
        };
        let logs = [traceback("KeyError: 1"), traceback("ValueError: 2"), traceback("KeyError: 3")];
        for text in logs.join("\n").lines() {
            let line = LogLine { time: 0, node: settings.nodes[0], text: text.to_owned() };
            record.journal.entries.push(Entry::Log(line));
        }

        let remarks = check(&settings, &record, &Budget::default()).remarks;

        let start = "the log of n0 has a stack trace, so one of its threads may have died of";
        let expected =
            ["KeyError in tick (a.py:3): `KeyError: 1`", "ValueError in tick (a.py:3): `ValueError: 2`"];
        assert_eq!(remarks, expected.map(|end| format!("{start} {end}")));
    }

    #[test]
    fn uncaught_error_fails_a_strict_run() {
        let trace = "Traceback (most recent call last):\n  File \"a.py\", line 3, in tick\nKeyError: 1";
        let findings = |log: &str, strict| {
            let (mut settings, mut record) = recorded(Workload::Echo, |_, _| Reply::Ok);
            settings.strict = strict;
            for text in log.lines() {
                let line = LogLine { time: 0, node: settings.nodes[0], text: text.to_owned() };
                record.journal.entries.push(Entry::Log(line));
            }
            let results = check(&settings, &record, &Budget::default());
            results
                .findings()
                .map(|finding| format!("{}; {}", finding.signature(), finding.sentence))
                .collect::<Vec<_>>()
        };
        let uncaught = format!("Exception in thread Thread-1 (tick):\n{trace}\nserving");

        let expected =
            "dead-thread: KeyError in tick (a.py:3); a thread of n0 had an uncaught error: `KeyError: 1`";
        assert_eq!(findings(&uncaught, true), [expected]);
        assert_eq!(findings("thread 'timer' panicked at a.rs", true).len(), 1);
        assert!(findings(&uncaught, false).is_empty());
        for handled in [trace, "Unhandled exception in a handler", "n1 said: Exception in thread main"] {
            assert!(findings(handled, true).is_empty(), "{handled}");
        }
        let with_later_trace = findings(&format!("Exception in thread timers: oops\na\nb\n{trace}"), true);
        assert!(with_later_trace[0].ends_with("timers: oops`"), "{with_later_trace:?}");
    }

    #[test]
    fn symptom_that_affected_the_most_ops_comes_first() {
        let reply = |time, _: &Invocation| match time / SECOND {
            ..10 => Reply::Ok,
            10..79 => Reply::Error(11),
            _ => Reply::None,
        };
        let (mut settings, mut record) = recorded(Workload::LinKv, reply);
        settings.strict = true;
        record.history.attempts.retain(|op| op.op.0.f == "write");
        let protocol_error =
            |rule, ops| ProtocolError { rule, sentence: String::new(), count: ops, ops: (0..ops).collect() };
        record.protocol_errors = vec![protocol_error("rare", 1), protocol_error("common", 5)];

        let results = check(&settings, &record, &Budget::default());

        let rules: Vec<&str> = results.findings().map(|finding| finding.rule).collect();
        assert_eq!(rules, ["no-progress", "common", "rare"]);
        let sentence = results.verdict.reason().unwrap();
        assert!(sentence.contains("more ended with") && !sentence.contains("no reply"), "{sentence}");
    }

    #[test]
    fn each_broken_rule_is_a_finding() {
        let (mut settings, record) =
            recorded(Workload::Echo, |time, _| if time < 10 * SECOND { Reply::Ok } else { Reply::None });
        settings.availability = Some(0.9);

        let results = check(&settings, &record, &Budget::default());

        let rules: Vec<&str> = results.findings().map(|finding| finding.rule).collect();
        assert_eq!(rules, ["unanswered", "availability", "no-progress"]);
    }
}
