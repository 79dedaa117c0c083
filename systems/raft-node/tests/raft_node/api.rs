//! Tests etcd's `KV`, `Cluster` and `Maintenance` services, through different nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use raft_node::request_id;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::alarm_request::AlarmAction;
use wire::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use wire::etcdserverpb::request_op::Request as Op;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;
use crate::lifecycle::put_with_retry;
use crate::raw;

pub(crate) fn put(key: &'static str, value: &'static str) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..pb::PutRequest::default() }
}

fn range(key: &'static str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), ..pb::RangeRequest::default() }
}

fn op(request: Op) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn compare_and_set(key: &'static str, from: &'static str, to: &'static str) -> pb::TxnRequest {
    pb::TxnRequest {
        compare: vec![pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            key: key.into(),
            target_union: Some(TargetUnion::Value(from.into())),
            range_end: "".into(),
        }],
        success: vec![op(Op::RequestPut(put(key, to)))],
        failure: vec![op(Op::RequestRange(range(key)))],
    }
}

pub(crate) async fn read(node: &Node, key: &'static str) -> Option<String> {
    let mut found = node.kv().range(range(key)).await.expect("a healthy cluster answers").into_inner().kvs;
    found.pop().map(|kv| String::from_utf8(kv.value.to_vec()).expect("values here are text"))
}

fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.expect("every response has a header").revision
}

fn error<T>(result: Result<tonic::Response<T>, Status>) -> (Code, String) {
    let status = result.err().expect("the request must be rejected");
    (status.code(), status.message().to_owned())
}

#[tokio::test]
async fn write_through_one_node_is_read_through_all() {
    let cluster = Cluster::steady(3).await;
    let [one, two, three] = &cluster.nodes[..] else { panic!("there are three") };

    let written = one.kv().put(put("a", "1")).await.unwrap().into_inner();
    assert_eq!(revision(written.header), 2);
    for node in [one, two, three] {
        assert_eq!(read(node, "a").await.as_deref(), Some("1"), "through {}", node.name);
    }

    let replaced = pb::PutRequest { prev_kv: true, ..put("a", "2") };
    let replaced = two.kv().put(replaced).await.unwrap().into_inner();
    let before = replaced.prev_kv.unwrap();
    assert_eq!((&before.value[..], before.create_revision, before.version), (&b"1"[..], 2, 1));

    let won = three.kv().txn(compare_and_set("a", "2", "3")).await.unwrap().into_inner();
    assert!(won.succeeded);
    let lost = one.kv().txn(compare_and_set("a", "2", "4")).await.unwrap().into_inner();
    assert!(!lost.succeeded);
    assert_eq!((revision(won.header), revision(lost.header)), (4, 4), "a failed comparison changes nothing");

    let delete = pb::DeleteRangeRequest { key: "a".into(), ..pb::DeleteRangeRequest::default() };
    let deleted = one.kv().delete_range(delete).await.unwrap().into_inner();
    assert_eq!((deleted.deleted, revision(deleted.header)), (1, 5));
    assert_eq!(read(three, "a").await, None);
}

#[tokio::test]
async fn old_revisions_are_readable_until_compacted() {
    let cluster = Cluster::start(1).await;
    let mut kv = cluster.nodes[0].kv();
    for value in ["1", "2", "3"] {
        kv.put(put("a", value)).await.unwrap();
    }
    let at = |revision| pb::RangeRequest { revision, ..range("a") };
    let old = kv.range(at(2)).await.unwrap().into_inner();
    assert_eq!((&old.kvs[0].value[..], revision(old.header)), (&b"1"[..], 4));

    kv.compact(pb::CompactionRequest { revision: 3, physical: true }).await.unwrap();
    let compacted = "etcdserver: mvcc: required revision has been compacted".to_owned();
    assert_eq!(error(kv.range(at(2)).await), (Code::OutOfRange, compacted.clone()));
    let again = kv.compact(pb::CompactionRequest { revision: 3, physical: false }).await;
    assert_eq!(error(again), (Code::OutOfRange, compacted));
    let future = "etcdserver: mvcc: required revision is a future revision".to_owned();
    assert_eq!(error(kv.range(at(9)).await), (Code::OutOfRange, future));
}

#[tokio::test]
async fn invalid_requests_get_etcd_errors() {
    let cluster = Cluster::start(1).await;
    let mut kv = cluster.nodes[0].kv();
    let invalid = |text: &str| (Code::InvalidArgument, format!("etcdserver: {text}"));

    assert_eq!(error(kv.put(put("", "1")).await), invalid("key is not provided"));
    assert_eq!(error(kv.range(range("")).await), invalid("key is not provided"));
    let keep = pb::PutRequest { ignore_value: true, ..put("a", "") };
    assert_eq!(error(kv.put(keep).await), invalid("key not found"));
    let keep = pb::PutRequest { ignore_value: true, ..put("a", "1") };
    assert_eq!(error(kv.put(keep).await), invalid("value is provided"));
    let leased = pb::PutRequest { lease: 7, ..put("a", "1") };
    let lease = (Code::NotFound, "etcdserver: requested lease not found".to_owned());
    assert_eq!(error(kv.put(leased).await), lease);

    let twice = vec![op(Op::RequestPut(put("a", "1"))); 2];
    let txn = |success| pb::TxnRequest { success, ..pb::TxnRequest::default() };
    assert_eq!(error(kv.txn(txn(twice)).await), invalid("duplicate key given in txn request"));
    let many = vec![op(Op::RequestRange(range("a"))); 129];
    assert_eq!(error(kv.txn(txn(many)).await), invalid("too many operations in txn request"));

    let large = pb::PutRequest { value: vec![0; 1536 * 1024].into(), ..put("a", "") };
    assert_eq!(error(kv.put(large).await), invalid("request is too large"));
    let just = pb::PutRequest { value: vec![0; 1536 * 1024 - 100].into(), ..put("a", "") };
    let stored = kv.put(just).await.unwrap().into_inner();
    assert_eq!(revision(stored.header), 2, "none of the others changed anything");
}

#[tokio::test]
async fn oversized_request_gets_etcd_error() {
    let cluster = Cluster::start(1).await;
    let long = pb::PutRequest { value: vec![0; 3 << 20].into(), ..put("a", "") };
    let rejected = error(cluster.nodes[0].kv().put(long).await);
    let text = "grpc: received message larger than max (3145736 vs. 2097152)".to_owned();
    assert_eq!(rejected, (Code::ResourceExhausted, text));
    assert_eq!(read(&cluster.nodes[0], "a").await, None);
}

/// A write that has been executed can't be rejected for the size of its response, which is 300 MB here.
#[tokio::test]
async fn executed_write_gets_its_large_response() {
    let cluster = Cluster::start(1).await;
    let mut kv = cluster.nodes[0].kv().max_decoding_message_size(usize::MAX);
    let value = bytes::Bytes::from(vec![b'x'; 1_500_000]);
    for key in ["a", "b"] {
        kv.put(pb::PutRequest { value: value.clone(), ..put(key, "") }).await.unwrap();
    }
    let both = pb::RangeRequest { range_end: "c".into(), ..range("a") };
    let mut success = vec![op(Op::RequestRange(both)); 100];
    success.push(op(Op::RequestPut(put("done", "1"))));
    let done = kv.txn(pb::TxnRequest { success, ..pb::TxnRequest::default() }).await.unwrap().into_inner();
    assert_eq!((done.succeeded, done.responses.len()), (true, 101));
    assert_eq!(read(&cluster.nodes[0], "done").await.as_deref(), Some("1"));
}

#[tokio::test]
async fn request_that_needs_a_leader_is_rejected_without_one() {
    let mut cluster = Cluster::steady(3).await;
    let ask = |value: &'static str| {
        let mut request = Request::new(pb::RangeRequest { serializable: true, ..range("a") });
        request.metadata_mut().insert("hasleader", value.parse().expect("it is text"));
        request
    };
    assert!(cluster.nodes[0].kv().range(ask("true")).await.is_ok());
    for node in &mut cluster.nodes[1..] {
        node.kill().await;
    }
    let node = &cluster.nodes[0];
    let rejected = eventually("the node knows that there is no leader", || async {
        node.kv().range(ask("true")).await.err()
    });
    let rejected = rejected.await;
    assert_eq!((rejected.code(), rejected.message()), (Code::Unavailable, "etcdserver: no leader"));
    assert!(node.kv().range(ask("false")).await.is_ok(), "others may read what the node has");
}

/// Builds a put request with one metadata entry, given as (name, value).
pub(crate) fn put_with(
    key: &'static str,
    value: &'static str,
    metadata: (&'static str, &'static str),
) -> Request<pb::PutRequest> {
    let mut request = Request::new(put(key, value));
    request.metadata_mut().insert(metadata.0, metadata.1.parse().expect("it is text"));
    request
}

#[tokio::test]
async fn request_with_id_is_executed_once() {
    let cluster = Cluster::steady(3).await;
    let named = |id: &'static str, value: &'static str| put_with("a", value, (request_id::KEY, id));
    let first = cluster.nodes[0].kv().put(named("5f-1", "1")).await.unwrap().into_inner();
    let again = cluster.nodes[1].kv().put(named("5f-1", "1")).await.unwrap().into_inner();
    assert_eq!(
        (revision(first.header), revision(again.header)),
        (2, 2),
        "the second was answered, not executed"
    );
    let next = cluster.nodes[2].kv().put(named("5f-2", "2")).await.unwrap().into_inner();
    assert_eq!(revision(next.header), 3);

    let unknown = cluster.nodes[0].kv().put(named("77-5", "3")).await;
    assert_eq!(error(unknown).0, Code::Unknown, "no such session is open: nothing is executed");
    let malformed = cluster.nodes[0].kv().put(named("five", "4")).await;
    assert_eq!(error(malformed).0, Code::InvalidArgument);
    assert_eq!(read(&cluster.nodes[0], "a").await.as_deref(), Some("2"));
}

#[tokio::test]
async fn tracing_ids_do_not_stop_writes() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    for (id, keys) in [("deadbeef-1", ["a", "b"]), ("6ba7b810-9dad-11d1-80b4-00c04fd430c8", ["c", "d"])] {
        for key in keys {
            node.kv().put(put_with(key, "1", ("request-id", id))).await.unwrap();
            assert_eq!(read(node, key).await.as_deref(), Some("1"), "{key} was written with {id}");
        }
    }
}

/// Listing alarms must fail without a quorum, because `etcdctl endpoint health` (since version 3.5) lists
/// them as part of its check.
#[tokio::test]
async fn listing_alarms_needs_a_quorum() {
    let mut cluster = Cluster::steady(3).await;
    let ask = |action: AlarmAction| pb::AlarmRequest { action: action.into(), ..pb::AlarmRequest::default() };
    cluster.nodes[0].kv().put(put("a", "1")).await.unwrap();
    for node in &cluster.nodes {
        for action in [AlarmAction::Get, AlarmAction::Deactivate] {
            let answer = node.maintenance().alarm(ask(action)).await.unwrap().into_inner();
            assert_eq!((answer.alarms.len(), revision(answer.header)), (0, 2));
        }
    }
    cluster.nodes[1].kill().await;
    cluster.nodes[2].kill().await;
    let alone = cluster.nodes[0].maintenance().alarm(ask(AlarmAction::Get)).await;
    assert_eq!(error(alone).0, Code::Unavailable);
}

#[tokio::test]
async fn all_nodes_agree_on_members_and_leader() {
    let cluster = Cluster::start(3).await;
    let mut lists = Vec::new();
    for node in &cluster.nodes {
        let request = pb::MemberListRequest { linearizable: false };
        let list = node.members().member_list(request).await.unwrap().into_inner();
        let own = list.members.iter().find(|member| member.name == node.name).unwrap();
        assert_eq!(list.header.unwrap().member_id, own.id, "the header names the node that answers");
        assert!(list.members.is_sorted_by_key(|member| member.id));
        lists.push(list.members.into_iter().map(|member| (member.id, member.name)).collect::<BTreeSet<_>>());
    }
    assert_eq!(lists[0].len(), 3);
    assert!(lists.iter().all(|list| *list == lists[0]));

    let leaders = || async {
        let mut seen = BTreeSet::new();
        for node in &cluster.nodes {
            let status = node.status().await?;
            seen.insert((status.leader, status.raft_term));
        }
        seen.pop_first().filter(|(leader, _)| *leader != 0 && seen.is_empty())
    };
    let (leader, _) = eventually("all nodes name one leader", leaders).await;
    assert!(lists[0].iter().any(|(id, _)| *id == leader));
}

#[tokio::test]
async fn every_node_knows_all_client_urls() {
    let mut cluster = Cluster::start(3).await;
    wait_for_client_urls(&cluster).await;
    cluster.nodes[1].kill().await;
    cluster.nodes[1].start();
    cluster.nodes[1].leader().await;
    wait_for_client_urls(&cluster).await;
}

/// Waits until every node lists the client URLs of all nodes.
async fn wait_for_client_urls(cluster: &Cluster) {
    let expected: Vec<(&str, &str)> =
        cluster.nodes.iter().map(|node| (&node.name[..], &node.client_url[..])).collect();
    let ask = || async {
        for node in &cluster.nodes {
            let request = pb::MemberListRequest { linearizable: false };
            let list = node.members().member_list(request).await.ok()?.into_inner();
            let known = list.members.iter().map(|member| (&member.name[..], member.client_urls.join(",")));
            let known: BTreeMap<&str, String> = known.collect();
            let known = known.iter().map(|(name, url)| (*name, &url[..]));
            if !known.eq(expected.iter().copied()) {
                return None;
            }
        }
        Some(())
    };
    eventually("every node lists every client URL", ask).await;
}

#[tokio::test]
async fn follower_without_quorum_serves_only_stale_reads() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let leader = cluster.leader().await;
    let (last, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let up_to_date = || async {
        let stale = pb::RangeRequest { serializable: true, ..range("a") };
        cluster.nodes[last].kv().range(stale).await.ok().filter(|found| found.get_ref().count == 1)
    };
    eventually("the write has reached the survivor", up_to_date).await;
    cluster.nodes[leader].kill().await;
    cluster.nodes[other].kill().await;

    let survivor = &cluster.nodes[last];
    let rejected = || async {
        let status = survivor.kv().put(put("a", "2")).await.err()?;
        assert_eq!(status.code(), Code::Unavailable);
        (status.message() == "etcdserver: no leader").then_some(())
    };
    eventually("it knows that there is no leader", rejected).await;
    let stale = pb::RangeRequest { serializable: true, ..range("a") };
    let found = survivor.kv().range(stale).await.unwrap().into_inner();
    assert_eq!(&found.kvs[0].value[..], b"1");
    assert_eq!(error(survivor.kv().range(range("a")).await).0, Code::Unavailable);
}

#[tokio::test]
async fn quota_stops_writes_until_compaction_and_disarming() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    node.add_flag("--quota-backend-bytes", "250000");
    node.start();
    node.leader().await;
    let long = pb::PutRequest { value: vec![0; 100_000].into(), ..put("a", "") };
    for _ in 0..2 {
        node.kv().put(long.clone()).await.unwrap();
    }
    let full = (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded".to_owned());
    assert_eq!(error(node.kv().put(long.clone()).await), full);
    node.kv().compact(pb::CompactionRequest { revision: 3, physical: true }).await.unwrap();
    assert_eq!(error(node.kv().put(put("b", "1")).await), full);
    let pb::AlarmMember { member_id, alarm } =
        node.maintenance().alarm(pb::AlarmRequest::default()).await.unwrap().into_inner().alarms[0];
    node.maintenance()
        .alarm(pb::AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm })
        .await
        .unwrap();
    node.kv().put(long).await.unwrap();
}

#[tokio::test]
async fn request_limits_follow_their_flags() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].add_flag("--max-request-bytes", "3000000");
    cluster.nodes[0].add_flag("--max-txn-ops", "200");
    let cluster = cluster.started().await;
    let mut kv = cluster.nodes[0].kv();

    let long = |length| pb::PutRequest { value: vec![0; length].into(), ..put("a", "") };
    kv.put(long(2_900_000)).await.unwrap();
    assert_eq!(error(kv.put(long(3_000_000)).await).1, "etcdserver: request is too large");

    let reads = |count| pb::TxnRequest {
        success: vec![op(Op::RequestRange(range("b"))); count],
        ..Default::default()
    };
    kv.txn(reads(200)).await.unwrap();
    assert_eq!(error(kv.txn(reads(201)).await).1, "etcdserver: too many operations in txn request");
}

#[tokio::test]
async fn history_is_compacted_automatically() {
    let mut cluster = Cluster::new(1);
    let node = &mut cluster.nodes[0];
    node.add_flag("--auto-compaction-mode", "revision");
    node.add_flag("--auto-compaction-retention", "2");
    node.start();
    node.leader().await;
    for _ in 0..6 {
        node.kv().put(put("a", "1")).await.unwrap();
    }
    let compacted =
        || async { node.metric("etcd_debugging_mvcc_compact_revision").await.filter(|at| at == "5") };
    eventually("two revisions are kept", compacted).await;
}

#[tokio::test]
async fn cancelled_requests_do_not_end_their_connection() {
    let cluster = Cluster::start(1).await;
    assert_eq!(raw::answer_after_cancelling(&cluster.nodes[0].client_url, 100).await, "200");
}

#[tokio::test]
async fn unknown_methods_are_unimplemented_by_name() {
    let cluster = Cluster::start(1).await;
    for method in ["etcdserverpb.KV/RangeStream", "etcdserverpb.Maintenance/Downgrade", "nothing", "%20/%20"]
    {
        let mut raw = tonic::client::Grpc::new(cluster.nodes[0].channel());
        raw.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<pb::StatusRequest, pb::StatusResponse>::default();
        let path = PathAndQuery::try_from(format!("/{method}")).unwrap();
        let answer = raw.unary(Request::new(pb::StatusRequest {}), path, codec).await;
        assert_eq!(error(answer), (Code::Unimplemented, format!("raft-node does not support {method}")));
    }
}

/// etcdctl 3.4 sends a URL as the authority for some commands when its endpoint is `http://127.0.0.1:2379`.
#[tokio::test]
async fn url_as_authority_is_accepted() {
    let cluster = Cluster::start(1).await;
    for host in ["http://127.0.0.1:2379", "http://localhost:2379", "http://[::1]:2379"] {
        let first = raw::first_response(&cluster.nodes[0].client_url, host).await;
        assert_eq!(first, "200", "from {host}");
    }
}

#[tokio::test]
async fn grpc_health_is_served() {
    use tonic_health::pb::health_check_response::ServingStatus;
    use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
    let cluster = Cluster::start(1).await;
    let mut health = HealthClient::new(cluster.nodes[0].channel());
    let answer = health.check(HealthCheckRequest { service: String::new() }).await.unwrap().into_inner();
    assert_eq!(answer.status(), ServingStatus::Serving);
}

/// Starts three nodes, with leader leases for reads if `has_lease` is set, and writes the key `a`.
async fn cluster_for_reads(has_lease: bool) -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        if has_lease {
            node.add_flag("--read-lease", "50");
        }
        // Send heartbeats rarely, so that reads cause most of the counted messages.
        node.add_flag("--heartbeat-interval", "200");
    }
    let cluster = cluster.started().await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    cluster
}

/// How many messages the followers get while the leader serves a hundred reads. `None` if a read fails.
async fn messages_for_a_hundred_reads(cluster: &Cluster) -> Option<u64> {
    let leader = cluster.leader().await;
    let received = async || {
        let mut sum = 0;
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            sum += cluster.nodes[follower].metric("peer_received_total").await?.parse::<u64>().ok()?;
        }
        Some(sum)
    };
    let before = received().await?;
    let mut client = cluster.nodes[leader].kv();
    for _ in 0..100 {
        let answer = client.range(range("a")).await.ok()?;
        assert_eq!(answer.into_inner().count, 1);
    }
    Some(received().await? - before)
}

#[tokio::test]
async fn read_without_lease_takes_a_quorum_round() {
    let cluster = cluster_for_reads(false).await;
    let messages = eventually("all reads are answered", || messages_for_a_hundred_reads(&cluster)).await;
    assert!(messages >= 100, "{messages} messages");
}

/// A leader with a lease must serve reads without contacting its followers. The test allows some messages,
/// because heartbeats are counted and the lease expires if a node stalls. Without a lease, there would be at
/// least one message per read.
#[tokio::test]
async fn read_with_lease_sends_no_messages() {
    let cluster = cluster_for_reads(true).await;
    let few = || async { messages_for_a_hundred_reads(&cluster).await.filter(|messages| *messages < 100) };
    eventually("a hundred reads take fewer than a hundred messages", few).await;
}
