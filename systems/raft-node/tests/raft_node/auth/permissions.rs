//! Tests that permissions can't be bypassed through transactions, leases or watches. The first five tests
//! cover bugs that etcd has had, and [`lifecycle`](super::lifecycle) covers more.

use wire::etcdserverpb as pb;
use wire::etcdserverpb::permission::Type;
use wire::etcdserverpb::request_op::Request as Op;

use super::client::{
    Client, DENIED, INVALID_TOKEN, NO_CREDENTIALS, add_users, outcome, put, range, start_with_users, txn,
    watch, watch_outcome,
};
use crate::cluster::Cluster;
use crate::fixtures::wait::eventually;

/// Creates lease 7 with a key that only `root` can access.
async fn add_foreign_lease(root: &Client) {
    root.grant_lease(7).await.unwrap();
    root.call("KV/Put", pb::PutRequest { lease: 7, ..put("other/leased") }).await.unwrap();
}

/// Covers etcd's security advisory GHSA-rfx7-8w68-q57q.
#[tokio::test]
async fn nested_transactions_are_checked() {
    let (_cluster, _, app) = start_with_users().await;
    let nested = |inner| txn(Op::RequestTxn(txn(Op::RequestTxn(inner))));
    for (key, expected) in [("app/a", "ok"), ("other/a", DENIED)] {
        let write = txn(Op::RequestPut(put(key)));
        let branch_not_taken = pb::TxnRequest { failure: write.success.clone(), ..Default::default() };
        let read = txn(Op::RequestRange(range(key, "")));
        let compare = vec![pb::Compare { key: key.into(), ..Default::default() }];
        let comparison = pb::TxnRequest { compare, ..Default::default() };
        for inner in [write, branch_not_taken, read, comparison] {
            assert_eq!(outcome(app.call("KV/Txn", nested(inner.clone())).await), expected, "{inner:?}");
        }
    }
}

/// Covers etcd issue 21677.
#[tokio::test]
async fn put_in_a_transaction_needs_permission_for_prev_kv_and_its_lease() {
    let (_cluster, root, app) = start_with_users().await;
    root.grant("app", Type::Write, "inbox", "").await.unwrap();
    add_foreign_lease(&root).await;
    app.grant_lease(8).await.unwrap();
    for (request, expected) in [
        (put("inbox"), "ok"),
        (pb::PutRequest { prev_kv: true, ..put("inbox") }, DENIED),
        (pb::PutRequest { lease: 8, ..put("app/a") }, "ok"),
        (pb::PutRequest { lease: 7, ..put("app/a") }, DENIED),
    ] {
        assert_eq!(outcome(app.call("KV/Put", request.clone()).await), expected, "{request:?}");
        assert_eq!(outcome(app.call("KV/Txn", txn(Op::RequestPut(request))).await), expected);
    }
}

/// Covers etcd's security advisory GHSA-xg4h-6gfc-h4m8.
#[tokio::test]
async fn open_ended_watch_needs_permission_for_all_later_keys() {
    let (_cluster, root, app) = start_with_users().await;
    let open = async |end| watch_outcome(&app.fetch("Watch/Watch", watch("app/a", end)).await.unwrap());
    assert_eq!(open("").await, "ok");
    assert_eq!(open("\0").await, DENIED);
    root.grant("app", Type::Read, "app0", "\0").await.unwrap();
    assert_eq!(open("\0").await, "ok");
}

/// Covers etcd's security advisory GHSA-q8m4-xhhv-38mg.
#[tokio::test]
async fn members_alarms_and_leases_are_protected() {
    let (cluster, root, app) = start_with_users().await;
    let anonymous = Client::new(cluster.nodes[0].channel());
    for method in ["Cluster/MemberList", "Maintenance/Alarm", "Lease/LeaseGrant", "Lease/LeaseLeases"] {
        assert_eq!(outcome(anonymous.call(method, ()).await), NO_CREDENTIALS, "{method}");
    }

    add_foreign_lease(&root).await;
    assert_eq!(outcome(app.call("Lease/LeaseRevoke", pb::LeaseRevokeRequest { id: 7 }).await), DENIED);
    assert_eq!(outcome(app.call("Lease/LeaseKeepAlive", pb::LeaseKeepAliveRequest { id: 7 }).await), DENIED);
    assert_eq!(outcome(app.call("Lease/LeaseLeases", ()).await), DENIED);
}

/// Covers etcd issue 15872.
#[tokio::test]
async fn time_to_live_does_not_reveal_unreadable_keys() {
    let (_cluster, root, app) = start_with_users().await;
    add_foreign_lease(&root).await;
    root.call("KV/Put", pb::PutRequest { lease: 7, ..put("app/leased") }).await.unwrap();
    let ask = |keys| {
        app.fetch::<pb::LeaseTimeToLiveResponse>(
            "Lease/LeaseTimeToLive",
            pb::LeaseTimeToLiveRequest { id: 7, keys },
        )
    };
    assert_eq!(outcome(ask(true).await), DENIED);
    assert!(ask(false).await.unwrap().keys.is_empty());
    root.grant("app", Type::Read, "other/leased", "").await.unwrap();
    assert_eq!(ask(true).await.unwrap().keys, ["app/leased", "other/leased"]);
}

#[tokio::test]
async fn revocation_ends_an_open_watch() {
    let (_cluster, root, app) = start_with_users().await;
    let mut responses = app.stream::<pb::WatchResponse>("Watch/Watch", watch("app/a", "")).await.unwrap();
    let mut next = async || responses.message().await.unwrap().unwrap();
    assert!(next().await.created);
    root.call("KV/Put", put("app/a")).await.unwrap();
    assert_eq!(next().await.events.len(), 1);

    root.revoke("app", "app/", "app0").await.unwrap();
    root.call("KV/Put", put("app/a")).await.unwrap();
    let last = next().await;
    assert_eq!(watch_outcome(&last), DENIED);
    assert!(last.events.is_empty());
}

#[tokio::test]
async fn request_id_does_not_return_the_response_of_another_user() {
    let (_cluster, root, app) = start_with_users().await;
    let write = async |client: &Client, key| {
        let client = client.with_header("raft-node-request-id", "5f-1");
        let request = pb::PutRequest { prev_kv: true, ..put(key) };
        client.fetch::<pb::PutResponse>("KV/Put", request).await.unwrap()
    };
    root.call("KV/Put", put("other/a")).await.unwrap();
    assert!(write(&root, "other/a").await.prev_kv.is_some());

    let first = write(&app, "app/a").await;
    assert_eq!(first.prev_kv, None);
    // Request IDs are scoped to the user and not the token, so a retry after a new login is still
    // deduplicated.
    assert_eq!(write(&app.logged_in("app").await, "app/a").await, first);
}

#[tokio::test]
async fn new_password_and_deletion_invalidate_tokens() {
    let (_cluster, root, app) = start_with_users().await;
    let name = "app".to_owned();
    let change = pb::AuthUserChangePasswordRequest {
        name: name.clone(),
        password: "new".into(),
        ..Default::default()
    };
    root.call("Auth/UserChangePassword", change).await.unwrap();
    assert_eq!(outcome(app.call("KV/Put", put("app/a")).await), INVALID_TOKEN);

    let app = app.log_in("app", "new").await.unwrap();
    root.call("Auth/UserDelete", pb::AuthUserDeleteRequest { name: name.clone() }).await.unwrap();
    let again = pb::AuthUserAddRequest { name, password: "new".into(), ..Default::default() };
    root.call("Auth/UserAdd", again).await.unwrap();
    assert_eq!(outcome(app.call("Maintenance/Status", ()).await), INVALID_TOKEN);
}

#[tokio::test]
async fn open_keep_alive_stream_survives_a_new_password_but_not_a_revocation() {
    let (_cluster, root, app) = start_with_users().await;
    app.grant_lease(7).await.unwrap();
    app.call("KV/Put", pb::PutRequest { lease: 7, ..put("app/lock") }).await.unwrap();
    let renewal = pb::LeaseKeepAliveRequest { id: 7 };
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    let requests = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    let mut responses =
        app.open::<_, pb::LeaseKeepAliveResponse>("Lease/LeaseKeepAlive", requests).await.unwrap();
    let mut renew = async || {
        sender.send(renewal).unwrap();
        responses.message().await
    };

    let change = pb::AuthUserChangePasswordRequest {
        name: "app".into(),
        password: "new".into(),
        ..Default::default()
    };
    root.call("Auth/UserChangePassword", change).await.unwrap();
    assert_eq!(renew().await.unwrap().unwrap().ttl, 3600);
    assert_eq!(outcome(app.call("Lease/LeaseKeepAlive", renewal).await), INVALID_TOKEN);

    root.revoke("app", "app/", "app0").await.unwrap();
    assert_eq!(outcome(renew().await), DENIED);
}

#[tokio::test]
async fn server_expires_leases_and_raises_alarms_but_a_denied_write_does_not() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].add_flag("--quota-backend-bytes", "100000");
    let cluster = cluster.started().await;
    let (root, app) = add_users(&cluster.nodes[0]).await;

    app.call("Lease/LeaseGrant", pb::LeaseGrantRequest { id: 7, ttl: 1 }).await.unwrap();
    let leases = || root.fetch::<pb::LeaseLeasesResponse>("Lease/LeaseLeases", ());
    eventually("the lease expires", || async { leases().await.unwrap().leases.is_empty().then_some(()) })
        .await;

    let large = |key| pb::PutRequest { value: vec![0; 200_000].into(), ..put(key) };
    let alarms =
        async || root.fetch::<pb::AlarmResponse>("Maintenance/Alarm", ()).await.unwrap().alarms.len();
    assert_eq!(outcome(app.call("KV/Put", large("other/a")).await), DENIED);
    assert_eq!(alarms().await, 0);
    assert!(outcome(app.call("KV/Put", large("app/a")).await).ends_with("database space exceeded"));
    assert_eq!(alarms().await, 1);
}

#[tokio::test]
async fn admin_call_that_is_completed_after_a_revocation_is_denied() {
    let (_cluster, root, app) = start_with_users().await;
    // Cover both kinds of permission check: `Snapshot` uses local state, and `MemberRemove` uses a
    // linearizable read.
    for method in ["Maintenance/Snapshot", "Cluster/MemberRemove"] {
        let grant = pb::AuthUserGrantRoleRequest { user: "app".to_owned(), role: "root".to_owned() };
        root.call("Auth/UserGrantRole", grant).await.unwrap();
        let (release, released) = tokio::sync::oneshot::channel();
        let held_call =
            app.open::<(), ()>(method, futures_util::stream::once(async { released.await.unwrap() }));
        let revoke = async {
            // Make two round trips on the same connection, so that `held_call` passes the initial permission
            // check before the role is revoked.
            for _ in 0..2 {
                app.call("Auth/UserList", ()).await.unwrap();
            }
            let revoke = pb::AuthUserRevokeRoleRequest { name: "app".to_owned(), role: "root".to_owned() };
            root.call("Auth/UserRevokeRole", revoke).await.unwrap();
            // Send the body of `held_call`. Ignore an error, which means that the call has already been
            // denied.
            let _ = release.send(());
        };
        let (result, ()) = tokio::join!(held_call, revoke);
        assert_eq!(outcome(result), DENIED, "{method}");
    }
}

#[tokio::test]
async fn oversized_login_does_not_wait_for_the_hasher() {
    let (_cluster, root, app) = start_with_users().await;
    let error = outcome(app.log_in("app", &"x".repeat(1 << 20)).await);
    assert!(error.starts_with("grpc: received message larger than max"), "{error}");

    // The size limit for auth requests must still allow the largest valid permission.
    root.grant("app", Type::Read, &"a".repeat(1024), &"b".repeat(1024)).await.unwrap();
}
