//! The settings of a node.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use raft::NodeId;
use tonic::transport::Uri;
use wire::peer::About;

/// How a node runs, and where its peers are.
#[derive(Clone, Debug)]
pub struct Config {
    /// The replica's settings: its identity, the initial members, timeouts and log options.
    pub replica: replica::Config,
    /// The directory that holds the log.
    pub directory: PathBuf,
    /// Whether unsynced writes survive when the process is killed.
    pub disk: DiskKind,
    /// An artificial delay for every disk sync, to simulate a slow disk in benchmarks. Normally zero.
    pub sync_delay: Duration,
    /// The directory through which the harness injects clock and disk faults. `None` in production.
    pub fault_dir: Option<PathBuf>,
    /// Whether to ignore jumps of the wall clock until they have lasted a minute. This gives log entries more
    /// reliable timestamps, but delays real clock corrections.
    pub ignores_jumps: bool,
    /// Addresses of other members, used until the log provides them.
    pub(crate) peers: BTreeMap<NodeId, String>,
    /// Maps a member's address to the one to dial instead, such as that of a proxy.
    pub detours: BTreeMap<String, Uri>,
    /// This node's name and URLs, which it publishes to the other members through the log.
    pub about: About,
    /// The capacity of the replica's queue of client calls and peer messages.
    pub queue: usize,
    /// The backoff for reconnecting to an unreachable peer.
    pub(crate) retry: Retry,
}

/// Determines whether unsynced writes survive when the process is killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DiskKind {
    /// Unsynced writes survive in the kernel's page cache.
    #[default]
    Real,
    /// Unsynced writes are lost, so that tests can detect a missing sync.
    Lossy,
}

/// An exponential backoff that doubles after each failure and resets after a success.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Retry {
    /// The wait after the first failure.
    pub(crate) first: Duration,
    /// The longest wait.
    pub(crate) longest: Duration,
}

impl Config {
    /// Creates a configuration with the default queue size and backoff.
    pub fn new(
        replica: replica::Config,
        directory: impl Into<PathBuf>,
        peers: BTreeMap<NodeId, String>,
    ) -> Config {
        Config {
            replica,
            directory: directory.into(),
            disk: DiskKind::Real,
            sync_delay: Duration::ZERO,
            fault_dir: None,
            ignores_jumps: false,
            peers,
            detours: BTreeMap::new(),
            about: About::default(),
            queue: 8192,
            retry: Retry { first: Duration::from_millis(20), longest: Duration::from_millis(500) },
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.replica.identity.node
    }
}

/// Returns the address to dial instead of `url`, if there is an override.
pub(crate) fn detour(detours: &BTreeMap<String, Uri>, url: &str) -> Option<Uri> {
    detours.get(url).or_else(|| detours.get(url.trim_end_matches('/'))).cloned()
}

/// The listeners of a node. The caller binds them, and reports a port that is in use.
#[derive(Debug)]
pub struct Listeners {
    /// The listener for peer connections.
    pub peers: TcpListener,
    /// The listener for health checks and metrics over HTTP.
    pub admin: Option<TcpListener>,
}
