//! Tests the `Lease`, `Lock` and `Election` services.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, stream};
use tonic::Code;
use wire::etcdserverpb as pb;
use wire::etcdserverpb::lease_client::LeaseClient;
use wire::etcdserverpb::watch_client::WatchClient;
use wire::v3electionpb::election_client::ElectionClient;
use wire::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use wire::v3lockpb::lock_client::LockClient;
use wire::v3lockpb::{LockRequest, UnlockRequest};

use crate::api::put;
use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;
use crate::lifecycle::value_with_retry;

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

/// Waits until `count` keys have the prefix `name/`.
async fn has_candidates(node: &Node, count: i64) {
    let all = pb::RangeRequest { key: "name/".into(), range_end: "name0".into(), ..Default::default() };
    let counted =
        || async { node.kv().range(all.clone()).await.ok().filter(|found| found.get_ref().count == count) };
    eventually("the candidates have their keys", counted).await;
}

/// Waits until the node has `count` watches. Each call that waits for a lock has two.
async fn has_watches(node: &Node, count: &str) {
    let counted =
        || async { node.metric("etcd_debugging_mvcc_watcher_total").await.filter(|is| is == count) };
    eventually("the calls have their watches", counted).await;
}

#[tokio::test]
async fn leases_survive_their_leader_and_end_under_the_next() {
    const SHORT: Duration = Duration::from_secs(4);
    // Use a long election timeout, because a renewal only waits six timeouts for a new leader.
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
    // If the test stalled, the short lease may have expired before its renewal. In that case, measure its
    // lifetime from the grant.
    let begun_at = if ttl == 0 { granted_at } else { renewed_at };
    assert!(ttl == 4 || granted_at.elapsed() >= SHORT, "{ttl} seconds");
    let asked = pb::RangeRequest { key: "short".into(), ..Default::default() };
    let is_gone =
        || async { node.kv().range(asked.clone()).await.ok().filter(|found| found.get_ref().count == 0) };
    eventually("the short lease has ended", is_gone).await;
    assert!(begun_at.elapsed() >= SHORT);
    assert_eq!(value_with_retry(node, "long").await, b"1");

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
async fn lock_skips_cancelled_and_expired_waiters() {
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

/// A client retries a lock call with the same lease. Cancelling the first call must not delete the key that
/// the retry uses.
#[tokio::test]
async fn cancelled_call_keeps_the_key_of_its_retry() {
    let cluster = Cluster::start(1).await;
    let (node, name) = (&cluster.nodes[0], "name");
    let lock = |lease| {
        let mut client = LockClient::new(node.channel());
        tokio::spawn(async move { client.lock(LockRequest { name: name.into(), lease }).await })
    };
    let (holder, lease) = (grant(node, 600).await, grant(node, 600).await);
    lock(holder).await.unwrap().unwrap();
    let first = lock(lease);
    has_watches(node, "2").await;
    let second = lock(lease);
    has_watches(node, "4").await;
    first.abort();
    has_watches(node, "2").await;
    LeaseClient::new(node.channel()).lease_revoke(pb::LeaseRevokeRequest { id: holder }).await.unwrap();
    second.await.unwrap().unwrap();
}

/// A cancelled retry must delete the key that an earlier call left behind, for example because its node was
/// killed.
#[tokio::test]
async fn cancelled_retry_leaves_the_queue() {
    let cluster = Cluster::start(1).await;
    let node = &cluster.nodes[0];
    let (holder, lease) = (grant(node, 600).await, grant(node, 600).await);
    LockClient::new(node.channel()).lock(LockRequest { name: "name".into(), lease: holder }).await.unwrap();
    for is_election in [false, true] {
        let left_behind =
            pb::PutRequest { key: format!("name/{lease:x}").into(), lease, ..Default::default() };
        node.kv().put(left_behind).await.unwrap();
        let (channel, name) = (node.channel(), "name".into());
        let repetition = tokio::spawn(async move {
            if is_election {
                let request = CampaignRequest { name, lease, value: "a".into() };
                ElectionClient::new(channel).campaign(request).await.map(drop)
            } else {
                LockClient::new(channel).lock(LockRequest { name, lease }).await.map(drop)
            }
        });
        has_watches(node, "2").await;
        repetition.abort();
        has_candidates(node, 1).await;
    }
}

#[tokio::test]
async fn waiters_leave_room_for_the_unlock_of_their_connection() {
    const CALLS: usize = 1100;
    const ADMITTED: usize = 1000;
    let cluster = Cluster::steady(1).await;
    let channel = cluster.nodes[0].channel();
    let lock = async |name: &'static str, lease| {
        LockClient::new(channel.clone()).lock(LockRequest { name: name.into(), lease }).await
    };
    let with_lease = async |name| {
        let request = pb::LeaseGrantRequest { ttl: 600, id: 0 };
        lock(name, LeaseClient::new(channel.clone()).lease_grant(request).await?.into_inner().id).await
    };
    let held = with_lease("name").await.unwrap().into_inner();
    let mut calls: FuturesUnordered<_> = (0..CALLS).map(|_| with_lease("name")).collect();
    let mut next =
        async || tokio::time::timeout(Duration::from_mins(2), calls.next()).await.unwrap().unwrap();
    for _ in ADMITTED..CALLS {
        assert_eq!(next().await.unwrap_err().message(), "etcdserver: too many requests");
    }

    let watch = WatchClient::new(channel.clone()).watch(stream::pending()).await;
    assert_eq!(watch.unwrap_err().code(), Code::ResourceExhausted);
    with_lease("free").await.expect("a call that need not wait is served");
    LockClient::new(channel.clone()).unlock(UnlockRequest { key: held.key }).await.unwrap();
    next().await.expect("the first waiter gets the lock");
}

#[tokio::test]
async fn restarted_follower_gets_ttl_from_leader() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let request = pb::LeaseTimeToLiveRequest { id: grant(&cluster.nodes[leader], 600).await, keys: false };
    let time_left = async |node: &Node| {
        Some(LeaseClient::new(node.channel()).lease_time_to_live(request).await.ok()?.into_inner().ttl)
    };
    let has_aged = || async { time_left(&cluster.nodes[leader]).await.filter(|left| *left < 598) };
    let by_leader = eventually("the lease has aged", has_aged).await;

    cluster.nodes[follower].kill().await;
    cluster.nodes[follower].start();
    let by_follower = eventually("the follower answers", || time_left(&cluster.nodes[follower])).await;
    assert!((0..=by_leader).contains(&by_follower), "{by_follower} s, after {by_leader} s by the leader");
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
