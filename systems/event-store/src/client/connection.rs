//! Connects a subcommand to the first working node in `--url`.

use std::time::Duration;

use clap::Args;
use node::tls::{self, ClientFlags, Tls};
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{self, Endpoint, Uri};
use tonic::{Request, Status};
use wire::event_store::client::Empty;
use wire::event_store::client::gossip::gossip_client::GossipClient;

use super::url::{NodeList, UrlParser};
use super::{REQUEST_TIMEOUT, error_message, root_cause};
use crate::auth::{Login, Secret};

/// The time that a node has to accept a connection and report a leader, before the next node is tried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The environment variables that provide defaults for `--user` and `--password-file`.
pub(crate) const USER_VARIABLE: &str = "EVENT_STORE_USER";
pub(crate) const PASSWORD_FILE_VARIABLE: &str = "EVENT_STORE_PASSWORD_FILE";

/// A connection that sends the command's credentials with every call.
pub(crate) type Channel = InterceptedService<transport::Channel, Authorization>;

/// The `authorization` header, if the command has credentials.
#[derive(Clone)]
pub(crate) struct Authorization(Option<AsciiMetadataValue>);

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Node {
    /// Client address of any node, a comma-separated list of nodes to try in order, or a connection string
    /// such as kurrentdb://host1:2113,host2:2113?tls=false
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:2113", value_parser = UrlParser)]
    url: NodeList,

    /// User to log in as; a login in --url overrides the environment variable, but not this flag
    #[arg(long, value_name = "NAME", env = USER_VARIABLE, requires = "password_file")]
    user: Option<String>,

    /// File that contains the password of --user
    #[arg(long, value_name = "FILE", env = PASSWORD_FILE_VARIABLE, requires = "user")]
    #[arg(value_parser = Secret::from_file)]
    password_file: Option<Secret>,

    #[command(flatten)]
    certificates: ClientFlags,
}

impl Node {
    pub(super) fn addresses(&self) -> &[Uri] {
        &self.url.addresses
    }

    /// Returns the TLS settings from the flags, falling back to the connection string.
    pub(super) fn tls(&self) -> Option<&Tls> {
        self.certificates.tls().or(self.url.tls.as_ref())
    }

    /// Returns the credentials to use. Flags take precedence over the connection string, which takes
    /// precedence over the environment.
    pub(super) fn login(&self) -> Option<Login> {
        // Prefer the connection string to the environment, so that an admin who tests an application's
        // connection string gets the application's permissions.
        let is_from_environment = std::env::var(USER_VARIABLE).ok() == self.user;
        if is_from_environment && self.url.login.is_some() {
            return self.url.login.clone();
        }
        match (&self.user, &self.password_file) {
            (Some(user), Some(password)) => Some(Login { user: user.clone(), password: password.clone() }),
            _ => self.url.login.clone(),
        }
    }

    /// True if there is another node to try when one fails.
    pub(super) fn has_alternatives(&self) -> bool {
        self.url.addresses.len() > 1
    }

    /// Connects to one address, with this command's certificates and credentials.
    pub(super) async fn connect_to(&self, uri: &Uri) -> Result<Channel, String> {
        let tls = self.tls();
        if uri.scheme_str() == Some("https") && tls.is_none() {
            return Err(format!(
                "--url {uri} needs --cacert, and usually --cert and --key; if the node has no TLS, use http:// or \
                 add ?tls=false to the connection string"
            ));
        }
        let endpoint = Endpoint::from(uri.clone()).connect_timeout(REQUEST_TIMEOUT).timeout(REQUEST_TIMEOUT);
        let connected = tls::channel(endpoint, tls).await;
        let channel = connected.map_err(|why| format!("cannot connect to {uri}: {}", root_cause(&*why)))?;
        Ok(Channel::new(channel, Authorization(self.login().as_ref().map(Login::to_header))))
    }
}

/// Connects to a node. Among several addresses, prefers the first node that knows a leader. A successful
/// connection isn't enough, because the kernel also accepts connections for a node that hangs, and a
/// partitioned node can't serve requests.
pub(crate) async fn connect(node: &Node) -> Result<Channel, String> {
    if let [only] = &node.url.addresses[..] {
        return node.connect_to(only).await;
    }
    let mut errors = Vec::new();
    let mut leaderless = None;
    for uri in &node.url.addresses {
        let probe = async {
            let channel = node.connect_to(uri).await?;
            let gossip = GossipClient::new(channel.clone()).read(Empty {}).await;
            Ok::<_, String>((channel, gossip))
        };
        match timeout(PROBE_TIMEOUT, probe).await {
            Ok(Ok((channel, Ok(_)))) => return Ok(channel),
            // Only transport errors have a `source()`, so this status came from the node: the node is
            // reachable but knows no leader. Keep it as a fallback.
            Ok(Ok((channel, Err(status)))) if std::error::Error::source(&status).is_none() => {
                leaderless.get_or_insert(channel);
            }
            Ok(Ok((_, Err(status)))) => errors.push(format!("{uri}: {}", error_message(&status))),
            Ok(Err(error)) => errors.push(error),
            Err(_) => errors.push(format!("{uri} did not respond within {} s", PROBE_TIMEOUT.as_secs())),
        }
    }
    // No node knows a leader, perhaps because of an election. Use a reachable node anyway, and let the
    // request wait or fail.
    leaderless.ok_or_else(|| format!("no node is available: {}", errors.join("; ")))
}
