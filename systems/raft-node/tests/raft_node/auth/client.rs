//! A gRPC client that logs in, and the users that most tests start with.

use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;
use wire::etcdserverpb as pb;
use wire::etcdserverpb::permission::Type;
use wire::etcdserverpb::request_op::Request as Op;
use wire::etcdserverpb::watch_request::RequestUnion;

use crate::cluster::{Cluster, Node};
use crate::fixtures::wait::eventually;

pub(super) const NO_CREDENTIALS: &str = "etcdserver: user name is empty";
pub(super) const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
pub(super) const DENIED: &str = "etcdserver: permission denied";
pub(super) const LOGIN_FAILED: &str = "etcdserver: authentication failed, invalid user ID or password";

/// A connection, and the headers to send with each call.
#[derive(Clone)]
pub(super) struct Client {
    channel: Channel,
    pub(super) headers: Vec<(&'static str, String)>,
}

pub(super) fn password_of(user: &str) -> String {
    format!("secret-of-{user}")
}

/// Starts a node with authentication enabled. Returns the cluster and clients for the users `root` and `app`.
/// The user `app` can read and write the prefix `app/`.
pub(super) async fn start_with_users() -> (Cluster, Client, Client) {
    let cluster = Cluster::start(1).await;
    let (root, app) = add_users(&cluster.nodes[0]).await;
    (cluster, root, app)
}

/// Adds the users `root` and `app`, turns authentication on, and returns their clients.
pub(super) async fn add_users(node: &Node) -> (Client, Client) {
    let anonymous = Client::new(node.channel());
    anonymous.add_user("app").await;
    anonymous.grant("app", Type::Readwrite, "app/", "app0").await.unwrap();
    let root = anonymous.enable_auth().await;
    let app = anonymous.logged_in("app").await;
    (root, app)
}

/// Returns the text of an error, or `ok`.
pub(super) fn outcome<T>(result: Result<T, Status>) -> String {
    result.map_or_else(|error| error.message().to_owned(), |_| "ok".to_owned())
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn put(key: &str) -> pb::PutRequest {
    pb::PutRequest { key: bytes(key), value: "value".into(), ..Default::default() }
}

pub(super) fn range(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: bytes(key), range_end: bytes(end), ..Default::default() }
}

pub(super) fn txn(success: Op) -> pb::TxnRequest {
    pb::TxnRequest { success: vec![pb::RequestOp { request: Some(success) }], ..Default::default() }
}

pub(super) fn watch(key: &str, end: &str) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest { key: bytes(key), range_end: bytes(end), ..Default::default() };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// Returns the error text in a response that cancels a watch, or `ok`.
pub(super) fn watch_outcome(response: &pb::WatchResponse) -> String {
    let reason = &response.cancel_reason;
    let reason = reason.split_once("desc = ").map_or(&reason[..], |(_, text)| text);
    if response.canceled { reason.to_owned() } else { "ok".to_owned() }
}

impl Client {
    pub(super) fn new(channel: Channel) -> Client {
        Client { channel, headers: Vec::new() }
    }

    pub(super) fn with_header(&self, name: &'static str, value: &str) -> Client {
        let mut client = self.clone();
        client.headers.retain(|(known, _)| *known != name);
        client.headers.push((name, value.to_owned()));
        client
    }

    /// Returns a client with the same token for another node.
    pub(super) fn at(&self, node: &Node) -> Client {
        Client { channel: node.channel(), headers: self.headers.clone() }
    }

    /// Sends one message to a method, and returns the responses. A method without a package is in
    /// `etcdserverpb`.
    pub(super) async fn stream<R: Message + Default + 'static>(
        &self,
        method: &str,
        message: impl Message + 'static,
    ) -> Result<Streaming<R>, Status> {
        self.open(method, futures_util::stream::iter([message])).await
    }

    /// Starts a call whose messages come from a stream, and returns the responses.
    pub(super) async fn open<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        method: &str,
        messages: impl futures_util::Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<R>, Status> {
        let path =
            if method.starts_with('/') { method.to_owned() } else { format!("/etcdserverpb.{method}") };
        let mut request = Request::new(messages);
        for (name, value) in &self.headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::try_from(path).unwrap();
        Ok(grpc.streaming(request, path, ProstCodec::default()).await?.into_inner())
    }

    /// Sends one message to a method, and returns the first response.
    pub(super) async fn fetch<R: Message + Default + 'static>(
        &self,
        method: &str,
        message: impl Message + 'static,
    ) -> Result<R, Status> {
        let mut responses = self.stream(method, message).await?;
        responses.message().await?.ok_or_else(|| Status::unknown("no response"))
    }

    /// Sends one message to a method, and ignores the contents of the response.
    pub(super) async fn call(&self, method: &str, message: impl Message + 'static) -> Result<(), Status> {
        self.fetch(method, message).await
    }

    pub(super) async fn log_in(&self, user: &str, password: &str) -> Result<Client, Status> {
        let request = pb::AuthenticateRequest { name: user.to_owned(), password: password.to_owned() };
        let response: pb::AuthenticateResponse = self.fetch("Auth/Authenticate", request).await?;
        Ok(self.with_header("token", &response.token))
    }

    /// Logs in with the user's usual password, as soon as the node has a leader.
    pub(super) async fn logged_in(&self, user: &str) -> Client {
        eventually("the login succeeds", || async { self.log_in(user, &password_of(user)).await.ok() }).await
    }

    /// Adds a user, who gets a new role with the same name.
    pub(super) async fn add_user(&self, name: &str) {
        let password = password_of(name);
        let user = pb::AuthUserAddRequest { name: name.to_owned(), password, ..Default::default() };
        self.call("Auth/UserAdd", user).await.unwrap();
        self.call("Auth/RoleAdd", pb::AuthRoleAddRequest { name: name.to_owned() }).await.unwrap();
        let grant = pb::AuthUserGrantRoleRequest { user: name.to_owned(), role: name.to_owned() };
        self.call("Auth/UserGrantRole", grant).await.unwrap();
    }

    /// Adds the user `root`, turns authentication on, and returns a client for `root`.
    pub(super) async fn enable_auth(&self) -> Client {
        self.add_user("root").await;
        self.call("Auth/AuthEnable", ()).await.unwrap();
        self.logged_in("root").await
    }

    pub(super) async fn grant(&self, role: &str, mode: Type, key: &str, end: &str) -> Result<(), Status> {
        let perm = Some(pb::Permission { perm_type: mode.into(), key: bytes(key), range_end: bytes(end) });
        let request = pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm };
        self.call("Auth/RoleGrantPermission", request).await
    }

    pub(super) async fn revoke(&self, role: &str, key: &str, end: &str) -> Result<(), Status> {
        let role = role.to_owned();
        let request = pb::AuthRoleRevokePermissionRequest { role, key: bytes(key), range_end: bytes(end) };
        self.call("Auth/RoleRevokePermission", request).await
    }

    pub(super) async fn grant_lease(&self, id: i64) -> Result<(), Status> {
        self.call("Lease/LeaseGrant", pb::LeaseGrantRequest { id, ttl: 3600 }).await
    }
}
