//! Calls every method, over gRPC and as JSON, as each kind of caller.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, encode_key, encode_varint};
use prost::{DecodeError, Message};
use serde_json::Value;
use wire::etcdserverpb as pb;
use wire::schema::{Kind, MESSAGES, METHODS, Method};

use self::Who::{Admins, Anyone, Owners, Users};
use super::client::{
    Client, DENIED, INVALID_TOKEN, LOGIN_FAILED, NO_CREDENTIALS, outcome, password_of, put, start_with_users,
    watch_outcome,
};
use crate::cluster::{Cluster, Node};
use crate::fixtures::http::Request;
use crate::fixtures::wait::eventually;

/// The callers who may use a method.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Who {
    Anyone,
    Users,
    /// Users who have permission for the key in the request.
    Owners,
    Admins,
}

/// The test cases, as (method, HTTP routes, allowed callers, request). The test replaces `KEY` with a real
/// key. Most admin requests are incomplete, so that they pass the access check and then fail without changing
/// anything.
const TABLE: &[(&str, &str, Who, &str)] = &[
    ("KV/Range", "kv/range", Owners, r#"{"key":"KEY"}"#),
    ("KV/Put", "kv/put", Owners, r#"{"key":"KEY"}"#),
    ("KV/DeleteRange", "kv/deleterange", Owners, r#"{"key":"KEY"}"#),
    ("KV/Txn", "kv/txn", Owners, r#"{"success":[{"request_put":{"key":"KEY"}}]}"#),
    ("KV/Compact", "kv/compaction", Admins, "{}"),
    ("Watch/Watch", "watch", Owners, r#"{"create_request":{"key":"KEY"}}"#),
    ("Lease/LeaseGrant", "lease/grant", Users, r#"{"TTL":600}"#),
    ("Lease/LeaseRevoke", "lease/revoke kv/lease/revoke", Users, "{}"),
    ("Lease/LeaseKeepAlive", "lease/keepalive", Users, "{}"),
    ("Lease/LeaseTimeToLive", "lease/timetolive kv/lease/timetolive", Users, "{}"),
    // List the leases before testing locks, because locks create leases with keys that `app` can't read.
    ("Lease/LeaseLeases", "lease/leases kv/lease/leases", Users, "{}"),
    ("Lock/Lock", "lock/lock", Owners, r#"{"name":"KEY"}"#),
    ("Lock/Unlock", "lock/unlock", Owners, r#"{"key":"KEY"}"#),
    ("Election/Campaign", "election/campaign", Owners, r#"{"name":"KEY"}"#),
    ("Election/Proclaim", "election/proclaim", Owners, r#"{"leader":{"key":"KEY","rev":1}}"#),
    ("Election/Leader", "election/leader", Owners, r#"{"name":"KEY"}"#),
    ("Election/Observe", "election/observe", Owners, r#"{"name":"KEY"}"#),
    ("Election/Resign", "election/resign", Owners, r#"{"leader":{"key":"KEY","rev":1}}"#),
    ("Cluster/MemberList", "cluster/member/list", Users, "{}"),
    ("Cluster/MemberAdd", "cluster/member/add", Admins, "{}"),
    ("Cluster/MemberRemove", "cluster/member/remove", Admins, "{}"),
    ("Cluster/MemberUpdate", "cluster/member/update", Admins, "{}"),
    ("Cluster/MemberPromote", "cluster/member/promote", Admins, "{}"),
    ("Maintenance/Alarm", "maintenance/alarm", Users, "{}"),
    ("Maintenance/Alarm", "maintenance/alarm", Admins, r#"{"action":2,"alarm":1}"#),
    ("Maintenance/Status", "maintenance/status", Users, "{}"),
    ("Maintenance/Defragment", "maintenance/defragment", Admins, "{}"),
    ("Maintenance/Hash", "maintenance/hash", Admins, "{}"),
    ("Maintenance/HashKV", "maintenance/hashkv", Admins, "{}"),
    ("Maintenance/Snapshot", "maintenance/snapshot", Admins, "{}"),
    ("Maintenance/MoveLeader", "maintenance/transfer-leadership", Admins, "{}"),
    ("Auth/Authenticate", "auth/authenticate", Anyone, r#"{"name":"app","password":"secret-of-app"}"#),
    ("Auth/AuthEnable", "auth/enable", Admins, "{}"),
    ("Auth/AuthDisable", "auth/disable", Admins, "{}"),
    ("Auth/AuthStatus", "auth/status", Admins, "{}"),
    ("Auth/UserAdd", "auth/user/add", Admins, r#"{"name":"app"}"#),
    ("Auth/UserGet", "auth/user/get", Users, r#"{"name":"app"}"#),
    ("Auth/UserGet", "auth/user/get", Admins, r#"{"name":"root"}"#),
    ("Auth/UserList", "auth/user/list", Admins, "{}"),
    ("Auth/UserDelete", "auth/user/delete", Admins, "{}"),
    ("Auth/UserChangePassword", "auth/user/changepw", Admins, r#"{"name":"app"}"#),
    ("Auth/UserGrantRole", "auth/user/grant", Admins, "{}"),
    ("Auth/UserRevokeRole", "auth/user/revoke", Admins, "{}"),
    ("Auth/RoleAdd", "auth/role/add", Admins, "{}"),
    ("Auth/RoleGet", "auth/role/get", Users, r#"{"role":"app"}"#),
    ("Auth/RoleGet", "auth/role/get", Admins, r#"{"role":"root"}"#),
    ("Auth/RoleList", "auth/role/list", Admins, "{}"),
    ("Auth/RoleDelete", "auth/role/delete", Admins, "{}"),
    ("Auth/RoleGrantPermission", "auth/role/grant", Admins, "{}"),
    ("Auth/RoleRevokePermission", "auth/role/revoke", Admins, "{}"),
];

#[derive(Clone, Copy, Debug)]
enum Caller {
    Anonymous,
    WrongPassword,
    WrongToken,
    AppWithOwnKey,
    AppWithOtherKey,
    Root,
}

impl Caller {
    const ALL: [Caller; 6] = [
        Caller::Anonymous,
        Caller::WrongPassword,
        Caller::WrongToken,
        Caller::AppWithOwnKey,
        Caller::AppWithOtherKey,
        Caller::Root,
    ];

    fn client(self, anonymous: &Client, root: &Client, app: &Client) -> Client {
        match self {
            Caller::Anonymous => anonymous.clone(),
            Caller::WrongPassword => basic(anonymous, "root", "wrong"),
            Caller::WrongToken => anonymous.with_header("token", "wrong"),
            Caller::AppWithOwnKey | Caller::AppWithOtherKey => app.clone(),
            Caller::Root => root.clone(),
        }
    }

    /// The errors that are acceptable for this caller. The list is empty if the call must be allowed.
    fn expected_errors(self, who: Who) -> &'static [&'static str] {
        match (self, who) {
            (_, Anyone)
            | (Caller::Root, _)
            | (Caller::AppWithOwnKey, Users | Owners)
            | (Caller::AppWithOtherKey, Users) => &[],
            (Caller::Anonymous, _) => &[NO_CREDENTIALS],
            // Only a few methods accept a password instead of a token. The other methods treat the caller as
            // anonymous.
            (Caller::WrongPassword, _) => &[LOGIN_FAILED, NO_CREDENTIALS],
            (Caller::WrongToken, _) => &[INVALID_TOKEN],
            (Caller::AppWithOwnKey | Caller::AppWithOtherKey, _) => &[DENIED],
        }
    }
}

fn basic(client: &Client, user: &str, password: &str) -> Client {
    client.with_header("authorization", &format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
}

fn schema_of(name: &str) -> &'static Method {
    METHODS.iter().find(|method| method.path.ends_with(&format!(".{name}"))).unwrap()
}

#[test]
fn table_has_every_method() {
    for method in METHODS {
        assert!(TABLE.iter().any(|(name, ..)| schema_of(name).path == method.path), "{}", method.path);
    }
}

#[tokio::test]
async fn each_method_admits_only_its_callers() {
    let (cluster, mut root, mut app) = start_with_users().await;
    let node = &cluster.nodes[0];
    let anonymous = Client::new(node.channel());
    let mut calls = 0;
    for &(name, routes, who, request) in TABLE {
        // Call the method over gRPC (`None`), and then over each HTTP route.
        for route in [None].into_iter().chain(routes.split(' ').map(Some)) {
            for caller in Caller::ALL {
                // Each call has a key of its own, so that no lock has to wait.
                calls += 1;
                let prefix = if matches!(caller, Caller::AppWithOwnKey) { "app" } else { "other" };
                let key = format!("{prefix}/{calls}");
                if name == "Election/Observe" {
                    root.call("KV/Put", put(&format!("{key}/leader"))).await.unwrap();
                }

                let request = request.replace("KEY", &STANDARD.encode(key));
                let client = caller.client(&anonymous, &root, &app);
                let response = match route {
                    None => call_grpc(&client, schema_of(name), &request).await,
                    Some(route) => call_http(node, &client, &format!("POST /v3/{route}"), &request).await,
                };
                let context = format!("{name} at {route:?} as {caller:?}: {response}");
                assert_decision(&response, caller.expected_errors(who), &context);

                if name == "Auth/AuthDisable" && matches!(caller, Caller::Root) {
                    anonymous.call("Auth/AuthEnable", ()).await.unwrap();
                    root = anonymous.logged_in("root").await;
                    app = anonymous.logged_in("app").await;
                }
            }
        }
    }
}

#[tokio::test]
async fn member_that_has_not_caught_up_reports_only_its_status() {
    // The node never has a quorum, so it can't know whether the others have enabled authentication.
    let mut cluster = Cluster::new(3).with_election_timeout(Duration::from_millis(250));
    cluster.nodes[0].start();
    let node = &cluster.nodes[0];
    eventually("it reports its status", || node.status()).await;
    let anonymous = Client::new(node.channel());

    let check = async |&(name, routes, _, request): &(&str, &str, Who, &str)| {
        let request = request.replace("KEY", &STANDARD.encode("key"));
        let method = schema_of(name);
        let message = Encoded(encode(method.request, &serde_json::from_str(&request).unwrap()));
        let code = anonymous.call(method.path, message).await.map_err(|error| error.code());
        let line = format!("POST /v3/{}", routes.split(' ').next().unwrap());
        let page = call_http(node, &anonymous, &line, &request).await;
        if ["Maintenance/Status", "Cluster/MemberList"].contains(&name) {
            assert!(code.is_ok() && page.starts_with("HTTP/1.1 200"), "{name}: {code:?} {page}");
        } else {
            assert_eq!(code, Err(tonic::Code::Unavailable), "{name}");
            assert!(page.starts_with("HTTP/1.1 503"), "{name}: {page}");
        }
    };
    futures_util::future::join_all(TABLE.iter().map(check)).await;
    let local_read = pb::RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
    assert_eq!(outcome(anonymous.call("KV/Range", local_read).await), "etcdserver: no leader");
    assert_eq!(outcome(anonymous.call("/grpc.health.v1.Health/Check", ()).await), "ok");
}

fn assert_decision(response: &str, expected_errors: &[&str], context: &str) {
    // Check that the method has an access rule. The server reports a method without a rule as unsupported.
    assert!(!response.contains("does not support"), "{context}");
    let all_errors = [NO_CREDENTIALS, INVALID_TOKEN, DENIED, LOGIN_FAILED];
    match all_errors.into_iter().find(|error| response.contains(error)) {
        Some(error) => assert!(expected_errors.contains(&error), "{context}"),
        None => assert!(expected_errors.is_empty(), "{context}"),
    }
}

#[tokio::test]
async fn health_and_metrics_are_open_and_only_cluster_methods_take_a_password() {
    let (cluster, root, app) = start_with_users().await;
    let node = &cluster.nodes[0];
    let anonymous = Client::new(node.channel());
    for caller in Caller::ALL {
        let client = caller.client(&anonymous, &root, &app);
        for page in ["/version", "/metrics", "/health", "/livez", "/readyz"] {
            let response = call_http(node, &client, &format!("GET {page}"), "").await;
            assert!(response.starts_with("HTTP/1.1 200"), "{page} as {caller:?}: {response}");
        }
        for method in ["/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch"] {
            assert_eq!(outcome(client.call(method, ()).await), "ok", "{method} as {caller:?}");
        }
    }

    let app = basic(&anonymous, "app", &password_of("app"));
    assert_eq!(outcome(app.call("Maintenance/Status", ()).await), "ok");
    assert_eq!(outcome(app.call("Cluster/MemberRemove", ()).await), DENIED);
    assert_eq!(outcome(app.call("KV/Put", put("app/a")).await), NO_CREDENTIALS);
    assert_eq!(outcome(anonymous.log_in("app", "wrong").await), LOGIN_FAILED);
    assert_eq!(outcome(anonymous.log_in("nobody", "").await), LOGIN_FAILED);
}

async fn call_grpc(client: &Client, method: &Method, json: &str) -> String {
    let request = Encoded(encode(method.request, &serde_json::from_str(json).unwrap()));
    if method.path != "/etcdserverpb.Watch/Watch" {
        return outcome(client.call(method.path, request).await);
    }
    watch_outcome(&client.fetch::<pb::WatchResponse>(method.path, request).await.unwrap())
}

/// Returns the response up to its end, or up to the first message of a stream.
async fn call_http(node: &Node, client: &Client, line: &str, body: &str) -> String {
    let authorization = client.headers.first().map(|(_, value)| value.as_str());
    let request = Request::new(&node.client_url, line).header("authorization", authorization);
    request.body(body).read_until("}\n").send_async().await.unwrap().text
}

/// Converts the JSON of a request in the table to protobuf.
fn encode(message: usize, json: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, value) in json.as_object().unwrap() {
        let field = MESSAGES[message].iter().find(|field| field.name == name).unwrap();
        let value = if field.is_list { &value[0] } else { value };
        let bytes = match field.kind {
            Kind::Message(nested) => encode(nested, value),
            Kind::Bytes => STANDARD.decode(value.as_str().unwrap()).unwrap(),
            Kind::String => value.as_str().unwrap().into(),
            _ => {
                encode_key(field.number, WireType::Varint, &mut out);
                encode_varint(value.as_u64().unwrap(), &mut out);
                continue;
            }
        };
        prost::encoding::bytes::encode(field.number, &bytes, &mut out);
    }
    out
}

/// A request that is already encoded.
struct Encoded(Vec<u8>);

impl Message for Encoded {
    fn encode_raw(&self, out: &mut impl BufMut) {
        out.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        _: u32,
        _: WireType,
        _: &mut impl Buf,
        _: DecodeContext,
    ) -> Result<(), DecodeError> {
        unreachable!("requests are never decoded")
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
