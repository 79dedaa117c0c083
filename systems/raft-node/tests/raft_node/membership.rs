//! Tests adding, removing and updating the members of a cluster.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_node::saved;
use tonic::{Code, Status};
use wire::etcdserverpb as pb;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put, put_with_retry, run, usage_error, value, value_with_retry};

async fn list(node: &Node) -> Vec<pb::Member> {
    let ask = || async {
        let request = pb::MemberListRequest { linearizable: true };
        Some(node.members().member_list(request).await.ok()?.into_inner().members)
    };
    eventually("it lists the members", ask).await
}

async fn id_of(node: &Node) -> u64 {
    let members = list(node).await;
    members.iter().find(|member| member.name == node.name).expect("it is a member").id
}

async fn add(through: &Node, member: &Node, is_learner: bool) -> Result<pb::Member, Status> {
    let request = pb::MemberAddRequest { peer_urls: vec![member.peer_url.clone()], is_learner };
    let answer = through.members().member_add(request).await?.into_inner();
    Ok(answer.member.expect("the response has the new member"))
}

async fn remove(through: &Node, id: u64) -> Result<Vec<pb::Member>, Status> {
    let removed = through.members().member_remove(pb::MemberRemoveRequest { id }).await;
    removed.map(|answer| answer.into_inner().members)
}

async fn promote(through: &Node, id: u64) -> Result<Vec<pb::Member>, Status> {
    let promoted = through.members().member_promote(pb::MemberPromoteRequest { id }).await;
    promoted.map(|answer| answer.into_inner().members)
}

async fn has_started(through: &Node, id: u64) {
    let started = || async {
        let members = list(through).await;
        members.iter().any(|member| member.id == id && !member.client_urls.is_empty()).then_some(())
    };
    eventually("the new member has published its client addresses", started).await;
}

/// Starts a node with an empty data directory, and returns its startup error.
///
/// A node in a new cluster starts anyway if its peers don't respond within a second, so an attempt that takes
/// that long is retried.
async fn startup_error_without_data(node: &mut Node, state: &str) -> String {
    const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
    let (data, stderr) = (node.data(), node.data().with_extension("refusal"));
    let has_started = || wal::Identity::in_directory(&data).is_ok_and(|identity| identity.is_some());
    node.add_flag("--initial-cluster-state", state);
    for _ in 0..10 {
        if data.exists() {
            fs::remove_dir_all(&data).expect("its data can be removed");
        }
        let began = Instant::now();
        node.start_with(node.command(), File::create(&stderr).expect("a log can be written"));
        let decided = || std::future::ready((has_started() || node.ended().is_some()).then_some(()));
        eventually("it starts or ends", decided).await;
        let said = fs::read_to_string(&stderr).expect("the log can be read");
        if !has_started() {
            assert_eq!(node.exit().await.code(), Some(254), "{said}");
            return said;
        }
        assert!(state == "new" && began.elapsed() >= RESPONSE_TIMEOUT, "it has started: {said}");
        node.kill().await;
    }
    panic!("it has started each time");
}

#[tokio::test]
async fn learner_is_promoted_and_replaces_a_member() {
    let mut cluster = Cluster::steady(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let mut fourth = cluster.joiner("n4");
    let added = add(&cluster.nodes[0], &fourth, true).await.unwrap();
    assert_eq!((&added.name[..], added.is_learner), ("", true), "it has not started yet");
    assert_eq!(added.peer_urls, [&fourth.peer_url[..]]);

    fourth.start();
    has_started(&cluster.nodes[1], added.id).await;
    assert_eq!(value_with_retry(&fourth, "a").await, b"1", "the new member has earlier writes");
    let promoted = || async { promote(&cluster.nodes[2], added.id).await.ok() };
    let members = eventually("it has caught up", promoted).await;
    assert!(members.iter().all(|member| !member.is_learner) && members.len() == 4);

    let first = id_of(&cluster.nodes[0]).await;
    let members = remove(&cluster.nodes[1], first).await.unwrap();
    assert_eq!(
        members.iter().map(|member| &member.name[..]).collect::<BTreeSet<_>>(),
        ["n2", "n3", "n4"].into()
    );
    assert_eq!(cluster.nodes[0].exit().await.code(), Some(0), "{}", cluster.nodes[0].log());
    assert!(cluster.nodes[0].log().contains("removed from the cluster"), "{}", cluster.nodes[0].log());
    put_with_retry(&fourth, "b", "2").await;

    // Kill one of the three remaining members, so that the quorum needs the restarted new member.
    fourth.kill().await;
    cluster.nodes[1].kill().await;
    fourth.start();
    put_with_retry(&fourth, "c", "3").await;
    assert_eq!(value_with_retry(&cluster.nodes[2], "c").await, b"3");
}

#[tokio::test]
async fn cluster_of_one_serves_while_its_new_voter_is_down() {
    let cluster = Cluster::start(1).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let mut second = cluster.joiner("n2");
    let added = add(&cluster.nodes[0], &second, false).await.unwrap();
    assert!(added.is_learner, "it does not count towards the quorum");
    put_with_retry(&cluster.nodes[0], "a", "2").await;
    second.start();
    has_started(&second, added.id).await;
    assert_eq!(value_with_retry(&second, "a").await, b"2");
    let votes = || async {
        let members = list(&second).await;
        members.iter().any(|member| member.id == added.id && !member.is_learner).then_some(())
    };
    eventually("the new member becomes a voter", votes).await;
}

#[tokio::test]
async fn node_that_was_not_added_does_not_start() {
    let cluster = Cluster::start(1).await;
    let not_added = cluster.joiner("n2");
    let said = usage_error(&run(&not_added, |_| {}).await);
    assert!(said.contains(&not_added.peer_url) && said.contains("member add"), "{said}");
    let mut elsewhere = Cluster::new(1).joiner("n9");
    elsewhere.add_flag("--initial-cluster-token", "another");
    let said = run(&elsewhere, |command| {
        let list = format!("n1={},n9={}", cluster.nodes[0].peer_url, elsewhere.peer_url);
        command.args(["--initial-cluster", &list]);
    })
    .await;
    let text = String::from_utf8_lossy(&said.stderr).into_owned();
    assert!(
        text.contains("cannot join") && text.contains("\"another\""),
        "the name of the other cluster is missing: {text}"
    );
}

#[tokio::test]
async fn member_that_lost_its_data_does_not_start() {
    let mut cluster = Cluster::start(3).await;
    let ids = list(&cluster.nodes[0]).await;
    for member in ids {
        // Each remaining node must know that this member has started.
        for node in &cluster.nodes[..2] {
            has_started(node, member.id).await;
        }
    }
    cluster.nodes[2].kill().await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    for state in ["new", "existing"] {
        let said = startup_error_without_data(&mut cluster.nodes[2], state).await;
        assert!(said.contains("n3") && said.contains("Remove that member"), "{state}: {said}");
    }
    // The check works without a leader too, because the remaining node's log shows that the member has
    // started.
    cluster.nodes[0].kill().await;
    let lost = || async { (cluster.nodes[1].status().await?.leader == 0).then_some(()) };
    eventually("there is no leader", lost).await;
    let said = startup_error_without_data(&mut cluster.nodes[2], "new").await;
    assert!(said.contains("n3") && said.contains("Remove that member"), "{said}");
}

#[tokio::test]
async fn removed_member_without_data_does_not_start() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let third = id_of(&cluster.nodes[2]).await;
    gone(&cluster.nodes[0], third).await;
    cluster.nodes[2].exit().await;
    let said = startup_error_without_data(&mut cluster.nodes[2], "new").await;
    assert!(said.contains("n3") && said.contains("is no longer, a member of it"), "{said}");
}

#[tokio::test]
async fn unreachable_learner_is_not_promoted() {
    let cluster = Cluster::start(1).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let mut second = cluster.joiner("n2");
    let added = add(&cluster.nodes[0], &second, true).await.unwrap();
    second.start();
    has_started(&cluster.nodes[0], added.id).await;
    second.kill().await;
    let noticed = || async { (cluster.nodes[0].metric("raft_heard").await? == "0").then_some(()) };
    eventually("the leader notices the killed node", noticed).await;
    let rejected = promote(&cluster.nodes[0], added.id).await.unwrap_err();
    assert!(rejected.message().contains("in sync with leader"), "{rejected}");
    put_with_retry(&cluster.nodes[0], "a", "2").await;
}

/// An operator changes a member's peer URLs while the member publishes a new client URL. Neither update may
/// overwrite the other.
#[tokio::test]
async fn updates_by_operator_and_member_are_both_kept() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let third = id_of(&cluster.nodes[2]).await;
    has_started(&cluster.nodes[0], third).await;
    let old = cluster.nodes[2].peer_url.clone();
    for round in 1..4 {
        cluster.nodes[2].kill().await;
        let said = format!("http://127.0.0.1:{round}");
        cluster.nodes[2].add_flag("--advertise-client-urls", &said);
        cluster.nodes[2].start();
        for second in 0..5 {
            // The first address stays, so that the member is reachable. The second changes with each update.
            let peer_urls = vec![old.clone(), format!("http://127.0.0.1:{round}{second}")];
            let request = pb::MemberUpdateRequest { id: third, peer_urls: peer_urls.clone() };
            let told = || async { cluster.nodes[0].members().member_update(request.clone()).await.ok() };
            eventually("the update succeeds", told).await;
            let kept = || async {
                let members = list(&cluster.nodes[0]).await;
                members.into_iter().find(|member| member.id == third && member.peer_urls == peer_urls)
            };
            eventually("the peer addresses are updated", kept).await;
        }
        let heard = || async {
            let members = list(&cluster.nodes[0]).await;
            members.into_iter().find(|member| member.id == third && member.client_urls.contains(&said))
        };
        let member = eventually("the client address is updated", heard).await;
        assert_eq!(member.peer_urls, [old.clone(), format!("http://127.0.0.1:{round}4")]);
    }
}

/// Removes a member, and retries until it is gone.
async fn gone(through: &Node, id: u64) {
    let removed = || async {
        match remove(through, id).await {
            Ok(_) => Some(()),
            Err(status) => (status.code() == Code::NotFound).then_some(()),
        }
    };
    eventually("it is removed", removed).await;
}

#[tokio::test]
async fn unreachable_new_member_learns_of_its_removal() {
    let cluster = Cluster::start(1).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let mut second = cluster.joiner("n2");
    let added = add(&cluster.nodes[0], &second, true).await.unwrap();
    // The node listens on a different address from its advertised address, so only its outgoing connections
    // work.
    let elsewhere = cluster.joiner("n3");
    second.add_flag("--listen-peer-urls", &elsewhere.peer_url);
    second.start();
    let called = || async { cluster.nodes[0].log().contains("peer connected node=n1 peer=n2").then_some(()) };
    eventually("it calls", called).await;
    gone(&cluster.nodes[0], added.id).await;
    assert_eq!(second.exit().await.code(), Some(0), "{}", second.log());
}

#[tokio::test]
async fn member_removed_while_down_ends_when_restarted() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let third = id_of(&cluster.nodes[2]).await;
    cluster.nodes[2].kill().await;
    gone(&cluster.nodes[0], third).await;
    cluster.nodes[2].start();
    assert_eq!(cluster.nodes[2].exit().await.code(), Some(0), "{}", cluster.nodes[2].log());
    assert!(cluster.nodes[2].log().contains("removed"), "{}", cluster.nodes[2].log());
    put_with_retry(&cluster.nodes[1], "a", "2").await;
}

#[tokio::test]
async fn removal_that_loses_the_quorum_is_rejected() {
    let mut cluster = Cluster::steady(3).await;
    put_with_retry(&cluster.nodes[0], "a", "0").await;
    let leader = cluster.leader().await;
    let (gone, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let other_id = id_of(&cluster.nodes[other]).await;
    cluster.nodes[gone].kill().await;
    // The leader counts the node as reachable until it notices that the node has stopped responding.
    let noticed = || async { (cluster.nodes[leader].metric("raft_heard").await? == "1").then_some(()) };
    eventually("the leader notices the killed node", noticed).await;
    let before = list(&cluster.nodes[leader]).await.len();
    let status = remove(&cluster.nodes[leader], other_id).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    assert_eq!(status.message(), "etcdserver: re-configuration failed due to not enough started members");
    assert_eq!(list(&cluster.nodes[leader]).await.len(), before);
    put_with_retry(&cluster.nodes[leader], "a", "2").await;
}

#[tokio::test]
async fn invalid_changes_get_etcd_errors() {
    let cluster = Cluster::steady(3).await;
    let node = &cluster.nodes[0];
    put_with_retry(node, "a", "1").await;
    let own = id_of(node).await;
    let said = |status: Status| (status.code(), status.message().to_owned());
    let is = |code: Code, text: &str| (code, format!("etcdserver: {text}"));

    let taken = add(node, &cluster.nodes[1], true).await.unwrap_err();
    assert_eq!(said(taken), is(Code::FailedPrecondition, "Peer URLs already exists"));
    for urls in [vec![], vec!["n9".to_owned()], vec!["https://127.0.0.1:1".to_owned()]] {
        let request = pb::MemberAddRequest { peer_urls: urls, is_learner: false };
        let bad = node.members().member_add(request).await.unwrap_err();
        assert_eq!(said(bad), is(Code::InvalidArgument, "given member URLs are invalid"));
    }
    assert_eq!(said(remove(node, 1).await.unwrap_err()), is(Code::NotFound, "member not found"));
    let voter = promote(node, own).await.unwrap_err();
    assert_eq!(said(voter), is(Code::FailedPrecondition, "can only promote a learner member"));

    // A learner that has never started can't be promoted.
    let absent = cluster.joiner("n4");
    let added = add(node, &absent, true).await.unwrap();
    let behind = promote(node, added.id).await.unwrap_err();
    let text = "can only promote a learner member which is in sync with leader";
    assert_eq!(said(behind), is(Code::FailedPrecondition, text));
    assert_eq!(remove(node, added.id).await.unwrap().len(), 3);
}

#[tokio::test]
async fn member_is_reachable_at_its_updated_address() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let third = id_of(&cluster.nodes[2]).await;
    has_started(&cluster.nodes[0], third).await;
    cluster.nodes[2].kill().await;
    let elsewhere = cluster.joiner("n9");
    let request = pb::MemberUpdateRequest { id: third, peer_urls: vec![elsewhere.peer_url.clone()] };
    let moved = || async {
        let answer = cluster.nodes[0].members().member_update(request.clone()).await.ok()?;
        answer.into_inner().members.into_iter().find(|member| member.id == third)
    };
    let member = eventually("the cluster knows", moved).await;
    assert_eq!((&member.name[..], member.peer_urls), ("n3", vec![elsewhere.peer_url.clone()]));
    cluster.nodes[2].add_flag("--listen-peer-urls", &elsewhere.peer_url);
    cluster.nodes[2].start();
    put_with_retry(&cluster.nodes[0], "a", "2").await;
    let caught_up = || async { value(&cluster.nodes[2], "a").await.filter(|found| found == b"2") };
    eventually("it hears from the others", caught_up).await;
}

#[tokio::test]
async fn leadership_is_transferred_to_the_named_member() {
    let cluster = Cluster::steady(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let leader = cluster.leader().await;
    let (next, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let target_id = id_of(&cluster.nodes[next]).await;
    let ask = |node: &Node, target_id| {
        let mut client = node.maintenance();
        async move { client.move_leader(pb::MoveLeaderRequest { target_id }).await }
    };
    let unknown = ask(&cluster.nodes[leader], 1).await.unwrap_err();
    assert_eq!(unknown.message(), "etcdserver: bad leader transferee");
    let not_here = ask(&cluster.nodes[other], target_id).await.unwrap_err();
    assert_eq!((not_here.code(), not_here.message()), (Code::FailedPrecondition, "etcdserver: not leader"));
    ask(&cluster.nodes[leader], target_id).await.unwrap();
    let leads = || async {
        let status = cluster.nodes[next].status().await?;
        (status.leader == target_id).then_some(())
    };
    eventually("it leads", leads).await;
    put_with_retry(&cluster.nodes[other], "a", "2").await;
}

#[tokio::test]
async fn members_have_equal_hashes_and_a_snapshot_is_readable() {
    let cluster = Cluster::steady(3).await;
    for key in ["a", "b", "a"] {
        put_with_retry(&cluster.nodes[0], key, "1").await;
    }
    let revision =
        cluster.nodes[0].kv().put(put("c", "2")).await.unwrap().into_inner().header.unwrap().revision;
    let mut hashes = BTreeSet::new();
    for node in &cluster.nodes {
        // Use a linearizable read to wait until the node has applied all writes.
        value_with_retry(node, "c").await;
        let answer = node.maintenance().hash_kv(pb::HashKvRequest { revision }).await.unwrap().into_inner();
        assert_eq!(answer.hash_revision, revision);
        hashes.insert(answer.hash);
    }
    assert_eq!(hashes.len(), 1);
    put_with_retry(&cluster.nodes[0], "d", "3").await;
    let again =
        cluster.nodes[0].maintenance().hash_kv(pb::HashKvRequest { revision }).await.unwrap().into_inner();
    assert!(hashes.contains(&again.hash), "the hash of an old revision must not change");
    let now = cluster.nodes[0].maintenance().hash_kv(pb::HashKvRequest { revision: 0 }).await.unwrap();
    assert!(!hashes.contains(&now.into_inner().hash), "another state, another hash");
    let future = pb::HashKvRequest { revision: revision + 99 };
    assert_eq!(cluster.nodes[0].maintenance().hash_kv(future).await.unwrap_err().code(), Code::OutOfRange);

    let mut pieces =
        cluster.nodes[0].maintenance().snapshot(pb::SnapshotRequest {}).await.unwrap().into_inner();
    let mut file = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        file.extend(piece.blob);
    }
    let backup = saved::read(&Bytes::from(file)).unwrap();
    assert_eq!((&backup.cluster[..], backup.state.store().revision().0), ("test", revision + 1));
}

#[tokio::test]
async fn node_with_data_ignores_initial_cluster() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    cluster.nodes[0].kill().await;
    let alone = format!("n1={}", cluster.nodes[0].peer_url);
    cluster.nodes[0].add_flag("--initial-cluster", &alone);
    cluster.nodes[0].start();
    assert_eq!(list(&cluster.nodes[0]).await.len(), 3);
    put_with_retry(&cluster.nodes[0], "a", "2").await;
    assert_eq!(value_with_retry(&cluster.nodes[1], "a").await, b"2");
}
