//! Tests the `Watch` service.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::time::Duration;

use futures_util::stream;
use raft_node::request_id;
use tonic::{Request, Streaming};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::watch_client::WatchClient;
use wire::etcdserverpb::watch_request::RequestUnion;

use crate::api::{put, put_with};
use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;

/// The nodes' election timeout. A watch that requires a leader is cancelled after four to six timeouts
/// without a leader, which leaves time for several elections.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn of(key: &'static str, start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key.into(), start_revision, ..Default::default() }
}

/// Opens a stream that requires a leader, and waits until `watch` is created.
pub(crate) async fn watch(node: &Node, watch: pb::WatchCreateRequest) -> Streaming<pb::WatchResponse> {
    let mut request = Request::new(stream::iter([pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(watch)),
    }]));
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut stream = WatchClient::new(node.channel()).watch(request).await.unwrap().into_inner();
    assert!(next(&mut stream).await.created);
    stream
}

async fn next(stream: &mut Streaming<pb::WatchResponse>) -> pb::WatchResponse {
    stream.message().await.unwrap().unwrap()
}

/// Reads events until one has `value`, and returns the revisions of all events read.
async fn until(stream: &mut Streaming<pb::WatchResponse>, value: &str) -> Vec<i64> {
    let mut kvs: Vec<wire::mvccpb::KeyValue> = Vec::new();
    while kvs.last().is_none_or(|last| last.value != value) {
        kvs.extend(next(stream).await.events.into_iter().filter_map(|event| event.kv));
    }
    kvs.iter().map(|kv| kv.mod_revision).collect()
}

/// Retries a write to key `a` until it succeeds, and returns its revision. The request ID deduplicates the
/// retries.
async fn put_once(node: &Node, value: &'static str, id: &'static str) -> i64 {
    let write = || async { node.kv().put(put_with("a", value, (request_id::KEY, id))).await.ok() };
    eventually("the write succeeds", write).await.into_inner().header.unwrap().revision
}

#[tokio::test]
async fn watch_survives_a_failover_and_ends_without_a_leader() {
    let mut cluster = Cluster::new(3).with_election_timeout(ELECTION_TIMEOUT).started().await;
    let leader = cluster.leader().await;
    let mut leader = cluster.nodes.remove(leader);
    let mut stream = watch(&cluster.nodes[0], of("a", 0)).await;
    put_once(&leader, "before", "1-1").await;
    leader.kill().await;
    let written = || async { cluster.nodes[1].kv().put(put("b", "")).await.ok() };
    eventually("there is a new leader", written).await;
    let last = put_once(&cluster.nodes[1], "after", "2-1").await;
    assert_eq!(until(&mut stream, "after").await, [2, last]);
    assert_eq!(until(&mut watch(&cluster.nodes[1], of("a", 3)).await, "after").await, [last]);

    cluster.nodes[1].kill().await;
    assert_eq!(stream.message().await.unwrap_err().message(), "etcdserver: no leader");
}

#[tokio::test]
async fn watch_can_be_reopened_until_the_first_leader_is_elected() {
    let mut cluster = Cluster::new(2);
    let [first, second] = &mut cluster.nodes[..] else { unreachable!() };
    first.start();
    eventually("it runs", || first.status()).await;
    let mut request = Request::new(stream::empty::<pb::WatchRequest>());
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let error = WatchClient::new(first.channel()).watch(request).await.unwrap_err();
    // etcd's clients would give up after "no leader".
    assert_eq!((error.code(), error.message()), (tonic::Code::Unavailable, "etcdserver: request timed out"));

    second.start();
    let read = pb::RangeRequest { key: "a".into(), ..Default::default() };
    eventually("it has caught up", || async { first.kv().range(read.clone()).await.ok() }).await;
    let mut stream = watch(first, of("a", 0)).await;
    put_once(first, "1", "1-1").await;
    assert_eq!(until(&mut stream, "1").await, [2]);
}

#[tokio::test]
async fn compaction_cancels_watch_of_stalled_client() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    let mut stream = watch(node, of("a", 0)).await;
    for _ in 0..40 {
        node.kv().put(pb::PutRequest { value: vec![0; 500_000].into(), ..put("a", "") }).await.unwrap();
    }
    node.kv().compact(pb::CompactionRequest { revision: 41, physical: true }).await.unwrap();
    let (mut response, mut revision) = (next(&mut stream).await, 1);
    while !response.canceled {
        for event in response.events {
            revision += 1;
            assert_eq!(event.kv.unwrap().mod_revision, revision);
        }
        response = next(&mut stream).await;
    }
    assert!(revision < 20 && response.compact_revision == 41, "{revision} {response:?}");
}

#[tokio::test]
async fn long_revision_comes_in_fragments_if_allowed() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    for key in ["a", "b", "c"] {
        node.kv().put(pb::PutRequest { value: vec![0; 1 << 20].into(), ..put(key, "") }).await.unwrap();
    }
    let all = pb::WatchCreateRequest { range_end: "z".into(), prev_kv: true, fragment: true, ..of("a", 0) };
    let mut stream = watch(node, all).await;
    node.kv()
        .delete_range(pb::DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: false })
        .await
        .unwrap();
    for is_fragment in [true, true, false] {
        let response = next(&mut stream).await;
        assert_eq!((response.events.len(), response.fragment), (1, is_fragment));
    }
}

#[tokio::test]
async fn idle_watch_gets_progress_notes_if_it_wants_them() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    node.add_flag("--watch-progress-notify-interval", "50ms");
    node.start();
    node.leader().await;
    node.kv().put(put("b", "")).await.unwrap();
    let note =
        next(&mut watch(node, pb::WatchCreateRequest { progress_notify: true, ..of("a", 0) }).await).await;
    assert_eq!((note.header.unwrap().revision, note.watch_id, note.events.len()), (2, 0, 0));
    let none =
        || async { node.metric("etcd_debugging_mvcc_watcher_total").await.filter(|count| count == "0") };
    eventually("the watch ends with its client", none).await;
}
