//! Runs the `queue` workload on a persistent subscription.
//!
//! An enqueue atomically writes an order and its payment to two new streams. Consumers compete for the events
//! of all order streams, and check that each order has its payment. To exercise redelivery, they let some
//! events time out, and park and later replay others. Only the leader serves consumers, so dequeues fail on
//! other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use history::{Completion, Invocation, Key};
use prost::Message as _;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};
use wire::event_store::client::appends::streams_service_client::StreamsServiceClient;
use wire::event_store::client::appends::{AppendRecord, AppendRecordsRequest, append_record};
use wire::event_store::client::groups::persistent_subscriptions_client::PersistentSubscriptionsClient;
use wire::event_store::client::groups::read_req::{Ack, Content, Nack, nack};
use wire::event_store::client::groups::{
    DefineReq, ReadReq, ReadResp, ReplayParkedReq, Settings, define_req, read_req, read_resp,
    replay_parked_req,
};
use wire::event_store::client::streams::read_req::{StreamOptions, stream_options};
use wire::event_store::client::{Empty, StreamIdentifier, Uuid};
use workload::store::InvalidResponse;

use super::login::AuthorizedChannel;
use super::{Client, OpOutcome, error_message, is_rejection, read};
use crate::clients::etcd::was_sent;
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::ClientError;

const GROUP: &str = "workers";
/// The maximum number of unacknowledged events per consumer.
const BUFFER: i32 = 4;
/// A dequeue finds the queue empty if no event arrives for this long.
const EMPTY_AFTER: Duration = Duration::from_millis(100);
/// For every `CYCLE` events that it receives, a consumer parks up to two events and replays the parked events
/// once.
const CYCLE: u64 = 32;
/// Consumers let the first delivery of a message time out if its number is a multiple of this value.
///
/// These messages are never parked. A replay resets the retry count, so the message would time out again, and
/// could be delayed long enough to count as lost.
const TIMED_OUT: u64 = 64;

/// A client's state for the `queue` workload.
pub(super) struct Queue {
    appends: StreamsServiceClient<AuthorizedChannel>,
    groups: PersistentSubscriptionsClient<AuthorizedChannel>,
    consumer: Option<Consumer>,
    /// Counts received events, to decide when to park and replay. Starts at a random value, because a client
    /// may receive fewer than `CYCLE` events in its lifetime.
    arrived: u64,
}

/// A consumer's open connection to the persistent subscription.
struct Consumer {
    answers: mpsc::Sender<ReadReq>,
    events: Streaming<ReadResp>,
    /// The event ID to acknowledge for each dequeued message, by message number.
    taken: BTreeMap<u64, Uuid>,
}

impl Consumer {
    fn answer(&self, content: Content) -> Result<(), Status> {
        let request = ReadReq { content: Some(content) };
        self.answers
            .try_send(request)
            .map_err(|_| Status::unavailable("the subscription does not accept acknowledgements"))
    }
}

fn orders() -> StreamIdentifier {
    StreamIdentifier { stream_name: "$ce-order".into() }
}

impl Queue {
    pub(super) fn new(channel: AuthorizedChannel) -> Queue {
        let appends = StreamsServiceClient::new(channel.clone());
        let groups = PersistentSubscriptionsClient::new(channel);
        Queue { appends, groups, consumer: None, arrived: rand::random_range(0..CYCLE) }
    }

    async fn enqueue(&mut self, message: u64) -> OpOutcome<Value> {
        let record = |category: &str| AppendRecord {
            schema: Some(append_record::Schema { format: 1, name: category.to_owned(), id: None }),
            data: message.to_string().into(),
            stream: format!("{category}-{message}"),
            ..AppendRecord::default()
        };
        let request = AppendRecordsRequest {
            records: ["order", "payment"].map(|category| record(category).encode_to_vec().into()).into(),
            checks: Vec::new(),
        };
        match self.appends.append_records(request).await {
            Ok(_) => OpOutcome::Answer(message.into()),
            Err(status) if !was_sent(&status) || is_rejection(&status) => {
                OpOutcome::Failed(error_message(&status))
            }
            Err(status) => OpOutcome::Indeterminate(error_message(&status)),
        }
    }

    /// Creates the subscription group unless it exists. Checkpoints are frequent, so that a failover is
    /// likely to expose an incorrect checkpoint.
    async fn create(&mut self) -> Result<(), Status> {
        let settings = Settings {
            resolve_links: true,
            message_timeout_ms: 1000,
            max_retry_count: 2,
            checkpoint_after_ms: 100,
            max_checkpoint_count: 1000,
            history_buffer_size: 500,
            read_batch_size: 20,
            consumer_strategy: "RoundRobin".to_owned(),
            ..Settings::default()
        };
        let start = Some(stream_options::RevisionOption::Start(Empty {}));
        let options = define_req::Options {
            group_name: GROUP.to_owned(),
            settings: Some(settings),
            stream: Some(StreamOptions { stream_identifier: Some(orders()), revision_option: start }),
            ..define_req::Options::default()
        };
        match self.groups.create(DefineReq { options: Some(options) }).await {
            Err(status) if status.code() != Code::AlreadyExists => Err(status),
            _ => Ok(()),
        }
    }

    async fn subscribe(&mut self) -> Result<Consumer, Status> {
        let options = read_req::Options {
            stream_identifier: Some(orders()),
            group_name: GROUP.to_owned(),
            buffer_size: BUFFER,
            ..read_req::Options::default()
        };
        let (answers, mut unsent) = mpsc::channel(64);
        let first = futures_util::stream::iter([ReadReq { content: Some(Content::Options(options)) }]);
        let later = futures_util::stream::poll_fn(move |context| unsent.poll_recv(context));
        let events = self.groups.read(futures_util::StreamExt::chain(first, later)).await?.into_inner();
        Ok(Consumer { answers, events, taken: BTreeMap::new() })
    }

    /// Takes the open subscription out of `self`, or opens a new one. The caller puts it back after using it
    /// without an error.
    async fn take_consumer(&mut self) -> Result<Consumer, Status> {
        if let Some(consumer) = self.consumer.take() {
            return Ok(consumer);
        }
        let is_missing = |status: &Status| status.message().ends_with("does not exist.");
        match self.subscribe().await {
            Err(status) if is_missing(&status) => self.create().await?,
            subscribed => return subscribed,
        }
        self.subscribe().await
    }

    async fn replay_parked(&mut self) -> Result<(), Status> {
        let options = replay_parked_req::Options {
            group_name: GROUP.to_owned(),
            stream_identifier: Some(orders()),
            ..replay_parked_req::Options::default()
        };
        self.groups.replay_parked(ReplayParkedReq { options: Some(options) }).await.map(drop)
    }

    /// Returns the next message from the subscription, or `None` if nothing arrives for `EMPTY_AFTER`.
    /// Deliberately parks or ignores some deliveries, to exercise redelivery.
    async fn dequeue(&mut self) -> Result<Result<Option<u64>, InvalidResponse>, Status> {
        let mut consumer = self.take_consumer().await?;
        let message = loop {
            let Ok(response) = timeout(EMPTY_AFTER, consumer.events.message()).await else {
                // Replay parked events before reporting an empty queue. The call also confirms that this node
                // is still the leader.
                self.replay_parked().await?;
                break None;
            };
            let response = response?.ok_or_else(|| Status::unavailable("the subscription has ended"))?;
            let Some(read_resp::Content::Event(event)) = response.content else { continue };
            let id = event.link.and_then(|link| link.id);
            let message = event.event.and_then(|order| serde_json::from_slice::<u64>(&order.data).ok());
            let Some((id, message)) = id.zip(message) else {
                return Ok(Err(InvalidResponse("an event that is not a link to an order".to_owned())));
            };
            self.arrived += 1;
            if self.arrived.is_multiple_of(CYCLE) {
                self.replay_parked().await?;
            }
            match (message.is_multiple_of(TIMED_OUT), self.arrived % CYCLE) {
                (true, _) if event.retry_count == Some(0) => {}
                (false, 5 | 10) => {
                    let action = nack::Action::Park.into();
                    consumer.answer(Content::Nack(Nack {
                        ids: vec![id],
                        action,
                        reason: "by turn".to_owned(),
                    }))?;
                }
                _ => {
                    consumer.taken.insert(message, id);
                    break Some(message);
                }
            }
        };
        self.consumer = Some(consumer);
        Ok(Ok(message))
    }

    /// Acknowledges a dequeued message. The server doesn't confirm acks, so the op succeeds as soon as the
    /// ack is queued for sending.
    fn acknowledge(&mut self, message: u64) -> OpOutcome<Value> {
        let sent = self.consumer.as_mut().and_then(|consumer| {
            let ids = vec![consumer.taken.remove(&message)?];
            consumer.answer(Content::Ack(Ack { ids })).ok()
        });
        sent.map_or_else(
            || OpOutcome::Failed("the subscription has ended".to_owned()),
            |()| OpOutcome::Answer(message.into()),
        )
    }
}

impl Client {
    /// Executes an `enqueue`, `dequeue` or `ack`.
    pub(super) async fn execute_queue_op(
        &mut self,
        Invocation { f, value }: &Invocation,
        pending: &mut PendingOp,
    ) -> Result<(), ClientError> {
        let limit = pending.timeout;
        let op = async {
            match (f.as_str(), value.as_u64()) {
                ("enqueue", Some(message)) => Ok(self.queue.enqueue(message).await),
                ("ack", Some(message)) => Ok(self.queue.acknowledge(message)),
                _ => self.dequeue_paid_order().await,
            }
        };
        match timeout(limit, op).await {
            Ok(Ok(OpOutcome::Answer(value))) => {
                pending.record_completion(&Completion { value, result: None })?;
            }
            Ok(Ok(OpOutcome::Failed(why))) => pending.failed(why),
            Ok(Ok(OpOutcome::Indeterminate(why))) => pending.unknown(why),
            Ok(Err(invalid)) => return Err(invalid.into()),
            Err(_elapsed) => pending.unknown(format!("no response within {limit:?}")),
        }
        Ok(())
    }

    async fn dequeue_paid_order(&mut self) -> Result<OpOutcome<Value>, InvalidResponse> {
        // An error is a definite failure, because it closes the subscription, and the server then redelivers
        // all unacknowledged messages.
        let message = match self.queue.dequeue().await {
            Ok(message) => message?,
            Err(status) => return Ok(OpOutcome::Failed(error_message(&status))),
        };
        let Some(message) = message else { return Ok(OpOutcome::Answer(Value::Null)) };

        let payment = Key::new(format!("payment-{message}"));
        match self.read(&payment, read(&payment, Some(1))).await {
            Ok(events) if events.as_ref().is_ok_and(Vec::is_empty) => Err(InvalidResponse(format!(
                "order-{message}, although {payment} of the same append is missing"
            ))),
            Ok(events) => events.map(|_| OpOutcome::Answer(message.into())),
            Err(status) => {
                self.queue.consumer = None;
                Ok(OpOutcome::Failed(error_message(&status)))
            }
        }
    }
}
