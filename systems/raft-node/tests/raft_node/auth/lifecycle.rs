//! Tests that users survive restarts, failovers, snapshots and backups, and that no secret reaches the disk.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wire::etcdserverpb as pb;

use super::client::{
    Client, DENIED, INVALID_TOKEN, LOGIN_FAILED, NO_CREDENTIALS, add_users, outcome, password_of, put, range,
};
use crate::cluster::{Cluster, Node, program};
use crate::fixtures::wait::eventually;

fn password_file(cluster: &Cluster, name: &str, password: &str) -> String {
    let path = cluster.directory.path().join(name);
    std::fs::write(&path, format!("{password}\n")).unwrap();
    path.display().to_string()
}

/// Repeats a call while the node is unavailable, and returns its outcome.
async fn decision(client: &Client, method: &str, request: impl prost::Message + Clone + 'static) -> String {
    let attempt = || async {
        let result = client.call(method, request.clone()).await;
        let is_decided = result.as_ref().err().is_none_or(|error| {
            error.code() != tonic::Code::Unavailable && error.message().starts_with("etcdserver")
        });
        is_decided.then(|| outcome(result))
    };
    eventually("the node decides", attempt).await
}

/// Covers etcd issues 11651 and 14571, in which a replica had different permissions after it loaded a
/// snapshot.
#[tokio::test]
async fn all_members_enforce_the_same_permissions() {
    let mut cluster = Cluster::new(3).with_election_timeout(Duration::from_secs(3));
    let peer_password = password_file(&cluster, "peer", "between-nodes");
    for node in &mut cluster.nodes {
        node.add_flag("--peer-password-file", &peer_password);
    }

    // Start only two nodes. Adding a role must fail until the third has started, because it might run an
    // older release.
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    let anonymous = Client::new(cluster.nodes[0].channel());
    let add_role = || async {
        let request = pb::AuthRoleAddRequest { name: "first".to_owned() };
        outcome(anonymous.call("Auth/RoleAdd", request).await)
    };
    let rejected = || async {
        let outcome = add_role().await;
        assert_ne!(outcome, "ok");
        outcome.contains("needs a later version than member").then_some(())
    };
    eventually("the role is rejected", rejected).await;
    cluster.nodes[2].start();
    let added = || async {
        ["ok", "etcdserver: role name already exists"].contains(&&*add_role().await).then_some(())
    };
    eventually("the role is added", added).await;

    // Stop a follower while the users are added. The other nodes then compact their logs, so the follower has
    // to load the users from a snapshot.
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.nodes[lagging].kill().await;
    let missed = cluster.nodes[leader].status().await.unwrap().raft_index + 1;
    let (root, app) = add_users(&cluster.nodes[leader]).await;
    for node in [&cluster.nodes[leader], &cluster.nodes[other]] {
        let drop_log = || async {
            root.at(node).call("Maintenance/Defragment", ()).await.ok()?;
            (node.metric("raft_base_index").await?.parse::<u64>().ok()? > missed).then_some(())
        };
        eventually("the log is dropped", drop_log).await;
    }
    cluster.nodes[lagging].start();
    cluster.nodes[leader].kill().await;

    // Both remaining nodes must accept the token that the killed leader issued, and enforce its permissions.
    for node in [&cluster.nodes[lagging], &cluster.nodes[other]] {
        assert_eq!(decision(&app.at(node), "KV/Put", put("app/a")).await, "ok");
        assert_eq!(decision(&app.at(node), "KV/Put", put("other/a")).await, DENIED);
        assert_eq!(decision(&anonymous.at(node), "KV/Put", put("app/b")).await, NO_CREDENTIALS);
    }
    let mut hashes = Vec::new();
    for node in [&cluster.nodes[lagging], &cluster.nodes[other]] {
        assert_eq!(decision(&root.at(node), "KV/Range", range("app/a", "")).await, "ok");
        hashes.push(root.at(node).fetch::<pb::HashResponse>("Maintenance/Hash", ()).await.unwrap().hash);
    }
    assert_eq!(hashes[0], hashes[1]);

    // Add a member without starting it. The cluster doesn't know which features it supports, but logins and
    // writes must still work.
    let node = &cluster.nodes[other];
    let add =
        pb::MemberAddRequest { peer_urls: vec![cluster.joiner("n4").peer_url.clone()], is_learner: true };
    decision(&root.at(node), "Cluster/MemberAdd", add).await;
    let members: pb::MemberListResponse = root.at(node).fetch("Cluster/MemberList", ()).await.unwrap();
    assert_eq!(members.members.len(), 4);
    app.at(node).logged_in("app").await.call("KV/Put", put("app/c")).await.unwrap();

    // `status` can still log in to a node that restarts without a quorum.
    cluster.nodes[other].until_logged("authentication is enabled").await;
    cluster.nodes[lagging].kill().await;
    cluster.nodes[other].kill().await;
    cluster.nodes[other].start();
    let node = &cluster.nodes[other];
    let app_password = password_file(&cluster, "app", &password_of("app"));
    let status = |flags: &[&str]| {
        let output =
            Command::new(program()).args(["status", "--endpoints", &node.client_url]).args(flags).output();
        let output = output.unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let shows =
        async |flags, text| eventually(text, || async { status(flags).contains(text).then_some(()) }).await;
    shows(&[][..], "log in with --user").await;
    shows(&["--user", "app", "--password-file", &app_password][..], "Responding voters: 1 of 3").await;
}

#[tokio::test]
async fn member_that_missed_auth_enable_never_serves_anonymous_reads() {
    let mut cluster = Cluster::start(3).await;
    let anonymous = Client::new(cluster.nodes[2].channel());
    let local_read = || pb::RangeRequest { serializable: true, ..range("card", "") };
    let store = || async { anonymous.call("KV/Put", put("card")).await.ok() };
    eventually("the key is stored", store).await;
    let are_published = || async {
        let members: pb::MemberListResponse = anonymous.fetch("Cluster/MemberList", ()).await.ok()?;
        members.members.iter().all(|member| !member.client_urls.is_empty()).then_some(())
    };
    eventually("all members support authentication", are_published).await;
    anonymous.call("Maintenance/Defragment", ()).await.unwrap();
    cluster.nodes[2].kill().await;

    let other = anonymous.at(&cluster.nodes[0]);
    let password = password_of("root");
    let user = pb::AuthUserAddRequest { name: "root".into(), password, ..Default::default() };
    decision(&other, "Auth/UserAdd", user).await;
    let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    decision(&other, "Auth/UserGrantRole", grant).await;
    decision(&other, "Auth/AuthEnable", ()).await;
    cluster.nodes[0].kill().await;
    cluster.nodes[1].kill().await;

    cluster.nodes[2].start();
    eventually("it reports its status", || cluster.nodes[2].status()).await;
    let anonymous = anonymous.at(&cluster.nodes[2]);
    assert_eq!(outcome(anonymous.call("KV/Range", local_read()).await), "etcdserver: no leader");
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    assert_eq!(decision(&anonymous, "KV/Range", local_read()).await, NO_CREDENTIALS);
}

async fn save_backup(root: &Client, path: &Path) {
    let mut pieces = root.stream::<pb::SnapshotResponse>("Maintenance/Snapshot", ()).await.unwrap();
    let mut backup = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        backup.extend(piece.blob);
    }
    std::fs::write(path, backup).unwrap();
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// Covers etcd issues 11818 and 15648, in which passwords reached the WAL and the debug log.
#[tokio::test]
async fn no_password_or_token_reaches_a_file_or_an_error() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].add_flag("--log-level", "trace");
    let mut cluster = cluster.started().await;
    let anonymous = Client::new(cluster.nodes[0].channel());
    let ignored = outcome(anonymous.log_in("root", "secret-ignored").await);
    anonymous.log_in("root", "secret-ignored").await.map(drop).unwrap_err();
    let (root, app) = add_users(&cluster.nodes[0]).await;

    // Wait for the snapshot that `auth enable` triggers, so that the following writes stay in the WAL, where
    // this test searches for secrets.
    cluster.nodes[0].until_logged("authentication is enabled").await;
    root.add_user("late").await;
    app.call("KV/Put", put("app/in-the-wal")).await.unwrap();
    let change = |password: String| {
        let request =
            pb::AuthUserChangePasswordRequest { name: "late".into(), password, ..Default::default() };
        root.call("Auth/UserChangePassword", request)
    };
    change("secret-changed".into()).await.unwrap();
    let basic = STANDARD.encode(format!("app:{}", password_of("app")));
    anonymous
        .with_header("authorization", &format!("Basic {basic}"))
        .call("Maintenance/Status", ())
        .await
        .unwrap();
    let errors = [
        ignored,
        outcome(change("secret-too-long".repeat(9)).await),
        outcome(anonymous.log_in("app", "secret-wrong").await),
    ];
    assert!(errors.iter().all(|error| error != "ok" && !error.contains("secret-")), "{errors:?}");
    save_backup(&root, &cluster.directory.path().join("backup")).await;
    cluster.nodes[0].signal(nix::sys::signal::Signal::SIGTERM);
    cluster.nodes[0].exit().await;

    let files =
        files_in(cluster.directory.path()).into_iter().map(|path| (std::fs::read(&path).unwrap(), path));
    let files: Vec<_> =
        files.map(|(bytes, path)| (String::from_utf8_lossy(&bytes).into_owned(), path)).collect();
    let containing = |text: &str| -> Vec<&PathBuf> {
        files.iter().filter(|(contents, _)| contents.contains(text)).map(|(_, path)| path).collect()
    };
    assert!(containing("app/in-the-wal").len() >= 2, "the search must cover the WAL and the backup");
    for secret in ["secret-", &basic, &root.headers[0].1, &app.headers[0].1] {
        assert_eq!(containing(secret), Vec::<&PathBuf>::new(), "{secret}");
    }
    assert_eq!(cluster.nodes[0].log().matches("a client sent a password, which was ignored").count(), 1);
}

/// Replaces the data of a stopped node with a cluster that is recovered from `source`.
fn recover(node: &Node, source: &Path) {
    let mut command = Command::new(program());
    command.arg("recover").arg("--from").arg(source).arg("--data-dir").arg(node.data());
    let output =
        command.args(["--name", &node.name, "--initial-advertise-peer-urls", &node.peer_url]).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

#[tokio::test]
async fn users_survive_a_restore_and_the_root_password_can_be_reset() {
    let mut cluster = Cluster::start(1).await;
    let (root, app) = add_users(&cluster.nodes[0]).await;
    let backup = cluster.directory.path().join("backup");
    save_backup(&root, &backup).await;
    let old_data = cluster.directory.path().join("old");
    let new_password = password_file(&cluster, "new-password", "after-reset");
    let node = &mut cluster.nodes[0];
    node.kill().await;
    std::fs::rename(node.data(), &old_data).unwrap();

    for source in [old_data, backup] {
        let _ = std::fs::remove_dir_all(node.data());
        recover(node, &source);
        node.start();
        let new_login = app.at(node).logged_in("app").await;
        assert_eq!(outcome(new_login.call("KV/Put", put("app/a")).await), "ok");
        assert_eq!(outcome(new_login.call("KV/Put", put("other/a")).await), DENIED);
        assert_eq!(outcome(app.at(node).call("KV/Put", put("app/a")).await), INVALID_TOKEN);
        node.kill().await;
    }

    node.add_flag("--reset-root-password-file", &new_password);
    node.start();
    node.until_logged("the password of `root` was reset").await;
    let anonymous = Client::new(node.channel());
    assert_eq!(outcome(anonymous.log_in("root", &password_of("root")).await), LOGIN_FAILED);
    assert_eq!(outcome(anonymous.log_in("root", "after-reset").await), "ok");
}

#[tokio::test]
async fn idle_token_expires() {
    let mut cluster = Cluster::start(1).await;
    let (_, app) = add_users(&cluster.nodes[0]).await;
    let node = &mut cluster.nodes[0];
    node.kill().await;
    node.add_flag("--auth-token-ttl", "1");
    node.start();

    // Each attempt counts as a use of the token, so the pauses must be longer than its time to live.
    let expired = || async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        (outcome(app.at(node).call("KV/Range", range("app/a", "")).await) == INVALID_TOKEN).then_some(())
    };
    eventually("the token expires", expired).await;
}

#[tokio::test]
#[ignore = "night: needs an idle machine"]
async fn token_that_is_used_only_for_reads_stays_valid() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].add_flag("--auth-token-ttl", "2");
    let cluster = cluster.started().await;
    let (root, app) = add_users(&cluster.nodes[0]).await;
    for _ in 0..25 {
        tokio::time::sleep(Duration::from_millis(250)).await;
        app.call("KV/Range", range("app/a", "")).await.unwrap();
    }
    assert_eq!(outcome(root.call("KV/Range", range("app/a", "")).await), INVALID_TOKEN);
}
