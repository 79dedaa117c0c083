//! The services `Lease`, `Lock` and `Election`.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::time::{Duration, Instant};

use futures_util::stream;
use tonic::Code;
use wire::etcdserverpb as pb;
use wire::etcdserverpb::lease_client::LeaseClient;
use wire::v3electionpb::election_client::ElectionClient;
use wire::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use wire::v3lockpb::LockRequest;
use wire::v3lockpb::lock_client::LockClient;

use crate::api::put;
use crate::cluster::{Cluster, Node, eventually};
use crate::lifecycle::value_at_last;

async fn grant(node: &Node, ttl: i64) -> i64 {
    LeaseClient::new(node.channel())
        .lease_grant(pb::LeaseGrantRequest { ttl, id: 0 })
        .await
        .unwrap()
        .into_inner()
        .id
}

/// Grants a lease with this id, unless it exists, and attaches a key to it. Safe to repeat.
async fn lease_with_key(node: &Node, id: i64, ttl: i64, key: &'static str) -> Option<()> {
    let granted = LeaseClient::new(node.channel()).lease_grant(pb::LeaseGrantRequest { ttl, id }).await;
    if granted.is_err_and(|error| error.code() != Code::FailedPrecondition) {
        return None;
    }
    node.kv().put(pb::PutRequest { lease: id, ..put(key, "1") }).await.ok().map(drop)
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
    const SHORT: Duration = Duration::from_secs(4);
    // A renewal waits for six election timeouts.
    let mut cluster = Cluster::new(3).with_election_timeout(Duration::from_secs(2)).started().await;
    let (node, long, short) = (&cluster.nodes[0], 1, 2);
    eventually("the long lease has a key", || lease_with_key(node, long, 600, "long")).await;
    let granted_at = Instant::now();
    eventually("the short lease has a key", || lease_with_key(node, short, 4, "short")).await;
    let leader = cluster.leader().await;
    cluster.nodes.remove(leader).kill().await;

    let node = &cluster.nodes[0];
    let mut leases = LeaseClient::new(node.channel());
    let (renewed_at, renewal) = (Instant::now(), stream::iter([pb::LeaseKeepAliveRequest { id: short }]));
    let renewed = leases.lease_keep_alive(renewal).await.unwrap().into_inner().message().await;
    let ttl = renewed.expect("a renewal waits for the election").unwrap().ttl;
    // The short lease may have run out before the kill, if this process has stalled.
    let begun_at = if ttl == 0 { granted_at } else { renewed_at };
    assert!(ttl == 4 || granted_at.elapsed() >= SHORT, "{ttl} seconds");
    let asked = pb::RangeRequest { key: "short".into(), ..Default::default() };
    let is_gone =
        || async { node.kv().range(asked.clone()).await.ok().filter(|found| found.get_ref().count == 0) };
    eventually("the short lease has ended", is_gone).await;
    assert!(begun_at.elapsed() >= SHORT);
    assert_eq!(value_at_last(node, "long").await, b"1");

    let renewals = stream::iter([long, short].map(|id| pb::LeaseKeepAliveRequest { id }));
    let mut renewed = leases.lease_keep_alive(renewals).await.unwrap().into_inner();
    for ttl in [600, 0] {
        assert_eq!(renewed.message().await.unwrap().unwrap().ttl, ttl);
    }
    let request = pb::LeaseTimeToLiveRequest { id: long, keys: true };
    let known = || async { leases.clone().lease_time_to_live(request).await.ok() };
    let known = eventually("the lease is described", known).await.into_inner();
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
