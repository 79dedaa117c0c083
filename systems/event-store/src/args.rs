//! The flags and subcommands of `event-store`, and their validation.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Parser, Subcommand, ValueEnum};
use node::cluster::{Cluster, ClusterFlags};
use node::credentials::{CredentialsError, hash_password};
use node::local::ClusterCommand;
use node::tls::{BadTls, Tls};
use node::{DiskKind, OpenPeerPortError, Password, Security};
use raft::Bugs;

use crate::auth::{AdminSetup, Secret};
use crate::client;
use crate::tls::{self, TlsFlags};

/// The default client port, which is the same as `KurrentDB`'s.
pub(crate) const DEFAULT_PORT: u16 = 2113;
/// The upper limit for `--max-append-size`, in bytes. It leaves room for stream names and event types within
/// a log entry's 32 MiB.
pub(crate) const MAX_APPEND_SIZE: usize = 30 << 20;

/// An event store that implements the `KurrentDB` (`EventStoreDB`) client API.
#[derive(Parser, Clone, Debug)]
#[command(name = "event-store", version, max_term_width = 110, after_help = AFTER_HELP, args_conflicts_with_subcommands = true)]
pub(crate) struct Flags {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    /// Port to listen on for clients
    #[arg(long, default_value_t = DEFAULT_PORT)]
    port: u16,

    /// Address to listen on. Clients on other hosts need authentication or TLS, unless you pass --insecure
    #[arg(long, default_value = "127.0.0.1")]
    bind: IpAddr,

    /// Address of this node to advertise to clients that use cluster discovery [default: --bind and --port]
    #[arg(long, value_name = "URL")]
    advertise_client_url: Option<String>,

    /// Data directory [default: NAME.events]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Maximum size of an append, such as 16mb; values from 30mb to 256mb are capped at 30mb. The Python
    /// client cannot read events larger than 17mb
    #[arg(long, value_name = "BYTES", default_value = "8mb", value_parser = size(1 << 10..=1 << 28))]
    max_append_size: u64,

    #[command(flatten)]
    cluster: ClusterFlags,

    /// Whether to bootstrap a new cluster or join an existing one; only used on the first start
    #[arg(long, value_name = "STATE", default_value = "new")]
    initial_cluster_state: ClusterState,

    /// Number of log entries between snapshots; older entries are removed after each snapshot
    #[arg(long, value_name = "ENTRIES", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    snapshot_count: u64,

    /// Size of each event file, for the whole cluster; a new value takes effect with the next append sent to
    /// this node [default: unchanged; 32 MiB in a new store]
    #[arg(long, value_name = "BYTES", value_parser = size(1 << 12..=1 << 30))]
    event_file_size: Option<u64>,

    /// Approximate memory limit for each projection's state on this node, such as 500mb; at least 1mb. A
    /// projection that exceeds it stops, without affecting anything else [default: a quarter of the memory
    /// available to the process]
    #[arg(long, value_name = "BYTES", value_parser = size(1 << 20..=u64::MAX))]
    max_projection_state: Option<u64>,

    /// What happens to unsynced writes when this process is killed; for tests
    #[arg(long, value_name = "KIND", default_value = "real")]
    disk: Disk,

    /// Enable a known bug, to check that tests detect it; repeatable
    #[arg(long, value_name = "NAME")]
    bug: Vec<String>,

    #[command(flatten)]
    tls: TlsFlags,

    #[command(flatten)]
    auth: AuthFlags,

    #[command(flatten)]
    transition: node::TransitionFlags,
}

#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Authentication", about = None, long_about = None)]
struct AuthFlags {
    /// If authentication is off, turn it on for the whole cluster; if there is no admin, also create the user
    /// `admin` with the password in this file
    #[arg(long, value_name = "FILE", value_parser = Secret::from_file)]
    admin_password_file: Option<Secret>,

    /// Replace a lost password of `admin` with the password in --admin-password-file; each password is
    /// applied only once, so another reset needs a new password
    #[arg(long, requires = "admin_password_file")]
    reset_admin_password: bool,

    /// File with the password that nodes use to connect to each other; the same on every node [default: none]
    #[arg(long, value_name = "FILE", value_parser = Secret::from_file)]
    peer_password_file: Option<Secret>,
}

impl AuthFlags {
    fn admin_setup(&self, peer_port: Result<(), OpenPeerPortError>) -> Result<Option<AdminSetup>, BadFlags> {
        let Some(password) = &self.admin_password_file else { return Ok(None) };
        peer_port?;
        let password_hash = Secret(hash_password(&password.0)?);
        Ok(Some(AdminSetup {
            password: password.clone(),
            password_hash,
            is_reset: self.reset_admin_password,
        }))
    }
}

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Run a cluster on this machine, and kill, pause, add or remove its nodes
    Cluster(ClusterCommand),
    #[command(flatten)]
    Client(Box<client::Command>),
}

/// Points a user who typed the subcommand `replay` to the commands that replay events. clap would suggest
/// `read`.
pub(crate) fn suggest_replay_commands(error: &mut clap::Error) {
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidSubcommand) else { return };
    if unknown != "replay" {
        return;
    }
    let tips = vec![
        "to replay all events into a projection, use 'event-store projection rebuild'".into(),
        "to redeliver the parked events of a consumer group, use 'event-store group replay'".into(),
    ];
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
}

/// Returns a flag parser for a byte size such as `16mb`. It rejects sizes outside `limits`.
fn size(limits: RangeInclusive<u64>) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text| match node::size(text)? {
        bytes if limits.contains(&bytes) => Ok(bytes),
        bytes if bytes < *limits.start() => Err(format!("the minimum is {} bytes", limits.start())),
        _ => Err(format!("the maximum is {} bytes", limits.end())),
    }
}

/// The state of the cluster when this node starts for the first time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum ClusterState {
    /// Bootstrap a new cluster from the listed nodes
    New,
    /// Join a running cluster that has already added this node as a member
    Existing,
}

/// What happens to unsynced writes when the process is killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Disk {
    /// The kernel keeps them, as usual
    Real,
    /// They are lost, which reveals a missing fsync
    Lossy,
}

const AFTER_HELP: &str = "Exit codes:
  0    stopped
  3    the data is damaged, or this node must no longer participate in the cluster;
       or, if the error says `must be upgraded`: keep the data and start a newer version
  4    the disk is full: free up space and restart the node
  254  wrong arguments, a port or directory is in use, or the cluster rejects this node
  1    anything else

Examples:
  event-store cluster                              three nodes on this machine
  event-store --port 2114 --data-dir /tmp/store    then connect to esdb://127.0.0.1:2114?tls=false";

/// The node's configuration, derived from the validated flags.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) clients: SocketAddr,
    pub(crate) client_url: String,
    /// The TLS configuration of the client port.
    pub(crate) tls: Option<Tls>,
    pub(crate) security: Security,
    /// An error if the peer port would let clients bypass authentication.
    pub(crate) peer_port: Result<(), OpenPeerPortError>,
    /// True if clients on other hosts are rejected while authentication is off.
    pub(crate) is_protected: bool,
    pub(crate) admin_setup: Option<AdminSetup>,
    pub(crate) data_dir: PathBuf,
    pub(crate) max_append_size: usize,
    pub(crate) cluster: Cluster,
    pub(crate) snapshot_count: u64,
    pub(crate) event_file_size: Option<u64>,
    pub(crate) max_projection_state: u64,
    pub(crate) disk: DiskKind,
    pub(crate) bugs: Bugs,
}

impl Plan {
    /// True if clients need a certificate, but callers of the metrics port don't.
    pub(crate) fn metrics_port_skips_certificates(&self) -> bool {
        let needs_certificate = |tls: &Option<Tls>| tls.as_ref().is_some_and(|tls| !tls.admits_anonymous());
        needs_certificate(&self.tls) && !needs_certificate(&self.security.metrics)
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
    #[error("--advertise-client-url {url}: {why}")]
    Url { url: String, why: String },
    #[error("--admin-password-file: {0}")]
    AdminPassword(#[from] CredentialsError),
    #[error("--admin-password-file: {0}")]
    PeerPort(#[from] OpenPeerPortError),
    #[error(
        "other hosts could read and change all data through the peer port {0}\n  hint: give all nodes the same \
         --peer-password-file, use TLS, or pass --insecure if you trust the whole network"
    )]
    InsecurePeerPort(SocketAddr),
    #[error("--bug: {0}")]
    Bug(String),
}

impl Flags {
    pub(crate) fn plan(&self) -> Result<Plan, BadFlags> {
        let directory = || PathBuf::from(format!("{}.events", self.cluster.name()));
        let clients = SocketAddr::new(self.bind, self.port);
        let (tls, mut security) = self.tls.load(&self.cluster)?;
        if let Some(password) = &self.auth.peer_password_file {
            security.password = Password::new(&password.0);
        }
        self.transition.apply(&mut security)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let client_url = self.advertise_client_url.clone().unwrap_or_else(|| format!("{scheme}://{clients}"));
        let bad = |why| BadFlags::Url { url: client_url.clone(), why };
        node::urls::host_and_port(&client_url).map_err(bad)?;
        if node::urls::is_https(&client_url) && tls.is_none() {
            return Err(bad(format!("TLS needs {}", tls::NEEDED)));
        }
        let mut cluster = self.cluster.cluster()?;
        cluster.is_new = self.initial_cluster_state == ClusterState::New;
        let peer_port = security.check_peer_port(cluster.listen);
        let admin_setup = self.auth.admin_setup(peer_port.clone())?;
        let is_protected = tls.is_none() && !self.tls.insecure;
        if is_protected && peer_port.is_err() {
            return Err(BadFlags::InsecurePeerPort(cluster.listen));
        }
        Ok(Plan {
            clients,
            client_url,
            tls,
            security,
            is_protected,
            admin_setup,
            peer_port,
            data_dir: self.data_dir.clone().unwrap_or_else(directory),
            max_append_size: usize::try_from(self.max_append_size).unwrap_or(usize::MAX).min(MAX_APPEND_SIZE),
            cluster,
            snapshot_count: self.snapshot_count,
            event_file_size: self.event_file_size,
            max_projection_state: self.max_projection_state.unwrap_or_else(default_max_projection_state),
            disk: match self.disk {
                Disk::Real => DiskKind::Real,
                Disk::Lossy => DiskKind::Lossy,
            },
            bugs: bugs(&self.bug)?,
        })
    }
}

/// The default for `--max-projection-state`: a quarter of the available memory. This leaves room for the
/// copies of the state that queries and verification hold.
fn default_max_projection_state() -> u64 {
    node::memory() / 4
}

#[cfg(feature = "bugs")]
fn bugs(names: &[String]) -> Result<Bugs, BadFlags> {
    Bugs::from_names(&events::bug::supported(), names).map_err(|why| BadFlags::Bug(why.to_string()))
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
    use super::*;

    #[test]
    fn admin_password_needs_a_protected_peer_port() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, b"hunter2").unwrap();
        let file = file.path().to_str().unwrap();
        let plan = |more: &[&str]| {
            let cluster = "--initial-cluster=default=http://127.0.0.1:2380";
            let flags = [&["event-store", cluster, "--admin-password-file", file], more].concat();
            Flags::try_parse_from(flags).unwrap().plan()
        };
        let exposed = "--listen-peer-urls=http://0.0.0.0:2380";
        assert!(matches!(plan(&[exposed]), Err(BadFlags::PeerPort(_))));
        assert!(plan(&[]).is_ok());
        let protected = plan(&[exposed, "--peer-password-file", file]).unwrap();
        assert!(!format!("{protected:?}").contains("hunter2"));
    }

    #[test]
    fn sizes_have_units_and_limits() {
        for (flag, text, expected) in [
            ("--max-append-size", "16mb", Ok(16 << 20)),
            ("--max-append-size", "2000", Ok(2000)),
            ("--max-append-size", "100mb", Ok(30 << 20)),
            ("--max-append-size", "1k", Err("the minimum is 1024 bytes")),
            ("--max-append-size", "8mib", Err("the units are")),
            ("--max-projection-state", "50MB", Ok(50 << 20)),
            ("--max-projection-state", "1000kb", Err("the minimum is 1048576 bytes")),
            ("--event-file-size", "2gb", Err("the maximum is 1073741824 bytes")),
        ] {
            let flags = Flags::try_parse_from(["event-store", flag, text]).map_err(|why| why.to_string());
            let found = flags.map(|flags| flags.plan().unwrap());
            match (found, expected) {
                (Ok(plan), Ok(bytes)) => {
                    let sizes = [plan.max_append_size as u64, plan.max_projection_state];
                    assert!(sizes.contains(&bytes), "{flag} {text}: {sizes:?}");
                }
                (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
                (found, _) => panic!("{flag} {text}: {found:?}"),
            }
        }
    }
}
