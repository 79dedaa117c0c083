//! The command-line flags that describe a node's cluster, and the code that joins the cluster and starts the
//! node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft::{NodeId, SessionId};
use tokio::time::{Instant, sleep};
use tonic::transport::Uri;

use crate::config::{Config, Listeners};
use crate::handle::{Handle, Machine};
use crate::joining;
use crate::members::{BadMembers, Members};
use crate::place::{self, Misplaced, Place};
use crate::security::{RejectedError, Security};
use crate::start::{Hooks, StartError};
use crate::tls::{BadTls, Tls};
use crate::urls;
use crate::{About, NO_ROOM};

/// The flags about the cluster of a node.
#[derive(clap::Args, Clone, Debug)]
pub struct ClusterFlags {
    /// All nodes of the cluster and their peer addresses; must be the same on every node [default: a
    /// single-node cluster]
    #[arg(long, value_name = "NAME=URL,…")]
    initial_cluster: Option<String>,

    /// This node's name in --initial-cluster
    #[arg(long, value_name = "NAME", default_value = "default")]
    name: String,

    /// Cluster name; nodes with different cluster names reject each other's connections
    #[arg(long, value_name = "TEXT", default_value = "cluster")]
    initial_cluster_token: String,

    /// Address to listen on for peer traffic [default: this node's address in --initial-cluster]
    #[arg(long, value_name = "URL", requires = "initial_cluster")]
    listen_peer_urls: Option<String>,

    /// Connect to a peer at this address instead of its address in --initial-cluster; repeatable
    #[arg(long, value_name = "NAME=URL", requires = "initial_cluster")]
    peer_dial: Vec<String>,

    /// Address to listen on for HTTP metrics and health checks [default: none]
    #[arg(long, value_name = "URL")]
    listen_metrics_urls: Option<String>,

    /// Directory through which a test harness injects clock and disk faults; for tests
    #[arg(long, value_name = "DIR", hide = true)]
    fault_dir: Option<PathBuf>,
}

/// A node's validated cluster settings, built from [`ClusterFlags`].
#[derive(Clone, Debug)]
pub struct Cluster {
    /// This node's ID.
    pub node: NodeId,
    /// This node's name.
    pub name: String,
    /// All members in `--initial-cluster`, including this node.
    pub members: Members,
    /// Listen address for peers.
    pub listen: SocketAddr,
    /// Listen address for metrics and health.
    pub metrics: Option<SocketAddr>,
    /// Maps a node's address to the one to dial instead.
    pub detours: BTreeMap<String, Uri>,
    /// The directory through which the test harness injects clock and disk faults.
    pub fault_dir: Option<PathBuf>,
    /// True if this node bootstraps a new cluster, and false if it joins a running cluster.
    pub is_new: bool,
    /// True if this node should ask the running cluster to add it, in case it is not a member yet.
    pub adds_itself: bool,
}

/// An invalid flag.
#[derive(Debug, thiserror::Error)]
pub enum BadFlags {
    /// The list of nodes is invalid.
    #[error("--initial-cluster: {0}")]
    Members(#[from] BadMembers),
    /// `--name` doesn't appear in `--initial-cluster`.
    #[error("--name {name}: not in --initial-cluster, which lists {known}")]
    NotAMember {
        /// The value of `--name`.
        name: String,
        /// The names in `--initial-cluster`, separated by commas.
        known: String,
    },
    /// An address is invalid.
    #[error("--{flag} {url}: {why}")]
    Url {
        /// The name of the flag, without the leading `--`.
        flag: &'static str,
        /// The invalid URL.
        url: String,
        /// The reason why the address is invalid.
        why: String,
    },
    /// A `--peer-dial` value is not `NAME=URL` with the name of another member.
    #[error("--peer-dial {0}: must be NAME=URL, with the name of another node in --initial-cluster")]
    PeerDial(String),
    /// The cluster token contains `#`, which is reserved for the suffix that disaster recovery appends to the
    /// token.
    #[error("--initial-cluster-token {0}: must not contain `#`")]
    Token(String),
}

impl ClusterFlags {
    /// The name of this node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether `--initial-cluster` was omitted.
    pub fn is_alone(&self) -> bool {
        self.initial_cluster.is_none()
    }

    /// True if any peer URL uses `https://`.
    pub fn has_https_peers(&self) -> bool {
        self.https_peer().is_some()
    }

    /// Returns the first peer URL that uses `https://`, as `(flag name, URL)`.
    fn https_peer(&self) -> Option<(&'static str, &str)> {
        let items = self.initial_cluster.iter().flat_map(|list| list.split(','));
        let listed = items.filter_map(|item| Some(("initial-cluster", item.split_once('=')?.1)));
        let own = self.listen_peer_urls.as_deref().map(|url| ("listen-peer-urls", url));
        listed.chain(own).find(|(_, url)| urls::is_https(url))
    }

    /// Builds the node's TLS settings. Peer connections use `peers`. The metrics port uses `clients` if its
    /// URL starts with `https://`. `needed` names the certificate flags, for the error message.
    ///
    /// # Errors
    /// A URL uses `https://`, but no certificate is configured for it.
    pub fn security(
        &self,
        peers: Option<&Tls>,
        clients: Option<&Tls>,
        needed: &str,
    ) -> Result<Security, BadTls> {
        let missing = |flag, url| BadTls::new(format!("--{flag} {url}: TLS needs {needed}"));
        if let (Some((flag, url)), None) = (self.https_peer(), peers) {
            return Err(missing(flag, url));
        }
        let mut security = Security { peers: peers.cloned(), ..Security::default() };
        if let Some(url) = self.listen_metrics_urls.as_deref().filter(|url| urls::is_https(url)) {
            security.metrics = Some(clients.ok_or_else(|| missing("listen-metrics-urls", url))?.clone());
        }
        Ok(security)
    }

    /// Validates the flags, and returns the cluster settings. The caller must check `https://` URLs with
    /// [`ClusterFlags::security`].
    ///
    /// # Errors
    /// The first invalid flag.
    pub fn cluster(&self) -> Result<Cluster, BadFlags> {
        let (members, node) =
            members(&self.name, self.initial_cluster.as_deref(), &self.initial_cluster_token)?;
        let own = members.named(&self.name).expect("this was checked");
        let listen = self.listen_peer_urls.as_ref().unwrap_or(&own.peer_urls[0]);
        let detours = urls::detours(&self.peer_dial, &members, node).map_err(|(given, why)| match why {
            Some(why) => BadFlags::Url { flag: "peer-dial", url: given, why },
            None => BadFlags::PeerDial(given),
        })?;
        let metrics = self.listen_metrics_urls.as_ref();
        let metrics = metrics.map(|given| urls::listen(given).map_err(bad_url("listen-metrics-urls", given)));
        Ok(Cluster {
            node,
            name: self.name.clone(),
            listen: urls::listen(listen).map_err(bad_url("listen-peer-urls", listen))?,
            metrics: metrics.transpose()?,
            detours,
            fault_dir: self.fault_dir.clone(),
            is_new: true,
            adds_itself: false,
            members,
        })
    }
}

/// Parses `list`, the value of `--initial-cluster`. Returns the members, and the ID of the member called
/// `name`.
///
/// # Errors
/// The first invalid flag.
pub fn members(name: &str, list: Option<&str>, token: &str) -> Result<(Members, NodeId), BadFlags> {
    if token.contains('#') {
        return Err(BadFlags::Token(token.to_owned()));
    }
    // A single node has no peers, so any free port will do.
    let alone = format!("{name}=http://127.0.0.1:0");
    let members = Members::parse(token, list.unwrap_or(&alone))?;
    for found in members.iter().flat_map(|member| &member.peer_urls) {
        urls::host_and_port(found).map_err(bad_url("initial-cluster", found))?;
    }
    let own = members.named(name).map(|own| own.node).ok_or_else(|| {
        let known: Vec<&str> = members.iter().map(|member| &member.name[..]).collect();
        BadFlags::NotAMember { name: name.to_owned(), known: known.join(", ") }
    })?;
    Ok((members, own))
}

fn bad_url(flag: &'static str, url: &str) -> impl FnOnce(String) -> BadFlags {
    let url = url.to_owned();
    move |why| BadFlags::Url { flag, url, why }
}

/// Why a node cannot join its cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The node's identity and initial membership cannot be determined.
    #[error(transparent)]
    Place(#[from] Misplaced),
    /// The running cluster rejected the request to add this node.
    #[error("the cluster rejected a new node at {url}: {why}")]
    Rejected {
        /// The address of this node.
        url: String,
        /// The error from the last attempt.
        why: String,
    },
    /// The running cluster doesn't accept this node's credentials.
    #[error(transparent)]
    Credentials(RejectedError),
    /// A listen address cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address that couldn't be bound.
        address: SocketAddr,
        /// The system's error.
        source: std::io::Error,
    },
    /// The node cannot start.
    #[error("{}: {source}", directory.display())]
    Start {
        /// The data directory.
        directory: PathBuf,
        /// The error from starting the node.
        source: StartError,
    },
}

impl JoinError {
    /// The process exit code for this error: 254 for a wrong flag, port or data directory, 3 for corrupt
    /// data, 4 for a full disk, and 1 for anything else.
    pub fn exit_code(&self) -> u8 {
        use replica::OpenError;
        let JoinError::Start { source, .. } = self else { return 254 };
        match source {
            StartError::Directory(wal::DataDirectoryError::InUse(_))
            | StartError::Replica(OpenError::Log(wal::OpenError::WrongIdentity { .. })) => 254,
            StartError::Replica(OpenError::Log(wal::OpenError::Disk(why))) if why.is_for_lack_of_room() => {
                NO_ROOM
            }
            StartError::Replica(
                OpenError::Log(wal::OpenError::Corrupt(_)) | OpenError::Disorder | OpenError::Snapshot(_),
            ) => 3,
            _ => 1,
        }
    }
}

/// How long a replacement node waits for the old member with the same address to be removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Determines the node's identity and initial membership. A node that adds itself retries briefly if an old
/// member still has its address, because that member's removal may be in progress.
async fn find(start: &place::Start, adds_itself: bool, security: &Security) -> Result<Place, Misplaced> {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        match place::find(start, security).await {
            Err(Misplaced::Blank { .. }) if adds_itself && !start.is_new && Instant::now() < deadline => {
                sleep(Duration::from_millis(200)).await;
            }
            found => return found,
        }
    }
}

/// Determines the node's identity and initial membership. If the node is not a member and `adds_itself` is
/// set, first asks the cluster to add it.
///
/// Returns a boxed future to save build time: an `async fn` and its gRPC client would be compiled again in
/// every crate that awaits it.
#[inline(never)]
fn find_or_add<'a>(
    cluster: &'a Cluster,
    start: &'a place::Start,
    security: &'a Security,
) -> BoxFuture<'a, Result<Place, JoinError>> {
    Box::pin(async move {
        let place = match find(start, cluster.adds_itself, security).await {
            Err(Misplaced::NotAdded { url, .. }) if cluster.adds_itself => {
                let others = cluster.members.iter().filter(|member| member.name != cluster.name);
                let others: Vec<String> = others.map(|member| member.peer_urls[0].clone()).collect();
                let added = joining::add_member(&url, &others, &cluster.detours, security).await;
                added.map_err(|why| JoinError::Rejected { url, why })?;
                place::find(start, security).await?
            }
            found => found?,
        };
        Ok(place)
    })
}

/// Determines the node's identity in its cluster, opens its ports, and starts it on the current runtime.
/// `tune` can adjust the configuration just before the node starts.
///
/// The node doesn't authenticate connections that it passes to [`Hooks::connected`], so the server must call
/// [`Security::admit`] on those.
///
/// # Errors
/// The node cannot join the cluster, a port is in use, or the data directory cannot be used.
pub async fn join<M: Machine>(
    cluster: &Cluster,
    security: &Security,
    data_dir: &Path,
    client_urls: Vec<String>,
    machine: M,
    hooks: Hooks<M>,
    tune: impl FnOnce(&mut Config),
) -> Result<(NodeId, Handle<M>), JoinError> {
    let peer_urls = cluster.members.named(&cluster.name).map_or_default(|own| own.peer_urls.clone());
    let start = place::Start {
        node: cluster.node,
        name: cluster.name.clone(),
        is_new: cluster.is_new,
        members: cluster.members.clone(),
        peer_urls: peer_urls.clone(),
        detours: cluster.detours.clone(),
        data_dir: data_dir.to_owned(),
    };
    let place = find_or_add(cluster, &start, security).await?;
    let bind = |address| crate::listen(address).map_err(|source| JoinError::Listen { address, source });
    // Bind the peer port only after fetching the member list. Nodes that start together query each other for
    // the member list, and a closed port fails fast, whereas a bound but unserved port would make them wait.
    let listeners = Listeners { peers: bind(cluster.listen)?, admin: cluster.metrics.map(bind).transpose()? };
    let own = place.identity.node;
    let replica = replica::Config::new(place.identity, place.membership, SessionId(rand::random()));
    let mut config = Config::new(replica, data_dir.to_owned(), place.told);
    config.detours.clone_from(&cluster.detours);
    config.fault_dir.clone_from(&cluster.fault_dir);
    config.about = About { name: cluster.name.clone(), peer_urls, client_urls, ..About::default() };
    tune(&mut config);
    let started = crate::start(config, security, listeners, machine, hooks).await;
    let handle = started.map_err(|source| match source {
        StartError::Rejected(error) => JoinError::Credentials(error),
        source => JoinError::Start { directory: data_dir.to_owned(), source },
    })?;
    Ok((own, handle))
}
