//! The command-line flags, which are a subset of etcd's plus some of our own. They are validated before the
//! node uses the disk or the network.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{BoolishValueParser, RangedU64ValueParser};
use clap::{ArgAction, Parser, Subcommand, ValueEnum};
use kv::Retention;
use node::members::{BadMembers, Members};
use node::urls;
use raft::{Bugs, Lease, NodeId};
use tonic::transport::Uri;
use wal::Identity;

use crate::auth::AuthFlags;
use crate::configuration::Sources;
use crate::limits::{Limits, Quota};
use crate::recover::Recover;
use crate::rejection::MAX_REQUEST;
use crate::storage::StorageFlags;
use crate::tls::TlsFlags;

const SNAPSHOT_COUNT: u64 = 10_000;
/// The minimum ratio of the election timeout to the heartbeat interval, as in etcd.
pub(crate) const MIN_HEARTBEATS: u64 = 5;

/// One node of a replicated key-value store with the etcd v3 API.
///
/// The flags are a subset of etcd's, plus a few extra ones. As in etcd, each flag has an environment
/// variable, such as `ETCD_NAME` for --name. etcd's other flags for tuning and logging are accepted with a
/// warning. Without flags, the node runs as a single-node cluster, listens on etcd's default ports, and
/// stores its data in ./default.raft.
#[derive(Parser)]
#[command(name = "raft-node", version, after_help = AFTER_HELP, max_term_width = 110, args_override_self = true)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub(crate) struct CommandLine {
    /// The subcommand; none to run a node.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// The node to run.
    #[command(flatten)]
    pub(crate) args: Args,
    #[command(flatten)]
    pub(crate) storage: StorageFlags,
    #[command(flatten)]
    pub(crate) tls: TlsFlags,
    #[command(flatten)]
    pub(crate) auth: AuthFlags,
    #[command(flatten)]
    pub(crate) transition: node::TransitionFlags,
    // `configuration::resolve` reads these flags before the command line is parsed.
    #[command(flatten)]
    sources: Sources,
}

/// The subcommands.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Recover from lost quorum: start a new cluster from the data of an old one.
    ///
    /// Use this when a cluster has permanently lost more than half of its voters. It reads the data directory
    /// of a surviving node, which must not be running, or a file written by `etcdctl snapshot save`. If
    /// several nodes survive, choose the one whose last entry has the highest term and, on a tie, the highest
    /// index. Without --data-dir, the command prints that entry and writes nothing.
    Recover(Recover),
    /// Run a cluster on this machine, and kill, pause, add or remove its nodes
    #[cfg(feature = "commands")]
    Cluster {
        #[command(flatten)]
        command: node::local::ClusterCommand,
        #[command(flatten)]
        login: crate::commands::LoginFlags,
    },
    /// Show the role, term and commit index of every member
    #[cfg(feature = "commands")]
    Status(crate::commands::Status),
}

/// The flags of a node.
#[derive(Parser, Clone, Debug)]
pub(crate) struct Args {
    /// This node's name in --initial-cluster
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(crate) name: String,

    /// All nodes of the cluster and their peer addresses
    ///
    /// All nodes of a new cluster need the same list, because nodes are numbered by the alphabetical order of
    /// their names. A node that joins a running cluster asks the listed nodes for the current members. A node
    /// that already has data uses the members in its log instead. [default: a single-node cluster at
    /// --initial-advertise-peer-urls]
    #[arg(long, value_name = "NAME=URL,…")]
    pub(crate) initial_cluster: Option<String>,

    /// Cluster name; nodes with different cluster names reject each other's connections
    #[arg(long, value_name = "TEXT", default_value = "etcd-cluster")]
    pub(crate) initial_cluster_token: String,

    /// Whether to bootstrap a new cluster or join an existing one; only used on the first start
    #[arg(long, value_name = "STATE", default_value = "new")]
    pub(crate) initial_cluster_state: ClusterState,

    /// Addresses to listen on for client traffic
    #[arg(long, value_name = "URL,…", value_delimiter = ',', default_value = "http://127.0.0.1:2379")]
    pub(crate) listen_client_urls: Vec<String>,

    /// Addresses of this node to advertise to clients [default: same as --listen-client-urls]
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub(crate) advertise_client_urls: Vec<String>,

    /// Address to listen on for peer traffic
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:2380")]
    pub(crate) listen_peer_urls: String,

    /// Addresses of this node to advertise to its peers [default: its entry in --initial-cluster, or
    /// --listen-peer-urls without that flag]
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub(crate) initial_advertise_peer_urls: Vec<String>,

    /// Address to listen on for HTTP metrics and health checks [default: none]
    #[arg(long, value_name = "URL")]
    pub(crate) listen_metrics_urls: Option<String>,

    /// This node's data directory, which is created if missing [default: NAME.raft]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// Interval between a leader's heartbeats, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=60_000))]
    pub(crate) heartbeat_interval: u64,

    /// Delay to add to every disk sync, in milliseconds; for benchmarks only
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=10_000))]
    pub(crate) sync_delay: u64,

    /// What happens to unsynced writes when this process is killed; for tests
    #[arg(long, value_name = "KIND", default_value = "real")]
    pub(crate) disk: Disk,

    /// Directory through which a test harness injects clock and disk faults; for tests
    #[arg(long, value_name = "DIR", hide = true)]
    pub(crate) fault_dir: Option<PathBuf>,

    /// Time without a leader before a node starts an election, in milliseconds; the actual timeout is
    /// randomized between this value and twice this value. If --heartbeat-interval is above 60, the default
    /// is 1000 or five heartbeats, whichever is longer
    #[arg(long, value_name = "MS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(5..=600_000))]
    pub(crate) election_timeout: u64,

    /// Serve reads under a leader lease, assuming that no clock drifts by more than this many parts per
    /// thousand
    ///
    /// The leader then does not need to contact a quorum for each read. All nodes must have the same
    /// --election-timeout, and their clocks must stay within this bound. [default: no leases]
    #[arg(long, value_name = "THOUSANDTHS", value_parser = clap::value_parser!(u32).range(0..=400))]
    pub(crate) read_lease: Option<u32>,

    /// Number of log entries between snapshots; older entries are removed after each snapshot. 0 selects the
    /// default
    #[arg(long, value_name = "ENTRIES", default_value_t = SNAPSHOT_COUNT)]
    pub(crate) snapshot_count: u64,

    /// Number of log entries to retain before a snapshot, so that a node that was down briefly can catch up
    /// without fetching the snapshot
    #[arg(long, value_name = "ENTRIES", default_value_t = 5_000)]
    pub(crate) snapshot_catchup_entries: u64,

    /// Chunk size for snapshot transfers, in bytes; chunks below 128 KiB are fetched one at a time
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 10, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    pub(crate) snapshot_piece: u32,

    /// Store size at which writes are rejected and the NOSPACE alarm is raised, in bytes; a negative value is
    /// unlimited, and 0 selects 2 GiB, or no limit in a cluster that release 0.1.6 or earlier created
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_negative_numbers = true)]
    pub(crate) quota_backend_bytes: i64,

    /// Maximum size of a write request, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = MAX_REQUEST)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=32 << 20))]
    pub(crate) max_request_bytes: usize,

    /// Maximum number of operations in a transaction
    #[arg(long, value_name = "COUNT", default_value_t = kv::check::MAX_OPS)]
    pub(crate) max_txn_ops: usize,

    /// Whether the client port also serves the API as JSON over HTTP
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_value = "true", default_missing_value = "true")]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub(crate) enable_grpc_gateway: bool,

    /// Whether --auto-compaction-retention is a duration or a number of revisions
    #[arg(long, value_name = "MODE", default_value = "periodic")]
    pub(crate) auto_compaction_mode: CompactionMode,

    /// How much history to retain: a duration such as 30m (a bare number means hours), or a number of
    /// revisions; 0 retains everything
    #[arg(long, value_name = "AMOUNT", default_value = "0")]
    pub(crate) auto_compaction_retention: String,

    /// Interval between progress notifications, for watches that request them
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = duration)]
    #[arg(alias = "experimental-watch-progress-notify-interval")]
    pub(crate) watch_progress_notify_interval: Duration,

    /// Connect to a peer at this address instead of its address in --initial-cluster; repeatable
    #[arg(long, value_name = "NAME=URL")]
    pub(crate) peer_dial: Vec<String>,

    /// Enable a known bug, to check that tests detect it; repeatable
    #[arg(long, value_name = "NAME")]
    pub(crate) bug: Vec<String>,

    /// Log level; logs go to standard error
    ///
    /// One of off, error, warn, info, debug and trace, optionally per module: `info,raft_node=debug`. The
    /// `RUST_LOG` environment variable takes precedence.
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub(crate) log_level: String,

    /// Log format
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub(crate) log_format: LogFormat,
}

const AFTER_HELP: &str = "\
Exit codes:
  0    stopped (SIGINT, SIGTERM), or removed from the cluster
  3    data is damaged or lost: remove this member and add a new one;
       or, if the error says `must be upgraded`: keep the data and start a newer version
  4    the disk is full, but the data is intact: free up space and restart the node
  254  wrong arguments, a port in use, another node's data, or the cluster rejects this node
  1    anything else

Examples:
  raft-node cluster           three nodes on this machine
  raft-node                   one node; then: etcdctl put greeting hello
  raft-node --name n1 --initial-cluster n1=http://127.0.0.1:2380,n2=http://127.0.0.1:2480 \\
    --listen-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380";

/// Whether the cluster is new.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum ClusterState {
    /// All listed nodes form a new cluster.
    New,
    /// Join a running cluster that has already added this node as a member.
    Existing,
}

/// What the amount of history that is kept means.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum CompactionMode {
    /// A duration.
    Periodic,
    /// A number of revisions.
    Revision,
}

/// What a kill does to unsynced writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Disk {
    /// The kernel keeps them, as usual.
    Real,
    /// They are lost, which reveals a missing fsync.
    Lossy,
}

/// The format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

/// A node's settings, validated as far as possible without I/O.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// This node's ID. It is only meaningful when bootstrapping a new cluster.
    pub(crate) node: NodeId,
    /// This node's name.
    pub(crate) name: String,
    /// Whether the cluster is new.
    pub(crate) state: ClusterState,
    /// The initial members of a new cluster, or the nodes to contact in order to join an existing cluster.
    pub(crate) members: Members,
    /// Listen addresses for clients.
    pub(crate) client_listen: Vec<Listen>,
    /// The addresses that are advertised to clients.
    pub(crate) client_urls: Vec<String>,
    /// Listen address for the other nodes.
    pub(crate) peer_listen: Listen,
    /// The addresses that are advertised to peers.
    pub(crate) peer_urls: Vec<String>,
    /// The overrides from `--peer-dial`, which map a peer's advertised address to the address to dial.
    pub(crate) detours: BTreeMap<String, Uri>,
    /// An artificial delay that is added to every disk sync.
    pub(crate) sync_delay: Duration,
    /// Whether unsynced writes survive when the process is killed.
    pub(crate) disk: Disk,
    /// The directory through which a testbed injects clock and disk faults.
    pub(crate) fault_dir: Option<PathBuf>,
    /// Listen address for metrics and health.
    pub(crate) metrics_listen: Option<Listen>,
    /// The data directory.
    pub(crate) data_dir: PathBuf,
    /// The interval between a leader's heartbeats.
    pub(crate) heartbeat: Duration,
    /// The shortest and the longest election timeout.
    pub(crate) election: (Duration, Duration),
    /// The leader lease for reads, or `None` if each read is confirmed with a quorum.
    pub(crate) lease: Option<Lease>,
    /// The number of entries after which a snapshot is taken.
    pub(crate) snapshot_every: u64,
    /// The number of log entries to keep behind the latest snapshot, so that a lagging follower can catch up
    /// from the log.
    pub(crate) tail: u64,
    /// The size in bytes of the chunks in which a snapshot is transferred to a follower.
    pub(crate) snapshot_piece: usize,
    /// The limits on the size of the store and of requests.
    pub(crate) limits: Limits,
    /// True if the client port serves the API as JSON too.
    pub(crate) has_gateway: bool,
    /// The amount of history that automatic compaction keeps, or `None` to keep all history.
    pub(crate) retention: Option<Retention>,
    /// The interval between a watch's progress notifications.
    pub(crate) progress_every: Duration,
    /// The bugs to enable.
    pub(crate) bugs: Bugs,
}

/// A listen address, and the flag's value that it came from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listen {
    /// The URL as it was given on the command line.
    pub(crate) url: String,
    /// The socket address to bind.
    pub(crate) address: SocketAddr,
}

/// An invalid flag.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadArgs {
    /// The list of nodes is invalid.
    #[error("--initial-cluster: {0}")]
    Members(#[from] BadMembers),
    /// This node's name isn't in `--initial-cluster`.
    #[error("--name {name}: not in --initial-cluster, which lists {known}")]
    NotAMember {
        /// The value of `--name`.
        name: String,
        /// The node names in `--initial-cluster`, separated by commas.
        known: String,
    },
    /// Two flags give different addresses for this node.
    #[error(
        "--initial-cluster says that {name} is at {listed}, but --initial-advertise-peer-urls says \
         {advertised}"
    )]
    Contradiction {
        /// The node's name.
        name: String,
        /// The addresses in --initial-cluster.
        listed: String,
        /// The addresses in --initial-advertise-peer-urls.
        advertised: String,
    },
    /// An address is invalid.
    #[error("--{flag} {url}: {why}")]
    Url {
        /// The name of the flag with the invalid URL, without the leading dashes.
        flag: &'static str,
        /// The flag's value.
        url: String,
        /// The reason why the address is invalid.
        why: String,
    },
    /// A `--peer-dial` value isn't `NAME=URL` with the name of another node.
    #[error("--peer-dial {0}: must be NAME=URL, with the name of another node in --initial-cluster")]
    PeerDial(String),
    /// The election timeout is so short that followers could replace a healthy leader.
    #[error("--election-timeout {election} is less than five times --heartbeat-interval {heartbeat}")]
    ShortElectionTimeout {
        /// The election timeout in milliseconds.
        election: u64,
        /// The heartbeat interval in milliseconds.
        heartbeat: u64,
    },
    /// The node should join an existing cluster, but has no other node to contact.
    #[error("--initial-cluster-state existing: --initial-cluster lists no other node to contact")]
    NoOtherNode,
    /// The cluster token contains `#`, which is reserved for the suffix that `recover` adds.
    #[error("--initial-cluster-token {0}: must not contain `#`, which marks recovered clusters")]
    Token(String),
    /// The log level is invalid.
    #[error(
        "--log-level {given}: `{word}` is not a log level; use one of {}, or set a level per module, such \
         as raft_node=debug",
        LEVELS.join(", ")
    )]
    LogLevel {
        /// The flag's value.
        given: String,
        /// The invalid part of the value.
        word: String,
    },
    /// The value of `--auto-compaction-retention` is invalid. The fields are the value and the reason.
    #[error("--auto-compaction-retention {0}: {1}")]
    Retention(String, &'static str),
    /// The value of `--bug` is unknown, or this build doesn't include the deliberate bugs.
    #[error("--bug: {0}")]
    Bug(String),
}

/// The log levels, from least to most verbose.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Validates `--log-level`. Without this check, the log filter would treat a misspelled level as a module
/// name, and log only that module.
fn log_level(given: &str) -> Result<(), BadArgs> {
    let bad = |word: &str| BadArgs::LogLevel { given: given.to_owned(), word: word.to_owned() };
    for directive in given.split(',') {
        let level = directive.rsplit_once('=').map_or(directive, |(_, level)| level).trim();
        if !LEVELS.iter().any(|known| known.eq_ignore_ascii_case(level)) {
            return Err(bad(level));
        }
    }
    node::logs::filter(given).map(drop).ok_or_else(|| bad(given))
}

impl Args {
    /// Checks the flags, as far as that is possible without I/O. The caller must check `https://` URLs
    /// against the TLS flags.
    pub(crate) fn plan(&self) -> Result<Plan, BadArgs> {
        if !Identity::is_token(&self.initial_cluster_token) {
            return Err(BadArgs::Token(self.initial_cluster_token.clone()));
        }
        if self.election_timeout < MIN_HEARTBEATS * self.heartbeat_interval {
            let (election, heartbeat) = (self.election_timeout, self.heartbeat_interval);
            return Err(BadArgs::ShortElectionTimeout { election, heartbeat });
        }
        log_level(&self.log_level)?;
        let peer_listen = listen("listen-peer-urls", &self.listen_peer_urls)?;
        let members = self.members()?;
        let own = members.named(&self.name).ok_or_else(|| {
            let known: Vec<&str> = members.iter().map(|member| &member.name[..]).collect();
            BadArgs::NotAMember { name: self.name.clone(), known: known.join(", ") }
        })?;
        if self.initial_cluster_state == ClusterState::Existing && members.iter().count() == 1 {
            return Err(BadArgs::NoOtherNode);
        }
        let election = Duration::from_millis(self.election_timeout);
        Ok(Plan {
            node: own.node,
            name: self.name.clone(),
            state: self.initial_cluster_state,
            peer_urls: own.peer_urls.iter().map(|url| url.trim_end_matches('/').to_owned()).collect(),
            client_listen: self.client_listen()?,
            client_urls: self.client_urls()?,
            peer_listen,
            detours: self.detours(&members, own.node)?,
            sync_delay: Duration::from_millis(self.sync_delay),
            disk: self.disk,
            fault_dir: self.fault_dir.clone(),
            metrics_listen: self.metrics_listen()?,
            data_dir: self.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{}.raft", self.name))),
            heartbeat: Duration::from_millis(self.heartbeat_interval),
            election: (election, election * 2),
            lease: self.read_lease.map(|drift| Lease { drift }),
            snapshot_every: if self.snapshot_count == 0 { SNAPSHOT_COUNT } else { self.snapshot_count },
            tail: self.snapshot_catchup_entries,
            snapshot_piece: self.snapshot_piece as usize,
            limits: Limits {
                quota: Quota::from_flag(self.quota_backend_bytes),
                request_bytes: self.max_request_bytes,
                txn_ops: self.max_txn_ops,
            },
            has_gateway: self.enable_grpc_gateway,
            retention: self.retention()?,
            progress_every: self.watch_progress_notify_interval,
            bugs: bugs(&self.bug)?,
            members,
        })
    }

    fn retention(&self) -> Result<Option<Retention>, BadArgs> {
        let given = &self.auto_compaction_retention;
        let retention = match (given.parse::<u32>(), self.auto_compaction_mode) {
            (Ok(0), _) => return Ok(None),
            (Ok(count), CompactionMode::Revision) => Ok(Retention::Revisions(count.into())),
            (Err(_), CompactionMode::Revision) => Err("must be a number of revisions"),
            (Ok(hours), CompactionMode::Periodic) => Ok(Retention::Time(Duration::from_hours(hours.into()))),
            (Err(_), CompactionMode::Periodic) => duration(given).map(Retention::Time),
        };
        retention.map(Some).map_err(|why| BadArgs::Retention(given.clone(), why))
    }

    fn members(&self) -> Result<Members, BadArgs> {
        let advertised = &self.initial_advertise_peer_urls;
        for url in advertised {
            host_and_port("initial-advertise-peer-urls", url)?;
        }
        let alone = || {
            let own = std::slice::from_ref(&self.listen_peer_urls);
            let urls = if advertised.is_empty() { own } else { advertised };
            let items: Vec<String> = urls.iter().map(|url| format!("{}={url}", self.name)).collect();
            items.join(",")
        };
        let list = self.initial_cluster.clone().unwrap_or_else(alone);
        let members = Members::parse(&self.initial_cluster_token, &list)?;
        if let Some(member) = members.named(&self.name)
            && !advertised.is_empty()
            && member.peer_urls != *advertised
        {
            return Err(BadArgs::Contradiction {
                name: self.name.clone(),
                listed: member.peer_urls.join(","),
                advertised: advertised.join(","),
            });
        }
        for url in members.iter().flat_map(|member| &member.peer_urls) {
            host_and_port("initial-cluster", url)?;
        }
        Ok(members)
    }

    fn client_urls(&self) -> Result<Vec<String>, BadArgs> {
        for url in &self.advertise_client_urls {
            host_and_port("advertise-client-urls", url)?;
        }
        let given = !self.advertise_client_urls.is_empty();
        Ok(if given { self.advertise_client_urls.clone() } else { self.listen_client_urls.clone() })
    }

    fn client_listen(&self) -> Result<Vec<Listen>, BadArgs> {
        self.listen_client_urls.iter().map(|url| listen("listen-client-urls", url)).collect()
    }

    fn metrics_listen(&self) -> Result<Option<Listen>, BadArgs> {
        self.listen_metrics_urls.as_ref().map(|url| listen("listen-metrics-urls", url)).transpose()
    }

    fn detours(&self, members: &Members, own: NodeId) -> Result<BTreeMap<String, Uri>, BadArgs> {
        urls::detours(&self.peer_dial, members, own).map_err(|(given, why)| match why {
            Some(why) => BadArgs::Url { flag: "peer-dial", url: given, why },
            None => BadArgs::PeerDial(given),
        })
    }
}

/// Parses a duration in Go's format, such as `1h30m`.
///
/// The terms are parsed one by one, because Go allows them in any order and each with a fraction, as in
/// `.5h1.5m`. `jiff` doesn't.
fn duration(mut text: &str) -> Result<Duration, &'static str> {
    const WRONG: &str = "must be a positive duration with a unit (ns, us, ms, s, m or h), such as 30m";
    let is_digit = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut seconds = 0.0;
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(|letter| !is_digit(letter)).ok_or(WRONG)?);
        let (unit, rest) = rest.split_at(rest.find(is_digit).unwrap_or(rest.len()));
        if !unit.chars().all(char::is_alphabetic) {
            return Err(WRONG);
        }
        let unit: jiff::SignedDuration = format!("1{unit}").parse().or(Err(WRONG))?;
        seconds += number.parse::<f64>().or(Err(WRONG))? * unit.as_secs_f64();
        text = rest;
    }
    (0.001..1e10).contains(&seconds).then(|| Duration::from_secs_f64(seconds)).ok_or(WRONG)
}

fn bad_url(flag: &'static str, url: &str) -> impl FnOnce(String) -> BadArgs {
    let url = url.to_owned();
    move |why| BadArgs::Url { flag, url, why }
}

/// The host and port of `http://host:port` or `https://host:port`. Only a slash may follow the port.
pub(crate) fn host_and_port<'a>(flag: &'static str, url: &'a str) -> Result<&'a str, BadArgs> {
    urls::host_and_port(url).map_err(bad_url(flag, url))
}

fn listen(flag: &'static str, url: &str) -> Result<Listen, BadArgs> {
    let address = urls::listen(url).map_err(bad_url(flag, url))?;
    Ok(Listen { url: url.to_owned(), address })
}

#[cfg(feature = "bugs")]
fn bugs(names: &[String]) -> Result<Bugs, BadArgs> {
    Bugs::from_names(&kv::bug::supported(), names).map_err(|why| BadArgs::Bug(why.to_string()))
}

#[cfg(not(feature = "bugs"))]
fn bugs(names: &[String]) -> Result<Bugs, BadArgs> {
    match names.first() {
        None => Ok(Bugs::none()),
        Some(name) => Err(BadArgs::Bug(format!("{name}: this build contains no bugs to enable"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(flags: &[&str]) -> Result<Plan, BadArgs> {
        let plan = Args::try_parse_from(std::iter::once(&"raft-node").chain(flags)).unwrap().plan()?;
        crate::tls::check_schemes(&plan, false, false)?;
        Ok(plan)
    }

    #[test]
    fn retention_is_read_as_in_etcd() {
        let of =
            |mode, amount| plan(&["--auto-compaction-mode", mode, "--auto-compaction-retention", amount]);
        let minutes = |minutes| Some(Retention::Time(Duration::from_mins(minutes)));
        assert_eq!(of("periodic", "2").unwrap().retention, minutes(120));
        assert_eq!(of("periodic", "1h30m").unwrap().retention, minutes(90));
        assert_eq!(of("periodic", "1.5m.5h30s").unwrap().retention, minutes(32));
        assert_eq!(of("periodic", "60000000000ns").unwrap().retention, minutes(1));
        assert_eq!(of("revision", "1000").unwrap().retention, Some(Retention::Revisions(1000)));
        assert_eq!(of("revision", "0").unwrap().retention, None);
        for (mode, wrong) in
            [("periodic", "5 min"), ("periodic", "h"), ("periodic", "0s"), ("revision", "1h")]
        {
            assert!(of(mode, wrong).is_err(), "{wrong}");
        }
    }

    fn error(flags: &[&str]) -> String {
        plan(flags).expect_err("these flags are wrong").to_string()
    }

    #[test]
    fn defaults_are_one_node_on_the_ports_of_etcd() {
        let plan = plan(&[]).unwrap();
        assert_eq!((plan.node, &plan.name[..]), (NodeId(1), "default"));
        assert_eq!(plan.client_listen[0].address.port(), 2379);
        assert_eq!(plan.peer_listen.address.port(), 2380);
        assert_eq!(plan.data_dir, PathBuf::from("default.raft"));
        assert!(plan.members.iter().count() == 1 && plan.detours.is_empty() && plan.metrics_listen.is_none());
        assert_eq!(plan.client_urls, ["http://127.0.0.1:2379"]);
    }

    const THREE: &str = "n1=http://127.0.0.1:1,n2=http://127.0.0.1:2,n3=http://127.0.0.1:3";

    #[test]
    fn peer_dial_replaces_an_address() {
        let flags = ["--name", "n2", "--initial-cluster", THREE, "--peer-dial", "n3=http://127.0.0.1:9"];
        let plan = plan(&flags).unwrap();
        let at = |port| format!("http://127.0.0.1:{port}");
        assert_eq!(plan.detours, BTreeMap::from([(at(3), Uri::try_from(at(9)).unwrap())]));
        assert_eq!(plan.data_dir, PathBuf::from("n2.raft"));
    }

    #[test]
    fn error_names_the_invalid_flag() {
        let cluster = |flags: &[&'static str]| {
            error(&[&["--name", "n1", "--initial-cluster", THREE][..], flags].concat())
        };
        assert!(error(&["--initial-cluster", THREE]).contains("--name default: not in --initial-cluster"));
        assert!(error(&["--initial-cluster", "default"]).contains("--initial-cluster: \"default\""));
        assert!(cluster(&["--peer-dial", "n1=http://127.0.0.1:9"]).contains("--peer-dial n1="), "itself");
        assert!(cluster(&["--peer-dial", "n9=http://127.0.0.1:9"]).contains("--peer-dial n9="));
        assert!(error(&["--listen-client-urls", "https://127.0.0.1:1"]).contains("TLS"));
        assert!(error(&["--listen-peer-urls", "127.0.0.1:1"]).contains("--listen-peer-urls 127.0.0.1:1"));
        assert!(error(&["--advertise-client-urls", "http://h:1/path"]).contains("http://host:port"));
        assert!(error(&["--election-timeout", "100"]).contains("--election-timeout 100"));
        assert!(error(&["--initial-cluster-state", "existing"]).contains("no other node to contact"));
        assert!(error(&["--initial-cluster-token", "a#1"]).contains("--initial-cluster-token a#1"));
        assert!(error(&["--log-level", "raft_node=loud"]).contains("--log-level raft_node=loud: `loud`"));
        let misspelt = error(&["--log-level", "inof"]);
        assert!(
            misspelt
                .contains("--log-level inof: `inof` is not a log level; use one of off, error, warn, info")
        );
        assert!(error(&["--log-level", "info,raft_node"]).contains("`raft_node` is not a log level"));
        assert!(error(&["--bug", "off-by-one"]).contains("off-by-one"));
        let elsewhere = ["--initial-advertise-peer-urls", "http://127.0.0.1:7"];
        assert!(cluster(&elsewhere).contains("http://127.0.0.1:7"));
    }

    #[cfg(feature = "bugs")]
    #[test]
    fn bugs_are_enabled_by_name() {
        let plan = plan(&["--bug", "skip-read-quorum"]).unwrap();
        assert!(plan.bugs.has(raft::Bug::SkipReadQuorum));
        assert!(!plan.bugs.has(raft::Bug::AckBeforeQuorum));
    }
}
