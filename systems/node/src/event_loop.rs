//! The event loop that drives a Raft replica. Each iteration collects the ready events, reads the clock,
//! passes the events to the replica, and sends the resulting messages and replies.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft::{Envelope, Index, Membership, Now, Role, StateMachine};
use replica::{Call, CallId, CallOutcome, Effects, Event, Failed, Halt, Members, Replica};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use wal::{Disk, Ticket};

use crate::batching::{self, Batch};
use crate::catch_up::Probes;
use crate::clock::Clock;
use crate::default_quota;
use crate::handle::{Machine, Reclaimed, Request};
use crate::levels::Levels;
use crate::shared::Shared;
use crate::shutdown::End;
use crate::signals::{Signal, Signals};
use crate::timers::Timers;

/// The maximum number of requests per loop iteration. A higher limit would save no syncs or messages, and
/// would delay heartbeats.
const MAX_REQUESTS: usize = 1024;

/// The result of a completed disk operation.
pub(crate) type Report = (Ticket, io::Result<()>);

/// The event loop's state: a Raft replica with its input queues, timers and waiting callers.
pub(crate) struct EventLoop<M: StateMachine> {
    pub(crate) replica: Replica<M, Box<dyn Disk + Send>>,
    pub(crate) queue: mpsc::Receiver<Request<M>>,
    /// Disk completions. The channel needs no bound, because the log has only a few operations in flight.
    pub(crate) reports: mpsc::UnboundedReceiver<Report>,
    pub(crate) timers: Timers,
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared>,
    pub(crate) stop: CancellationToken,
    pub(crate) callers: Callers<M::Reply>,
    /// The callers that wait for the replica to reclaim space.
    pub(crate) reclaiming: Vec<Reclaimed>,
    /// Writes that wait for the next batch.
    pub(crate) writes: Batch<(CallId, Call<M::Query>)>,
    /// The latest membership in the log and the applied membership, as last seen by `follow_members`. Used to
    /// detect changes.
    pub(crate) followed: Option<(Arc<Membership>, Arc<Membership>)>,
    pub(crate) levels: Levels,
    /// The applied index at the last callback, and the callback to run when that index advances.
    pub(crate) applied: (Option<Index>, Applied<M>),
}

/// A callback that inspects the state machine.
pub(crate) type Applied<M> = Box<dyn FnMut(&M) + Send>;

/// The callers that wait for the outcome of a call.
pub(crate) struct Callers<R> {
    waiting: BTreeMap<CallId, oneshot::Sender<CallOutcome<R>>>,
    last: u64,
}

impl<R> Callers<R> {
    pub(crate) fn new() -> Callers<R> {
        Callers { waiting: BTreeMap::new(), last: 0 }
    }

    fn next_id(&mut self) -> CallId {
        self.last += 1;
        CallId(self.last)
    }

    fn add(&mut self, caller: oneshot::Sender<CallOutcome<R>>) -> CallId {
        let id = self.next_id();
        self.waiting.insert(id, caller);
        id
    }
}

/// The input of one loop iteration.
struct Turn<M: StateMachine> {
    requests: Vec<Request<M>>,
    reports: Vec<Report>,
    /// True if a peer reported that this node was removed from the cluster.
    removed: bool,
}

/// Why the loop ends.
enum Stop {
    /// The node was asked to stop.
    Requested,
    /// The disk thread has exited, so pending operations will never complete.
    NoDisk,
}

impl<M: Machine> EventLoop<M> {
    /// Runs until the node is asked to stop or halts. `effects` come from opening the replica.
    pub(crate) async fn run(mut self, mut effects: Effects<M::Reply>) -> End {
        let mut turn =
            Turn { requests: Vec::with_capacity(MAX_REQUESTS), reports: Vec::new(), removed: false };
        let mut signals = Signals::new(self.stop.clone(), Arc::clone(&self.shared.links));
        let mut probes = Probes::default();
        let mut now = self.clock.now();
        loop {
            if let Some(halt) = self.apply_effects(now, &mut effects) {
                tracing::error!(reason = %halt, "the node is halting");
                return End::Halted(halt);
            }
            match self.wait(&mut signals, &mut turn).await {
                Ok(()) => {}
                Err(Stop::Requested) => return self.close(effects).await,
                Err(Stop::NoDisk) => return End::Broken,
            }
            now = self.clock.now();
            self.step(now, &mut turn, &mut effects);
            self.probe(now, &mut probes, &mut effects);
            self.replica.flush(now, &mut effects);
        }
    }

    /// Takes the events that are ready; waits if there are none.
    async fn wait(&mut self, signals: &mut Signals, turn: &mut Turn<M>) -> Result<(), Stop> {
        let deadlines = [self.timers.next(), self.writes.deadline()];
        if let Some(deadline) = deadlines.into_iter().flatten().min() {
            signals.wake_by(deadline, &self.clock);
        }
        tokio::select! {
            biased;
            signal = signals.next() => match signal {
                Signal::Stop => return Err(Stop::Requested),
                Signal::Removed => turn.removed = true,
                Signal::Alarm => {}
            },
            report = self.reports.recv() => turn.reports.push(report.ok_or(Stop::NoDisk)?),
            taken = self.queue.recv_many(&mut turn.requests, MAX_REQUESTS) => if taken == 0 { return Err(Stop::Requested) },
        }
        while let Ok(report) = self.reports.try_recv() {
            turn.reports.push(report);
        }
        while turn.requests.len() < MAX_REQUESTS
            && let Ok(request) = self.queue.try_recv()
        {
            turn.requests.push(request);
        }
        if turn.requests.len() == MAX_REQUESTS {
            // The batch is full, so the queue may never run dry. Yield, to avoid starving the socket tasks on
            // this thread.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn step(&mut self, now: Now, turn: &mut Turn<M>, effects: &mut Effects<M::Reply>) {
        self.shared.counters.turns.add(1);
        self.shared.counters.events.add(turn.requests.len() + turn.reports.len());
        if turn.removed {
            self.replica.step(now, Event::Removed, effects);
        }
        for (ticket, result) in turn.reports.drain(..) {
            self.replica.step(now, Event::Disk(ticket, result), effects);
        }
        for request in turn.requests.drain(..) {
            let event = match request {
                Request::Peer(envelope) => Event::Peer(envelope),
                Request::Call(call, caller) => Event::Call(self.callers.add(caller), call),
                Request::Inspect(inspect) => {
                    inspect(self.replica.machine());
                    continue;
                }
                Request::Reclaim(amount, caller) => {
                    // Drop callers that have stopped waiting, so that timeouts and retries don't grow
                    // `reclaiming` without bound.
                    self.reclaiming.retain(|earlier| !earlier.is_closed());
                    self.reclaiming.push(caller);
                    self.replica.reclaim(amount);
                    continue;
                }
            };
            match event {
                Event::Call(id, write @ Call::Write { .. }) => self.writes.add((id, write), now.mono),
                event => self.deliver(now, event, effects),
            }
        }
        let status = self.replica.status();
        let is_replicating = status.role == Role::Leader && status.commit < status.last.index;
        for (id, write) in self.writes.take_due(is_replicating, now.mono) {
            self.deliver(now, Event::Call(id, write), effects);
        }
        // Fire timers last, so that a heartbeat in this batch resets the election timer before it can expire.
        for (timer, wait) in std::mem::take(&mut effects.arm) {
            self.timers.arm(timer, wait, now.mono);
        }
        let expired = self.timers.due(now.mono);
        self.clock.used(0, expired.len() as u64);
        for timer in expired {
            self.replica.step(now, Event::Timer(timer), effects);
        }
    }

    /// Starts a linearizable read if this node hasn't caught up yet and a read is due.
    fn probe(&mut self, now: Now, probes: &mut Probes, effects: &mut Effects<M::Reply>) {
        if !self.shared.caught_up.initialized() && probes.take_due(self.replica.raft().leader(), now.mono) {
            self.replica.step(now, Event::Call(self.callers.next_id(), Call::Members), effects);
        }
    }

    fn deliver(&mut self, now: Now, event: Event<M::Query>, effects: &mut Effects<M::Reply>) {
        if let Some(event) = self.admit(event, effects) {
            self.replica.step(now, event, effects);
        }
    }

    /// Rejects commands that some member is too old to execute. Returns `None` for a rejected local write. A
    /// peer message is returned with any rejected commands removed.
    fn admit(
        &mut self,
        mut event: Event<M::Query>,
        effects: &mut Effects<M::Reply>,
    ) -> Option<Event<M::Query>> {
        let machine = self.replica.machine();
        let raft = self.replica.raft();
        match &mut event {
            Event::Call(id, Call::Write { command, .. }) => {
                if let Err(why) = self.levels.admit(machine, command) {
                    effects.reply.push((*id, CallOutcome::Failed(Failed::Refused(why))));
                    return None;
                }
            }
            Event::Peer(envelope) => {
                if let Some(message) = self.levels.filter(machine, envelope) {
                    effects.send.push(Envelope {
                        from: raft.id(),
                        to: envelope.from,
                        term: raft.term(),
                        message,
                    });
                }
            }
            _ => {}
        }
        Some(event)
    }

    /// Executes the effects: sends messages, arms timers and replies to callers. Returns the reason if the
    /// node must halt.
    fn apply_effects(&mut self, now: Now, effects: &mut Effects<M::Reply>) -> Option<Halt> {
        self.follow_members();
        for (at, envelope) in effects.send.iter().enumerate() {
            if !batching::is_superseded(envelope, &effects.send[at + 1..]) {
                self.shared.links.send(envelope);
            }
        }
        effects.send.clear();
        for (timer, wait) in std::mem::take(&mut effects.arm) {
            self.timers.arm(timer, wait, now.mono);
        }
        let claims = self.shared.links.claims();
        let mismatch = claims.mismatch(self.replica.raft().membership(), &self.replica.status());
        let halt = effects.halt.take().or(mismatch.map(Halt::Snapshot));
        self.publish(halt.clone());
        let applied = self.replica.status().applied;
        if self.applied.0.is_none_or(|last| last < applied) {
            self.applied.0 = Some(applied);
            (self.applied.1)(self.replica.machine());
        }
        for (call, outcome) in effects.reply.drain(..) {
            // This comes after the `applied` callback, so that the server's own state is up to date too.
            if let CallOutcome::Members(members) = &outcome {
                self.note_current_members(members);
            }
            // A probe has no caller, and doesn't count as a request.
            if let Some(caller) = self.callers.waiting.remove(&call) {
                self.shared.counters.count_outcome(&outcome);
                // Ignore the error if the caller has stopped waiting.
                let _ = caller.send(outcome);
            }
        }
        if let Some(result) = self.replica.take_reclaimed() {
            for caller in self.reclaiming.drain(..) {
                let _ = caller.send(result.clone());
            }
        }
        halt
    }

    /// Records what a successful linearizable read of the membership proves.
    fn note_current_members(&self, members: &Members) {
        // Only a new cluster has never changed its membership.
        if members.since == Index(0) {
            self.shared.has_default_quota.store(true, Ordering::Relaxed);
        }
        if self.shared.caught_up.set(()).is_ok() {
            tracing::info!(applied = %self.replica.status().applied, "caught up with the leader");
        }
    }

    /// Opens links to new members, and closes those to former members.
    fn follow_members(&mut self) {
        let latest = self.replica.raft().membership();
        let executed = &self.replica.members().now;
        let same = |(before, known): &(Arc<Membership>, Arc<Membership>)| {
            Arc::ptr_eq(before, latest) && Arc::ptr_eq(known, executed)
        };
        if self.followed.as_ref().is_some_and(same) {
            return;
        }
        self.shared.links.claims().follow(latest, self.replica.members());
        self.shared.links.follow(latest, executed);
        self.levels.follow(latest, self.replica.raft().id(), self.replica.machine().level());
        if default_quota::is_published(latest) || default_quota::is_published(executed) {
            self.shared.has_default_quota.store(true, Ordering::Relaxed);
        }
        self.shared.publish_members(Arc::clone(executed), Arc::clone(latest));
        self.followed = Some((Arc::clone(latest), Arc::clone(executed)));
    }

    fn publish(&self, halted: Option<Halt>) {
        let status = self.replica.status();
        let before = self.shared.publish(status, halted);
        if status.role == Role::Leader {
            // Report one timestamp per new log entry to the test harness, which tracks whether clock faults
            // were exercised.
            self.clock.used(status.last.index.0.saturating_sub(before.last.index.0), 0);
        }
        if (before.term, before.role, before.leader) != (status.term, status.role, status.leader) {
            let leader = status.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
            tracing::info!(term = %status.term, role = %status.role, leader, "role, term or leader changed");
        }
    }

    /// Stops accepting requests, and waits for pending disk writes. Client writes that are still waiting get
    /// an unknown outcome.
    async fn close(mut self, mut effects: Effects<M::Reply>) -> End {
        self.queue.close();
        let now = self.clock.now();
        self.replica.flush(now, &mut effects);
        if let Some(halt) = self.apply_effects(now, &mut effects) {
            return End::Halted(halt);
        }
        let replica = self.replica;
        match tokio::task::spawn_blocking(move || replica.close().map(drop)).await {
            Ok(Ok(())) => End::Stopped,
            Ok(Err(failure)) => End::Untidy(failure),
            Err(_) => End::Broken,
        }
    }
}
