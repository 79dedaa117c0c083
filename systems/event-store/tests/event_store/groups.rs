//! Tests persistent subscriptions (consumer groups), category streams and multi-stream appends through the
//! client API.

use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use wire::event_store::client::appends::streams_service_client::StreamsServiceClient;
use wire::event_store::client::appends::{
    AppendRecord, AppendRecordsRequest, Violations, append_record, append_records_request,
};
use wire::event_store::client::groups::persistent_subscriptions_client::PersistentSubscriptionsClient;
use wire::event_store::client::groups::read_req::{Ack, Nack, nack};
use wire::event_store::client::groups::{
    self, DefineReq, ListReq, ReplayParkedReq, Settings, SubscriptionInfo,
};

use super::*;

mod operators;

pub(super) type Groups = PersistentSubscriptionsClient<Channel>;

pub(super) fn channel(server: &Running) -> Channel {
    server.endpoint().connect_lazy()
}

/// Builds a request to create the group `workers`, which reads `stream` from the start.
fn define(stream: &str, settings: Settings) -> DefineReq {
    let options = groups::define_req::Options {
        stream_identifier: Some(name(stream)),
        group_name: "workers".to_owned(),
        settings: Some(Settings { resolve_links: true, ..settings }),
        ..Default::default()
    };
    DefineReq { options: Some(options) }
}

/// Builds a request to create a group that resolves links, and otherwise has the default settings.
pub(super) fn define_named(stream: &str, group: &str) -> DefineReq {
    let mut request = define(stream, Settings::default());
    group.clone_into(&mut request.options.as_mut().unwrap().group_name);
    request
}

pub(super) struct Consumer {
    answers: mpsc::Sender<groups::ReadReq>,
    events: Streaming<groups::ReadResp>,
}

impl Consumer {
    pub(super) async fn connect(client: &mut Groups, stream: &str) -> Result<Consumer, Status> {
        let stream_identifier = Some(name(stream));
        let group_name = "workers".to_owned();
        let options = groups::read_req::Options {
            stream_identifier,
            group_name,
            buffer_size: 1000,
            ..Default::default()
        };
        let (answers, unsent) = mpsc::channel(16);
        answers
            .send(groups::ReadReq { content: Some(groups::read_req::Content::Options(options)) })
            .await
            .unwrap();
        let mut events = client.read(ReceiverStream::new(unsent)).await?.into_inner();
        events.message().await?;
        Ok(Consumer { answers, events })
    }

    /// Receives the next link. Returns its ID (as a list, for use in an ack) and the data of the event that
    /// it points to.
    pub(super) async fn next(&mut self) -> Result<(Vec<Uuid>, bytes::Bytes), Status> {
        let response = timeout(TIMEOUT, self.events.message()).await.unwrap()?.unwrap();
        let Some(groups::read_resp::Content::Event(event)) = response.content else { panic!("{response:?}") };
        Ok((vec![event.link.unwrap().id.unwrap()], event.event.unwrap().data))
    }

    pub(super) async fn answer(&self, content: groups::read_req::Content) {
        self.answers.send(groups::ReadReq { content: Some(content) }).await.unwrap();
    }
}

/// Waits until the info of the server's only group satisfies `is_expected`.
pub(super) async fn await_info(client: &mut Groups, is_expected: impl Fn(&SubscriptionInfo) -> bool) {
    retry(async || {
        let info = client.list(ListReq::default()).await.unwrap().into_inner().subscriptions.remove(0);
        if is_expected(&info) { Ok(()) } else { Err(info) }
    })
    .await;
}

#[tokio::test]
async fn group_on_a_category_resumes_after_a_kill() {
    let mut server = Running::start();
    let mut streams = server.client().await;
    let mut client = Groups::new(channel(&server));
    let settings = Settings { max_subscriber_count: 1, ..Settings::default() };
    client.create(define("$ce-order", settings.clone())).await.unwrap();
    assert_eq!(
        client.create(define("$ce-order", settings.clone())).await.unwrap_err().code(),
        Code::AlreadyExists
    );
    let mut consumer = Consumer::connect(&mut client, "$ce-order").await.unwrap();
    let rejected = Consumer::connect(&mut client, "$ce-order").await.err().unwrap();
    assert!(rejected.message().starts_with("Maximum subscriptions reached"), "{rejected}");

    // Append three events. Ack the first, park the second, and leave the third unacknowledged.
    for number in 1..=3 {
        append(&mut streams, &format!("order-{number}"), vec![event(number, &number.to_string())])
            .await
            .unwrap();
    }
    let (ids, _) = consumer.next().await.unwrap();
    consumer.answer(groups::read_req::Content::Ack(Ack { ids })).await;
    let (ids, _) = consumer.next().await.unwrap();
    let park = Nack { ids, action: nack::Action::Park.into(), reason: String::new() };
    consumer.answer(groups::read_req::Content::Nack(park)).await;
    await_info(&mut client, |info| {
        info.last_checkpointed_event_position == "1" && info.parked_message_count == 1
    })
    .await;

    server.kill_and_restart(NO_FLAGS);
    server.client().await;
    let mut client = Groups::new(channel(&server));
    let mut consumer = Consumer::connect(&mut client, "$ce-order").await.unwrap();
    assert_eq!(consumer.next().await.unwrap().1, "3");
    let stream_identifier = Some(name("$ce-order"));
    let group_name = "workers".to_owned();
    let options = groups::replay_parked_req::Options { stream_identifier, group_name, ..Default::default() };
    client.replay_parked(ReplayParkedReq { options: Some(options) }).await.unwrap();
    assert_eq!(consumer.next().await.unwrap().1, "2");

    let moved =
        client.update(define("$ce-order", Settings { revision: 2, ..settings.clone() })).await.unwrap_err();
    assert!(moved.message().contains("has a checkpoint cannot be changed"), "{moved}");
    client.update(define("$ce-order", settings)).await.unwrap();
    let dropped = consumer.next().await.unwrap_err();
    assert_eq!(dropped.metadata().get("exception").unwrap(), "persistent-subscription-dropped");
}

#[tokio::test]
async fn only_a_consumer_that_is_dropped_gets_an_error() {
    let server = Running::start();
    // This waits until the server listens.
    server.client().await;
    let mut client = Groups::new(channel(&server));
    client.create(define("orders", Settings::default())).await.unwrap();

    let Consumer { answers, mut events } = Consumer::connect(&mut client, "orders").await.unwrap();
    drop(answers);
    assert_eq!(timeout(TIMEOUT, events.message()).await.unwrap().unwrap(), None);

    let mut consumer = Consumer::connect(&mut client, "orders").await.unwrap();
    consumer.answer(groups::read_req::Content::Options(groups::read_req::Options::default())).await;
    assert_eq!(consumer.next().await.unwrap_err().code(), Code::Cancelled);
}

#[tokio::test]
async fn consumer_that_does_not_read_is_sent_little() {
    let server = Running::start();
    let mut streams = server.client().await;
    let mut client = Groups::new(channel(&server));
    for number in 0..200 {
        append(&mut streams, "order-1", vec![event(number, &"7".repeat(100_000))]).await.unwrap();
    }
    let settings = Settings { message_timeout_ms: 200, ..Settings::default() };
    client.create(define("$ce-order", settings)).await.unwrap();
    let _consumer = Consumer::connect(&mut client, "$ce-order").await.unwrap();

    // The events that were sent time out and are parked. The server must not send the rest to a consumer that
    // isn't reading.
    await_info(&mut client, |info| info.parked_message_count > 0 && info.total_in_flight_messages == 0).await;
    let sent = server.metric("event_store_read_total");
    assert!(sent < 100, "{sent} events");
    await_info(&mut client, |info| info.parked_message_count == info.total_items).await;
}

#[tokio::test]
async fn rejected_append_lists_every_violated_check() {
    let server = Running::start();
    let mut streams = server.client().await;
    append(&mut streams, "order-1", vec![event(1, "1")]).await.unwrap();
    let request = |checks: [(&str, i64); 3]| {
        let schema = Some(append_record::Schema { format: 1, name: "Tested".to_owned(), id: None });
        let record = |stream: &str| AppendRecord {
            stream: stream.to_owned(),
            schema: schema.clone(),
            ..Default::default()
        };
        let check = |(stream, expected_state): (&str, i64)| append_records_request::Check {
            stream_state: Some(append_records_request::StreamState {
                stream: stream.to_owned(),
                expected_state,
            }),
        };
        AppendRecordsRequest {
            records: ["order-1", "payment-1"].map(|stream| record(stream).encode_to_vec().into()).into(),
            checks: checks.map(check).into(),
        }
    };
    let mut client = StreamsServiceClient::new(channel(&server));

    let rejected =
        client.append_records(request([("order-1", 7), ("payment-1", -1), ("stock", -4)])).await.unwrap_err();
    let details = wire::event_store::client::Status::decode(rejected.details()).unwrap().details.unwrap();
    let violations = Violations::decode(details.value).unwrap().violations.into_iter();
    let found: Vec<_> =
        violations.map(|one| (one.check_index, one.stream_state.unwrap().actual_state)).collect();
    assert_eq!(found, [(0, 0), (2, -1)]);

    let appended =
        client.append_records(request([("order-1", 0), ("payment-1", -1), ("stock", -1)])).await.unwrap();
    assert_eq!(appended.into_inner().position, 3);
    assert_eq!(read(&mut streams, of_stream("$et-Tested", 0)).await.unwrap().len(), 3);
}
