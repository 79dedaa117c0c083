//! Tests of `BatchAppend`, which carries many appends in one call.

use std::collections::BTreeMap;

use futures_util::stream;
use wire::event_store::client;
use wire::event_store::client::gossip::gossip_client::GossipClient;
use wire::event_store::client::streams::batch_append_req::options::ExpectedStreamPosition;
use wire::event_store::client::streams::{
    BatchAppendReq, BatchAppendResp, batch_append_req, batch_append_resp,
};

use super::*;

/// Builds one message of a batch append. Messages with the same `number` (the correlation ID) belong to the
/// same append.
fn part(number: u64, events: Vec<ProposedMessage>, is_final: bool) -> BatchAppendReq {
    let options = batch_append_req::Options {
        stream_identifier: Some(name("a")),
        expected_stream_position: Some(ExpectedStreamPosition::Any(Empty {})),
        absolute_deadline: None,
        deadline: None,
    };
    let correlation_id = event(number, "").id;
    BatchAppendReq { correlation_id, options: Some(options), proposed_messages: events, is_final }
}

/// Sends the parts. Returns each append's status code by number, and the error that ended the call, if any.
async fn codes(
    client: &mut StreamsClient<Channel>,
    parts: Vec<BatchAppendReq>,
) -> (BTreeMap<u64, Code>, Option<Status>) {
    let mut responses = client.batch_append(stream::iter(parts)).await.unwrap().into_inner();
    let mut codes = BTreeMap::new();
    loop {
        let BatchAppendResp { correlation_id, result, .. } = match responses.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return (codes, None),
            Err(why) => return (codes, Some(why)),
        };
        let Some(uuid::Value::Structured(halves)) = correlation_id.and_then(|id| id.value) else {
            panic!("the response has no correlation ID")
        };
        let code = match result.unwrap() {
            batch_append_resp::Result::Success(_) => Code::Ok,
            batch_append_resp::Result::Error(why) => Code::from(why.code),
        };
        assert_eq!(codes.insert(halves.least_significant_bits.cast_unsigned(), code), None);
    }
}

#[tokio::test]
async fn append_that_is_too_large_fails_alone() {
    let server = Running::start_with(&["--max-append-size", "2000"]);
    let mut client = server.client().await;
    let large = |id| vec![event(id, &"x".repeat(1500))];
    // Append 7 arrives in parts, interleaved with other appends.
    let mut parts = vec![part(7, large(1), false)];
    for number in 10..60 {
        parts.push(part(7, large(number), false));
        parts.push(part(number, vec![event(100 + number, "1")], true));
    }
    parts.push(part(7, large(2), true));
    parts.push(part(8, vec![event(3, &"x".repeat(2500))], true));
    parts.push(part(9, vec![event(4, "1")], true));
    let (mut codes, end) = codes(&mut client, parts).await;
    assert!(end.is_none(), "{end:?}");
    assert_eq!([7, 8].map(|number| codes.remove(&number)), [Some(Code::InvalidArgument); 2]);
    assert!(codes.len() == 51 && codes.values().all(|code| *code == Code::Ok), "{codes:?}");
    assert_eq!(read(&mut client, of_stream("a", 0)).await.unwrap().len(), 51);
}

#[tokio::test]
async fn appends_before_a_call_error_get_responses() {
    let server = Running::start_with(&["--max-append-size", "2000"]);
    let mut client = server.client().await;
    let complete = (10..60).map(|number| part(number, vec![event(number, "1")], true));
    // Start 900 appends and never finish them. This exceeds the server's buffer limit and fails the call.
    let incomplete = (100..1000).map(|number| part(number, Vec::new(), false));
    let (codes, end) = codes(&mut client, complete.chain(incomplete).collect()).await;
    assert_eq!(end.unwrap().code(), Code::InvalidArgument);
    assert!(codes.len() == 50 && codes.values().all(|code| *code == Code::Ok), "{codes:?}");
}

/// Appends must complete even if the client doesn't read the responses. Otherwise, they would hold on to the
/// shared memory budget and block other clients.
#[tokio::test]
async fn appends_execute_while_responses_are_unread() {
    const APPENDS: u64 = 50;
    let server = Running::start();
    server.client().await;
    // Use a one-byte flow-control window, so that the server can't finish sending even the first response.
    let endpoint = server.endpoint();
    let channel = endpoint.initial_stream_window_size(1).connect().await.unwrap();
    let large = "x".repeat(500_000);
    let parts = (0..APPENDS).map(move |number| part(number, vec![event(number, &large)], true));
    let mut client = StreamsClient::new(channel);
    let _unread = client.batch_append(stream::iter(parts)).await.unwrap();
    retry(async || match server.metric("event_store_appended_total") {
        APPENDS.. => Ok(()),
        count => Err(count),
    })
    .await;
}

#[tokio::test]
async fn node_without_a_leader_reports_unavailable() {
    let (server, _peers) = Running::start_without_quorum().await;
    let endpoint = server.endpoint();
    let channel = retry(async || endpoint.connect().await).await;
    let parts = vec![part(7, vec![event(1, "1")], true)];
    let (codes, end) = codes(&mut StreamsClient::new(channel.clone()), parts).await;
    // The whole call must fail, not just the append, because only then do clients try another node.
    assert_eq!((codes, end.unwrap().code()), (BTreeMap::new(), Code::Unavailable));
    // Gossip must fail too, because some clients keep asking the same node until they get an error.
    let members = GossipClient::new(channel).read(Empty {}).await;
    assert_eq!(members.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn append_whose_deadline_has_passed_does_nothing() {
    let server = Running::start();
    let mut client = server.client().await;
    let timed = |number, seconds| {
        let mut part = part(number, vec![event(number, "1")], true);
        part.options.as_mut().unwrap().deadline = Some(client::Duration { seconds, nanos: 0 });
        part
    };
    let (codes, _) = codes(&mut client, vec![timed(7, 0), timed(8, 3600), timed(9, -1)]).await;
    let late = Code::DeadlineExceeded;
    assert_eq!(codes, BTreeMap::from([(7, late), (8, Code::Ok), (9, late)]));
    assert_eq!(read(&mut client, of_stream("a", 0)).await.unwrap().len(), 1);
}

#[tokio::test]
async fn deadline_may_be_a_timestamp() {
    let server = Running::start();
    let mut client = server.client().await;
    let timed = |number, seconds| {
        let mut part = part(number, vec![event(number, "1")], true);
        part.options.as_mut().unwrap().absolute_deadline = Some(client::Timestamp { seconds, nanos: 0 });
        part
    };
    // These times are in the years 2001 and 2096.
    let (codes, _) = codes(&mut client, vec![timed(7, 1_000_000_000), timed(8, 4_000_000_000)]).await;
    assert_eq!(codes, BTreeMap::from([(7, Code::DeadlineExceeded), (8, Code::Ok)]));
}
