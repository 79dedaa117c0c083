//! The services `Lease`, `Lock` and `Election`.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::time::{Duration, Instant};

use futures_util::stream;
use wire::etcdserverpb as pb;
use wire::etcdserverpb::lease_client::LeaseClient;
use wire::v3electionpb::election_client::ElectionClient;
use wire::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use wire::v3lockpb::LockRequest;
use wire::v3lockpb::lock_client::LockClient;

use crate::api::{put, read};
use crate::cluster::{Cluster, Node, eventually};

async fn grant(node: &Node, ttl: i64) -> i64 {
    LeaseClient::new(node.channel())
        .lease_grant(pb::LeaseGrantRequest { ttl, id: 0 })
        .await
        .unwrap()
        .into_inner()
        .id
}

/// Waits until so many keys begin with `name/`.
async fn has_candidates(node: &Node, count: i64) {
    let all = pb::RangeRequest { key: "name/".into(), range_end: "name0".into(), ..Default::default() };
    let counted =
        || async { node.kv().range(all.clone()).await.ok().filter(|found| found.get_ref().count == count) };
    eventually("the candidates have their keys", counted).await;
}

#[tokio::test]
async fn leases_survive_their_leader_and_end_under_the_next() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut leader = cluster.nodes.remove(leader);
    let node = &cluster.nodes[0];
    let [long, short] = [grant(node, 600).await, grant(node, 4).await];
    for (key, lease) in [("short", short), ("long", long)] {
        node.kv().put(pb::PutRequest { lease, ..put(key, "1") }).await.unwrap();
    }
    leader.kill().await;
    let mut leases = LeaseClient::new(node.channel());
    let (renewed_at, renewal) = (Instant::now(), stream::iter([pb::LeaseKeepAliveRequest { id: short }]));
    let renewed = leases.lease_keep_alive(renewal).await.unwrap().into_inner().message().await;
    assert_eq!(renewed.unwrap().unwrap().ttl, 4, "a renewal waits for the election");
    let asked = pb::RangeRequest { key: "short".into(), ..Default::default() };
    let is_gone =
        || async { node.kv().range(asked.clone()).await.ok().filter(|found| found.get_ref().count == 0) };
    eventually("the short lease has ended", is_gone).await;
    assert!(renewed_at.elapsed() >= Duration::from_secs(4));
    assert_eq!(read(node, "long").await.as_deref(), Some("1"));

    let renewals = stream::iter([long, short].map(|id| pb::LeaseKeepAliveRequest { id }));
    let mut renewed = leases.lease_keep_alive(renewals).await.unwrap().into_inner();
    for ttl in [600, 0] {
        assert_eq!(renewed.message().await.unwrap().unwrap().ttl, ttl);
    }
    let known = leases
        .lease_time_to_live(pb::LeaseTimeToLiveRequest { id: long, keys: true })
        .await
        .unwrap()
        .into_inner();
    assert!((500..600).contains(&known.ttl) && known.keys == ["long"], "{known:?}");
}

#[tokio::test]
async fn lock_passes_over_candidates_that_have_gone() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    let (mut calls, mut leases) = (Vec::new(), Vec::new());
    for count in 1..=4 {
        let (mut client, lease) = (LockClient::new(node.channel()), grant(node, 600).await);
        calls
            .push(tokio::spawn(async move { client.lock(LockRequest { name: "name".into(), lease }).await }));
        leases.push(lease);
        has_candidates(node, count).await;
    }
    let [holder, cancelled, expired, last] = calls.try_into().unwrap();
    let revoke = async |id| {
        LeaseClient::new(node.channel()).lease_revoke(pb::LeaseRevokeRequest { id }).await.unwrap()
    };
    holder.await.unwrap().unwrap();
    cancelled.abort();
    has_candidates(node, 3).await;
    revoke(leases[2]).await;
    assert_eq!(expired.await.unwrap().unwrap_err().message(), "mutex: session is expired");
    let released = revoke(leases[0]).await.into_inner().header.unwrap().revision;
    let got = last.await.unwrap().unwrap().into_inner();
    assert_eq!((got.key, got.header.unwrap().revision), (format!("name/{:x}", leases[3]).into(), released));
}

/// A client gives up on a node, and asks again with the same lease.
#[tokio::test]
async fn cancelled_call_leaves_the_key_of_its_repetition() {
    let cluster = Cluster::start(1).await;
    let (node, name) = (&cluster.nodes[0], "name");
    let lock = |lease| {
        let mut client = LockClient::new(node.channel());
        tokio::spawn(async move { client.lock(LockRequest { name: name.into(), lease }).await })
    };
    let watches = async |count: &str| {
        let counted =
            || async { node.metric("etcd_debugging_mvcc_watcher_total").await.filter(|is| is == count) };
        eventually("each call that waits has two watches", counted).await
    };
    let (holder, lease) = (grant(node, 600).await, grant(node, 600).await);
    lock(holder).await.unwrap().unwrap();
    let first = lock(lease);
    watches("2").await;
    let second = lock(lease);
    watches("4").await;
    first.abort();
    watches("2").await;
    LeaseClient::new(node.channel()).lease_revoke(pb::LeaseRevokeRequest { id: holder }).await.unwrap();
    second.await.unwrap().unwrap();
}

#[tokio::test]
async fn observer_sees_each_value_of_each_leader() {
    let cluster = Cluster::start(1).await;
    let (node, name) = (&cluster.nodes[0], || LeaderRequest { name: "name".into() });
    let mut client = ElectionClient::new(node.channel());
    assert_eq!(client.leader(name()).await.unwrap_err().message(), "election: no leader");
    let campaign =
        |lease, value: &'static str| CampaignRequest { name: "name".into(), lease, value: value.into() };
    let leader = client.campaign(campaign(grant(node, 600).await, "a")).await.unwrap().into_inner().leader;
    let mut observed = client.observe(name()).await.unwrap().into_inner();
    let mut next = async || observed.message().await.unwrap().unwrap().kv.unwrap().value;
    assert_eq!(next().await, "a");
    let (mut other, request) = (client.clone(), campaign(grant(node, 600).await, "c"));
    let second = tokio::spawn(async move { other.campaign(request).await });
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "b".into() };
    client.proclaim(proclaim.clone()).await.unwrap();
    client.resign(ResignRequest { leader }).await.unwrap();
    second.await.unwrap().unwrap();
    assert_eq!([next().await, next().await], ["b", "c"]);
    assert_eq!(client.proclaim(proclaim).await.unwrap_err().message(), "election: not leader");
}
