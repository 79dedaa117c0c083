//! The user's choices for a run, in groups by topic. A [`Plan`](crate::Plan) holds one value of each group.
//!
//! The `Default` of a group describes a run without flags. To pass a new flag to the runner, add a field to
//! the group that fits it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use history::Key;
use nemesis::{FaultEntry, Kind, NodeId, Rhythm};
use nemesis_net::Cores;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::IntoStaticStr;
pub use system_file::{MAX_NODES, NetworkKind};
use workload::Isolation;

/// The maximum number of concurrent clients.
pub const MAX_CLIENTS: usize = 10_000;

/// The programs that the nodes run, and their configuration.
#[derive(Clone, Debug, Default)]
pub struct NodeOptions {
    /// An executable for the client-facing nodes to run instead of the system's default one.
    pub bin: Option<PathBuf>,
    /// The program that client-facing nodes run after their first `restart`. Random restarts then target
    /// these nodes in turn.
    pub upgrade_to: Option<PathBuf>,
    /// Known bugs to switch on in the system.
    pub bugs: Vec<String>,
    /// The `--set` values by name: the system's options, and extra flags for its nodes.
    pub settings: BTreeMap<String, String>,
    /// The cores that all nodes share, for benchmarks; by default all.
    pub cores: Option<Cores>,
}

impl NodeOptions {
    /// Returns a node's settings. Those with its name as a prefix, such as `n1:sync-delay`, override the
    /// common settings.
    pub(crate) fn settings_of(&self, node: NodeId) -> BTreeMap<&str, &str> {
        let (own, common): (Vec<_>, Vec<_>) = self
            .settings
            .iter()
            .map(|(name, value)| (name.split_once(':').unwrap_or(("", name)), value.as_str()))
            .filter(|((whose, _), _)| whose.is_empty() || *whose == node.to_string())
            .partition(|((whose, _), _)| !whose.is_empty());
        common.into_iter().chain(own).map(|((_, name), value)| (name, value)).collect()
    }
}

/// The work that the clients do.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// The number of concurrent clients. Defaults to twice the number of nodes.
    pub concurrency: Option<usize>,
    /// The total rate of all clients, in ops per second. 0 means unlimited.
    pub rate: f64,
    /// How long clients and faults are active, before healing and the final reads.
    pub time_limit: Duration,
    /// The consistency of reads.
    pub reads: Reads,
    /// The isolation level that transactions ask a SQL database for.
    pub isolation: Isolation,
    /// The maximum lifetime of a long-running SQL transaction, measured in commits by other transactions.
    pub stay_open: u32,
    /// A fixed list of ops for clients to invoke, instead of generated ops.
    pub script: Option<Vec<ScriptedOp>>,
}

impl Default for LoadOptions {
    fn default() -> LoadOptions {
        LoadOptions {
            concurrency: None,
            rate: 0.0,
            time_limit: Duration::from_secs(30),
            reads: Reads::default(),
            isolation: Isolation::Serializable,
            stay_open: 3000,
            script: None,
        }
    }
}

/// The timing of a run's faults, and which of them must take effect.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct InjectionOptions {
    /// The durations of random faults and of the quiet periods between them.
    pub rhythm: Rhythm,
    /// If true, faults are healed at the planned time, instead of being extended until a failover has
    /// happened.
    pub keeps_durations: bool,
    /// If true, the run may exceed its time limit to wait for failovers, and to retry the required faults
    /// that haven't taken effect.
    pub may_extend_run: bool,
    /// The entries of `--nemesis`. Each target that they name must be hit by a fault that takes effect.
    pub entries: Vec<FaultEntry>,
    /// True if the user didn't name the kinds of fault, as with `--nemesis all`. It is then enough that one
    /// of them takes effect.
    pub has_optional_kinds: bool,
    /// The faults that `--nemesis all` skips because the cluster has too few nodes for them.
    pub left_out: Vec<Kind>,
    /// How often the run that is being replayed has retried each kind of fault.
    pub retries: BTreeMap<String, usize>,
    /// The request faults that earlier runs have injected. `--nemesis requests` prefers faults that are not
    /// in this table.
    pub earlier_requests: report::RequestTable,
    /// True if the caller combines the faults at requests of several runs. This run may then leave writes
    /// untested.
    pub shares_requests: bool,
}

/// The rules that decide the verdict.
#[derive(Clone, Debug, Default)]
pub struct CheckOptions {
    /// The isolation level that the user has chosen to check.
    pub expect: Option<Isolation>,
    /// Whether the run ends at the first violation.
    pub fail_fast: bool,
    /// Whether a crash, a failed restart or a cluster that doesn't recover makes the run *invalid* instead of
    /// *unknown*.
    pub fails_on_crash: bool,
    /// If true, the verdict is *unknown* when any requested kind of fault had no effect.
    pub strict: bool,
    /// The time to add to the deadline of each invariant that has `eventually`.
    pub catch_up_time: Duration,
}

/// The connections between the nodes.
#[derive(Clone, Debug, Default)]
pub struct NetworkOptions {
    /// The network that the user has chosen, or that this process has [entered](crate::Plan::enter_network).
    /// If `None`, proxies are used.
    pub kind: Option<NetworkKind>,
    /// Extra delay of every message between nodes, in each direction.
    pub link_delay: Duration,
    /// The URL of a Toxiproxy server that injects the network faults. By default, the harness injects them
    /// itself.
    pub toxiproxy: Option<String>,
    /// Whether all packets are written to a file.
    pub capture: bool,
    /// Whether nodes are connected without proxies, for benchmarks. Then no link can be cut.
    pub direct: bool,
}

impl NetworkOptions {
    /// Whether the nodes are in a private network.
    pub fn is_private(&self) -> bool {
        self.kind == Some(NetworkKind::Private)
    }
}

/// The nodes' disks.
#[derive(Clone, Debug, Default)]
pub struct DiskOptions {
    /// Whether a killed node loses its unsynced data.
    pub kind: Disk,
    /// How faulty disks behave, if the run has them.
    pub faulty: faulty_disk::DiskSettings,
    /// Whether to mount faulty disks even if no fault needs them.
    pub always_mounts: bool,
    /// True if a power failure can also lose what nodes wrote before the clients started.
    pub loses_startup_writes: bool,
    /// True if a power failure loses everything that a node has written since the clients started.
    pub loses_synced_writes: bool,
}

/// The place where a run stores its files, and what it records about the command that started it.
#[derive(Clone, Debug)]
pub struct OutputOptions {
    /// The directory under which the run directory is created.
    pub directory: PathBuf,
    /// The policy for keeping the nodes' data in the run directory.
    pub keep: Keep,
    /// The command line that started the run.
    pub argv: Vec<String>,
    /// The content of `case.json`, which the run saves in its directory before it starts any node.
    pub case_file: Option<String>,
    /// The flags that repeat the run.
    pub repeat_flags: Vec<String>,
    /// Like `repeat_flags`, but without the flags for faults and the time limit. Used for the command that
    /// replays the run's fault schedule.
    pub flags_without_faults: Vec<String>,
}

impl OutputOptions {
    /// The default for `--out`.
    pub const DEFAULT_DIRECTORY: &str = "histories/runs";

    /// Returns the directories that may contain runs: `directory` and its default. Both are needed, because
    /// a search writes to a subdirectory of the default.
    pub(crate) fn run_directories(&self) -> [PathBuf; 2] {
        [self.directory.clone(), OutputOptions::DEFAULT_DIRECTORY.into()]
    }
}

impl Default for OutputOptions {
    fn default() -> OutputOptions {
        OutputOptions {
            directory: OutputOptions::DEFAULT_DIRECTORY.into(),
            keep: Keep::default(),
            argv: Vec::new(),
            case_file: None,
            repeat_flags: Vec::new(),
            flags_without_faults: Vec::new(),
        }
    }
}

/// An op to invoke at a fixed time. It has the same fields as an `invoke` line of a history.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ScriptedOp {
    /// The time of the invocation, in nanoseconds since the start of the history.
    pub time: u64,
    /// The process number in the original history, which selects the client.
    pub process: u64,
    /// The op's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// The op's name.
    pub f: String,
    /// The op's argument.
    #[serde(default)]
    pub value: Value,
}

/// The effect of a kill on a node's unsynced writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Disk {
    /// The kernel keeps unsynced writes, so a kill never exposes a missing fsync. Power failures still lose
    /// them, because `cluster::disks` mounts a faulty disk for that fault.
    #[default]
    Real,
    /// Unsynced writes are lost with the process.
    Lossy,
}

impl Disk {
    /// Returns the name used in command-line flags and saved files: `real` or `lossy`.
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The consistency of reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Reads {
    /// Reads return the latest state of the system, as the workloads require.
    #[default]
    Linearizable,
    /// Reads return a node's local state, which may be stale. Many users choose this for speed.
    Local,
}

impl Reads {
    /// Returns the name used in command-line flags and saved files: `linearizable` or `local`.
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The policy for keeping the nodes' data after a run. Some systems write hundreds of megabytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Keep {
    /// Keep the data if the run was not valid, because it may help to find the cause.
    #[default]
    Doubtful,
    /// Always keep the data.
    Always,
    /// Always delete the data.
    Never,
}

impl Keep {
    /// True if the data of a run with this verdict should be kept.
    pub(crate) fn keeps(self, valid: bool) -> bool {
        match self {
            Keep::Doubtful => !valid,
            Keep::Always => true,
            Keep::Never => false,
        }
    }
}
