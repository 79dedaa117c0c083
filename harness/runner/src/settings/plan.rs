//! The settings of a run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use nemesis::{Kind, NodeId, Rhythm, Schedule};
use nemesis_net::Cores;
use strum::IntoStaticStr;
pub use system_file::NetworkKind;
use workload::Isolation;
use workload::registry::{self, Choice, Entry};

/// The settings of a run. The seed determines the ops and the faults, but not the timing of the processes.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other, as flags are")]
pub struct Plan {
    /// The name of the system under test, the path of its file, or its URL.
    pub system: String,
    /// The workload that the clients run, with its flags.
    pub workload: Choice,
    /// The built-in kinds of fault to inject at random. The `faults` field of [`Overrides`](crate::Overrides)
    /// takes precedence if it is set.
    pub nemesis: Vec<Kind>,
    /// Faults at fixed times, instead of random ones.
    pub schedule: Option<Schedule>,
    /// The durations of random faults and of the quiet periods between them.
    pub rhythm: Rhythm,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of concurrent clients. Defaults to twice the number of nodes.
    pub concurrency: Option<usize>,
    /// The total rate of all clients, in ops per second. 0 means unlimited.
    pub rate: f64,
    /// How long clients and faults are active, before healing and the final reads.
    pub time_limit: Duration,
    /// Whether the run ends at the first violation.
    pub fail_fast: bool,
    /// The seed from which ops and faults are generated.
    pub seed: u64,
    /// Known bugs to switch on in the system.
    pub bugs: Vec<String>,
    /// Whether a killed node loses its unsynced data.
    pub disk: Disk,
    /// The consistency of reads.
    pub reads: Reads,
    /// The isolation level that transactions ask a SQL database for.
    pub isolation: Isolation,
    /// The isolation level that `list-append` checks. Defaults to `isolation` for SQL databases, and to the
    /// strictest level for other systems.
    pub expect: Option<Isolation>,
    /// The maximum lifetime of a long-running SQL transaction, measured in commits by other transactions.
    pub stay_open: u32,
    /// An executable to run instead of the system's default one.
    pub bin: Option<PathBuf>,
    /// The `--set` values by name: the system's options, and extra flags for its nodes.
    pub settings: BTreeMap<String, String>,
    /// Extra delay of every message between nodes, in each direction.
    pub link_delay: Duration,
    /// The URL of a Toxiproxy server that injects the network faults. By default, the harness injects them
    /// itself.
    pub toxiproxy: Option<String>,
    /// The network between the nodes. If `None`, proxies are used unless [`Plan::enter_network`] chooses
    /// otherwise.
    pub network: Option<NetworkKind>,
    /// Whether all packets are written to a file.
    pub capture: bool,
    /// Whether nodes are connected without proxies, for benchmarks. Then no link can be cut.
    pub direct: bool,
    /// The cores that all nodes share, for benchmarks; by default all.
    pub cores: Option<Cores>,
    /// If true, the verdict is *unknown* when any requested kind of fault had no effect.
    pub strict: bool,
    /// The policy for keeping the nodes' data in the run directory.
    pub keep: Keep,
    /// The directory under which run directories are created.
    pub out: PathBuf,
    /// The command line, to record it and to repeat the run.
    pub argv: Vec<String>,
}

/// The effect of a kill on a node's unsynced writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Disk {
    /// The kernel keeps unsynced writes, so a kill never exposes a missing fsync.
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

impl Default for Plan {
    /// The register workload on `raft`: three nodes, 30 seconds, no faults.
    fn default() -> Plan {
        Plan {
            system: "raft".to_owned(),
            workload: Choice::new(registry::default()),
            nemesis: Vec::new(),
            schedule: None,
            rhythm: Rhythm::default(),
            nodes: 3,
            concurrency: None,
            rate: 0.0,
            fail_fast: false,
            time_limit: Duration::from_secs(30),
            seed: 0,
            bugs: Vec::new(),
            disk: Disk::Real,
            reads: Reads::default(),
            isolation: Isolation::Serializable,
            expect: None,
            stay_open: 3000,
            bin: None,
            settings: BTreeMap::new(),
            link_delay: Duration::ZERO,
            toxiproxy: None,
            network: None,
            capture: false,
            direct: false,
            cores: None,
            strict: false,
            keep: Keep::default(),
            out: PathBuf::from("histories/runs"),
            argv: Vec::new(),
        }
    }
}

/// The maximum number of nodes. The limit is low because n nodes need n·(n-1) proxies.
pub const MOST_NODES: u16 = system_file::MAX_NODES;
/// The maximum number of concurrent clients.
pub const MOST_CLIENTS: usize = 10_000;

impl Plan {
    /// Returns the directories that may contain runs: `out` and the default output directory. Both are
    /// needed, because a search sets `out` to a subdirectory of the default.
    pub(crate) fn run_directories(&self) -> [PathBuf; 2] {
        [self.out.clone(), Plan::default().out]
    }

    /// Returns the number of concurrent clients.
    pub fn concurrency(&self) -> usize {
        self.concurrency.unwrap_or(2 * usize::from(self.nodes))
    }

    /// Whether the nodes are in a private network.
    pub fn is_private(&self) -> bool {
        self.network == Some(NetworkKind::Private)
    }

    /// The generic kinds of fault in this run, from the schedule or chosen at random.
    pub(crate) fn faults(&self) -> Vec<Kind> {
        let mut kinds = self.schedule.as_ref().map_or_else(|| self.nemesis.clone(), Schedule::kinds);
        kinds.retain(|kind| kind.is_generic());
        kinds
    }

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

/// Returns the name of the directory that groups similar runs, such as `raft-register-partition+kill`.
pub(crate) fn title(system: &str, workload: &Entry, faults: &str) -> String {
    format!("{system}-{workload}-{}", faults.replace(',', "+"))
}
