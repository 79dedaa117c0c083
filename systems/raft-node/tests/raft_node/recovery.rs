//! Tests snapshots, and recovery after the loss of a quorum.

use std::path::{Path, PathBuf};
use std::process::Output;

use bytes::Bytes;
use wire::etcdserverpb as pb;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put, put_with_retry, usage_error, value, value_with_retry};
use crate::watches::{of, watch};

/// Starts a cluster that takes a snapshot every 50 entries, and keeps the 10 entries before each snapshot in
/// the log.
async fn with_small_snapshots(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size);
    for node in &mut cluster.nodes {
        node.add_flag("--snapshot-count", "50");
        node.add_flag("--snapshot-catchup-entries", "10");
    }
    cluster.started().await
}

async fn number(node: &Node, metric: &str) -> u64 {
    let ask = || async { node.metric(metric).await?.parse().ok() };
    eventually("its metrics are there", ask).await
}

#[tokio::test]
async fn node_behind_compacted_log_catches_up_by_snapshot() {
    let mut cluster = with_small_snapshots(3).await;
    put_with_retry(&cluster.nodes[0], "before", "1").await;
    cluster.nodes[2].kill().await;
    // Write once more, so that `had` is an upper bound on the killed node's last index.
    put_with_retry(&cluster.nodes[0], "away", "2").await;
    let had = number(&cluster.nodes[0], "raft_last_index").await;
    // A leader keeps more entries than usual for a follower that has only just become unreachable. So write
    // until no log has the entries that the killed node lacks.
    let gone = async || {
        let [one, other] = [0, 1].map(|node| number(&cluster.nodes[node], "raft_base_index"));
        one.await.min(other.await) > had
    };
    while !gone().await {
        for _ in 0..20 {
            put_with_retry(&cluster.nodes[0], "away", "2").await;
        }
    }
    // Restart both live nodes to clear their send queues. The killed node could otherwise catch up from
    // queued entries instead of a snapshot.
    for node in &mut cluster.nodes[..2] {
        node.kill().await;
        node.start();
    }
    cluster.nodes[2].start();
    let back = || async { value(&cluster.nodes[2], "meanwhile").await };
    let writes = async {
        loop {
            put_with_retry(&cluster.nodes[1], "meanwhile", "3").await;
        }
    };
    tokio::select! {
        () = writes => {}
        _ = eventually("it is back", back) => {}
    }
    assert!(number(&cluster.nodes[2], "raft_base_index").await > had, "its log begins after a snapshot");
    assert_eq!(value_with_retry(&cluster.nodes[2], "before").await, b"1");
    assert_eq!(value_with_retry(&cluster.nodes[2], "away").await, b"2");

    // Restart the node to check that it persisted the fetched snapshot.
    cluster.nodes[2].kill().await;
    cluster.nodes[2].start();
    let again = || async { value(&cluster.nodes[2], "before").await };
    assert_eq!(eventually("it is back again", again).await, b"1");
}

/// Returns the snapshot file in a node's data directory.
fn snapshot_of(node: &Node) -> PathBuf {
    let files = std::fs::read_dir(node.data()).into_iter().flatten().flatten().map(|file| file.path());
    let mut found: Vec<PathBuf> =
        files.filter(|file| file.extension().is_some_and(|kind| kind == "snap")).collect();
    assert_eq!(found.len(), 1, "{found:?}");
    found.remove(0)
}

#[tokio::test]
async fn damaged_snapshot_is_named_and_node_exits_with_3() {
    let mut cluster = with_small_snapshots(1).await;
    for _ in 0..60 {
        put_with_retry(&cluster.nodes[0], "a", "1").await;
    }
    let taken = || async { (number(&cluster.nodes[0], "raft_snapshot_index").await > 0).then_some(()) };
    eventually("there is a snapshot", taken).await;
    cluster.nodes[0].kill().await;
    let file = snapshot_of(&cluster.nodes[0]);
    let good = std::fs::read(&file).unwrap();
    for place in [0, good.len() / 2, good.len() - 1] {
        let mut bad = good.clone();
        bad[place] ^= 0x10;
        std::fs::write(&file, &bad).unwrap();
        cluster.nodes[0].start();
        assert_eq!(cluster.nodes[0].exit().await.code(), Some(3), "byte {place}: {}", cluster.nodes[0].log());
    }
    let name = file.file_name().unwrap().to_str().unwrap().to_owned();
    assert!(cluster.nodes[0].log().contains(&name), "{}", cluster.nodes[0].log());
    std::fs::write(&file, &good).unwrap();
    cluster.nodes[0].start();
    let back = || async { value(&cluster.nodes[0], "a").await };
    assert_eq!(eventually("nothing was lost", back).await, b"1");
}

/// Runs `raft-node recover`.
fn recover(flags: &[(&str, &str)]) -> Output {
    let mut command = std::process::Command::new(crate::cluster::program());
    command.arg("recover");
    for (flag, value) in flags {
        command.args([flag, value]);
    }
    command.output().expect("the program starts")
}

#[test]
fn help_says_when_to_recover() {
    let output =
        std::process::Command::new(crate::cluster::program()).args(["recover", "--help"]).output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    assert!(help.starts_with("Recover from lost quorum") && help.contains("Use this when"), "{help}");
}

async fn cluster_id(node: &Node) -> u64 {
    let head = || async { node.status().await?.header };
    eventually("it returns its cluster id", head).await.cluster_id
}

#[tokio::test]
async fn recovered_cluster_has_the_data_and_rejects_old_members() {
    let mut cluster = with_small_snapshots(3).await;
    for key in ["a", "b", "c"] {
        for _ in 0..30 {
            put_with_retry(&cluster.nodes[0], key, "1").await;
        }
    }
    value_with_retry(&cluster.nodes[1], "c").await;
    let old_id = cluster_id(&cluster.nodes[0]).await;
    let in_use = recover(&[
        ("--from", &cluster.nodes[1].data().display().to_string()),
        ("--data-dir", &cluster.directory.path().join("new").display().to_string()),
    ]);
    assert!(usage_error(&in_use).contains("in use"));
    for node in &mut cluster.nodes {
        node.kill().await;
    }

    // Recover from n2's data, as if the other two disks were lost.
    let survivor = cluster.nodes[1].data().display().to_string();
    // The new node reuses n3's address, so that nodes from the old cluster connect to it.
    let mut alone = cluster.joiner("n9");
    alone.peer_url.clone_from(&cluster.nodes[2].peer_url);
    alone.add_flag("--listen-peer-urls", &alone.peer_url.clone());
    alone.add_flag("--initial-cluster", &format!("n9={}", alone.peer_url));
    alone.add_flag("--initial-cluster-state", "new");
    let new = alone.data().display().to_string();
    let output = recover(&[
        ("--from", &survivor),
        ("--data-dir", &new),
        ("--name", "n9"),
        ("--initial-advertise-peer-urls", &alone.peer_url),
    ]);
    let report = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(report.contains("n4 (\"n9\") of cluster \"test#1-") && report.contains("n1 n2 n3"), "{report}");
    alone.start();
    for key in ["a", "b", "c"] {
        let found = eventually("the node serves", || async { value(&alone, key).await }).await;
        assert_eq!(found, b"1");
    }
    assert_ne!(cluster_id(&alone).await, old_id);

    // A node from the old cluster is rejected, but a new member is accepted.
    cluster.nodes[0].start();
    let rejected = || async { alone.metric("peer_refused_links_total").await.filter(|count| count != "0") };
    eventually("the old node tries to connect", rejected).await;
    // The log is written in the background, so the line may appear after the metric changes.
    let said = || async {
        let log = alone.log();
        (log.contains("n1 of cluster") && log.contains("connect to n4 of cluster")).then_some(())
    };
    eventually("the log says which node was rejected, and why", said).await;
    let mut second = cluster.joiner("n10");
    let list = format!("n9={},n10={}", alone.peer_url, second.peer_url);
    second.add_flag("--initial-cluster", &list);
    let request = pb::MemberAddRequest { peer_urls: vec![second.peer_url.clone()], is_learner: false };
    alone.members().member_add(request).await.unwrap();
    second.start();
    eventually("the new member has everything", || async { value(&second, "c").await }).await;
    put_with_retry(&alone, "d", "2").await;
    assert_eq!(
        cluster.nodes[0].status().await.map_or(0, |status| status.leader),
        0,
        "one of three cannot be elected"
    );
}

#[tokio::test]
async fn node_with_data_from_an_earlier_cluster_exits() {
    let mut cluster = Cluster::start(3).await;
    put_with_retry(&cluster.nodes[0], "a", "old").await;
    let has_id = |node: &Node| std::fs::read(node.data().join("cluster-id")).is_ok_and(|id| !id.is_empty());
    eventually("n1 knows the ID", || async { has_id(&cluster.nodes[0]).then_some(()) }).await;
    for node in &mut cluster.nodes {
        node.kill().await;
    }

    // The other two nodes lose their disks and bootstrap a new cluster.
    for node in &mut cluster.nodes[1..] {
        std::fs::remove_dir_all(node.data()).unwrap();
        node.start();
    }
    put_with_retry(&cluster.nodes[1], "a", "new").await;
    eventually("they know the ID", || async { cluster.nodes[1..].iter().all(has_id).then_some(()) }).await;
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].exit().await.code(), Some(3));
    assert!(cluster.nodes[0].log().contains("belongs to a different cluster"), "{}", cluster.nodes[0].log());
    assert_eq!(value_with_retry(&cluster.nodes[2], "a").await, b"new");
}

/// Recovers a cluster from `source`, and starts its node.
async fn recovered(cluster: &Cluster, name: &str, source: &Path, flags: &[&str]) -> Node {
    let mut node = cluster.joiner(name);
    let mut command = std::process::Command::new(crate::cluster::program());
    command.args(["recover", "--name", name, "--initial-advertise-peer-urls", &node.peer_url]);
    command.arg("--from").arg(source).arg("--data-dir").arg(node.data());
    let output = command.args(flags).output().expect("the program starts");
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    node.start();
    node.leader().await;
    node
}

#[tokio::test]
async fn recovery_skips_the_revisions_that_clients_may_hold() {
    let mut cluster = Cluster::start(1).await;
    for value in ["1", "2"] {
        cluster.nodes[0].kv().put(put("a", value)).await.unwrap();
    }
    // The default quota is recorded when the member first describes itself.
    let is_described = || async {
        let list = cluster.nodes[0].members().member_list(pb::MemberListRequest::default()).await.ok()?;
        list.into_inner().members.iter().all(|member| !member.client_urls.is_empty()).then_some(())
    };
    eventually("the member has described itself", is_described).await;
    cluster.nodes[0].kill().await;

    for (name, flags, next_revision, is_compacted) in [
        ("default", &[][..], 1_000_000_004, true),
        ("smaller", &["--bump-revision", "1000"], 1004, true),
        ("none", &["--bump-revision", "0"], 4, false),
        ("compacted", &["--bump-revision", "0", "--mark-compacted"], 4, true),
    ] {
        let node = recovered(&cluster, name, &cluster.nodes[0].data(), flags).await;
        assert_eq!(value_with_retry(&node, "a").await, b"2");
        let header = node.kv().put(put("a", "3")).await.unwrap().into_inner().header.unwrap();
        assert_eq!(header.revision, next_revision, "{name}");

        // With a gap, this is a revision that only the old cluster can have reached.
        let mut stream = watch(&node, of("a", next_revision - 2)).await;
        let response = stream.message().await.unwrap().unwrap();
        assert_eq!(response.compact_revision > 0, is_compacted, "{name}: {response:?}");
        assert_eq!(quota(&node).await, DEFAULT_QUOTA);
    }
}

const DEFAULT_QUOTA: i64 = 2 << 30;

/// Returns a node's quota once the node has caught up, or 0 if it has none.
async fn quota(node: &Node) -> i64 {
    put_with_retry(node, "quota", "").await;
    eventually("it reports its status", || node.status()).await.db_size_quota
}

/// Replaces the only member of a cluster with a new member that starts from a snapshot.
async fn replace(old: &mut Node, mut new: Node) -> Node {
    put_with_retry(old, "before", "").await;
    old.maintenance().defragment(pb::DefragmentRequest {}).await.expect("the disk works");
    new.add_flag(
        "--initial-cluster",
        &format!("{}={},{}={}", old.name, old.peer_url, new.name, new.peer_url),
    );
    let request = pb::MemberAddRequest { peer_urls: vec![new.peer_url.clone()], is_learner: false };
    old.members().member_add(request).await.expect("a single node has a quorum");
    new.start();
    let id = old.status().await.and_then(|status| status.header).expect("it runs").member_id;
    // The removal is rejected until the new member is a voter.
    let remove = || async {
        let result = new.members().member_remove(pb::MemberRemoveRequest { id }).await;
        result.err().is_none_or(|error| error.code() == tonic::Code::NotFound).then_some(())
    };
    eventually("the old member is removed", remove).await;
    old.exit().await;
    new
}

#[tokio::test]
async fn new_cluster_keeps_its_default_quota() {
    let mut cluster = Cluster::start(1).await;
    assert_eq!(quota(&cluster.nodes[0]).await, DEFAULT_QUOTA);
    let joiner = cluster.joiner("n2");
    let mut node = replace(&mut cluster.nodes[0], joiner).await;
    assert_eq!(quota(&node).await, DEFAULT_QUOTA);

    node.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
    for (flag, expected) in [("-1", 0), ("5000000", 5_000_000), ("0", DEFAULT_QUOTA)] {
        node.kill().await;
        node.add_flag("--quota-backend-bytes", flag);
        node.start();
        assert_eq!(quota(&node).await, expected, "{flag}");
    }
}

#[tokio::test]
async fn cluster_of_an_earlier_release_gets_no_default_quota() {
    let cluster = Cluster::new(1);
    let file = cluster.directory.path().join("saved");
    let image = raft_node::saved::Image::new("test", raft::StateMachine::freeze(&kv::Store::new()), false);
    std::fs::write(&file, image.map(|piece| piece.blob).collect::<Vec<Bytes>>().concat()).unwrap();
    let mut old = recovered(&cluster, "n2", &file, &[]).await;
    assert_eq!(quota(&old).await, 0);

    let mut node = replace(&mut old, cluster.joiner("n3")).await;
    assert_eq!(quota(&node).await, 0);
    node.kill().await;
    assert_eq!(quota(&recovered(&cluster, "n4", &node.data(), &[]).await).await, 0);
}

#[tokio::test]
async fn saved_file_is_recovered_into_a_new_cluster() {
    let mut cluster = Cluster::start(1).await;
    put_with_retry(&cluster.nodes[0], "a", "1").await;
    let mut pieces =
        cluster.nodes[0].maintenance().snapshot(pb::SnapshotRequest {}).await.unwrap().into_inner();
    let mut saved = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        saved.extend_from_slice(&piece.blob);
    }
    let file = cluster.directory.path().join("saved");
    std::fs::write(&file, &saved).unwrap();
    put_with_retry(&cluster.nodes[0], "a", "2").await;
    cluster.nodes[0].kill().await;

    let mut alone = cluster.joiner("n9");
    let (from, new) = (file.display().to_string(), alone.data().display().to_string());
    let flags = [
        ("--from", &from[..]),
        ("--data-dir", &new),
        ("--name", "n9"),
        ("--initial-advertise-peer-urls", &alone.peer_url),
    ];
    let look = recover(&flags[..1]);
    assert!(String::from_utf8_lossy(&look.stdout).contains("last entry"), "{look:?}");
    // Simulate the `.draft` directory that an interrupted recovery leaves behind. It must not block a new
    // attempt.
    std::fs::create_dir(format!("{new}.draft")).unwrap();
    std::fs::write(format!("{new}.draft/unstarted"), "").unwrap();
    std::fs::write(format!("{new}.draft/identity"), "half").unwrap();
    let output = recover(&flags);
    assert_eq!(output.status.code(), Some(0));
    let again = [flags[0], ("--data-dir", &format!("{new}-again"))];
    assert_eq!(recover(&again).status.code(), Some(0));
    let cluster_in =
        |directory: &str| wal::Identity::in_directory(Path::new(directory)).unwrap().unwrap().cluster;
    assert_ne!(cluster_in(&new), cluster_in(&format!("{new}-again")), "two recoveries, two clusters");
    assert!(usage_error(&recover(&flags)).contains("already exists"), "not twice");
    alone.start();
    assert_eq!(
        eventually("the node serves", || async { value(&alone, "a").await }).await,
        b"1",
        "as it was saved"
    );
    let revision = alone.kv().put(put("a", "3")).await.unwrap().into_inner().header.unwrap().revision;
    assert_eq!(revision, 1_000_000_003, "revision 3 was used after the backup");
    assert_eq!(quota(&alone).await, DEFAULT_QUOTA);
}

#[tokio::test]
async fn invalid_source_of_recovery_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let rejected = |from: &str| {
        let output = recover(&[("--from", &path(from)), ("--data-dir", &path("new"))]);
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.code().is_some_and(|code| code == 254 || code == 1), "{text}");
        assert!(text.contains(from), "{text}");
        text
    };
    std::fs::create_dir(path("blank")).unwrap();
    // Create the data directory of a node that joined a cluster but never received an entry.
    let joined =
        wal::Identity { cluster: "c".into(), name: "n4".into(), node: raft::NodeId(4), members: Vec::new() };
    let disk = wal::DirectoryDisk::open(path("unheard"), |_, _| {}).unwrap();
    drop(wal::Wal::open(disk, &joined, wal::Options::default()).unwrap());
    assert!(rejected("unheard").contains("nothing to recover"));
    assert!(rejected("blank").contains("no node data"));
    assert!(rejected("nowhere").contains("No such file"));
    std::fs::write(path("foreign"), "something else").unwrap();
    assert!(rejected("foreign").contains("not a snapshot saved from"));
    let cut = raft_node::saved::Image::new("c", raft::StateMachine::freeze(&kv::Store::new()), true)
        .map(|piece| piece.blob)
        .collect::<Vec<Bytes>>()
        .concat();
    std::fs::write(path("cut"), &cut[..cut.len() - 1]).unwrap();
    assert!(rejected("cut").contains("damaged"));
    assert!(!directory.path().join("new").exists(), "nothing was written");
}
