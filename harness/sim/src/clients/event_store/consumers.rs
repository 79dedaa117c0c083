//! Runs a consumer group on a simulated node, using the production dispatcher without `event-store`'s async
//! task and sockets.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use events::access::Caller;
use events::group::{Action, ConsumerId, Delivery, Dispatcher, Group};
use events::{Archive, Damaged, Event, EventId, Store, View};
use history::Process;
use raft::{Mono, NodeId, Now, Role, Term};
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use replica::{Call, Replica};
use workload::store::InvalidResponse;

use super::on_disk::OnDisk;
use super::retry_budget::RetryBudget;
use crate::cluster::disk::SimDisk;

/// A consumer is disconnected if it doesn't ask for an event for this long.
const KEEPALIVE: Duration = Duration::from_millis(1500);
/// The maximum number of unacknowledged events per consumer.
const MAX_BUFFER: usize = 4;
/// The maximum number of short-lived consumers that come and go in a row. It exceeds the group's retry limit.
const MAX_VISITORS: usize = 5;
/// Clients let the first delivery of an event time out if its revision is a multiple of this number.
///
/// They never park these events. Replaying a parked event resets its retry count, so it would time out again,
/// and could be delayed long enough to be reported as lost.
const TIMED_OUT: u64 = 16;

/// One server process's state for the consumer group.
pub(super) struct Consumers {
    pub(super) rng: ChaCha8Rng,
    /// The time of the last call to [`work`](Consumers::work). That call also updates `leader`, and
    /// `leadership`, which is this node's term if it is the leader.
    now: Now,
    pub(super) leader: Option<NodeId>,
    leadership: Option<Term>,
    /// The latest snapshot of the event store that the dispatcher has seen.
    view: Option<View>,
    running: Option<Running>,
}

/// The running consumer group, which only exists on the leader.
struct Running {
    dispatcher: Dispatcher,
    archive: Archive<OnDisk>,
    connections: BTreeMap<Process, Connection>,
    /// Commands from the dispatcher that have yet to be proposed to the Raft log.
    commands: Vec<Bytes>,
    has_work: bool,
    budget: RetryBudget,
}

/// A consumer's connection, including the client-side state.
struct Connection {
    id: ConsumerId,
    last_call: Mono,
    /// Delivered events that the client hasn't read yet.
    arrived: VecDeque<Delivery>,
    /// Maps each message that the client is processing to the event ID needed to acknowledge it.
    taken: BTreeMap<u64, EventId>,
}

impl Running {
    fn step(&mut self, view: &View, now: Now) -> Result<(), Damaged> {
        self.budget.count_timeouts(now.mono);
        loop {
            let step = self.dispatcher.step(view, &self.archive, now)?;
            self.commands.extend(step.command);
            self.has_work = step.due.is_some();
            if step.due.is_none_or(|due| due > now.mono) {
                return Ok(());
            }
        }
    }

    /// Advances the dispatcher, and returns the events that it delivers to consumer `id`.
    fn take(&mut self, id: ConsumerId, view: &View, now: Now) -> Result<Vec<Delivery>, Damaged> {
        self.step(view, now)?;
        let page = self.dispatcher.take(&Caller::System, id, view, &self.archive, now)?;
        let page = page.expect("the server itself may read every stream");
        for delivery in &page {
            self.budget.delivered(id, delivery.item.event().sent.id, now.mono);
        }
        Ok(page)
    }

    fn answer(&mut self, id: ConsumerId, event: EventId, action: &Action, now: Mono) {
        self.budget.answered(id, event);
        self.dispatcher.answer(id, &[event], action, now);
    }

    fn disconnect(&mut self, id: ConsumerId, now: Mono) {
        self.budget.disconnected(id);
        self.dispatcher.disconnect(id, now);
    }

    /// Connects a consumer that fills its buffer and leaves before it processes anything.
    fn visit(&mut self, view: &View, now: Now) -> Result<(), Damaged> {
        let id = self.dispatcher.connect(MAX_BUFFER).expect("the group admits all");
        let taken = self.take(id, view, now);
        self.disconnect(id, now.mono);
        taken.map(drop)
    }
}

impl Consumers {
    pub(super) fn new(node: NodeId, boot: u32) -> Consumers {
        let rng = ChaCha8Rng::seed_from_u64(u64::from(node.0) << 32 | u64::from(boot));
        Consumers { rng, now: Now::default(), leader: None, leadership: None, view: None, running: None }
    }

    pub(super) fn leads(&self) -> bool {
        self.leadership.is_some()
    }

    /// Returns the newer of `replied` and the dispatcher's last view of the store. The dispatcher's view can
    /// be newer, because a slow disk delays replies.
    pub(super) fn latest_view(&mut self, replied: &View) -> View {
        let seen = self.view.take().filter(|seen| seen.position() > replied.position());
        self.view.insert(seen.unwrap_or_else(|| replied.clone())).clone()
    }

    /// Advances the dispatcher, or stops it if this node's leadership has changed. Returns the writes that
    /// the dispatcher wants to append to the log.
    pub(super) fn work(&mut self, replica: &Replica<Store, SimDisk>, now: Now) -> Vec<Call<()>> {
        let status = replica.status();
        let leadership = (status.role == Role::Leader).then_some(status.term);
        if leadership != self.leadership {
            self.running = None;
            self.view = None;
        }
        self.now = now;
        self.leader = status.leader;
        self.leadership = leadership;
        let Some(running) = &mut self.running else { return Vec::new() };

        let silent: Vec<_> = running
            .connections
            .extract_if(.., |_, connection| now.mono.since(connection.last_call) > KEEPALIVE)
            .collect();
        for (_, connection) in silent {
            running.disconnect(connection.id, now.mono);
        }
        let view = self.view.insert(replica.machine().view());
        // Ignore a corrupt event file here. The next dequeue hits the same error and reports it.
        let _ = running.step(view, now);
        running.commands.drain(..).map(|command| Call::Write { request: None, command }).collect()
    }

    pub(super) fn is_settled(&self) -> bool {
        self.running.as_ref().is_none_or(|running| !running.has_work && running.commands.is_empty())
    }

    /// Returns the next event for a client, if one is available. Connects the client first if needed.
    ///
    /// To exercise redelivery, the client parks some events and lets others time out. Occasionally,
    /// short-lived consumers first take events and disconnect.
    pub(super) fn receive(
        &mut self,
        process: Process,
        (view, group): (&View, &Group),
        disk: &SimDisk,
    ) -> Result<Option<(EventId, Option<Event>)>, Damaged> {
        let Consumers { rng, now, running, .. } = self;
        let running = running.get_or_insert_with(|| Running {
            dispatcher: Dispatcher::new(view, group, rng.next_u64()).expect("the group has no filter"),
            archive: Archive::new(OnDisk::new(Some(disk))),
            connections: BTreeMap::new(),
            commands: Vec::new(),
            has_work: false,
            budget: RetryBudget::new(&group.definition().settings),
        });
        if rng.random_ratio(1, 8) {
            for _ in 0..rng.random_range(1..=MAX_VISITORS) {
                running.visit(view, *now)?;
            }
        }
        let connection = running.connections.entry(process).or_insert_with(|| Connection {
            id: running.dispatcher.connect(rng.random_range(1..=MAX_BUFFER)).expect("the group admits all"),
            last_call: now.mono,
            arrived: VecDeque::new(),
            taken: BTreeMap::new(),
        });
        let consumer = connection.id;
        loop {
            let page = running.take(consumer, view, *now)?;
            let connection = running.connections.get_mut(&process).expect("the client is connected");
            connection.last_call = now.mono;
            connection.arrived.extend(page);
            let Some(Delivery { item, retries, .. }) = connection.arrived.pop_front() else {
                return Ok(None);
            };
            let id = item.event().sent.id;
            if item.event().revision.is_multiple_of(TIMED_OUT) {
                if retries == 0 {
                    continue;
                }
            } else if rng.random_ratio(1, 8) {
                running.answer(consumer, id, &Action::Park("by chance".into()), now.mono);
                continue;
            }
            return Ok(Some((id, item.into_parts().0)));
        }
    }

    /// Checks that the group has parked only events that a consumer failed to process.
    pub(super) fn check_parked(&self) -> Result<(), InvalidResponse> {
        let Some(running) = &self.running else { return Ok(()) };
        running.budget.check(running.dispatcher.statistics().parked_after_retries)
    }

    /// Records that a client is processing `message`, so that it can acknowledge the message later.
    pub(super) fn hold(&mut self, process: Process, message: u64, id: EventId) {
        if let Some(connection) =
            self.running.as_mut().and_then(|running| running.connections.get_mut(&process))
        {
            connection.taken.insert(message, id);
        }
    }

    /// Acknowledges a message. Returns `None` if the message wasn't delivered on the client's current
    /// connection.
    pub(super) fn acknowledge(&mut self, process: Process, message: u64) -> Option<()> {
        let running = self.running.as_mut()?;
        let connection = running.connections.get_mut(&process)?;
        let id = connection.taken.remove(&message)?;
        let consumer = connection.id;
        running.answer(consumer, id, &Action::Finish, self.now.mono);
        running.has_work = true;
        Some(())
    }

    pub(super) fn disconnect(&mut self, process: Process) {
        if let Some(running) = &mut self.running
            && let Some(connection) = running.connections.remove(&process)
        {
            running.disconnect(connection.id, self.now.mono);
        }
    }
}
