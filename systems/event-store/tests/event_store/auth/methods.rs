//! Calls every gRPC method and HTTP route with each kind of login.

use std::collections::BTreeSet;
use std::path::Path;

use wire::etcdserverpb::AuthenticateRequest;
use wire::event_store::client::appends::{AppendRecordsRequest, AppendRequest};
use wire::event_store::client::groups::{self, GetInfoReq, get_info_req};
use wire::event_store::client::streams::{BatchAppendResp, DeleteReq, batch_append_resp, delete_req};
use wire::event_store::client::users::{ChangePasswordReq, change_password_req};
use wire::read_models::{GetRequest, RangeRequest, Wanted};

use super::streams::{BATCH_APPEND, batch, consumer_options, record};
use super::*;

/// The least privileged login that may call a method. Methods on streams are tested with a stream that has no
/// ACL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Needs {
    Nothing,
    User,
    Ops,
    Admin,
    /// The client port doesn't serve the method.
    NotServed,
}

const GROUPS: &str = "event_store.client.persistent_subscriptions.PersistentSubscriptions";

/// Each service, with some of its methods and the login that they need.
const METHODS: &[(&str, &str, Needs)] = &[
    ("event_store.client.gossip.Gossip", "Read", Needs::Nothing),
    ("event_store.client.server_features.ServerFeatures", "GetSupportedMethods", Needs::Nothing),
    ("event_store.client.streams.Streams", "Read Append BatchAppend Delete Tombstone", Needs::Admin),
    ("kurrentdb.protocol.v2.streams.StreamsService", "AppendSession AppendRecords", Needs::Admin),
    (GROUPS, "List", Needs::User),
    (GROUPS, "Create Update Delete GetInfo ReplayParked TruncateParked RestartSubsystem", Needs::Ops),
    (GROUPS, "Read", Needs::Admin),
    ("event_store.client.projections.Projections", "Statistics State Result", Needs::User),
    ("event_store.client.projections.Projections", "Enable Disable Reset Update Delete", Needs::Ops),
    ("event_store.client.users.Users", "Create Update Delete Disable Enable Details", Needs::Admin),
    ("event_store.client.users.Users", "ChangePassword ResetPassword", Needs::Admin),
    ("events.v1.Projections", "Create Replace Change Verify List", Needs::Admin),
    ("events.v1.Queries", "Locate", Needs::User),
    ("events.v1.Queries", "Get Range", Needs::Admin),
    ("event_store.client.operations.Operations", "StartScavenge StopScavenge", Needs::Ops),
    ("events.backup.v1.Backup", "State File", Needs::Admin),
    ("etcdserverpb.Auth", "Authenticate", Needs::Nothing),
    ("etcdserverpb.Auth", "AuthEnable AuthDisable AuthStatus", Needs::NotServed),
    ("etcdserverpb.Auth", "UserAdd UserGet UserList UserDelete", Needs::NotServed),
    ("etcdserverpb.Auth", "UserChangePassword UserGrantRole UserRevokeRole", Needs::NotServed),
    ("etcdserverpb.Auth", "RoleAdd RoleGet RoleList RoleDelete", Needs::NotServed),
    ("etcdserverpb.Auth", "RoleGrantPermission RoleRevokePermission", Needs::NotServed),
    ("etcdserverpb.Cluster", "MemberList", Needs::User),
    ("etcdserverpb.Cluster", "MemberAdd MemberRemove MemberUpdate MemberPromote", Needs::Admin),
    ("etcdserverpb.Maintenance", "Status", Needs::Nothing),
    ("etcdserverpb.Maintenance", "MoveLeader", Needs::Ops),
    ("etcdserverpb.Maintenance", "Alarm Hash HashKV Snapshot", Needs::Admin),
    ("etcdserverpb.Maintenance", "Defragment", Needs::NotServed),
    ("events.admin.v1.Admin", "GetAuthStatus", Needs::Nothing),
    ("events.admin.v1.Admin", "ListGroups ChangeParked", Needs::Ops),
    ("events.admin.v1.Admin", "WatchNodeRebuild", Needs::NotServed),
    ("events.admin.v1.Admin", "StartRebuild WatchRebuild TakeSnapshot ListSnapshots", Needs::Admin),
    // `DisableAuth` must come last, because the admin's call really turns authentication off.
    ("events.admin.v1.Admin", "EnableAuth DisableAuth", Needs::Admin),
];

const PAGES: &[(&str, Needs)] = &[
    ("/", Needs::Nothing),
    ("/health", Needs::Nothing),
    ("/health/live", Needs::Nothing),
    ("/metrics", Needs::Nothing),
    ("/subscriptions", Needs::Ops),
    ("/subscriptions/{stream}", Needs::Ops),
    ("/subscriptions/{stream}/{group}/info", Needs::Ops),
];

fn listed_methods() -> impl Iterator<Item = (String, Needs)> {
    METHODS.iter().flat_map(|(service, methods, needs)| {
        methods.split(' ').map(move |method| (format!("/{service}/{method}"), *needs))
    })
}

fn files_in(directory: &Path) -> Vec<String> {
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.unwrap().path();
        if path.is_dir() { files_in(&path) } else { vec![std::fs::read_to_string(path).unwrap()] }
    };
    std::fs::read_dir(directory).unwrap().flat_map(read).collect()
}

/// Returns the text between each occurrence of `start` and the next `end`.
fn between<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).map(move |rest| rest.split(end).next().unwrap())
}

/// Finds the paths of all methods and pages in the `.proto` files and in the server's source code.
fn declared_paths() -> BTreeSet<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths = BTreeSet::new();
    for proto in files_in(&root.join("../wire/proto")) {
        let package = between(&proto, "\npackage ", ';').next().unwrap();
        for block in proto.split("\nservice ").skip(1) {
            let service = format!("{package}.{}", block.split(' ').next().unwrap());
            let is_ours = [
                "event",
                "kurrentdb",
                "etcdserverpb.Auth",
                "etcdserverpb.Cluster",
                "etcdserverpb.Maintenance",
            ];
            if is_ours.iter().any(|prefix| service.starts_with(prefix)) {
                paths.extend(between(block, "\n  rpc ", '(').map(|method| format!("/{service}/{method}")));
            }
        }
    }
    for source in files_in(&root.join("src")) {
        let calls = between(&source, "const NAME: &'static str = \"", '"');
        paths.extend(calls.map(|call| format!("/events.admin.v1.Admin/{call}")));
        paths.extend(between(&source, ".route(\"", '"').map(str::to_owned));
        paths.extend(between(&source, "\"/event_store.", '"').map(|rest| format!("/event_store.{rest}")));
    }
    paths
}

#[test]
fn tables_list_every_method_and_page() {
    let pages = PAGES.iter().map(|(path, _)| (*path).to_owned());
    let listed: BTreeSet<String> = listed_methods().map(|(path, _)| path).chain(pages).collect();
    assert_eq!(listed, declared_paths());
}

/// Returns encoded requests for the method at `path`. They are valid enough to reach all of the method's
/// permission checks.
fn requests(path: &str) -> Vec<Vec<u8>> {
    let stream_identifier = Some(name("secret"));
    let state = Some(Wanted { projection: "totals".to_owned(), ..Wanted::default() });
    let request = match path.rsplit('.').next().unwrap() {
        "Streams/Append" => return append_requests("secret", event(1, "1")),
        "Streams/Read" => of_stream("secret", 0).encode_to_vec(),
        "Streams/BatchAppend" => batch("secret"),
        // `TombstoneReq` has the same wire format as `DeleteReq`, so one request serves both methods.
        "Streams/Delete" | "Streams/Tombstone" => {
            let expected_stream_revision = Some(delete_req::options::ExpectedStreamRevision::Revision(99));
            let options = delete_req::Options { stream_identifier, expected_stream_revision };
            DeleteReq { options: Some(options) }.encode_to_vec()
        }
        "StreamsService/AppendSession" => {
            let records = vec![record("secret")];
            AppendRequest { stream: "secret".to_owned(), records, expected_revision: None }.encode_to_vec()
        }
        "StreamsService/AppendRecords" => {
            AppendRecordsRequest { records: vec![record("secret")], checks: Vec::new() }.encode_to_vec()
        }
        "PersistentSubscriptions/Read" => consumer_options("secret"),
        "PersistentSubscriptions/GetInfo" => {
            let options = get_info_req::Options { stream_identifier, ..Default::default() };
            GetInfoReq { options: Some(options) }.encode_to_vec()
        }
        "PersistentSubscriptions/List" => groups::ListReq::default().encode_to_vec(),
        "Users/ChangePassword" => {
            let options =
                change_password_req::Options { login_name: "other".to_owned(), ..Default::default() };
            ChangePasswordReq { options: Some(options) }.encode_to_vec()
        }
        "Auth/Authenticate" => {
            AuthenticateRequest { name: "app".to_owned(), password: password("app") }.encode_to_vec()
        }
        "Queries/Get" => GetRequest { state, key: "all".to_owned() }.encode_to_vec(),
        "Queries/Range" => RangeRequest { state, ..RangeRequest::default() }.encode_to_vec(),
        method if method.starts_with("Admin/") => Bytes::from("{}").encode_to_vec(),
        _ => Vec::new(),
    };
    vec![request]
}

/// How access control responded to a test call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AccessOutcome {
    /// The call reached its method, which may have failed for other reasons.
    Allowed,
    Denied,
    Unauthenticated,
    NoSuchMethod,
}

async fn call(client: &Client, path: &str) -> AccessOutcome {
    let status = match client.exchange(path, requests(path)).await {
        Ok(responses) if path == BATCH_APPEND => {
            match BatchAppendResp::decode(responses[0].clone()).unwrap().result.unwrap() {
                batch_append_resp::Result::Error(error) => Status::new(error.code.into(), error.message),
                batch_append_resp::Result::Success(_) => return AccessOutcome::Allowed,
            }
        }
        Ok(_) => return AccessOutcome::Allowed,
        Err(status) => status,
    };
    match status.code() {
        Code::PermissionDenied => AccessOutcome::Denied,
        Code::Unauthenticated => AccessOutcome::Unauthenticated,
        Code::Unimplemented if status.message().starts_with("event-store does not") => {
            AccessOutcome::NoSuchMethod
        }
        _ => AccessOutcome::Allowed,
    }
}

fn get_page(server: &Running, client: &Client, path: &str) -> u16 {
    let path = path.replace(['{', '}'], "");
    let request = http::Request::new(server.address, &format!("GET {path}"));
    request.header("authorization", client.authorization.as_deref()).send().unwrap().status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn started_member_only_reports_its_status_until_it_has_caught_up() {
    let peers = free_ports(2);
    let members = initial_cluster(&peers);
    let flags = |name| ["--name", name, "--initial-cluster", &members];
    let mut first = Running::start_with(&flags("n1"));
    let mut second = Running::start_with(&flags("n2"));
    first.client().await;
    retry(async || first.anonymous().append("secret", "1").await).await;
    second.process.kill().unwrap();
    first.kill_and_restart(&flags("n1"));
    poll(|| std::net::TcpStream::connect(first.address), Result::is_ok).unwrap();

    let client = first.anonymous();
    let is_status = |path: &str| path.ends_with("/MemberList") || path.ends_with("/Status");
    let is_private = |needs| !matches!(needs, Needs::Nothing | Needs::NotServed);
    let calls = listed_methods().filter(|(path, needs)| is_private(*needs) || is_status(path)).map(
        async |(path, _)| match client.exchange(&path, requests(&path)).await {
            Ok(_) => assert!(is_status(&path), "{path}"),
            Err(why) => {
                assert!(!is_status(&path) && why.message() == "no leader", "{path}: {why}");
                assert_eq!(why.code(), Code::Unavailable);
            }
        },
    );
    futures_util::future::join_all(calls).await;
    for (path, status) in
        [("/subscriptions", 503), ("/health", 503), ("/health/live", 204), ("/metrics", 200)]
    {
        assert_eq!(get(first.address, path).status, status, "{path}");
    }

    // Once it has caught up, the member serves stale reads even without a quorum.
    second.start_again(&flags("n2"));
    let mut streams = first.client().await;
    second.process.kill().unwrap();
    let mut stale = tonic::Request::new(of_stream("secret", 0));
    stale.metadata_mut().insert("requires-leader", "false".parse().unwrap());
    let event = streams.read(stale).await.unwrap().into_inner().message().await.unwrap().unwrap();
    assert!(matches!(event.content, Some(Content::Event(_))), "{event:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_method_and_page_has_an_access_rule() {
    let server = Running::start_with_admin(&[]).await;
    let admin = server.user("admin");
    admin.create_user("app", &[]).await.unwrap();
    admin.create_user("operator", &["$ops"]).await.unwrap();
    admin.call(&format!("/{GROUPS}/Create"), crate::groups::define_named("stream", "group")).await.unwrap();
    // Each row has a label, a client, its privilege level, and the gRPC outcome and HTTP status to expect
    // when a call needs a higher level.
    let logins = [
        ("anonymous", server.anonymous(), Needs::Nothing, AccessOutcome::Denied, 401),
        (
            "wrong password",
            server.login("admin", "guess"),
            Needs::Nothing,
            AccessOutcome::Unauthenticated,
            401,
        ),
        ("restricted user", server.user("app"), Needs::User, AccessOutcome::Denied, 403),
        ("operator", server.user("operator"), Needs::Ops, AccessOutcome::Denied, 403),
        ("admin", admin, Needs::Admin, AccessOutcome::Denied, 403),
    ];

    for (path, needs) in PAGES {
        for (login, client, has, _, error) in &logins {
            let status = get_page(&server, client, path);
            let is_expected = if has >= needs { matches!(status, 200 | 204) } else { status == *error };
            assert!(is_expected, "{path}, {login}: {status}");
        }
    }
    for (path, needs) in listed_methods() {
        for (login, client, has, error, _) in &logins {
            let expected = match needs {
                Needs::NotServed => AccessOutcome::NoSuchMethod,
                _ if *has >= needs => AccessOutcome::Allowed,
                _ => *error,
            };
            assert_eq!(call(client, &path).await, expected, "{path}, {login}");
        }
    }
}
