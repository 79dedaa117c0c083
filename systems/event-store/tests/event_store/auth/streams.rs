//! Tests stream ACLs, including that `$all`, links, consumer groups and projections can't bypass them.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use wire::event_store::client::appends::{
    AppendRecord, AppendRecordsRequest, append_record, append_records_request,
};
use wire::event_store::client::groups::{self, ListReq, ListResp};
use wire::event_store::client::streams::{
    BatchAppendReq, BatchAppendResp, batch_append_req, batch_append_resp,
};

use super::*;
use crate::groups::define_named;

pub(super) const BATCH_APPEND: &str = "/event_store.client.streams.Streams/BatchAppend";
const APPEND_RECORDS: &str = "/kurrentdb.protocol.v2.streams.StreamsService/AppendRecords";
const GROUPS: &str = "/event_store.client.persistent_subscriptions.PersistentSubscriptions";

/// Starts a node on which `shop` may use the streams `order-*`, and read `$all` and `$ce-order`. The store
/// has three events in that category, but `shop` may not read the second.
async fn shop() -> (Running, Client, Client) {
    let server = Running::start_with_admin(&[]).await;
    let admin = server.user("admin");
    admin.create_user("shop", &[]).await.unwrap();
    let settings =
        r#"{"$streamPrefixAcls": {"order-": {"$r": "shop", "$w": "shop"}, "$ce-order": {"$r": "shop"}}}"#;
    admin.append("$settings", settings).await.unwrap();
    admin.set_acl("$all", r#"{"$r": "shop"}"#).await;
    admin.set_acl("order-vip", r#"{"$r": "sales", "$w": []}"#).await;
    for (stream, data) in [("order-1", "1"), ("order-vip", "secret"), ("salary", "secret"), ("order-2", "2")]
    {
        admin.append(stream, data).await.unwrap();
    }
    let shop = server.user("shop");
    (server, admin, shop)
}

async fn append_link(client: &Client, stream: &str, target: &str) {
    let mut link = event(rand::random(), target);
    link.metadata[0].value = "$>".into();
    client.exchange(APPEND, append_requests(stream, link)).await.unwrap();
}

pub(super) fn batch(stream: &str) -> Vec<u8> {
    let event = event(rand::random(), "{}");
    let options = batch_append_req::Options {
        stream_identifier: Some(name(stream)),
        expected_stream_position: Some(batch_append_req::options::ExpectedStreamPosition::Any(Empty {})),
        absolute_deadline: None,
        deadline: None,
    };
    let correlation_id = event.id.clone();
    BatchAppendReq { correlation_id, options: Some(options), proposed_messages: vec![event], is_final: true }
        .encode_to_vec()
}

pub(super) fn record(stream: &str) -> Bytes {
    let schema = Some(append_record::Schema { format: 1, name: "Tested".to_owned(), id: None });
    let record =
        AppendRecord { schema, stream: stream.to_owned(), data: "9".into(), ..AppendRecord::default() };
    record.encode_to_vec().into()
}

pub(super) fn consumer_options(stream: &str) -> Vec<u8> {
    let options = groups::read_req::Options {
        stream_identifier: Some(name(stream)),
        group_name: "workers".to_owned(),
        buffer_size: 10,
        ..Default::default()
    };
    groups::ReadReq { content: Some(groups::read_req::Content::Options(options)) }.encode_to_vec()
}

/// A consumer of the group `workers`.
struct Consumer {
    responses: Streaming<Bytes>,
    /// Keeps the request stream open, because closing it would disconnect the consumer.
    _requests: mpsc::Sender<Vec<u8>>,
}

impl Consumer {
    async fn connect(client: &Client, stream: &str) -> Result<Consumer, Status> {
        let (requests, unsent) = mpsc::channel(1);
        requests.send(consumer_options(stream)).await.unwrap();
        let mut responses = client.open(&format!("{GROUPS}/Read"), ReceiverStream::new(unsent)).await?;
        next(&mut responses).await?;
        Ok(Consumer { responses, _requests: requests })
    }

    /// Returns the data of the next event, or `link` for a link without a target.
    async fn next(&mut self) -> Result<Bytes, Status> {
        let response = groups::ReadResp::decode(next(&mut self.responses).await?.unwrap()).unwrap();
        let Some(groups::read_resp::Content::Event(read)) = response.content else { panic!("{response:?}") };
        Ok(read.event.map_or("link".into(), |event| event.data))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn links_categories_and_all_hide_events_that_the_user_may_not_read() {
    let (_server, admin, shop) = shop().await;
    assert_denied(shop.read("salary").await);
    assert_denied(shop.read("order-vip").await);
    assert_denied(shop.read("$$order-1").await);
    assert_denied(shop.read("$et-Tested").await);
    assert_denied(shop.read("$streams").await);

    // A user can append a link to an event that they may not read, but the link must not resolve for them.
    append_link(&shop, "order-links", "0@salary").await;
    append_link(&shop, "order-links", "0@order-1").await;
    assert_eq!(shop.read("order-links").await.unwrap(), ["link", "1"]);
    assert_eq!(admin.read("order-links").await.unwrap(), ["secret", "1"]);

    assert_eq!(shop.read("$ce-order").await.unwrap(), ["1", "2", "link", "1"]);
    assert_eq!(shop.read_with(resolving(all(AllFrom::Start, 99))).await.unwrap(), ["1", "2", "link", "1"]);
    assert_eq!(
        shop.read_with(all(AllFrom::Start, 2)).await.unwrap(),
        ["1", "2"],
        "hidden events don't count"
    );

    let mut index = all(AllFrom::Start, 99);
    let prefix = vec!["$idx-et-Tested".to_owned()];
    let expression = read_req::filter_options::Expression { regex: String::new(), prefix };
    index.options.as_mut().unwrap().filter_option = Some(FilterOption::Filter(read_req::FilterOptions {
        filter: Some(read_req::filter_options::Filter::StreamIdentifier(expression)),
        ..read_req::FilterOptions::default()
    }));
    assert_eq!(shop.read_with(index.clone()).await.unwrap(), ["1", "2"]);
    admin.set_acl("$all", "{}").await;
    assert_denied(shop.read_with(index).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn append_to_several_streams_needs_permission_for_each_stream_and_condition() {
    let (_server, admin, shop) = shop().await;
    let request = |streams: &[&str], checked: &str| {
        let state = append_records_request::StreamState { stream: checked.to_owned(), expected_state: 0 };
        let checks = vec![append_records_request::Check { stream_state: Some(state) }];
        AppendRecordsRequest { records: streams.iter().map(|stream| record(stream)).collect(), checks }
    };
    assert_denied(shop.call(APPEND_RECORDS, request(&["order-3", "salary"], "order-1")).await);
    assert_denied(shop.call(APPEND_RECORDS, request(&["order-3"], "salary")).await);
    assert_eq!(admin.read("order-3").await.unwrap(), [""; 0]);

    shop.call(APPEND_RECORDS, request(&["order-3", "order-4"], "order-1")).await.unwrap();
    assert_eq!(admin.read("order-3").await.unwrap(), ["9"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn open_batch_call_follows_revocations() {
    let (_server, admin, shop) = shop().await;
    let (requests, unsent) = mpsc::channel(1);
    let mut responses = shop.open(BATCH_APPEND, ReceiverStream::new(unsent)).await.unwrap();
    let mut append = async |stream| {
        requests.send(batch(stream)).await.unwrap();
        let response = BatchAppendResp::decode(next(&mut responses).await?.unwrap()).unwrap();
        Ok::<_, Status>(match response.result.unwrap() {
            batch_append_resp::Result::Success(_) => "appended".to_owned(),
            batch_append_resp::Result::Error(error) => error.details.unwrap().type_url,
        })
    };
    assert_eq!(append("order-1").await.unwrap(), "appended");

    admin.set_acl("order-1", r#"{"$w": []}"#).await;
    assert_eq!(append("order-1").await.unwrap(), "type.googleapis.com/event_store.client.AccessDenied");
    assert_eq!(append("order-2").await.unwrap(), "appended");

    admin.manage_user("Disable", "shop").await.unwrap();
    assert_eq!(code(append("order-2").await), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn batched_events_do_not_overtake_the_metadata_that_could_protect_them() {
    let server = Running::start();
    server.client().await;
    let streams = ["$$a", "a", "$$b", "b"];
    let requests = futures_util::stream::iter(streams.map(batch));
    let mut responses = server.anonymous().open(BATCH_APPEND, requests).await.unwrap();
    while next(&mut responses).await.unwrap().is_some() {}
    let stream_of = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["stream"].clone();
    let events = server.answer("read $all");
    assert_eq!(events.lines().map(stream_of).collect::<Vec<_>>(), streams);
}

/// Subscribes, and skips the existing events.
async fn subscribe(client: &Client, mut request: ReadReq) -> Streaming<Bytes> {
    request.options.as_mut().unwrap().count_option =
        Some(CountOption::Subscription(read_req::SubscriptionOptions {}));
    let mut responses =
        client.open(READ, futures_util::stream::iter([request.encode_to_vec()])).await.unwrap();
    loop {
        let response = ReadResp::decode(next(&mut responses).await.unwrap().unwrap()).unwrap();
        if matches!(response.content, Some(Content::CaughtUp(_))) {
            return responses;
        }
    }
}

/// Returns the error code that ends a subscription. The timeout is shorter than the server's 30 s poll
/// interval, so the subscription must have been woken.
async fn end_of(mut subscription: Streaming<Bytes>) -> Code {
    code(timeout(Duration::from_secs(20), subscription.message()).await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn idle_subscriptions_end_when_their_permission_is_revoked() {
    let (_server, admin, shop) = shop().await;
    let first = subscribe(&shop, of_stream("order-1", 0)).await;
    let second = subscribe(&shop, of_stream("order-2", 0)).await;
    let category = subscribe(&shop, of_stream("$ce-order", 0)).await;
    let mut everything = subscribe(&shop, all(AllFrom::Start, 0)).await;

    admin.set_acl("order-1", r#"{"$r": []}"#).await;
    assert_eq!(end_of(first).await, Code::PermissionDenied);
    admin.set_acl("$ce-order", r#"{"$r": []}"#).await;
    assert_eq!(end_of(category).await, Code::PermissionDenied);

    // The subscription to `$all` continues, without the stream that was revoked.
    admin.append("order-1", "hidden").await.unwrap();
    admin.append("order-3", "3").await.unwrap();
    assert_eq!(event_data(next(&mut everything).await.unwrap().unwrap()).unwrap(), "3");

    admin.append("$settings", "{}").await.unwrap();
    assert_eq!(end_of(second).await, Code::PermissionDenied);
    admin.manage_user("Disable", "shop").await.unwrap();
    assert_eq!(end_of(everything).await, Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn consumer_gets_only_events_that_it_may_read() {
    let (server, admin, shop) = shop().await;
    for stream in ["order-links", "$ce-order", "salary"] {
        admin.call(&format!("{GROUPS}/Create"), define_named(stream, "workers")).await.unwrap();
    }
    assert_denied(Consumer::connect(&shop, "salary").await.map(drop));
    let listed = shop.call(&format!("{GROUPS}/List"), ListReq::default()).await.unwrap();
    let listed = ListResp::decode(listed[0].clone()).unwrap().subscriptions;
    assert_eq!(
        listed.iter().map(|group| &group.event_source).collect::<Vec<_>>(),
        ["$ce-order", "order-links"]
    );

    // The consumer is disconnected at the first event that it may not read. The event stays in the group,
    // because skipping it would lose it.
    let mut consumer = Consumer::connect(&shop, "$ce-order").await.unwrap();
    assert_eq!(consumer.next().await.unwrap(), "1");
    let denied = consumer.next().await;
    assert!(!format!("{denied:?}").contains("order-vip"));
    assert_denied(denied);

    // `group show` reveals the forbidden stream's name only to users who may read that stream.
    admin.create_user("operator", &["$ops"]).await.unwrap();
    let show = |user| {
        String::from_utf8(server.run_as(user, "group show workers --stream $ce-order").stdout).unwrap()
    };
    assert!(show("admin").contains("access denied  user `shop` may not read `order-vip`"));
    assert!(show("operator").contains("user `shop` may not read a stream that is hidden from you too"));
    assert!(server.until_logged("a consumer was disconnected").contains("order-vip"));

    let mut consumer = Consumer::connect(&admin, "$ce-order").await.unwrap();
    let mut received = Vec::new();
    for _ in 0..3 {
        received.push(consumer.next().await.unwrap());
    }
    assert_eq!(received, ["1", "secret", "2"]);
    assert!(!show("admin").contains("access denied"));

    // Links to a truncated event must not block the consumer. Append 20 of them, twice its buffer size. The
    // two links to the forbidden stream then arrive unresolved.
    admin.append("$$order-1", r#"{"$tb":1}"#).await.unwrap();
    for target in ["0@order-1"; 20].into_iter().chain(["0@salary", "9@salary"]) {
        append_link(&shop, "order-links", target).await;
    }
    let mut consumer = Consumer::connect(&shop, "order-links").await.unwrap();
    assert_eq!(consumer.next().await.unwrap(), "0@salary");
    assert_eq!(consumer.next().await.unwrap(), "9@salary");
    admin.manage_user("Disable", "shop").await.unwrap();
    assert_eq!(code(consumer.next().await), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn consumer_gets_a_deletion_without_the_metadata_that_it_may_not_read() {
    let (_server, admin, shop) = shop().await;
    admin.append("$$order-vip", r#"{"$tb":9223372036854775807,"owner":"secret"}"#).await.unwrap();
    admin.call(&format!("{GROUPS}/Create"), define_named("$ce-order", "workers")).await.unwrap();
    let mut consumer = Consumer::connect(&shop, "$ce-order").await.unwrap();
    for expected in ["1", "2", r#"{"$tb":9223372036854775807}"#] {
        assert_eq!(consumer.next().await.unwrap(), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn group_stores_its_progress_without_a_login() {
    let (_server, admin, shop) = shop().await;
    admin.call(&format!("{GROUPS}/Create"), define_named("order-1", "workers")).await.unwrap();
    let (requests, unsent) = mpsc::channel(2);
    requests.send(consumer_options("order-1")).await.unwrap();
    let mut responses = shop.open(&format!("{GROUPS}/Read"), ReceiverStream::new(unsent)).await.unwrap();
    next(&mut responses).await.unwrap();
    let response = groups::ReadResp::decode(next(&mut responses).await.unwrap().unwrap()).unwrap();
    let Some(groups::read_resp::Content::Event(read)) = response.content else { panic!("{response:?}") };

    let nack = groups::read_req::Nack {
        ids: vec![read.event.unwrap().id.unwrap()],
        action: groups::read_req::nack::Action::Park.into(),
        reason: String::new(),
    };
    let park = groups::ReadReq { content: Some(groups::read_req::Content::Nack(nack)) };
    requests.send(park.encode_to_vec()).await.unwrap();
    let parked = "$persistentsubscription-order-1::workers-parked";
    eventually("the event is parked", || async { admin.read(parked).await.unwrap().pop() }).await;
    assert_denied(shop.read(parked).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn projection_state_and_output_need_their_own_permissions() {
    let (server, admin, shop) = shop().await;
    // Even with access to all ordinary streams, a projection must not reveal `order-vip`.
    admin.append("$settings", r#"{"$userStreamAcl": {"$r": "$all", "$w": "$all"}}"#).await.unwrap();
    let definition = server.directory.path().join("counts.toml");
    let rule = "type = 'Tested'\ncount = 'events'\nemit = { type = 'Counted' }";
    std::fs::write(&definition, format!("name = 'counts'\nemit_from = 'start'\n[[rule]]\n{rule}")).unwrap();
    let create = format!("projection create {}", definition.display());
    assert!(!server.run_as("shop", &create).status.success());
    let created = server.run_as("admin", &create);
    assert!(created.status.success(), "{created:?}");

    // The server can write the output stream, because it emits events under its own identity. `shop` may not
    // read that stream.
    let text = String::from_utf8(created.stdout).unwrap();
    let output = text.split([' ', '\n', '`']).find(|word| word.starts_with("emitted-")).unwrap();
    poll(|| server.run_as("admin", &format!("read {output}")), |read| read.status.success());
    assert_denied(shop.read(output).await);

    for query in ["query counts", "query counts --key all", "query counts --as-of 5"] {
        let error = String::from_utf8(server.run_as("shop", query).stderr).unwrap();
        assert!(error.contains("access denied"), "{query}: {error}");
    }
    admin.set_acl("$projections-counts", r#"{"$r": "shop"}"#).await;
    let result = poll(|| server.run_as("shop", "query counts"), |query| query.status.success());
    assert!(String::from_utf8(result.stdout).unwrap().contains(r#""key":"all""#));
}
