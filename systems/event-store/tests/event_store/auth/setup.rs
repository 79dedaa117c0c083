//! Turning authentication on, and keeping it on across restarts, failovers and restores.

use std::net::TcpStream;
use std::path::Path;

use wire::etcdserverpb::MemberAddRequest;

use super::*;
use crate::backups::{restore, start_restored};

impl Running {
    /// Waits until the node has saved a snapshot in which authentication is on. A node saves such a snapshot
    /// right after authentication is enabled.
    fn wait_for_snapshot_with_auth(&self) {
        let is_snapshot = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "snap");
        let has_switch = || {
            let mut snapshots =
                files_with(&self.directory.path().join("data"), r#""is_enabled":true"#).into_iter();
            snapshots.any(|path| is_snapshot(&path))
        };
        poll(has_switch, |found| *found);
    }
}

/// Returns the files below a directory that contain a string.
fn files_with(directory: &Path, text: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_with(&path, text));
        // Ignore read errors, because the running node may delete a file during the search.
        } else if std::fs::read(&path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)) {
            found.push(path);
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn ignored_password_is_logged_once_and_formats_stay_old() {
    let server = Running::start();
    server.client().await;
    for _ in 0..3 {
        server.user("admin").append("orders", "1").await.unwrap();
    }
    assert!(server.run_as("admin", "auth disable").status.success());
    // Trigger an unrelated warning and wait for it, to be sure that all earlier warnings are in the log.
    server.anonymous().set_acl("orders", "{}").await;
    server.until_logged("$acl is stored, but not enforced");
    let log = server.log();
    assert_eq!(log.lines().filter(|line| line.contains("password")).count(), 1, "{log}");
    assert!(!log.contains(PASSWORD_PREFIX));

    // The snapshot must still use format version 2. In a backup, the version byte follows the header line and
    // a four-byte length.
    let backup = server.directory.path().join("backup");
    assert!(server.run_as("admin", &format!("backup {}", backup.display())).status.success());
    let state = std::fs::read(backup.join("state")).unwrap();
    assert_eq!(state["event-store backup 1\n".len() + 4], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn users_survive_a_restore_and_no_file_has_a_password() {
    let server = Running::start_with_admin(&["--peer-password-file", &password_file("peer")]).await;
    let admin = server.user("admin");
    admin.create_user("shop", &[]).await.unwrap();
    admin.append("$settings", r#"{"$userStreamAcl": {"$r": "shop"}}"#).await.unwrap();
    admin.append("orders", "1").await.unwrap();
    // A password that is mistakenly sent as the user name must not leak either.
    let failed = server.login(&password("shop"), &password("wrong")).read("orders").await.unwrap_err();
    assert!(!format!("{failed:?}").contains(PASSWORD_PREFIX));
    server.until_logged("a login failed");

    let backup = server.directory.path().join("backup");
    assert!(server.run_as("admin", &format!("backup {}", backup.display())).status.success());
    let restored = start_restored(&backup, &[], &[]);
    let shop = restored.user("shop");
    shop.wait_until_served().await;
    assert_eq!(shop.read("orders").await.unwrap(), ["1"]);
    assert_denied(shop.append("orders", "2").await);
    assert_denied(restored.anonymous().read("orders").await);

    // Search the logs, the data directories and the backup. They contain bcrypt hashes, but no plaintext
    // password.
    for directory in [server.directory.path(), restored.directory.path()] {
        assert!(!files_with(directory, "$2b$").is_empty(), "the search finds the hashes");
        assert_eq!(files_with(directory, PASSWORD_PREFIX), [] as [PathBuf; 0]);
    }
    let events = admin.read_with(all(AllFrom::Start, 99)).await.unwrap();
    assert!(!events.concat().contains("$2b$"), "hashes aren't events");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn lost_admin_password_is_only_replaced_on_request() {
    let mut server = Running::start_with_admin(&[]).await;
    let new_file = password_file("new");
    server.kill_and_restart(&["--admin-password-file", &new_file]);
    server.user("admin").wait_until_served().await;
    assert_eq!(code(server.login("admin", &password("new")).read("orders").await), Code::Unauthenticated);

    server.kill_and_restart(&["--admin-password-file", &new_file, "--reset-admin-password"]);
    server.login("admin", &password("new")).wait_until_served().await;
    assert_eq!(code(server.user("admin").read("orders").await), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_reset_is_applied_once() {
    let [first, second] = ["first", "second"].map(password_file);
    let reset = |file| ["--admin-password-file", file, "--reset-admin-password"];
    let mut server = Running::start_with(&reset(&first));
    server.login("admin", &password("first")).wait_until_served().await;
    server.until_logged("--reset-admin-password has set the password");
    server.process.kill().unwrap();
    std::fs::write(server.directory.path().join("stderr"), "").unwrap();
    server.start_again(&reset(&second));
    server.login("admin", &password("second")).wait_until_served().await;
    server.until_logged("--reset-admin-password has set the password");
    let change = format!("user set-password admin --new-password-file {}", password_file("admin"));
    assert!(server.run(&format!("{change} --user admin --password-file {second}"), "").status.success());

    // A restored node has nothing but the replicated state, like another member.
    let backup = server.directory.path().join("backup");
    assert!(server.run_as("admin", &format!("backup {}", backup.display())).status.success());
    for file in [&first, &second] {
        let directory = tempfile::tempdir().unwrap();
        assert!(restore(&backup, &directory).status.success());
        let restored = Running::start_in(directory, &reset(file));
        restored.until_logged("--reset-admin-password was already applied");
        restored.user("admin").read("orders").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn password_file_turns_authentication_on_again_and_keeps_the_users() {
    let mut server = Running::start_with_admin(&[]).await;
    let flags = ["--admin-password-file", &password_file("old")];
    assert!(server.run_as("admin", "auth disable").status.success());
    server.kill_and_restart(&flags);
    server.user("admin").wait_until_served().await;
    assert_denied(server.anonymous().read("orders").await);

    // A deleted admin doesn't come back.
    server.user("admin").create_user("ann", &["$admins"]).await.unwrap();
    server.user("ann").manage_user("Delete", "admin").await.unwrap();
    assert!(server.run_as("ann", "auth disable").status.success());
    server.kill_and_restart(&flags);
    server.user("ann").wait_until_served().await;
    assert_denied(server.anonymous().read("orders").await);
    assert_eq!(code(server.login("admin", &password("old")).read("orders").await), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn metrics_name_groups_only_for_operators() {
    let server = Running::start_with_admin(&[]).await;
    let admin = server.user("admin");
    admin.create_user("app", &[]).await.unwrap();
    for stream in ["secret-1", "secret-2"] {
        let create = "/event_store.client.persistent_subscriptions.PersistentSubscriptions/Create";
        admin.call(create, groups::define_named(stream, "secret-workers")).await.unwrap();
        admin.append(stream, "1").await.unwrap();
    }
    let metrics = |address, client: &Client| {
        let request = http::Request::new(address, "GET /metrics");
        request.header("authorization", client.authorization.as_deref()).send().unwrap().text
    };
    for page in [
        metrics(server.program.admin.address(), &server.anonymous()),
        metrics(server.address, &server.anonymous()),
        metrics(server.address, &server.user("app")),
        metrics(server.address, &server.login("admin", "guess")),
    ] {
        assert!(!page.contains("secret") && page.contains("\nevent_store_group_lag 2\n"), "{page}");
    }
    assert!(metrics(server.address, &admin).contains(r#"event_store_group_lag{event_stream_id="secret-1""#));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn writes_continue_while_a_new_member_has_not_started() {
    let peers = [(); 2].map(|()| Port::reserve().unwrap());
    let [own, added] = peers.each_ref().map(|port| format!("http://{}", port.address()));
    let server = Running::start_with_admin(&["--initial-cluster", &format!("default={own}")]).await;
    let admin = server.user("admin");
    let request = MemberAddRequest { peer_urls: vec![added], is_learner: true };
    admin.call("/etcdserverpb.Cluster/MemberAdd", request).await.unwrap();
    admin.append("orders", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn acls_from_before_the_switch_take_effect() {
    let server = Running::start_with(&["--event-file-size", "4096"]);
    server.client().await;
    let anonymous = server.anonymous();
    anonymous.append("$settings", r#"{"$userStreamAcl": {"$r": "$all"}}"#).await.unwrap();
    anonymous.set_acl("salary", r#"{"$r": "payroll"}"#).await;
    anonymous.set_acl("typo", r#"{"$read": "payroll"}"#).await;
    // Append enough data to push the `$settings` event out of memory and into an event file.
    anonymous.append("orders", &"1".repeat(5000)).await.unwrap();
    poll(|| server.answer("append filler t 1"), |_| server.metric("event_store_files") > 0);
    anonymous.create_user("admin", &["$admins"]).await.unwrap();
    anonymous.create_user("shop", &[]).await.unwrap();

    assert!(server.run_as("admin", "auth enable").status.success());
    let shop = server.user("shop");
    assert_eq!(shop.read("orders").await.unwrap().len(), 1);
    assert_denied(shop.read("salary").await);
    assert_denied(shop.read("typo").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn authentication_needs_every_member_and_survives_a_failover() {
    let peers = [(); 3].map(|()| Port::reserve().unwrap());
    let [n1, n2, n3] = peers.each_ref().map(Port::address);
    let list = format!("n1=http://{n1},n2=http://{n2},n3=http://{n3}");
    let admin_file = password_file("admin");
    let flags = |name| ["--name", name, "--initial-cluster", &list];

    // Leave n3 down. A member that has never started is treated like an old release, so authentication can't
    // be enabled yet.
    let second = Running::start_with(&flags("n2"));
    let first = Running::start_with(&[&flags("n1")[..], &["--admin-password-file", &admin_file]].concat());
    second.client().await;
    second.anonymous().append("orders", "1").await.unwrap();
    let rejected = second.anonymous().create_user("shop", &[]).await.unwrap_err();
    assert!(rejected.message().contains("needs a later version than member"), "{rejected}");
    first.until_logged("--admin-password-file has not taken effect yet");
    assert_eq!(code(first.anonymous().read("orders").await), Code::Unavailable);

    // Once n3 starts, authentication is enabled on all nodes, although only n1 has `--admin-password-file`.
    let mut nodes = vec![first, second, Running::start_with(&flags("n3"))];
    nodes[0].user("admin").wait_until_served().await;
    nodes[0].user("admin").create_user("shop", &["$ops"]).await.unwrap();
    nodes[0].user("admin").set_acl("orders", r#"{"$r": "shop"}"#).await;
    for node in &nodes {
        node.user("shop").wait_until_allowed("orders").await;
        assert_denied(node.anonymous().append("orders", "2").await);
        node.wait_for_snapshot_with_auth();
    }
    // Followers forward this command to the leader, together with its caller.
    for node in &nodes {
        poll(|| node.run_as("shop", "group list"), |output| output.status.success());
    }

    let leader = poll(|| nodes.iter().position(|node| node.metric("raft_is_leader") == 1), Option::is_some);
    drop(nodes.remove(leader.unwrap()));
    for node in &nodes {
        node.user("shop").wait_until_allowed("orders").await;
        assert_denied(node.anonymous().read("orders").await);
    }

    // Restart one node alone. Without a quorum it only has the state in its snapshot, and must still require
    // a login for its status.
    let mut last = nodes.pop().unwrap();
    drop(nodes);
    last.kill_and_restart(&flags(if leader == Some(2) { "n2" } else { "n3" }));
    poll(|| TcpStream::connect(last.address), Result::is_ok).unwrap();
    assert_denied(last.anonymous().call("/etcdserverpb.Cluster/MemberList", Empty {}).await);
}

impl Client {
    /// Retries a read until it succeeds. Panics if the read is denied or the login is rejected.
    async fn wait_until_allowed(&self, stream: &str) {
        let assert_not_rejected = |why: &Status| {
            assert!(!matches!(why.code(), Code::PermissionDenied | Code::Unauthenticated), "{why}");
        };
        retry(async || self.read(stream).await.inspect_err(assert_not_rejected)).await;
    }
}
