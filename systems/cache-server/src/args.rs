//! Defines and validates the command-line flags of `cache-server`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZero;
use std::path::PathBuf;
use std::time::Duration;

use cache::map::Traits;
use cache::placement::Strategy;
use cache::store::{Limit, Policy};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, Subcommand, ValueEnum};
use node::cluster::{Cluster, ClusterFlags};
use node::credentials::{PasswordFileError, read_password};
use node::local::ClusterCommand;
use node::tls::{BadTls, Tls};
use node::{Password, Security};
use raft::Bugs;

use crate::protected_mode::is_remote;
use crate::strategy::Demands;
use crate::tls::TlsFlags;
use crate::{acl, admin};

/// The standard Redis port.
pub(crate) const DEFAULT_PORT: u16 = 6379;
/// The default name under which Sentinel clients look up the primary. Redis's example configuration and many
/// clients use it.
pub(crate) const DEFAULT_SENTINEL_NAME: &str = "mymaster";

/// The maximum replication lag in async mode, unless `--async-window` sets it.
const DEFAULT_WINDOW: Duration = Duration::from_millis(100);

/// An in-memory cache that speaks the Redis protocol.
///
/// Without --initial-cluster, it runs as a single node and writes no files. The directives of Redis are also
/// accepted as flags, such as --save "", --appendonly no and --notify-keyspace-events KEA.
#[derive(Parser, Clone, Debug)]
#[command(
    name = "cache-server",
    version,
    max_term_width = 110,
    after_help = AFTER_HELP,
    args_conflicts_with_subcommands = true
)]
pub(crate) struct Flags {
    #[command(subcommand)]
    pub(crate) action: Option<Action>,

    /// Read settings from this redis.conf, which may also be the first argument; flags take precedence
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,

    /// Port to listen on for clients without TLS; with --tls-port, 0 disables it [default: 6379; none with
    /// --tls-port]
    #[arg(long)]
    port: Option<u16>,

    /// Addresses to listen on. Clients on other hosts need a password or a certificate, unless you pass
    /// --protected-mode no
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1", num_args = 1.., value_delimiter = ' ')]
    bind: Vec<IpAddr>,

    /// Password of the user `default`, and between nodes unless there is a --peer-password-file; empty means
    /// no password. Must be the same on all nodes
    #[arg(long, value_name = "PASSWORD", env = PASSWORD, hide_env_values = true, allow_hyphen_values = true)]
    requirepass: Option<Secret>,

    /// File with the users and their permissions, in the ACL format of Redis; `ACL LOAD` and SIGHUP read it
    /// again
    #[arg(long, value_name = "FILE")]
    aclfile: Option<PathBuf>,

    /// File with the password that nodes require from each other. Must be the same on all nodes [default: the
    /// value of --requirepass]
    #[arg(long, value_name = "FILE", requires = "initial_cluster")]
    peer_password_file: Option<PathBuf>,

    /// Memory limit for keys and values, such as 100mb or 2gb; 0 is unlimited. Use the same limit on all
    /// nodes
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = bytes)]
    maxmemory: usize,

    /// Eviction policy when --maxmemory is reached: noeviction rejects writes; allkeys-lru evicts the least
    /// recently used keys, allkeys-lfu the least frequently used, and allkeys-random random keys;
    /// volatile-lru, volatile-lfu and volatile-random do the same among keys with an expiry; volatile-ttl
    /// evicts the keys that expire soonest
    #[arg(long, value_name = "POLICY", default_value_t = Policy::NoEviction)]
    maxmemory_policy: Policy,

    /// Maximum number of clients [default: as many as `ulimit -n` allows]
    #[arg(long, value_name = "N")]
    maxclients: Option<NonZero<usize>>,

    /// Memory limit for requests from clients that keep sending without reading their replies; at the limit,
    /// a client that reads nothing for 5 s is disconnected [default: 512mb, or an eighth of the memory]
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    client_query_buffer_limit: Option<usize>,

    /// Host name or IP address to advertise to clients, if they cannot reach this node at --bind
    #[arg(long, value_name = "HOST", value_parser = host, requires = "initial_cluster")]
    cluster_announce_ip: Option<String>,

    /// Port to advertise to clients, if they cannot reach this node at --port or --tls-port
    #[arg(long, alias = "cluster-announce-tls-port", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..), requires = "initial_cluster")]
    cluster_announce_port: Option<u16>,

    #[command(flatten)]
    cluster: ClusterFlags,

    /// Whether to bootstrap a new cluster or join an existing one; only used on the first start
    #[arg(long, value_name = "STATE", default_value = "new", requires = "initial_cluster")]
    initial_cluster_state: ClusterState,

    /// How a new cluster assigns shards to nodes: balanced evens out the load exactly, and ring uses
    /// consistent hashing with virtual nodes. It can't be changed later [default: the cluster's placement;
    /// balanced for a new cluster]
    #[arg(long, value_name = "STRATEGY", value_parser = strategy(), requires = "initial_cluster")]
    placement: Option<Strategy>,

    /// Create a cluster that keeps all keys in one shard, for clients that don't support Redis Cluster. It
    /// can't be changed later [default: the cluster's mode; sharded for a new cluster]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", hide_possible_values = true)]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), requires = "initial_cluster")]
    unsharded: Option<bool>,

    /// Address to listen on for Redis Sentinel clients, such as 127.0.0.1:26379; implies --unsharded
    #[arg(long, value_name = "ADDR", requires = "initial_cluster")]
    sentinel: Option<SocketAddr>,

    /// Name under which Sentinel clients look up the primary. Must be the same on all nodes
    #[arg(long, value_name = "NAME", default_value = DEFAULT_SENTINEL_NAME, value_parser = sentinel_name, requires = "sentinel")]
    sentinel_name: String,

    /// This node's share of the data, relative to the other nodes
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000), requires = "initial_cluster")]
    weight: u32,

    /// This node's failure zone, such as a rack. Copies of a key are placed in different zones where possible
    #[arg(long, value_name = "NAME", default_value = "", requires = "initial_cluster")]
    zone: String,

    /// Replication mode: sync acknowledges a write once all copies have it; async acknowledges it immediately
    /// while the replicas lag by less than --async-window, so a failover can lose recent writes. The mode is
    /// fixed when the cluster first starts, and is async only if all nodes request it [default: the cluster's
    /// mode; sync for a new cluster]
    #[arg(long, value_name = "MODE", requires = "initial_cluster")]
    replication: Option<Replication>,

    /// Maximum replication lag with --replication async, in milliseconds, up to 250. A new cluster uses the
    /// smallest value of its nodes [default: 100]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=250), requires = "initial_cluster")]
    async_window: Option<u64>,

    /// Directory for cluster metadata (which node holds which shard). Cached data is never written to disk
    /// [default: NAME.cache]
    #[arg(long, value_name = "DIR", requires = "initial_cluster")]
    data_dir: Option<PathBuf>,

    /// Enable a known bug, to check that tests detect it; repeatable
    #[arg(long, value_name = "NAME", requires = "initial_cluster")]
    bug: Vec<String>,

    #[command(flatten)]
    tls: TlsFlags,

    #[command(flatten)]
    transition: node::TransitionFlags,
}

/// The subcommands. Without one, the program runs a server.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Action {
    /// Run a cluster on this machine, and kill, pause, add or remove its nodes
    Cluster {
        /// Keep all keys in one shard and open a Sentinel port on each node, for clients that don't support
        /// Redis Cluster
        #[arg(long)]
        unsharded: bool,

        #[command(flatten)]
        command: ClusterCommand,
    },
    #[command(flatten)]
    Admin(admin::Command),
}

/// The environment variable for `--requirepass`. Unlike a flag, it does not show in the list of processes.
pub(crate) const PASSWORD: &str = "CACHE_REQUIREPASS";

/// The value of `--requirepass`, which `Debug` does not show.
#[derive(Clone)]
pub(crate) struct Secret(String);

impl Secret {
    /// The password, unless it is empty.
    pub(crate) fn text(&self) -> Option<&str> {
        (!self.0.is_empty()).then_some(&self.0)
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        Secret(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").finish_non_exhaustive()
    }
}

/// The state of the cluster when this node starts for the first time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum ClusterState {
    /// Bootstrap a new cluster from the listed nodes
    New,
    /// Join a running cluster as a new node
    Existing,
}

/// The values of `--replication`, which decides when a write is acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Replication {
    /// Acknowledge a write once all copies have it
    Sync,
    /// Acknowledge a write immediately, unless the replicas lag too far behind
    Async,
}

const AFTER_HELP: &str = "\
Settings that CONFIG SET can also change:
  --protected-mode yes|no     Deny other hosts while no login is required [default: yes]
  --tcp-keepalive SECONDS     Probe silent clients to detect dead hosts; 0 is off [default: 300]
  --timeout SECONDS           Disconnect idle clients; 0 is off [default: 0]
  --pubsub-buffer-limit SIZE  Limit the unsent messages of each subscriber [default: 32mb]

Exit codes:
  0    stopped
  3    this node's copies of the data can no longer be trusted: restart it to fetch new ones;
       or, if the error says `must be upgraded`: keep the data and start a newer version
  4    the disk is full: free up space and restart the node
  254  wrong arguments, a port in use, or the cluster rejects this node
  1    anything else, such as stopping with the last copy of a shard while other nodes run

Examples:
  cache-server cluster                three nodes on this machine
  cache-server cluster --unsharded    three nodes for clients without Redis Cluster support
  cache-server --port 6380            then: redis-cli -p 6380
  cache-server --aclfile users.acl    with lines such as:
                                      user shop on >PASSWORD ~shop:* +@all -@dangerous
  cache-server --tls-port 6380 --tls-cert-file node.crt --tls-key-file node.key \\
    --tls-ca-cert-file ca.crt
  cache-server --port 7001 --name n1 \\
    --initial-cluster n1=http://127.0.0.1:8001,n2=http://127.0.0.1:8002,n3=http://127.0.0.1:8003
  cache-server status --node 127.0.0.1:7001
  cache-server plan --node 127.0.0.1:7001 --add 1";

/// The server's validated configuration, built from the flags.
#[derive(Clone)]
pub(crate) struct Plan {
    /// The main listen address for clients. If there is both a plain and a TLS port, this is the TLS port.
    pub(crate) clients: SocketAddr,
    /// All addresses of `--bind`. The ports of `clients` and `plain` are opened on each of them.
    pub(crate) hosts: Vec<IpAddr>,
    /// The listen address for clients without TLS.
    pub(crate) plain: Option<SocketAddr>,
    /// The listen address for Sentinel clients.
    pub(crate) sentinel: Option<SocketAddr>,
    pub(crate) sentinel_name: String,
    /// The TLS settings for the `clients` and `sentinel` ports.
    pub(crate) tls: Option<Tls>,
    /// The memory limit.
    pub(crate) limit: Limit,
    /// The directory through which a test harness injects clock faults into a standalone server.
    pub(crate) fault_dir: Option<PathBuf>,
    /// The cluster that this node belongs to, if any.
    pub(crate) cluster: Option<ClusterPlan>,
    /// The password of the `default` user. An empty password is stored as `None`.
    pub(crate) password: Option<String>,
    pub(crate) acl_file: Option<PathBuf>,
    pub(crate) max_clients: Option<NonZero<usize>>,
    /// The memory limit in bytes for all clients' buffered requests (`--client-query-buffer-limit`).
    pub(crate) backlog: Option<usize>,
    /// The listen address and TLS settings for a standalone server's metrics.
    pub(crate) metrics: Option<(SocketAddr, Option<Tls>)>,
}

impl Plan {
    /// Returns the client ports that require no certificate.
    fn anonymous_ports(&self) -> impl Iterator<Item = SocketAddr> {
        let mut open = vec![self.plain];
        if self.tls.as_ref().is_none_or(Tls::admits_anonymous) {
            open.extend([Some(self.clients), self.sentinel]);
        }
        open.into_iter().flatten()
    }

    /// Whether clients on other hosts can connect without a certificate.
    pub(crate) fn is_exposed(&self) -> bool {
        self.anonymous_ports().any(is_remote)
    }

    /// Checks that other hosts can't use the peer port without credentials, if the client ports deny them.
    pub(crate) fn check_anonymous_peers(&self, is_protected: bool) -> Result<(), BadFlags> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let address = cluster.place.listen;
        match cluster.security.check_peer_port_without_users(address) {
            Err(_) if self.anonymous_ports().next().is_none() => {
                Err(BadFlags::PeersWithoutCertificate(address))
            }
            Err(_) if is_protected => Err(BadFlags::ProtectedPeerPort(address)),
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plan")
            .field("clients", &self.clients)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// The flags of a node that belongs to a cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterPlan {
    pub(crate) place: Cluster,
    pub(crate) data_dir: PathBuf,
    /// The host and port to advertise to clients, if they differ from the listen address.
    pub(crate) announced: (Option<String>, Option<u16>),
    pub(crate) traits: Traits,
    /// The value of `--placement`. If `None`, the node accepts the cluster's strategy.
    pub(crate) strategy: Option<Strategy>,
    /// True if this node requires an unsharded cluster. Otherwise it accepts the cluster's mode.
    pub(crate) unsharded: bool,
    /// The maximum replication lag (`--async-window`), or `None` for synchronous replication.
    pub(crate) window: Option<Duration>,
    pub(crate) demands: Demands,
    pub(crate) bugs: Bugs,
    pub(crate) security: Security,
    /// The peer password, hashed like an ACL password so that it can be compared with the users' passwords.
    pub(crate) peer_password: Option<acl::Password>,
}

impl ClusterPlan {
    /// Checks that clients can't bypass their permissions by connecting to the peer port.
    pub(crate) fn check_peer_port(&self) -> Result<(), BadFlags> {
        self.security
            .check_peer_port(self.place.listen)
            .map_err(|_| BadFlags::OpenPeerPort(self.place.listen))
    }
}

/// Why the flags are invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadFlags {
    #[error(transparent)]
    Cluster(#[from] node::cluster::BadFlags),
    #[error(transparent)]
    Tls(#[from] BadTls),
    #[error(transparent)]
    Transition(#[from] node::TransitionFlagsError),
    #[error("--initial-cluster-state existing: --initial-cluster lists no other node to contact")]
    NoOther,
    #[error(
        "--placement ring: an unsharded cluster has only one shard to place\n  hint: remove --placement, or \
         remove --unsharded and --sentinel"
    )]
    UnshardedRing,
    #[error("--unsharded no: --sentinel requires an unsharded cluster\n  hint: remove one of the two flags")]
    ShardedSentinel,
    #[error("--peer-password-file: {0}")]
    PeerPassword(#[from] PasswordFileError),
    #[error(
        "users are configured, but other hosts could bypass them by joining the cluster at the peer port {0}; \
         give all nodes the same --peer-password-file"
    )]
    OpenPeerPort(SocketAddr),
    #[error(
        "protected mode is on, but other hosts could read and change all data through the peer port {0}\n  hint: \
         give all nodes the same --requirepass or --peer-password-file, use TLS between nodes, or pass \
         --protected-mode no if you trust the whole network"
    )]
    ProtectedPeerPort(SocketAddr),
    #[error(
        "clients need a certificate, but other hosts could read and change all data through the peer port {0}\n  \
         hint: use --tls-cluster yes, or give all nodes the same --peer-password-file"
    )]
    PeersWithoutCertificate(SocketAddr),
    #[error("--bug: {0}")]
    Bug(String),
}

impl Flags {
    /// Validates the flags, loads the TLS certificates, and returns the server's configuration. Opens no
    /// sockets.
    pub(crate) fn plan(&self) -> Result<Plan, BadFlags> {
        let ports = self.tls.load(&self.cluster)?;
        // Advertise the first address that other hosts can reach, if there is one.
        let host = self.bind.iter().min_by_key(|host| host.to_canonical().is_loopback());
        let host = *host.expect("the flag has a default value");
        let at = |port| SocketAddr::new(host, port);
        let (clients, plain, tls) = if let Some((port, tls)) = ports.clients {
            (at(port), self.port.filter(|port| *port != 0).map(at), Some(tls))
        } else {
            let clients = at(self.port.unwrap_or(DEFAULT_PORT));
            (clients, Some(clients), None)
        };
        let limit = Limit { bytes: self.maxmemory, policy: self.maxmemory_policy };
        let password = self.requirepass.as_ref().and_then(Secret::text).map(str::to_owned);
        let mut place = self.cluster.cluster()?;
        let plan = Plan {
            clients,
            hosts: self.bind.clone(),
            plain,
            sentinel: self.sentinel,
            sentinel_name: self.sentinel_name.clone(),
            tls,
            limit,
            fault_dir: None,
            cluster: None,
            password,
            acl_file: self.aclfile.clone(),
            max_clients: self.maxclients,
            backlog: self.client_query_buffer_limit,
            metrics: None,
        };
        if self.cluster.is_alone() {
            let metrics = place.metrics.map(|address| (address, ports.node.metrics));
            return Ok(Plan { fault_dir: place.fault_dir, metrics, ..plan });
        }
        let data_dir = self.data_dir.clone();
        let data_dir = data_dir.unwrap_or_else(|| PathBuf::from(format!("{}.cache", place.name)));
        place.is_new = self.initial_cluster_state == ClusterState::New;
        place.adds_itself = true;
        if !place.is_new && place.members.iter().count() == 1 {
            return Err(BadFlags::NoOther);
        }
        if self.unsharded == Some(false) && self.sentinel.is_some() {
            return Err(BadFlags::ShardedSentinel);
        }
        let unsharded = self.unsharded == Some(true) || self.sentinel.is_some();
        if unsharded && self.placement == Some(Strategy::Ring) {
            return Err(BadFlags::UnshardedRing);
        }
        let traits = Traits { weight: self.weight, zone: self.zone.clone() };
        let given_window = self.async_window.map(Duration::from_millis);
        let window =
            (self.replication == Some(Replication::Async)).then(|| given_window.unwrap_or(DEFAULT_WINDOW));
        let demands = Demands {
            is_sharded: self.unsharded == Some(false),
            is_sync: self.replication == Some(Replication::Sync),
            max_window: given_window,
        };
        let bugs = bugs(&self.bug)?;
        let announced = (self.cluster_announce_ip.clone(), self.cluster_announce_port);
        let mut security = ports.node;
        let peer_password = match &self.peer_password_file {
            Some(path) => Some(read_password(path)?),
            None => plan.password.clone(),
        };
        security.password = peer_password.as_deref().map_or(Password::NONE, Password::new);
        self.transition.apply(&mut security)?;
        let cluster = ClusterPlan {
            place,
            data_dir,
            announced,
            traits,
            strategy: self.placement,
            unsharded,
            window,
            demands,
            bugs,
            security,
            peer_password: peer_password.map(acl::Password::new),
        };
        Ok(Plan { cluster: Some(cluster), ..plan })
    }
}

/// Validates a host name or IP address, and strips the brackets from an IPv6 address.
fn host(text: &str) -> Result<String, &'static str> {
    let plain = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    if plain.parse::<IpAddr>().is_ok() || is_name(text) {
        Ok(plain.to_owned())
    } else {
        Err("expected a host name or an IP address, without a port")
    }
}

/// Validates `--sentinel-name`. It can't contain spaces or commas, because clients split Sentinel's events
/// and `INFO` at them.
fn sentinel_name(text: &str) -> Result<String, &'static str> {
    if is_name(text) { Ok(text.to_owned()) } else { Err("expected letters, digits, `.`, `-` and `_`") }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
}

/// Parses the name of a placement strategy.
fn strategy() -> impl TypedValueParser<Value = Strategy> {
    let names = PossibleValuesParser::new(Strategy::ALL.iter().map(|strategy| strategy.name()));
    names.map(|name| Strategy::from_name(&name).expect("the parser accepts only these names"))
}

/// Parses a number of bytes.
fn bytes(text: &str) -> Result<usize, &'static str> {
    usize::try_from(node::size(text)?).map_err(|_| "too large")
}

#[cfg(feature = "bugs")]
fn bugs(names: &[String]) -> Result<Bugs, BadFlags> {
    Bugs::from_names(&cache::bug::supported(), names).map_err(|why| BadFlags::Bug(why.to_string()))
}

#[cfg(not(feature = "bugs"))]
fn bugs(names: &[String]) -> Result<Bugs, BadFlags> {
    match names.first() {
        None => Ok(Bugs::none()),
        Some(name) => Err(BadFlags::Bug(format!("{name}: this build has no bugs to enable"))),
    }
}

#[cfg(test)]
mod tests {
    use raft::NodeId;

    use super::*;

    const THREE: &str = "n1=http://127.0.0.1:1,n2=http://127.0.0.1:2,n3=http://127.0.0.1:3";

    fn plan(flags: &[&str]) -> Result<Plan, BadFlags> {
        Flags::try_parse_from(std::iter::once(&"cache-server").chain(flags)).unwrap().plan()
    }

    #[test]
    fn one_process_needs_no_flags() {
        let plan = plan(&[]).unwrap();
        assert_eq!(plan.clients, "127.0.0.1:6379".parse().unwrap());
        assert!(plan.cluster.is_none());
    }

    #[test]
    fn memory_limit_has_the_units_of_redis() {
        let limit = |flags: &[&str]| plan(flags).unwrap().limit;
        for (text, expected) in
            [("0", 0), ("1500", 1500), ("100mb", 104_857_600), ("2GB", 2 << 30), ("3k", 3000)]
        {
            assert_eq!(limit(&["--maxmemory", text]).bytes, expected, "{text}");
        }
        assert_eq!(limit(&["--maxmemory-policy", "volatile-ttl"]).policy, Policy::VolatileTtl);
        for text in ["", "mb", "100tb", "-1", "99999999999gb"] {
            assert!(bytes(text).is_err(), "{text}");
        }
        let cluster = ["--name", "n1", "--initial-cluster", THREE, "--maxmemory", "1gb"];
        assert_eq!(plan(&cluster).unwrap().limit.bytes, 1 << 30);
    }

    #[test]
    fn node_of_a_cluster_listens_where_the_list_says() {
        let plan = plan(&["--name", "n2", "--initial-cluster", THREE]).unwrap().cluster.unwrap();
        assert_eq!((plan.place.node, plan.place.listen.port()), (NodeId(2), 2));
        assert_eq!((plan.data_dir, plan.window), (PathBuf::from("n2.cache"), None));
    }

    #[test]
    fn announced_host_has_no_port() {
        for (text, expected) in [("cache.example", "cache.example"), ("[::1]", "::1"), ("::1", "::1")] {
            assert_eq!(host(text).as_deref(), Ok(expected));
        }
        for text in ["", "a b", "a:7001", "127.0.0.1:7001", "http://a"] {
            assert!(host(text).is_err(), "{text}");
        }
    }

    #[test]
    fn async_mode_has_a_window() {
        let window = |flags: &[&str]| {
            let flags = [&["--name", "n1", "--initial-cluster", THREE, "--replication"], flags].concat();
            plan(&flags).unwrap().cluster.unwrap().window
        };
        assert_eq!(window(&["async"]), Some(Duration::from_millis(100)));
        assert_eq!(window(&["async", "--async-window", "5"]), Some(Duration::from_millis(5)));
        assert_eq!(window(&["sync", "--async-window", "5"]), None);
    }

    #[test]
    fn password_is_not_shown_and_not_empty() {
        let flags = ["cache-server", "--name", "n1", "--initial-cluster", THREE, "--requirepass", "-sesame"];
        let flags = Flags::try_parse_from(flags).unwrap();
        assert_eq!(flags.plan().unwrap().password.as_deref(), Some("-sesame"));
        assert!(!format!("{flags:?} {:?}", flags.plan()).contains("sesame"));
        assert_eq!(plan(&["--requirepass", ""]).unwrap().password, None);
    }

    #[test]
    fn peer_port_needs_a_password_unless_it_is_loopback() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "sesame\r\n").unwrap();
        let cluster = |flags: &[&str]| {
            plan(&[&["--name", "n1", "--initial-cluster", THREE], flags].concat()).unwrap().cluster.unwrap()
        };
        let exposed = "--listen-peer-urls=http://0.0.0.0:1";
        assert!(cluster(&[]).check_peer_port().is_ok());
        assert!(matches!(cluster(&[exposed]).check_peer_port(), Err(BadFlags::OpenPeerPort(_))));

        // `--requirepass` and `--peer-password-file` must give the same peer password digest, so that a
        // cluster can switch between them in a rolling restart.
        let from_flag = cluster(&[exposed, "--requirepass", "sesame"]);
        let from_file =
            cluster(&[exposed, "--requirepass=other", "--peer-password-file", file.path().to_str().unwrap()]);
        assert!(from_flag.check_peer_port().is_ok() && from_file.check_peer_port().is_ok());
        assert_eq!(from_flag.security.password.digest(), from_file.security.password.digest());
    }

    #[test]
    fn peer_port_is_as_closed_as_the_client_ports() {
        let check = |flags: &[&str], is_protected| {
            let flags = [&["--name", "n1", "--initial-cluster", THREE], flags].concat();
            plan(&flags).unwrap().check_anonymous_peers(is_protected)
        };
        let exposed = "--listen-peer-urls=http://0.0.0.0:1";
        assert!(matches!(check(&[exposed], true), Err(BadFlags::ProtectedPeerPort(_))));
        assert!(check(&[exposed], false).is_ok());
        assert!(check(&[exposed, "--requirepass=sesame"], true).is_ok());
        assert!(check(&["--bind=0.0.0.0"], true).is_ok());
    }

    #[test]
    fn protected_mode_covers_the_sentinel_port() {
        let plan =
            |address| plan(&["--name", "n1", "--initial-cluster", THREE, "--sentinel", address]).unwrap();
        assert!(plan("0.0.0.0:26379").is_exposed());
        assert!(!plan("127.0.0.1:26379").is_exposed());
    }

    #[test]
    fn wrong_flag_is_named() {
        let said = |flags: &[&str]| {
            plan(&[&["--name", "n1", "--initial-cluster", THREE], flags].concat()).unwrap_err().to_string()
        };
        assert!(said(&["--peer-dial", "n1=http://127.0.0.1:9"]).starts_with("--peer-dial n1="));
        assert!(said(&["--listen-peer-urls", "127.0.0.1:1"]).contains("http://host:port"));
        assert!(said(&["--bug", "off-by-one"]).contains("off-by-one"));
        assert!(said(&["--unsharded", "--placement", "ring"]).starts_with("--placement ring: "));
        assert!(said(&["--unsharded", "no", "--sentinel", "127.0.0.1:1"]).starts_with("--unsharded no: "));
        let other = plan(&["--initial-cluster", THREE]).unwrap_err().to_string();
        assert_eq!(other, "--name default: not in --initial-cluster, which lists n1, n2, n3");
        let alone = Flags::try_parse_from(["cache-server", "--bug", "keep-tail"]).unwrap_err().to_string();
        assert!(alone.contains("--initial-cluster"), "{alone}");
    }
}
