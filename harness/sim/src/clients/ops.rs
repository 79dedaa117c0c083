//! Generates, records and checks the operations of a simulated workload.
//!
//! Each workload has its own operation and result types. This module hides them behind two traits, so that
//! the rest of the simulator is compiled once per system instead of once per workload:
//!
//! - [`Ops`] turns each operation into one or more calls to a node, and interprets the replies.
//! - [`ClientHistory`] records the invocations and outcomes, and checks them at the end of the run.
//!
//! Other parts of the simulator deliver the calls and their replies.

use std::convert::Infallible;
use std::fmt::{Debug, Write as _};
use std::time::Duration;

use checker::proof::unproven;
use checker::{Budget, Checker, Verdict};
use history::{Key, Kind, Line, NemesisOp, Observation, Operation, Outcome, Pairing, Plain, Process, Writer};
use raft::Bugs;
use replica::Call;
use workload::store::InvalidResponse;
use workload::{ClientSlots, Generator, Turn, Workload};

use crate::checks::digest::Digest;
use crate::checks::outcome::SimOutcome;
use crate::clients::Counts;
use crate::shrink::recorded_ops::{ReplayOp, record};
use crate::system::{Machine, Next, QueryOf, ReplyOf, Responder, Simulated};

/// The step limit for checking one history. This many steps take about half a minute on a laptop. Unlike a
/// time limit, a step limit gives the same result on any machine.
const CHECK_STEPS: u64 = 50_000_000;
/// The memory limit for checking one history, in bytes. It is low because every core may be running a
/// checker.
const CHECK_MEMORY: usize = 256 << 20;

const WELL_FORMED: &str = "a recorded history is well formed";

/// A generator of operations of type `O`.
pub(crate) type OpSource<O> = Box<dyn Generator<Op = O, Ret = <O as Operation>::Ret>>;

/// Drives the operations of all simulated clients. Each client process has at most one operation in progress.
pub(crate) trait Ops<M: Machine> {
    /// Decides what the clients do next. For a new operation, records the invocation and returns its first
    /// call.
    fn next(&mut self, time: u64) -> Turn<Call<M::Query>>;

    /// Returns the most recent operation of a process.
    fn op(&self, process: Process) -> &dyn Debug;

    /// Interprets the outcome of a call. `changes` is true if the call [could have changed
    /// state](Machine::changes).
    fn answered(
        &mut self,
        time: u64,
        process: Process,
        changes: bool,
        outcome: replica::CallOutcome<M::Reply>,
        responder: Option<Responder<'_, M>>,
    ) -> Result<Then<M::Query>, InvalidResponse>;

    /// Returns the names of the [coverage scenarios](Machine::situations) that occur in the history.
    fn situations(&self) -> Vec<&'static str>;

    /// Returns the history so far.
    fn history(&self) -> &dyn ClientHistory;
    fn history_mut(&mut self) -> &mut dyn ClientHistory;
    fn into_history(self: Box<Self>) -> Box<dyn ClientHistory>;
}

/// The next step of an operation after one of its calls has completed.
pub(crate) enum Then<Q> {
    /// The operation is complete, and its outcome has been recorded.
    Over,
    /// The operation needs another call. The call goes to the given node. `None` means the same node as the
    /// previous call.
    Call(Call<Q>, Option<raft::NodeId>),
}

/// The history of a run.
pub(crate) trait ClientHistory {
    /// Records a nemesis event.
    fn nemesis(&mut self, time: u64, f: &str, value: serde_json::Value);

    /// Records that the current operation of a process ended with `fail` or `info`.
    fn end(&mut self, time: u64, process: Process, outcome: Outcome<Infallible>);

    /// Returns the last event in a printable form, and whether that event is an `info` outcome.
    fn last(&self) -> (&dyn Debug, bool);

    /// Switches to the final reads, which are sent to `nodes`. If `nodes` is empty, clients keep their
    /// current nodes.
    fn conclude(&mut self, nodes: Vec<history::NodeId>);

    /// Returns the number of final reads that failed on every attempt.
    fn given_up(&self) -> usize;

    /// True if no operation is in progress.
    fn idle(&self) -> bool;

    /// Returns the number of `ok`, `fail` and `info` outcomes so far.
    fn counts(&self) -> Counts;

    /// Checks the history and returns the result. If the run tested too little to reveal a bug, also returns
    /// a message that says what was missing.
    fn check(&self) -> (SimOutcome, Option<String>);

    /// Hashes every line of the history into `digest`.
    fn digest(&self, digest: &mut Digest);

    /// Returns the operations in a form that another run can replay.
    fn ops(&self, concurrency: usize) -> Vec<ReplayOp>;

    /// Serializes the history as JSON Lines.
    fn to_json(&self) -> Vec<u8>;
}

/// An operation, its key, and the state that its client keeps between calls.
type OpenOp<W> = (<W as Workload>::Op, Option<Key>, <W as Simulated>::Open);

/// The implementation of [`Ops`] for the workload `W`.
pub(crate) struct OpsOf<W: Simulated> {
    workload: W,
    /// The bugs that are enabled in the servers.
    bugs: Bugs,
    /// The most recent operation of each client.
    last: Vec<Option<OpenOp<W>>>,
    history: HistoryOf<W::Op>,
}

impl<W: Simulated> OpsOf<W> {
    /// Creates the state for `concurrency` clients, which connect to nodes 1 to `nodes`.
    pub(crate) fn new(
        workload: W,
        bugs: Bugs,
        source: OpSource<W::Op>,
        nodes: u16,
        concurrency: usize,
    ) -> OpsOf<W> {
        let history = HistoryOf {
            slots: ClientSlots::new(concurrency, (1..=nodes).map(history::NodeId).collect(), source),
            checkers: workload.checkers(),
            lines: Vec::new(),
            counts: Counts::default(),
            final_reads_from: usize::MAX,
        };
        OpsOf { workload, bugs, last: (0..concurrency).map(|_| None).collect(), history }
    }
}

impl<W: Simulated> Ops<W::Machine> for OpsOf<W> {
    fn next(&mut self, time: u64) -> Turn<Call<QueryOf<W>>> {
        match self.history.slots.next(time) {
            Turn::Ask { process, node, key, op } => {
                self.history.record(time, process, key.clone(), Kind::Invoke(op.clone()));
                let (call, state) = self.workload.begin(&op, key.as_ref(), self.bugs);
                self.last[self.history.slots.place(process)] = Some((op, key.clone(), state));
                Turn::Ask { process, node, key, op: call }
            }
            Turn::Wait { until } => Turn::Wait { until },
            Turn::Done => Turn::Done,
        }
    }

    fn op(&self, process: Process) -> &dyn Debug {
        let last = self.last[self.history.slots.place(process)].as_ref();
        &last.expect("the process has an op").0
    }

    fn answered(
        &mut self,
        time: u64,
        process: Process,
        changes: bool,
        outcome: replica::CallOutcome<ReplyOf<W>>,
        responder: Option<Responder<'_, W::Machine>>,
    ) -> Result<Then<QueryOf<W>>, InvalidResponse> {
        let last = self.last[self.history.slots.place(process)].as_mut();
        let (op, key, state) = last.expect("the process has an op");
        let next = self.workload.answered(op, key.as_ref(), state.clone(), changes, outcome, responder)?;
        let (call, node, next) = match next {
            Next::Over(outcome) => {
                self.history.record(time, process, None, outcome.into());
                return Ok(Then::Over);
            }
            Next::Again(call, next) => (call, None, next),
            Next::Elsewhere(node, call, next) => (call, Some(node), next),
        };
        *state = next;
        Ok(Then::Call(call, node))
    }

    fn situations(&self) -> Vec<&'static str> {
        W::situations(&self.history.lines)
    }

    fn history(&self) -> &dyn ClientHistory {
        &self.history
    }

    fn history_mut(&mut self) -> &mut dyn ClientHistory {
        &mut self.history
    }

    fn into_history(self: Box<Self>) -> Box<dyn ClientHistory> {
        Box::new(self.history)
    }
}

/// A history and its checkers, together with the state of the clients that generate the operations.
struct HistoryOf<O: Operation> {
    slots: ClientSlots<OpSource<O>>,
    checkers: Vec<Box<dyn Checker<O, O::Ret>>>,
    lines: Vec<Line<O, O::Ret>>,
    counts: Counts,
    /// The index of the line at which the final reads begin, or `usize::MAX` until then.
    final_reads_from: usize,
}

impl<O: Operation> HistoryOf<O> {
    /// Appends a client event to the history, and reports it to the generator.
    fn record(&mut self, time: u64, process: Process, key: Option<Key>, kind: Kind<O, O::Ret>) {
        match kind {
            Kind::Invoke(_) => {}
            Kind::Ok(_) => self.counts.ok += 1,
            Kind::Fail(_) => self.counts.fail += 1,
            Kind::Info(_) => self.counts.info += 1,
        }
        let index = self.lines.len() as u64;
        let node = Some(self.slots.node_of(process));
        let seen = Observation { index, time, process, node, key, kind };
        self.slots.observe(&seen);
        self.lines.push(Line::Client(seen));
    }

    /// Returns the last operation that this process invoked before the given line.
    fn op_before(&self, line: usize, process: Process) -> &O {
        let invoked = self.lines[..line].iter().rev().find_map(|line| match line {
            Line::Client(Observation { process: of, kind: Kind::Invoke(op), .. }) if *of == process => {
                Some(op)
            }
            _ => None,
        });
        invoked.expect(WELL_FORMED)
    }
}

impl<O: Operation<Ret: Debug> + Debug + 'static> ClientHistory for HistoryOf<O> {
    fn nemesis(&mut self, time: u64, f: &str, value: serde_json::Value) {
        let index = self.lines.len() as u64;
        self.lines.push(Line::Nemesis(NemesisOp { index, time, f: f.to_owned(), value, error: None }));
    }

    fn end(&mut self, time: u64, process: Process, outcome: Outcome<Infallible>) {
        let kind = match outcome {
            Outcome::Ok(never) => match never {},
            Outcome::Fail(why) => Kind::Fail(why),
            Outcome::Info(why) => Kind::Info(why),
        };
        self.record(time, process, None, kind);
    }

    fn last(&self) -> (&dyn Debug, bool) {
        match self.lines.last() {
            Some(Line::Client(seen)) => (&seen.kind, matches!(seen.kind, Kind::Info(_))),
            _ => (&"nothing", false),
        }
    }

    fn conclude(&mut self, nodes: Vec<history::NodeId>) {
        self.final_reads_from = self.lines.len();
        if !nodes.is_empty() {
            self.slots.talk_to(nodes);
        }
        self.slots.conclude();
    }

    fn given_up(&self) -> usize {
        self.slots.generator().given_up()
    }

    fn idle(&self) -> bool {
        self.slots.idle()
    }

    fn counts(&self) -> Counts {
        self.counts
    }

    fn check(&self) -> (SimOutcome, Option<String>) {
        let mut pairing = Pairing::default();
        self.lines.iter().cloned().for_each(|line| pairing.push(line));
        let history = pairing.finish();
        let budget = Budget { time: Duration::MAX, memory: CHECK_MEMORY, steps: CHECK_STEPS };
        let verdicts = self.checkers.iter().map(|checker| checker.check(&history, &budget));
        let outcome = verdicts.reduce(Verdict::and).map_or_else(
            || SimOutcome::Unknown("no checker exists for this workload".to_owned()),
            SimOutcome::from_verdict,
        );
        (outcome, unproven(&history))
    }

    fn digest(&self, digest: &mut Digest) {
        for line in &self.lines {
            write!(digest, "{line:?}").expect("hashing never fails");
        }
    }

    fn ops(&self, concurrency: usize) -> Vec<ReplayOp> {
        record(&self.lines, self.final_reads_from, concurrency)
    }

    fn to_json(&self) -> Vec<u8> {
        let mut writer = Writer::new(Vec::new());
        for (place, line) in self.lines.iter().enumerate() {
            let Observation { time, process, node, ref key, ref kind, .. } = *match line {
                Line::Client(seen) => seen,
                Line::Nemesis(op) => {
                    writer.line(Line::Nemesis(op.clone())).expect(WELL_FORMED);
                    continue;
                }
            };
            let outcome = match kind {
                Kind::Invoke(op) => {
                    writer
                        .invoke(time, process, node, key.clone(), Plain(op.invocation()))
                        .expect(WELL_FORMED);
                    continue;
                }
                // The serialized form of a result depends on its operation, so look up the invocation.
                Kind::Ok(ret) => Outcome::Ok(self.op_before(place, process).completion(ret)),
                Kind::Fail(why) => Outcome::Fail(why.clone()),
                Kind::Info(why) => Outcome::Info(why.clone()),
            };
            writer.complete(time, process, outcome).expect(WELL_FORMED);
        }
        writer.into_inner()
    }
}
