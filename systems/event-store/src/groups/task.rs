//! The task that runs the dispatcher of a group.
//!
//! Each consumer has a channel that holds one page. The task reads a consumer's next events only when it is empty, so
//! a consumer that does not read costs two pages at most.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use events::EventId;
use events::file::Damaged;
use events::group::{Action, ConsumerId, Delivery, Dispatcher, Group, GroupId, Statistics, Step};
use raft::Term;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::info::Client;
use super::{Node, dropped};
use crate::errors::Error;
use crate::figures::{Metric, Subscription};
use crate::news::Listener;

/// How many messages can wait for a task.
const INBOX: usize = 16;
/// How often a task checks that its node still leads.
const LEADERSHIP_CHECK: Duration = Duration::from_millis(250);
/// After this time, a task takes a step even if it was not woken.
const MAX_SLEEP: Duration = Duration::from_secs(30);

/// A message to the task of a group.
pub(super) enum Message {
    /// Adds a consumer that can have so many events. The reply is none if the group admits no more.
    Connect(usize, Client, oneshot::Sender<Option<Connection>>),
    Answer(ConsumerId, Vec<EventId>, Action),
    Disconnect(ConsumerId),
    Report(oneshot::Sender<Report>),
}

/// What a consumer's call gets from the task.
pub(super) struct Connection {
    pub(super) id: ConsumerId,
    pub(super) pages: mpsc::Receiver<Vec<Delivery>>,
    /// Why the pages have ended, unless the group has dropped the consumer.
    pub(super) error: oneshot::Receiver<Status>,
}

/// What a task knows of its group.
#[derive(Default)]
pub(super) struct Report {
    pub(super) statistics: Statistics,
    pub(super) clients: BTreeMap<ConsumerId, Client>,
    /// For how long the task has run.
    pub(super) age: Duration,
}

/// The way to a task. The task ends when this is dropped.
pub(super) struct Running {
    version: u64,
    term: Term,
    pub(super) inbox: mpsc::Sender<Message>,
    /// Makes the task take a step.
    pub(super) wake: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
}

impl Running {
    pub(super) fn start(node: Node, group: &Group, term: Term, dispatcher: Dispatcher) -> Running {
        let ((sender, inbox), wake) = (mpsc::channel(INBOX), Arc::new(Notify::new()));
        let (source, filter) = dispatcher.follows();
        let task = Task {
            news: node.news.listen(&source, filter.as_ref()),
            node,
            id: group.definition().id.clone(),
            term,
            inbox,
            wake: Arc::clone(&wake),
            consumers: BTreeMap::new(),
            began: Instant::now(),
        };
        let task = AbortOnDropHandle::new(tokio::spawn(task.run(Box::new(dispatcher))));
        Running { version: group.version(), term, inbox: sender, wake, _task: task }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.inbox.is_closed()
    }

    /// Whether the task runs for this version of a group in this term, or for later ones that the caller has not seen.
    pub(super) fn serves(&self, group: &Group, term: Term) -> bool {
        self.version >= group.version() && self.term >= term && !self.has_ended()
    }

    /// None if the task has ended.
    pub(super) async fn report(&self) -> Option<Report> {
        let (reply, report) = oneshot::channel();
        self.inbox.send(Message::Report(reply)).await.ok()?;
        report.await.ok()
    }
}

/// The task's end of a [`Connection`].
struct Consumer {
    client: Client,
    pages: mpsc::Sender<Vec<Delivery>>,
    error: oneshot::Sender<Status>,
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
    began: Instant,
}

impl Task {
    async fn run(mut self, dispatcher: Box<Dispatcher>) {
        let Err(why) = self.serve(dispatcher).await;
        for consumer in self.consumers.into_values() {
            // The consumer may be gone.
            let _ = consumer.error.send(why.clone());
        }
    }

    /// Runs until the group cannot go on here, and returns the error for its consumers.
    async fn serve(&mut self, mut dispatcher: Box<Dispatcher>) -> Result<std::convert::Infallible, Status> {
        loop {
            // This comes before the view is taken, so that all later events end the wait.
            self.news.mark_unchanged();
            let (returned, Step { command, due, .. }) = self.step(dispatcher).await?;
            dispatcher = returned;
            if let Some(command) = command {
                // The dispatcher sees the outcome in the store.
                let group = self.id.to_string();
                let writer = self.node.streams.writer.clone();
                let wake = Arc::clone(&self.wake);
                tokio::spawn(async move {
                    if let Err(why) = writer.propose(command).await {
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

    /// Takes a step, and sends a page to each consumer whose channel is empty.
    async fn step(&self, mut dispatcher: Box<Dispatcher>) -> Result<(Box<Dispatcher>, Step), Status> {
        let view = self.node.streams.reader.view(false).await?;
        if !dispatcher.is_current(&view) {
            return Err(dropped(&self.id));
        }
        let with_permit = |(id, consumer): (&ConsumerId, &Consumer)| {
            Some((*id, consumer.pages.clone().try_reserve_owned().ok()?))
        };
        let ready: Vec<_> = self.consumers.iter().filter_map(with_permit).collect();
        let now = self.node.handle.clock().now();
        let figures = self.node.figures.clone();
        let stepped = self.node.streams.reader.shelf().on_thread(dispatcher.uses_index(), move |archive| {
            let step = dispatcher.step(&view, archive, now)?;
            for (consumer, permit) in ready {
                let page = dispatcher.take(consumer, &view, archive, now)?;
                if !page.is_empty() {
                    figures.add(Metric::Read, page.len());
                    permit.send(page);
                }
            }
            Ok::<_, Damaged>((dispatcher, step))
        });
        Ok(stepped.await?.map_err(Error::from)?)
    }

    /// Waits until there is a reason for the next step, and passes messages on to the dispatcher.
    async fn wait(&mut self, dispatcher: &mut Dispatcher, due: Instant) -> Result<(), Status> {
        loop {
            if self.node.leadership()? != self.term {
                return Err(Status::unavailable("the leader has changed"));
            }
            let now = Instant::now();
            if due <= now {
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
            Message::Answer(consumer, events, action) => dispatcher.answer(consumer, &events, &action, now),
            Message::Disconnect(consumer) => {
                dispatcher.disconnect(consumer, now);
                self.consumers.remove(&consumer);
            }
            Message::Report(reply) => {
                let clients = self.consumers.iter().map(|(id, consumer)| (*id, consumer.client.clone()));
                let statistics = dispatcher.statistics();
                let age = self.began.elapsed();
                // The caller may be gone.
                let _ = reply.send(Report { statistics, clients: clients.collect(), age });
            }
        }
    }

    fn add_consumer(&mut self, id: ConsumerId, client: Client) -> Connection {
        let ((page_sender, pages), (error_sender, error)) = (mpsc::channel(1), oneshot::channel());
        let counted = self.node.figures.subscription();
        self.consumers
            .insert(id, Consumer { client, pages: page_sender, error: error_sender, _counted: counted });
        Connection { id, pages, error }
    }
}
