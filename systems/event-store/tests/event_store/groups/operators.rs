//! Tests the subcommands, metrics and HTTP routes for monitoring consumer groups.

use std::net::SocketAddr;

use serde_json::Value;
use tonic_prost::ProstCodec;

use super::*;
use crate::emitted::{Cluster, run_with_retries};

const GROUP_KEYS: &str = "stream group status lag lag_is_exact in_flight buffered retrying parked replaying \
    oldest_parked_seconds oldest_parked_reason checkpoint last_event events_per_second delivered parked_by_nack \
    parked_after_retries filter settings consumers";

const SETTINGS_KEYS: &str = "start resolves_links strategy timeout_ms max_retries checkpoint_after_ms \
    max_checkpoint_count max_consumers measures_times min_checkpoint_count live_buffer_size history_buffer_size \
    read_batch_size";

const CONSUMER_KEYS: &str = "name user address in_flight available_slots delivered events_per_second";

const HTTP_GROUP_KEYS: &str = "eventStreamId groupName status averageItemsPerSecond totalItemsProcessed \
    lastProcessedEventNumber lastKnownEventNumber lastCheckpointedEventPosition lastKnownEventPosition \
    connectionCount totalInFlightMessages parkedMessageCount lag readBufferCount retryBufferCount \
    outstandingMessagesCount connections";

const HTTP_CONFIG_KEYS: &str = "resolveLinktos startFrom startPosition messageTimeoutMilliseconds \
    extraStatistics maxRetryCount liveBufferSize bufferSize readBatchSize checkPointAfterMilliseconds \
    minCheckPointCount maxCheckPointCount maxSubscriberCount namedConsumerStrategy";

/// The JSON body of a successful HTTP request.
fn get_json(address: SocketAddr, path: &str) -> Value {
    let response = poll(|| get(address, path), |response| response.status != 503);
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_str(response.body()).unwrap()
}

/// Starts a node whose group `workers` on `$ce-order` has parked three events, and returns the group's
/// consumer.
async fn with_parked_events() -> (Running, Groups, Consumer) {
    let server = Running::start();
    let mut streams = server.client().await;
    let mut client = Groups::new(channel(&server));
    client.create(define("$ce-order", Settings::default())).await.unwrap();
    let mut consumer = Consumer::connect(&mut client, "$ce-order").await.unwrap();
    for number in 1..=3 {
        append(&mut streams, "order-1", vec![event(number, &number.to_string())]).await.unwrap();
        let (ids, _) = consumer.next().await.unwrap();
        let park = Nack { ids, action: nack::Action::Park.into(), reason: "no stock".to_owned() };
        consumer.answer(groups::read_req::Content::Nack(park)).await;
    }
    await_info(&mut client, |info| info.parked_message_count == 3).await;
    (server, client, consumer)
}

#[tokio::test]
async fn parked_events_are_shown_discarded_and_replayed() {
    let (server, mut client, mut consumer) = with_parked_events().await;
    assert!(server.until_logged("events were parked").contains(r#"group="workers""#));
    let shown = server.answer("group show workers");
    assert!(shown.contains("parked         3\n") && shown.contains(" ago: no stock\n"), "{shown}");
    let group: Value = serde_json::from_str(&server.answer("group show workers --json")).unwrap();
    assert_keys(&group, GROUP_KEYS);
    assert_keys(&group["settings"], SETTINGS_KEYS);
    assert_keys(&group["consumers"][0], CONSUMER_KEYS);

    assert_eq!(server.answer("group truncate workers --limit 1"), "workers: discarded 1 parked event");
    assert_eq!(server.answer("group replay workers --limit 1"), "workers: replaying 1 parked event");
    let (ids, data) = consumer.next().await.unwrap();
    assert_eq!(data, "2");
    assert!(server.rejection("group truncate workers", "").contains("is replaying parked events (1 left)"));

    consumer.answer(groups::read_req::Content::Ack(Ack { ids })).await;
    await_info(&mut client, |info| info.status == "Live").await;
    assert_eq!(
        server.answer("group truncate workers --json"),
        r#"{"stream":"$ce-order","group":"workers","events":1}"#
    );
    assert_eq!(server.answer("group replay workers"), "workers: no events are parked");
}

#[tokio::test]
async fn truncate_parked_stops_at_a_revision() {
    let (server, mut client, _consumer) = with_parked_events().await;
    let options = groups::replay_parked_req::Options {
        stream_identifier: Some(name("$ce-order")),
        group_name: "workers".to_owned(),
        stop_at: Some(2),
        all: None,
    };
    let request = tonic::Request::new(ReplayParkedReq { options: Some(options) });
    let path = "/event_store.client.persistent_subscriptions.PersistentSubscriptions/TruncateParked";
    let mut grpc = tonic::client::Grpc::new(channel(&server));
    grpc.ready().await.unwrap();
    grpc.unary(request, path.parse().unwrap(), ProstCodec::<_, Empty>::default()).await.unwrap();
    await_info(&mut client, |info| info.parked_message_count == 1).await;
}

#[tokio::test]
async fn nack_with_stop_finishes_the_event_and_keeps_the_consumer() {
    let server = Running::start();
    let mut streams = server.client().await;
    let mut client = Groups::new(channel(&server));
    client.create(define("$ce-order", Settings::default())).await.unwrap();
    let mut consumer = Consumer::connect(&mut client, "$ce-order").await.unwrap();
    append(&mut streams, "order-1", vec![event(1, "1")]).await.unwrap();
    let (ids, _) = consumer.next().await.unwrap();
    let stop = Nack { ids, action: nack::Action::Stop.into(), reason: String::new() };
    consumer.answer(groups::read_req::Content::Nack(stop)).await;
    await_info(&mut client, |info| info.last_checkpointed_event_position == "0").await;

    append(&mut streams, "order-1", vec![event(2, "2")]).await.unwrap();
    assert_eq!(consumer.next().await.unwrap().1, "2");
}

#[tokio::test]
async fn names_are_escaped_in_metrics_and_tables() {
    let server = Running::start();
    let mut streams = server.client().await;
    let stream = "a\"} 7\n\\\u{1b}[2J";
    append(&mut streams, stream, vec![event(1, "1"), event(2, "2")]).await.unwrap();
    let mut client = Groups::new(channel(&server));
    for stream in [stream, "orders"] {
        client.create(define(stream, Settings::default())).await.unwrap();
    }

    let line =
        "\nevent_store_group_lag{event_stream_id=\"a\\\"} 7\\n\\\\\u{1b}[2J\",group_name=\"workers\"} 2\n";
    for address in [server.address, server.program.admin.address()] {
        let page = get(address, "/metrics").text;
        assert!(page.contains(line) && page.contains("raft_is_leader 1"), "{page}");
    }
    let expected = r#"GROUP    STREAM                 STATUS  LAG  IN FLIGHT  PARKED  CONSUMERS  EVENTS/S
workers  a"} 7\u000a\\u001b[2J  behind  2    0          0       0          0
workers  orders                 live    0    0          0       0          0"#;
    assert_eq!(server.answer("group list"), expected);

    let ambiguous = server.run("group show workers", "");
    let message = String::from_utf8(ambiguous.stderr).unwrap();
    assert_eq!(ambiguous.status.code(), Some(254));
    assert!(message.contains("choose one with --stream") && !message.contains('\u{1b}'), "{message}");
    assert!(server.rejection("group show nobody", "").contains("there is no group `nobody`"));
}

#[tokio::test]
async fn follower_reports_the_groups_of_the_leader() {
    let cluster = Cluster::start().await;
    run_with_retries(&cluster.nodes[0], "append orders placed 1", "");
    // Retry, because the leader can change on a busy machine, and creating a group fails until every member
    // has announced its version.
    retry(async || {
        let mut client = Groups::new(channel(&cluster.nodes[cluster.leader()]));
        match client.create(define("orders", Settings::default())).await {
            Err(why) if why.code() != Code::AlreadyExists => Err(why),
            _ => Ok(()),
        }
    })
    .await;

    for node in &cluster.nodes {
        let listed: Value = serde_json::from_str(&run_with_retries(node, "group list --json", "")).unwrap();
        assert_eq!(listed["groups"][0]["status"], "behind");
        assert_eq!(run_with_retries(node, "group replay workers", ""), "workers: no events are parked");
        let summary = &get_json(node.address, "/subscriptions")[0];
        assert_eq!((&summary["status"], &summary["lag"]), (&"Behind".into(), &listed["groups"][0]["lag"]));
        let details = get_json(node.address, "/subscriptions/orders/workers/info");
        assert_eq!(details["config"]["startFrom"], 0);
        assert_keys(&details, HTTP_GROUP_KEYS);
        assert_keys(&details["config"], HTTP_CONFIG_KEYS);
    }
}
