//! A client for the `Cluster` and `Maintenance` services of etcd's API, which the `status` and `cluster`
//! commands use. Every call has a timeout.

use std::time::Duration;

use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::cluster_client::ClusterClient;
use wire::etcdserverpb::maintenance_client::MaintenanceClient;

use super::BasicLogin;
use crate::peers::chain;
use crate::tls::{self, Tls};

/// The timeout for connecting, and for calls that a node serves from its own state.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a membership change. It exceeds the server's timeout, so that the user sees the server's
/// more specific error.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RemoteError {
    #[error("cannot connect to {0}: {1}")]
    Connect(Uri, String),
    #[error("{0} did not respond in time")]
    Timeout(Uri),
    #[error("{0}: {1}")]
    Call(Uri, String),
    #[error("{0}: {1}")]
    Denied(Uri, String),
    #[error("a different node responds at its advertised address {0}")]
    OtherNode(Uri),
    #[error("it was added, but has not started yet")]
    NotStarted,
}

/// A node's role, as far as its status shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Leader,
    Follower,
    Learner,
    /// A voter that knows no leader. The API doesn't say whether it is a candidate.
    Leaderless,
}

impl Role {
    pub(crate) fn from_status(status: &pb::StatusResponse) -> Role {
        if status.is_learner {
            Role::Learner
        } else if status.leader == 0 {
            Role::Leaderless
        } else if status.header.is_some_and(|header| header.member_id == status.leader) {
            Role::Leader
        } else {
            Role::Follower
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Learner => "learner",
            Role::Leaderless => "no leader",
        }
    }
}

/// A connection to a node's client port.
pub(crate) struct Remote {
    uri: Uri,
    channel: Channel,
    login: Option<BasicLogin>,
}

impl Remote {
    pub(crate) async fn connect(
        uri: Uri,
        tls: Option<&Tls>,
        login: Option<&BasicLogin>,
    ) -> Result<Remote, RemoteError> {
        let connecting = tls::channel(Endpoint::from(uri.clone()), tls);
        match tokio::time::timeout(QUERY_TIMEOUT, connecting).await {
            Ok(Ok(channel)) => Ok(Remote { uri, channel, login: login.cloned() }),
            Ok(Err(error)) => Err(RemoteError::Connect(uri, root_cause(&*error))),
            Err(_) => Err(RemoteError::Timeout(uri)),
        }
    }

    pub(crate) async fn status(&self) -> Result<pb::StatusResponse, RemoteError> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(QUERY_TIMEOUT, client.status(self.request(pb::StatusRequest {}))).await
    }

    /// The members that this node knows. The list may be outdated.
    pub(crate) async fn members(&self) -> Result<Vec<pb::Member>, RemoteError> {
        let mut client = ClusterClient::new(self.channel.clone());
        let request = pb::MemberListRequest { linearizable: false };
        Ok(self.call(QUERY_TIMEOUT, client.member_list(self.request(request))).await?.members)
    }

    /// Adds a voter, unless an earlier attempt has added it.
    pub(crate) async fn add_member(&self, peer_url: String) -> Result<(), RemoteError> {
        if self.find_member(&peer_url).await?.is_some() {
            return Ok(());
        }
        let mut client = ClusterClient::new(self.channel.clone());
        let request = pb::MemberAddRequest { peer_urls: vec![peer_url], is_learner: false };
        self.call(CHANGE_TIMEOUT, client.member_add(self.request(request))).await.map(drop)
    }

    /// Removes a member, unless an earlier attempt has removed it.
    pub(crate) async fn remove_member(&self, peer_url: String) -> Result<(), RemoteError> {
        let Some(id) = self.find_member(&peer_url).await? else { return Ok(()) };
        let mut client = ClusterClient::new(self.channel.clone());
        self.call(CHANGE_TIMEOUT, client.member_remove(self.request(pb::MemberRemoveRequest { id })))
            .await
            .map(drop)
    }

    async fn find_member(&self, peer_url: &str) -> Result<Option<u64>, RemoteError> {
        let mut client = ClusterClient::new(self.channel.clone());
        let request = pb::MemberListRequest { linearizable: true };
        let members = self.call(CHANGE_TIMEOUT, client.member_list(self.request(request))).await?.members;
        let member = members.iter().find(|member| member.peer_urls.iter().any(|url| url == peer_url));
        Ok(member.map(|member| member.id))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(login) = &self.login {
            login.add_to(&mut request);
        }
        request
    }

    async fn call<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, RemoteError> {
        match tokio::time::timeout(timeout, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) if is_denial(&status) => {
                Err(RemoteError::Denied(self.uri.clone(), describe(&status)))
            }
            Ok(Err(status)) => Err(RemoteError::Call(self.uri.clone(), describe(&status))),
            Err(_) => Err(RemoteError::Timeout(self.uri.clone())),
        }
    }
}

fn is_denial(status: &Status) -> bool {
    // etcd's API reports missing credentials and a wrong password as invalid arguments, so only the text
    // identifies them.
    const LOGIN_ERRORS: [&str; 2] = ["etcdserver: user name is empty", "etcdserver: authentication failed"];
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
        || LOGIN_ERRORS.iter().any(|error| status.message().starts_with(error))
}

fn describe(status: &Status) -> String {
    match std::error::Error::source(status) {
        // A status with a source error comes from the local transport and not from the server, so suggest the
        // usual causes.
        Some(cause) => format!("{}; is this a client port, and does it need --cacert?", chain(cause)),
        None => status.message().to_owned(),
    }
}

fn root_cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
