//! The flags of `harness run`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use frontend::crash_model::CrashModelArgs;
use frontend::flags::in_seconds;
use frontend::formats;
use frontend::series::PartArgs;
use runner::{Keep, NetworkKind, Reads};
use transactions::Isolation;

use super::registered::{Expected, WorkloadFlags, network};
use crate::common::Common;

/// Run clients against a real cluster, inject faults, and check the recorded history.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness run --workload register --nemesis partition,kill --time-limit 60"
)]
#[expect(clippy::struct_excessive_bools, reason = "they are switches of a command line")]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) common: Common,

    /// Random seed for ops and faults; the timing varies, except with --virtual-time [default: chosen at random
    /// and printed]
    #[arg(long, value_name = "N", conflicts_with = "part", value_parser = seed, allow_negative_numbers = true)]
    pub(crate) seed: Option<u64>,

    /// Run once for each seed from A (inclusive) to B (exclusive); valid only if every run is
    #[arg(long, value_name = "A..B", conflicts_with = "seed", allow_hyphen_values = true)]
    pub(crate) seeds: Option<String>,

    #[command(flatten)]
    pub(crate) part: PartArgs,

    /// Smoke-test a new system file or client program: start the nodes, run ops for a few seconds without
    /// faults, and report which kinds of op work
    #[arg(long, conflicts_with_all = ["seeds", "part", "json"], conflicts_with_all = formats::flags())]
    pub(crate) check: bool,

    /// Duration of each fault, and of the fault-free period after it, in seconds; one number sets both. With this flag, faults do
    /// not wait for a failover [default: 5,5]
    #[arg(long, value_name = "ON[,OFF]")]
    pub(crate) interval: Option<String>,

    /// Inject N faults that follow the system instead of the clock: until another node has taken a write, at the new leader
    /// at once, during a recovery. The run ends after the last one
    #[arg(long, value_name = "N", conflicts_with_all = ["interval", "schedule", "check"],
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) chain: Option<u32>,

    /// What happens to unsynced writes when a node is killed
    #[arg(long, value_name = "DISK", value_enum, default_value_t = DiskArg::Real)]
    pub(crate) disk: DiskArg,

    #[command(flatten)]
    pub(crate) crash_model: CrashModelArgs,

    /// How long each sync takes on a faulty disk, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 1, allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(..=10_000))]
    pub(crate) sync_delay: u64,

    /// How much data the faulty disk of each node can hold, in MiB; it is kept in memory
    #[arg(long, value_name = "MIB", default_value_t = 2048, allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub(crate) disk_size: u64,

    /// Read consistency that clients request
    #[arg(long, value_name = "READS", value_enum, default_value_t = ReadsArg::Linearizable)]
    pub(crate) reads: ReadsArg,

    /// Isolation level to request from a SQL database and to check: read-committed, repeatable-read,
    /// snapshot-isolation, serializable or strict-serializable [default: serializable; other systems:
    /// strict-serializable]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) isolation: Option<Isolation>,

    #[arg(long, value_name = "GUARANTEE", value_parser = Expected::parse, value_delimiter = ',',
        help = Expected::help("Check this isolation level instead of the one requested with --isolation, or another guarantee"))]
    pub(crate) expect: Vec<Expected>,

    /// On SQL databases, keep some transactions open while up to this many others commit; 0 disables
    /// long-running transactions
    #[arg(long, value_name = "COMMITS", default_value_t = 3000)]
    pub(crate) stay_open: u32,

    #[command(flatten)]
    pub(crate) workload_flags: WorkloadFlags<true>,

    /// Latency to add between nodes, in milliseconds in each direction. Keep it well below a third of the
    /// election timeout, or no leader will be elected
    #[arg(long, value_name = "MS", default_value_t = 0, allow_negative_numbers = true,
        value_parser = clap::value_parser!(u64).range(..=10_000))]
    pub(crate) link_delay: u64,

    /// How the nodes are connected [default: private if the system or the faults need it]
    #[arg(long, value_name = "NETWORK", value_parser = network())]
    pub(crate) network: Option<NetworkKind>,

    /// Run nodes and clients under a tracer, so that a seed repeats exactly; the default rate is then 50
    #[arg(long)]
    pub(crate) virtual_time: bool,

    /// Make the run of a case.json again, with --virtual-time or in real time; other flags replace those of the case
    #[arg(long, value_name = "FILE")]
    pub(crate) replay: Option<PathBuf>,

    /// Capture all packets for Wireshark in traffic.pcapng in the run folder, with the faults as comments
    #[arg(long)]
    pub(crate) capture: bool,

    /// Inject network faults through a Toxiproxy server on this machine, such as `http://127.0.0.1:8474`
    /// [default: harness injects them itself]
    #[arg(long, value_name = "URL")]
    pub(crate) toxiproxy: Option<String>,

    /// Set an option of the system, such as sync=on [see: harness list options], or pass a flag to its nodes, such as
    /// election-timeout=300. A prefix selects a role or a node, as in n1:sync-delay=80; repeatable
    #[arg(long = "set", value_name = "FLAG=VALUE", value_parser = setting)]
    pub(crate) settings: Vec<(String, String)>,

    /// Server executable to run on each node [default: built in for raft, cache and event-store; otherwise
    /// found on the PATH]. ROLE=PATH selects another role than the one that clients use; repeatable
    #[arg(long, value_name = "[ROLE=]PATH")]
    pub(crate) bin: Vec<PathBuf>,

    /// Executable for the fault `upgrade`, which restarts the nodes that clients use one after the other. Without
    /// --schedule, it implies that fault
    #[arg(long, value_name = "PATH", conflicts_with = "check")]
    pub(crate) upgrade_to: Option<PathBuf>,

    /// How long the nodes may take to start, and to recover after the last fault [default: 30, or what the
    /// system says]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) start_timeout: Option<f64>,

    /// How long each `prepare` or `setup` command of a system file may take [default: as --start-timeout]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) setup_timeout: Option<f64>,

    /// How long a client waits for the outcome of an op [default: 1, or what the system says]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) op_timeout: Option<f64>,

    /// Keep the first fault of each kind at the leader for up to this long, until another node leads and
    /// takes writes; otherwise the verdict is unknown [default: what the system says]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds,
        conflicts_with_all = ["interval", "schedule"])]
    pub(crate) failover_timeout: Option<f64>,

    /// When to keep the nodes' data in the run folder
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = KeepArg::UnlessValid)]
    pub(crate) keep: KeepArg,

    /// Check the history during the run, and stop at the first violation
    #[arg(long)]
    pub(crate) fail_fast: bool,
}

/// Parses `FLAG=VALUE`.
fn setting(text: &str) -> Result<(String, String), String> {
    let both = text.split_once('=').filter(|(flag, _)| !flag.is_empty() && !flag.starts_with('-'));
    let (flag, value) =
        both.ok_or("expected FLAG=VALUE without leading dashes, such as election-timeout=300")?;
    let name = flag.split_once(':').map_or(flag, |(_, name)| name);
    if matches!(name, "bug" | "disk") {
        return Err(format!("use the flag --{name} of harness run instead, so that it is recorded"));
    }
    Ok((flag.to_owned(), value.to_owned()))
}

/// Parses a seed.
fn seed(text: &str) -> Result<u64, String> {
    text.trim().parse().map_err(|_| format!("expected a whole number from 0 to {}", u64::MAX))
}

/// What happens to unsynced writes when a node is killed.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskArg {
    /// They survive in the page cache, so killing a node does not reveal a missing fsync
    Real,
    /// They are lost, as in a power failure; for raft and event-store only
    Lossy,
    /// They survive, but on the faulty disk that `power` and the other disk faults use; needs FUSE
    Faulty,
}

/// Which state a read returns.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadsArg {
    /// The latest committed state
    Linearizable,
    /// The local state of the contacted node, which may be stale; also called `serializable` (etcd) and
    /// `replica` (Redis)
    #[value(aliases = ["serializable", "replica"])]
    Local,
}

impl From<ReadsArg> for Reads {
    fn from(reads: ReadsArg) -> Reads {
        match reads {
            ReadsArg::Linearizable => Reads::Linearizable,
            ReadsArg::Local => Reads::Local,
        }
    }
}

/// When to keep the nodes' data.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeepArg {
    /// Unless the verdict is valid
    #[value(alias = "doubtful")]
    UnlessValid,
    /// After every run
    Always,
    /// Never
    Never,
}

impl From<KeepArg> for Keep {
    fn from(keep: KeepArg) -> Keep {
        match keep {
            KeepArg::UnlessValid => Keep::Doubtful,
            KeepArg::Always => Keep::Always,
            KeepArg::Never => Keep::Never,
        }
    }
}
