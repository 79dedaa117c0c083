//! Generates, records and checks the operations of a run's workload.
//!
//! Each workload has its own operation and result types, and code that is generic over them is compiled once
//! per workload. To keep build times down, [`OpsOf`] holds that generic code, and the rest of the runner uses
//! it through the [`Ops`] trait object. It prefers plain loops, because every iterator adapter would be
//! compiled once per workload.
//!
//! The runner gets an operation from [`Ops::next`], has a client execute it, and returns it to [`Ops::end`].
//! The invocation is recorded before the client starts, and the outcome after the client finishes. The
//! recorded time interval therefore always covers the operation's real execution. At the end of the run,
//! [`Ops::check`] passes the history to the workload's checkers.

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use checker::{Assessment, Budget, Checker, Witness, Writes, assess_fully};
use history::{History, Key, Kind, Line, NemesisOp, Observation, Operation, Outcome, Pairing, Process};
use nemesis::{NodeId, Nodes};
use workload::registry::{Choice, Definition, OtherChecker, Translations, Visitor};
use workload::sql::Terms;
use workload::store::InvalidResponse;
use workload::{ClientSlots, Generator, OP_TIMEOUT, Remark, Slots, Turn, Workload};

use crate::cluster::interface::pending_op::{Cause, PendingOp};
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::execution::any_history::AnyHistory;
use crate::execution::final_check::{Checkable, Checked, FinalCheck};
use crate::execution::long_history::LongHistory;
use crate::execution::online_check::{AnyLine, Feeds, OnlineCheck};
use crate::execution::open_op::Open;
use crate::execution::read_round::ReadRound;
use crate::execution::recorder::{Meaning, PlainLine, Recorder};
use crate::execution::resources::{check_budget, max_resident_history};
use crate::execution::script::Script;
use crate::settings::options::{LoadOptions, ScriptedOp};
use crate::settings::secrets::Secrets;

/// A running workload, with its types erased. It generates operations, records their outcomes and checks the
/// history.
pub(crate) trait Ops: Send {
    /// Decides what the clients do next. For a new operation, records the invocation and returns the
    /// operation.
    fn next(&mut self) -> Result<Turn<PendingOp>, Error>;

    /// Records the outcome of an operation that a client executed. `invalid` is set if the server sent a
    /// response that no correct server could send.
    fn end(&mut self, process: Process, op: PendingOp, invalid: Option<InvalidResponse>)
    -> Result<(), Error>;

    /// Asks the generator to give priority to these kinds of operation.
    fn prefer(&mut self, ops: &[String]);

    /// Switches to the final reads. Called after all faults have been healed.
    fn conclude(&mut self);

    /// True if the workload has an operation that reads a single key. If it has none, [`Ops::unsettled_keys`]
    /// returns nothing, and [`Ops::begin_read_round`] reads nothing.
    fn can_read_keys(&self) -> bool;

    /// Returns the [keys that may have lost a write](Writes::unsettled_keys). These keys must be read again
    /// to confirm the loss.
    fn unsettled_keys(&mut self) -> Vec<(Key, Duration)>;

    /// Suspends the workload and starts a [`ReadRound`], which reads these keys. No operation may be in
    /// progress.
    fn begin_read_round(&mut self, keys: &[Key], max_failures: u32);

    /// Resumes the workload after a round of reads.
    fn end_read_round(&mut self);

    /// Returns the number of final reads that failed on every attempt.
    fn given_up(&self) -> usize;

    /// True if this client should be paused until its next operation.
    fn stands_still(&self, process: Process) -> bool;

    /// Returns a note about client pauses for the report. `times` is the number of pauses during the run.
    fn remark_on_pauses(&self, times: usize) -> Option<Remark>;

    /// Returns the client slots, which track the state of each client process.
    fn slots(&mut self) -> &mut Slots;

    /// True if the final reads should be repeated after killing and restarting all nodes.
    fn outlive_all_nodes(&self) -> bool;

    /// Sets the path of the history file. Operations of a [long history](LongHistory) can then be evicted
    /// from memory, because they can be read back from the file.
    fn rely_on_file(&mut self, history: PathBuf);

    /// Starts checking during the run. From now on, each recorded line is also sent to the checkers that can
    /// detect a violation before the history is complete.
    fn check_online(&mut self, online: &mut OnlineCheck);

    /// Checks the whole history.
    ///
    /// `may_lose_from` and `agreed_from` are line numbers in the history. From `may_lose_from` onward, the
    /// system is allowed to lose data. After `agreed_from`, the nodes hold the same data and only final reads
    /// remain.
    fn check(
        self: Box<Self>,
        online: OnlineCheck,
        may_lose_from: Option<u64>,
        agreed_from: Option<u64>,
    ) -> Checked;
}

/// Creates the [`Ops`] for the workload of this plan.
pub(crate) fn ops_of<'a>(plan: &Plan, recorder: &'a Recorder) -> Result<Box<dyn Ops + 'a>, Error> {
    let layout = &plan.layout;
    let choice = &plan.workload.clone().with_ops(Arc::clone(&layout.ops));
    let secrets = (!layout.ops.is_empty()).then(|| Arc::clone(&layout.secrets));
    let script = plan.load.script.as_deref();
    choice.entry().visit(Start { choice, plan, script, timeout: layout.timeouts.for_op(), secrets, recorder })
}

/// A visitor that builds the [`Ops`] once the concrete type of the workload is known.
struct Start<'p, 'a> {
    choice: &'p Choice,
    plan: &'p Plan,
    script: Option<&'p [ScriptedOp]>,
    timeout: Duration,
    secrets: Option<Arc<Secrets>>,
    recorder: &'a Recorder,
}

impl<'a> Visitor for Start<'_, 'a> {
    type Out = Result<Box<dyn Ops + 'a>, Error>;

    fn visit<W: Workload>(self, definition: Definition<W>) -> Self::Out {
        let LoadOptions { rate, isolation, stay_open, .. } = self.plan.load;
        let seed = self.plan.seed;
        // Adapt the workload to the faults and the isolation level of this run.
        let mut workload = definition.build(self.choice);
        if self.plan.faults.kinds().contains(&nemesis::Kind::Pause) {
            workload = workload.with_pauses();
        }
        if let Some(level) = self.plan.checked_level() {
            // Only a client that controls its transactions can keep them open.
            let stay_open = if self.plan.system.protocol().isolates() { stay_open } else { 0 };
            workload = workload.with_isolation(level, stay_open);
        }

        let translations = definition.translations();
        let sql = translations.table(&workload).map(|table| Terms { table, isolation, stays_open: 0 });
        // A script replays a fixed list of operations. Otherwise, operations are generated from the seed.
        let generator: Box<dyn Generator<Op = W::Op, Ret = W::Ret>> = match self.script {
            Some(ops) => Box::new(Script::new(ops, self.plan.concurrency())?),
            None => Box::new(workload::stagger(rate, seed, workload.generator(seed))),
        };
        let nodes = nemesis::cluster(self.plan.node_count());
        let concurrency = self.plan.concurrency();
        let ops = OpsOf::new(workload, translations, self.recorder, nodes, concurrency, generator);
        let other_checker = Some((definition.other_checker(), self.choice.clone()));
        let clients = ops.clients.persistent();
        Ok(Box::new(OpsOf {
            clients,
            sql,
            timeout: self.timeout,
            secrets: self.secrets,
            other_checker,
            ..ops
        }))
    }
}

/// A generator of this workload's ops.
type BoxedGenerator<'a, W> = Box<dyn Generator<Op = <W as Workload>::Op, Ret = <W as Workload>::Ret> + 'a>;

/// The implementation of [`Ops`] for the workload `W`.
pub(crate) struct OpsOf<'a, W: Workload> {
    workload: Arc<W>,
    translations: Translations<W>,
    recorder: &'a Recorder,
    clients: ClientSlots<BoxedGenerator<'a, W>>,
    /// The number of nodes that clients talk to.
    nodes: usize,
    /// The workload's normal generator, which is saved here while a `ReadRound` temporarily replaces it.
    suspended: Option<BoxedGenerator<'a, W>>,
    /// The part of the history that is in memory.
    pub(super) history: Pairing<W::Op, W::Ret>,
    /// Set if old operations may be evicted from memory.
    long: Option<LongHistory>,
    online: Feeds,
    sql: Option<Terms>,
    /// The time that a client waits for the outcome of an operation.
    timeout: Duration,
    secrets: Option<Arc<Secrets>>,
    /// A function that can override the default checkers, together with the workload flags that it takes as
    /// input.
    other_checker: Option<(OtherChecker<W>, Choice)>,
}

impl<'a, W: Workload> OpsOf<'a, W> {
    /// Creates the state for `concurrency` clients that execute the operations from `generator`.
    pub(crate) fn new(
        workload: W,
        translations: Translations<W>,
        recorder: &'a Recorder,
        nodes: Nodes,
        concurrency: usize,
        generator: BoxedGenerator<'a, W>,
    ) -> OpsOf<'a, W> {
        let nodes = history_ids(nodes);
        OpsOf {
            workload: Arc::new(workload),
            translations,
            recorder,
            nodes: nodes.len(),
            suspended: None,
            clients: ClientSlots::new(concurrency, nodes, generator),
            history: Pairing::default(),
            long: None,
            online: Feeds::default(),
            sql: None,
            timeout: OP_TIMEOUT,
            secrets: None,
            other_checker: None,
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<W::Op, W::Ret>>> {
        let other = self.other_checker.as_ref().and_then(|(find, choice)| find(choice));
        other.map_or_else(|| self.workload.checkers(), |other| vec![other])
    }

    fn observe(&mut self, line: PlainLine, kind: Kind<W::Op, W::Ret>) {
        self.push_nemesis();
        let PlainLine { index, time, process, node, key, .. } = line;
        let seen = Observation { index, time, process, node, key, kind };
        self.clients.observe(&seen);
        self.push(Line::Client(seen));
    }

    /// Adds the pending nemesis lines to the history. Their order relative to client lines doesn't matter.
    fn push_nemesis(&mut self) {
        for op in self.recorder.take_nemesis() {
            self.push(Line::Nemesis(op));
        }
    }

    fn push(&mut self, line: Line<W::Op, W::Ret>) {
        self.online.send(&|| Box::new(line.clone()));
        match &mut self.long {
            Some(long) => long.push(line, &mut self.history),
            None => self.history.push(line),
        }
    }
}

impl<W: Workload> Ops for OpsOf<'_, W> {
    fn next(&mut self) -> Result<Turn<PendingOp>, Error> {
        Ok(match self.clients.next(self.recorder.time().0) {
            Turn::Ask { process, node, key, mut op } => {
                if let Some(secrets) = &self.secrets
                    && let Some(call) =
                        (&mut op as &mut dyn Any).downcast_mut::<workload::application::Call>()
                {
                    secrets.conceal_passwords(call.arguments_mut());
                }
                let line = self.recorder.invoke(process, NodeId(node.0), key.clone(), op.invocation())?;
                self.observe(line, Kind::Invoke(op.clone()));
                let workload = Arc::clone(&self.workload);
                let sql = self.sql.map(|terms| Terms { stays_open: workload.stays_open(&op), ..terms });
                let open = Open::new(workload, self.translations, key.clone(), op);
                let mut pending = PendingOp::new(Box::new(open), self.timeout, sql);
                pending.secrets.clone_from(&self.secrets);
                Turn::Ask { process, node, key, op: pending }
            }
            Turn::Wait { until } => Turn::Wait { until },
            Turn::Done => Turn::Done,
        })
    }

    fn end(
        &mut self,
        process: Process,
        op: PendingOp,
        invalid: Option<InvalidResponse>,
    ) -> Result<(), Error> {
        let PendingOp { typed, since, cause, .. } = op;
        let Open { op, outcome, has_failed_condition, .. } = Open::<W>::downcast(typed);
        let has_conflict = has_failed_condition || cause == Some(Cause::Conflict);

        // An invalid response is quoted in the history, so remove any secrets from it.
        let invalid = invalid.map(|response| match &self.secrets {
            Some(secrets) => InvalidResponse(secrets.concealed(&response.0)),
            None => response,
        });

        // Record an invalid response as `info`. For any other response, let the workload adjust the outcome
        // that the client reported. For example, the lock workload turns a failed release into `info`.
        let was_ok = invalid.is_none() && matches!(outcome, Some(Outcome::Ok(_)));
        let outcome = if let Some(what) = &invalid {
            invalid_outcome(what)
        } else {
            let outcome = outcome.expect("a client records an outcome or returns an error");
            self.workload.taken(&op, outcome, since.elapsed()).map_err(Error::Client)?
        };
        let is_late_success = was_ok && matches!(outcome, Outcome::Info(_));
        // `cause` explains why the client reported `fail`. The workload may have changed that outcome to
        // `info` above, in which case the operation doesn't count as a conflict or a rejection.
        let has_failed = matches!(outcome, Outcome::Fail(_));
        let is_conflict = has_failed && has_conflict;
        let is_rejected = match &outcome {
            Outcome::Ok(ret) => op.is_write() && op.is_rejected(ret),
            _ => has_failed && cause == Some(Cause::Rejection),
        };
        if let Some(Cause::Doubt(why)) = &cause {
            self.recorder
                .add_doubt(format!("a check in the client failed at the op `{}`: {why}", op.invocation().f));
        }

        // Record the outcome. A conflict or a logout affects the process's next operation, so also report
        // those two events to `self.clients`.
        let meaning = Meaning {
            is_write: op.is_write(),
            is_read: op.is_read(),
            is_rejected,
            is_conflict,
            is_late_success,
        };
        let line =
            self.recorder.complete(process, outcome.map(|ret| op.completion(ret)), invalid, meaning)?;
        self.observe(line, outcome.into());
        if has_failed && cause == Some(Cause::Conflict) {
            self.clients.conflicted(process);
        }
        if cause == Some(Cause::Logout) {
            self.clients.end_login(process);
        }
        Ok(())
    }

    fn prefer(&mut self, ops: &[String]) {
        self.clients.prefer(ops);
    }

    fn conclude(&mut self) {
        self.clients.conclude();
        if let Some(long) = &mut self.long {
            long.conclude();
        }
    }

    fn can_read_keys(&self) -> bool {
        self.workload.read_of(&Key::new("")).is_some()
    }

    fn unsettled_keys(&mut self) -> Vec<(Key, Duration)> {
        if !self.can_read_keys() {
            return Vec::new();
        }
        self.push_nemesis();
        let checkers = self.checkers();
        match self.long.as_mut().filter(|long| long.has_dropped_ops()) {
            Some(long) => long.unsettled_keys(self.history.history(), &*checkers[0]),
            None => Writes::unsettled_keys(&self.history.history().untyped()),
        }
    }

    fn begin_read_round(&mut self, keys: &[Key], max_failures: u32) {
        let mut reads = Vec::new();
        for key in keys {
            if let Some(read) = self.workload.read_of(key) {
                reads.push(read);
            }
        }
        let round = ReadRound::new(reads, self.clients.count(), self.nodes, max_failures);
        self.suspended = Some(self.clients.replace_generator(Box::new(round)));
        self.clients.reopen();
    }

    fn end_read_round(&mut self) {
        if let Some(generator) = self.suspended.take() {
            self.clients.replace_generator(generator);
        }
    }

    fn given_up(&self) -> usize {
        self.clients.generator().given_up()
    }

    fn stands_still(&self, process: Process) -> bool {
        self.clients.generator().stands_still(process)
    }

    fn remark_on_pauses(&self, times: usize) -> Option<Remark> {
        self.workload.remark_on_pauses(times)
    }

    fn slots(&mut self) -> &mut Slots {
        &mut self.clients
    }

    fn outlive_all_nodes(&self) -> bool {
        self.workload.outlives_all_nodes()
    }

    fn rely_on_file(&mut self, history: PathBuf) {
        let has_other_checker =
            self.other_checker.as_ref().is_some_and(|(find, choice)| find(choice).is_some());
        if self.workload.retires_keys() && !has_other_checker {
            self.long = Some(LongHistory::new(history, max_resident_history()));
        }
    }

    fn check_online(&mut self, online: &mut OnlineCheck) {
        for checker in self.checkers() {
            if !checker.can_fail_early() {
                continue;
            }
            let budget = Budget { time: Duration::MAX, ..check_budget(0) };
            online.add(
                &mut self.online,
                Box::new(move |lines| {
                    let typed = |line: AnyLine| *line.downcast().expect("the lines are of this workload");
                    checker.watch(&mut lines.into_iter().map(typed), &budget, &mut |_| {}).verdict
                }),
            );
        }
    }

    fn check(
        mut self: Box<Self>,
        online: OnlineCheck,
        may_lose_from: Option<u64>,
        agreed_from: Option<u64>,
    ) -> Checked {
        self.push_nemesis();
        // Closing the channels tells the online checkers that the history is complete.
        self.online = Feeds::default();
        let checkers = self.checkers();
        let OpsOf { workload, history, long, recorder, .. } = *self;
        let found_online = online.conclude();

        // Keys that were evicted from memory are checked separately. Their results are merged in at the end.
        let mut history = history.finish();
        let mut omitted = None;
        if let Some(long) = long.filter(LongHistory::has_dropped_ops) {
            let (selected, others) = long.finish(&history, &*checkers[0]);
            history = selected;
            omitted = Some(others);
        }
        let budget = check_budget(recorder.tally().invoked);
        let check = FinalCheck { budget, may_lose_from, agreed_from, found_online, omitted };
        check.run(Box::new(Complete { workload, history, checkers }))
    }
}

/// The complete history of the workload `W`.
struct Complete<W: Workload> {
    workload: Arc<W>,
    history: History<W::Op, W::Ret>,
    checkers: Vec<Box<dyn Checker<W::Op, W::Ret>>>,
}

impl<W: Workload> Checkable for Complete<W> {
    fn history(&self) -> &dyn AnyHistory {
        &self.history
    }

    fn nemesis(&self) -> &[NemesisOp] {
        &self.history.nemesis
    }

    fn into_history(self: Box<Self>) -> Box<dyn AnyHistory> {
        Box::new(self.history)
    }

    fn checker_names(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for checker in &self.checkers {
            names.push(checker.name());
        }
        names
    }

    fn assess(&self, checker: usize, before: Option<u64>, budget: &Budget) -> Assessment {
        let part = before.map(|line| self.history.before(line));
        assess_fully(&*self.checkers[checker], part.as_ref().unwrap_or(&self.history), budget)
    }

    fn lost_commit(&self, agreed_from: u64) -> Option<Witness> {
        self.workload.lost(&self.history, agreed_from)
    }

    fn redeliveries(&self) -> Option<u64> {
        self.workload.redeliveries(&self.history)
    }
}

fn history_ids(nodes: Nodes) -> Vec<history::NodeId> {
    nodes.into_iter().map(|node| history::NodeId(node.0)).collect()
}

/// Returns the `info` outcome that the history records for an invalid response.
pub(crate) fn invalid_outcome<Ret>(response: &InvalidResponse) -> Outcome<Ret> {
    Outcome::Info(format!("invalid response: {response}"))
}

#[cfg(test)]
mod tests {
    use checker::Verdict;
    use checker::register::{Op, Ret};
    use workload::Registers;

    use super::*;

    #[test]
    fn loss_is_exempt_only_without_an_earlier_violation() {
        let read = |key, read: Option<u64>| (key, Op::Read, Ret::Value(read));
        let wrote = |key| (key, Op::Write(1), Ret::Written);
        // The reads that complete at indexes 3 (key `b`) and 7 (key `a`) are both stale. The checker reports
        // key `a` unless it only sees the earlier read.
        let all = [wrote("b"), read("b", None), wrote("a"), read("a", None)];
        let check = |may_lose_from| {
            let recorder = Recorder::new(tempfile::tempfile().unwrap());
            let registers = Registers::register();
            let generator = registers.generator(1);
            let mut ops = OpsOf::new(
                registers,
                Translations::NONE.with_store().with_redis(),
                &recorder,
                nemesis::cluster(1),
                1,
                generator,
            );
            for ((key, op, ret), index) in all.into_iter().zip(0..) {
                for (kind, index) in [(Kind::Invoke(op), 2 * index), (Kind::Ok(ret), 2 * index + 1)] {
                    let key = Some(Key::new(key));
                    ops.push(Line::Client(Observation {
                        index,
                        time: index,
                        process: Process(0),
                        node: None,
                        key,
                        kind,
                    }));
                }
            }
            let Checked { checks, is_exempt, .. } = Box::new(ops).check(
                OnlineCheck::new(tokio_util::sync::CancellationToken::new()),
                may_lose_from,
                None,
            );
            let Verdict::Invalid { witness } = &checks[0].verdict else { panic!("it is wrong") };
            (is_exempt, witness.prefix_ends)
        };
        assert_eq!(check(Some(2)), (true, 7));
        assert_eq!(check(Some(4)), (false, 3));
        assert!(!check(None).0);
    }
}
