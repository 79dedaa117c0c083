//! The flags of a server that is a node of a cluster, and how it joins and starts.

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
use crate::password::Password;
use crate::place::{self, Misplaced, Place};
use crate::security::Security;
use crate::start::{Hooks, StartError, start_secured};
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

/// A node of a cluster, as described by its flags.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Its number.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// All nodes.
    pub members: Members,
    /// Listen address for peers.
    pub listen: SocketAddr,
    /// Listen address for metrics and health.
    pub metrics: Option<SocketAddr>,
    /// Maps a node's address to the one to dial instead.
    pub detours: BTreeMap<String, Uri>,
    /// The folder through which a testbed makes this node's clocks and disk fail.
    pub fault_dir: Option<PathBuf>,
    /// Whether the cluster is new. Otherwise it is running, and has added this node.
    pub is_new: bool,
    /// Whether this node adds itself to a running cluster that does not have it yet.
    pub adds_itself: bool,
}

/// An invalid flag.
#[derive(Debug, thiserror::Error)]
pub enum BadFlags {
    /// The list of nodes is invalid.
    #[error("--initial-cluster: {0}")]
    Members(#[from] BadMembers),
    /// This node is not in the list.
    #[error("--name {name}: not in --initial-cluster, which lists {known}")]
    NotAMember {
        /// Its name.
        name: String,
        /// The names in the list.
        known: String,
    },
    /// An address is invalid.
    #[error("--{flag} {url}: {why}")]
    Url {
        /// The flag.
        flag: &'static str,
        /// The address.
        url: String,
        /// What is wrong with it.
        why: String,
    },
    /// The rule does not name another node and its address.
    #[error("--peer-dial {0}: must be NAME=URL, with the name of another node in --initial-cluster")]
    PeerDial(String),
    /// `#` separates the name from the suffix that a recovery adds.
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

    /// Whether an address of a peer port asks for TLS.
    pub fn has_https_peers(&self) -> bool {
        self.https_peer().is_some()
    }

    /// The first address of a peer port that asks for TLS, and its flag.
    fn https_peer(&self) -> Option<(&'static str, &str)> {
        let items = self.initial_cluster.iter().flat_map(|list| list.split(','));
        let listed = items.filter_map(|item| Some(("initial-cluster", item.split_once('=')?.1)));
        let own = self.listen_peer_urls.as_deref().map(|url| ("listen-peer-urls", url));
        listed.chain(own).find(|(_, url)| urls::is_https(url))
    }

    /// The security of a node with TLS between nodes if there is `peers`. The address for metrics gets the
    /// TLS of `clients` if it begins with `https://`. `needed` names the flags that give a certificate.
    ///
    /// # Errors
    /// An address asks for TLS, and there is none.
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

    /// Checks the flags of a server without TLS, as far as that is possible without I/O.
    ///
    /// # Errors
    /// The first invalid flag.
    pub fn cluster(&self) -> Result<Cluster, BadFlags> {
        let metrics = self.listen_metrics_urls.as_deref().filter(|url| urls::is_https(url));
        if let Some((flag, url)) = self.https_peer().or(metrics.map(|url| ("listen-metrics-urls", url))) {
            let why = "this server does not support TLS; use http://".to_owned();
            return Err(BadFlags::Url { flag, url: url.to_owned(), why });
        }
        self.cluster_of_any_scheme()
    }

    /// Like [`ClusterFlags::cluster`], for a server that leaves `https://` to [`ClusterFlags::security`].
    ///
    /// # Errors
    /// The first invalid flag.
    pub fn cluster_of_any_scheme(&self) -> Result<Cluster, BadFlags> {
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

/// The members that `--initial-cluster` lists, and the number of the one with this name.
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
    /// Its place cannot be determined.
    #[error(transparent)]
    Place(#[from] Misplaced),
    /// The running cluster does not add this node.
    #[error("the cluster rejected a new node at {url}: {why}")]
    Refused {
        /// The address of this node.
        url: String,
        /// The last answer.
        why: String,
    },
    /// A port is in use, or must not be used.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        source: std::io::Error,
    },
    /// The node cannot start.
    #[error("{}: {source}", folder.display())]
    Start {
        /// The data folder.
        folder: PathBuf,
        /// The reason.
        source: StartError,
    },
}

impl JoinError {
    /// The exit code of a server that fails to start for this reason: 254 for wrong flags, ports or folder, 3
    /// for damaged data, 4 for a full disk, 1 for anything else.
    pub fn exit_code(&self) -> u8 {
        use replica::OpenError;
        let JoinError::Start { source, .. } = self else { return 254 };
        match source {
            StartError::Folder(wal::FolderError::InUse(_))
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

/// How long a new node waits until the node that had its address has left.
const LEAVING: Duration = Duration::from_secs(5);

/// Finds the place of a node. An operator may replace a node that has yet to leave: its removal was accepted.
async fn find(start: &place::Start, adds_itself: bool, security: &Security) -> Result<Place, Misplaced> {
    let deadline = Instant::now() + LEAVING;
    loop {
        match place::find_secured(start, security).await {
            Err(Misplaced::Blank { .. }) if adds_itself && !start.is_new && Instant::now() < deadline => {
                sleep(Duration::from_millis(200)).await;
            }
            found => return found,
        }
    }
}

/// Finds the place of a node, after adding the node to the cluster if necessary and allowed.
///
/// The body of an `async fn` is compiled in each crate that awaits it. Boxing keeps this gRPC client out of
/// the servers.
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
                added.map_err(|why| JoinError::Refused { url, why })?;
                place::find_secured(start, security).await?
            }
            found => found?,
        };
        Ok(place)
    })
}

/// Determines the node's place in its cluster, opens its ports, and starts it on the current runtime. `tune`
/// may change the settings before.
///
/// # Errors
/// The node has no place in the cluster, a port is in use, or its data cannot be used.
pub async fn join<M: Machine>(
    cluster: &Cluster,
    data_dir: &Path,
    client_urls: Vec<String>,
    machine: M,
    hooks: Hooks<M>,
    tune: impl FnOnce(&mut Config),
) -> Result<(NodeId, Handle<M>), JoinError> {
    join_with_password(cluster, Password::NONE, data_dir, client_urls, machine, hooks, tune).await
}

/// Like [`join`], in a cluster whose nodes refuse callers without this password. Connections that are passed
/// to [`Hooks::connected`] are not checked: the server does that, with [`Password::check`].
///
/// # Errors
/// As for [`join`]; or the node starts for the first time, and the running nodes have another password.
pub async fn join_with_password<M: Machine>(
    cluster: &Cluster,
    password: Password,
    data_dir: &Path,
    client_urls: Vec<String>,
    machine: M,
    hooks: Hooks<M>,
    tune: impl FnOnce(&mut Config),
) -> Result<(NodeId, Handle<M>), JoinError> {
    let security = Security { password, ..Security::default() };
    join_secured(cluster, &security, data_dir, client_urls, machine, hooks, tune).await
}

/// Like [`join_with_password`], with a password or TLS.
///
/// # Errors
/// As for [`join_with_password`].
pub async fn join_secured<M: Machine>(
    cluster: &Cluster,
    security: &Security,
    data_dir: &Path,
    client_urls: Vec<String>,
    machine: M,
    hooks: Hooks<M>,
    tune: impl FnOnce(&mut Config),
) -> Result<(NodeId, Handle<M>), JoinError> {
    let peer_urls = cluster.members.named(&cluster.name).map(|own| own.peer_urls.clone()).unwrap_or_default();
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
    // The port opens only now: other nodes that start at the same time ask this one for members, and get a
    // quick refusal while it is not listening.
    let listeners = Listeners { peers: bind(cluster.listen)?, admin: cluster.metrics.map(bind).transpose()? };
    let own = place.identity.node;
    let replica = replica::Config::new(place.identity, place.membership, SessionId(rand::random()));
    let mut config = Config::new(replica, data_dir.to_owned(), place.told);
    config.detours.clone_from(&cluster.detours);
    config.fault_dir.clone_from(&cluster.fault_dir);
    config.about = About { name: cluster.name.clone(), peer_urls, client_urls, ..About::default() };
    tune(&mut config);
    let started = start_secured(config, security, listeners, machine, hooks).await;
    let handle = started.map_err(|source| JoinError::Start { folder: data_dir.to_owned(), source })?;
    Ok((own, handle))
}
