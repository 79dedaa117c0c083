//! Executes a generator's ops. [`ClientSlots`](workload::ClientSlots) picks the process and node, a client
//! sends the op, and the recorder adds it to the history.
//!
//! Each client is a connection that belongs to one process. When a process is retired, its replacement opens
//! a new connection, so that it can't receive a late response to the old op.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use history::{Completion, Key, Process};
use nemesis::{NodeId, Nodes, Time};
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use workload::{Remark, Turn};

use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{Client, ClientError};
use crate::cluster::probe::Leadership;
use crate::error::Error;
use crate::execution::ops::Ops;
use crate::execution::recorder::Recorder;

/// How long clients continue after a fault that was injected late.
const FAULT_OVERLAP: Duration = Duration::from_millis(500);

/// The next step when no more ops can be invoked right now.
enum Rest {
    /// Wait for an op to complete. If a time is given, also wake up then, because another op may be due.
    Until(Option<Time>),
    /// The phase is over.
    Over,
}

/// The reason that the clients stopped invoking ops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// The workload's generator has no more ops.
    Done,
    /// The deadline of the phase passed.
    OutOfTime,
    /// The run was cancelled.
    Cancelled,
}

/// A completed op and its client.
struct Ended {
    process: Process,
    node: NodeId,
    client: Box<dyn Client>,
    op: PendingOp,
    result: Result<(), ClientError>,
}

/// An idle client, with its process and the node that it is connected to.
type Idle = (Process, NodeId, Box<dyn Client>);

/// A function that creates a client for the given node.
type Connect<'a> = Box<dyn Fn(NodeId, &Endpoints) -> Box<dyn Client> + Send + Sync + 'a>;

/// Drives a run's clients: assigns ops to them, and records the outcomes.
pub(crate) struct Drive<'a> {
    ops: &'a mut dyn Ops,
    connect: Connect<'a>,
    recorder: &'a Recorder,
    nodes: BTreeMap<NodeId, Endpoints>,
    /// The idle clients, by client slot.
    clients: Vec<Option<Idle>>,
    /// Receives leadership changes. Only set if clients send all ops to the leader.
    leader: Option<watch::Receiver<Leadership>>,
    open: FuturesUnordered<BoxFuture<'static, Ended>>,
    /// The number of times that a client was deliberately paused.
    pub(crate) stood_still: usize,
}

impl<'a> Drive<'a> {
    /// Creates a driver that executes `ops` against these nodes.
    pub(crate) fn new(
        ops: &'a mut dyn Ops,
        connect: impl Fn(NodeId, &Endpoints) -> Box<dyn Client> + Send + Sync + 'a,
        recorder: &'a Recorder,
        nodes: BTreeMap<NodeId, Endpoints>,
    ) -> Drive<'a> {
        let clients = (0..ops.slots().count()).map(|_| None).collect();
        let connect = Box::new(connect);
        let open = FuturesUnordered::new();
        Drive { ops, connect, recorder, nodes, clients, leader: None, open, stood_still: 0 }
    }

    /// Makes all further ops go to the most recently known leader.
    pub(crate) fn follow(&mut self, mut leader: watch::Receiver<Leadership>) {
        leader.mark_changed();
        self.leader = Some(leader);
    }

    /// Invokes the clients' first ops, and waits for them to complete.
    pub(crate) async fn warm_up(&mut self, cancel: &CancellationToken) -> Result<(), Error> {
        // Keep invoking ops until the first op completes. Until then, each op goes to a different client,
        // which starts that client's program.
        while let Rest::Until(due) = self.dispatch()? {
            let due = due.map(|time| self.recorder.instant(time));
            tokio::select! {
                () = cancel.cancelled() => return Ok(()),
                Some(ended) = self.open.next() => {
                    self.end(ended)?;
                    break;
                }
                () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now).into()), if due.is_some() => {}
            }
        }
        while let Some(Some(ended)) = cancel.run_until_cancelled(self.open.next()).await {
            self.end(ended)?;
        }
        Ok(())
    }

    /// Executes ops until the generator is done or the deadline passes, then waits for in-flight ops.
    pub(crate) async fn run(&mut self, deadline: Instant, cancel: &CancellationToken) -> Result<End, Error> {
        self.run_until(cancel, || deadline).await
    }

    /// Like [`Drive::run`], but extends the deadline by any time that the schedule spends waiting, such as
    /// for failovers. If a fault is still being injected, clients continue until shortly afterwards, so that
    /// the fault overlaps with some ops.
    ///
    /// If `ends_with_schedule` is set, the phase ends shortly after the schedule's last heal.
    pub(crate) async fn run_beside_faults(
        &mut self,
        deadline: Instant,
        ends_with_schedule: bool,
        cancel: &CancellationToken,
    ) -> Result<End, Error> {
        let recorder = self.recorder;
        let mut after_injection = deadline;
        let latest = || {
            if ends_with_schedule && let Some(healed) = recorder.schedule_end() {
                return healed + FAULT_OVERLAP;
            }
            if recorder.is_injecting() || recorder.is_open_ended() {
                after_injection = Instant::now() + FAULT_OVERLAP;
            }
            after_injection.max(deadline + recorder.overtime())
        };
        self.run_until(cancel, latest).await
    }

    async fn run_until(
        &mut self,
        cancel: &CancellationToken,
        mut deadline: impl FnMut() -> Instant,
    ) -> Result<End, Error> {
        let mut end = End::Done;
        loop {
            let deadline = deadline();
            // Check the deadline on every iteration, because a steady stream of outcomes would starve the
            // timer.
            if end == End::Done && Instant::now() >= deadline {
                end = End::OutOfTime;
                self.ops.slots().close();
            }
            let Rest::Until(wake) = self.dispatch()? else { return Ok(end) };
            let wake = wake.map_or(deadline, |time| self.recorder.instant(time).min(deadline));
            tokio::select! {
                biased;
                () = cancel.cancelled() => return Ok(End::Cancelled),
                Some(ended) = self.open.next() => self.end(ended)?,
                () = tokio::time::sleep_until(wake.into()), if end == End::Done => {}
            }
        }
    }

    /// Waits for in-flight ops, without invoking new ones.
    pub(crate) async fn drain(&mut self, cancel: &CancellationToken) -> Result<End, Error> {
        self.run(Instant::now(), cancel).await
    }

    /// Reads these keys at every node, and skips a node after `max_failures` failures in a row. All earlier
    /// ops must have ended, unless the run is cancelled.
    pub(crate) async fn read_at_every_node(
        &mut self,
        keys: &[Key],
        max_failures: u32,
        deadline: Instant,
        cancel: &CancellationToken,
    ) -> Result<End, Error> {
        if cancel.is_cancelled() {
            return Ok(End::Cancelled);
        }
        self.ops.begin_read_round(keys, max_failures);
        let end = self.run(deadline, cancel).await?;
        // If the reads were cancelled, don't switch back to the workload's generator, because they may still
        // be in flight. No further ops will run anyway.
        if end != End::Cancelled {
            self.ops.end_read_round();
        }
        Ok(end)
    }

    /// True if the workload can read a single key.
    pub(crate) fn can_read_keys(&self) -> bool {
        self.ops.can_read_keys()
    }

    /// Returns the [keys whose final reads are inconclusive](checker::Writes::unsettled_keys).
    pub(crate) fn unsettled_keys(&mut self) -> Vec<(Key, Duration)> {
        self.ops.unsettled_keys()
    }

    /// Resumes invoking ops after a phase has reached its deadline.
    pub(crate) fn go_on(&mut self) {
        self.ops.slots().reopen();
    }

    /// Asks the workload to invoke these kinds of op soon.
    pub(crate) fn prefer(&mut self, ops: &[String]) {
        self.ops.prefer(ops);
    }

    /// Gives ops only to the clients of `node` for a while.
    pub(crate) fn give_head_start(&mut self, node: NodeId, length: Duration) {
        let until = self.recorder.time().after(length);
        self.ops.slots().give_head_start(history::NodeId(node.0), until.0);
    }

    /// Spreads the clients over these nodes, starting with their next ops.
    pub(crate) fn talk_to(&mut self, nodes: &Nodes) {
        self.ops.slots().talk_to(nodes.iter().map(|node| history::NodeId(node.0)).collect());
    }

    /// Switches the workload to its final reads. Call this after all faults are healed.
    pub(crate) fn conclude(&mut self) {
        self.ops.conclude();
    }

    /// The number of final reads that never got a response.
    pub(crate) fn given_up(&self) -> usize {
        self.ops.given_up()
    }

    /// Returns the workload's comment for the report on how often clients were deliberately paused, if it has
    /// one.
    pub(crate) fn remark_on_pauses(&self) -> Option<Remark> {
        self.ops.remark_on_pauses(self.stood_still)
    }

    /// Invokes ops until no process is free or the generator has to wait.
    fn dispatch(&mut self) -> Result<Rest, Error> {
        if let Some(leadership) = &mut self.leader
            && leadership.has_changed().unwrap_or(false)
            && let Some(leader) = leadership.borrow_and_update().leader
        {
            self.ops.slots().talk_to(vec![history::NodeId(leader.0)]);
        }
        loop {
            match self.ops.next()? {
                Turn::Ask { process, node, op, .. } => self.begin(process, NodeId(node.0), op),
                Turn::Wait { until } => return Ok(Rest::Until(until.map(Time))),
                Turn::Done => return Ok(Rest::Over),
            }
        }
    }

    fn begin(&mut self, process: Process, node: NodeId, mut op: PendingOp) {
        let known = self.clients[self.ops.slots().place(process)].take();
        // Reuse the slot's client only for the same process and node, and not if this op closes the client.
        // Dropping the old client closes its connection.
        let ends_client = op.typed.ends_client();
        let mut client =
            match known.filter(|(owner, target, _)| *owner == process && *target == node && !ends_client) {
                Some((_, _, client)) => client,
                None => (self.connect)(node, &self.nodes[&node]),
            };
        self.open.push(Box::pin(async move {
            let result = if ends_client {
                op.record_completion(&Completion { value: Value::Null, result: None })
            } else {
                client.perform(&mut op).await
            };
            Ended { process, node, client, op, result }
        }));
    }

    fn end(&mut self, ended: Ended) -> Result<(), Error> {
        let Ended { process, node, mut client, op, result } = ended;
        let invalid = match result {
            Ok(()) => None,
            Err(ClientError::InvalidResponse(what)) => Some(what),
            Err(ClientError::Program(why)) => return Err(Error::Client(why)),
        };
        self.ops.end(process, op, invalid)?;
        if self.ops.stands_still(process) {
            client.stand_still();
            self.stood_still += 1;
        }
        self.clients[self.ops.slots().place(process)] = Some((process, node, client));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use checker::register::{Op, Ret};
    use futures_util::FutureExt as _;
    use futures_util::future::ready;
    use history::{Attempt, History, Kind, Observation, Operation as _};
    use workload::registry::Translations;
    use workload::store::InvalidResponse;
    use workload::{FIRST_BACKOFF, Generator, Next, Now, Registers};

    use super::*;
    use crate::execution::ops::OpsOf;

    /// The op for which [`Scripted`] returns an invalid response.
    const INVALID_OP: Op = Op::Write(13);

    /// A mock client: a read is `ok`, a compare-and-set is `fail`, and a write is `info`.
    struct Scripted;

    fn scripted(_: NodeId, _: &Endpoints) -> Box<dyn Client> {
        Box::new(Scripted)
    }

    impl Client for Scripted {
        fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
            let invocation = pending.invocation().1;
            ready(match invocation.f.as_str() {
                "write" if invocation == INVALID_OP.invocation() => {
                    Err(InvalidResponse("42".to_owned()).into())
                }
                "read" => pending.record_completion(&Completion { value: Value::Null, result: None }),
                "write" => {
                    pending.unknown("lost".to_owned());
                    Ok(())
                }
                _ => {
                    pending.failed("refused".to_owned());
                    Ok(())
                }
            })
            .boxed()
        }
    }

    /// A generator that assigns the same op to the first free process, `times` times.
    struct Same {
        op: Op,
        times: usize,
        seen: Seen,
    }

    type Seen = Arc<Mutex<Vec<Observation<Op, Ret>>>>;

    impl Generator for Same {
        type Op = Op;
        type Ret = Ret;

        fn next(&mut self, now: Now<'_>) -> Next<Op> {
            match (self.times, now.free) {
                (0, _) => Next::Done,
                (_, []) => Next::Wait { until: None },
                (_, [process, ..]) => {
                    self.times -= 1;
                    Next::Invoke { process: *process, key: None, op: self.op }
                }
            }
        }

        fn observe(&mut self, seen: &Observation<Op, Ret>) {
            self.seen.lock().unwrap().push(seen.clone());
        }

        fn conclude(&mut self) {}
    }

    fn recorder() -> Arc<Recorder> {
        Arc::new(Recorder::new(tempfile::tempfile().unwrap()))
    }

    /// Creates the ops of a `Same` generator with `slots` client slots.
    fn ops(recorder: &Recorder, op: Op, times: usize, slots: usize) -> (OpsOf<'_, Registers>, Seen) {
        let seen = Seen::default();
        let same = Box::new(Same { op, times, seen: Arc::clone(&seen) });
        let ops = OpsOf::new(
            Registers::register(),
            Translations::NONE.with_store().with_redis(),
            recorder,
            nemesis::cluster(3),
            slots,
            same,
        );
        (ops, seen)
    }

    fn nodes() -> BTreeMap<NodeId, Endpoints> {
        let endpoints = Endpoints::at(([127, 0, 0, 1], 9).into());
        nemesis::cluster(3).into_iter().map(|node| (node, endpoints.clone())).collect()
    }

    /// Executes `op` a total of `times` times, using four client slots on three nodes.
    async fn asked(op: Op, times: usize) -> (History<Op, Ret>, Vec<Observation<Op, Ret>>) {
        let recorder = recorder();
        let (mut ops, seen) = ops(&recorder, op, times, 4);
        let far = Instant::now() + Duration::from_mins(1);
        let end =
            Drive::new(&mut ops, scripted, &recorder, nodes()).run(far, &CancellationToken::new()).await;
        assert_eq!(end.unwrap(), End::Done);
        let seen = seen.lock().unwrap().clone();
        assert_eq!(recorder.violations().len(), if op == INVALID_OP { times } else { 0 });
        (ops.history.finish(), seen)
    }

    fn processes(attempts: &[Attempt<Op, Ret>]) -> Vec<u64> {
        let mut processes: Vec<u64> = attempts.iter().map(|attempt| attempt.process.0).collect();
        processes.sort_unstable();
        processes.dedup();
        processes
    }

    #[tokio::test]
    async fn retired_process_is_replaced_by_the_next_number_of_its_slot() {
        let (history, _) = asked(Op::Write(1), 12).await;
        // Check only the first four process IDs exactly, because the later ones depend on backoff timing.
        let processes = processes(&history.attempts);
        assert_eq!((processes.len(), &processes[..4]), (12, &[0, 1, 2, 3][..]));
        let invoked =
            |process| history.attempts.iter().find(|attempt| attempt.process == Process(process)).unwrap();
        assert!(
            processes[4..].iter().all(|&next| invoked(next).invoked > invoked(next - 4).completed.unwrap())
        );
    }

    #[tokio::test]
    async fn only_one_node_gets_ops_during_its_head_start() {
        let recorder = recorder();
        let (mut ops, seen) = ops(&recorder, Op::Read, 6, 4);
        let mut drive = Drive::new(&mut ops, scripted, &recorder, nodes());
        drive.give_head_start(NodeId(2), Duration::from_hours(1));
        let end = drive.run(Instant::now() + Duration::from_mins(1), &CancellationToken::new()).await;
        assert_eq!(end.unwrap(), End::Done);
        assert!(seen.lock().unwrap().iter().all(|line| line.node == Some(history::NodeId(2))));
    }

    #[tokio::test]
    async fn invalid_response_ends_its_op_and_not_the_run() {
        let (_, seen) = asked(INVALID_OP, 6).await;
        assert_eq!(seen.iter().filter(|seen| matches!(seen.kind, Kind::Info(_))).count(), 6);
    }

    #[tokio::test]
    async fn process_keeps_its_number_and_node_after_ok_and_fail() {
        for op in [Op::Read, Op::Cas { from: 1, to: 2 }] {
            let (history, _) = asked(op, 8).await;
            assert_eq!(processes(&history.attempts), [0, 1, 2, 3]);
        }
        for attempt in asked(Op::Write(1), 12).await.0.attempts {
            let node = u16::try_from(attempt.process.0 % 3).unwrap() + 1;
            assert_eq!(attempt.node, Some(history::NodeId(node)));
        }
    }

    #[tokio::test]
    async fn process_backs_off_after_fail_and_not_after_ok() {
        let gap = |history: &History<Op, Ret>| {
            let of_one: Vec<_> = history.attempts.iter().filter(|one| one.process == Process(0)).collect();
            of_one[1].invoked.time - of_one[0].completed.unwrap().time
        };
        let (rejected, _) = asked(Op::Cas { from: 1, to: 2 }, 8).await;
        assert!(Duration::from_nanos(gap(&rejected)) >= FIRST_BACKOFF);
        // Ops go to the lowest free process, four at a time. Without backoff, process 0 gets its next op
        // immediately.
        let (answered, seen) = asked(Op::Read, 8).await;
        assert_eq!(answered.attempts.len(), 8);
        assert!(seen.iter().all(|seen| matches!(seen.kind, Kind::Invoke(_) | Kind::Ok(_))));
        assert_eq!(seen.len(), 16, "the generator observes every line");
    }

    #[tokio::test]
    async fn phase_ends_at_its_deadline_or_when_cancelled() {
        let recorder = recorder();
        let (mut ops, _) = ops(&recorder, Op::Read, usize::MAX, 2);
        let mut drive = Drive::new(&mut ops, scripted, &recorder, nodes());
        let soon = Instant::now() + Duration::from_millis(20);
        let end = drive.run(soon, &CancellationToken::new()).await.unwrap();
        assert_eq!(end, End::OutOfTime);
        assert_eq!(recorder.tally().open(), 0);
        drive.conclude();
        let cancelled = CancellationToken::new();
        cancelled.cancel();
        let far = Instant::now() + Duration::from_mins(1);
        assert_eq!(drive.run(far, &cancelled).await.unwrap(), End::Cancelled);
    }

    #[tokio::test]
    async fn round_reads_each_key_at_every_node_and_then_returns_to_the_workload() {
        let recorder = recorder();
        let (mut ops, seen) = ops(&recorder, Op::Read, 1, 4);
        let mut drive = Drive::new(&mut ops, scripted, &recorder, nodes());
        let far = Instant::now() + Duration::from_mins(1);
        let cancel = CancellationToken::new();
        let keys = [Key::new("a"), Key::new("b")];
        assert_eq!(drive.read_at_every_node(&keys, 1, far, &cancel).await.unwrap(), End::Done);
        drive.go_on();
        drive.run(far, &cancel).await.unwrap();
        drop(drive);

        let attempts = ops.history.finish().attempts;
        let mut reads: Vec<String> =
            attempts.iter().filter_map(|op| Some(format!("{} {}", op.node?, op.key.as_ref()?))).collect();
        reads.sort();
        assert_eq!(reads, ["n1 a", "n1 b", "n2 a", "n2 b", "n3 a", "n3 b"]);
        assert_eq!(seen.lock().unwrap().len(), 2, "the workload observes only its own op");
    }

    #[tokio::test]
    async fn clients_keep_running_during_a_late_fault() {
        let recorder = recorder();
        let (mut ops, _) = ops(&recorder, Op::Read, usize::MAX, 1);
        let mut drive = Drive::new(&mut ops, scripted, &recorder, nodes());
        let cancel = CancellationToken::new();
        let end = drive.run_beside_faults(Instant::now(), false, &cancel).await.unwrap();
        assert_eq!((end, recorder.counts().ok), (End::OutOfTime, 0), "there is no fault, and no time");

        drive.go_on();
        recorder.injects(true);
        let shared = Arc::clone(&recorder);
        let fault = std::thread::spawn(move || {
            std::thread::sleep(FAULT_OVERLAP);
            // Wait for a few responses, so that the driver has seen that the fault is still being injected.
            let late = Instant::now();
            let before = shared.counts().ok;
            while shared.counts().ok < before + 3 && shared.is_injecting() {
                std::thread::yield_now();
            }
            shared.injects(false);
            late
        });
        assert_eq!(drive.run_beside_faults(Instant::now(), false, &cancel).await.unwrap(), End::OutOfTime);
        let ended = Instant::now();
        recorder.injects(false);
        assert!(ended >= fault.join().unwrap() + FAULT_OVERLAP, "clients were active during and after it");
    }
}
