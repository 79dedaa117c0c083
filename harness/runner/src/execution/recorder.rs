//! Writes the history: the ops of clients and the actions of the nemesis.
//!
//! An invocation is written *before* the client sends the request, and an outcome *after* the client receives
//! the response. The recorded interval therefore contains the moment when the op took effect. If the harness
//! is killed, every request that was sent is already in the file.
//!
//! One lock orders all lines. The clock is read under that lock, so timestamps never decrease.

use std::collections::BTreeMap;
use std::fs::File;
use std::mem;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use history::{Completion, Invocation, Key, Kind, NemesisOp, Observation, Outcome, Plain, Process, Writer};
use nemesis::{NodeId, Nodes, Time};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use workload::store::InvalidResponse;

use crate::error::Error;
use crate::execution::coverage::op_log::{LoggedOp, LoggedOutcome, OpLog, Phase, Reason};
use crate::execution::coverage::symptoms::symptom;
use crate::execution::latency::Latencies;
pub(crate) use crate::execution::violations::Violation;
use crate::execution::violations::Violations;
use crate::settings::secrets::Secrets;

/// Numbers of ops by outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Counts {
    /// The number of ops that succeeded.
    pub ok: u64,
    /// The number of ops that definitely had no effect.
    pub fail: u64,
    /// The number of ops with an unknown outcome.
    pub info: u64,
}

/// The op statistics of a run so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    /// The outcome counts of all completed ops.
    pub(crate) counts: Counts,
    /// The outcome counts for each op name, such as `read`.
    pub(crate) by_f: BTreeMap<String, Counts>,
    /// The number of unsuccessful ops for each error message, for at most [`MAX_REASONS`] messages.
    pub(crate) reasons: BTreeMap<String, u64>,
    /// The number of ops that succeeded while a fault was active.
    pub(crate) ok_under_fault: u64,
    /// The number of invoked ops, including those still in flight.
    pub(crate) invoked: u64,
    /// The latencies of successful ops.
    pub(crate) latencies: Latencies,
}

impl Tally {
    /// Returns the number of ops that are in flight.
    pub(crate) fn open(&self) -> u64 {
        self.invoked - self.counts.ok - self.counts.fail - self.counts.info
    }
}

/// The maximum number of distinct error messages to count. Some contain a number that differs each time.
const MAX_REASONS: usize = 100;

/// A snapshot of op counts, for all clients and for the clients of selected nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientState {
    /// The number of ops invoked so far.
    pub(crate) invoked: u64,
    /// The number of ops in flight.
    pub(crate) open: u64,
    /// The number of ops in flight at the selected nodes.
    pub(crate) open_here: u64,
    /// The number of ops at the selected nodes that ended with an unknown outcome.
    pub(crate) lost_here: u64,
}

/// Records the history of a run, independently of the workload's types.
pub(crate) struct Recorder {
    start: Instant,
    secrets: Arc<Secrets>,
    inner: Mutex<Inner>,
    /// Whether a fault is being injected.
    injects: AtomicBool,
    /// How much later than planned the run ends, in nanoseconds.
    overtime: AtomicU64,
    /// Whether the clients must keep running past the time limit, because a fault may need a retry.
    is_open_ended: AtomicBool,
    /// When the last fault of the schedule was healed.
    schedule_end: OnceLock<Instant>,
}

struct Inner {
    writer: Writer<File, Plain>,
    /// The lines of the nemesis that [`Recorder::take_nemesis`] has not returned yet.
    nemesis: Vec<NemesisOp>,
    tally: Tally,
    open: BTreeMap<Process, Open>,
    /// How many ops ended as `info`, by node.
    lost: BTreeMap<NodeId, u64>,
    violations: Violations,
    /// How many faults are active.
    faults: usize,
    /// When the latest fault ended.
    last_heal: Time,
    log: OpLog,
    /// The first reason that a client reported for treating the run as inconclusive.
    doubt: Option<String>,
    /// How many writes each node has acknowledged.
    writes: BTreeMap<NodeId, u64>,
    /// The start of the fault schedule, relative to the start of the history.
    schedule_start: Duration,
}

/// A client process's in-flight op.
struct Open {
    began: u64,
    index: u64,
    f: String,
    node: NodeId,
    /// True if a fault was in effect when the op began.
    met_fault: bool,
}

/// The classification of a completed op, which its workload and its client supply.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "two describe the op, and three its outcome")]
pub(crate) struct Meaning {
    pub(crate) is_write: bool,
    pub(crate) is_read: bool,
    /// True if the system rejected the op because of the current data.
    pub(crate) is_rejected: bool,
    /// True if the op failed because of a conflict with a concurrent op.
    pub(crate) is_conflict: bool,
    /// True if the client reported a success, but the workload recorded `info` because it came too late.
    pub(crate) is_late_success: bool,
}

/// A client's history line, without the workload's types.
pub(crate) type PlainLine = Observation<Plain, Completion>;

impl Recorder {
    /// Creates a recorder that writes the history to `file`. Timestamps are relative to this call.
    pub(crate) fn new(file: File) -> Recorder {
        let inner = Inner {
            writer: Writer::new(file),
            nemesis: Vec::new(),
            tally: Tally::default(),
            open: BTreeMap::new(),
            lost: BTreeMap::new(),
            violations: Violations::default(),
            faults: 0,
            last_heal: Time::default(),
            log: OpLog::default(),
            doubt: None,
            writes: BTreeMap::new(),
            schedule_start: Duration::ZERO,
        };
        Recorder {
            start: Instant::now(),
            secrets: Arc::default(),
            inner: Mutex::new(inner),
            injects: AtomicBool::new(false),
            is_open_ended: AtomicBool::new(false),
            schedule_end: OnceLock::new(),
            overtime: AtomicU64::new(0),
        }
    }

    /// Returns a recorder that removes these secrets from the errors of ops.
    pub(crate) fn redacting(self, secrets: &Arc<Secrets>) -> Recorder {
        Recorder { secrets: Arc::clone(secrets), ..self }
    }

    /// Returns the time since the start of the history.
    pub(crate) fn time(&self) -> Time {
        Time::default().after(self.start.elapsed())
    }

    /// Converts a history time to an `Instant`.
    pub(crate) fn instant(&self, time: Time) -> Instant {
        self.start + Duration::from_nanos(time.0)
    }

    /// Records that the fault schedule starts now.
    pub(crate) fn start_schedule(&self) {
        self.lock().schedule_start = self.start.elapsed();
    }

    /// Returns the time since the start of the fault schedule.
    pub(crate) fn schedule_time(&self) -> Time {
        Time::default().after(self.start.elapsed().saturating_sub(self.lock().schedule_start))
    }

    /// Converts a schedule time to an `Instant`.
    pub(crate) fn schedule_instant(&self, time: Time) -> Instant {
        self.instant(time) + self.lock().schedule_start
    }

    /// Extends the run by `more`.
    pub(crate) fn add_overtime(&self, more: Duration) {
        self.overtime.fetch_add(Time::default().after(more).0, Ordering::Relaxed);
    }

    /// Sets whether the clients must keep running past the time limit.
    pub(crate) fn set_open_ended(&self, is_open_ended: bool) {
        self.is_open_ended.store(is_open_ended, Ordering::Release);
    }

    /// True if the clients must keep running past the time limit.
    pub(crate) fn is_open_ended(&self) -> bool {
        self.is_open_ended.load(Ordering::Acquire)
    }

    /// Notes that the schedule has no further fault.
    pub(crate) fn note_last_heal(&self) {
        self.schedule_end.get_or_init(Instant::now);
    }

    /// Returns the time at which the schedule finished, if it has.
    pub(crate) fn schedule_end(&self) -> Option<Instant> {
        self.schedule_end.get().copied()
    }

    /// How many writes have succeeded.
    pub(crate) fn writes(&self) -> u64 {
        self.lock().writes.values().sum()
    }

    /// How much later than planned the run ends.
    pub(crate) fn overtime(&self) -> Duration {
        Duration::from_nanos(self.overtime.load(Ordering::Relaxed))
    }

    /// Returns the start of the fault schedule, relative to the start of the history.
    pub(crate) fn schedule_start(&self) -> Duration {
        self.lock().schedule_start
    }

    /// Calls `read` with the log of completed ops. Recording blocks until it returns.
    pub(crate) fn with_log<T>(&self, read: impl FnOnce(&OpLog) -> T) -> T {
        read(&self.lock().log)
    }

    /// Describes how the ops after `since` differ from fault-free ops, if they clearly do. `nodes` are the
    /// targets of the fault.
    pub(crate) fn symptom(&self, since: Time, nodes: &Nodes) -> Option<String> {
        let inner = self.lock();
        let now = self.time();
        let open: Vec<_> = inner.open.values().map(|open| (open.node, now.since(Time(open.began)))).collect();
        symptom(&inner.log, &open, since, nodes)
    }

    /// Returns the nodes that had a client op in flight at any point after `since`.
    pub(crate) fn nodes_asked_since(&self, since: Time) -> Nodes {
        let inner = self.lock();
        let (_, ended) = inner.log.split_at(since);
        let mut nodes: Nodes = inner.open.values().map(|open| open.node).collect();
        nodes.extend(ended.iter().map(|op| op.node));
        nodes
    }

    /// Records a client's reason for treating the run as inconclusive. Only the first reason is kept.
    pub(crate) fn add_doubt(&self, doubt: String) {
        self.lock().doubt.get_or_insert(doubt);
    }

    /// Returns the first reason that was passed to [`Recorder::add_doubt`].
    pub(crate) fn doubt(&self) -> Option<String> {
        self.lock().doubt.clone()
    }

    /// Returns the number of writes that nodes other than `node` have acknowledged.
    pub(crate) fn writes_except_at(&self, node: NodeId) -> u64 {
        let inner = self.lock();
        let others = inner.writes.iter().filter(|(other, _)| **other != node);
        others.map(|(_, count)| count).sum()
    }

    /// Returns the op statistics so far.
    pub(crate) fn tally(&self) -> Tally {
        self.lock().tally.clone()
    }

    /// Returns the numbers of `ok`, `fail` and `info` outcomes so far.
    pub(crate) fn counts(&self) -> Counts {
        self.lock().tally.counts
    }

    /// Records that `process` invokes an op on `node`. The client may send only after this has returned.
    pub(crate) fn invoke(
        &self,
        process: Process,
        node: NodeId,
        key: Option<Key>,
        invocation: Invocation,
    ) -> Result<PlainLine, Error> {
        let mut inner = self.lock();
        let time = self.time().0;
        let f = invocation.f.clone();
        let seen =
            inner.writer.invoke(time, process, Some(history::NodeId(node.0)), key, Plain(invocation))?;
        let met_fault = inner.faults > usize::from(self.is_injecting());
        inner.open.insert(process, Open { began: time, index: seen.index, f, node, met_fault });
        inner.tally.invoked += 1;
        Ok(seen)
    }

    /// Records the outcome of the open op of `process`. `invalid` is set if no correct node could have sent
    /// the response.
    pub(crate) fn complete(
        &self,
        process: Process,
        mut outcome: Outcome<Completion>,
        invalid: Option<InvalidResponse>,
        meaning: Meaning,
    ) -> Result<PlainLine, Error> {
        let mut original_error = None;
        if let Outcome::Fail(why) | Outcome::Info(why) = &mut outcome {
            let redacted = self.secrets.concealed_log(why);
            original_error = Some(mem::replace(why, redacted));
        }
        let invalid = invalid.map(|response| InvalidResponse(self.secrets.concealed_log(&response.0)));
        let mut inner = self.lock();
        let seen = inner.writer.complete(self.time().0, process, outcome)?;
        let open = inner.open.remove(&process).expect("the writer rejects an outcome without an open op");
        inner.count(&open, &seen);
        inner.log(&open, &seen, meaning, original_error.as_deref());
        if let Some(response) = invalid {
            inner.violations.add(&response, open.index, &open.f, open.node, &seen);
        }
        Ok(seen)
    }

    /// Returns the earliest invalid responses. Only a limited number are kept.
    pub(crate) fn violations(&self) -> Vec<Violation> {
        self.lock().violations.first().to_vec()
    }

    /// Returns a finding for each kind of invalid response.
    pub(crate) fn findings(&self) -> Vec<report::Finding> {
        self.lock().violations.findings().to_vec()
    }

    /// Appends a nemesis event, such as a fault's injection, to the history, and returns its timestamp.
    pub(crate) fn nemesis(&self, f: &str, value: Value) -> Result<Time, Error> {
        let mut inner = self.lock();
        let time = self.time();
        let line = inner.writer.nemesis(time.0, f, value, None)?;
        inner.nemesis.push(line);
        Ok(time)
    }

    /// Returns the index that the next history line will get.
    pub(crate) fn next_index(&self) -> u64 {
        self.lock().writer.next_index()
    }

    /// Takes the nemesis lines that were recorded since the last call.
    pub(crate) fn take_nemesis(&self) -> Vec<NemesisOp> {
        mem::take(&mut self.lock().nemesis)
    }

    /// Records that a fault has become active.
    pub(crate) fn fault_began(&self) {
        self.lock().faults += 1;
    }

    /// Records whether an injection is in progress. Injections can take a long time.
    pub(crate) fn injects(&self, injects: bool) {
        self.injects.store(injects, Ordering::Relaxed);
    }

    /// Whether a fault is being injected at the moment.
    pub(crate) fn is_injecting(&self) -> bool {
        self.injects.load(Ordering::Relaxed)
    }

    /// Records that a fault is no longer active.
    pub(crate) fn fault_ended(&self) {
        let mut inner = self.lock();
        inner.faults -= 1;
        inner.last_heal = self.time();
        inner.log.note_heal();
    }

    /// Returns the current op counts, for all clients and for the clients of `nodes`.
    pub(crate) fn client_state(&self, nodes: &Nodes) -> ClientState {
        let inner = self.lock();
        let open_here = inner.open.values().filter(|open| nodes.contains(&open.node)).count();
        ClientState {
            invoked: inner.tally.invoked,
            open: inner.tally.open(),
            open_here: open_here as u64,
            lost_here: nodes.iter().filter_map(|node| inner.lost.get(node)).sum(),
        }
    }

    /// Ignores lock poisoning. A panic ends the run anyway, and the other threads should be able to finish.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn log(&mut self, open: &Open, seen: &PlainLine, meaning: Meaning, original_error: Option<&str>) {
        let Meaning { is_write, is_read, is_rejected, is_conflict, is_late_success } = meaning;
        let (outcome, error) = match &seen.kind {
            Kind::Fail(why) if is_rejected => (LoggedOutcome::Rejection, Some(why.as_str())),
            _ if is_rejected => (LoggedOutcome::Rejection, None),
            Kind::Ok(_) | Kind::Invoke(_) => (LoggedOutcome::Success, None),
            Kind::Fail(why) => (LoggedOutcome::Failure(Reason::from_message(why)), Some(why.as_str())),
            Kind::Info(why) => (LoggedOutcome::Unknown, Some(why.as_str())),
        };
        let began = Time(open.began);
        let phase = match self.faults {
            _ if began < self.last_heal => Phase::Transition,
            0 => Phase::Calm,
            _ if open.met_fault => Phase::Fault,
            _ => Phase::Transition,
        };
        let op = LoggedOp {
            began,
            ended: Time(seen.time),
            node: open.node,
            name: self.log.number_of(&open.f),
            is_write,
            is_read,
            phase,
            outcome,
            is_conflict,
            is_late_success,
            count: 1,
        };
        self.log.push_redacted(op, error, original_error.unwrap_or_default());
        if op.has_written() {
            *self.writes.entry(op.node).or_default() += 1;
        }
    }

    fn count(&mut self, open: &Open, seen: &PlainLine) {
        let of_f = self.tally.by_f.entry(open.f.clone()).or_default();
        for counts in [&mut self.tally.counts, of_f] {
            match seen.kind {
                Kind::Ok(_) => counts.ok += 1,
                Kind::Fail(_) => counts.fail += 1,
                Kind::Info(_) | Kind::Invoke(_) => counts.info += 1,
            }
        }
        if matches!(seen.kind, Kind::Ok(_)) {
            self.tally.latencies.add(Duration::from_nanos(seen.time - open.began));
            self.tally.ok_under_fault += u64::from(self.faults > 0);
        }
        if let Kind::Fail(why) | Kind::Info(why) = &seen.kind {
            let reasons = &mut self.tally.reasons;
            if let Some(count) = reasons.get_mut(why) {
                *count += 1;
            } else if reasons.len() < MAX_REASONS {
                reasons.insert(why.clone(), 1);
            }
        }
        if matches!(seen.kind, Kind::Info(_)) {
            *self.lost.entry(open.node).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;
    use crate::execution::violations::MAX_KEPT;

    fn op(f: &str) -> Invocation {
        Invocation { f: f.to_owned(), value: Value::Null }
    }

    fn ok() -> Outcome<Completion> {
        Outcome::Ok(Completion { value: Value::Null, result: None })
    }

    #[test]
    fn lines_are_in_the_file_when_a_call_returns() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.jsonl");
        let recorder = Recorder::new(File::create(&path).unwrap());
        let lines = || fs::read_to_string(&path).unwrap().lines().count();

        recorder.invoke(Process(0), NodeId(1), Some(Key::new("k0")), op("write")).unwrap();
        assert_eq!((lines(), recorder.tally().open()), (1, 1));
        recorder.nemesis("kill", json!({"nodes": ["n1"]})).unwrap();
        recorder.fault_began();
        recorder.complete(Process(0), ok(), None, Meaning::default()).unwrap();
        recorder.fault_ended();
        recorder.invoke(Process(0), NodeId(1), Some(Key::new("k0")), op("read")).unwrap();
        recorder
            .complete(Process(0), Outcome::Info("no answer within 1s".to_owned()), None, Meaning::default())
            .unwrap();
        assert_eq!(lines(), 5);

        assert_eq!((recorder.take_nemesis().len(), recorder.take_nemesis().len()), (1, 0));
        let tally = recorder.tally();
        assert_eq!(tally.counts, Counts { ok: 1, fail: 0, info: 1 });
        assert_eq!(tally.by_f["read"], Counts { ok: 0, fail: 0, info: 1 });
        assert_eq!((tally.ok_under_fault, tally.open()), (1, 0));
    }

    #[test]
    fn client_state_counts_open_and_lost_ops_by_node() {
        let directory = tempfile::tempdir().unwrap();
        let recorder = Recorder::new(File::create(directory.path().join("history")).unwrap());
        let ask = |process, node| recorder.invoke(Process(process), NodeId(node), None, op("read")).unwrap();
        let end = |process, outcome| {
            recorder.complete(Process(process), outcome, None, Meaning::default()).unwrap()
        };
        let lost = || Outcome::Info("lost".to_owned());
        for (process, node) in [(0, 1), (1, 2), (2, 1), (3, 1)] {
            ask(process, node);
        }
        end(0, lost());
        end(1, lost());
        end(2, Outcome::Fail("refused".to_owned()));
        let here = recorder.client_state(&[NodeId(1)].into());
        assert_eq!(here, ClientState { invoked: 4, open: 1, open_here: 1, lost_here: 1 });
        let elsewhere = recorder.client_state(&[NodeId(2), NodeId(3)].into());
        assert_eq!(elsewhere, ClientState { invoked: 4, open: 1, open_here: 0, lost_here: 1 });
    }

    #[test]
    fn invalid_response_is_a_violation_and_an_info() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.jsonl");
        let recorder = Recorder::new(File::create(&path).unwrap());
        for process in 0..2 * MAX_KEPT as u64 {
            recorder.invoke(Process(process), NodeId(2), Some(Key::new("k0")), op("read")).unwrap();
            let response = InvalidResponse("a value that no client wrote: `x`".to_owned());
            let outcome = Outcome::Info(format!("invalid response: {response}"));
            recorder.complete(Process(process), outcome, Some(response), Meaning::default()).unwrap();
        }
        let violations = recorder.violations();
        assert_eq!(violations.len(), MAX_KEPT);
        assert_eq!(
            violations[1].sentence,
            "n2 answered the read of k0 by process 1 (index 2) with a value that no client wrote: `x`"
        );
        assert_eq!(violations[1].index, 3);
        let lines = fs::read_to_string(&path).unwrap();
        assert_eq!(lines.matches("invalid response: a value that no client wrote").count(), 2 * MAX_KEPT);
        assert_eq!(recorder.counts().info, 2 * MAX_KEPT as u64);
    }

    #[test]
    fn retired_process_cannot_invoke_again() {
        let directory = tempfile::tempdir().unwrap();
        let recorder = Recorder::new(File::create(directory.path().join("history")).unwrap());
        recorder.invoke(Process(3), NodeId(1), None, op("read")).unwrap();
        recorder.complete(Process(3), Outcome::Info("lost".to_owned()), None, Meaning::default()).unwrap();
        let error = recorder.invoke(Process(3), NodeId(1), None, op("read")).unwrap_err();
        assert!(error.to_string().contains("needs a new process number"), "{error}");
        assert!(!error.is_users());
    }
}
