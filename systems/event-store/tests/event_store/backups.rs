//! Tests the `backup` and `restore` subcommands.

use std::path::Path;
use std::process::{Command, Output};

use wire::event_store::client::groups::persistent_subscriptions_client::PersistentSubscriptionsClient;
use wire::event_store::client::groups::{DefineReq, Settings, define_req};

use super::*;

const COUNTS: &str = "name = 'counts'\n[[rule]]\ncount = 'events'";

/// Starts a server, and appends enough events to fill several event files.
async fn store_with_files() -> Running {
    let server = Running::start_with(&["--event-file-size", "4096"]);
    server.client().await;
    server.create(COUNTS);
    fill(&server, 0..40).await;
    server
}

async fn fill(server: &Running, ids: std::ops::Range<u64>) {
    let mut client = server.client().await;
    let files = server.metric("event_store_files");
    for id in ids {
        append(&mut client, "a", vec![event(id, &format!("\"{id:0300}\""))]).await.unwrap();
    }
    poll(|| server.metric("event_store_files"), |now| *now > files);
}

/// Creates the group `workers` on a stream.
async fn create_group(server: &Running, stream: &str) {
    let options = define_req::Options {
        stream_identifier: Some(name(stream)),
        group_name: "workers".to_owned(),
        settings: Some(Settings::default()),
        ..Default::default()
    };
    let mut client = PersistentSubscriptionsClient::new(server.endpoint().connect_lazy());
    client.create(DefineReq { options: Some(options) }).await.unwrap();
}

pub(super) fn back_up(server: &Running, backup: &Path) -> Output {
    server.run(&format!("backup {}", backup.display()), "")
}

pub(super) fn restore(backup: &Path, directory: &TempDir) -> Output {
    restore_with(backup, directory, &[])
}

fn restore_with(backup: &Path, directory: &TempDir, flags: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
    command.arg("restore").arg(backup).args(flags);
    command.arg("--data-dir").arg(directory.path().join("data")).output().unwrap()
}

/// Restores a node with `restore_flags` and `flags`, and starts it with `flags`.
pub(super) fn start_restored(backup: &Path, restore_flags: &[&str], flags: &[&str]) -> Running {
    let directory = tempfile::tempdir().unwrap();
    let output = restore_with(backup, &directory, &[restore_flags, flags].concat());
    assert!(output.status.success(), "{output:?}");
    Running::start_in(directory, flags)
}

/// Restores a node, and returns the name of its new cluster.
fn restored_cluster(backup: &Path, flags: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let output = restore_with(backup, &directory, flags);
    assert!(output.status.success(), "{output:?}");
    wal::Identity::in_directory(&directory.path().join("data")).unwrap().unwrap().cluster
}

#[tokio::test]
async fn restored_store_has_the_events_and_projections() {
    let server = store_with_files().await;
    let backup = server.directory.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    let first_file = || std::fs::metadata(backup.join("000000000001.events")).unwrap().modified().unwrap();
    let copied_at = first_file();
    fill(&server, 40..80).await;
    let report = String::from_utf8(back_up(&server, &backup).stdout).unwrap();
    assert!(report.contains("complete up to position 81;"), "{report}");
    assert_eq!(first_file(), copied_at, "only new files are copied");

    let directory = tempfile::tempdir().unwrap();
    assert!(restore(&backup, &directory).status.success());
    assert_eq!(restore(&backup, &directory).status.code(), Some(254), "the directory is in use");
    let restored = Running::start_in(directory, NO_FLAGS);
    restored.client().await;
    for question in ["read $all --to 81", "query counts"] {
        assert_eq!(restored.answer(question), server.answer(question));
    }
    assert_eq!(restored.answer("append a next 1"), "a: appended at position 1000000083");
}

#[tokio::test]
async fn each_restore_leaves_a_gap_unless_it_is_told_not_to() {
    let mut server = store_with_files().await;
    for (flags, position) in
        [(&[][..], 1_000_000_043), (&[], 2_000_000_045), (&["--bump-position", "0"], 2_000_000_046)]
    {
        let backup = server.directory.path().join("backup");
        assert!(back_up(&server, &backup).status.success());
        server = start_restored(&backup, flags, &[]);
        server.client().await;
        assert_eq!(server.answer("append a next 1"), format!("a: appended at position {position}"));
    }
    assert!(server.answer("verify").contains("events        46;"));
    let past = server.run("query counts --as-of 2000000045", "");
    assert!(String::from_utf8_lossy(&past.stderr).contains("; 45 events applied"), "{past:?}");
}

#[tokio::test]
async fn damaged_or_partial_backup_is_rejected() {
    let server = store_with_files().await;
    let backup = server.directory.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    for name in ["state", "000000000001.events"] {
        let path = backup.join(name);
        let good = std::fs::read(&path).unwrap();
        let mut flipped = good.clone();
        flipped[good.len() / 2] ^= 1;
        for bad in [Some(&flipped[..]), Some(&good[..good.len() - 1]), None] {
            match bad {
                Some(bytes) => std::fs::write(&path, bytes).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            let directory = tempfile::tempdir().unwrap();
            let output = restore(&backup, &directory);
            assert_eq!(output.status.code(), Some(3), "{name}: {output:?}");
            assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing is left");
        }
        std::fs::write(&path, good).unwrap();
    }
}

#[tokio::test]
async fn backup_of_another_store_is_not_overwritten() {
    let (server, other) = (store_with_files().await, store_with_files().await);
    let backup = server.directory.path().join("backup");
    assert!(back_up(&server, &backup).status.success());
    assert_eq!(back_up(&other, &backup).status.code(), Some(254));
    assert!(restore(&backup, &tempfile::tempdir().unwrap()).status.success());
}

#[tokio::test]
async fn member_that_is_restored_again_does_not_start() {
    let old = Running::start();
    old.client().await;
    let backup = old.directory.path().join("backup");
    assert!(back_up(&old, &backup).status.success());

    let peers = [(); 2].map(|()| Port::reserve().unwrap());
    let urls = peers.each_ref().map(|port| format!("http://{}", port.address()));
    let list = format!("n1={},n2={}", urls[0], urls[1]);
    let restored = |name: &str| start_restored(&backup, &[], &["--name", name, "--initial-cluster", &list]);
    let (_first, mut second) = (restored("n1"), restored("n2"));

    // Wait until both members have published their client addresses, which is how the cluster knows that a
    // member has run before.
    eventually("the members have published their addresses", || async {
        let (rosters, _) = node::rosters("cluster", &urls[..1], &BTreeMap::new()).await;
        rosters.into_iter().find(|roster| roster.members.values().all(|about| !about.client_urls.is_empty()))
    })
    .await;
    second.process.kill().unwrap();
    restored("n2").until_logged("has already run");
}

/// The two backups differ only in a consumer group. They end with the same event, so comparing their events
/// wouldn't detect the difference.
#[tokio::test]
async fn nodes_restored_to_different_states_reject_each_other() {
    let old = Running::start();
    append(&mut old.client().await, "a", vec![event(1, "1")]).await.unwrap();
    let [without_group, with_group] = ["monday", "tuesday"].map(|name| old.directory.path().join(name));
    assert!(back_up(&old, &without_group).status.success());
    create_group(&old, "a").await;
    assert!(back_up(&old, &with_group).status.success());

    let peers = [(); 3].map(|()| Port::reserve().unwrap());
    let [n1, n2, n3] = peers.each_ref().map(Port::address);
    let list = format!("n1=http://{n1},n2=http://{n2},n3=http://{n3}");
    let start = |backup, name| start_restored(backup, &[], &["--name", name, "--initial-cluster", &list]);
    let majority = [start(&with_group, "n1"), start(&with_group, "n2")];
    let outsider = start(&without_group, "n3");

    majority[0].client().await;
    for node in majority.iter().chain([&outsider]) {
        node.until_logged("the nodes were not restored to the same state");
    }
    assert_eq!(get(outsider.address, "/health").status, 503);
}

#[tokio::test]
async fn restored_cluster_name_depends_on_shared_options_only() {
    let old = store_with_files().await;
    let backup = old.directory.path().join("backup");
    assert!(back_up(&old, &backup).status.success());
    let cluster = |flags: &str| restored_cluster(&backup, &flags.split(' ').collect::<Vec<_>>());

    let first = cluster("--name a --initial-cluster a=http://h:1,b=http://h:2");
    assert_eq!(cluster("--name b --initial-cluster b=http://h:2,a=http://h:1"), first);
    assert_ne!(cluster("--name b --initial-cluster a=http://h:1,b=http://h:2,c=http://h:3"), first);
    assert_ne!(cluster("--name a --initial-cluster a=http://h:1,b=http://h:2 --bump-position 9"), first);
}

/// Turns a read into a subscription that starts after the read's position or revision.
fn subscription(mut request: ReadReq) -> ReadReq {
    let subscription = CountOption::Subscription(read_req::SubscriptionOptions {});
    request.options.as_mut().unwrap().count_option = Some(subscription);
    request
}

#[tokio::test]
async fn subscriber_past_the_backup_misses_no_events_after_a_bump() {
    let old = store_with_files().await;
    let backup = old.directory.path().join("backup");
    assert!(back_up(&old, &backup).status.success());
    let mut restored = start_restored(&backup, &["--bump-position", "1000"], &[]);
    let mut client = restored.client().await;

    // The backup ends at position 41 and revision 39. Subscriptions past the end must be rejected: revisions
    // aren't bumped, and position 2000 is beyond the bump.
    for request in [of_stream("a", 45), all(AllFrom::At(2000), 0)] {
        let error = client.read(subscription(request)).await.unwrap_err();
        assert!(error.message().contains("restored from a backup"), "{error}");
    }
    client.read(subscription(of_stream("a", 39))).await.unwrap();

    append(&mut client, "a", (100..110).map(|id| event(id, "1")).collect()).await.unwrap();
    restored.kill_and_restart(NO_FLAGS);
    let mut client = restored.client().await;
    let mut messages = client.read(subscription(all(AllFrom::At(46), 0))).await.unwrap().into_inner();
    let mut positions = Vec::new();
    loop {
        match messages.message().await.unwrap().unwrap().content.unwrap() {
            Content::Event(event) => positions.push(event.event.unwrap().commit_position),
            Content::CaughtUp(_) => break,
            _ => {}
        }
    }
    assert_eq!(positions, (1042..=1052).collect::<Vec<u64>>());
    assert_eq!(restored.answer("query counts --as-of 500"), old.answer("query counts"));
    assert!(restored.answer("verify").contains("no damage up to position 1052"));
}
