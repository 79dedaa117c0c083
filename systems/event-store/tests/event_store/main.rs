//! End-to-end tests of the server process: client API, restarts, metrics, memory use and bad input.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

mod alone;
mod auth;
mod backups;
mod batches;
mod clock;
mod commands;
mod compatible;
mod deletions;
mod emitted;
#[path = "../../../node/tests/fixtures/mod.rs"]
mod fixtures;
mod groups;
mod local_cluster;
mod metadata;
mod orders;
#[path = "../../../../nemesis/net/tests/net/own_process.rs"]
mod own_process;
mod projections;
mod rebuilds;
mod running;
mod scavenge;
mod subscriptions;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use nemesis_net::Port;
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::{self, all_options, stream_options};
use wire::event_store::client::streams::read_resp::Content;
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{
    AppendReq, Pair, ProposedMessage, ReadReq, ReadResp, TombstoneReq, append_req, append_resp, tombstone_req,
};
use wire::event_store::client::{AllStreamPosition, Empty, StreamIdentifier, Uuid, uuid};

use self::fixtures::assert_keys;
use self::fixtures::http::{self, get};
use self::fixtures::server::{NO_FLAGS, free_ports, initial_cluster};
use self::fixtures::wait::{TIMEOUT, eventually, poll, retry};
use self::running::Running;

fn event(id: u64, data: &str) -> ProposedMessage {
    let halves = uuid::Structured { most_significant_bits: 0, least_significant_bits: id.cast_signed() };
    let metadata = [("type", "Tested"), ("content-type", "application/json")];
    ProposedMessage {
        id: Some(Uuid { value: Some(uuid::Value::Structured(halves)) }),
        metadata: metadata.map(|(key, value)| Pair { key: key.into(), value: value.into() }).into(),
        custom_metadata: bytes::Bytes::new(),
        data: data.to_owned().into(),
    }
}

fn name(stream: &str) -> StreamIdentifier {
    StreamIdentifier { stream_name: stream.to_owned().into() }
}

/// Appends events without an expected revision, and returns the result.
async fn append(
    client: &mut StreamsClient<Channel>,
    stream: &str,
    events: Vec<ProposedMessage>,
) -> Result<append_resp::Result, Status> {
    let expected = Some(append_req::options::ExpectedStreamRevision::Any(Empty {}));
    let options =
        append_req::Options { stream_identifier: Some(name(stream)), expected_stream_revision: expected };
    let events = events.into_iter().map(append_req::Content::ProposedMessage);
    let contents: Vec<AppendReq> = std::iter::once(append_req::Content::Options(options))
        .chain(events)
        .map(|content| AppendReq { content: Some(content) })
        .collect();
    let response = client.append(futures_util::stream::iter(contents)).await?;
    Ok(response.into_inner().result.unwrap())
}

#[derive(Clone, Copy)]
enum AllFrom {
    Start,
    At(u64),
}

fn request(source: StreamOption, count: u64) -> ReadReq {
    ReadReq {
        options: Some(read_req::Options {
            stream_option: Some(source),
            count_option: Some(CountOption::Count(count)),
            filter_option: Some(FilterOption::NoFilter(Empty {})),
            ..read_req::Options::default()
        }),
    }
}

fn all(from: AllFrom, count: u64) -> ReadReq {
    let from = match from {
        AllFrom::Start => all_options::AllOption::Start(Empty {}),
        AllFrom::At(at) => {
            all_options::AllOption::Position(AllStreamPosition { commit_position: at, prepare_position: at })
        }
    };
    request(StreamOption::All(read_req::AllOptions { all_option: Some(from) }), count)
}

fn of_stream(stream: &str, revision: u64) -> ReadReq {
    let revision_option = Some(stream_options::RevisionOption::Revision(revision));
    let options = read_req::StreamOptions { stream_identifier: Some(name(stream)), revision_option };
    request(StreamOption::Stream(options), u64::MAX)
}

async fn read(client: &mut StreamsClient<Channel>, request: ReadReq) -> Result<Vec<ReadResp>, Status> {
    let mut messages = client.read(request).await?.into_inner();
    let mut all = Vec::new();
    while let Some(message) = messages.message().await? {
        all.push(message);
    }
    Ok(all)
}

#[tokio::test]
async fn bad_requests_are_rejected_and_change_nothing() {
    let server = Running::start_with(&["--max-append-size", "1048576"]);
    let mut client = server.client().await;
    append(&mut client, "a", vec![event(1, "1")]).await.unwrap();
    for (stream, events, why) in [
        ("a", vec![event(2, &"x".repeat(2 << 20))], "the limit is 1048576: that is --max-append-size"),
        ("a", vec![event(2, &"x".repeat(6 << 20))], "the limit is 1048576: that is --max-append-size"),
        ("a", vec![event(2, &"x".repeat(17 << 20))], "the limit is 1048576: that is --max-append-size"),
        ("$$a", vec![event(2, "{")], "the metadata is not a JSON object"),
        ("$$a", vec![event(2, r#"{"$maxCount":-1}"#)], "$maxCount: -1"),
        ("$all", vec![event(2, "2")], "$all is reserved"),
        ("$idx-ce-orders", vec![event(2, "2")], "indexes, which cannot be changed"),
        ("$$$idx-ce-orders", vec![event(2, "{}")], "indexes, which cannot be changed"),
        ("", vec![event(2, "2")], "the name of a stream"),
        ("a", vec![ProposedMessage { id: None, ..event(2, "2") }], "no valid ID"),
        ("a", vec![ProposedMessage { metadata: [].into(), ..event(2, "2") }], r#"no "type""#),
    ] {
        let rejected = append(&mut client, stream, events).await.unwrap_err();
        assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected}");
        assert!(rejected.message().contains(why), "{rejected}");
    }
    let mut filtered = all(AllFrom::Start, 10);
    let regex = read_req::filter_options::Expression { regex: "a(?=b)".to_owned(), prefix: Vec::new() };
    filtered.options.as_mut().unwrap().filter_option = Some(FilterOption::Filter(read_req::FilterOptions {
        filter: Some(read_req::filter_options::Filter::EventType(regex)),
        ..read_req::FilterOptions::default()
    }));
    let rejected = read(&mut client, filtered).await.unwrap_err();
    assert!(rejected.message().contains("look-around, including look-ahead"), "{rejected}");
    let rejected = read(&mut client, ReadReq { options: None }).await.unwrap_err();
    assert_eq!(rejected.code(), Code::InvalidArgument);
    assert_eq!(read(&mut client, all(AllFrom::At(900), 10)).await.unwrap(), [], "beyond the end");
    assert_eq!(read(&mut client, of_stream("a", 900)).await.unwrap(), [], "beyond the end");
    assert_eq!(read(&mut client, all(AllFrom::Start, 10)).await.unwrap().len(), 1);
}

/// A stream filter with the prefix `$idx-…` reads an index. An unsupported index must be an error, because an
/// empty response would look like an index without events.
#[tokio::test]
async fn index_is_read_as_a_filter_on_all_events() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "orders-1", vec![event(1, "1")]).await.unwrap();
    append(&mut client, "mails-1", vec![event(2, "2")]).await.unwrap();
    for (index, expected) in
        [("$idx-ce-orders", Ok(1)), ("$idx-et-Tested", Ok(2)), ("$idx-user-big", Err(Code::InvalidArgument))]
    {
        let prefix =
            read_req::filter_options::Expression { regex: String::new(), prefix: vec![index.to_owned()] };
        let filter = read_req::FilterOptions {
            filter: Some(read_req::filter_options::Filter::StreamIdentifier(prefix)),
            ..read_req::FilterOptions::default()
        };
        let mut filtered = all(AllFrom::Start, 10);
        filtered.options.as_mut().unwrap().filter_option = Some(FilterOption::Filter(filter));
        let found = read(&mut client, filtered).await;
        assert_eq!(found.map(|events| events.len()).map_err(|why| why.code()), expected, "{index}");
    }
}

#[tokio::test]
async fn other_users_cannot_read_the_data() {
    let server = Running::start();
    append(&mut server.client().await, "a", vec![event(1, "1")]).await.unwrap();
    let mut directories = vec![server.directory.path().join("data")];
    while let Some(directory) = directories.pop() {
        for path in [directory.clone()]
            .into_iter()
            .chain(std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()))
        {
            let mode = std::fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o77, 0, "{}: {mode:o}", path.display());
            directories.extend(Some(path).filter(|path| path.is_dir() && *path != directory));
        }
    }
}

#[tokio::test]
async fn browser_shows_how_to_connect() {
    let server = Running::start();
    server.client().await;
    let page = get(server.address, "/");
    assert_eq!(page.status, 200, "{page:?}");
    assert!(page.text.contains("content-type: text/plain") && page.text.contains("kurrentdb://"), "{page:?}");
}

#[tokio::test]
async fn client_port_without_a_quorum_is_not_healthy() {
    let peers = [Port::reserve().unwrap(), Port::reserve().unwrap()];
    let [own, absent] = peers.each_ref().map(Port::address);
    let server =
        Running::start_with(&["--initial-cluster", &format!("default=http://{own},n2=http://{absent}")]);
    server.until_logged("ready");
    for (path, status) in [("/health", 503), ("/readyz", 404), ("/metrics", 200)] {
        let response = get(server.address, path);
        assert_eq!(response.status, status, "{path}: {response:?}");
    }
}

#[tokio::test]
async fn missing_features_are_not_silent() {
    let server = Running::start();
    let mut client = server.client().await;
    for stream in ["$bc-7", "$idx-ce-orders", "$persistentsubscription-a::b-checkpoint"] {
        let rejected = read(&mut client, of_stream(stream, 0)).await.unwrap_err();
        assert!(rejected.message().contains(&format!("`{stream}` is not supported")), "{rejected}");
    }
    append(&mut client, "$$a", vec![event(1, r#"{"$acl":{"$r":"$op"}}"#)]).await.unwrap();
    server.until_logged("`$op` is not a built-in role");
    server.until_logged("$acl is stored, but not enforced");
}

/// A malicious web page must not be able to change data, although a browser lets it send some cross-origin
/// requests without a CORS preflight.
#[tokio::test]
async fn cross_origin_request_changes_nothing() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "invoices", vec![event(1, "1")]).await.unwrap();
    // An encoded gRPC request to tombstone the stream `invoices`.
    let body = b"\0\0\0\0\x10\x0a\x0e\x0a\x0a\x1a\x08invoices\"\0";
    for (content_type, origin) in [("text/plain", None), ("application/grpc", Some("http://127.0.0.1:8000"))]
    {
        let request =
            http::Request::new(server.address, "POST /event_store.client.streams.Streams/Tombstone");
        let request = request.header("content-type", content_type).header("origin", origin).body(body);
        assert_eq!(request.send().unwrap().status, 403, "{content_type}");
    }
    append(&mut client, "invoices", vec![event(2, "2")]).await.unwrap();
}

#[tokio::test]
async fn events_survive_a_kill() {
    let mut server = Running::start();
    let mut client = server.client().await;
    for number in 0..50 {
        append(&mut client, "a", vec![event(number, "1")]).await.unwrap();
    }
    server.kill_and_restart(NO_FLAGS);
    let mut client = server.client().await;
    let events = read(&mut client, of_stream("a", 10)).await.unwrap();
    let revisions: Vec<u64> = events
        .into_iter()
        .map(|event| match event.content {
            Some(Content::Event(event)) => event.event.unwrap().stream_revision,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(revisions, (10..50).collect::<Vec<u64>>());
}

#[tokio::test]
async fn subscription_ends_when_its_stream_is_tombstoned() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "a", vec![event(1, "1")]).await.unwrap();
    let mut follow = of_stream("a", 0);
    let subscription = CountOption::Subscription(read_req::SubscriptionOptions {});
    follow.options.as_mut().unwrap().count_option = Some(subscription);
    let mut following = client.read(follow.clone()).await.unwrap().into_inner();
    while !matches!(following.message().await.unwrap().unwrap().content, Some(Content::CaughtUp(_))) {}
    let expected = Some(tombstone_req::options::ExpectedStreamRevision::Any(Empty {}));
    let options =
        tombstone_req::Options { stream_identifier: Some(name("a")), expected_stream_revision: expected };
    append(&mut client, "a", vec![event(2, "2")]).await.unwrap();
    client.tombstone(TombstoneReq { options: Some(options) }).await.unwrap();
    for kind in ["Tested", "$streamDeleted"] {
        let message = following.message().await.unwrap().unwrap();
        let Some(Content::Event(event)) = message.content else { panic!("{message:?}") };
        let metadata = event.event.unwrap().metadata;
        assert!(metadata.iter().any(|pair| pair.key == "type" && pair.value == kind), "{metadata:?}");
    }
    let end = timeout(TIMEOUT, following.message()).await.unwrap().unwrap_err();
    let late = client.read(follow).await.unwrap_err();
    for end in [end, late] {
        assert_eq!(end.metadata().get("exception").unwrap(), "stream-deleted", "{end}");
    }
}

#[tokio::test]
async fn metrics_count_what_clients_did() {
    let server = Running::start();
    let mut client = server.client().await;
    for number in 0..3 {
        append(&mut client, "a", vec![event(number, "1")]).await.unwrap();
    }
    append(&mut client, "b", vec![event(7, "1"), event(8, "2")]).await.unwrap();
    // This append is rejected, because event 8 is already in the stream but event 9 is new.
    let rejected = append(&mut client, "b", vec![event(8, "2"), event(9, "3")]).await.unwrap();
    assert!(matches!(rejected, append_resp::Result::WrongExpectedVersion(_)), "{rejected:?}");
    assert_eq!(read(&mut client, all(AllFrom::Start, 4)).await.unwrap().len(), 4);
    let mut follow = all(AllFrom::Start, 0);
    let subscription = CountOption::Subscription(read_req::SubscriptionOptions {});
    follow.options.as_mut().unwrap().count_option = Some(subscription);
    let mut subscription = client.read(follow).await.unwrap().into_inner();
    assert!(subscription.message().await.unwrap().is_some());
    let metrics = ["position", "streams", "subscriptions", "appended_total", "refused_total", "files"];
    let values = metrics.map(|name| server.metric(&format!("event_store_{name}")));
    assert_eq!(values, [5, 2, 1, 5, 1, 0]);
    assert!(server.metric("event_store_read_total") >= 4);
    assert_eq!((server.metric("event_store_damaged_files"), server.metric("raft_is_leader")), (0, 1));
}

#[tokio::test]
async fn slow_readers_cost_little_memory_and_do_not_delay_others() {
    let server = Running::start();
    let mut client = server.client().await;
    let large = "x".repeat(500_000);
    for number in 0..60 {
        append(&mut client, "a", vec![event(number, &large)]).await.unwrap();
    }
    let before = server.resident_kib();
    let mut stuck = Vec::new();
    for _ in 0..50 {
        // Each reader has its own connection, whose flow-control window fills during the first event.
        let mut other = server.client().await;
        stuck.push((other.read(all(AllFrom::Start, u64::MAX)).await.unwrap(), other));
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    for number in 60..70 {
        append(&mut client, "a", vec![event(number, "1")]).await.unwrap();
    }
    // If the server buffered each whole read, the 50 readers would use 1.5 GB.
    let grown = server.resident_kib().saturating_sub(before) / 1024;
    assert!(grown < 300, "{grown} MiB for {} readers", stuck.len());
}
