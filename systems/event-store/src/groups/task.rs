//! The background task of a consumer group. It runs the group's dispatcher, which assigns events to
//! consumers.
//!
//! Each consumer has a channel that holds one page of events. The task reads a consumer's next page only when
//! that channel is empty, so at most two pages are buffered for a stalled consumer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use events::access::AccessError;
use events::cursor::Source;
use events::group::{Action, ConsumerId, Delivery, Dispatcher, Group, GroupId, Statistics, Step};
use events::{Damaged, EventId};
use raft::Term;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::info::Client;
use super::rate::Rate;
use super::report::Denial;
use super::{Node, dropped};
use crate::errors::Error;
use crate::metrics::{Metric, Subscription};
use crate::notifier::Listener;

/// The capacity of a task's inbox.
const INBOX: usize = 16;
/// How often a task checks that its node still leads.
const LEADERSHIP_CHECK: Duration = Duration::from_millis(250);
/// The maximum time that a group's task sleeps before it runs its dispatcher again.
const MAX_SLEEP: Duration = Duration::from_secs(30);
/// How often a task checks for new events that the group's filter excludes. Such events don't wake the task,
/// but the checkpoint must still move past them.
const SKIPPED_CHECK: Duration = Duration::from_secs(1);
/// The minimum time between two log messages about parked events, or about missing permissions.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A message to the task of a group.
pub(super) enum Message {
    /// Adds a consumer with the given limit on in-flight events. The reply is `None` if the group is full.
    Connect(usize, Client, oneshot::Sender<Option<Connection>>),
    Answer(ConsumerId, Vec<EventId>, Action),
    Disconnect(ConsumerId),
    Activity(oneshot::Sender<Activity>),
}

/// The consumer's end of its connection to the task.
pub(super) struct Connection {
    pub(super) id: ConsumerId,
    pub(super) pages: mpsc::Receiver<Vec<Delivery>>,
    /// Receives the error that explains why `pages` was closed. Nothing is sent if the task was aborted or
    /// handled a `Disconnect`.
    pub(super) error: oneshot::Receiver<Status>,
}

/// A group's live statistics, which its background task keeps in memory and doesn't replicate.
#[derive(Default)]
pub(super) struct Activity {
    pub(super) statistics: Statistics,
    /// Each consumer's identity, and the events per second that it was sent recently.
    pub(super) clients: BTreeMap<ConsumerId, (Client, u64)>,
    /// The events per second that all consumers were sent recently.
    pub(super) rate: u64,
    pub(super) denial: Option<Denial>,
}

/// A handle to a consumer group's background task. Dropping it aborts the task.
pub(super) struct Running {
    version: u64,
    term: Term,
    pub(super) inbox: mpsc::Sender<Message>,
    /// Wakes the task, which then runs its dispatcher.
    pub(super) wake: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
}

impl Running {
    pub(super) fn start(node: Node, group: &Group, term: Term, dispatcher: Dispatcher) -> Running {
        let (sender, inbox) = mpsc::channel(INBOX);
        let wake = Arc::new(Notify::new());
        let (source, filter) = dispatcher.follows();
        let task = Task {
            news: node.news.listen(&source, filter.as_ref()),
            node,
            id: group.definition().id.clone(),
            term,
            inbox,
            wake: Arc::clone(&wake),
            consumers: BTreeMap::new(),
            rate: Rate::new(Instant::now()),
            position: 0,
            unlogged_parked: 0,
            next_log: Instant::now(),
            denial: None,
            logged_denial: None,
        };
        let task = AbortOnDropHandle::new(tokio::spawn(task.run(Box::new(dispatcher))));
        Running { version: group.version(), term, inbox: sender, wake, _task: task }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.inbox.is_closed()
    }

    /// True if the task is still running, and its group version and term are at least those given. They can
    /// be higher if the caller's view is stale.
    pub(super) fn serves(&self, group: &Group, term: Term) -> bool {
        self.version >= group.version() && self.term >= term && !self.has_ended()
    }

    /// Returns the group's activity, or `None` if the task has ended.
    pub(super) async fn activity(&self) -> Option<Activity> {
        let (reply, activity) = oneshot::channel();
        self.inbox.send(Message::Activity(reply)).await.ok()?;
        activity.await.ok()
    }
}

/// The task's end of a [`Connection`].
struct Consumer {
    client: Client,
    pages: mpsc::Sender<Vec<Delivery>>,
    error: oneshot::Sender<Status>,
    rate: Rate,
    _counted: Subscription,
}

struct Task {
    node: Node,
    id: GroupId,
    term: Term,
    inbox: mpsc::Receiver<Message>,
    wake: Arc<Notify>,
    news: Listener,
    consumers: BTreeMap<ConsumerId, Consumer>,
    rate: Rate,
    /// The position of the store's last event when `step` last ran.
    position: u64,
    /// The number of events that were parked since the last log message about them.
    unlogged_parked: usize,
    next_log: Instant,
    /// The most recent access denial, for reports. Cleared when a consumer connects or receives events.
    denial: Option<Denial>,
    /// The last denial that was logged, and when.
    logged_denial: Option<(Denial, Instant)>,
}

impl Task {
    async fn run(mut self, dispatcher: Box<Dispatcher>) {
        let Err(why) = self.serve(dispatcher).await;
        for consumer in self.consumers.into_values() {
            // Ignore a send error, which means that the consumer has already disconnected.
            let _ = consumer.error.send(why.clone());
        }
    }

    /// Runs until this node can no longer serve the group, and returns the error to send to its consumers.
    async fn serve(&mut self, mut dispatcher: Box<Dispatcher>) -> Result<std::convert::Infallible, Status> {
        loop {
            // Reset the listener before taking the view, so that no later event is missed.
            self.news.mark_unchanged();
            let (returned, Step { command, due, parked, .. }) = self.step(dispatcher).await?;
            dispatcher = returned;
            self.log_parked(parked);
            if let Some(command) = command {
                // Propose the checkpoint in the background. The dispatcher doesn't need the response, because
                // it reads the result from the store.
                let group = self.id.to_string();
                let writer = self.node.streams.writer.clone();
                let wake = Arc::clone(&self.wake);
                tokio::spawn(async move {
                    if let Err(why) = writer.propose(&writer.system_caller(), command).await {
                        tracing::warn!(
                            ?group,
                            ?why,
                            "the checkpoint of a group was not confirmed, and will be sent again"
                        );
                    }
                    wake.notify_one();
                });
            }
            let now = self.node.handle.clock().now().mono;
            let sleep = due.map_or(MAX_SLEEP, |due| due.since(now).min(MAX_SLEEP));
            self.wait(&mut dispatcher, Instant::now() + sleep).await?;
        }
    }

    fn log_parked(&mut self, parked: usize) {
        self.unlogged_parked += parked;
        if self.unlogged_parked > 0 && Instant::now() >= self.next_log {
            tracing::warn!(
                stream = ?self.id.source,
                group = ?self.id.name,
                events = self.unlogged_parked,
                "events were parked; see `event-store group show`"
            );
            self.unlogged_parked = 0;
            self.next_log = Instant::now() + LOG_INTERVAL;
        }
    }

    /// Runs the dispatcher once, and sends a page of events to each consumer whose channel is empty.
    async fn step(&mut self, mut dispatcher: Box<Dispatcher>) -> Result<(Box<Dispatcher>, Step), Status> {
        let view = self.node.streams.reader.view(false).await?;
        if !dispatcher.is_current(&view) {
            return Err(dropped(&self.id));
        }
        self.position = view.position();
        // Disconnect consumers that have lost read access. Include those that aren't ready for a page, so
        // that their in-flight events are released.
        let source = self.id.source();
        let revoked = |(id, consumer): (&ConsumerId, &Consumer)| {
            view.authorize_read(&consumer.client.caller, &source).err().map(|why| (*id, why))
        };
        for (id, why) in self.consumers.iter().filter_map(revoked).collect::<Vec<_>>() {
            self.reject(&mut dispatcher, id, why, None);
        }
        let with_permit = |(id, consumer): (&ConsumerId, &Consumer)| {
            Some((*id, consumer.client.caller.clone(), consumer.pages.clone().try_reserve_owned().ok()?))
        };
        let ready: Vec<_> = self.consumers.iter().filter_map(with_permit).collect();
        let now = self.node.handle.clock().now();
        let stepped =
            self.node.streams.reader.event_files().on_thread(dispatcher.uses_index(), move |archive| {
                let step = dispatcher.step(&view, archive, now)?;
                let mut sent = Vec::new();
                for (consumer, caller, permit) in ready {
                    match dispatcher.take(&caller, consumer, &view, archive, now)? {
                        Ok(page) if page.is_empty() => {}
                        Ok(page) => {
                            sent.push((consumer, Ok(page.len())));
                            permit.send(page);
                        }
                        Err(why) => {
                            let stream = dispatcher
                                .forbidden_stream()
                                .map(|name| String::from_utf8_lossy(name).into_owned());
                            sent.push((consumer, Err((why, stream))));
                        }
                    }
                }
                Ok::<_, Damaged>((dispatcher, step, sent))
            });
        let (mut dispatcher, step, sent) = stepped.await?.map_err(Error::from)?;
        for (consumer, result) in sent {
            match result {
                Ok(events) => self.count_sent(consumer, events),
                Err((why, stream)) => self.reject(&mut dispatcher, consumer, why, stream),
            }
        }
        if dispatcher.needs_step() {
            self.wake.notify_one();
        }
        Ok((dispatcher, step))
    }

    /// Disconnects a consumer that lacks a permission. Its unfinished events go to the other consumers.
    /// `stream` is the stream that it may not read, or `None` for the group's own stream.
    fn reject(
        &mut self,
        dispatcher: &mut Dispatcher,
        id: ConsumerId,
        why: AccessError,
        stream: Option<String>,
    ) {
        dispatcher.disconnect(id, self.node.handle.clock().now().mono);
        if let Some(consumer) = self.consumers.remove(&id) {
            if why == AccessError::Denied {
                let stream = stream.unwrap_or_else(|| self.id.source.clone());
                self.record_denial(Denial { user: consumer.client.user, stream: Some(stream) });
            }
            // Ignore a send error, which means that the consumer has already disconnected.
            let _ = consumer.error.send(Error::from(why).into());
        }
        self.wake.notify_one();
    }

    fn record_denial(&mut self, denial: Denial) {
        // Log the same denial at most once per `LOG_INTERVAL`, so that a consumer that reconnects in a loop
        // doesn't flood the log.
        let is_repeated = matches!(&self.logged_denial, Some((logged, at)) if *logged == denial && at.elapsed() < LOG_INTERVAL);
        if !is_repeated {
            tracing::warn!(
                stream = ?self.id.source,
                group = ?self.id.name,
                user = ?denial.user,
                forbidden_stream = ?denial.stream.as_deref().unwrap_or_default(),
                "a consumer was disconnected because its user may not read a stream"
            );
            self.logged_denial = Some((denial.clone(), Instant::now()));
        }
        self.denial = Some(denial);
    }

    fn count_sent(&mut self, consumer: ConsumerId, events: usize) {
        self.denial = None;
        let now = Instant::now();
        self.node.figures.add(Metric::Read, events);
        self.rate.add(events, now);
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.rate.add(events, now);
        }
    }

    /// True if a group on `$all` has consumers and the store has new events. The filter may have excluded
    /// those events, in which case they didn't wake the task.
    fn may_skip_events(&self) -> bool {
        let has_new_events = self.node.figures.position() > self.position;
        has_new_events && !self.consumers.is_empty() && self.id.source() == Source::All
    }

    /// Waits until `due`, or until a message, a wakeup or a new event arrives. Then passes all queued
    /// messages to the dispatcher.
    async fn wait(&mut self, dispatcher: &mut Dispatcher, due: Instant) -> Result<(), Status> {
        let skipped_check = Instant::now() + SKIPPED_CHECK;
        loop {
            if self.node.leadership()? != self.term {
                return Err(Status::unavailable("the leader has changed"));
            }
            let now = Instant::now();
            if due <= now || (skipped_check <= now && self.may_skip_events()) {
                break;
            }
            tokio::select! {
                Some(message) = self.inbox.recv() => {
                    self.handle(dispatcher, message);
                    break;
                }
                () = self.wake.notified() => break,
                () = self.news.changed(u64::MAX), if !self.consumers.is_empty() => break,
                () = sleep_until(due.min(now + LEADERSHIP_CHECK)) => {}
            }
        }
        while let Ok(message) = self.inbox.try_recv() {
            self.handle(dispatcher, message);
        }
        Ok(())
    }

    fn handle(&mut self, dispatcher: &mut Dispatcher, message: Message) {
        let now = self.node.handle.clock().now().mono;
        match message {
            Message::Connect(capacity, client, reply) => {
                let connection = dispatcher.connect(capacity).map(|id| self.add_consumer(id, client));
                if let Err(Some(Connection { id, .. })) = reply.send(connection) {
                    self.handle(dispatcher, Message::Disconnect(id));
                }
            }
            // Ignore acks and nacks from a consumer that was disconnected. Its call can stay open for a
            // while.
            Message::Answer(consumer, ..) if !self.consumers.contains_key(&consumer) => {}
            Message::Answer(consumer, events, action) => dispatcher.answer(consumer, &events, &action, now),
            Message::Disconnect(consumer) => {
                dispatcher.disconnect(consumer, now);
                self.consumers.remove(&consumer);
            }
            // Ignore a send error, which means that the request was cancelled.
            Message::Activity(reply) => drop(reply.send(self.activity(dispatcher))),
        }
    }

    fn activity(&self, dispatcher: &Dispatcher) -> Activity {
        let now = Instant::now();
        let client = |consumer: &Consumer| (consumer.client.clone(), consumer.rate.per_second(now));
        Activity {
            statistics: dispatcher.statistics(),
            clients: self.consumers.iter().map(|(id, consumer)| (*id, client(consumer))).collect(),
            rate: self.rate.per_second(now),
            denial: self.denial.clone(),
        }
    }

    fn add_consumer(&mut self, id: ConsumerId, client: Client) -> Connection {
        // Clear the reported denial. If the new consumer also lacks the permission, `step` records a new
        // denial.
        self.denial = None;
        let (page_sender, pages) = mpsc::channel(1);
        let (error_sender, error) = oneshot::channel();
        let counted = self.node.figures.subscription();
        self.consumers.insert(
            id,
            Consumer {
                client,
                pages: page_sender,
                error: error_sender,
                rate: Rate::new(Instant::now()),
                _counted: counted,
            },
        );
        Connection { id, pages, error }
    }
}
